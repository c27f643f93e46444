//! `cargo xtask box-office` and `cargo xtask tracker`: build what the application in `examples` needs, and start it.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context as _, Result};
use cluster_tests::{Artifacts, workspace_root};

use crate::{build, plugins, run};

pub(crate) fn run(name: &str, plugins: &[&str]) -> Result<()> {
    let npm = |words: &[&str]| {
        let mut npm = Command::new("npm");
        npm.args(words)
            .current_dir(workspace_root().join("examples").join(name));
        npm
    };
    run::run(&mut npm(&["ci", "--no-audit", "--no-fund"]))
        .context("this example needs Node.js 26 or later with npm: https://nodejs.org")?;
    if let Some(mut cargo) = build::Build::Incremental.only_programs() {
        run::run(&mut cargo)?;
    }
    if !plugins.is_empty() {
        plugins::build_named(plugins)?;
    }
    let path = Artifacts::in_directory(&build::quick_directory())?.search_path();
    // It takes the place of this process, so that signals reach it.
    Err(npm(&["start", "--silent"]).env("PATH", path).exec().into())
}
