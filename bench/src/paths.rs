//! Where things are in the repository, and directories for the servers.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// This crate's directory.
pub(crate) fn bench() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Makes a directory in `dir`.
pub(crate) fn sub(dir: impl AsRef<Path>, name: &str) -> io::Result<PathBuf> {
    let path = dir.as_ref().join(name);
    fs::create_dir(&path)?;
    Ok(path)
}
