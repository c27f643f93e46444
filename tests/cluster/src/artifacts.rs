//! Finds the built binaries and plugins.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{LazyLock, Mutex, PoisonError};

use anyhow::{Context as _, Result, bail};
use hostd_plugin_build::Options;
use serde_json::Value;

/// With this variable, a test builds the plugins that it uses. A suite builds all of them before it begins.
pub const BUILD_PLUGINS: &str = "HOSTD_TEST_BUILD_PLUGINS";

/// The profile of xtask, the demo and all tests: it compiles in a fraction of the time that `release` takes.
pub const QUICK: &str = "quick";

/// The workspace's directory.
pub fn workspace_root() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).unwrap_or(package)
}

/// Cargo's target directory of the workspace, which a variable or a user's configuration can move.
///
/// Cargo promises only that a profile's programs are in `TARGET/PROFILE`. Its messages say where all other files are.
pub fn target_directory() -> PathBuf {
    static DIRECTORY: LazyLock<PathBuf> = LazyLock::new(|| {
        ask_cargo().unwrap_or_else(|error| panic!("no target directory: {error:#}"))
    });
    DIRECTORY.clone()
}

fn ask_cargo() -> Result<PathBuf> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--no-deps", "--format-version=1"]);
    let output = cargo.current_dir(workspace_root()).output();
    let output = output.context("cargo does not start")?;
    let metadata: Value = serde_json::from_slice(&output.stdout)
        .with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?;
    let directory = metadata["target_directory"].as_str();
    Ok(directory.context("cargo names none")?.into())
}

/// The directory of the programs that xtask builds for the demo and the tests.
pub fn quick_directory() -> PathBuf {
    target_directory().join(QUICK)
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
    /// Finds the binaries that xtask has built. `HOSTD_TEST_BIN` names another directory with `hostd` and `hostctl` in it.
    pub fn locate() -> Result<Self> {
        Self::in_directory(&quick_directory())
    }

    /// The same, with the binaries of this directory.
    pub fn in_directory(directory: &Path) -> Result<Self> {
        let artifacts = Self::of_hostd_in(directory)?;
        require(&artifacts.hostctl)?;
        Ok(artifacts)
    }

    /// The same, for a caller that does not run `hostctl`.
    pub fn of_hostd_in(directory: &Path) -> Result<Self> {
        let other = std::env::var_os("HOSTD_TEST_BIN").map(PathBuf::from);
        let binaries = other.as_deref().unwrap_or(directory);
        let artifacts = Self {
            hostd: binaries.join("hostd"),
            hostctl: binaries.join("hostctl"),
            plugins: target_directory().join("plugins"),
        };
        require(&artifacts.hostd)?;
        Ok(artifacts)
    }

    /// `PATH` with the directory of these programs in front.
    pub fn search_path(&self) -> String {
        let path = std::env::var("PATH").unwrap_or_default();
        format!("{}:{path}", self.hostd.with_file_name("").display())
    }

    /// The component of a plugin.
    pub fn plugin(&self, name: &str) -> Result<PathBuf> {
        if std::env::var_os(BUILD_PLUGINS).is_some() {
            self.build_once(name)?;
        }
        let file = self.plugins.join(name).with_extension("wasm");
        require(&file)?;
        Ok(file)
    }

    fn build_once(&self, name: &str) -> Result<()> {
        static BUILT: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
        let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
        if !built.contains(name) {
            let options = Options {
                package: Some(name.into()),
                ..Options::default()
            };
            hostd_plugin_build::build(workspace_root(), &options)?.write(&self.plugins)?;
            built.insert(name.into());
        }
        Ok(())
    }
}

fn require(file: &Path) -> Result<()> {
    if !file.is_file() {
        bail!(
            "{} is not built; `cargo xtask test NAME` builds what a test needs",
            file.display()
        );
    }
    Ok(())
}
