//! `hostd-sim bugs`: plants one bug after another, and searches for a run in which the expected check finds it.

use std::iter::once;
use std::str::FromStr;

use anyhow::{Context as _, Error, Result, ensure};
use clap::{Args, ValueEnum};
use hostd_planted::Bug;

use crate::run::Outcome;
use crate::{Common, campaign};

/// `hostd-sim bugs`
#[derive(Args)]
pub(crate) struct Arguments {
    /// Only these bugs
    #[arg(value_parser = crate::bug)]
    bugs: Vec<&'static Bug>,
    /// Only the Kth of N parts of the bugs, from 1/N to N/N
    #[arg(long, value_name = "K/N", conflicts_with = "bugs")]
    part: Option<Part>,
    /// The number of seeds after which a bug counts as not found
    #[arg(long, default_value_t = 200)]
    seeds: usize,
    #[command(flatten)]
    common: Common,
}

/// One of several parts of the bugs.
#[derive(Clone, Copy, Debug)]
struct Part {
    /// From 1 to `count`.
    number: u64,
    count: u64,
}

impl FromStr for Part {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (number, count) = text
            .split_once('/')
            .context("write it as K/N, such as 1/8")?;
        let (number, count) = (number.parse()?, count.parse()?);
        ensure!((1..=count).contains(&number), "K must be from 1 to N");
        Ok(Self { number, count })
    }
}

impl Part {
    /// The name alone decides, so a new bug moves no other one to another part.
    fn has(self, name: &str) -> bool {
        let hash = blake3::hash(name.as_bytes());
        let first = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
        u64::from_le_bytes(*first) % self.count + 1 == self.number
    }
}

/// Returns whether all bugs are found.
pub(crate) fn find_all(arguments: &Arguments) -> Result<bool> {
    let mut bugs = arguments.bugs.clone();
    if bugs.is_empty() {
        bugs.extend(crate::bugs()?);
    }
    bugs.retain(|bug| arguments.part.is_none_or(|part| part.has(bug.name)));
    let (mut missed, mut stale) = (Vec::new(), Vec::new());
    for bug in &bugs {
        match find(bug, arguments)? {
            None => missed.push(bug.name),
            Some(seed) if seed != bug.seed => stale.push((bug.name, seed)),
            Some(_) => {}
        }
    }
    for (name, seed) in stale {
        println!(
            "stale hint: in host/support/planted/bugs.txt, give {name} the line `seed {seed}`"
        );
    }
    println!("{} of {} bugs found", bugs.len() - missed.len(), bugs.len());
    if !missed.is_empty() {
        println!("not found: {}", missed.join(", "));
    }
    Ok(missed.is_empty())
}

/// Tries the hint and then the seeds from 1 on. Returns the first in which the expected check finds the bug.
fn find(bug: &'static Bug, arguments: &Arguments) -> Result<Option<u64>> {
    let common = with_bug(arguments.common.clone(), bug)?;
    let (name, check) = (bug.name, bug.check);
    let others = (1..).filter(|seed| *seed != bug.seed);
    for seed in once(bug.seed).chain(others).take(arguments.seeds) {
        let outcome = campaign::run_one(seed, &common.flags())?;
        if is_expected(bug, &outcome) {
            let flags = common.typed();
            println!("{name}: found by {check:?}: cargo xtask sim one --seed {seed}{flags}");
            return Ok(Some(seed));
        }
        // A bug can break several things. That says nothing about the check that is under test.
        if let Some(violation) = outcome.violation {
            println!("{name}: seed {seed} fails in another way, which does not count: {violation}");
        }
    }
    println!(
        "{name}: NOT FOUND by {check:?} in {} seeds",
        arguments.seeds
    );
    Ok(None)
}

fn is_expected(bug: &Bug, outcome: &Outcome) -> bool {
    let violation = outcome.violation.as_deref().unwrap_or_default();
    outcome.check.as_deref() == Some(bug.check) && violation.contains(bug.finding)
}

/// Plants a bug, with the flags that find it unless the user has chosen others.
fn with_bug(mut common: Common, bug: &'static Bug) -> Result<Common> {
    fn named<T: ValueEnum>(name: &str) -> Result<T> {
        T::from_str(name, false).map_err(Error::msg)
    }
    common.plant = Some(bug);
    if common.script.is_some() {
        return Ok(common);
    }
    if common.only.is_empty() && common.load.is_empty() && common.seconds.is_none() {
        common.script = bug.script.map(named).transpose()?;
    }
    if common.only.is_empty() {
        common.only = bug.only.iter().copied().map(String::from).collect();
    }
    if common.load.is_empty() {
        common.load = bug.load.iter().copied().map(named).collect::<Result<_>>()?;
    }
    common.seconds = common.seconds.or(bug.seconds);
    common.check()?;
    Ok(common)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BUGS;

    #[test]
    fn bugs_name_a_check_and_faults_and_workloads_that_exist() {
        for bug in BUGS {
            let common = Common {
                only: Vec::new(),
                load: Vec::new(),
                seconds: None,
                script: None,
                plant: None,
                plugins: "plugins".into(),
            };
            let common = with_bug(common, bug).expect(bug.name);
            assert_eq!(common.only, bug.only);
            assert_eq!(common.load.len(), bug.load.len());
            assert_eq!(common.script.is_some(), bug.script.is_some());
            assert!(
                !["", campaign::NO_CHECK].contains(&bug.check),
                "{}",
                bug.name
            );
        }
    }

    #[test]
    fn each_bug_is_in_exactly_one_part() {
        let parts = || (1..=8).map(|number| Part { number, count: 8 });
        for bug in BUGS {
            assert_eq!(parts().filter(|part| part.has(bug.name)).count(), 1);
        }
    }

    #[test]
    fn parts_are_numbered_from_one() {
        for text in ["1/1", "1/8", "8/8"] {
            assert!(text.parse::<Part>().is_ok(), "{text}");
        }
        for text in ["0/8", "9/8", "0/0", "1/0", "3", "a/b"] {
            assert!(text.parse::<Part>().is_err(), "{text}");
        }
    }
}
