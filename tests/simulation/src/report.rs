//! Prints the results for people.

use std::time::Duration;

use anyhow::{Error, Result};
use clap::{Args, ValueEnum};
use hostd_planted::Bug;

use crate::campaign::{Campaign, NO_CHECK, Summary};
use crate::run::Outcome;
use crate::workloads::Chosen;
use crate::{BUGS, Common, plan};

/// `hostd-sim bugs`
#[derive(Args)]
pub(crate) struct BugArguments {
    /// Only these bugs
    #[arg(value_parser = crate::bug)]
    bugs: Vec<&'static Bug>,
    /// The number of seeds after which a bug counts as not found
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    #[command(flatten)]
    common: Common,
}

/// Prints what happened in all runs.
pub(crate) fn summary(summary: &Summary) {
    let simulated = Duration::from_millis(summary.simulated_ms);
    println!(
        "{} seeds, {:.1} simulated hours, {} failed",
        summary.runs,
        simulated.as_secs_f64() / 3600.0,
        summary.failures.len()
    );
    for (what, times) in &summary.counts {
        println!("  {what:<40} {times:>12}");
    }
}

/// Prints the result of a run that failed.
pub(crate) fn failure(outcome: &Outcome, common: &Common) {
    println!("\n=== seed {} ===", outcome.seed);
    let shown = outcome.lines.len().saturating_sub(60);
    for line in &outcome.lines[shown..] {
        println!("{line}");
    }
    println!(
        "broken: {}",
        outcome.violation.as_deref().unwrap_or_default()
    );
    let flags = common.typed();
    println!(
        "replay: cargo xtask sim one --seed {}{flags} --loud",
        outcome.seed
    );
    println!(
        "shrink: cargo xtask sim --seed {}{flags} --shrink",
        outcome.seed
    );
}

/// Plants each bug and counts the seeds until it is found.
pub(crate) fn bugs(arguments: &BugArguments) -> Result<bool> {
    arguments.common.check()?;
    let mut bugs = arguments.bugs.clone();
    if bugs.is_empty() {
        bugs.extend(crate::bugs()?);
    }
    let mut all_found = true;
    println!("| bug | seed | found by |\n|---|---|---|");
    for bug in bugs {
        let name = bug.name;
        if let Some(test) = bug.test
            && arguments.bugs.is_empty()
        {
            println!("| {name} | none known, not run | the test `{test}` |");
            continue;
        }
        let common = with_bug(arguments.common.clone(), bug)?;
        let mut campaign = Campaign {
            first: bug.seed,
            count: Some(arguments.seeds.min(1)),
            time: None,
            jobs: std::thread::available_parallelism().map_or(1, usize::from),
            fail_fast: true,
            flags: common.flags(),
        };
        // The first seed mostly finds the bug, so no others run beside it.
        let mut summary = campaign.run()?;
        if summary.failures.is_empty() {
            campaign.first += 1;
            campaign.count = Some(arguments.seeds.saturating_sub(1));
            summary = campaign.run()?;
        }
        if let Some(failure) = summary.failures.first() {
            let check = failure.check.as_deref().unwrap_or_default();
            println!("| {name} | {} | {check} |", failure.seed);
            if check == NO_CHECK {
                all_found = false;
                println!("{}", failure.violation.as_deref().unwrap_or_default());
            }
        } else {
            all_found = false;
            println!("| {name} | **not within {}** | |", arguments.seeds);
        }
    }
    Ok(all_found)
}

/// Plants a bug, with the faults and workloads that find it unless the user has chosen others.
fn with_bug(mut common: Common, bug: &'static Bug) -> Result<Common> {
    common.plant = Some(bug);
    if common.only.is_empty() {
        common.only = bug.only.iter().copied().map(String::from).collect();
    }
    if common.load.is_empty() {
        let load = bug.load.iter().map(|name| Chosen::from_str(name, false));
        common.load = load.collect::<Result<_, _>>().map_err(Error::msg)?;
    }
    common.check()?;
    Ok(common)
}

/// Prints all faults, operations and planted bugs.
pub(crate) fn list() {
    println!("faults and operations:");
    for fault in plan::all() {
        println!("  {}", fault.name());
    }
    println!("bugs:");
    for bug in BUGS {
        println!("  {:<30} {}", bug.name, bug.description);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bugs_name_faults_and_workloads_that_exist() {
        for bug in BUGS {
            let common = Common {
                only: Vec::new(),
                load: Vec::new(),
                seconds: None,
                plant: None,
                plugins: "plugins".into(),
            };
            let common = with_bug(common, bug).expect(bug.name);
            assert_eq!(common.only, bug.only);
            assert_eq!(common.load.len(), bug.load.len());
        }
    }
}
