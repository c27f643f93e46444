//! An author finds out what each command of a plugin uses.

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Hostctl, Process, Signal, WAIT_TIMEOUT, wait_for};
use serde_json::{Value, json};

use crate::support::story_with;

/// These fields of a command's row.
fn fields(hostctl: &Hostctl, plugin: &str, command: &str, names: &str) -> Result<Value> {
    let profile = hostctl.json(&["plugin", "profile", plugin])?;
    let mut rows = profile["commands"].as_array().into_iter().flatten();
    let row = rows.find(|row| row["command"] == command);
    let row = row.with_context(|| format!("no {command} in {profile}"))?;
    ensure!(
        row["fuel"].as_u64() > Some(0) && row["time_ns"].as_u64() > Some(0),
        "{row}"
    );
    Ok(names.split(' ').map(|name| row[name].clone()).collect())
}

#[test]
fn each_call_is_counted_once() {
    story_with(&["ticket", "web", "hostile"], 3, |cluster| {
        let hostctl = cluster.hostctl().timeout("40s");
        for node in 1..=3 {
            hostctl.call(&["ticket.ticket"])?;
            // It is too long for its first run.
            let read = ["call", "--read=stale", "web.read-say", "text", "1000000"];
            cluster.hostctl_directly_at(node)?.ok(read)?;
        }
        hostctl.run(["call", "web.refuse", "text"])?;
        hostctl.call(&["hostile.timer", "gated-7", "0"])?;

        let names = "kind calls failures rows_read rows_written";
        for (plugin, command, expected) in [
            ("ticket", "ticket", json!(["write", 3, 0, 3, 3])),
            ("web", "read-say", json!(["read", 3, 0, 0, 0])),
            ("web", "refuse", json!(["write", 1, 1, 0, 0])),
        ] {
            assert_eq!(fields(&hostctl, plugin, command, names)?, expected);
        }
        wait_for("the timer has failed", WAIT_TIMEOUT, || {
            fields(&hostctl, "hostile", "timer:*", "failures").is_ok_and(|it| it == json!([1]))
        })?;
        let table = hostctl.ok(["plugin", "profile", "--sort=mean-fuel"])?;
        let first = table.lines().nth(1).unwrap_or_default();
        ensure!(first.starts_with("web.read-say "), "{table}");
        hostctl
            .run(["plugin", "profile", "none"])?
            .refused(4, "not_found")?;

        let mut command = hostctl.command(["-ojson", "plugin", "profile", "ticket", "--for=1h"]);
        let counter = Process::start("counter", &mut command, cluster.directory())?;
        let file = cluster.directory().join("counter.log");
        let printed = || std::fs::read_to_string(&file).unwrap_or_default();
        let see = |text: &str| {
            wait_for(text, WAIT_TIMEOUT, || printed().contains(text)).with_context(printed)
        };
        see("counting for 1h")?;
        hostctl.call(&["ticket.ticket"])?;
        Signal::Int.send(counter.pid())?;
        see(r#""calls":1,"#).map(drop)
    });
}

#[test]
fn a_node_writes_a_perf_map() {
    story_with(&["ticket"], 0, |cluster| {
        let mut launch = cluster.launch(1)?;
        launch.flags = vec!["--perf-map".into()];
        cluster.start(launch)?;
        let pid = cluster.node(1)?.process_id().context("no process")?;
        let path = format!("/tmp/perf-{pid}.map");
        let map = std::fs::read_to_string(&path)?;
        std::fs::remove_file(path)?;
        ensure!(map.contains("wasm[0]::function["), "{map}");
        Ok(())
    });
}
