//! Builds and runs the benchmark, which is a separate program.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use cluster_tests::{target_directory, workspace_root};

use crate::{build, plugins, run};

/// `cargo xtask bench`
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    /// Arguments of the bench; see `cargo xtask bench --help`
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) arguments: Vec<String>,
}

/// Builds what is measured, unless the arguments name it, and then measures.
pub(crate) fn run(options: &Options) -> Result<()> {
    let has = |flag| {
        options
            .arguments
            .iter()
            .any(|it| it.split('=').next() == Some(flag))
    };
    let is_help = has("--help") || has("-h");
    if is_help || has("--hostd") {
        run::run(&mut run::cargo(&[
            "build",
            "--release",
            "-p",
            "hostd-bench",
        ]))?;
    } else {
        build::release_programs()?;
    }
    let bench = || {
        let mut command = Command::new(target_directory().join("release/hostd-bench"));
        command
            .args(&options.arguments)
            .current_dir(workspace_root());
        command
    };
    if !is_help && !has("--plugins") {
        build_plugins(bench())?;
    }
    run::run(&mut bench())
}

/// Builds the plugins for these arguments, which have spaces between them. Returns the command that runs the benchmark of the profile
/// `quick` with them, on the programs in `binaries`.
pub(crate) fn quick(arguments: &str, binaries: &Path) -> Result<Command> {
    let bench = || {
        let mut command = Command::new(build::quick_directory().join("hostd-bench"));
        command
            .args(arguments.split(' '))
            .arg("--hostd")
            .arg(binaries.join("hostd"));
        command
    };
    build_plugins(bench())?;
    Ok(bench())
}

/// Builds only the plugins that this run needs, because some of the others need Go or Node.js.
fn build_plugins(mut bench: Command) -> Result<()> {
    let names = run::output(bench.arg("--print-plugins"))?;
    match &names.split_whitespace().collect::<Vec<_>>()[..] {
        [] => Ok(()),
        names => plugins::build_named(names),
    }
}
