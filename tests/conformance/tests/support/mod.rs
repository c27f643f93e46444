//! Installs and runs the programs that tests need.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use cluster_tests::target_directory;

/// An empty directory for what a test installs. Files of an earlier run could hide a missing step, and a Python
/// environment works only where it was created.
pub(crate) fn empty_directory(name: &str) -> Result<PathBuf> {
    let directory = target_directory().join("conformance").join(name);
    if directory.exists() {
        std::fs::remove_dir_all(&directory)?;
    }
    std::fs::create_dir_all(&directory)?;
    Ok(directory)
}

/// Runs a command and prints its output. If it fails, the error contains `how`, which says what is
/// wrong or missing.
pub(crate) fn run(command: &mut Command, how: &str) -> Result<()> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {command:?}; {how}"))?;
    if !output.status.success() {
        bail!(
            "{command:?} failed ({}); {how}\n{}{}",
            output.status,
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
    }
    print!("{}", String::from_utf8_lossy(&output.stdout));
    Ok(())
}
