//! Which writes make a live query run again.

use hostd_machine::{Budget, Query, WriteSet};
use serde_bytes::ByteBuf;

use super::{Cluster, allow, cluster, limit, run};

/// Whether `change` makes the query of this script run again.
fn is_touched(cluster: &mut Cluster, script: &str, change: impl FnOnce(&mut Cluster)) -> bool {
    let views = cluster.rig.machine.views();
    // The first entry after following begins counts as a write of all keys.
    views.follow();
    run(cluster, "who");
    let (view, _) = views.follow();
    let arguments: Vec<_> = script.split(' ').map(ByteBuf::from).collect();
    let query = Query {
        principal: "test",
        claims: None,
        plugin: Some("relay-x"),
        command: "look",
        arguments: &arguments,
    };
    let (_, _, dependencies) = view.query_tracked(query, Budget::Full).unwrap();
    change(cluster);
    dependencies.reads.is_touched_by(&views.follow().1)
}

#[test]
fn a_query_depends_on_what_it_and_its_callees_have_read() {
    let mut cluster = cluster("xa");
    let nested = "call relay-a.look [ get a ]";
    for (query, write, expected) in [
        ("get a", "put a 1", true),
        ("get a", "delete a", true),
        ("get a", "put b 1", false),
        ("get a", "call relay-a.run [ put a 1 ]", false),
        ("keys", "put new 1", true),
        ("get a reject", "put a 2", true),
        ("get a panic", "put a 3", true),
        (nested, "call relay-a.run [ put a 2 ]", true),
        (nested, "try relay-a.run [ put a 3 reject ]", false),
        (nested, "put a 4", false),
        (
            "try relay-a.look [ get a panic ]",
            "call relay-a.run [ delete a ]",
            true,
        ),
    ] {
        let touched = is_touched(&mut cluster, query, |cluster| drop(run(cluster, write)));
        assert_eq!(touched, expected, "{query} | {write}");
    }
}

#[test]
fn all_queries_depend_on_limits_and_access_rules_but_not_on_checkpoints() {
    let mut cluster = cluster("x");
    assert!(!is_touched(&mut cluster, "get a", Cluster::checkpoint));
    assert!(is_touched(&mut cluster, "get a", |cluster| {
        limit(cluster, "relay-x", "keys_max", 100);
    }));
    assert!(is_touched(&mut cluster, "get a", |cluster| {
        cluster.one(allow("admin admin")).unwrap();
    }));
}

#[test]
fn no_keys_are_noted_while_nobody_follows() {
    let mut cluster = cluster("x");
    let views = cluster.rig.machine.views();
    assert!(is_touched(&mut cluster, "get a", |cluster| {
        views.unfollow();
        run(cluster, "put b 1");
    }));
    views.unfollow();
    run(&mut cluster, "put b 2");
    assert!(matches!(views.follow().1, WriteSet::All));
}
