//! A released commit. Each of its parts is built when a check first needs it, and stays in `target/compat/COMMIT`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use cluster_tests::{target_directory, workspace_root};

use super::clients::{self, Client};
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

    /// Whether it is older than another commit.
    pub(super) fn precedes(&self, other: &str) -> bool {
        git(&[
            "merge-base",
            "--is-ancestor",
            &self.commit,
            &format!("{other}^"),
        ])
        .is_some()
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

    /// Builds the programs. A release that has `xtask/features` shares the dependencies of the tests.
    pub(super) fn build(&self) -> Result<Libraries> {
        let mut cargo = self.tree.cargo(&["build", "--workspace"]);
        cargo.args(self.has("xtask/features").then_some(build::FEATURES));
        Libraries::build(cargo.args(build::PROGRAMS))
    }

    /// `hostd` or `hostctl`.
    pub(super) fn program(&self, name: &str) -> Result<PathBuf> {
        self.once("programs", || self.build().map(drop))?;
        Ok(self.tree.target().join(build::QUICK).join(name))
    }

    /// The component of the plugin in a directory of the tree.
    pub(super) fn plugin(&self, path: &str) -> Result<PathBuf> {
        self.plugin_built_by(&self.program("hostctl")?, path)
    }

    /// Like [`Self::plugin`], with this build of the release's hostctl.
    pub(super) fn plugin_built_by(&self, hostctl: &Path, path: &str) -> Result<PathBuf> {
        let name = path.rsplit('/').next().unwrap_or(path);
        let file = self.directory.join(format!("plugins/{name}.wasm"));
        if file.exists() {
            return Ok(file);
        }
        let mut hostctl = Command::new(hostctl);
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
        // The releases up to 0.6.0 refuse a later Go.
        hostctl.env("GOTOOLCHAIN", "go1.26.0");
        run::run(hostctl.current_dir(&self.tree.root))?;
        Ok(file)
    }

    /// The languages in which its hostctl makes new plugins.
    pub(super) fn template_languages(&self) -> Vec<&'static str> {
        let mut languages = vec!["rust", "go", "typescript"];
        languages.retain(|name| *name == "rust" || self.has(&format!("hostctl/templates/{name}")));
        languages
    }

    /// Makes the plugin `visits-LANGUAGE` of its template, in `parent`.
    pub(super) fn new_plugin(&self, language: &str, parent: &Path) -> Result<PathBuf> {
        let directory = parent.join(format!("visits-{language}"));
        empty_directory(&directory)?;
        let mut hostctl = Command::new(self.program("hostctl")?);
        hostctl.args(["plugin", "new"]).arg(&directory);
        if language != "rust" {
            hostctl.args(["--lang", language]);
        }
        if !self.has("hostctl/templates/sdk-README.md") {
            // This hostctl does not contain the SDK.
            hostctl.arg("--sdk").arg(&self.tree.root);
        }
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

    /// Its clients in other languages than Rust.
    pub(super) fn clients(&self) -> impl Iterator<Item = &'static Client> {
        clients::ALL
            .iter()
            .filter(|client| self.has(&client.path()))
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

/// The newest release: hostd 0.6.0.
pub(super) const NEWEST: &str = "4903b62";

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
