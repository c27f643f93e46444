//! What is refused from cluster version 15 on, because it would lose something. Version 14 keeps its results.

use hostd_protocol::json::of_reply;
use hostd_protocol::rows::bulk::{Action, BulkChange, Kept, LaterWrites, Staged, Stepped};
use hostd_protocol::rows::write::{Expect, Part, Purpose, Step, Write};
use hostd_protocol::settings::{SettingValue, SettingsChange};
use hostd_protocol::{Command, Outcome, Reply, Revision};
use hostd_schema::Dates;
use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::common::{Log, Rig, component, integer};

fn cluster_of(fixture: &str, cluster_version: u32) -> Cluster {
    let plugin = component(&format!("tests/fixtures/{fixture}"));
    let log = Log::bootstrapped(vec![plugin]).with_cluster_version(cluster_version);
    let mut rig = Rig::new();
    rig.follow(&log);
    let time = 2_000_000;
    Cluster { rig, log, time }
}

/// With the items 1 and 2, at the cluster versions 14 and 15.
fn old_and_new() -> [Cluster; 2] {
    [14, 15].map(|version| {
        let mut cluster = cluster_of("stock", version);
        cluster.call("item 1 1").unwrap();
        cluster.call("item 2 1").unwrap();
        cluster
    })
}

pub(crate) fn set_rate(text: &str) -> Command {
    Command::Settings {
        principal: "admin".into(),
        change: Box::new(SettingsChange {
            plugin: "stock".into(),
            values: vec![("rate".into(), SettingValue::Text(text.into()))],
        }),
    }
}

pub(crate) fn bulk(action: Action, key: u64) -> Command {
    Command::Bulk {
        principal: "admin".into(),
        change: Box::new(BulkChange {
            action,
            plugin: "stock".into(),
            once: key.to_string(),
        }),
    }
}

/// Stages an empty table of items.
pub(crate) fn begin() -> Action {
    let (table, sequence) = ("items".into(), None);
    Action::Begin {
        tables: vec![Staged { table, sequence }],
        content: [0; 16],
        total: 0,
    }
}

pub(crate) fn swap(id: Revision) -> Action {
    let only_if_empty = false;
    Action::Swap { id, only_if_empty }
}

fn run(cluster: &mut Cluster, action: Action) -> Revision {
    let reply = cluster.one(bulk(action, cluster.time)).unwrap();
    Stepped::from_reply(&reply).unwrap().revision
}

fn truncate(cluster: &mut Cluster) -> Revision {
    let staged = run(cluster, begin());
    run(cluster, swap(staged))
}

/// Imports the item 1.
fn import(cluster: &mut Cluster, plugin: &str) -> Outcome {
    let view = cluster.rig.machine.views().latest();
    let schema = view.tables().schema_named("stock").unwrap();
    let table = schema.table("items").unwrap();
    let mut part = Part {
        plugin: plugin.into(),
        table: table.name.clone(),
        row_type: schema.row_type(table),
        ..Part::default()
    };
    let row = schema.encode_json(&table.row, &json!({"id": 1, "shelf": 1}), Dates::default());
    part.rows.put(&row.unwrap(), Expect::Any);
    let step = Step {
        total: 1,
        ..Step::default()
    };
    let write = Box::new(Write {
        purpose: Purpose::Import(step),
        once: None,
        parts: vec![part],
    });
    let principal = "admin".into();
    cluster.one(Command::Rows { principal, write })
}

fn kept(cluster: &Cluster) -> Vec<Kept> {
    cluster.rig.machine.views().latest().bulk().kept_rows()
}

fn items(cluster: &Cluster) -> i64 {
    integer(&cluster.rig.query("items"))
}

fn miscounts(cluster: &Cluster) -> usize {
    let view = cluster.rig.machine.views().latest();
    view.tables().recount(&|_| true).unwrap().len()
}

#[track_caller]
fn refused(outcome: Outcome, words: &str) {
    let message = outcome.unwrap_err().message;
    assert!(message.contains(words), "{message}");
}

#[test]
fn a_whole_number_is_not_rounded_into_a_float() {
    let [mut old, mut new] = old_and_new();
    let rounded = of_reply(&old.call("weigh 9007199254740993 16777217").unwrap());
    assert_eq!(rounded, json!([9_007_199_254_740_992.0, 16_777_216.0]));
    for (line, words) in [
        (
            "weigh 9007199254740993 0",
            "`wide` is a whole number that an f64",
        ),
        ("weigh 0 16777217", "`narrow` is a whole number that an f32"),
        (
            r#"pack {"weight":9007199254740993}"#,
            "`parcel.weight` is a whole",
        ),
        (
            r#"pack {"weight":9007199254740993.0}"#,
            "`parcel.weight` is a whole",
        ),
        (
            r#"pack {"weight":-100000000000000000001}"#,
            "`parcel.weight` is a whole",
        ),
    ] {
        old.call(line).unwrap();
        refused(new.call(line), words);
    }
    for rate in ["9007199254740993", "100000000000000000001"] {
        old.one(set_rate(rate)).unwrap();
        refused(new.one(set_rate(rate)), "`rate` is a whole number");
    }
    for number in [
        "0.1",
        "1e21",
        "100000000000000000000",
        "1152921504606847000",
    ] {
        let parcel = of_reply(&new.call(&format!(r#"pack {{"weight":{number}}}"#)).unwrap());
        assert_eq!(
            parcel["weight"],
            Value::from(number.parse::<f64>().unwrap())
        );
        new.call(&format!("weigh {number} {number}")).unwrap();
        new.one(set_rate(number)).unwrap();
    }
}

#[test]
fn an_argument_repeats_no_name_and_no_key() {
    let [mut old, mut new] = old_and_new();
    for (parcel, words) in [
        (r#"{"weight":1,"weight":2}"#, "repeats a name"),
        (r#"{"counts":{"1":1,"\u0031":2}}"#, "repeats a name"),
        (
            r#"{"counts":[[1,1],[2,1],["1",2]]}"#,
            "`parcel.counts[2].key`",
        ),
    ] {
        old.call(&format!("pack {parcel}")).unwrap();
        refused(new.call(&format!("pack {parcel}")), words);
    }
    new.call(r#"pack {"counts":[[1,1],[2,1]]}"#).unwrap();
}

#[test]
fn raw_writes_cannot_change_a_table() {
    let [mut old, mut new] = old_and_new();
    for line in [
        "raw-put \x06items\0\0\x15\x03",
        "raw-put \x08items\0\0",
        "raw-delete \x06items\0\0\x15\x01",
        // Index entries and totals without their rows, and rows without those.
        "raw-delete-from 7 99",
        "raw-delete-from 0 1",
    ] {
        old.call(line).unwrap();
        refused(new.call(line), "belongs to the table 'items'");
    }
    assert_eq!((items(&new), miscounts(&new)), (2, 0));
    for key in ["\x06other\0\0", "\x07", "\x08items", "plain"] {
        new.call(&format!("raw-put {key}")).unwrap();
        new.call(&format!("raw-delete {key}")).unwrap();
    }
    new.call("raw-delete-from 0 99").unwrap();
    assert_eq!((items(&new), miscounts(&new)), (0, 0));
}

#[test]
fn an_unreadable_row_fails_a_read_and_can_be_replaced() {
    let mut cluster = cluster_of("tables", 14);
    cluster.call("spoil").unwrap();
    assert!(cluster.rig.query("text 1").is_err());
    // Without indexes, `put` does not read the old row.
    cluster.call("note new").unwrap();
    assert_eq!(cluster.rig.query("text 1"), Ok(Reply::Text("new".into())));
}

#[test]
fn a_database_is_cleared_only_once_its_replaced_rows_are_discarded() {
    let [mut old, mut new] = old_and_new();
    truncate(&mut old);
    old.call("clear").unwrap();
    assert!(kept(&old).is_empty());

    let id = truncate(&mut new);
    new.call("item 3 1").unwrap();
    refused(
        new.call("clear"),
        &format!("hostctl table discard stock {id}"),
    );
    assert_eq!((items(&new), kept(&new).len()), (1, 1));
    new.call("stock@1.clear").unwrap();
    run(&mut new, Action::Discard(id));
    new.call("clear").unwrap();
    // A table that was empty when it was replaced has nothing to lose.
    truncate(&mut new);
    new.call("clear").unwrap();
}

#[test]
fn kept_rows_follow_their_database_in_a_swap() {
    let [mut old, mut new] = old_and_new();
    truncate(&mut old);
    old.call("swap").unwrap();
    assert!(kept(&old).is_empty());

    let (id, later) = (truncate(&mut new), LaterWrites::Refuse);
    new.call("swap").unwrap();
    assert_eq!(kept(&new)[0].plugin, "stock@1");
    refused(new.call("stock@1.clear"), "hostctl table discard");
    new.work();
    run(&mut new, Action::Revert { id, later });
    assert_eq!(items(&new), 0);
    new.call("swap").unwrap();
    assert_eq!((items(&new), miscounts(&new)), (2, 0));
    new.others_agree_after("item 9 1");
}

#[test]
fn the_journal_of_an_import_outlasts_a_clearing() {
    let journals = [14, 15].map(|version| {
        let mut cluster = cluster_of("stock", version);
        // A database with a replaced table is cleared at once, as a large one is.
        truncate(&mut cluster);
        import(&mut cluster, "stock").unwrap();
        cluster.call("clear").unwrap();
        kept(&cluster).len()
    });
    assert_eq!(journals, [0, 1]);
}

#[test]
fn at_the_limit_only_an_older_change_of_the_same_table_is_dropped() {
    let in_other = |cluster: &mut Cluster, action| {
        let mut command = bulk(action, cluster.time);
        if let Command::Bulk { change, .. } = &mut command {
            change.plugin = "stock@1".into();
        }
        let outcome = cluster.one(command);
        outcome.map(|it| Stepped::from_reply(&it).unwrap().revision)
    };
    let ids = |cluster: &Cluster| -> Vec<_> { kept(cluster).iter().map(|it| it.id).collect() };
    let [mut old, mut new] = old_and_new();
    let [before_old, before] = [&mut old, &mut new].map(|cluster| {
        let staged = in_other(cluster, begin()).unwrap();
        in_other(cluster, swap(staged)).unwrap();
        for _ in 1..256 {
            truncate(cluster);
        }
        ids(cluster)
    });
    truncate(&mut old);
    assert_eq!(ids(&old)[..255], before_old[1..]);

    // The other table has only one change.
    refused(
        in_other(&mut new, begin()).map(|_| Reply::Ok),
        "hostctl table discard",
    );
    refused(import(&mut new, "stock@1"), "hostctl table discard");
    assert_eq!(ids(&new), before);
    import(&mut new, "stock").unwrap();
    truncate(&mut new);
    let after = ids(&new);
    assert_eq!((after.len(), after[0]), (256, before[0]));
    assert_eq!(after[1..254], before[3..]);

    // The second staging replaces the first, and a revert replaces its swap.
    run(&mut new, Action::Discard(after[1]));
    in_other(&mut new, begin()).unwrap();
    in_other(&mut new, begin()).unwrap();
    let (id, later) = (after[255], LaterWrites::Refuse);
    run(&mut new, Action::Revert { id, later });
    assert_eq!((items(&new), kept(&new).len()), (1, 256));
}
