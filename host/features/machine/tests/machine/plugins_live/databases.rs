//! Plugins with several databases, and plugins that ask who calls.

use std::sync::Arc;

use hostd_machine::{Budget, Engine, InitialSnapshotCursor, Query, QueryTime};
use hostd_protocol::{
    ChangeEvent, Command, Limits, Once, Outcome, PluginChange, RejectionCode, Reply, show,
};

use super::cluster::{Cluster, change, result, tally, tally_keys, tally_steps};
use crate::common::{Disk, Log, Rig, call, code, component, engine, hostile, integer};

/// More keys than are removed one by one.
const MANY: u32 = 20_001;

fn tenants() -> Vec<u8> {
    component("tests/fixtures/tenants")
}

fn value(cluster: &Cluster, database: u32, key: &str) -> String {
    show(
        &cluster
            .rig
            .query(&format!("tenants@{database}.value {key}")),
    )
}

fn keys(cluster: &Cluster) -> u64 {
    let plugins = cluster.rig.machine.views().latest().plugins().list();
    plugins.iter().map(|plugin| plugin.keys).sum()
}

/// Runs a call, and returns what watchers learn of it.
fn changes(cluster: &mut Cluster, line: &str) -> Vec<String> {
    cluster.time += 1_000_000;
    cluster.log.calls(cluster.time, &[line]);
    let applied = cluster.rig.apply(cluster.log.0.last().unwrap());
    applied.outcomes[0].as_ref().unwrap();
    let changed = applied.changed[0].read();
    let shown = changed.changes.iter().map(|change| match &change.event {
        ChangeEvent::Put { key, .. } => format!("{} +{}", change.plugin, key.escape_ascii()),
        ChangeEvent::Delete { key, .. } => format!("{} -{}", change.plugin, key.escape_ascii()),
        other => format!("{} {other:?}", change.plugin),
    });
    shown.collect()
}

fn wake_later(cluster: &mut Cluster) {
    cluster.time += 2_000_000_000;
    cluster.one(Command::Wake).unwrap();
}

#[test]
fn a_failed_timer_moves_with_its_database_and_ends_when_that_is_cleared() {
    let limits = Limits {
        keys_max: 1,
        ..Limits::default()
    };
    let mut cluster = Cluster::with_limits(vec![tenants()], limits);
    cluster.call("tenants@2.sign only").unwrap();
    cluster.call("tenants@2.remind").unwrap();
    // The handler exceeds the quota.
    while let Some(due) = cluster.rig.machine.views().latest().next_timer() {
        cluster.time = due;
        cluster.one(Command::Wake).unwrap();
    }
    let failed = |cluster: &Cluster| -> Vec<String> {
        let view = cluster.rig.machine.views().latest();
        let page = view
            .timers()
            .failed_timers(Some("tenants"), &[], 9)
            .unwrap()
            .unwrap();
        page.timers.into_iter().map(|timer| timer.plugin).collect()
    };
    assert_eq!(failed(&cluster), ["tenants@2"]);
    cluster.call("tenants.swap 1 2").unwrap();
    assert_eq!(failed(&cluster), ["tenants@1"]);
    cluster.call("tenants@1.clear").unwrap();
    assert!(failed(&cluster).is_empty());
}

#[test]
fn a_plugin_learns_who_calls_and_in_which_database() {
    let mut cluster = Cluster::new(vec![tenants()]);
    let query = Query {
        principal: "ada",
        claims: None,
        plugin: Some("@2"),
        command: "who",
        arguments: &[],
    };
    let view = cluster.rig.machine.views().latest();
    let answered = view.query_at(QueryTime::OfView, query, Budget::Full);
    let who = Reply::Array(vec![Reply::Text("ada".into()), Reply::Integer(2)]);
    assert_eq!(answered.unwrap().unwrap().0, Ok(who));
    assert_eq!(changes(&mut cluster, "tenants@1.sign a"), ["tenants@1 +a"]);
    assert_eq!(
        [0, 1].map(|one| value(&cluster, one, "a")),
        ["(nil)", "\"test\""]
    );
    let all = |database| {
        let view = cluster.rig.machine.views().latest();
        let page = view.watches().initial_snapshot(
            None,
            database,
            b"",
            &InitialSnapshotCursor::default(),
            1_000,
        );
        let keys = page.unwrap().keys.into_iter();
        keys.map(|key| key.plugin.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(
        [Some(0), Some(1), None].map(all),
        [&[][..], &["tenants@1"], &["tenants@1"]]
    );
}

#[test]
fn a_database_that_a_plugin_does_not_have_is_refused() {
    let mut cluster = Cluster::new(vec![tenants(), hostile()]);
    for (line, part) in [
        ("tenants@4.sign a", "the databases 0 to 3"),
        ("hostile@1.reject", "has only database 0"),
        ("tenants@x.sign a", "no plugin is named 'tenants@x'"),
        ("both a 1 4", "a database that it does not have"),
        ("swap 0 4", "a database that it does not have"),
    ] {
        let message = cluster.call(line).unwrap_err().message;
        assert!(message.contains(part), "{line}: {message}");
    }
    assert_eq!(keys(&cluster), 0);
}

#[test]
fn a_small_database_is_emptied_key_by_key_with_its_timers() {
    let mut cluster = Cluster::new(vec![tenants()]);
    for line in ["both a 1 2", "tenants@1.remind", "tenants@2.remind"] {
        cluster.call(line).unwrap();
    }
    let told = changes(&mut cluster, "tenants@1.clear");
    assert_eq!(
        told,
        ["tenants@1 -a", "tenants@1 +after", "tenants@1 -before"]
    );
    wake_later(&mut cluster);
    assert_eq!(
        [1, 2].map(|one| value(&cluster, one, "a")),
        ["(nil)", "\"2\""]
    );
    let woken = [1, 2].map(|one| value(&cluster, one, "woken"));
    assert_eq!(woken, ["(nil)", "\"() in 2\""]);
}

#[test]
fn a_large_database_is_empty_at_once_and_freed_in_steps() {
    let mut cluster = Cluster::new(vec![tenants()]);
    for line in [&format!("fill 0 {MANY}"), "remind", "tenants@1.sign a"] {
        cluster.call(line).unwrap();
    }
    cluster.call("clear FAIL").unwrap_err();
    assert_eq!(keys(&cluster), u64::from(MANY) + 1);
    assert!(!cluster.rig.machine.views().latest().has_work());

    let told = changes(&mut cluster, "clear");
    assert_eq!(told, ["tenants@0 Renewed", "tenants +after"]);
    assert_eq!(keys(&cluster), 2);
    wake_later(&mut cluster);
    let left = ["7", "before", "woken", "after"].map(|key| value(&cluster, 0, key));
    assert_eq!(left, ["(nil)", "(nil)", "(nil)", "\"\""]);
    cluster.checkpoint();
    let mut restarted = cluster.rig.clone_by_snapshot().restart();
    assert!(cluster.work() > 5);
    cluster.call("remind").unwrap();
    wake_later(&mut cluster);
    assert_eq!(value(&cluster, 0, "woken"), "\"() in 0\"");
    cluster.checkpoint();
    restarted.follow(&cluster.log);
    assert_eq!(restarted.digest(), cluster.rig.digest());
}

#[test]
fn exchanged_databases_take_their_timers_along_and_end_a_watch_of_their_keys() {
    let mut cluster = Cluster::new(vec![tenants()]);
    for line in ["both a 0 3", "remind"] {
        cluster.call(line).unwrap();
    }
    let view = cluster.rig.machine.views().latest();
    let see = |database, key: &[u8]| (database, view.see(database, key).unwrap().unwrap());
    let told = changes(&mut cluster, "swap 3 0");
    assert_eq!(told, ["tenants@0 Renewed", "tenants@3 Renewed"]);
    // Both values of `a` have the same revision.
    for (seen, expected) in [
        (see(0, b"a"), Reply::Nil),
        (see(3, b"a"), Reply::Nil),
        (see(3, b"missing"), Reply::Ok),
        (see(1, b"a"), Reply::Ok),
    ] {
        let begin = Command::transaction("test".into(), 1, vec![seen]);
        assert_eq!(cluster.batch(vec![begin, call("who")])[0], Ok(expected));
    }
    cluster.checkpoint();
    cluster.rig = cluster.rig.restart();
    assert_eq!(
        [0, 3].map(|one| value(&cluster, one, "a")),
        ["\"3\"", "\"0\""]
    );
    wake_later(&mut cluster);
    let woken = [0, 3].map(|one| value(&cluster, one, "woken"));
    assert_eq!(woken, ["(nil)", "\"() in 3\""]);
}

#[test]
fn a_transaction_notices_a_key_that_came_and_went_with_its_database() {
    let fill = format!("fill 0 {MANY}");
    for lines in [
        &["sign a", "swap 0 1"][..],
        &["tenants@1.sign a", "swap 0 1", "swap 0 1"],
        &["sign a", "swap 0 1", "tenants@1.clear"],
        &["sign a", &fill, "clear"],
    ] {
        let mut cluster = Cluster::new(vec![tenants()]);
        let seen = cluster.rig.machine.views().latest().see(0, b"a");
        for line in lines {
            cluster.call(line).unwrap();
        }
        assert_eq!(value(&cluster, 0, "a"), "(nil)");
        let begin = Command::transaction("test".into(), 1, vec![(0, seen.unwrap().unwrap())]);
        let outcomes = cluster.batch(vec![begin, call("who")]);
        assert_eq!(outcomes[0], Ok(Reply::Nil), "{lines:?}");
    }
}

#[test]
fn an_idempotency_key_is_for_one_database() {
    let mut cluster = Cluster::new(vec![tenants()]);
    let outcomes = cluster.batch(Vec::from(["@1", "@1", "@2"].map(|database| {
        Command::Call {
            principal: "test".into(),
            plugin: Some(database.into()),
            command: "sign".into(),
            arguments: vec![b"a".to_vec().into()],
            once: Some(Once::Key("same".into())),
        }
    })));
    let ran: Vec<_> = outcomes.iter().map(Outcome::is_ok).collect();
    assert_eq!(ran, [true, true, false]);
}

#[test]
fn a_large_database_can_be_emptied_beyond_the_quota() {
    let mut cluster = Cluster::new(vec![tenants()]);
    for line in [&format!("fill 0 {MANY}"), "tenants@1.fill 0 200"] {
        cluster.call(line).unwrap();
    }
    let (plugin, values) = (None, vec![("keys_max".into(), Some(100))]);
    cluster
        .one(change(PluginChange::Limit { plugin, values }))
        .unwrap();
    cluster.call("clear").unwrap();
    assert_eq!(keys(&cluster), 201);
}

#[test]
fn a_migration_begins_again_when_databases_are_exchanged() {
    let mut cluster = Cluster::new(vec![tenants()]);
    for line in ["fill 0 1500", "both a 0 2"] {
        cluster.call(line).unwrap();
    }
    assert_eq!(
        result(&cluster.upgrade(&component("tests/fixtures/tenants-moved"))),
        "migrating"
    );
    for _ in 0..2 {
        cluster.one(Command::Work).unwrap();
    }
    cluster.call("swap 0 2").unwrap();
    cluster.work();
    let values = [(0, "a"), (2, "a"), (0, "7"), (2, "7")];
    let values = values.map(|(database, key)| value(&cluster, database, key));
    assert_eq!(values, ["\"2!\"", "\"0!\"", "(nil)", "\"filled!\""]);
    assert_eq!(keys(&cluster), 1_502);
}

#[test]
fn all_databases_share_one_quota_and_are_purged_together() {
    let limits = Limits {
        keys_max: 100,
        ..Limits::default()
    };
    let mut cluster = Cluster::with_limits(vec![tenants()], limits);
    cluster.call("fill 0 60").unwrap();
    let refused = cluster.call("tenants@2.fill 0 41");
    assert_eq!(code(&refused), &RejectionCode::NoSpace);
    cluster.call("tenants@2.fill 0 40").unwrap();
    cluster.checkpoint();
    let size = |cluster: &Cluster| {
        let chunks = cluster.rig.machine.snapshot().unwrap().unwrap();
        let bytes: Vec<u8> = chunks.flat_map(Result::unwrap).collect();
        bytes.windows(6).filter(|bytes| bytes == b"filled").count()
    };
    assert!(size(&cluster) >= 100);
    let (plugin, purge) = ("tenants".into(), true);
    cluster
        .one(change(PluginChange::Remove { plugin, purge }))
        .unwrap();
    cluster.work();
    cluster.checkpoint();
    assert_eq!(size(&cluster), 0);
}

#[test]
fn every_database_is_migrated_with_the_writes_meanwhile() {
    for version in [tally_keys(), tally_steps()] {
        let mut cluster = Cluster::new(vec![tally()]);
        // Database 1 is empty at first.
        for line in ["fill m 0 1200", "tally@2.fill m 0 1200"] {
            cluster.call(line).unwrap();
        }
        assert_eq!(result(&cluster.upgrade(&version)), "migrating");
        let names = |database| ["apples", "zebras"].map(|name| (database, name));
        let counters = [0, 1, 2].map(names).concat();
        let mut counted = 0;
        while cluster.info().migration.is_some() {
            let count = |(database, name)| call(&format!("tally@{database}.count {name} 1"));
            let outcomes = cluster.batch(counters.iter().copied().map(count).collect());
            counted += i64::from(outcomes.iter().all(Outcome::is_ok));
            cluster.one(Command::Work).unwrap();
            cluster.checkpoint();
            cluster.rig = cluster.rig.restart();
        }
        assert!(counted >= 5, "{counted}");
        assert_ne!(cluster.info().state_version, 1);
        for (database, name) in counters {
            let total = cluster.rig.query(&format!("tally@{database}.total {name}"));
            assert_eq!(integer(&total), counted, "{name} in {database}");
        }
        assert_eq!(integer(&cluster.rig.query("tally@2.total m1199")), 1);
        cluster.work();
        assert_eq!(cluster.info().keys, 2_406);
    }
}

#[test]
fn older_cluster_versions_have_no_databases_and_refuse_the_imports() {
    let older = Arc::new(engine().up_to_cluster_version(10));
    let log = Log::bootstrapped(vec![tally(), tenants()]).with_cluster_version(10);
    for mut rig in [Rig::with_engine(older, Disk::default()), Rig::new()] {
        let refused = rig.follow(&log)[0].0[2].clone().unwrap_err();
        assert_eq!(
            refused.message,
            "the component imports what hostd does not provide"
        );
        let refused = rig.call(2_000_000, "tally@1.count a 1").unwrap_err();
        assert_eq!(refused.message, "no plugin is named 'tally@1'");
    }
    let mut rig = Rig::new();
    rig.follow(&log);
    let engine = Engine::identity();
    rig.command(2_000_000, Command::Engine { engine }).unwrap();
    assert_eq!(integer(&rig.call(3_000_000, "tally@1.count a 1")), 1);
    assert_eq!(rig.query("total a"), Ok(Reply::Nil));
}
