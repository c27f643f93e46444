//! A bug in hostd stops all nodes at one entry, and an operator gets past it with `hostd recover-entry`.
//!
//! Only builds for tests have the bug. The variables `PLANTED_PANIC` and `PLANTED_ABORT` switch it on.

use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, HostctlOutput, WAIT_TIMEOUT, wait_for};

use crate::support::story_with;

const PANIC: &str = "PLANTED_PANIC=poison";
const ABORT: &str = "PLANTED_ABORT=poison";

#[track_caller]
fn says(output: &str, parts: &[&str]) {
    for part in parts {
        assert!(output.contains(part), "{part:?} is not in:\n{output}");
    }
}

/// Starts nodes that have the bug.
fn start(cluster: &mut Cluster, size: u64, bug: &str, flags: &[&str]) -> Result<()> {
    for id in 1..=size {
        let mut launch = cluster.launch_joining(id)?;
        launch.through = vec!["env".into(), bug.into()];
        launch.flags = flags.iter().map(ToString::to_string).collect();
        cluster.start(launch)?;
    }
    cluster.wait_voters(usize::try_from(size)?).map(drop)
}

/// Runs `hostd recover-entry` with the same bug as the node.
fn recover_entry(cluster: &mut Cluster, id: u64, flags: &[&str]) -> Result<HostctlOutput> {
    let mut command = Command::new("env");
    command.arg(&cluster.node(id)?.launch.through[1]);
    command.arg(&cluster.artifacts.hostd);
    command.args(["recover-entry", "--node-id", &id.to_string()]);
    command.arg("--data").arg(cluster.data()).args(flags);
    let output = command.stdin(Stdio::null()).output()?;
    Ok(HostctlOutput {
        command: format!("{command:?}"),
        code: output.status.code(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    })
}

fn refused(cluster: &mut Cluster, id: u64, flags: &[&str], why: &str) -> Result<()> {
    let output = recover_entry(cluster, id, flags)?;
    ensure!(output.code == Some(1), "{}", output.stdout);
    says(&output.stderr, &[why]);
    Ok(())
}

/// Starts a node that has ended, and returns its exit code and log once it has ended again.
fn fail_again(cluster: &mut Cluster, id: u64) -> Result<(Option<i32>, String)> {
    let node = cluster.node(id)?;
    node.spawn()?;
    Ok((node.wait_exit(WAIT_TIMEOUT)?, node.log_since_start()))
}

/// The revision that the advice of `hostd recover-entry` names.
fn revision_in(advice: &str) -> Result<String> {
    let (_, rest) = advice
        .split_once("--skip ")
        .with_context(|| advice.to_owned())?;
    Ok(rest.split_whitespace().next().unwrap_or_default().into())
}

#[test]
fn call_that_panics_on_all_nodes_is_named_and_skipped() {
    story_with(&["hostile"], 0, |cluster| {
        let archive = cluster.directory().join("archive").display().to_string();
        start(cluster, 3, PANIC, &["--backup-to", &archive])?;
        cluster.hostctl().call(&["hostile.put", "before", "kept"])?;
        refused(cluster, 1, &[], "in use by another hostd")?;
        let leader = cluster.wait_leader()?;
        let lagging = cluster.follower()?;
        let other = 6 - leader - lagging;
        cluster.node(lagging)?.kill()?;
        let bad = ["call", "--key", "once", "hostile.put", "k", "poison"];
        ensure!(cluster.hostctl_at(leader)?.timeout("1s").run(bad)?.code != Some(0));
        ensure!(cluster.node(leader)?.wait_exit(WAIT_TIMEOUT)? == Some(1));
        cluster.node(other)?.kill()?;

        let advice = recover_entry(cluster, leader, &[])?.ok()?;
        let revision = revision_in(&advice)?;
        let named = format!("command {revision} (call hostile.put by ");
        says(&cluster.node(leader)?.log_since_start(), &[&named]);
        let snapshot = cluster.directory().join("before").display().to_string();
        recover_entry(cluster, leader, &["--snapshot", &snapshot])?.ok()?;

        let never = format!("{snapshot}-0");
        let too_early = ["--snapshot", &never, "--before", "0-0"];
        refused(cluster, leader, &too_early, "before")?;
        ensure!(!std::path::Path::new(&never).exists());

        let skip = ["--skip", &revision, "--yes"];
        refused(
            cluster,
            leader,
            &["--skip", "2-0", "--yes"],
            "does not fail",
        )?;
        refused(cluster, lagging, &skip, "does not reach")?;
        for id in [leader, other] {
            recover_entry(cluster, id, &skip)?.ok()?;
            let aside = cluster.data().join(format!("node-{id}.set-aside-1"));
            ensure!(aside.join("log.journal").exists());
        }
        refused(cluster, leader, &skip, "skipped it already")?;
        for id in 1..=3 {
            cluster.node(id)?.spawn()?;
        }
        for id in 1..=3 {
            cluster.node(id)?.wait_ready(WAIT_TIMEOUT)?;
        }
        says(
            &cluster.hostctl().run(bad)?.stderr,
            &["an operator has skipped"],
        );
        says(
            &cluster.hostctl().call(&["hostile.get", "before"])?,
            &["kept"],
        );
        let log = cluster.hostctl_at(lagging)?.ok(["log", "show"])?;
        says(&log, &["has skipped command 0 of this entry"]);
        cluster.hostctl().call(&["hostile.put", "after", "new"])?;
        cluster.compare_digests()?;
        cluster.stop()?;

        // The tool has the bug too, so it would panic if the archive had the entry without its skip.
        let through = vec!["env".into(), PANIC.into()];
        let hostctl = cluster.hostctl().through(through);
        hostctl.ok(["backup", "verify", &archive])?;

        let mut restored = Cluster::empty(&[])?;
        let mut launch = restored.launch(1)?;
        launch.flags = vec!["--restore".into(), snapshot];
        restored.start(launch)?;
        says(
            &restored.hostctl().call(&["hostile.get", "before"])?,
            &["kept"],
        );
        restored.stop()
    });
}

#[test]
fn timer_that_panics_is_skipped_and_kept_as_failed() {
    story_with(&["hostile"], 0, |cluster| {
        start(cluster, 1, "PLANTED_PANIC=timer poison", &[])?;
        // Its answer may be lost, because the timer fires at once.
        let hostctl = cluster.hostctl().timeout("1s");
        hostctl.run(["call", "hostile.timer", "poison", "0"])?;
        ensure!(cluster.node(1)?.wait_exit(WAIT_TIMEOUT)? == Some(1));
        let (code, log) = fail_again(cluster, 1)?;
        ensure!(code == Some(1));
        let revision = revision_in(&recover_entry(cluster, 1, &[])?.ok()?)?;
        let named = format!(
            "command {revision} (wake: timers that are due, in timer number 1, of the plugin hostile)"
        );
        says(
            &log,
            &[
                &named,
                "--recover does not help",
                "hostd recover-entry --data",
            ],
        );
        recover_entry(cluster, 1, &["--skip", &revision, "--yes"])?.ok()?;
        cluster.restart(1)?;
        wait_for("the timer has failed", WAIT_TIMEOUT, || {
            let listed = cluster.hostctl().ok(["timer", "list"]);
            listed.is_ok_and(|timers| timers.contains("an operator has skipped"))
        })?;
        cluster
            .hostctl()
            .call(&["hostile.put", "k", "good"])
            .map(drop)
    });
}

#[test]
fn call_that_aborts_the_process_is_named_and_skipped() {
    story_with(&["hostile"], 0, |cluster| {
        start(cluster, 1, ABORT, &[])?;
        let hostctl = cluster.hostctl().timeout("1s");
        ensure!(hostctl.run(["call", "hostile.put", "k", "poison"])?.code != Some(0));
        ensure!(cluster.node(1)?.wait_exit(WAIT_TIMEOUT)?.is_none());
        ensure!(fail_again(cluster, 1)?.0.is_none());
        let (_, log) = fail_again(cluster, 1)?;
        // Without the node's note, the tool must survive the aborts by itself.
        std::fs::remove_file(cluster.data().join("node-1/applying"))?;
        let revision = revision_in(&recover_entry(cluster, 1, &[])?.ok()?)?;
        let named = format!("command {revision} (call hostile.put by ");
        says(&log, &[&named, "hostd recover-entry --data"]);
        recover_entry(cluster, 1, &["--skip", &revision, "--yes"])?.ok()?;
        cluster.restart(1)?;
        cluster
            .hostctl()
            .call(&["hostile.put", "k", "good"])
            .map(drop)
    });
}
