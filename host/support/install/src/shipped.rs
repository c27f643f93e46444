//! Plugins that come with the programs. Files are found relative to the program that runs, so an archive can be unpacked
//! anywhere. They come before the plugins inside the program, which are all that `cargo install` brings.

use std::fmt;
use std::path::{Path, PathBuf};

/// Directories of shipped plugins, seen from the directory of the program: installed, and in a checkout's `target`.
const PLUGINS: [&str; 2] = ["../lib/hostd/plugins", "../plugins"];

/// The names and components of the plugins inside a program, or why it has none.
type BuiltIn = Result<&'static [(&'static str, &'static [u8])], &'static str>;

static BUILT_IN: BuiltIn = include!(concat!(env!("OUT_DIR"), "/plugins.rs"));

/// Where the component of a plugin is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// In this file, which need not exist.
    File(PathBuf),
    /// Inside the program.
    BuiltIn(&'static [u8]),
}

/// A name that no shipped plugin has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownPlugin {
    name: String,
    /// Names of the shipped plugins, sorted.
    shipped: Vec<String>,
    /// Why the program contains no plugins.
    left_out: Option<&'static str>,
}

impl fmt::Display for UnknownPlugin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        write!(f, "there is no file {name}, and no plugin of this name ")?;
        match self.left_out {
            Some(reason) if self.shipped.is_empty() => write!(
                f,
                "was installed with this program; name a file, such as ./votes.wasm. In a checkout, `cargo xtask plugins` builds \
                 kv and the other standard plugins. This program does not contain them, because {reason}",
            ),
            Some(_) => write!(
                f,
                "was built for this program; in a checkout, `cargo xtask plugins` builds all standard plugins. So far there are: {}",
                self.shipped.join(", ")
            ),
            None => write!(
                f,
                "comes with hostd; there are: {}",
                self.shipped.join(", ")
            ),
        }
    }
}

impl std::error::Error for UnknownPlugin {}

/// The plugin that a command line means: `kv` is the shipped plugin of this name unless there is a file `kv`. A name with
/// a directory or an extension is always a file.
///
/// # Errors
/// Lists the shipped plugins if there is neither.
pub fn locate_plugin(named: &Path) -> Result<Location, UnknownPlugin> {
    find(named, program_directory().as_deref(), BUILT_IN)
}

fn program_directory() -> Option<PathBuf> {
    let program = std::env::current_exe().ok()?;
    // On macOS, this can be the symbolic link by which the program was started.
    let program = program.canonicalize().unwrap_or(program);
    Some(program.parent()?.to_owned())
}

fn find(
    named: &Path,
    program_directory: Option<&Path>,
    built_in: BuiltIn,
) -> Result<Location, UnknownPlugin> {
    let is_name = named.components().count() == 1 && named.extension().is_none();
    let Some(name) = named.to_str().filter(|_| is_name && !named.is_file()) else {
        return Ok(Location::File(named.to_owned()));
    };
    let directories = program_directory.into_iter();
    let directories = directories.flat_map(|program| PLUGINS.map(|plugins| program.join(plugins)));
    let mut shipped = Vec::new();
    for directory in directories {
        let file = directory.join(name).with_extension("wasm");
        if let Ok(file) = file.canonicalize() {
            return Ok(Location::File(file));
        }
        shipped.extend(components(&directory));
    }
    for &(known, component) in built_in.unwrap_or_default() {
        if known == name {
            return Ok(Location::BuiltIn(component));
        }
        shipped.push(known.to_owned());
    }
    if named.exists() {
        // A directory. Reading it says so.
        return Ok(Location::File(named.to_owned()));
    }
    shipped.sort();
    shipped.dedup();
    Err(UnknownPlugin {
        name: name.to_owned(),
        shipped,
        left_out: built_in.err(),
    })
}

/// Names of the components in a directory.
fn components(directory: &Path) -> impl Iterator<Item = String> {
    let entries = directory.read_dir().into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        let file = entry.file_name().into_string().ok()?;
        Some(file.strip_suffix(".wasm")?.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn names_are_shipped_plugins_and_paths_are_files() {
        let root = tempfile::tempdir().unwrap();
        let bin = root.path().join("bin");
        let plugins = root.path().join("lib/hostd/plugins");
        fs::create_dir_all(&bin).unwrap();
        fs::create_dir_all(&plugins).unwrap();
        // This test runs beside a directory `src`.
        for name in ["kv.wasm", "src.wasm", "README"] {
            fs::write(plugins.join(name), name).unwrap();
        }
        let built_in: BuiltIn = Ok(&[("kv", b"1"), ("log", b"2")]);
        let find = |named: &str| find(Path::new(named), Some(&bin), built_in);

        for name in ["kv", "src"] {
            let plugin = plugins.join(name).with_extension("wasm");
            let plugin = plugin.canonicalize().unwrap();
            assert_eq!(find(name), Ok(Location::File(plugin)));
        }
        assert_eq!(find("log"), Ok(Location::BuiltIn(b"2")));
        for file in ["./kv", "kv.wasm", "/nowhere/kv", ".", "./log"] {
            assert_eq!(find(file), Ok(Location::File(file.into())), "{file}");
        }
        let unknown = find("kvv").unwrap_err().to_string();
        assert!(unknown.ends_with("there are: kv, log, src"), "{unknown}");
    }

    #[test]
    fn a_program_without_plugins_says_why() {
        let root = tempfile::tempdir().unwrap();
        let bin = root.path().join("bin");
        fs::create_dir(&bin).unwrap();
        let unknown = find(Path::new("kv"), Some(&bin), Err("no toolchain")).unwrap_err();
        let unknown = unknown.to_string();
        assert!(unknown.contains("name a file"), "{unknown}");
        assert!(unknown.contains("cargo xtask plugins"), "{unknown}");
        assert!(unknown.ends_with("because no toolchain"), "{unknown}");

        // The demo builds only one plugin.
        fs::create_dir(root.path().join("plugins")).unwrap();
        fs::write(root.path().join("plugins/ticket.wasm"), "").unwrap();
        let unknown = find(Path::new("kv"), Some(&bin), Err("not optimised")).unwrap_err();
        let unknown = unknown.to_string();
        assert!(unknown.contains("cargo xtask plugins"), "{unknown}");
        assert!(unknown.ends_with("there are: ticket"), "{unknown}");
    }
}
