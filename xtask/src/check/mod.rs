//! `cargo xtask test`: the short suite, the long one, or one test. `steps` says what is in each suite.

mod advisories;
mod boundaries;
mod imports;
mod lanes;
mod lint;
mod named;
mod outside;
mod programs;
mod report;
mod steps;

use std::io::ErrorKind;
use std::time::Instant;

use anyhow::Result;
use cluster_tests::target_directory;
use steps::{LONG, SHORT, Step};

use crate::build::{self, Build};

/// `cargo xtask test`
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Only the tests whose names contain this, the file of tests with this name, or this step of a suite
    name: Option<String>,
    /// The long suite, which needs other languages, tools, root or much time. With a name: use its optimised build
    #[arg(long)]
    long: bool,
    /// Begin no further step once one has failed
    #[arg(long)]
    fail_fast: bool,
    /// Arguments for the named tests, such as --nocapture
    #[arg(last = true, requires = "name")]
    arguments: Vec<String>,
    /// Run the named step in this process, without building what it needs
    #[arg(long, hide = true, requires = "name")]
    step: bool,
}

/// How a step ended that has not failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// Everything that it could check is right.
    Passed,
    /// It cannot run here. It has given the reason to [`cluster_tests::skip`].
    Skipped,
}

/// Runs what was asked for, and says how it went.
pub(crate) fn run(options: &Options) -> Result<()> {
    let (suite, build) = if options.long {
        (LONG, Build::Optimised)
    } else {
        (SHORT, Build::Unoptimised)
    };
    let Some(name) = &options.name else {
        remove_earlier_results()?;
        return run_steps(suite, build, options.fail_fast);
    };
    let find = |suite: &[&'static Step]| suite.iter().copied().find(|step| step.name == name);
    let short = find(SHORT).map(|step| (step, build));
    match short.or(find(LONG).map(|step| (step, Build::Optimised))) {
        Some((step, build)) if options.step => lanes::run_here(step, build),
        Some((step, build)) => run_steps(&[step], build, options.fail_fast),
        None => named::run(name, build, &options.arguments),
    }
}

fn run_steps(steps: &[&'static Step], build: Build, fail_fast: bool) -> Result<()> {
    let start = Instant::now();
    let reports = lanes::run(steps, build, fail_fast);
    print!("{}", report::summary(&reports, start.elapsed()));
    report::verdict(&reports)
}

/// Removes what tests read and cargo does not keep up to date, so that a suite has the same result in every checkout.
fn remove_earlier_results() -> Result<()> {
    for directory in [
        target_directory().join("plugins"),
        build::quick_directory().join("compiled"),
    ] {
        match std::fs::remove_dir_all(directory) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
            _ => {}
        }
    }
    Ok(())
}
