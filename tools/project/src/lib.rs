//! The projects of plugin authors: [`new`] makes one, [`sdk`] keeps its copy of the SDK, [`steps`] writes its migrations, and
//! [`world`] explains where a component does not fit the host's interface.
//!
//! This crate must not know: the cluster, the machine, the command line, the terminal, exit codes.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

pub mod new;
pub mod sdk;
pub mod steps;
pub mod world;

use std::io;
use std::path::Path;

/// Why a project cannot be made or changed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A name or a directory cannot be used. The text says what to do instead.
    #[error("{0}")]
    Usage(String),
    /// Reading or writing failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Writes a file, and makes its directory. The error names the file.
pub fn write_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let written = std::fs::create_dir_all(path.parent().unwrap_or(Path::new("")))
        .and_then(|()| std::fs::write(path, content));
    written.map_err(|error| {
        let message = format!("cannot write {}: {error}", path.display());
        io::Error::new(error.kind(), message)
    })
}
