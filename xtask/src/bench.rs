//! Builds and runs the benchmark, which is a separate program.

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
    arguments: Vec<String>,
}

/// Builds what is measured, then measures.
pub(crate) fn run(options: &Options) -> Result<()> {
    build::release()?;
    plugins::build_for_bench()?;
    // Only then, because they need Go and Node.js.
    let has = |flag| options.arguments.iter().any(|it| it == flag);
    if has("--json") {
        plugins::build_named(&["bank-json-go", "bank-json-typescript"])?;
    } else if has("--languages") || options.arguments.iter().any(|it| targets_twins(it)) {
        plugins::build_named(&["bank-go", "bank-typescript"])?;
    }
    let mut command = Command::new(target_directory().join("release/hostd-bench"));
    run::run(
        command
            .args(&options.arguments)
            .current_dir(workspace_root()),
    )
}

/// Whether this argument selects a target with a plugin in Go or TypeScript.
fn targets_twins(argument: &str) -> bool {
    let groups = argument.strip_prefix("--targets=").unwrap_or_default();
    let has_twins = |group| matches!(group, "all" | "application" | "languages" | "nodejs");
    argument == "--targets" || groups.split(',').any(has_twins)
}
