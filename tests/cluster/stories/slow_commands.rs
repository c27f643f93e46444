//! A command that holds up all writes is named in errors, in the status, in the log and in a metric.

use std::io::{BufRead as _, BufReader, Write as _};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, Hostctl, WAIT_TIMEOUT, target_directory, wait_for, wait_for_value};
use serde_json::Value;

use crate::support::http::{dial, get};
use crate::support::story_with;

/// With this much fuel, an endless loop outlasts the story.
const ENDLESS: &str = "fuel_per_command=1000G";

fn allow(cluster: &Cluster, fuel: &str) -> Result<String> {
    let told = cluster
        .hostctl()
        .run(["plugin", "limits", "-p", "hostile", fuel])?;
    ensure!(told.code == Some(0), "{told:?}");
    Ok(told.stderr)
}

/// Waits until a node's status has a slow command for each member, and returns that of the first.
fn slow_command(hostctl: &Hostctl) -> Result<Value> {
    wait_for_value("all nodes name a slow command", WAIT_TIMEOUT, || {
        let rows = hostctl.json(&["status"]).ok()?;
        let is_slow = |row: &Value| row["health"] == "slow_command";
        rows.as_array()?
            .iter()
            .all(is_slow)
            .then(|| rows[0]["slow_command"].clone())
    })
}

/// The error of a command that waits in vain.
fn waits(hostctl: &Hostctl, words: &str) -> Result<String> {
    let told = hostctl.clone().timeout("1s").run(words.split(' '))?;
    ensure!(told.code == Some(7), "{told:?}");
    Ok(told.stderr)
}

#[test]
fn a_slow_write_is_named_on_every_node_and_causes_no_election() {
    const NAMED: &str = "`spin-forever` of the plugin hostile has held up all writes for ";
    story_with(&["hostile", "ticket"], 3, |cluster| {
        let (leader, follower) = (cluster.wait_leader()?, cluster.follower()?);
        let admin = cluster.hostctl();
        admin.ok(["pki", "issue", "alice"])?;
        admin.ok(["policy", "allow", "alice", "call", "ticket.ticket"])?;
        admin.ok(["policy", "allow", "default", "observe"])?;
        let told = allow(cluster, ENDLESS)?;
        ensure!(told.contains("all other writes for about 1000 s"), "{told}");
        let term = cluster.status()?[0].term;
        waits(&admin, "call spin-forever")?;

        for id in [leader, follower] {
            let hostctl = cluster.hostctl_directly_at(id)?;
            let slow = slow_command(&hostctl)?;
            ensure!(
                slow["plugin"] == "hostile" && slow["command"] == "spin-forever",
                "{slow}"
            );
            ensure!(
                slow["seconds"].as_f64() >= Some(1.0) && slow["runs"] == 1,
                "{slow}"
            );
            let status = hostctl.ok(["status"])?;
            ensure!(status.matches(NAMED).count() == 3, "{status}");

            for words in ["call ticket", "call due x"] {
                let told = waits(&hostctl, words)?;
                ensure!(told.contains(NAMED) && !told.contains("majority"), "{told}");
            }
            let told = waits(&hostctl, "--identity alice call ticket")?;
            ensure!(
                told.contains("a slow command holds up all writes"),
                "{told}"
            );
            ensure!(
                !told.contains("hostile") && !told.contains("spin"),
                "{told}"
            );

            let address = cluster.address(id)?;
            for probe in ["/livez", "/readyz"] {
                ensure!(get(&address, probe)?.status == 200, "{probe}");
            }
            let metrics = get(&address, "/metrics")?.text();
            let sample =
                r#"hostd_slow_command_seconds_total{plugin="hostile",command="spin-forever"} "#;
            let seconds = metrics.lines().find_map(|line| line.strip_prefix(sample));
            ensure!(seconds.context("the metric")?.parse::<f64>()? >= 1.0);
            ensure!(cluster.node(id)?.log_since_start().contains(NAMED));
        }
        let rows = cluster.status()?;
        ensure!(rows.iter().all(|row| row.term == term), "{rows:?}");

        // Without a majority, that is the reason.
        for id in cluster.ids().into_iter().filter(|id| *id != leader) {
            cluster.node(id)?.kill()?;
        }
        let address = cluster.address(leader)?;
        wait_for("the majority is lost", WAIT_TIMEOUT, || {
            get(&address, "/readyz").is_ok_and(|answer| answer.status == 503)
        })?;
        let told = waits(&cluster.hostctl_directly_at(leader)?, "call ticket")?;
        ensure!(told.contains("majority") && !told.contains(NAMED), "{told}");
        Ok(())
    });
}

#[test]
fn a_slow_timer_is_named_without_its_id() {
    story_with(&["hostile"], 1, |cluster| {
        allow(cluster, ENDLESS)?;
        cluster.hostctl().call(&["timer", "forever-of-ada", "50"])?;
        let slow = slow_command(&cluster.hostctl())?;
        ensure!(slow["command"] == "timer:*", "{slow}");
        Ok(())
    });
}

#[test]
fn many_moderately_slow_commands_are_named_and_the_log_says_when_they_end() {
    story_with(&["hostile"], 1, |cluster| {
        // Each takes a fraction of a second. They come until the node has named them.
        allow(cluster, "fuel_per_command=1G")?;
        let mut pipeline = dial(&cluster.address(1)?)?;
        let mut replies = BufReader::new(pipeline.try_clone()?).lines();
        let node = cluster.node(1)?;
        wait_for("the log names the command", WAIT_TIMEOUT, || {
            let calls = "spin-forever\r\n".repeat(8);
            pipeline.write_all(calls.as_bytes()).unwrap();
            replies.by_ref().take(8).for_each(drop);
            node.log_since_start()
                .contains("`spin-forever` of the plugin hostile")
        })?;
        let end = wait_for_value("the log has the end", WAIT_TIMEOUT, || {
            let log = node.log_since_start();
            log.lines()
                .find(|line| line.contains("writes go on, after `spin-forever`"))
                .map(str::to_owned)
        })?;
        ensure!(end.contains(" runs"), "{end}");
        cluster.wait_voters(1)?;
        Ok(())
    });
}

#[test]
fn an_installation_says_how_long_declared_fuel_can_hold_up_writes() {
    story_with(&["ticket"], 1, |cluster| {
        let file = target_directory()
            .join("plugins/kv.wasm")
            .display()
            .to_string();
        let told = cluster
            .hostctl()
            .timeout("2m")
            .run(["plugin", "install", &file])?;
        let price = "kv declares fuel_per_command=4000000000, so a write can hold up all other writes for about 4 s";
        ensure!(told.stderr.contains(price), "{told:?}");
        Ok(())
    });
}
