//! Installs and runs the programs that tests need.

#![allow(dead_code, reason = "each file of tests uses a part")]

use std::fs::DirBuilder;
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::path::{Path, PathBuf};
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

/// Lets the nodes with this data directory use hostctl's cache of compiled code. `hostctl plugin build` has compiled a plugin
/// already, and with the runtime of Go or JavaScript that takes longer than most tests.
pub(crate) fn share_compiled_with_hostctl(data: &Path) -> Result<()> {
    let chosen = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let usual = std::env::home_dir().map(|home| home.join(".cache"));
    std::fs::create_dir_all(data)?;
    if let Some(caches) = chosen.filter(|path| path.is_absolute()).or(usual) {
        let shared = caches.join("hostd/compiled");
        let made = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&shared);
        if made.is_ok() {
            symlink(shared, data.join("compiled"))?;
        }
    }
    Ok(())
}

/// Copies a directory as a fresh clone has it, without what was built or installed in it.
pub(crate) fn copy_sources(from: &Path, to: &Path) -> Result<()> {
    let mut list = Command::new("git");
    list.args(["ls-files", "--cached", "--others", "--exclude-standard"]);
    for file in String::from_utf8(list.current_dir(from).output()?.stdout)?.lines() {
        let copy = to.join(file);
        std::fs::create_dir_all(copy.parent().unwrap_or(to))?;
        std::fs::copy(from.join(file), copy).with_context(|| format!("cannot copy {file}"))?;
    }
    Ok(())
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
