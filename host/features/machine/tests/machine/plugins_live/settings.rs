//! Settings when plugins, nodes and cluster versions change. The scripts of the fixture `tariff` have the other cases.

use hostd_protocol::json::of_reply;
use hostd_protocol::settings::{SettingValue, SettingsChange};
use hostd_protocol::{Command, PluginChange, RejectionCode};
use hostd_schema::Severity;
use serde_json::{Value, json};

use super::cluster::{Cluster, activate, change, result};
use crate::common::{Log, Rig, built, code, component};

fn tariff() -> Vec<u8> {
    component("tests/fixtures/tariff")
}

fn tariff_next() -> Vec<u8> {
    component("tests/fixtures/tariff-next")
}

/// `NAME=VALUE` sets, and `NAME` resets.
pub(crate) fn set(line: &str) -> Command {
    let value = |word: &str| match word.split_once('=') {
        Some((name, text)) => (name.into(), SettingValue::Text(text.into())),
        None => (word.into(), SettingValue::Default),
    };
    Command::Settings {
        principal: "admin".into(),
        change: Box::new(SettingsChange {
            plugin: "tariff".into(),
            values: line.split(' ').map(value).collect(),
        }),
    }
}

fn quote(cluster: &Cluster) -> Value {
    of_reply(&cluster.rig.query("quote").unwrap())
}

fn remove(cluster: &mut Cluster, purge: bool) {
    let plugin = "tariff".into();
    let removal = change(PluginChange::Remove { plugin, purge });
    cluster.one(removal).unwrap();
}

#[test]
fn settings_need_cluster_version_14() {
    let needs = |name| {
        built(&format!("tests/fixtures/{name}"))
            .1
            .cluster_version_min()
    };
    assert_eq!(["tariff", "posts", "tally"].map(needs), [14, 13, 0]);
    let mut log = Log::bootstrapped(vec![tariff()]).with_cluster_version(13);
    log.batch(2_000_000, vec![set("fee=1")]);
    let seen = Rig::new().follow(&log);
    let refusals = [&seen[0].0[1], &seen[1].0[0]].map(|it| &it.as_ref().unwrap_err().message);
    // The first text is that of a node that has no such import.
    assert_eq!(
        refusals[0],
        "the component imports what hostd does not provide"
    );
    assert!(refusals[1].contains("has no settings"), "{refusals:?}");
}

#[test]
fn a_change_holds_from_the_next_command_of_its_entry_and_on_all_nodes() {
    let mut cluster = Cluster::new(vec![tariff()]);
    let charge = || crate::common::call("charge");
    let outcomes = cluster.batch(vec![charge(), set("fee=7 hold=8"), charge()]);
    let replies = [0, 2].map(|at| of_reply(outcomes[at].as_ref().unwrap()));
    assert_eq!(replies, [json!([250, 10]), json!([7, 8])]);
    cluster.checkpoint();
    cluster.one(set("fee")).unwrap();
    assert_eq!(quote(&cluster), json!([250, 8]));
    cluster.others_agree_after("charge");
}

#[test]
fn a_version_that_would_misread_a_value_is_refused() {
    let mut cluster = Cluster::new(vec![tariff()]);
    cluster.one(set("fee=300 hold=5 mode=closed")).unwrap();
    let view = cluster.rig.machine.views().latest();
    let report = view
        .plugins()
        .check_upgrade(&built("tests/fixtures/tariff-next").1);
    let mut findings = report.unwrap().findings;
    findings.retain(|it| it.place.starts_with("setting"));
    let found: Vec<_> = findings
        .iter()
        .map(|it| (it.severity, &*it.place))
        .collect();
    let expected = [
        (Severity::Misreads, "setting hold"),
        (Severity::Breaks, "setting mode"),
    ];
    assert_eq!(found, expected);

    // Five minutes would become five nanoseconds.
    let refusal = cluster.upgrade(&tariff_next()).unwrap_err();
    assert_eq!(
        refusal.code,
        RejectionCode::Rejected("incompatible_schema".into())
    );
    assert!(refusal.message.contains("--reset hold"), "{refusal}");
    cluster.one(set("hold")).unwrap();
    assert_eq!(result(&cluster.one(activate(&tariff_next()))), "upgraded");
    assert_eq!(quote(&cluster), json!([300, "10m"]));

    // The old type holds some of the new one's values.
    cluster.one(set("fee=5000000000")).unwrap();
    assert!(cluster.one(activate(&tariff())).is_err());
    cluster.one(set("fee=400")).unwrap();
    assert_eq!(result(&cluster.one(activate(&tariff()))), "upgraded");
    assert_eq!(quote(&cluster), json!([400, 10]));
    let closed = RejectionCode::Rejected("closed".into());
    assert_eq!(code(&cluster.call("charge")), &closed);
}

#[test]
fn during_a_migration_a_value_must_suit_both_versions() {
    let mut cluster = Cluster::new(vec![tariff()]);
    cluster.call("charge").unwrap();
    assert_eq!(result(&cluster.upgrade(&tariff_next())), "migrating");
    let refusal = cluster.one(set("hold=5")).unwrap_err();
    assert!(refusal.message.contains("version 2.0.0"), "{refusal}");
    cluster.one(set("fee=300")).unwrap();
    cluster.work();
    assert_eq!(quote(&cluster), json!([300, "10m"]));
    assert_eq!(of_reply(&cluster.rig.query("migrated").unwrap()), 300);
}

#[test]
fn values_outlast_a_removal_and_go_with_a_purge() {
    let mut cluster = Cluster::new(vec![tariff()]);
    cluster.one(set("fee=7 hold=8")).unwrap();
    remove(&mut cluster, false);
    assert!(cluster.one(set("fee=9")).is_err());
    assert!(cluster.upgrade(&tariff_next()).is_err());
    cluster.one(set("hold")).unwrap();
    cluster.one(activate(&tariff())).unwrap();
    assert_eq!(quote(&cluster), json!([7, 10]));
    remove(&mut cluster, true);
    assert_eq!(code(&cluster.one(set("fee"))), &RejectionCode::NotFound);
    cluster.upgrade(&tariff()).unwrap();
    assert_eq!(quote(&cluster), json!([250, 10]));
}
