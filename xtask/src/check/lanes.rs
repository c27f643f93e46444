//! Runs steps: first those that read the sources, then the build, then those that wait for nodes beside those that
//! compute. Each step is a process of its own.

use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result, bail};
use cluster_tests::{SKIPPED_FILE, target_directory};

use super::Outcome;
use super::report::Report;
use super::steps::Step;
use crate::build::Build;

/// The exit code of a step that was skipped, as in Automake.
const SKIPPED: i32 = 77;

/// When a step runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    /// Before anything is built.
    Sources,
    /// It waits for nodes most of the time. It has priority, so that they are not late.
    Nodes,
    /// It uses all the processor time that is left.
    Computing,
}

struct Run {
    build: Build,
    fail_fast: bool,
    /// The output of a step is shown at its end, so that it is not mixed with that of another.
    keeps_output: bool,
    reports: Mutex<Vec<Report>>,
}

/// Builds what the steps need, and runs them.
pub(super) fn run(steps: &[&'static Step], build: Build, fail_fast: bool) -> Vec<Report> {
    let run = Run {
        build,
        fail_fast,
        keeps_output: steps.len() > 1,
        reports: Mutex::default(),
    };
    run.lane(steps, Lane::Sources);
    if !run.is_over() && run.build_for(steps) {
        std::thread::scope(|scope| {
            scope.spawn(|| run.lane(steps, Lane::Nodes));
            run.lane(steps, Lane::Computing);
        });
    }
    std::mem::take(&mut run.reports())
}

/// What the process of a step does.
pub(super) fn run_here(step: &Step, build: Build) -> Result<()> {
    match (step.run)(build)? {
        Outcome::Passed => Ok(()),
        Outcome::Skipped => std::process::exit(SKIPPED),
    }
}

impl Run {
    fn reports(&self) -> std::sync::MutexGuard<'_, Vec<Report>> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_over(&self) -> bool {
        self.fail_fast && self.reports().iter().any(Report::has_failed)
    }

    /// Whether everything is built that the steps need.
    fn build_for(&self, steps: &[&'static Step]) -> bool {
        let targets = steps.iter().flat_map(|step| step.targets);
        let targets: Vec<_> = targets.copied().collect();
        if targets.is_empty() {
            return true;
        }
        println!("\n=== build: hostd, hostctl, the plugins and the tests");
        let report = Report::of("build", |_| {
            self.build.all(&targets).map(|()| Outcome::Passed)
        });
        report.say_end();
        let is_built = !report.has_failed();
        self.reports().push(report);
        is_built
    }

    fn lane(&self, steps: &[&'static Step], lane: Lane) {
        for step in steps.iter().filter(|step| step.lane == lane) {
            if self.is_over() {
                break;
            }
            let file = (self.keeps_output && lane != Lane::Sources).then(|| output(step));
            let shown = file.as_ref().map_or("", |_| " (shown at its end)");
            println!("\n=== {}: {}{shown}", step.name, step.what);
            let report = Report::of(step.name, |skipped| {
                self.process(step, file.as_ref(), skipped)
            });
            // Held while printing, so that the other lane waits.
            let mut reports = self.reports();
            if let Some(mut file) = file.and_then(|file| File::open(file).ok()) {
                let _ = std::io::copy(&mut file, &mut std::io::stdout());
            }
            report.say_end();
            reports.push(report);
        }
    }

    fn process(
        &self,
        step: &Step,
        output: Option<&PathBuf>,
        skipped: &mut Vec<String>,
    ) -> Result<Outcome> {
        let program = std::env::current_exe()?;
        let mut command = Command::new(&program);
        if step.lane == Lane::Computing {
            command = Command::new("nice");
            command.arg(program);
        }
        command.args(["test", "--step", step.name]);
        command.args((self.build == Build::Optimised).then_some("--long"));
        let reasons = tempfile::NamedTempFile::new()?;
        command.env(SKIPPED_FILE, reasons.path());
        if let Some(file) = output {
            std::fs::create_dir_all(file.parent().context("it is in a directory")?)?;
            let file = File::create(file)?;
            command.stdout(file.try_clone()?).stderr(file);
        }
        let status = command.status().context("the step does not start")?;
        let reasons = std::fs::read_to_string(reasons.path())?;
        skipped.extend(reasons.lines().map(str::to_owned));
        match (status.code(), output) {
            (Some(0), _) => Ok(Outcome::Passed),
            (Some(SKIPPED), _) => Ok(Outcome::Skipped),
            (_, None) => bail!("again: cargo xtask test {}", step.name),
            (_, Some(file)) => bail!(
                "see {}; again: cargo xtask test {}",
                file.display(),
                step.name
            ),
        }
    }
}

fn output(step: &Step) -> PathBuf {
    let directory = target_directory().join("test-output");
    directory.join(step.name).with_extension("log")
}
