//! An admin reads what plugins have logged on all nodes, and which timers are pending.

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, Hostctl, Process, WAIT_TIMEOUT, wait_for};
use serde_json::{Value, json};

use crate::calls_inspected::{INNER, relay};
use crate::support::http::get;
use crate::support::story_with;

/// The lines of `hostctl plugin logs WORDS`.
pub(crate) fn logs(hostctl: &Hostctl, words: &str) -> Result<Vec<Value>> {
    let printed = hostctl.ok(format!("-o json plugin logs {words}").split(' '))?;
    Ok(printed
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<_, _>>()?)
}

pub(crate) fn column(lines: &[Value], name: &str) -> Value {
    lines.iter().map(|line| line[name].clone()).collect()
}

/// Logs a text on one node, in a read that is too long for its first run.
fn read_at(cluster: &Cluster, node: u64, text: &str) -> Result<()> {
    let words = ["call", "--read=stale", "web.read-say", text, "1000000"];
    cluster.hostctl_directly_at(node)?.ok(words).map(drop)
}

#[test]
fn each_line_is_followed_once_over_a_failover_and_a_restart() {
    story_with(&["web"], 3, |cluster| {
        let hostctl = cluster.hostctl().timeout("40s");
        for node in 1..=3 {
            hostctl.call(&["web.say", "same"])?;
            read_at(cluster, node, "read")?;
        }
        let lines = logs(&hostctl, "web")?;
        let (writes, reads): (Vec<_>, Vec<_>) =
            lines.into_iter().partition(|it| it["revision"].is_string());
        assert_eq!(column(&writes, "message"), json!(["same", "same", "same"]));
        assert_eq!(column(&reads, "node"), json!([1, 2, 3]));
        let first = &writes[0];
        ensure!(
            first["command"] == "say" && first["caller"] == "admin",
            "{first}"
        );
        ensure!(
            first["source"]
                .as_str()
                .is_some_and(|it| it.contains("src/lib.rs:")),
            "{first}"
        );

        let mut command = hostctl.command(["plugin", "logs", "web", "--follow", "--since=1h"]);
        let _follower = Process::start("follower", &mut command, cluster.directory())?;
        let file = cluster.directory().join("follower.log");
        let printed = || std::fs::read_to_string(&file).unwrap_or_default();
        let see = |text: &str| {
            wait_for(text, WAIT_TIMEOUT, || printed().contains(text)).with_context(printed)
        };
        see(": read")?;
        let leader = cluster.wait_leader()?;
        cluster.node(leader)?.kill()?;
        hostctl.call(&["web.say", "failover"])?;
        see(": failover")?;
        see(&format!("node {leader} does not answer"))?;
        cluster.restart(leader)?;
        cluster.wait_voters(3)?;
        read_at(cluster, leader, "back")?;
        see(&format!("node {leader} has restarted"))?;
        see(": back")?;
        hostctl.call(&["web.say", "end"])?;
        see(": end")?;
        let counts = ["same", "read", "failover", "back"]
            .map(|it| printed().matches(&format!(": {it}\n")).count());
        ensure!(counts == [3, 3, 1, 1], "{}", printed());
        Ok(())
    });
}

#[test]
fn failures_and_missing_lines_are_named() {
    story_with(&["web", "hostile", "caller"], 1, |cluster| {
        let hostctl = cluster.hostctl().timeout("40s");
        for command in ["panic", "reject", "spin-forever", "read-allocate-forever"] {
            hostctl.run(["call", &format!("hostile.{command}")])?;
        }
        hostctl.call(&["hostile.timer", "gated-7", "0"])?;
        wait_for("the timer has failed", WAIT_TIMEOUT, || {
            logs(&hostctl, "hostile -n 1")
                .is_ok_and(|it| column(&it, "command")[0] == "timer gated-7")
        })?;
        let lines = logs(&hostctl, "hostile")?;
        assert_eq!(
            column(&lines, "code"),
            json!(["trapped", "fuel_exhausted", "memory_exceeded", "CLOSED"])
        );
        let place = lines[1]["source"].as_str().unwrap_or_default();
        ensure!(place.starts_with("src/resources.rs:"), "{lines:?}");
        ensure!(
            lines[0]["message"] == "panicked: as asked" && lines[0]["source"].is_string(),
            "{lines:?}"
        );

        hostctl.call(&["hostile.log", "130", "1"])?;
        let text = hostctl.ok(["plugin", "logs", "hostile", "--tail=2"])?;
        ensure!(
            text.contains("99 l\n  | second line\\") && !text.contains('\x1b'),
            "{text}"
        );
        ensure!(text.contains("30 more lines left out"), "{text}");
        assert_eq!(logs(&hostctl, "hostile --level error --tail 4")?, lines);
        for _ in 0..17 {
            hostctl.call(&["hostile.log", "16", "5000"])?;
        }
        let all = hostctl.run(["plugin", "logs", "hostile", "--tail=all"])?;
        ensure!(
            all.stderr.contains("lines of writes before revision"),
            "{}",
            all.stderr
        );
        ensure!(all.stdout.contains("(cut at 4 KiB)"));
        assert_eq!(
            hostctl.run(["plugin", "logs", "hostile", "-n1"])?.stderr,
            ""
        );

        hostctl.run(["call", "web.crash-with", "hunter2"])?;
        let text = hostctl.ok(["plugin", "logs", "web"])?;
        ensure!(
            text.contains("trapped") && !text.contains("hunter2"),
            "{text}"
        );

        hostctl.ok(["plugin", "install", &relay(cluster, &INNER)?])?;
        hostctl.call(&["relay-x.run", "try", "relay-b.run", "[", "panic", "]"])?;
        // A replay adds no lines.
        hostctl.ok(["log", "show", "--outcomes", "--count=1"])?;
        assert_eq!(
            column(&logs(&hostctl, "relay-b")?, "caller"),
            json!(["plugin:relay-x"])
        );
        ensure!(logs(&hostctl, "relay-x")?.is_empty());

        let address = cluster.address(1)?;
        assert_eq!(
            get(&address, "/v1/logs/web")?.json()?["lines"],
            json!(logs(&hostctl, "web")?)
        );
        for (route, status) in [
            ("none", 404),
            ("web?after=1-2-3", 400),
            ("web?level=loud", 400),
        ] {
            assert_eq!(get(&address, &format!("/v1/logs/{route}"))?.status, status);
        }
        Ok(())
    });
}

#[test]
fn pending_timers_are_listed_by_their_due_times() {
    story_with(&["web", "hostile"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        for (id, ms) in [("a", "9000000"), ("b c", "3000000"), ("d", "6000000")] {
            hostctl.call(&["hostile.timer", id, ms])?;
        }
        let pending = |plugin| -> Result<Vec<Value>> {
            Ok(serde_json::from_value(hostctl.json(&[
                "timer",
                "list",
                "--pending",
                plugin,
            ])?)?)
        };
        let timers = pending("hostile")?;
        assert_eq!(column(&timers, "timer"), json!(["b%20c", "d", "a"]));
        assert_eq!(pending("--schedules")?, pending("web")?);
        let morning = pending("web")?
            .into_iter()
            .find(|it| it["timer"] == "morning");
        let morning = morning.context("no schedule")?;
        ensure!(
            morning["kind"] == "schedule" && morning["local"].to_string().contains("09:00"),
            "{morning}"
        );

        let (address, route) = (
            cluster.address(1)?,
            "/v1/timers/pending?plugin=hostile&limit=2",
        );
        let first = get(&address, route)?.json()?;
        assert_eq!(first["timers"], json!(timers[..2]));
        let next = first["next"].as_str().context("no next page")?;
        let last = get(&address, &format!("{route}&from={next}"))?.json()?;
        assert_eq!(last, json!({"timers": timers[2..], "next": null}));
        Ok(())
    });
}
