//! Builds and runs `tests/outside`: a program and a plugin that use hostd as its first version allowed.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};
use cluster_tests::{target_directory, workspace_root};
use hostd_plugin_build::Options;
use serde_json::Value;

use crate::build::{self, Build};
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
    let libraries = build::quick_directory().join("deps");
    let mut rustc = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    rustc.args(["--edition", "2024", "-L"]).arg(libraries);
    for (name, file) in built(build)? {
        rustc
            .arg("--extern")
            .arg(format!("{name}={}", file.display()));
    }
    run::run(
        rustc
            .arg(source.join("src/main.rs"))
            .arg("-o")
            .arg(&program),
    )?;

    let data = tempfile::Builder::new()
        .prefix("hostd-outside-")
        .tempdir()?;
    run::run(Command::new(program).arg(plugin).arg(data.path()))
}

/// The files of the libraries, as they were compiled for all tests.
fn built(build: Build) -> Result<Vec<(&'static str, PathBuf)>> {
    let artifacts = run::artifacts(&mut build.cargo("build", &build::PROGRAMS))?;
    let find = |name: &'static str| {
        let is_it = |artifact: &&Value| {
            let target = &artifact["target"];
            target["kind"][0] == "lib"
                && target["name"]
                    .as_str()
                    .is_some_and(|own| own.replace('-', "_") == name)
        };
        let files = artifacts
            .iter()
            .filter(is_it)
            .filter_map(|artifact| artifact["filenames"].as_array());
        let mut files = files.flatten().filter_map(Value::as_str).map(PathBuf::from);
        let file = files.find(|file| file.extension().is_some_and(|ending| ending == "rlib"));
        Ok((
            name,
            file.with_context(|| format!("cargo did not say where {name} is"))?,
        ))
    };
    LIBRARIES.into_iter().map(find).collect()
}
