//! A released commit. Each of its parts is built when a check first needs it, and stays in `target/compat/COMMIT`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use cluster_tests::{target_directory, workspace_root};

use super::libraries::Libraries;
use super::tree::{Tree, empty_directory, shell};
use crate::{build, run};

pub(super) struct Release {
    pub(super) commit: String,
    pub(super) directory: PathBuf,
    pub(super) tree: Tree,
}

impl Release {
    pub(super) fn check_out(name: &str) -> Result<Self> {
        let commit = resolve(name).with_context(|| {
            format!(
                "git has no commit `{name}` here; a shallow clone needs `git fetch --unshallow`"
            )
        })?;
        let directory = target_directory().join("compat").join(&commit);
        let release = Self {
            tree: Tree::in_directory(&directory.join("release"))?,
            directory: directory.canonicalize()?,
            commit,
        };
        release.once("source", || {
            empty_directory(&release.tree.root)?;
            release.extract(".", &release.tree.root)
        })?;
        Ok(release)
    }

    pub(super) fn has(&self, path: &str) -> bool {
        self.tree.root.join(path).exists()
    }

    /// Writes a file or directory of the commit to the same path below `root`.
    pub(super) fn extract(&self, path: &str, root: &Path) -> Result<()> {
        let script = r#"git archive "$1" "$2" | tar -xC "$3""#;
        run::run(&mut shell(
            workspace_root(),
            script,
            &[&self.commit, &path, &root],
        ))
    }

    /// Does something, unless an earlier run has finished it.
    pub(super) fn once(&self, name: &str, make: impl FnOnce() -> Result<()>) -> Result<()> {
        let stamp = self.directory.join(format!("{name}.done"));
        if !stamp.exists() {
            make()?;
            fs::write(stamp, "")?;
        }
        Ok(())
    }

    /// Builds the programs, with the features that the tests give their dependencies.
    pub(super) fn build(&self) -> Result<Libraries> {
        let mut cargo = self.tree.cargo(&["build", "--workspace"]);
        cargo.arg(build::FEATURES);
        Libraries::build(cargo.args(build::PROGRAMS))
    }

    /// `hostd` or `hostctl`.
    pub(super) fn program(&self, name: &str) -> Result<PathBuf> {
        self.once("programs", || self.build().map(drop))?;
        Ok(self.tree.target().join(build::QUICK).join(name))
    }

    /// The component of the plugin in a directory of the tree.
    pub(super) fn plugin(&self, path: &str) -> Result<PathBuf> {
        let name = path.rsplit('/').next().unwrap_or(path);
        let file = self.directory.join(format!("plugins/{name}.wasm"));
        if file.exists() {
            return Ok(file);
        }
        let mut hostctl = Command::new(self.program("hostctl")?);
        // A copy, because cargo gives a module the same file name in every tree.
        self.once("guest", || {
            let script = r#"if [ -d guest ]; then cp -a guest "$1"; fi"#;
            run::run(&mut shell(
                &target_directory(),
                script,
                &[&self.tree.target()],
            ))
        })?;
        hostctl.args(["plugin", "build", path, "--out"]).arg(&file);
        hostctl.env("CARGO_TARGET_DIR", self.tree.target());
        run::run(hostctl.current_dir(&self.tree.root))?;
        Ok(file)
    }

    /// Makes the plugin `visits-LANGUAGE` of its template, in `parent`.
    pub(super) fn new_plugin(&self, language: &str, parent: &Path) -> Result<PathBuf> {
        let directory = parent.join(format!("visits-{language}"));
        empty_directory(&directory)?;
        let mut hostctl = Command::new(self.program("hostctl")?);
        hostctl.args(["plugin", "new"]).arg(&directory);
        hostctl.args(["--lang", language]);
        run::run(&mut hostctl)?;
        Ok(directory)
    }

    /// The component of that plugin, with the release's SDK.
    pub(super) fn template(&self, language: &str) -> Result<PathBuf> {
        let name = format!("visits-{language}");
        self.once(&name, || {
            self.new_plugin(language, &self.tree.root).map(drop)
        })?;
        self.plugin(&name)
    }
}

fn resolve(name: &str) -> Option<String> {
    let commit = format!("{name}^{{commit}}");
    git(&[
        "rev-parse",
        "--verify",
        "--short=9",
        "--end-of-options",
        &commit,
    ])
}

/// The newest release: hostd 0.7.0.
pub(super) const NEWEST: &str = "2604518e";

/// The languages in which hostctl makes new plugins.
pub(super) const TEMPLATE_LANGUAGES: [&str; 3] = ["rust", "go", "typescript"];

/// What git prints, if it succeeds.
fn git(arguments: &[&str]) -> Option<String> {
    let mut git = Command::new("git");
    let output = git
        .args(arguments)
        .current_dir(workspace_root())
        .output()
        .ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| text.trim().to_owned())
}
