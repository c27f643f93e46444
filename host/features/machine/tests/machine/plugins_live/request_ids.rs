//! An idempotency key is valid for one call, and a session in one cluster.

use std::sync::Arc;

use hostd_machine::{Engine, restore};
use hostd_protocol::{Command, Once, PluginChange, RejectionCode};

use super::cluster::{Cluster, change, tally};
use crate::common::{Disk, Log, Rig, call, call_once, code, component, engine, integer};

fn cluster(components: Vec<Vec<u8>>, version: u32) -> Cluster {
    let log = Log::bootstrapped(components).with_cluster_version(version);
    let mut rig = Rig::new();
    rig.follow(&log);
    Cluster {
        rig,
        log,
        time: 2_000_000,
    }
}

fn keyed(scope: Option<&str>, line: &str) -> Command {
    let mut command = call(line);
    if let Command::Call { plugin, once, .. } = &mut command {
        *plugin = scope.map(str::to_owned);
        *once = Some(Once::Key("same".into()));
    }
    command
}

fn open_session() -> Command {
    let principal = "test".into();
    Command::OpenSession { principal }
}

#[test]
fn a_key_is_for_one_plugin_and_database_however_they_are_written() {
    let mut cluster = Cluster::new(vec![component("tests/fixtures/tenants")]);
    let first = cluster.one(keyed(None, "tenants@1.sign a")).unwrap();
    cluster.checkpoint();
    cluster.rig = cluster.rig.restart();
    for (scope, line) in [(None, "Tenants@1.SIGN a"), (Some("@1"), "sign a")] {
        assert_eq!(cluster.one(keyed(scope, line)), Ok(first.clone()));
    }
    for line in [
        "tenants@2.sign a",
        "sign a",
        "other@1.sign a",
        "tenants@1.sign b",
    ] {
        let refused = cluster.one(keyed(None, line)).unwrap_err();
        assert!(refused.message.contains("another command"), "{line}");
    }
    let (plugin, purge) = ("tenants".into(), false);
    cluster
        .one(change(PluginChange::Remove { plugin, purge }))
        .unwrap();
    assert_eq!(cluster.one(keyed(None, "tenants@1.sign a")), Ok(first));
}

#[test]
fn a_key_of_version_12_deduplicates_after_the_upgrade() {
    let mut cluster = cluster(vec![tally()], 12);
    // Version 12 does not compare plugins.
    for line in ["count a 1", "other.count a 1"] {
        assert_eq!(integer(&cluster.one(keyed(None, line))), 1);
    }
    let engine = Engine::identity();
    cluster.one(Command::Engine { engine }).unwrap();
    cluster.checkpoint();
    cluster.rig = cluster.rig.restart();
    assert_eq!(integer(&cluster.one(keyed(None, "count a 1"))), 1);
    assert!(cluster.one(keyed(None, "count a 2")).is_err());
}

#[test]
fn no_space_is_final_in_a_session_but_not_under_a_key() {
    let limit = |keys| {
        let (plugin, values) = (None, vec![("keys_max".into(), keys)]);
        change(PluginChange::Limit { plugin, values })
    };
    for (version, retried) in [(12, None), (13, Some(1))] {
        let mut cluster = cluster(vec![tally()], version);
        cluster.call("fill a 0 10").unwrap();
        cluster.one(limit(Some(10))).unwrap();
        let session = integer(&cluster.one(open_session())).cast_unsigned();
        let writes = vec![call_once("count b 1", session, 1), keyed(None, "count c 1")];
        for outcome in cluster.batch(writes.clone()) {
            assert_eq!(*code(&outcome), RejectionCode::NoSpace);
        }
        cluster.one(limit(None)).unwrap();
        for _ in 0..2 {
            let again = cluster.batch(writes.clone());
            assert_eq!(*code(&again[0]), RejectionCode::NoSpace);
            assert_eq!(again[1].is_ok().then(|| integer(&again[1])), retried);
        }
    }
}

pub(super) fn restored(rig: &Rig, identity: &str) -> Rig {
    let reader = rig.machine.snapshot().unwrap().unwrap();
    let (position, chunks) = (reader.position(), reader.map(|chunk| Ok(chunk.unwrap())));
    let begin = position.restored_as(identity);
    let (disk, own) = (Disk::default(), Arc::new(Engine::clone(&engine())));
    restore(own, disk.clone(), position, begin, chunks, identity, b"").unwrap();
    Rig::on(disk)
}

#[test]
fn restored_clusters_of_any_version_share_keys_but_no_sessions() {
    for version in [8, 12, 13] {
        let mut old = cluster(vec![], version);
        let saved = integer(&old.one(open_session())).cast_unsigned();
        // Without plugins every call is refused, and the refusal is kept.
        old.batch(vec![call_once("first", saved, 1), keyed(None, "first")]);
        old.checkpoint();
        let time = old.time;
        let mut rigs = [
            restored(&old.rig, "one"),
            restored(&old.rig, "other"),
            old.rig,
        ];
        let opened = rigs
            .each_mut()
            .map(|rig| integer(&rig.command(time, open_session())).cast_unsigned());
        for (place, rig) in rigs.iter_mut().enumerate() {
            for (origin, session) in opened.into_iter().enumerate().chain([(2, saved)]) {
                let outcome = rig.command(time, call_once("first", session, 1));
                let is_known = *code(&outcome) != RejectionCode::SessionExpired;
                assert_eq!(
                    is_known,
                    origin == place,
                    "{session} in {place} at version {version}"
                );
            }
            let reused = rig.command(time, keyed(None, "second"));
            assert_eq!(*code(&reused), RejectionCode::InvalidArgument);
        }
    }
}
