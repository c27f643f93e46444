//! Routes, schedules and time zones, in scripts and in Rust.

use std::time::Duration;

use hostd_testing::{Host, Reply, run_scripts};

use crate::fixture;

fn scripts_of(name: &str) {
    let fixtures = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures");
    run_scripts(&fixture(name), format!("{fixtures}/{name}/tests/scripts"));
}

#[test]
fn routes_schedules_and_zones_follow_their_scripts() {
    scripts_of("web");
}

#[test]
fn upgrades_keep_change_and_remove_schedules() {
    scripts_of("beat");
}

#[test]
fn schedules_follow_corrected_dates() {
    let mut host = Host::new(&fixture("web"));
    host.correct_dates(1800);
    host.advance(host.until("2025-01-01T08:59:59+01:00").unwrap());
    assert_eq!(
        host.call("runs", &["morning"]),
        Ok(Reply::Array(Vec::new()))
    );
    assert_eq!(host.advance(Duration::from_secs(1)), 1);
}

#[test]
fn missed_runs_are_not_taken_for_timers_that_never_stop() {
    let limits = hostd_testing::Limits {
        timers_per_wake: 1,
        ..Default::default()
    };
    let mut host = Host::with_limits(&fixture("web"), limits);
    // 210 mornings, the latest night, and 7 sweeps.
    assert_eq!(host.outage(Duration::from_hours(210 * 24)), 218);
}
