//! Finds the other plugins that a test installs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::component::built;

/// Directories of the shipped plugins, seen from that of `hostd` and `hostctl`: installed, and in a checkout's `target`. The
/// crate `hostd-install` has the same, but is not part of the SDK that plugins get a copy of.
const BESIDE_PROGRAMS: [&str; 2] = ["../lib/hostd/plugins", "../plugins"];

/// Directories of the plugins' sources in a checkout of hostd.
const IN_CHECKOUT: [&str; 2] = ["plugins", "plugins/recipes"];

/// A plugin for [`Host::install`](crate::Host::install): one that comes with hostd, such as `ticket`, or the path of a built
/// file or of a plugin's directory. In `cargo test` a path is relative to the crate.
///
/// # Panics
/// If there is no such plugin, or it does not build. The message says what to do.
pub fn plugin(name_or_path: &str) -> Arc<[u8]> {
    find(name_or_path, Path::new(".")).unwrap_or_else(|error| panic!("{error}"))
}

/// As [`plugin`], for the tests of the plugin in the directory `base`.
pub(crate) fn find(named: &str, base: &Path) -> Result<Arc<[u8]>, String> {
    if named.contains(['/', '.']) {
        return load(&base.join(named));
    }
    let file = |directory: PathBuf| {
        let files =
            BESIDE_PROGRAMS.map(|plugins| directory.join(plugins).join(format!("{named}.wasm")));
        files.into_iter().find(|file| file.is_file())
    };
    let found = std::env::current_exe()
        .ok()
        .and_then(directory_of)
        .and_then(file);
    let found = found
        .or_else(|| in_checkout(named, base))
        .or_else(|| installed_programs().find_map(file));
    load(&found.ok_or_else(|| {
        format!(
            "no plugin '{named}' comes with a hostctl or hostd in PATH; install hostd's archive or package, or run `cargo xtask \
             install`, which bring ticket, kv and others as files, or give the path of a built file or of a plugin's directory, such as ../{named}"
        )
    })?)
}

pub(crate) fn load(path: &Path) -> Result<Arc<[u8]>, String> {
    if path.is_dir() {
        return built(path);
    }
    let bytes = std::fs::read(path).map_err(|error| {
        let path = path.display();
        format!("cannot read {path}: {error}; a path is relative to the directory of the plugin under test")
    })?;
    Ok(bytes.into())
}

/// The sources of a shipped plugin, if `base` is inside a checkout of hostd.
fn in_checkout(name: &str, base: &Path) -> Option<PathBuf> {
    let base = base.canonicalize().ok()?;
    let mut above = base.ancestors();
    let root = above.find(|directory| directory.join("wit/world.wit").is_file())?;
    let mut crates = IN_CHECKOUT
        .iter()
        .map(|plugins| root.join(plugins).join(name));
    crates.find(|directory| directory.join("Cargo.toml").is_file())
}

/// The directories of each `hostctl` and `hostd` in `PATH`. `cargo test` runs a program that is beside neither.
fn installed_programs() -> impl Iterator<Item = PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories: Vec<_> = std::env::split_paths(&path).collect();
    let programs = directories
        .into_iter()
        .flat_map(|bin| [bin.join("hostctl"), bin.join("hostd")]);
    programs.filter_map(directory_of)
}

/// The directory of a program, after links are followed.
fn directory_of(program: impl AsRef<Path>) -> Option<PathBuf> {
    Some(program.as_ref().canonicalize().ok()?.parent()?.to_owned())
}
