//! Schedules when time zones, dates and plugins change. The scripts of the fixtures `web` and `beat` have the other cases.

use hostd_protocol::json::of_reply;
use hostd_protocol::{Command, PluginChange};

use super::cluster::{Cluster, change};
use crate::common::{Log, Rig, component};

const HOUR: u64 = 3_600_000_000_000;

fn web() -> Vec<u8> {
    component("tests/fixtures/web")
}

/// Gives the zone `name` the rules of another.
fn zone_like(name: &str, other: &str, principal: Option<&str>) -> Command {
    let mut data = Box::new(hostd_schema::bundled_zones());
    data.zones.retain(|zone| zone.0 == other);
    data.zones[0].0 = name.into();
    let principal = principal.map(Into::into);
    Command::Zones { principal, data }
}

fn move_berlin(cluster: &mut Cluster, to: &str) {
    cluster
        .one(zone_like("Europe/Berlin", to, Some("admin")))
        .unwrap();
}

/// It is 1970-01-01, and `morning` is due at 08:00 in UTC.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(Vec::new());
    move_berlin(&mut cluster, "Europe/Berlin");
    cluster.upgrade(&web()).unwrap();
    cluster
}

/// The due times that have run by this hour of the cluster's clock, each as day and hour.
fn runs_by(cluster: &mut Cluster, hour: u64) -> Vec<String> {
    cluster.time = hour * HOUR;
    cluster.one(Command::Wake).unwrap();
    let runs = of_reply(&cluster.rig.query("runs morning").unwrap());
    let runs: Vec<String> = serde_json::from_value(runs).unwrap();
    runs.iter().map(|due| due[8..13].into()).collect()
}

#[test]
fn new_zone_rules_neither_repeat_nor_skip_a_day() {
    let mut cluster = cluster();
    assert_eq!(runs_by(&mut cluster, 8), ["01T08"]);
    // By these rules, today's 09:00 is still to come.
    move_berlin(&mut cluster, "UTC");
    assert_eq!(runs_by(&mut cluster, 24 + 8), ["01T08"]);
    // By these, it has passed.
    move_berlin(&mut cluster, "Europe/Moscow");
    cluster.checkpoint();
    // Another node offers its first zones too late.
    cluster
        .one(zone_like("Europe/Berlin", "UTC", None))
        .unwrap();
    assert_eq!(runs_by(&mut cluster, 48 + 6), ["01T08", "02T06", "03T06"]);
    cluster.others_agree_after("set-broken other true");
}

#[test]
fn an_upgrade_after_new_zone_rules_does_not_repeat_the_day() {
    let mut cluster = cluster();
    assert_eq!(runs_by(&mut cluster, 8), ["01T08"]);
    move_berlin(&mut cluster, "UTC");
    let empty_custom_section = [0, 2, 1, b'x'];
    cluster
        .upgrade(&[&web()[..], &empty_custom_section].concat())
        .unwrap();
    assert_eq!(runs_by(&mut cluster, 24 + 9), ["01T08", "02T09"]);
}

#[test]
fn schedules_follow_corrected_dates() {
    let mut cluster = cluster();
    let by = |hours: i64| Command::Dates {
        correction: hours * HOUR as i64,
    };
    cluster.one(by(2)).unwrap();
    assert!(runs_by(&mut cluster, 5).is_empty());
    assert_eq!(runs_by(&mut cluster, 6), ["01T08"]);
    cluster.one(by(0)).unwrap();
    assert_eq!(runs_by(&mut cluster, 24 + 7), ["01T08"]);
    // The days between them have never passed.
    cluster.one(by(240)).unwrap();
    assert_eq!(runs_by(&mut cluster, 24 + 8), ["01T08", "12T08"]);
}

#[test]
fn schedules_end_with_their_plugin() {
    let mut cluster = cluster();
    let (plugin, purge) = ("web".into(), false);
    cluster
        .one(change(PluginChange::Remove { plugin, purge }))
        .unwrap();
    assert_eq!(cluster.rig.machine.views().latest().next_timer(), None);
    cluster.time = 48 * HOUR;
    cluster.upgrade(&web()).unwrap();
    assert_eq!(runs_by(&mut cluster, 48 + 8), ["03T08"]);
}

#[test]
fn a_schedule_needs_its_zone_and_cluster_version_13() {
    let mut cluster = Cluster::new(Vec::new());
    let refused = cluster.upgrade(&web()).unwrap_err();
    assert!(refused.message.contains("no time zones"), "{refused}");
    cluster.one(zone_like("UTC", "UTC", None)).unwrap();
    let refused = cluster.upgrade(&web()).unwrap_err();
    assert!(
        refused
            .message
            .contains("unknown time zone `Europe/Berlin`"),
        "{refused}"
    );

    let mut log = Log::bootstrapped(vec![web()]).with_cluster_version(12);
    log.batch(2_000_000, vec![zone_like("UTC", "UTC", None)]);
    let seen = Rig::new().follow(&log);
    assert!(
        seen[0].0[1]
            .as_ref()
            .unwrap_err()
            .message
            .contains("imports what")
    );
    assert!(
        seen[1].0[0]
            .as_ref()
            .unwrap_err()
            .message
            .contains("upgrade it")
    );
}

fn beat_after(seconds: u64) -> Cluster {
    let mut cluster = Cluster::new(Vec::new());
    move_berlin(&mut cluster, "Europe/Berlin");
    cluster.upgrade(&component("tests/fixtures/beat")).unwrap();
    cluster.time = seconds * 1_000_000_000;
    cluster
}

#[test]
fn runs_that_wait_follow_the_rule_of_their_time() {
    let mut cluster = beat_after(11);
    cluster
        .upgrade(&component("tests/fixtures/beat-next"))
        .unwrap();
    cluster.time = 20_000_000_000;
    cluster.one(Command::Wake).unwrap();
    let expected = [3, 6, 9, 15, 20].map(|second| format!("1970-01-01T00:00:{second:02}Z"));
    let runs = of_reply(&cluster.rig.query("runs changed").unwrap());
    assert_eq!(runs, serde_json::json!(expected));
}

#[test]
fn a_backlog_does_not_come_before_all_other_timers() {
    let mut cluster = beat_after(86_400);
    cluster.one(Command::Wake).unwrap();
    let first = cluster.rig.machine.views().latest().next_timer().unwrap();
    assert!((cluster.time - 10_000_000..cluster.time).contains(&first));
}
