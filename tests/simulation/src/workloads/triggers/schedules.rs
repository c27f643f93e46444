//! Each due time has one run, in their order, and none is early.

use std::collections::BTreeMap;

use hostd_client::CallError;
use hostd_schema::{Cell, bundled_zones};
use serde_json::Value;

use crate::workloads::User;

/// The due time of the call that marks the end.
const END: &str = "2000-01-01T00:00:00Z";

/// The schedules that both versions have: seconds between due times, and whether missed ones run.
const KEPT: [(&str, i128, bool); 3] = [
    ("tick", 1, true),
    ("latest", 2, false),
    ("minute", 60, true),
];

/// Gives the zone of the schedule `minute` other rules.
pub(super) async fn update_zones(user: &mut User) -> Result<(), CallError> {
    let like = *user
        .chance
        .pick(&["Europe/Berlin", "Asia/Kathmandu", "America/St_Johns"])
        .expect("there are zones");
    let mut data = bundled_zones();
    data.zones.retain(|zone| zone.0 == like);
    data.zones[0].0 = "Europe/Berlin".into();
    user.client.update_zones(data).await?;
    user.counters.add("updates of zones", 1);
    Ok(())
}

/// Adds a row that has the cluster's date.
pub(super) async fn mark_end(user: &User) {
    user.insist("beat.removed", &[END]).await;
}

/// Whether a run was due after the end. So a schedule that has stopped is noticed.
pub(super) fn have_passed_end(runs: &[Value]) -> bool {
    let end = runs
        .iter()
        .find(|run| run["due"] == END)
        .expect("it is marked");
    let mut ticks = runs.iter().filter(|run| run["schedule"] == "tick");
    ticks.any(|run| seconds(&run["due"]) > seconds(&end["ran"]))
}

fn seconds(timestamp: &Value) -> i128 {
    timestamp
        .as_str()
        .and_then(Cell::parse_instant)
        .expect("a timestamp")
        / 1_000_000_000
}

pub(super) fn judge(runs: &[Value]) -> Result<(), String> {
    let mut by_name: BTreeMap<&str, Vec<i128>> = BTreeMap::new();
    for run in runs.iter().filter(|run| run["due"] != END) {
        let (name, due) = (
            run["schedule"].as_str().expect("a name"),
            seconds(&run["due"]),
        );
        if seconds(&run["ran"]) < due {
            return Err(format!("a run is early: {run}"));
        }
        let earlier = by_name.entry(name).or_default();
        if earlier.last() >= Some(&due) {
            return Err(format!("a run is repeated or out of order: {run}"));
        }
        earlier.push(due);
    }
    let ticks = &by_name["tick"];
    let span = ticks[0]..ticks[ticks.len() - 1];
    for (name, period, runs_all) in KEPT {
        let ran = by_name.get(name).map_or(&[][..], Vec::as_slice);
        if let Some(odd) = ran.iter().find(|due| *due % period != 0) {
            return Err(format!("{name} has run for {odd}, which is no due time"));
        }
        let is_covered = |due: &i128| {
            if runs_all {
                ran.binary_search(due).is_ok()
            } else {
                ran.last() >= Some(due)
            }
        };
        if let Some(due) = span
            .clone()
            .find(|due| due % period == 0 && !is_covered(due))
        {
            return Err(format!("{name} has no run for {due}"));
        }
    }
    Ok(())
}
