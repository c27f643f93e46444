//! Runs steps: first those that read the sources, then the build, then those that wait for nodes beside those that
//! compute. Each step is a process of its own.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use cluster_tests::{BUILD_PLUGINS, SKIPPED_FILE, cpu_time_with_children, target_directory};

use super::Outcome;
use super::queue::{Next, Queue};
use super::report::{Details, Report, Tests, panics_in_output};
use super::steps::{Lane, Step};
use crate::build::Build;

/// The name of the build in the summary.
pub(super) const BUILD: &str = "build";

/// How often a run looks for a step's new output, and for a check that fits.
const POLL_EVERY: Duration = Duration::from_millis(100);

/// The exit code of a step that was skipped, as in Automake.
const SKIPPED: i32 = 77;

/// Steps that compute at the same time. One alone often leaves a core idle: it compiles one crate, ends with one slow test, or
/// waits for cargo's lock.
const COMPUTING_AT_ONCE: usize = 2;

/// The variable that names the file to which the process of a step writes its processor time, in milliseconds.
const CPU_FILE: &str = "HOSTD_TEST_CPU_FILE";

struct Run {
    build: Build,
    fail_fast: bool,
    /// The output of a step is shown at its end, so that it is not mixed with that of another.
    keeps_output: bool,
    start: Instant,
    /// Rotating checks must end within this time after the start.
    within: Duration,
    queue: Mutex<Queue>,
    reports: Mutex<Vec<Report>>,
}

/// Builds what the steps need, and runs them.
pub(super) fn run(
    steps: &[&'static Step],
    build: Build,
    fail_fast: bool,
    within: Duration,
) -> Vec<Report> {
    let cores = std::thread::available_parallelism().map_or(1, |it| it.get() as u32);
    let run = Run {
        build,
        fail_fast,
        keeps_output: steps.len() > 1,
        start: Instant::now(),
        within,
        // The costs are those of two cores, and few steps use more.
        queue: Mutex::new(Queue::new(steps, cores.min(2), within)),
        reports: Mutex::default(),
    };
    run.lane(Lane::Sources);
    if !run.is_over() && run.build_waiting() {
        std::thread::scope(|scope| {
            for _ in 0..COMPUTING_AT_ONCE {
                scope.spawn(|| run.lane(Lane::Computing));
            }
            run.lane(Lane::Nodes);
        });
    }
    std::mem::take(&mut run.reports())
}

/// What the process of a step does.
pub(super) fn run_here(step: &Step, build: Build) -> Result<()> {
    let outcome = (step.run)(step, build);
    if let (Some(file), Ok(time)) = (std::env::var_os(CPU_FILE), cpu_time_with_children()) {
        std::fs::write(file, time.as_millis().to_string())?;
    }
    match outcome? {
        Outcome::Passed => Ok(()),
        Outcome::Skipped => std::process::exit(SKIPPED),
    }
}

impl Run {
    fn reports(&self) -> std::sync::MutexGuard<'_, Vec<Report>> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn queue(&self) -> std::sync::MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_over(&self) -> bool {
        self.fail_fast && self.reports().iter().any(Report::has_failed)
    }

    /// Whether everything is built that the waiting steps need.
    fn build_waiting(&self) -> bool {
        let steps = self.queue().waiting();
        let targets = steps.iter().flat_map(|step| step.targets);
        let targets: Vec<_> = targets.copied().collect();
        if targets.is_empty() {
            return true;
        }
        println!("\n=== build: hostd, hostctl and the tests");
        let report = Report::of(BUILD, |details| {
            let before = cpu_time_with_children().unwrap_or_default();
            // The tests of the short suite build the few plugins that they use.
            let built = if steps.iter().all(|step| step.is_short()) {
                self.build.with_programs(&targets)
            } else {
                self.build.all(&targets)
            };
            details.cpu = cpu_time_with_children()
                .ok()
                .map(|now| now.saturating_sub(before));
            // A build is no test.
            details.tests = Some(Tests::default());
            built.map(|()| Outcome::Passed)
        });
        report.say_end();
        let is_built = !report.has_failed();
        self.reports().push(report);
        is_built
    }

    fn next(&self, lane: Lane) -> Option<&'static Step> {
        while !self.is_over() {
            let left = self.within.saturating_sub(self.start.elapsed());
            let next = self.queue().next(lane, left);
            match next {
                Next::Run(step) => return Some(step),
                Next::Wait => std::thread::sleep(POLL_EVERY),
                Next::End => break,
            }
        }
        None
    }

    fn lane(&self, lane: Lane) {
        while let Some(step) = self.next(lane) {
            let is_kept = self.keeps_output && lane != Lane::Sources;
            let shown = if is_kept { " (shown at its end)" } else { "" };
            println!("\n=== {}: {}{shown}", step.name, step.what);
            let report = Report::of(step.name, |details| self.process(step, is_kept, details));
            self.queue().end(step);
            // Held while printing, so that other steps wait.
            let mut reports = self.reports();
            if is_kept && let Ok(mut file) = File::open(output(step)) {
                let _ = std::io::copy(&mut file, &mut std::io::stdout());
            }
            report.say_end();
            reports.push(report);
        }
    }

    /// `is_kept`: the step's output is not shown while it runs.
    fn process(&self, step: &Step, is_kept: bool, details: &mut Details) -> Result<Outcome> {
        let program = std::env::current_exe()?;
        let mut command = Command::new(&program);
        if step.lane == Lane::Computing {
            command = Command::new("nice");
            command.arg(program);
        }
        command.args(["test", "--step", step.name]);
        command.args((self.build == Build::Optimised).then_some("--long"));
        command.envs(step.is_short().then_some((BUILD_PLUGINS, "1")));
        let reasons = tempfile::NamedTempFile::new()?;
        command.env(SKIPPED_FILE, reasons.path());
        let cpu = tempfile::NamedTempFile::new()?;
        command.env(CPU_FILE, cpu.path());
        let output = output(step);
        let status = run_into(&output, &mut command, is_kept).context("the step does not start")?;
        let reasons = std::fs::read_to_string(reasons.path())?;
        details.skipped.extend(reasons.lines().map(str::to_owned));
        let printed = String::from_utf8_lossy(&std::fs::read(&output)?).into_owned();
        details.tests = Tests::in_output(&printed);
        details.panics = panics_in_output(&printed);
        let cpu_ms = std::fs::read_to_string(cpu.path())?.parse();
        details.cpu = cpu_ms.ok().map(Duration::from_millis);
        let (name, output) = (step.name, output.display());
        match status.code() {
            Some(0) => Ok(Outcome::Passed),
            Some(SKIPPED) => Ok(Outcome::Skipped),
            _ if is_kept => bail!("see {output}; again: cargo xtask test {name}"),
            _ => bail!("again: cargo xtask test {name}"),
        }
    }
}

/// Runs a command whose output goes to a file. A pipe would stay open as long as any node that a failed test has left behind.
fn run_into(path: &Path, command: &mut Command, is_kept: bool) -> std::io::Result<ExitStatus> {
    std::fs::create_dir_all(path.with_file_name(""))?;
    let file = File::create(path)?;
    command.stdout(file.try_clone()?);
    if is_kept {
        return command.stderr(file).status();
    }
    let (mut written, mut child) = (File::open(path)?, command.spawn()?);
    loop {
        let status = child.try_wait()?;
        let _ = std::io::copy(&mut written, &mut std::io::stdout());
        match status {
            Some(status) => return Ok(status),
            None => std::thread::sleep(POLL_EVERY),
        }
    }
}

fn output(step: &Step) -> PathBuf {
    let directory = target_directory().join("test-output");
    directory.join(step.name).with_extension("log")
}
