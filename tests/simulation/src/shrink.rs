//! Finds a shorter schedule with which the same check fails.

use anyhow::{Result, bail};

use crate::plan::{Event, Plan};
use crate::run::Outcome;
use crate::{Common, campaign};

/// Leaves out events as long as the same check still fails: halves, quarters and so on (Zeller's
/// delta debugging). Then prints the remaining ones.
pub(crate) fn shrink(failure: &Outcome, common: &Common) -> Result<()> {
    let plan = Plan::of(failure.seed, &common.only).cut(common.seconds);
    let all = plan.events;
    println!("shrinking seed {}: {} events", failure.seed, all.len());
    let mut events = all;
    // The same run must fail again, unless the simulator has a bug.
    let Some(mut best) = again(failure, &events, common)? else {
        bail!("seed {} does not fail in the same way again", failure.seed);
    };
    let mut size = events.len().div_ceil(2).max(1);
    while !events.is_empty() {
        let mut left_out_any = false;
        let mut start = 0;
        while start < events.len() {
            let end = (start + size).min(events.len());
            let without = [&events[..start], &events[end..]].concat();
            if let Some(outcome) = again(failure, &without, common)? {
                events = without;
                left_out_any = true;
                best = outcome;
                println!("  it still fails with {} events", events.len());
            } else {
                start = end;
            }
        }
        if size == 1 && !left_out_any {
            break;
        }
        size = (size / 2).max(1);
    }
    for line in &best.lines {
        println!("{line}");
    }
    println!("broken: {}", best.violation.unwrap_or_default());
    if events.is_empty() {
        println!("it fails without any event");
    } else {
        println!("it fails with these events after the cluster has formed:");
    }
    for event in &events {
        println!(
            "  event {}: {} at {} ms for {} ms",
            event.number, event.what, event.at_ms, event.for_ms
        );
    }
    println!(
        "replay: cargo xtask sim one --seed {} --events {}{} --loud",
        failure.seed,
        numbers(&events),
        common.typed()
    );
    Ok(())
}

/// The numbers for `--events`.
fn numbers(events: &[Event]) -> String {
    if events.is_empty() {
        return "none".into();
    }
    let numbers: Vec<String> = events
        .iter()
        .map(|event| event.number.to_string())
        .collect();
    numbers.join(",")
}

/// Runs the seed with only these events. Returns the result if the same check fails.
fn again(failure: &Outcome, events: &[Event], common: &Common) -> Result<Option<Outcome>> {
    let mut flags = common.flags();
    flags.extend(["--events".to_owned(), numbers(events)]);
    let outcome = campaign::run_one(failure.seed, &flags)?;
    Ok(Some(outcome).filter(|outcome| outcome.check == failure.check))
}
