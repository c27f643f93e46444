//! Partial indexes, and indexes that ignore case. The simulator's workload `indexes` compares them with a model.

use std::sync::Arc;

use hostd_machine::View;
use hostd_protocol::json::of_reply;
use hostd_protocol::rows::bulk::{
    Action, BulkChange, LaterWrites, Phase, Staged, Stepped, first_step,
};
use hostd_protocol::rows::read::Scan;
use hostd_protocol::rows::write::{Expect, Part, Purpose, Write};
use hostd_protocol::{Command, Outcome, Revision, TableQuery};
use hostd_schema::Dates;
use serde_json::{Value, json};

use super::accounting::plugin::{Rule, Version};
use super::accounting::record;
use super::cluster::Cluster;
use crate::common::{Log, Rig, call, component};

const IMPORT: &str = r#"(import "hostd:plugin/indexes@0.1.0" "require" (func))"#;

fn view(cluster: &Cluster) -> Arc<View> {
    cluster.rig.machine.views().latest()
}

/// Ends an upgrade, and returns why it has failed.
fn finish(cluster: &mut Cluster) -> Option<String> {
    cluster.work();
    assert_eq!(view(cluster).tables().recount(&|_| true).unwrap(), []);
    Some(view(cluster).plugins().list().remove(0).failed?.reason)
}

fn upgrade(cluster: &mut Cluster, component: &[u8]) -> Option<String> {
    cluster.upgrade(component).unwrap();
    finish(cluster)
}

/// A version of the plugin `app`, whose table `a` has optional texts and the unique index `i` on the first.
fn version(fields: &[&str], mut index: Value) -> Version {
    (index["name"], index["fields"], index["unique"]) =
        (json!("i"), json!([fields[0]]), json!(true));
    Version {
        state_version: 1,
        tables: vec![
            json!({"name": "a", "row": record(fields), "key": ["id"], "indexes": [index], "watchable": true}),
        ],
        ..Version::default()
    }
}

/// Its index ignores the case of `mail`, and has the rows whose `kind` is this letter.
fn of_kind(letter: u8) -> Version {
    let condition = json!({"field": "kind", "is": {"equal": format!("{letter:02x}")}});
    version(
        &["mail", "kind"],
        json!({"ignore_case": ["mail"], "where": [condition]}),
    )
}

/// An operator's write of rows with these ids, addresses and kinds.
fn put(cluster: &mut Cluster, purpose: Purpose, rows: &[(u32, &str, &str)]) -> Outcome {
    let view = view(cluster);
    let schema = view.tables().schema_named("app").unwrap();
    let table = &schema.tables[0];
    let mut part = Part {
        plugin: "app".into(),
        table: "a".into(),
        row_type: schema.row_type(table),
        ..Part::default()
    };
    for (id, mail, kind) in rows {
        let row = json!({"id": id, "mail": mail, "kind": kind});
        part.rows.put(
            &schema
                .encode_json(&table.row, &row, Dates::default())
                .unwrap(),
            Expect::Any,
        );
    }
    cluster.one(Command::Rows {
        principal: "admin".into(),
        write: Box::new(Write {
            purpose,
            once: None,
            parts: vec![part],
        }),
    })
}

/// Its rows 1 and 2 are in the index.
fn app() -> Cluster {
    let mut cluster = Cluster::new(vec![of_kind(b'x').component_with(IMPORT)]);
    let rows = [
        (1, "Éva", "x"),
        (2, "bo", "x"),
        (3, "ÉVA", "y"),
        (4, "éva", "y"),
        (5, "BO", "X"),
    ];
    put(&mut cluster, Purpose::Put, &rows).unwrap();
    cluster
}

fn by_index() -> TableQuery {
    TableQuery {
        plugin: "app".into(),
        table: "a".into(),
        index: Some("i".into()),
        limit: 100,
        ..TableQuery::default()
    }
}

fn ids(cluster: &Cluster, query: &TableQuery) -> Vec<u64> {
    let rows = view(cluster)
        .tables()
        .table_page_unchecked(query)
        .unwrap()
        .unwrap()
        .rows;
    let id = |row: &String| row.parse::<Value>().unwrap()["id"].as_u64().unwrap();
    rows.iter().map(id).collect()
}

#[test]
fn an_operators_writes_and_reads_follow_the_index() {
    let mut cluster = app();
    let (key, from, to) = (vec!["éVA".into()], Some("BO".into()), Some("É".into()));
    assert_eq!(ids(&cluster, &TableQuery { key, ..by_index() }), [1]);
    assert_eq!(
        ids(
            &cluster,
            &TableQuery {
                from,
                to,
                ..by_index()
            }
        ),
        [2]
    );
    for purpose in [Purpose::Put, Purpose::Undo(Revision::default())] {
        let refusal = put(&mut cluster, purpose, &[(3, "ÉVA", "x")]).unwrap_err();
        assert!(
            refusal
                .message
                .contains(r#"index 'i' on (lower(mail)) where kind = "x""#),
            "{refusal}"
        );
    }
    // One row enters before the other has left.
    put(
        &mut cluster,
        Purpose::Put,
        &[(3, "ÉVA", "x"), (1, "Éva", "y")],
    )
    .unwrap();
    assert_eq!(ids(&cluster, &by_index()), [2, 3]);
}

#[test]
fn a_client_that_may_not_know_the_rules_cannot_scan_the_index() {
    let scan = Scan {
        plugin: "app".into(),
        table: "a".into(),
        order: 1,
        ..Scan::default()
    };
    let refusal = view(&app())
        .tables()
        .batch(&scan, true)
        .unwrap()
        .unwrap_err();
    assert!(refusal.message.contains("upgrade hostctl"), "{refusal}");
}

#[test]
fn only_admins_read_an_index_whose_condition_is_on_a_secret() {
    let mut secret = of_kind(b'x');
    secret.tables[0]["row"]["record"][2]["secret"] = json!(true);
    let mut cluster = Cluster::new(vec![secret.component_with(IMPORT)]);
    let refusal = put(&mut cluster, Purpose::Put, &[(1, "a", "x"), (2, "a", "x")]).unwrap_err();
    assert!(
        refusal.message.contains("where kind = (secret)"),
        "{refusal}"
    );
    let refusal = view(&cluster)
        .tables()
        .table_page("jwt:ada", &by_index())
        .unwrap()
        .unwrap_err();
    assert!(refusal.message.contains("has a secret field"), "{refusal}");
}

#[test]
fn a_replaced_table_and_its_revert_have_their_own_entries() {
    let mut cluster = app();
    let run = |cluster: &mut Cluster, action: Action| {
        let change = Box::new(BulkChange {
            action,
            plugin: "app".into(),
            once: cluster.time.to_string(),
        });
        loop {
            let reply = cluster.one(Command::Bulk {
                principal: "admin".into(),
                change: change.clone(),
            });
            let stepped = Stepped::from_reply(&reply.unwrap()).unwrap();
            if stepped.phase == Phase::Done {
                return stepped.revision;
            }
        }
    };
    let tables = vec![Staged {
        table: "a".into(),
        sequence: None,
    }];
    let id = run(
        &mut cluster,
        Action::Begin {
            tables,
            content: [0; 16],
            total: 2,
        },
    );
    let import = Purpose::Import(first_step(id, 2));
    assert!(put(&mut cluster, import, &[(6, "bo", "x"), (7, "BO", "x")]).is_err());
    put(&mut cluster, import, &[(6, "bo", "y"), (7, "BO", "x")]).unwrap();
    let id = run(
        &mut cluster,
        Action::Swap {
            id,
            only_if_empty: false,
        },
    );
    assert_eq!(ids(&cluster, &by_index()), [7]);
    run(
        &mut cluster,
        Action::Revert {
            id,
            later: LaterWrites::Refuse,
        },
    );
    assert_eq!(ids(&cluster, &by_index()), [2, 1]);
}

#[test]
fn another_constant_or_case_rule_rebuilds_the_index_or_names_its_duplicates() {
    let mut cluster = app();
    let reason = upgrade(&mut cluster, &of_kind(b'y').component_with(IMPORT)).unwrap();
    let expected = r#"the rows a/3 and a/4 have the same (lower(mail)) where kind = "y""#;
    assert!(reason.contains(expected), "{reason}");
    assert_eq!(ids(&cluster, &by_index()), [2, 1]);
    let mut exact = of_kind(b'y');
    exact.tables[0]["indexes"][0]["ignore_case"] = json!([]);
    for (next, expected) in [
        (exact, &[3, 4][..]),
        (of_kind(b'X'), &[5]),
        (version(&["mail", "kind"], json!({})), &[5, 2, 3, 1, 4]),
        (of_kind(b'x'), &[2, 1]),
    ] {
        assert_eq!(upgrade(&mut cluster, &next.component_with(IMPORT)), None);
        assert_eq!(ids(&cluster, &by_index()), expected);
    }
}

#[test]
fn a_migration_that_renames_the_fields_builds_the_index_from_the_new_rows() {
    let mut cluster = app();
    let index =
        json!({"ignore_case": ["address"], "where": [{"field": "sort", "is": {"equal": "78"}}]});
    let fields = vec![("mail", "address"), ("kind", "sort")];
    let renamed = Version {
        state_version: 2,
        conversions: vec![json!({"table": "a", "into": "a", "old": record(&["mail", "kind"])})],
        rules: vec![Rule {
            from: 'a',
            into: 'a',
            fields,
            ..Rule::default()
        }],
        ..version(&["address", "sort"], index)
    };
    assert_eq!(upgrade(&mut cluster, &renamed.component_with(IMPORT)), None);
    assert_eq!(ids(&cluster, &by_index()), [2, 1]);
}

#[test]
fn the_index_is_filled_while_rows_enter_and_leave_on_both_sides_of_the_filling() {
    let mut cluster = Cluster::new(vec![component("tests/fixtures/members-loose")]);
    let member = |id: u32, left: &str| call(format!("member {id} A M{id} guest {left}").trim());
    let left = |id: u32| if id.is_multiple_of(2) { "" } else { "1" };
    cluster.batch((0..2_500).map(|id| member(id, left(id))).collect());
    cluster
        .upgrade(&component("tests/fixtures/members"))
        .unwrap();
    for step in 0..4 {
        let changed = [100, 101, 2_400, 2_401].map(|id| member(id + 2 * step, left(id + 1)));
        assert!(cluster.batch(changed.into()).iter().all(Result::is_ok));
        cluster.one(Command::Work).unwrap();
    }
    assert_eq!(finish(&mut cluster), None);
    let read = |line| of_reply(&cluster.rig.query(line).unwrap());
    assert_eq!(read("size A"), json!([1_250, 1_249 * 1_250 + 8]));
    assert_eq!(read("starting A m10").as_array().unwrap().len(), 1 + 5 + 50);
    assert_eq!(
        [read("find A m102"), read("find A m2403")],
        [json!([]), json!([2_403])]
    );
}

#[test]
fn the_rules_need_their_import_and_cluster_version_15() {
    let is_installed = |imports, cluster_version| {
        let log = Log::bootstrapped(vec![of_kind(b'x').component_with(imports)]);
        let mut outcomes = Rig::new().follow(&log.with_cluster_version(cluster_version));
        outcomes.remove(0).0.remove(1).is_ok()
    };
    assert!(is_installed(IMPORT, 15) && !is_installed(IMPORT, 14) && !is_installed("", 15));
    // The nodes of hostd 0.5.0 do not know these properties.
    assert!(is_installed("", 14));
}
