//! Names of the objects of the plugin `secrets` and of the files for them.

use hostd_files::system::fold_case;
use hostd_protocol::text::one_line;

/// Directory in which `hostctl pull` keeps its own files, beside the mirrored ones. No object has this name.
pub(crate) const MIRRORS_OWN: &str = ".hostd";

/// A file in that directory, if the mirror unseals its objects.
pub(super) const UNSEALED_MARK: &str = "unsealed";

/// Sizes that the plugin allows, in bytes.
pub(crate) const PATH_BYTES_MAX: usize = 1024;
const NAME_BYTES_MAX: usize = 255;

/// Parses a directory of the tree into the prefix of all paths in it: `/app/` for `/app`.
pub fn parse_prefix(text: &str) -> Result<String, String> {
    if text == "/" {
        return Ok(text.to_owned());
    }
    let path = text.strip_suffix('/').unwrap_or(text);
    check(path.strip_prefix('/').unwrap_or(path))
        .map_err(|why| format!("{why}; write a path such as /app, or / for everything"))?;
    Ok(format!("{path}/"))
}

/// Checks the path of an object relative to the mirrored directory, so that its file cannot be outside of that
/// directory.
pub(crate) fn check(relative: &str) -> Result<(), &'static str> {
    if relative.contains(char::is_control) {
        return Err("the name has control characters, such as line breaks");
    }
    for name in relative.split('/') {
        match name {
            "" => return Err("a name in the path is empty"),
            "." | ".." => return Err("the path has . or .. in it"),
            name if fold_case(name) == MIRRORS_OWN => {
                return Err("the name .hostd is reserved for hostctl pull");
            }
            name if name.len() > NAME_BYTES_MAX => return Err("the name has more than 255 bytes"),
            _ => {}
        }
    }
    Ok(())
}

/// What is wrong with the path of an object that looks like another, such as `a\u{202e}gpj.sh`, which looks like `ahs.jpg`.
/// The plugin accepts no new object with such a path, but there may be older ones.
pub(crate) fn misleads(path: &str) -> Option<&'static str> {
    let why = "the name has characters that are not shown and change how it looks";
    (one_line(path) != path).then_some(why)
}

/// The directories that a relative path is in, the outermost first: `a` and `a/b` of `a/b/c`.
pub(crate) fn parents(relative: &str) -> impl DoubleEndedIterator<Item = &str> {
    relative.match_indices('/').map(|(at, _)| &relative[..at])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_becomes_the_prefix_of_its_paths() {
        for (text, prefix) in [("/", "/"), ("/a", "/a/"), ("/a/b/", "/a/b/"), ("a", "a/")] {
            assert_eq!(parse_prefix(text).as_deref(), Ok(prefix));
        }
        for text in ["", "//", "/a/../b", "..", "/a//", "/.hostd", "/a\nb"] {
            assert!(parse_prefix(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_name_with_marks_of_direction_or_of_width_zero_misleads() {
        for name in ["a\u{202e}gpj.sh", "a\u{200b}b", "a\u{2028}b"] {
            assert!(misleads(name).is_some(), "{name:?}");
            assert_eq!(check(name), Ok(()), "existing objects are mirrored");
        }
        assert_eq!(misleads("ä/日本/\u{645}\u{6cc}\u{200c}\u{62e}"), None);
    }

    #[test]
    fn a_path_cannot_leave_its_directory() {
        let long = "n".repeat(256);
        for name in ["a", "a/b.c", "...", "a b", "-", "ä/日本"] {
            assert_eq!(check(name), Ok(()), "{name}");
        }
        for name in [
            "",
            "/a",
            "a/",
            "a//b",
            ".",
            "..",
            "../a",
            "a/../../b",
            ".hostd/index",
            "a\0",
            "a\n",
            &long,
        ] {
            assert!(check(name).is_err(), "{name:?}");
        }
    }
}
