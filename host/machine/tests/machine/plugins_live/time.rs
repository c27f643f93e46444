//! The time that a read sees, which can be later than that of its view; and dates.

use std::sync::Arc;

use hostd_machine::{Budget, CORRECTION_NS, Query, QueryTime};
use hostd_protocol::{Command, Outcome, Reply};

use super::cluster::{Cluster, tally};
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
