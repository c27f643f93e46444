//! Finds the built binaries and plugins.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

/// The workspace's directory.
pub fn workspace_root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// Cargo's target directory of the workspace.
pub fn target_directory() -> PathBuf {
    match std::env::var_os("CARGO_TARGET_DIR") {
        Some(directory) => workspace_root().join(directory),
        None => workspace_root().join("target"),
    }
}

/// The binaries and plugins under test, all built.
#[derive(Clone, Debug)]
pub struct Artifacts {
    /// The node.
    pub hostd: PathBuf,
    /// The command line client.
    pub hostctl: PathBuf,
    plugins: PathBuf,
}

impl Artifacts {
    /// Finds the binaries that were built together with this program. `HOSTD_TEST_BIN` names another directory with
    /// `hostd` and `hostctl` in it.
    pub fn locate() -> Result<Self> {
        let program = std::env::current_exe()?;
        let directory = program.parent().unwrap_or(&program);
        // Cargo puts tests into a directory of their own.
        let directory = match directory.parent() {
            Some(above) if directory.ends_with("deps") => above,
            _ => directory,
        };
        Self::in_directory(directory)
    }

    /// The same, with the binaries of this directory.
    pub fn in_directory(directory: &Path) -> Result<Self> {
        let other = std::env::var_os("HOSTD_TEST_BIN").map(PathBuf::from);
        let binaries = other.as_deref().unwrap_or(directory);
        let artifacts = Self {
            hostd: binaries.join("hostd"),
            hostctl: binaries.join("hostctl"),
            plugins: target_directory().join("plugins"),
        };
        for file in [&artifacts.hostd, &artifacts.hostctl] {
            require(file)?;
        }
        Ok(artifacts)
    }

    /// `PATH` with the directory of these programs in front.
    pub fn search_path(&self) -> String {
        let path = std::env::var("PATH").unwrap_or_default();
        format!("{}:{path}", self.hostd.with_file_name("").display())
    }

    /// The component of a plugin.
    pub fn plugin(&self, name: &str) -> Result<PathBuf> {
        let file = self.plugins.join(name).with_extension("wasm");
        require(&file)?;
        Ok(file)
    }
}

fn require(file: &Path) -> Result<()> {
    if !file.is_file() {
        bail!(
            "{} is not built; run `cargo xtask build` first",
            file.display()
        );
    }
    Ok(())
}
