//! Installs the packages that a story's script needs.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::workspace_root;

/// Installs a script of a story's folder with its packages below `directory`, and returns where.
pub(crate) fn install(story: &str, script: &str, directory: &Path) -> Result<PathBuf> {
    let directory = directory.join(story);
    std::fs::create_dir(&directory)?;
    let source = workspace_root().join("tests/cluster/stories").join(story);
    for file in ["package.json", "package-lock.json", script] {
        std::fs::copy(source.join(file), directory.join(file))?;
    }
    let installed = Command::new("npm")
        .args(["ci", "--ignore-scripts", "--prefer-offline"])
        .args(["--no-audit", "--no-fund"])
        .current_dir(&directory)
        .output()?;
    let errors = String::from_utf8_lossy(&installed.stderr);
    ensure!(installed.status.success(), "npm ci for {script}: {errors}");
    Ok(directory)
}
