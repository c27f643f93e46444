//! Builds and runs `tests/outside`: a program and a plugin that use hostd as the manual shows.

use std::process::Command;

use anyhow::Result;
use cluster_tests::{target_directory, workspace_root};
use hostd_plugin_build::Options;

use crate::build::{self, Build};
use crate::compat::Libraries;
use crate::run;

/// The libraries that the program names.
const LIBRARIES: [&str; 3] = ["hostd", "hostd_client", "tokio"];

/// Compiles both, and lets the program run a node with the plugin.
pub(super) fn check(build: Build) -> Result<()> {
    let source = workspace_root().join("tests/outside");
    let directory = target_directory().join("outside");
    std::fs::create_dir_all(&directory)?;
    // The versions of dependencies that are there already.
    let lock = source.join("Cargo.lock");
    std::fs::copy(workspace_root().join("Cargo.lock"), lock)?;
    let options = Options {
        target_dir: Some(target_directory().join("guest")),
        locked: false,
        ..Options::default()
    };
    let plugin = hostd_plugin_build::build(source.join("plugin"), &options)?;
    let plugin = plugin.write(&directory)?;

    // Not with cargo: in another workspace it would compile hostd anew, with all that it needs.
    let program = directory.join("outside");
    let libraries = Libraries::build(&mut build.cargo("build", &build::PROGRAMS))?;
    let mut rustc = libraries.rustc(&source.join("src/main.rs"), &LIBRARIES)?;
    run::run(rustc.arg("-o").arg(&program))?;

    let data = tempfile::Builder::new()
        .prefix("hostd-outside-")
        .tempdir()?;
    run::run(Command::new(program).arg(plugin).arg(data.path()))
}
