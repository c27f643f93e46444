//! Steps for jobs, counters, cells, maps and lists: from the fixture `poll` to `poll-typed`, and back.

use books::{Change, Kind, Project, Version};
use hostd_plugin_build::steps::{embed, without};
use hostd_protocol::migration::{MigrationChange, UpgradeOptions};
use hostd_protocol::{Command, Limits, Outcome, Reply};
use hostd_schema::Severity;
use serde_json::{Value, json};

use super::super::accounting::migration;
use super::super::cluster::{Cluster, digest, upload};
use super::super::failed_timers::wake;
use super::{Books, losing, rollback};
use crate::common::{Log, Rig, component, engine};

fn fixture(name: &str) -> Vec<u8> {
    component(&format!("tests/fixtures/{name}"))
}

/// `poll` with a collection of each kind.
fn poll() -> Cluster {
    let mut cluster = Cluster::new(vec![fixture("poll")]);
    for line in [
        "vote 1 3 5",
        "vote 4 1 -2",
        "note a",
        "note b",
        "start sum 3",
    ] {
        cluster.call(line).unwrap();
    }
    cluster
}

/// Activates a version, and returns why it does not take over, if it does not.
fn switch(cluster: &mut Cluster, component: &[u8], options: UpgradeOptions) -> Result<(), String> {
    cluster.batch(upload(component));
    let (digest, replace) = (digest(component), true);
    let activated = cluster.one(migration(MigrationChange::Activate {
        digest,
        replace,
        options,
    }));
    activated.map_err(|it| it.message)?;
    cluster.work();
    let plugin = cluster
        .rig
        .machine
        .views()
        .latest()
        .plugins()
        .list()
        .remove(0);
    plugin.failed.map_or(Ok(()), |it| Err(it.reason))
}

fn upgrade(cluster: &mut Cluster, component: &[u8]) -> Result<(), String> {
    switch(cluster, component, UpgradeOptions::default())
}

fn text(outcome: Outcome) -> String {
    match outcome {
        Ok(Reply::Text(text)) => text,
        other => panic!("{other:?} is no text"),
    }
}

/// A component with further steps after its own, each with these changes.
fn with_steps(component: &[u8], further: &[Value]) -> Vec<u8> {
    let plugin = engine().compile(component).unwrap();
    let mut steps: Vec<_> = plugin.steps().all().iter().map(|it| json!(it)).collect();
    for (number, tables) in further.iter().enumerate() {
        steps.push(
            json!({"name": format!("9_more{number}"), "has_collections": true, "tables": tables}),
        );
    }
    let mut bytes = without(component).to_vec();
    embed(&steps.iter().collect::<Vec<_>>(), &mut bytes).unwrap();
    bytes
}

#[test]
fn a_rollback_converts_all_collections_back_with_what_was_written_since() {
    let mut cluster = poll();
    upgrade(&mut cluster, &fixture("poll-typed")).unwrap();
    assert_eq!(text(cluster.rig.query("summary")), "4 22 2 2");
    cluster.call("vote 9 1 1").unwrap();
    cluster.call("note c").unwrap();
    cluster.others_agree_after("note d");
    switch(&mut cluster, &fixture("poll"), rollback()).unwrap();
    assert_eq!(text(cluster.rig.query("summary")), "5 31 4 4");
    assert_eq!(text(cluster.rig.query("jobs")), "sum");
    upgrade(&mut cluster, &fixture("poll-typed")).unwrap();
    assert_eq!(text(cluster.rig.query("summary")), "5 31 4 4");
}

#[test]
fn a_rollback_counts_the_entries_that_it_would_lose() {
    let mut cluster = poll();
    upgrade(&mut cluster, &fixture("poll-typed")).unwrap();
    cluster.call("set page-1 7 2").unwrap();
    cluster.call("set page-2 1 4").unwrap();
    let reason = switch(&mut cluster, &fixture("poll"), rollback()).unwrap_err();
    assert!(
        reason.contains("map/votes.value in 2 rows (at map/votes/page-1)"),
        "{reason}"
    );
    switch(&mut cluster, &fixture("poll"), losing(rollback())).unwrap();
    assert_eq!(text(cluster.rig.query("summary")), "4 6 2 2");
}

#[test]
fn a_rollback_stops_at_a_job_whose_state_the_old_version_cannot_read() {
    let mut cluster = poll();
    upgrade(&mut cluster, &fixture("poll-typed")).unwrap();
    cluster.call("start large 5000000000").unwrap();
    let reason = switch(&mut cluster, &fixture("poll"), losing(rollback())).unwrap_err();
    assert!(
        reason.contains("does not fit into u32") && reason.contains("at job/add/large"),
        "{reason}"
    );
}

#[test]
fn a_counter_is_not_renamed_onto_one_that_has_a_value() {
    let mut cluster = poll();
    // The job adds to the counter that has its key as name.
    cluster.call("start note-count 1").unwrap();
    wake(&mut cluster);
    let reason = upgrade(&mut cluster, &fixture("poll-typed")).unwrap_err();
    assert!(
        reason.contains("1 of 1 rows of counter/note-count"),
        "{reason}"
    );
}

#[test]
fn a_rename_must_lead_to_a_name_that_the_code_has() {
    let findings = |next: &[u8], severity| {
        let mut cluster = poll();
        upgrade(&mut cluster, &fixture("poll-typed")).unwrap();
        let view = cluster.rig.machine.views().latest();
        let report = view
            .plugins()
            .check_upgrade(&engine().compile(next).unwrap())
            .unwrap();
        report
            .of(severity)
            .map(ToString::to_string)
            .collect::<Vec<_>>()
    };
    let misspelt = json!([{"table": "counter/b", "renamed_from": "counter/note-cuont"}]);
    let warnings = findings(
        &with_steps(&fixture("poll-typed"), &[misspelt]),
        Severity::Warning,
    );
    assert!(
        warnings
            .iter()
            .any(|it| it.starts_with("counter/note-cuont is 0 in this cluster")),
        "{warnings:?}"
    );
    let astray = json!([{"table": "counter/b", "renamed_from": "counter/note-count"}]);
    let breaking = findings(
        &with_steps(&fixture("poll-typed"), &[astray]),
        Severity::Breaks,
    );
    assert!(
        breaking
            .iter()
            .any(|it| it.contains("note-count") && it.contains("counter/b")),
        "{breaking:?}"
    );
}

#[test]
fn a_changed_type_without_a_step_is_refused() {
    let first = without(&fixture("poll-typed")).to_vec();
    let reason = upgrade(&mut poll(), &first).unwrap_err();
    assert!(
        reason.contains("job add changes from u32 to i64")
            && reason.contains("hostctl migration new"),
        "{reason}"
    );
    // The same code, but for the name of a field.
    let mut next = first.clone();
    for at in 0..next.len() - 4 {
        if next[at..].starts_with(b"down") {
            next[at..at + 4].copy_from_slice(b"away");
        }
    }
    let mut cluster = Cluster::new(vec![first]);
    cluster.call("vote 0 1 3").unwrap();
    let reason = upgrade(&mut cluster, &next).unwrap_err();
    assert!(
        reason.contains("changes from (up, down) to (up, away)")
            && reason.contains("hostctl migration new"),
        "{reason}"
    );
}

#[test]
fn the_type_of_an_undeclared_map_is_not_guessed() {
    let refusal = |value: &str, exact_types: bool| {
        let fields = json!([{"name": "key", "type": "u32"}, {"name": "value", "type": value}]);
        let map = json!([{"table": "map/votes", "action": "create", "key": ["key"], "exact_types": exact_types, "after": fields}]);
        let rename =
            json!([{"table": "map/other", "renamed_from": "map/votes", "exact_types": true}]);
        upgrade(&mut poll(), &with_steps(&fixture("poll"), &[map, rename])).unwrap_err()
    };
    let reason = refusal("u32", true);
    assert!(
        reason.contains("map/votes has an entry of another type"),
        "{reason}"
    );
    let reason = refusal("i64", false);
    assert!(
        reason.contains("map/votes has data, and version 1.0.0 does not declare their type"),
        "{reason}"
    );
}

#[test]
fn a_copy_of_all_data_keeps_the_other_collections_over_a_restart() {
    let mut cluster = poll();
    cluster.call("vote 10 2500 1").unwrap();
    let before = text(cluster.rig.query("summary"));
    let keys = |cluster: &Cluster| cluster.rig.machine.views().latest().plugins().list()[0].keys;
    let expected = keys(&cluster) - 1;
    let erase = json!([{"table": "plain/keys", "action": "erase"}]);
    cluster
        .upgrade(&with_steps(&fixture("poll"), &[erase]))
        .unwrap();
    cluster.one(Command::Work).unwrap();
    cluster.checkpoint();
    cluster.rig = cluster.rig.clone_by_snapshot();
    cluster.work();
    assert_eq!(
        (text(cluster.rig.query("summary")), keys(&cluster)),
        (before, expected)
    );
    assert_eq!(text(cluster.rig.query("jobs")), "sum");
}

#[test]
fn a_copy_of_all_data_keeps_the_rows_of_all_tables_and_of_a_removed_one() {
    let table = |id| Change {
        id,
        table: 0,
        kind: Kind::Table,
    };
    let mut version = Project(vec![table(0), table(1)]).version(1);
    let mut books = Books::new(&version);
    let rows = [json!({"id": 1, "v": 5}), json!({"id": 2, "v": 6})];
    for table in ["l0", "l1"] {
        books.put(table, rows.clone());
    }
    let before = books.rows("l0");
    version.steps.push(json!({"name": "9_plain", "has_collections": true, "tables": [{"table": "plain/keys", "action": "erase"}]}));
    let mut without_table = Version {
        number: 2,
        ..version.clone()
    };
    without_table.tables.retain(|it| it["name"] != "l0");
    books.deploy(&without_table).unwrap();
    let mut options = UpgradeOptions::default();
    options.keep_old_values = true;
    books
        .deploy_with(
            &Version {
                number: 3,
                ..version
            },
            options,
        )
        .unwrap();
    assert_eq!(
        (before.len(), books.rows("l0"), books.rows("l1")),
        (2, before.clone(), before)
    );
}

#[test]
fn a_step_that_cannot_work_is_refused_when_the_plugin_is_compiled() {
    for (change, problem) in [
        (
            json!({"table": "job/other", "renamed_from": "job/add"}),
            "their timers refer to them",
        ),
        (
            json!({"table": "job/add", "action": "erase"}),
            "their timers refer to them",
        ),
        (
            json!({"table": "cell/votes", "renamed_from": "map/votes"}),
            "cannot change what kind",
        ),
        (
            json!({"table": "set/a", "action": "create"}),
            "a collection is named job/NAME",
        ),
        (
            json!({"table": "cell/last", "seed": [{"value": []}]}),
            "only tables can have seed rows",
        ),
    ] {
        let error = engine().compile(&with_steps(&fixture("poll-typed"), &[json!([change])]));
        let error = error.err().unwrap().to_string();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn steps_with_collections_need_cluster_version_17() {
    let log = Log::with_limits(vec![fixture("poll")], Limits::default()).with_cluster_version(16);
    let mut rig = Rig::new();
    rig.follow(&log);
    let mut cluster = Cluster {
        rig,
        log,
        time: 2_000_000,
    };
    let refusal = cluster.upgrade(&fixture("poll-typed")).unwrap_err();
    assert!(refusal.message.contains("schema"), "{refusal}");
}
