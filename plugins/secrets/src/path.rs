//! Paths: names between slashes. They are valid in a file system, so every tree can be written to one.

use core::ops::Deref;

use hostd_sdk::prelude::*;
use hostd_sdk::{Argument, ArgumentType};

/// Size of a path, and of a name in it.
const PATH_BYTES_MAX: usize = 1024;
const NAME_BYTES_MAX: usize = 255;

/// The directory in which `hostctl pull` keeps its own files, beside the mirrored objects.
const MIRRORS_OWN: &str = ".hostd";

/// The path of an object. It may begin with a slash, and `/app` and `app` are two different ones.
#[derive(Debug)]
pub(crate) struct Path(String);

/// A directory: a path, perhaps with a slash at its end; `/`; or empty, which also has the paths without a leading slash. Saved as the prefix
/// of all paths in it.
#[derive(Debug)]
pub(crate) struct Prefix(String);

/// The directories that a path is in, the outermost first: `/a` and `/a/b` of `/a/b/c`.
pub(crate) fn parents(path: &str) -> impl Iterator<Item = &str> {
    let slashes = path.match_indices('/').map(|(at, _)| at);
    slashes.filter(|at| *at > 0).map(|at| &path[..at])
}

impl Deref for Path {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl Prefix {
    /// The prefix of all paths in it: `/a/` for `/a`.
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl Argument for Path {
    const TYPE: ArgumentType = ArgumentType::Text;
    const IS_KEY: bool = true;

    fn parse(bytes: Vec<u8>) -> Result<Self, &'static str> {
        let path = String::parse(bytes)?;
        check(&path)?;
        Ok(Self(path))
    }
}

impl Argument for Prefix {
    const TYPE: ArgumentType = ArgumentType::Text;
    const IS_KEY: bool = true;

    fn parse(bytes: Vec<u8>) -> Result<Self, &'static str> {
        let mut path = String::parse(bytes)?;
        if matches!(&*path, "" | "/") {
            return Ok(Self(path));
        }
        check(path.strip_suffix('/').unwrap_or(&path))?;
        if !path.ends_with('/') {
            path.push('/');
        }
        Ok(Self(path))
    }
}

/// Checks a path. The error says what a valid path is like.
fn check(path: &str) -> Result<(), &'static str> {
    if path.len() > PATH_BYTES_MAX {
        return Err("a path of at most 1024 bytes");
    }
    if path.contains(char::is_control) {
        return Err("a path without control characters, such as line breaks");
    }
    for name in path.strip_prefix('/').unwrap_or(path).split('/') {
        match name {
            "" => return Err("a path without empty names, such as /app/db"),
            "." | ".." => return Err("a path without the names . and .."),
            MIRRORS_OWN => return Err("a path without the name .hostd, which mirrors use"),
            name if name.len() > NAME_BYTES_MAX => {
                return Err("a path whose names have at most 255 bytes each");
            }
            _ => {}
        }
    }
    Ok(())
}

/// Whether a path has a character that is not shown but changes how the text around it looks: `a\u{202e}gpj.sh` looks like
/// `ahs.jpg`. No new object gets such a path; those that exist can be used. Joiners are not among these characters,
/// because Persian and emoji need them.
pub(crate) fn is_misleading(path: &str) -> bool {
    path.contains(|character| {
        matches!(character,
            '\u{61c}'
            | '\u{200b}'
            | '\u{200e}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{2069}'
            | '\u{feff}')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> Result<Path, &'static str> {
        Path::parse(text.into())
    }

    #[test]
    fn only_valid_file_paths_are_accepted() {
        let longest = format!("/{}/x", "n".repeat(255));
        for text in [
            "a",
            "/a",
            "/a/b.c",
            "/...",
            "/a b",
            "/ä/日本",
            "/-",
            &longest,
        ] {
            assert_eq!(&*path(text).unwrap(), text);
        }
        let (long_name, long_path) = ("n".repeat(256), "n/".repeat(512) + "x");
        for text in [
            "",
            "/",
            "//",
            "//a",
            "a//b",
            "a/",
            "/./a",
            "/a/..",
            "..",
            "/.hostd/a",
            "a\nb",
            "a\0",
            &long_name,
            &long_path,
        ] {
            assert!(path(text).is_err(), "{text:?}");
        }
        assert!(Path::parse(vec![b'/', 0xff]).is_err());
    }

    #[test]
    fn a_path_with_marks_of_direction_or_of_width_zero_is_misleading() {
        for text in ["a\u{202e}gpj.sh", "a\u{200b}b", "a\u{2028}b", "\u{feff}a"] {
            assert!(is_misleading(text), "{text:?}");
            assert!(
                path(text).is_ok(),
                "existing objects can be read and removed"
            );
        }
        for text in ["/ä/日本", "\u{645}\u{6cc}\u{200c}\u{62e}", "❤\u{fe0f}"] {
            assert!(!is_misleading(text), "{text:?}");
        }
    }

    #[test]
    fn the_parents_of_a_path_are_its_directories() {
        let parents = |path| parents(path).collect::<Vec<_>>();
        assert_eq!(parents("/a/b/c"), ["/a", "/a/b"]);
        assert_eq!(parents("a/b"), ["a"]);
        assert!(parents("/a").is_empty());
    }

    #[test]
    fn a_prefix_is_a_directory_with_or_without_a_slash() {
        for (text, prefix) in [
            ("", ""),
            ("/", "/"),
            ("/a", "/a/"),
            ("/a/", "/a/"),
            ("a", "a/"),
        ] {
            assert_eq!(Prefix::parse(text.into()).unwrap().as_str(), prefix);
        }
        assert!(Prefix::parse("//".into()).is_err());
        assert!(Prefix::parse("/../".into()).is_err());
    }
}
