//! Finds the files of a plugin's own code.

use std::io;
use std::path::{Path, PathBuf};

const EXTENSIONS: [&str; 6] = ["rs", "go", "ts", "mts", "js", "mjs"];

/// Folders without sources of the plugin itself.
const SKIPPED: [&str; 7] = [
    "target",
    "node_modules",
    "vendor",
    "dist",
    "tests",
    "test",
    "hostd-sdk",
];

/// The sources in a plugin's directory and below it, sorted.
pub(crate) fn of(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let (path, kind) = entry.and_then(|it| Ok((it.path(), it.file_type()?)))?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let extension = path.extension().unwrap_or_default();
        if kind.is_dir() && !name.starts_with('.') && !SKIPPED.contains(&&*name) {
            files.extend(of(&path)?);
        } else if kind.is_file() && EXTENSIONS.iter().any(|it| extension == *it) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}
