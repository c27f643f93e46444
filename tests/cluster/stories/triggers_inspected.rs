//! What operators and authors see of schedules, routes and deliveries: in the log, in dry runs and in a plugin's logs.

use std::fmt::Write as _;
use std::fs;
use std::time::UNIX_EPOCH;

use anyhow::{Result, ensure};
use cluster_tests::{Artifacts, Cluster, WAIT_TIMEOUT, wait_for};
use ring::hmac;
use serde_json::{Value, json};

use crate::plugin_logs::{column, logs};
use crate::support::http::{ask, get};
use crate::support::story_with;

const SECRET: &str = "whsec_the_secret_of_this_test";

fn ok(cluster: &Cluster, line: &str) -> Result<String> {
    cluster.hostctl().timeout("2m").ok(line.split(' '))
}

/// Waits until a command prints a text.
fn prints(cluster: &Cluster, line: &str, text: &str) -> Result<()> {
    wait_for(text, WAIT_TIMEOUT, || {
        ok(cluster, line).is_ok_and(|it| it.contains(text))
    })
    .map(drop)
}

fn upgrade(cluster: &Cluster, plugin: &str, options: &[&str]) -> Result<Value> {
    let file = Artifacts::locate()?.plugin(plugin)?.display().to_string();
    let words = [&["plugin", "upgrade", &*file][..], options].concat();
    cluster.hostctl().timeout("2m").json(&words)
}

/// Undoes the command that has made a row, and returns the kind of that command.
fn undo(cluster: &Cluster, row: &str) -> Result<Value> {
    let history: Value = serde_json::from_str(&ok(cluster, &format!("history {row} -o json"))?)?;
    let version = &history["versions"][0];
    let revision = version["revision"].as_str().unwrap_or_default();
    ok(cluster, &format!("table undo {revision}"))?;
    prints(cluster, &format!("history {row}"), "table-undo")?;
    Ok(version["kind"].clone())
}

#[test]
fn runs_that_are_due_together_are_shown_and_compared_one_by_one() {
    story_with(&["beat"], 1, |cluster| {
        ok(cluster, "call set-broken removed true")?;
        prints(cluster, "plugin logs beat", "schedule removed")?;
        for last in ["--last=1000", "--last=2", "--last=1"] {
            let run = upgrade(cluster, "beat", &["--dry-run", last])?;
            ensure!(run["differing"] == 0 && run["calls"] != 0, "{run}");
        }
        assert_eq!(undo(cluster, "beat runs 1")?, "schedule");

        upgrade(cluster, "beat-next", &["--allow-breaking"])?;
        prints(cluster, "plugin logs beat", "no_handler")?;
        prints(cluster, "log show", "does not have this schedule")?;
        let shown = ok(cluster, "log show --command beat.removed")?;
        for text in ["[schedule] beat removed, due 20", "as asked"] {
            ensure!(shown.contains(text), "{shown}");
        }
        for (command, text, wakes) in [
            ("latest", "beat latest", 1),
            ("set-broken", "removed true", 0),
        ] {
            let shown = ok(cluster, &format!("log show --count 1 --command {command}"))?;
            ensure!(
                shown.contains(text) && shown.matches("[wake]").count() == wakes,
                "{shown}"
            );
        }
        Ok(())
    });
}

/// Sends a delivery in Stripe's style, and returns the status.
fn deliver(node: &str, path: &str, body: &str) -> Result<u16> {
    let now = UNIX_EPOCH.elapsed()?.as_secs();
    let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes());
    let mut signature = format!("t={now},v1=");
    for byte in hmac::sign(&key, format!("{now}.{body}").as_bytes()).as_ref() {
        write!(signature, "{byte:02x}")?;
    }
    let (path, headers) = (
        format!("/app/beat/hooks/{path}"),
        [("stripe-signature", &*signature)],
    );
    Ok(ask(node, "POST", &path, &headers, body.as_bytes())?.status)
}

#[test]
fn routes_and_deliveries_are_compared_and_their_failures_logged() {
    story_with(&["beat", "web"], 0, |cluster| {
        let secrets = cluster.directory().join("secrets");
        fs::create_dir(&secrets)?;
        fs::write(secrets.join("stripe"), SECRET)?;
        let mut launch = cluster.launch(1)?;
        launch
            .flags
            .push(format!("--webhook-secrets={}", secrets.display()));
        cluster.start(launch)?;
        let node = &cluster.address(1)?;
        prints(cluster, "call web.count", "0")?;
        ok(cluster, "call beat.set-broken hooks true")?;
        assert_eq!(deliver(node, "stripe", "a")?, 409);
        ok(cluster, "call beat.set-broken hooks false")?;
        for (path, status) in [
            ("503/answer", 503),
            ("stripe", 200),
            ("stripe", 200),
            ("200/answer", 409),
        ] {
            assert_eq!(deliver(node, path, "a")?, status);
        }
        assert_eq!(
            ask(node, "POST", "/app/web/answer?status=400", &[], b"")?.status,
            400
        );
        get(node, "/app/web/answer?status=7")?;
        let lines = logs(&cluster.hostctl(), "web")?;
        assert_eq!(column(&lines, "command"), json!(["answer"]));
        for plugin in ["beat", "web"] {
            let run = upgrade(cluster, plugin, &["--dry-run"])?;
            ensure!(run["differing"] == 0 && run["calls"] != 0, "{run}");
        }
        assert_eq!(undo(cluster, "beat deliveries 1")?, "call");

        ok(cluster, "policy allow admin admin")?;
        assert_eq!(deliver(node, "stripe", "b")?, 403);
        let lines = logs(&cluster.hostctl(), "beat")?;
        assert_eq!(
            column(&lines, "code"),
            json!(["broken", "declined", "duplicate", "permission_denied"])
        );
        ensure!(lines.iter().all(|it| it["caller"] == "webhook:stripe"));
        Ok(())
    });
}

#[test]
fn a_script_that_runs_out_of_fuel_names_the_limit() {
    story_with(&[], 0, |cluster| {
        let scripts = cluster.directory().join("tests/scripts");
        fs::create_dir_all(&scripts)?;
        fs::write(scripts.join("spin.script"), "> spin-forever\n---\nok\n")?;
        let directory = cluster.directory().display().to_string();
        let file = Artifacts::locate()?
            .plugin("hostile")?
            .display()
            .to_string();
        let told = cluster
            .hostctl()
            .run(["plugin", "test", &directory, "--component", &file])?;
        ensure!(
            told.stderr.contains("fuel_per_command in its `limits`"),
            "{told:?}"
        );
        Ok(())
    });
}
