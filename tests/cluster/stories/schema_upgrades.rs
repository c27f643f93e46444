//! Upgrades whose schema is checked first.

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Artifacts, Hostctl};
use serde_json::Value;

use crate::support::story_with;

fn fixture(name: &str) -> Result<String> {
    let file = Artifacts::locate()?.plugin(name)?;
    Ok(file.to_string_lossy().into_owned())
}

fn schema(hostctl: &Hostctl) -> Result<Value> {
    hostctl.json(&["plugin", "schema", "orders"])
}

#[test]
fn a_version_that_would_misread_rows_is_refused() {
    story_with(&["orders"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        hostctl.call(&["place", "ada", "10"])?;
        let before = schema(&hostctl)?;
        let broken = fixture("orders-broken")?;
        for options in [&[][..], &["--allow-breaking"], &["--dry-run"]] {
            let told = hostctl.run([&["plugin", "upgrade", &broken], options].concat())?;
            ensure!(
                told.stdout.starts_with("changes that would misread"),
                "{told:?}"
            );
            ensure!(
                told.stdout.contains("total") && told.stdout.contains("to do: "),
                "{told:?}"
            );
            ensure!(told.refused(4, "rejected")?.contains("incompatible_schema"));
        }
        let told = hostctl.run(["-o", "json", "plugin", "upgrade", &broken])?;
        let refused: Value = serde_json::from_str(&told.stdout)?;
        ensure!(
            told.code == Some(4) && refused["result"] == "refused",
            "{told:?}"
        );
        let place = refused["findings"][0]["place"].as_str();
        ensure!(
            place.is_some_and(|place| place.contains("total")),
            "{refused}"
        );
        ensure!(schema(&hostctl)? == before);
        let log = hostctl.ok(["log", "show"])?;
        ensure!(log.contains("discard"), "{log}");

        // The rows of a removed plugin are protected too.
        hostctl.ok(["plugin", "remove", "orders"])?;
        let told = hostctl.run(["plugin", "install", &broken])?;
        ensure!(told.stdout.contains("total"), "{told:?}");
        told.refused(4, "rejected")?;
        Ok(())
    });
}

#[test]
fn a_compatible_version_takes_over_with_its_indexes_filled() {
    story_with(&["orders"], 3, |cluster| {
        let hostctl = cluster.hostctl();
        let id = hostctl.call(&["place", "ada", "10", "ada@example.org"])?;
        hostctl.call(&["place", "bob", "20"])?;
        hostctl.call(&["pay", &id])?;
        let next = fixture("orders-next")?;

        // A new optional field and new index entries are no differences.
        let told = hostctl.ok(["plugin", "upgrade", &next, "--dry-run"])?;
        ensure!(
            told.contains("compatible changes:") && told.ends_with("no differences"),
            "{told}"
        );

        let told = hostctl.run(["plugin", "upgrade", &next])?;
        ensure!(told.stderr.contains("compatible changes:"), "{told:?}");
        ensure!(told.ok()?.lines().count() == 1);
        let paid = hostctl.json(&[
            "data",
            "orders",
            "orders",
            "--index",
            "by_status",
            "--key",
            "paid",
        ])?;
        let rows = paid["rows"].as_array().context("no rows")?;
        ensure!(rows.len() == 1 && rows[0]["id"] == id, "{paid}");
        Ok(())
    });
}

#[test]
fn a_version_without_a_command_needs_consent() {
    story_with(&["orders"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let first = schema(&hostctl)?;
        // Without rows, there is nothing that the first version could misread.
        hostctl.ok(["plugin", "upgrade", &fixture("orders-next")?])?;
        let old = fixture("orders")?;
        for words in [
            &["plugin", "upgrade", &old][..],
            &["plugin", "upgrade", &old, "--dry-run"],
        ] {
            let told = hostctl.run(words)?;
            ensure!(told.stdout.contains("cancel"), "{told:?}");
            ensure!(told.refused(4, "rejected")?.contains("--allow-breaking"));
        }
        ensure!(schema(&hostctl)? != first);
        let plan = hostctl.ok(["plugin", "rollback", "orders", "--dry-run"])?;
        ensure!(
            plan.contains("cancel") && schema(&hostctl)? != first,
            "{plan}"
        );
        for _ in 0..2 {
            hostctl.ok(["plugin", "rollback", "orders"])?;
            ensure!(schema(&hostctl)? == first);
        }
        let list = hostctl.ok(["rollback", "--list"])?;
        ensure!(list.matches("plugin rollback").count() == 1, "{list}");
        Ok(())
    });
}

#[test]
fn a_migration_that_loses_values_needs_consent() {
    story_with(&["orders"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        hostctl.call(&["place", "ada", "10", "ada@example.org"])?;
        hostctl.call(&["place", "bob", "20", "lost@example.org"])?;
        let next = fixture("orders-migrated")?;
        let upgrade = ["plugin", "upgrade", &next, "--allow-breaking"];
        let loss = "1 of 2 values of orders.email";

        let told = hostctl.run([&upgrade[..], &["--dry-run"]].concat())?;
        ensure!(
            told.stdout.contains("1 LOST") && told.stdout.contains("lost@example.org"),
            "{told:?}"
        );
        ensure!(!told.stdout.contains(r#""card""#), "{told:?}");
        ensure!(
            told.code == Some(3) && told.stderr.contains(loss),
            "{told:?}"
        );
        let told = hostctl.run(upgrade)?;
        ensure!(
            told.code == Some(4) && told.stderr.contains(loss),
            "{told:?}"
        );
        ensure!(
            hostctl
                .ok(["data", "orders", "orders"])?
                .contains("lost@example.org")
        );
        ensure!(hostctl.ok(["plugin", "show", "orders"])?.contains("1 LOST"));

        let told = hostctl.run([&upgrade[..], &["--allow-data-loss", "-o", "json"]].concat())?;
        let done: Value = serde_json::from_str(&told.ok()?)?;
        let emails = &done["migration_report"]["tables"]["orders"]["fields"]["email"];
        ensure!(emails["before"] == 2 && emails["after"] == 1, "{done}");
        let told = hostctl.run(["plugin", "cancel", "orders"])?;
        ensure!(told.refused(4, "not_found")?.contains("version 2.0.0 runs"));
        Ok(())
    });
}
