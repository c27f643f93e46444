//! An operator finds timers that have failed, and retries or drops them.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT, wait_for};

use crate::live_plugins::show;
use crate::support::http::get;
use crate::support::story_with;

fn wait_until_failed(cluster: &Cluster, count: usize) -> Result<()> {
    wait_for("the timers have failed", WAIT_TIMEOUT, || {
        let listed = cluster.hostctl().json(&["timer", "list"]);
        listed.is_ok_and(|timers| timers.as_array().is_some_and(|all| all.len() == count))
    })?;
    Ok(())
}

#[test]
fn failed_timers_are_shown_retried_and_dropped() {
    story_with(&["hostile"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        for id in ["gated-seat 7", "panic"] {
            hostctl.call(&["hostile.timer", id, "0"])?;
        }
        wait_until_failed(cluster, 2)?;

        let status = hostctl.ok(["status"])?;
        let warning = "2 failed timers; see `hostctl timer list hostile`";
        ensure!(status.contains(warning), "{status}");
        ensure!(show(cluster, "hostile")?["failed_timers"] == 2);
        let metrics = get(&cluster.address(1)?, "/metrics")?;
        let sample = "hostd_plugin_failed_timers{plugin=\"hostile\"} 2";
        ensure!(metrics.text().contains(sample));
        let table = hostctl.ok(["timer", "list", "hostile"])?;
        ensure!(table.contains("gated-seat%207"), "{table}");
        ensure!(table.contains("trapped: the plugin panicked"), "{table}");
        let first = hostctl.json(&["timer", "list", "--limit", "1"])?;
        ensure!(
            first[0]["code"] == "CLOSED" && first[1].is_null(),
            "{first}"
        );

        hostctl.call(&["hostile.put", "gated-seat 7", "open"])?;
        hostctl.ok(["timer", "retry", "hostile", "gated-seat%207"])?;
        wait_for("the handler has run", WAIT_TIMEOUT, || {
            let value = hostctl.call(&["hostile.get", "gated-seat 7"]);
            value.is_ok_and(|value| value.contains("open!"))
        })?;
        for name in ["gated-seat%207", "job:none"] {
            let refused = hostctl.run(["timer", "retry", "hostile", name])?;
            ensure!(
                refused.stderr.starts_with("not_found: "),
                "{}",
                refused.stderr
            );
        }

        let dropped = hostctl.ok(["timer", "drop", "hostile", "--all"])?;
        ensure!(dropped.trim() == "dropped 1 failed timer", "{dropped}");
        ensure!(!hostctl.ok(["status"])?.contains("failed timer"));
        Ok(())
    });
}
