//! An operator finds timers that have failed, and retries or drops them, and cancels jobs.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT, wait_for};
use serde_json::json;

use crate::live_plugins::show;
use crate::support::http::{ask, get};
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

#[test]
fn a_backoff_is_shown_until_a_retry_of_the_repaired_plugin() {
    story_with(&["hostile"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let ids: Vec<_> = (0..12).map(|id| format!("forever-{id}")).collect();
        for id in &ids {
            hostctl.call(&["hostile.timer", id, "0"])?;
        }
        wait_for("the backoff is shown", WAIT_TIMEOUT, || {
            let status = hostctl.ok(["status"]).unwrap_or_default();
            let pending = hostctl.json(&["timer", "list", "--pending"]);
            status.contains("the plugin hostile backs off: timer:* keeps failing")
                && pending.is_ok_and(|timers| timers[0]["backoff_until"].is_string())
        })?;
        for id in &ids {
            hostctl.call(&["hostile.cancel", id])?;
        }
        hostctl.ok(["timer", "retry", "hostile", "--all"])?;
        ensure!(!hostctl.ok(["status"])?.contains("backs off"));
        Ok(())
    });
}

#[test]
fn jobs_are_shown_by_their_keys_and_cancelled() {
    story_with(&["tables"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        for year in 2101..=2104 {
            hostctl.call(&["lapse", &format!("{year}-01-01T09:00:00Z")])?;
        }
        let name = "job:free:2101-01-01T09:00:00Z";
        let table = hostctl.ok(["timer", "list", "--pending"])?;
        ensure!(
            table.contains(name) && table.contains(" 0  2101-01-01 "),
            "{table}"
        );
        let pending = hostctl.json(&["timer", "list", "--pending"])?;
        let job = json!({"name": "free", "key": "2101-01-01T09:00:00Z", "steps": 0, "state": "2101-01-01", "state_bytes": 4});
        ensure!(pending[0]["job"] == job, "{pending}");
        let address = cluster.address(1)?;
        ensure!(get(&address, "/v1/timers/pending")?.json()?["timers"] == pending);

        let plugin = pending[0]["plugin"].as_str().unwrap_or_default();
        let cancel = |job| hostctl.run(["timer", "cancel", plugin, job]);
        ensure!(cancel(name)?.stdout.trim() == "cancelled 1 job");
        ensure!(cancel(name)?.stderr.starts_with("not_found: "));
        ensure!(cancel("hold/17")?.stderr.contains("is no job"));
        let body = json!({"ids": [pending[1]["id"]]}).to_string();
        let answer = ask(
            &address,
            "POST",
            &format!("/v1/timers/{plugin}/cancel"),
            &[],
            body.as_bytes(),
        )?
        .json()?;
        ensure!(answer["timers"] == 1, "{answer}");
        ensure!(cancel("job:free:*")?.stdout.trim() == "cancelled 2 jobs");
        ensure!(hostctl.json(&["timer", "list", "--pending"])? == json!([]));
        Ok(())
    });
}
