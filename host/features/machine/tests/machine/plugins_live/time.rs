//! The time that a read sees, which can be later than that of its view; and dates.

use std::sync::Arc;

use hostd_machine::{Budget, CORRECTION_NS, Query, QueryTime};
use hostd_protocol::{Command, Outcome, Reply};

use super::cluster::{Cluster, activate, tally, upload};
use crate::common::{Disk, Log, Rig, component, engine, integer};

const SECOND: u64 = 1_000_000_000;

fn kv() -> Vec<u8> {
    component("plugins/kv")
}

/// Runs a query at a time, and returns its outcome and fuel. `None` if the time has to be logged first.
fn ask(rig: &Rig, time: QueryTime, line: &str) -> Option<(Outcome, u64)> {
    let words: Vec<&str> = line.split(' ').collect();
    let arguments: Vec<_> = words[1..]
        .iter()
        .map(|word| word.as_bytes().to_vec().into())
        .collect();
    let view = rig.machine.views().latest();
    let query = Query {
        principal: "test",
        claims: None,
        plugin: None,
        command: words[0],
        arguments: &arguments,
    };
    view.query_at(time, query, Budget::Full).unwrap()
}

#[test]
fn a_read_waits_for_the_log_only_if_its_reply_depends_on_the_time() {
    let mut cluster = Cluster::new(vec![kv(), tally()]);
    cluster.call("set lasts v EX 100").unwrap();
    cluster.call("set stays v").unwrap();
    let now = cluster.rig.machine.time();
    let upto = |seconds| QueryTime::UpTo(now + seconds * SECOND);
    let value = || Ok(Reply::Bytes(b"v".to_vec()));
    let rig = &cluster.rig;

    // Reading a key that has not expired costs the same on an old view as on a new one.
    for key in ["lasts", "stays"] {
        let line = format!("get {key}");
        // The first call of a kind costs more: it starts an instance, or fills the allocator's free lists.
        assert!(ask(rig, QueryTime::OfView, &line).is_some());
        let (fresh, fuel) = ask(rig, QueryTime::OfView, &line).unwrap();
        assert_eq!(fresh, value());
        assert_eq!(ask(rig, upto(90), &line), Some((value(), fuel)));
    }
    assert!(ask(rig, upto(99), "keys *").is_some());
    assert_eq!(ask(rig, upto(100), "get lasts"), None);
    assert_eq!(ask(rig, upto(100), "dbsize"), None);
    assert_eq!(
        ask(rig, QueryTime::UpTo(u64::MAX), "get stays").unwrap().0,
        value()
    );
    let at = QueryTime::At(now + 100 * SECOND);
    assert_eq!(ask(rig, at, "get lasts").unwrap().0, Ok(Reply::Nil));

    // A number of seconds stays the same for a while.
    let ttl = |time| ask(rig, time, "ttl lasts").map(|(outcome, _)| integer(&outcome));
    assert_eq!(ttl(QueryTime::UpTo(now + SECOND / 4)), Some(100));
    assert_eq!(ttl(upto(10)), None);
    assert_eq!(ttl(QueryTime::At(now + 10 * SECOND)), Some(90));

    cluster.time = now + 100 * SECOND;
    cluster.one(Command::Wake).unwrap();
    let gone = ask(&cluster.rig, QueryTime::OfView, "get lasts");
    assert_eq!(gone.unwrap().0, Ok(Reply::Nil));
    cluster.others_agree();
}

#[test]
fn dates_are_corrected_equally_on_every_node_and_not_under_older_cluster_versions() {
    const HOUR: i64 = 3_600_000_000_000;
    let mut cluster = Cluster::new(vec![kv(), tally()]);
    let ahead = |rig: &Rig| {
        let view = rig.machine.views().latest();
        view.date(view.time()) as i64 - view.time() as i64
    };
    cluster.time = 50 * SECOND;
    cluster.one(Command::Dates { correction: HOUR }).unwrap();
    assert_eq!(ahead(&cluster.rig), 0);
    cluster.time += CORRECTION_NS / 2;
    cluster.one(Command::Wake).unwrap();
    assert!(ahead(&cluster.rig).abs_diff(HOUR / 2) < HOUR as u64 / 10_000);
    cluster.time += CORRECTION_NS;
    cluster.call("set dated v EXAT 4000").unwrap();
    assert_eq!(ahead(&cluster.rig), HOUR);
    let left = integer(&cluster.rig.query("ttl dated"));
    assert_eq!(left, 4_000 - 3_600 - 140);
    cluster.others_agree();

    let older = Arc::new(engine().up_to_cluster_version(8));
    let mut rig = Rig::with_engine(older, Disk::default());
    rig.follow(&Log::bootstrapped(Vec::new()).with_cluster_version(8));
    rig.command(10, Command::Dates { correction: HOUR })
        .unwrap();
    assert_eq!(rig.machine.views().latest().dates().correction(), 0);
}

fn at_version(cluster_version: u32, components: Vec<Vec<u8>>) -> Rig {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(components).with_cluster_version(cluster_version));
    rig
}

#[test]
fn cluster_version_12_refuses_timestamps_as_a_schema_that_it_cannot_parse() {
    let tables = super::accounting::with_timestamp();
    let [mut old, mut new] = [12, 13].map(|version| {
        let mut rig = at_version(version, Vec::new());
        for piece in upload(&tables) {
            rig.command(SECOND, piece).unwrap();
        }
        rig
    });
    new.command(SECOND, activate(&tables)).unwrap();
    for message in [
        "the plugin's schema cannot be used; see hostctl plugin check FILE",
        "the cluster has no component with this digest; upload it again",
    ] {
        assert_eq!(
            old.command(SECOND, activate(&tables)).unwrap_err().message,
            message
        );
    }
}

#[test]
fn the_host_refuses_to_write_a_time_that_does_not_fit_from_cluster_version_13() {
    for (version, by_host) in [(12, false), (13, true)] {
        let mut rig = at_version(version, vec![component("plugins/timeseries")]);
        let write = rig.call(SECOND, "write cpu 9999-01-01T00:00:00Z load=1");
        let is_refused = write.is_err_and(|refused| refused.message.contains("from 1970 to 2554"));
        assert_eq!(is_refused, by_host);
        rig.query("query cpu -60y 9999-01-01T00:00:00Z 10").unwrap();
    }
}
