//! Runs the simulator, and searches for a seed that reaches a situation.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::process::{Command, Output};

use serde::Deserialize;

/// The number of seeds that a search tries, including the hint.
const SEEDS_MAX: u64 = 60;

/// The result of a run.
#[derive(Debug, Deserialize, PartialEq)]
pub(crate) struct Outcome {
    pub(crate) seed: u64,
    pub(crate) violation: Option<String>,
    pub(crate) check: Option<String>,
    pub(crate) trace: String,
    pub(crate) simulated_ms: u64,
    pub(crate) counts: BTreeMap<String, u64>,
    pub(crate) events: Vec<usize>,
    pub(crate) lines: Vec<String>,
}

/// A count of [`Outcome::counts`], and the values that prove a situation.
pub(crate) type Count<'a> = (&'a str, RangeInclusive<u64>);

pub(crate) const fn at_least(times: u64, what: &str) -> Count<'_> {
    (what, times..=u64::MAX)
}

/// Runs `hostd-sim`. Spaces separate the arguments.
pub(crate) fn simulator(arguments: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hostd-sim"));
    command.args(arguments.split_whitespace());
    if arguments != "list" {
        let target = cluster_tests::target_directory();
        command.arg("--plugins").arg(target.join("plugins"));
    }
    command.output().unwrap()
}

/// Runs one seed.
pub(crate) fn one(flags: &str) -> Outcome {
    let output = simulator(&format!("one {flags}"));
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| {
        let said = String::from_utf8_lossy(&output.stderr);
        panic!("{flags}: {error}: {said}");
    })
}

/// Runs one seed, in which no check may fail.
pub(crate) fn passing(flags: &str) -> Outcome {
    let outcome = one(flags);
    if let Some(violation) = &outcome.violation {
        panic!("{violation}\nreplay: cargo xtask sim one {flags} --loud");
    }
    outcome
}

/// Tries seeds until one reaches a situation. Any change of hostd can shift what a seed does, so `hint` is only the
/// first one. An attempt's error says what the seed lacks.
pub(crate) fn search<T>(hint: u64, mut attempt: impl FnMut(u64) -> Result<T, String>) -> T {
    for seed in hint..hint + SEEDS_MAX {
        match attempt(seed) {
            Ok(found) if seed == hint => return found,
            Ok(found) => {
                println!("the hint {hint} is stale; replace it with {seed}");
                return found;
            }
            Err(lack) => println!("seed {seed}: {lack}"),
        }
    }
    panic!("none of {SEEDS_MAX} seeds from {hint} on reaches the situation");
}

/// Searches for a run that has all these counts. No check may fail in any run on the way.
pub(crate) fn reach(hint: u64, flags: &str, counts: &[Count]) -> Outcome {
    search(hint, |seed| {
        let outcome = passing(&format!("--seed {seed} {flags}"));
        for (what, wanted) in counts {
            let times = outcome.counts.get(*what).copied().unwrap_or(0);
            if !wanted.contains(&times) {
                return Err(format!("{what}: {times} instead of {}", wanted.start()));
            }
        }
        Ok(outcome)
    })
}
