//! A migration of the table `a` leaves the table `b` where it is.

use hostd_machine::{InitialSnapshotCursor, WriteSet};
use hostd_protocol::migration::UpgradeOptions;
use hostd_protocol::{Command, Entry, PluginChange, Revision, TableQuery, Watch};
use serde_json::{Value, json};

use super::super::cluster::change;
use super::plugin::{Rule, Version};
use super::{App, cancel, record, table, write};

/// Each version converts `a` of the one before.
fn version(number: u32) -> Version {
    let tables = ['a', 'b'].map(|name| {
        let mut table = table(name, record(&["phone"]));
        table["watchable"] = true.into();
        table
    });
    let rule = Rule {
        from: 'a',
        into: 'a',
        fields: vec![("phone", "phone")],
        ..Rule::default()
    };
    Version {
        number: number as usize,
        state_version: number,
        tables: tables.into(),
        conversions: vec![json!({"table": "a", "into": "a", "old": record(&["phone"])})],
        converts_only_listed: true,
        rules: vec![rule],
        ..Version::default()
    }
}

fn indexed(mut version: Version, table: usize) -> Version {
    version.tables[table]["indexes"] =
        json!([{"name": "by_phone", "fields": ["phone"], "unique": true}]);
    version
}

fn row(id: u32) -> Value {
    json!({"id": id, "phone": format!("555-{id:04}")})
}

fn with_rows(a: u32, b: u32) -> App {
    let mut app = App::new(&version(2));
    for (table, count) in [('a', a), ('b', b)] {
        let writes = (1..=count).map(|id| write(app.encode(table, &row(id))));
        app.0.batch(writes.collect());
    }
    app
}

fn revision(app: &App, table: char) -> Revision {
    let (view, [key, _]) = (app.view(), app.encode(table, &row(1)));
    let key = view.catalogue().stored_key("app", &key).unwrap();
    view.stored(&key).unwrap().unwrap().0
}

fn by_phone(app: &App, table: char) -> Vec<Value> {
    app.select(
        table,
        TableQuery {
            index: Some("by_phone".into()),
            ..TableQuery::default()
        },
    )
}

#[test]
fn one_row_takes_one_step_and_other_tables_keep_their_revisions_and_watches() {
    let mut app = with_rows(1, 2_500);
    let before = ['a', 'b'].map(|table| revision(&app, table));
    app.begin(&version(3).component(), UpgradeOptions::default())
        .unwrap();
    app.0.checkpoint();
    app.0.log.batch(app.0.time, vec![Command::Work]);
    let changed = app.0.rig.apply(app.0.log.0.last().unwrap()).changed[0].read();
    for (prefix, ends) in [
        ("", true),
        ("a", true),
        ("a/1", true),
        ("ab/", false),
        ("b/", false),
    ] {
        let watch = Watch::keys(prefix);
        assert_eq!(
            changed.changes.iter().any(|it| watch.is_ended_by(it)),
            ends,
            "{prefix}"
        );
        assert!(!changed.changes.iter().any(|it| watch.matches(it)));
    }
    app.put('a', &row(2));
    let page = app.view().watches().initial_snapshot(
        None,
        None,
        b"a/",
        &InitialSnapshotCursor::default(),
        1 << 20,
    );
    assert_eq!(page.unwrap().keys.len(), 2);
    assert!(app.0.work() <= 1);
    assert!(app.0.rig.machine.overlay_bytes() < 8 << 10);
    assert!(revision(&app, 'a') > before[0] && revision(&app, 'b') == before[1]);
    assert_eq!(app.info().keys, 2_502);
    assert!(app.report().tables.keys().eq(["a"]));
}

/// Does all work, with the verdict.
fn finish(app: &mut App) -> Option<String> {
    while let Some(command) = app.view().audits().next_work().unwrap() {
        app.0.one(command).unwrap();
    }
    app.info().failed.map(|it| it.reason)
}

fn upgrade(app: &mut App, version: &Version) -> Option<String> {
    app.begin(&version.component(), UpgradeOptions::default())
        .unwrap();
    finish(app)
}

#[test]
fn an_invariant_checks_all_rows_of_another_table_only_if_it_is_new_or_reads_others() {
    let with = |number, names: &[&str]| Version {
        invariants: names
            .iter()
            .map(|it| json!({"name": it, "table": "b"}))
            .collect(),
        ..version(number)
    };
    let mut app = App::new(&with(2, &["old", "reads", "queries"]));
    app.0.batch(
        (0..1_010)
            .map(|id| write(app.encode('b', &row(id))))
            .collect(),
    );
    app.begin(
        &with(3, &["old", "reads", "queries", "new"]).component(),
        UpgradeOptions::default(),
    )
    .unwrap();
    app.0.work();
    let checked = app
        .view()
        .audits()
        .audit_migration("app")
        .unwrap()
        .finish()
        .unwrap();
    assert_eq!(
        checked.iter().map(|it| it.runs).collect::<Vec<_>>(),
        [1_000, 1_010, 1_010, 1_010]
    );
}

#[test]
fn no_conversion_writes_to_another_table() {
    let mut app = with_rows(1, 1);
    let mut next = version(3);
    next.rules[0].into = 'b';
    assert!(
        upgrade(&mut app, &next)
            .unwrap()
            .contains("writes outside the tables")
    );
    assert_eq!(app.info().keys, 2);
}

#[test]
fn new_indexes_of_other_tables_are_filled_in_place_and_follow_writes() {
    let mut app = with_rows(30, 3);
    let (before, next) = (
        revision(&app, 'b'),
        indexed(indexed(version(3), 0), 1).component(),
    );
    for ending in ["cancelled", "duplicates", "done"] {
        app.begin(&next, UpgradeOptions::default()).unwrap();
        app.put('a', &row(31));
        for id in [4, 5] {
            app.0.one(Command::Work).unwrap();
            app.0.checkpoint();
            app.put('b', &row(id));
        }
        match ending {
            "cancelled" => drop(app.0.one(cancel("app"))),
            "duplicates" => app.put('b', &json!({"id": 2, "phone": row(1)["phone"]})),
            _ => app.delete('a', &row(1)),
        }
        app.delete('b', &row(2));
        assert!(finish(&mut app).unwrap_or("done".into()).contains(ending));
        assert_eq!(app.info().keys, if ending == "done" { 68 } else { 35 });
    }
    assert_eq!(by_phone(&app, 'b'), [1, 3, 4, 5].map(row));
    assert_eq!(by_phone(&app, 'a'), (2..=31).map(row).collect::<Vec<_>>());
    assert_eq!(revision(&app, 'b'), before);
    app.0.others_agree_after("write key value");
}

#[test]
fn a_moved_table_gets_indexes_counts_towards_the_quota_and_is_purged() {
    let mut app = with_rows(3, 2);
    assert_eq!(upgrade(&mut app, &version(3)), None);
    assert_eq!(upgrade(&mut app, &indexed(version(3), 0)), None);
    // This plugin writes its entries itself.
    let schema = app.view().tables().schema_named("app").unwrap().clone();
    let prefix = schema.tables[0].index_prefix(&schema.tables[0].indexes[0]);
    app.0
        .one(write([
            [&prefix[..], b"\x02555-0002\0"].concat(),
            Vec::new(),
        ]))
        .unwrap();
    assert_eq!(by_phone(&app, 'a'), [1, 3].map(row));
    assert_eq!(upgrade(&mut app, &version(3)), None);

    let values = vec![("keys_max".into(), Some(6))];
    app.0
        .one(change(PluginChange::Limit {
            plugin: Some("app".into()),
            values,
        }))
        .unwrap();
    assert_eq!(upgrade(&mut app, &version(4)), None);
    app.put('a', &row(4));
    for table in ['a', 'b'] {
        let refused = app.0.one(write(app.encode(table, &row(5)))).unwrap_err();
        assert_eq!(refused.message, "the plugin may have 6 keys; remove some");
    }

    let key = app
        .view()
        .catalogue()
        .stored_key("app", &app.encode('a', &row(1))[0])
        .unwrap();
    for purge in [false, true] {
        app.0
            .one(change(PluginChange::Remove {
                plugin: "app".into(),
                purge,
            }))
            .unwrap();
        assert_eq!(upgrade(&mut app, &version(4)), None);
        assert_eq!(app.rows('a').len(), if purge { 0 } else { 4 });
        assert_eq!(app.view().stored(&key).unwrap().is_none(), purge);
    }
}

#[test]
fn the_shadow_of_a_dry_run_gets_the_real_rows_of_both_tables() {
    let mut app = with_rows(2, 2);
    app.0.checkpoint();
    let source = app.0.rig.machine.replay_source();
    let [mut real, mut shadow] = [(); 2].map(|()| source.begin(u64::MAX).unwrap());
    let next = indexed(version(3), 1).component();
    let options = UpgradeOptions::default().skipping_invariants(true);
    shadow.take_over(&next, options).unwrap().unwrap();
    shadow
        .follow(&real.view(), "app", [&WriteSet::All; 2])
        .unwrap()
        .unwrap();
    let position = real.position().unwrap();
    // The shadow writes another row than the real version does.
    let written = [(&mut real, 3), (&mut shadow, 4)].map(|(replay, id)| {
        let mut commands = vec![Command::Work];
        for table in ['a', 'b'] {
            let [first, _] = app.encode(table, &row(1));
            commands.extend([
                write(app.encode(table, &row(id))),
                write([first, Vec::new()]),
            ]);
        }
        app.0.log.batch(app.0.time, commands);
        let Some(Entry::Batch(batch)) = app.0.log.0.last() else {
            unreachable!()
        };
        replay.apply_part(position, batch, 0..5).unwrap().written
    });
    shadow
        .follow(&real.view(), "app", written.each_ref())
        .unwrap()
        .unwrap();
    for (table, index) in [("a", None), ("b", None), ("b", Some("by_phone".into()))] {
        let query = TableQuery {
            plugin: "app".into(),
            table: table.into(),
            index,
            limit: 9,
            ..TableQuery::default()
        };
        let page = shadow
            .view()
            .tables()
            .table_page("admin", &query)
            .unwrap()
            .unwrap();
        assert_eq!(page.rows, [2, 3].map(|id| row(id).to_string()));
    }
}
