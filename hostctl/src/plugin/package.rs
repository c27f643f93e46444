//! Builds the crate of a plugin into a component.

use std::path::{Path, PathBuf};

use hostd_plugin_build::{Options, Plugin};

use crate::exit::Exit;
use crate::output;

/// Builds the crate in a directory. Cargo writes to standard error meanwhile.
pub(super) fn build(directory: &Path, release: bool) -> Result<Plugin, Exit> {
    if !directory.join("Cargo.toml").is_file() {
        return Err(Exit::Usage(format!(
            "{} has no Cargo.toml; name a plugin's directory, or make one with `hostctl plugin new DIR`",
            directory.display()
        )));
    }
    super::sdk::note_other_version(directory);
    let failed = |error| Exit::Build(format!("{error:#}").trim().to_owned());
    let toolchain = hostd_plugin_build::find(directory).map_err(failed)?;
    output::note(&format!("building with {toolchain}"));
    let options = Options {
        release,
        verbose: true,
        // As with `cargo build`, a dependency that the author has just added gets into Cargo.lock.
        locked: false,
        toolchain: Some(toolchain),
        ..Options::default()
    };
    hostd_plugin_build::build(directory, &options).map_err(failed)
}

/// A path relative to the current directory, if it is below it.
pub(super) fn from_here(path: &Path) -> PathBuf {
    let here = std::env::current_dir().ok();
    here.as_deref()
        .and_then(|here| path.strip_prefix(here).ok())
        .unwrap_or(path)
        .to_owned()
}
