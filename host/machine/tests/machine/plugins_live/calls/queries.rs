//! Reads that call reads.

use std::sync::{Arc, Barrier};

use hostd_machine::{Budget, Engine, Query, QueryTime};
use serde_bytes::ByteBuf;

use super::{caller, cluster, look, shown};
use crate::common::{Disk, Log, Rig};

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
fn more_queries_than_instances_all_get_their_callees() {
    /// More than there are instances for queries.
    const THREADS: usize = 80;
    // An engine of its own, so that the queries of other tests need not wait.
    let mut rig = Rig::with_engine(Arc::new(Engine::new().unwrap()), Disk::default());
    rig.follow(&Log::bootstrapped(vec![caller('x'), caller('a')]));
    let view = rig.machine.views().latest();
    // The loop keeps a query's own instance busy until the others have taken theirs.
    let script = "repeat 400 [ descend 5000 [ ] ] call relay-a.look [ who ]";
    let arguments: Vec<_> = script.split(' ').map(ByteBuf::from).collect();
    let start = Barrier::new(THREADS);
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                start.wait();
                let outcome = view.query(Some("relay-x"), "look", &arguments, Budget::Full);
                assert_eq!(shown(&outcome.unwrap()), "[[plugin:relay-x]]");
            });
        }
    });
}
