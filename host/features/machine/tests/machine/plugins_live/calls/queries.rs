//! Reads that call reads.

use std::sync::{Arc, Barrier};

use hostd_machine::{Budget, Query, QueryTime};
use serde_bytes::ByteBuf;

use super::{caller, cluster, look, shown};
use crate::common::{Disk, Log, Rig, engine};

#[test]
fn a_query_calls_only_reads_and_goes_on_after_a_panic() {
    let cluster = cluster("xa");
    let script = "try relay-a.run [ who ] try relay-a.look [ panic ] try relay-a.look [ who ]";
    assert_eq!(
        look(&cluster, 'x', script),
        "[!read_only !trapped [plugin:relay-x]]"
    );
}

#[test]
fn a_query_depends_on_the_time_if_a_callee_does() {
    let cluster = cluster("xa");
    let view = cluster.rig.machine.views().latest();
    let has_answer = |step| {
        let arguments = ["call", "relay-a.look", "[", step, "]"].map(ByteBuf::from);
        let query = Query {
            principal: "test",
            claims: None,
            plugin: Some("relay-x"),
            command: "look",
            arguments: &arguments,
        };
        let time = QueryTime::UpTo(view.time() + 1);
        view.query_at(time, query, Budget::Full).unwrap().is_some()
    };
    assert!(has_answer("random") && !has_answer("now"));
}

#[test]
fn queries_wait_for_the_instances_of_their_callees_unless_the_log_has_them() {
    const THREADS: usize = 8;
    let engine = Arc::new(engine().with_instances_max(3));
    let mut rig = Rig::with_engine(engine, Disk::default());
    rig.follow(&Log::bootstrapped(vec![caller('x'), caller('a')]));
    rig.call(2_000_000, "relay-x.run call relay-a.run [ who ]")
        .unwrap();
    // The loop keeps a query's own instance busy while the others take theirs.
    let line = "relay-x.look repeat 200 [ descend 5000 [ ] ] call relay-a.look [ who ]";
    assert_eq!(shown(&rig.query(line)), "!no_space");

    rig.checkpoint(3_000_000);
    let view = rig.machine.views().latest();
    let arguments: Vec<_> = line.split(' ').skip(1).map(ByteBuf::from).collect();
    let start = Barrier::new(THREADS);
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                start.wait();
                for _ in 0..5 {
                    let outcome = view.query(Some("relay-x"), "look", &arguments, Budget::Full);
                    assert_eq!(shown(&outcome.unwrap()), "[[plugin:relay-x]]");
                }
            });
        }
    });
}
