//! References and totals. The simulator's workload `references` compares them with a model.

use std::sync::Arc;

use hostd_machine::View;
use hostd_protocol::json::of_reply;
use hostd_protocol::rows::write::{Action, Edit, Input, Purpose, Written};
use hostd_protocol::{Command, Limits, Outcome, PluginChange, RejectionCode, Revision};
use serde_json::{Value, json};

use super::cluster::{Cluster, change, result};
use crate::common::{Log, Rig, call, component};

fn version(suffix: &str) -> Vec<u8> {
    component(&format!("tests/fixtures/sales{suffix}"))
}

fn write<T: AsRef<str>>(cluster: &mut Cluster, lines: impl IntoIterator<Item = T>) {
    for outcome in cluster.batch(lines.into_iter().map(|it| call(it.as_ref())).collect()) {
        outcome.unwrap();
    }
}

fn shop(suffix: &str) -> Cluster {
    let mut cluster = Cluster::new(vec![version(suffix)]);
    write(
        &mut cluster,
        [
            "customer 1 gold",
            "customer 2 bronze 1",
            "order 1 1 0.10 3",
            "order 2 2 0.20 0",
        ],
    );
    cluster
}

fn view(cluster: &Cluster) -> Arc<View> {
    cluster.rig.machine.views().latest()
}

fn read(cluster: &Cluster, line: &str) -> Value {
    of_reply(&cluster.rig.query(line).unwrap())
}

fn refusal(outcome: Outcome) -> String {
    let refusal = outcome.unwrap_err();
    let code = match &refusal.code {
        RejectionCode::Rejected(own) => own,
        other => other.as_str(),
    };
    format!("{code}: {}", refusal.message)
}

/// Ends an upgrade, and returns why it has failed.
fn finish(cluster: &mut Cluster) -> Option<String> {
    cluster.work();
    assert_eq!(view(cluster).tables().recount(&|_| true).unwrap(), []);
    Some(view(cluster).plugins().list().remove(0).failed?.reason)
}

fn edit(action: Action, table: &str, key: &str) -> Edit {
    Edit {
        action,
        plugin: "sales".into(),
        table: table.into(),
        key: vec![key.into()],
        ..Edit::default()
    }
}

fn operate(cluster: &mut Cluster, edit: &Edit, purpose: Purpose) -> Outcome {
    let mut write = view(cluster).tables().write_of(edit).unwrap();
    write.purpose = purpose;
    cluster.one(Command::Rows {
        principal: "admin".into(),
        write: write.into(),
    })
}

#[test]
fn a_command_leaves_no_orphan() {
    let mut cluster = shop("");
    write(
        &mut cluster,
        ["reorder 1", "renumber 2 3", "customer 3 gold 3"],
    );
    for (line, expected) in [
        (
            "order 9 7 1 1",
            "missing_reference: the row orders/9 refers by `customer` to customers/7, which does not exist",
        ),
        (
            "drop-customer 1",
            "still_referenced: the row customers/1 must stay as long as orders/1 refers to it by `customer`",
        ),
        (
            "renumber 1 9",
            "still_referenced: the row orders/1 must stay as long as lines/1/1 refers to it by `order`; a new key never cascades, so change the referring rows too",
        ),
    ] {
        assert_eq!(refusal(cluster.call(line)), expected);
    }
    assert_eq!(read(&cluster, "revenue"), json!([2, "0.30"]));
    assert_eq!(read(&cluster, "get-customer 2")["referrer"], 1);
    write(
        &mut cluster,
        ["drop-order 1", "drop-customer 1", "drop-customer 3"],
    );
    assert_eq!(read(&cluster, "get-customer 2")["referrer"], Value::Null);
    assert_eq!(read(&cluster, "revenue 1"), json!([0, "0.00"]));
    assert_eq!(finish(&mut cluster), None);
    cluster.others_agree_after("drop-order 3");
}

#[test]
fn a_cascade_needs_fuel_for_each_row_and_a_sum_does_not() {
    let limits = Limits {
        fuel_per_command: 100_000,
        ..Limits::default()
    };
    let mut cluster = Cluster::with_limits(vec![version("")], limits);
    write(&mut cluster, ["customer 1 gold"]);
    write(
        &mut cluster,
        (0..3_000).map(|id| format!("order {id} 1 0.01 0")),
    );
    assert_eq!(read(&cluster, "revenue 1"), json!([3_000, "30.00"]));
    for number in 0..200 {
        let mut line = edit(Action::Put, "lines", "1");
        line.key.push(number.to_string());
        line.fields
            .push(("quantity".into(), Input::Text("1".into())));
        operate(&mut cluster, &line, Purpose::Put).unwrap();
    }
    let refused = refusal(cluster.call("drop-order 1"));
    assert!(
        refused.starts_with("cascade_too_large: the cascade from orders/1 to the table lines"),
        "{refused}"
    );
    assert_eq!(read(&cluster, "revenue"), json!([3_000, "30.00"]));
}

#[test]
fn an_operators_deletion_cascades_but_an_undo_does_not() {
    let mut cluster = shop("");
    let mut moved = edit(Action::Put, "orders", "1");
    moved
        .fields
        .push(("customer".into(), Input::Text("7".into())));
    assert!(refusal(operate(&mut cluster, &moved, Purpose::Put)).starts_with("missing_reference"));
    let delete = edit(Action::Delete, "orders", "1");
    let undo = Purpose::Undo(Revision::default());
    assert!(refusal(operate(&mut cluster, &delete, undo)).starts_with("still_referenced"));
    let mut preview = view(&cluster).tables().preview(&delete).unwrap().unwrap();
    assert_eq!(preview.fields.pop().unwrap().old.unwrap(), "3");
    let written = operate(&mut cluster, &delete, Purpose::Delete).unwrap();
    assert_eq!(Written::from_reply(&written).unwrap().counts.deleted, 4);
    assert_eq!(read(&cluster, "revenue"), json!([1, "0.20"]));
    assert_eq!(finish(&mut cluster), None);
}

#[test]
fn a_new_reference_names_its_orphans_with_and_without_a_migration() {
    for next in ["", "-next"] {
        let mut cluster = shop("-loose");
        write(&mut cluster, ["order 5 7 1 0", "order 6 8 1 0"]);
        assert_eq!(result(&cluster.upgrade(&version(next))), "migrating");
        let reason = finish(&mut cluster).unwrap();
        assert!(
            reason.contains("has 2 orphans: orders/5 -> customers/7, orders/6 -> customers/8"),
            "{reason}"
        );
        write(&mut cluster, ["customer 7 gold", "drop-order 6"]);
        cluster.upgrade(&version(next)).unwrap();
        assert_eq!(finish(&mut cluster), None);
        assert_eq!(
            read(&cluster, "revenue"),
            json!([3, if next.is_empty() { "1.30" } else { "4.30" }])
        );
    }
}

#[test]
fn an_orphan_is_found_in_whichever_step_of_the_upgrade_it_is_made() {
    for (next, line) in [
        ("", "drop-customer 2"),
        ("-next", "order 9 7 1 0"),
        ("-next", "drop-order 1"),
    ] {
        let mut base = shop("-loose");
        write(&mut base, (10..160).map(|id| format!("order {id} 1 1 15")));
        base.upgrade(&version(next)).unwrap();
        while view(&base).plugins().list()[0].migration.is_some() {
            base.checkpoint();
            let mut cluster = Cluster {
                rig: base.rig.clone_by_snapshot(),
                log: Log(base.log.0.clone()),
                time: base.time,
            };
            write(&mut cluster, [line]);
            assert!(finish(&mut cluster).unwrap().contains("refer"), "{line}");
            base.one(Command::Work).unwrap();
        }
        assert_eq!(finish(&mut base), None);
    }
}

#[test]
fn totals_are_filled_while_rows_change_on_both_sides_of_the_filling() {
    let mut cluster = shop("-loose");
    write(
        &mut cluster,
        (10..2_510).map(|id| format!("order {id} 1 1 0")),
    );
    cluster.upgrade(&version("")).unwrap();
    for step in 0..8 {
        for id in [100 + step, 2_400 + step] {
            write(
                &mut cluster,
                [
                    format!("order {id} 1 2 0"),
                    format!("order {} 2 1 0", id + 10),
                    format!("drop-order {}", id + 20),
                ],
            );
        }
        cluster.one(Command::Work).unwrap();
    }
    assert_eq!(finish(&mut cluster), None);
    assert_eq!(read(&cluster, "revenue 1"), json!([2_469, "2484.10"]));
    assert_eq!(read(&cluster, "revenue 2"), json!([17, "16.20"]));
    assert_eq!(
        ["bronze", "silver", "gold"].map(|it| read(&cluster, &format!("up-to {it}"))),
        [1, 1, 2]
    );
}

#[test]
fn a_removed_plugin_comes_back_with_its_references() {
    let mut cluster = shop("");
    cluster
        .one(change(PluginChange::Remove {
            plugin: "sales".into(),
            purge: false,
        }))
        .unwrap();
    assert_eq!(result(&cluster.upgrade(&version(""))), "installed");
    assert_eq!(read(&cluster, "revenue"), json!([2, "0.30"]));
}

#[test]
fn cluster_version_13_refuses_the_plugin() {
    let log = Log::bootstrapped(vec![version("")]).with_cluster_version(13);
    assert!(refusal(Rig::new().follow(&log).remove(0).0.remove(1)).starts_with("invalid_argument"));
}
