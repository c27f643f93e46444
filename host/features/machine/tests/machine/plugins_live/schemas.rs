//! Arguments, watches and upgrades of a plugin with tables.

use hostd_machine::InitialSnapshotCursor;
use hostd_protocol::{ChangeEvent, Command, PluginChange, PluginInfo, RejectionCode, Reply};
use hostd_schema::Severity;
use serde_json::{Value, json};

use super::cluster::{Cluster, activate, change, result, tally};
use crate::common::{Built, Log, Rig, built, call, code, integer};

/// The versions, each compiled once.
fn version(name: &str) -> &'static Built {
    built(&format!("tests/fixtures/{name}"))
}

fn file(name: &str) -> &'static [u8] {
    &version(name).0
}

/// The first version with so many orders.
fn with_orders(count: u32) -> Cluster {
    let mut cluster = Cluster::new(vec![file("orders").to_vec()]);
    for from in (0..count).step_by(500) {
        let line = format!("place-many {}", (count - from).min(500));
        cluster.call(&line).unwrap();
    }
    cluster
}

fn info(cluster: &Cluster) -> PluginInfo {
    cluster
        .rig
        .machine
        .views()
        .latest()
        .plugins()
        .list()
        .remove(0)
}

/// The version that runs, and the number of orders. All indexes agree with the table.
fn checked(cluster: &Cluster) -> (String, i64) {
    match cluster.rig.query("check-indexes") {
        Ok(Reply::Array(parts)) => match &parts[..] {
            [Reply::Text(version), Reply::Integer(count)] => (version.clone(), *count),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

fn order(cluster: &Cluster, id: u64) -> Value {
    hostd_protocol::json::of_reply(&cluster.rig.query(&format!("order {id}")).unwrap())
}

fn findings(cluster: &Cluster, name: &str, severity: Severity) -> Vec<String> {
    let view = cluster.rig.machine.views().latest();
    let report = view.plugins().check_upgrade(&version(name).1).unwrap();
    let found = report.of(severity);
    found
        .map(|one| format!("{} {}", one.place, one.change))
        .collect()
}

#[test]
fn arguments_are_checked_and_errors_name_the_field() {
    let mut cluster = with_orders(0);
    let ids = cluster.call(
        r#"place-all [{"customer":"ada","total":5},{"customer":"bo","total":6,"email":"b@x"}]"#,
    );
    assert_eq!(
        ids,
        Ok(Reply::Array(vec![Reply::Integer(1), Reply::Integer(2)]))
    );
    assert_eq!(order(&cluster, 2)["email"], "b@x");
    let wrong = [
        ("place ada 4294967296", "`total`"),
        (
            r#"place-all [{"customer":"a","total":1},{"customer":"a","total":-1}]"#,
            "`drafts[1].total`",
        ),
        (r#"place-all [{"total":1}]"#, "`drafts[0].customer`"),
        (r#"place-all [{"customer":"a","total":1,"totl":1}]"#, "totl"),
        ("place-all [", "`drafts`"),
    ];
    for (line, field) in wrong {
        let refused = cluster.call(line).unwrap_err();
        assert_eq!(refused.code, RejectionCode::InvalidArgument);
        assert!(refused.message.contains(field), "{}", refused.message);
    }
    let refused = cluster.rig.query("order x").unwrap_err();
    assert!(refused.message.contains("`id`"), "{}", refused.message);
    assert_eq!(checked(&cluster).1, 2);
}

#[test]
fn older_cluster_versions_refuse_tables_as_an_older_hostd_does() {
    let log = Log::bootstrapped(vec![file("posts-own").to_vec(), tally()]).with_cluster_version(11);
    let outcomes = Rig::new().follow(&log).remove(0).0;
    assert_eq!(code(&outcomes[1]), &RejectionCode::InvalidArgument);
    assert_eq!(result(&outcomes[2]), "installed");
}

#[test]
fn watchers_get_keys_as_text_and_rows_as_json_without_secrets() {
    let mut cluster = with_orders(11);
    let lines = ["pay 7", "note hidden", "remove-order 7"];
    cluster.log.batch(9_000_000_000, lines.map(call).into());
    let applied = cluster.rig.apply(cluster.log.0.last().unwrap());
    let changes = applied
        .changed
        .iter()
        .flat_map(|one| one.read().changes.clone());
    let events: Vec<_> = changes.map(|change| change.event).collect();
    let [
        ChangeEvent::Put {
            key,
            value: Some(value),
        },
        ChangeEvent::Delete { key: gone, .. },
    ] = &events[..]
    else {
        panic!("{events:?}");
    };
    assert_eq!((&**key, &**gone), (&b"orders/7"[..], &b"orders/7"[..]));
    let mut row: Value = serde_json::from_slice(value).unwrap();
    assert!(
        row["created"]
            .take()
            .as_str()
            .unwrap()
            .starts_with("1970-01-01T")
    );
    let expected = json!({"id": "7", "customer": "c6", "email": null, "total": 6, "status": "paid", "created": null});
    assert_eq!(row, expected);

    let view = cluster.rig.machine.views().latest();
    let present = |prefix: &[u8]| {
        let page = view.watches().initial_snapshot(
            None,
            None,
            prefix,
            &InitialSnapshotCursor::default(),
            1 << 20,
        );
        let keys = page.unwrap().keys.into_iter();
        keys.map(|one| one.key.escape_ascii().to_string())
            .collect::<Vec<_>>()
    };
    assert_eq!(present(b"orders/1"), ["orders/1", "orders/10", "orders/11"]);
    assert_eq!(present(b"").len(), 10);
    assert_eq!(view.see(0, b"orders/2").unwrap().unwrap().written.len(), 1);
}

#[test]
fn new_indexes_are_filled_while_writes_go_on() {
    let mut cluster = with_orders(2_500);
    cluster.call("pay 2").unwrap();
    assert_eq!(findings(&cluster, "orders-next", Severity::Breaks), [""; 0]);
    assert_eq!(result(&cluster.upgrade(file("orders-next"))), "migrating");
    let mut steps = 0;
    while info(&cluster).migration.is_some() {
        assert_eq!(checked(&cluster).0, "1.0.0");
        // Rows that the filling has passed, and rows that it has not reached.
        for id in [10 + steps, 2_400 + steps] {
            cluster.call(&format!("pay {id}")).unwrap();
            cluster.call(&format!("set-email {id} old-{id}")).unwrap();
            cluster.call(&format!("set-email {id} new-{id}")).unwrap();
            cluster.call(&format!("remove-order {}", id + 50)).unwrap();
        }
        cluster.call("place ada 1").unwrap();
        cluster.one(Command::Work).unwrap();
        steps += 1;
    }
    assert_eq!(steps, 3);
    assert_eq!(checked(&cluster), ("1.1.0".into(), 2_500 - steps));
    // The row, three entries for it, and the last id.
    assert_eq!(info(&cluster).keys as i64, 4 * (2_500 - steps) + 1);
    let paid = order(&cluster, 2);
    assert_eq!(
        (&paid["status"], &paid["note"]),
        (&json!("paid"), &Value::Null)
    );
    let taken = cluster.call("place bo 1 new-10");
    assert_eq!(code(&taken), &RejectionCode::Rejected("duplicate".into()));
    cluster.call("place bo 1 old-10").unwrap();
}

#[test]
fn duplicates_fail_a_new_unique_index_and_are_named() {
    let mut cluster = with_orders(1_200);
    let keys = info(&cluster).keys;
    for id in [3, 1_100] {
        cluster.call(&format!("set-email {id} same")).unwrap();
    }
    let fails_with = |cluster: &mut Cluster, rows: &str| {
        cluster.work();
        let reason = info(cluster).failed.unwrap().reason;
        assert!(
            reason.contains("by_email") && reason.contains(rows),
            "{reason}"
        );
        assert_eq!(checked(cluster), ("1.0.0".into(), 1_200));
        assert_eq!(info(cluster).keys, keys, "no entry is left");
    };
    cluster.upgrade(file("orders-next")).unwrap();
    fails_with(&mut cluster, "orders/3 and orders/1100");

    // A duplicate that the running version writes behind the filling. Its command takes effect.
    cluster.call("set-email 1100").unwrap();
    cluster.upgrade(file("orders-next")).unwrap();
    cluster.one(Command::Work).unwrap();
    cluster.call("set-email 4 same").unwrap();
    fails_with(&mut cluster, "orders/3 and orders/4");
    assert_eq!(order(&cluster, 4)["email"], "same");

    cluster.call("set-email 4 other").unwrap();
    cluster.upgrade(file("orders-next")).unwrap();
    cluster.work();
    assert_eq!(checked(&cluster), ("1.1.0".into(), 1_200));
}

#[test]
fn a_version_that_would_misread_rows_is_refused_until_there_are_none() {
    let mut cluster = with_orders(1);
    let refused = cluster.upgrade(file("orders-broken")).unwrap_err();
    assert_eq!(
        refused.code,
        RejectionCode::Rejected("incompatible_schema".into())
    );
    for part in [
        "table orders, field total changes from u32 to text",
        "`hostctl migration new NAME --from orders`",
    ] {
        assert!(refused.message.contains(part), "{}", refused.message);
    }
    assert_eq!(checked(&cluster), ("1.0.0".into(), 1));
    cluster.call("remove-order 1").unwrap();
    assert_eq!(result(&cluster.upgrade(file("orders-broken"))), "upgraded");
    // Only this version has written rows now.
    cluster.call("place ada 1").unwrap();
    assert_eq!(
        findings(&cluster, "orders-broken", Severity::Misreads),
        [""; 0]
    );
    assert!(cluster.one(activate(file("orders"))).is_err());
}

#[test]
fn a_rollback_is_checked_against_what_was_written_and_its_indexes_are_rebuilt() {
    let mut cluster = with_orders(30);
    cluster.upgrade(file("orders-next")).unwrap();
    cluster.work();
    assert_eq!(result(&cluster.one(activate(file("orders")))), "upgraded");
    // This version does not maintain the new indexes, and their entries are not deleted yet.
    cluster.call("pay 1").unwrap();
    cluster.call("remove-order 2").unwrap();
    assert_eq!(
        result(&cluster.one(activate(file("orders-next")))),
        "migrating"
    );
    cluster.checkpoint();
    cluster.call("pay 3").unwrap();
    cluster.work();
    assert_eq!(checked(&cluster), ("1.1.0".into(), 29));
    assert_eq!(info(&cluster).keys, 4 * 29 + 1);

    cluster.call("cancel 4").unwrap();
    // A rollback checks each row. Another activation of the version does not.
    let checked =
        "table orders, field status lacks the variant cancelled; each row is checked for that";
    assert!(findings(&cluster, "orders", Severity::Safe).contains(&checked.into()));
    let refused = cluster.one(activate(file("orders"))).unwrap_err();
    assert!(
        refused.message.contains("version 1.1.0 has stored it"),
        "{}",
        refused.message
    );
    cluster.others_agree_after("place ada 1");
}

#[test]
fn a_removed_plugin_keeps_its_shapes_and_indexes_until_it_is_purged() {
    let mut cluster = with_orders(3);
    let remove = |purge| {
        let plugin = "orders".into();
        change(PluginChange::Remove { plugin, purge })
    };
    cluster.one(remove(false)).unwrap();
    for (name, reason) in [("orders-broken", "misread"), ("orders-next", "new indexes")] {
        let refused = cluster.upgrade(file(name)).unwrap_err();
        assert!(refused.message.contains(reason), "{}", refused.message);
    }
    // That is what a node logs for the file of `--plugin`.
    let install = Command::Install {
        principal: "hostd".into(),
        component: file("orders").to_vec(),
    };
    let refused = cluster.one(install).unwrap_err();
    assert_eq!(refused.code, RejectionCode::Rejected("removed".into()));
    assert_eq!(result(&cluster.one(activate(file("orders")))), "installed");
    assert_eq!(checked(&cluster).1, 3);
    cluster.one(remove(true)).unwrap();
    assert_eq!(result(&cluster.upgrade(file("orders-broken"))), "installed");
}

#[test]
fn a_migration_converts_rows_and_builds_all_indexes_while_writes_go_on() {
    let mut cluster = with_orders(1_500);
    assert_eq!(
        findings(&cluster, "orders-migrated", Severity::Misreads),
        [""; 0]
    );
    assert_eq!(
        result(&cluster.upgrade(file("orders-migrated"))),
        "migrating"
    );
    let mut steps = 0;
    while info(&cluster).migration.is_some() {
        cluster.call(&format!("pay {}", 1 + steps)).unwrap();
        cluster
            .call(&format!("remove-order {}", 100 + steps))
            .unwrap();
        assert_eq!(integer(&cluster.call("place ada 77")), 1_501 + steps);
        cluster.one(Command::Work).unwrap();
        steps += 1;
    }
    assert!(steps > 1);
    assert_eq!(checked(&cluster), ("2.0.0".into(), 1_500));
    cluster.work();
    assert_eq!(info(&cluster).keys, 3 * 1_500 + 1);
    assert_eq!(order(&cluster, 1_501)["total"], "77");
    assert_eq!(order(&cluster, 2)["status"], "paid");
    // The rows of the first version are gone, and so is their shape. Only the steps are missing.
    assert_eq!(
        findings(&cluster, "orders-broken", Severity::Misreads),
        ["step 20270101000000_initial has run in this cluster, and the project lacks it"]
    );
}

#[test]
fn a_migration_that_gives_two_rows_one_key_fails() {
    let mut cluster = with_orders(0);
    for _ in 0..2 {
        cluster.call("place twin 1").unwrap();
    }
    cluster.upgrade(file("orders-migrated")).unwrap();
    cluster.work();
    let reason = info(&cluster).failed.unwrap().reason;
    assert!(
        reason.starts_with("the migration gives two rows the key orders/0 (at the row orders/"),
        "{reason}"
    );
    assert_eq!(checked(&cluster), ("1.0.0".into(), 2));
}
