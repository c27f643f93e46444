//! How steps went, and the summary of a run.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::Outcome;
use super::steps::Step;

/// A step that has ended.
pub(super) struct Report {
    pub(super) name: &'static str,
    outcome: Result<Outcome>,
    details: Details,
    time: Duration,
}

/// What a step tells besides its outcome.
#[derive(Default)]
pub(super) struct Details {
    /// What was skipped, and why.
    pub(super) skipped: Vec<String>,
    /// Processor time, if the system tells it. Steps share the cores, so only this shows what one costs.
    pub(super) cpu: Option<Duration>,
    /// What its test programs have counted. `None` if it has run none, as a linter.
    pub(super) tests: Option<Tests>,
    /// The panics of its failed tests. A CI service may show only the end of the output, so the summary repeats them.
    pub(super) panics: Vec<String>,
}

/// How many panics the summary shows for a step, and how many characters of each.
const PANICS_MAX: usize = 3;
const PANIC_CHARS_MAX: usize = 500;

/// The last panic in the output of each failed test, in one line.
pub(super) fn panics_in_output(output: &str) -> Vec<String> {
    let panic = |section: &str| {
        let (name, printed) = section.split_once(" stdout ----\n")?;
        let printed = printed.split("\nfailures:\n").next()?;
        let (_, message) = printed
            .rsplit_once(" panicked at ")
            .unwrap_or(("", printed));
        let words: Vec<_> = message.split_whitespace().collect();
        let line = format!("{name}: {}", words.join(" "));
        Some(line.chars().take(PANIC_CHARS_MAX).collect())
    };
    let sections = output.split("\n---- ").skip(1);
    sections.filter_map(panic).take(PANICS_MAX).collect()
}

/// Numbers of tests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tests {
    passed: usize,
    failed: usize,
    skipped: usize,
}

impl Tests {
    /// Adds up the last lines of Rust's test programs. An ignored test belongs to another step, so it does not count.
    pub(super) fn in_output(output: &str) -> Option<Self> {
        let count = |line: &str| {
            let (_, counts) = line.strip_prefix("test result: ")?.split_once(". ")?;
            let (passed, rest) = counts.split_once(" passed; ")?;
            let (failed, _) = rest.split_once(" failed; ")?;
            Some(Self {
                passed: passed.parse().ok()?,
                failed: failed.parse().ok()?,
                skipped: 0,
            })
        };
        output.lines().filter_map(count).reduce(Self::plus)
    }

    fn plus(self, other: Self) -> Self {
        Self {
            passed: self.passed + other.passed,
            failed: self.failed + other.failed,
            skipped: self.skipped + other.skipped,
        }
    }
}

impl Report {
    /// Runs a step.
    pub(super) fn of(
        name: &'static str,
        run: impl FnOnce(&mut Details) -> Result<Outcome>,
    ) -> Self {
        let (begin, mut details) = (Instant::now(), Details::default());
        Self {
            name,
            outcome: run(&mut details),
            details,
            time: begin.elapsed(),
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.outcome.is_err()
    }

    /// Whether all of the step has run and passed.
    pub(super) fn is_whole_pass(&self) -> bool {
        matches!(self.outcome, Ok(Outcome::Passed)) && self.details.skipped.is_empty()
    }

    /// A step without test programs counts as one test. A step that has failed counts at least one failure.
    fn tests(&self) -> Tests {
        let mut tests = self.details.tests.unwrap_or(Tests {
            passed: matches!(self.outcome, Ok(Outcome::Passed)).into(),
            failed: 0,
            skipped: matches!(self.outcome, Ok(Outcome::Skipped)).into(),
        });
        // To its program, a test that has skipped itself has passed. It can give several reasons.
        let reasons = self.details.skipped.iter();
        let names =
            reasons.filter_map(|line| Some(line.strip_prefix("skipped ")?.split_once(": ")?.0));
        let skipped = names.collect::<BTreeSet<_>>().len().min(tests.passed);
        tests.passed -= skipped;
        tests.skipped += skipped;
        // A test that passes can show the output of a program whose failure it expects.
        tests.failed = if self.has_failed() {
            tests.failed.max(1)
        } else {
            0
        };
        tests
    }

    pub(super) fn say_end(&self) {
        let (name, word) = (self.name, self.word());
        println!("=== {name} {word} after {}", minutes(self.time));
    }

    fn word(&self) -> &'static str {
        match self.outcome {
            Ok(Outcome::Passed) => "passed",
            Ok(Outcome::Skipped) => "skipped",
            Err(_) => "FAILED",
        }
    }
}

/// A line for each step and for each test that was skipped, and then the `notes`. The last line counts the tests.
pub(super) fn summary(reports: &[Report], total: Duration, notes: &str) -> String {
    let mut text = format!(
        "\n{:<28} {:>5} {:>9} {:>10}\n",
        "=== summary", "tests", "elapsed", "CPU"
    );
    for report in reports {
        let (name, word, time) = (report.name, report.word(), minutes(report.time));
        let error = report.outcome.as_ref().err();
        let error = error.map_or(String::new(), |error| format!("  {error:#}"));
        let cpu = report.details.cpu.map(minutes).unwrap_or_default();
        let tests = report.tests();
        let tests = tests.passed + tests.failed + tests.skipped;
        let _ = writeln!(
            text,
            "{word:>8}  {name:<18} {tests:>5} {time:>9} {cpu:>10}{error}"
        );
        let panics = report.details.panics.iter().filter(|_| report.has_failed());
        for reason in report.details.skipped.iter().chain(panics) {
            let _ = writeln!(text, "{:>12}{reason}", "");
        }
    }
    let cpu: Option<Duration> = reports.iter().map(|it| it.details.cpu).sum();
    let cpu = cpu.map(minutes).unwrap_or_default();
    let _ = writeln!(text, "{:<34} {:>9} {cpu:>10}", "all steps", minutes(total));
    text.push_str(notes);
    let all = (reports.iter().map(Report::tests)).fold(Tests::default(), Tests::plus);
    let _ = write!(text, "tests: {} passed, {} failed", all.passed, all.failed);
    if all.skipped > 0 {
        let _ = write!(text, ", {} skipped", all.skipped);
    }
    text + "\n"
}

/// A line with the names of these steps. Nothing if there are none.
pub(super) fn listed<'a>(title: &str, steps: impl Iterator<Item = &'a Step>) -> String {
    let names: Vec<_> = steps.map(|step| step.name).collect();
    if names.is_empty() {
        String::new()
    } else {
        format!("{title}: {}\n", names.join(", "))
    }
}

/// An error if a step has failed.
pub(super) fn verdict(reports: &[Report]) -> Result<()> {
    let failed = reports.iter().filter(|report| report.has_failed());
    let names: Vec<_> = failed.map(|report| report.name).collect();
    ensure!(names.is_empty(), "failed: {}", names.join(", "));
    Ok(())
}

pub(super) fn minutes(time: Duration) -> String {
    let seconds = time.as_secs();
    if seconds < 60 {
        format!("{:.1} s", time.as_secs_f64())
    } else {
        format!("{} m {} s", seconds / 60, seconds % 60)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTPUT: &str = "
running 9 tests
test shows_a_test result: ok. 1 passed; 0 failed; ... ok
test result: ok. 7 passed; 0 failed; 2 ignored; 0 measured; 40 filtered out; finished in 0.01s
test result: FAILED. 120 passed; 3 failed; 0 ignored; 0 measured; 0 filtered out; finished in 1.50s
";

    #[test]
    fn the_summary_names_failed_tests_with_their_panics() {
        let output = "failures:\n\n---- log::kills stdout ----\nnode 1: ready\n\nthread 'log::kills' panicked at log.rs:7:9:\nin vain:\n  a leader\n\n\
                      ---- zones::update stdout ----\nError: no zone\n\nfailures:\n    log::kills\n    zones::update\n";
        let report = Report::of("stories", |details| {
            details.panics = panics_in_output(output);
            anyhow::bail!("tests fail")
        });
        let text = summary(&[report], Duration::ZERO, "");
        let lines: Vec<_> = text.lines().map(str::trim).collect();
        let expected = [
            "log::kills: log.rs:7:9: in vain: a leader",
            "zones::update: Error: no zone",
        ];
        assert_eq!(lines[3..5], expected, "{text}");
    }

    #[test]
    fn the_last_line_counts_tests_and_only_a_failure_is_an_error() {
        let mut reports = vec![
            Report::of("package", |_| Ok(Outcome::Skipped)),
            Report::of("fmt", |_| Ok(Outcome::Passed)),
            Report::of("conformance", |details| {
                details.skipped = ["clang-19", "lld"]
                    .map(|it| format!("skipped in::c: {it} is missing"))
                    .into();
                details.cpu = Some(Duration::from_secs(75));
                details.tests = Tests::in_output(OUTPUT);
                Ok(Outcome::Passed)
            }),
        ];
        let text = summary(&reports, Duration::ZERO, "deferred: doc\n");
        assert!(text.contains("c: clang-19 is missing\n"), "{text}");
        assert!(text.contains(" 1 m 15 s\n"), "{text}");
        let end = "\ndeferred: doc\ntests: 127 passed, 0 failed, 2 skipped\n";
        assert!(text.ends_with(end), "{text}");
        assert!(verdict(&reports).is_ok());
        let whole: Vec<_> = reports.iter().map(Report::is_whole_pass).collect();
        assert_eq!(whole, [false, true, false]);

        reports[0] = Report::of("lint", |_| anyhow::bail!("a lint"));
        reports[2] = Report::of("unit", |details| {
            details.tests = Tests::in_output(OUTPUT);
            anyhow::bail!("tests fail")
        });
        let text = summary(&reports, Duration::ZERO, "");
        assert!(text.ends_with("\ntests: 128 passed, 4 failed\n"), "{text}");
        let error = verdict(&reports).unwrap_err().to_string();
        assert_eq!(error, "failed: lint, unit");
    }
}
