//! A node that cannot open a file keeps a plugin from being activated, and records no refusal of one that is.

use std::process::Command;

use anyhow::{Context as _, ensure};
use cluster_tests::{Signal, Tool, WAIT_TIMEOUT, has};

use crate::live_plugins::fixture;
use crate::support::story_with;

#[test]
fn a_node_that_cannot_make_an_instance_says_why_and_catches_up_after_a_restart() {
    if !has(&[Tool::PRLIMIT]) {
        return;
    }
    story_with(&["ticket"], 3, |cluster| {
        let id = cluster.follower()?;
        let process = cluster.node(id)?.process_id().context("it runs")?;
        let mut limit = Command::new("prlimit");
        limit.args(["--nofile=3:", &format!("--pid={process}")]);
        ensure!(limit.status()?.success());

        let file = fixture("tally")?;
        let leader = cluster.hostctl_directly_at(cluster.wait_leader()?)?;
        let leader = leader.timeout("1m");
        let install = || leader.run(["plugin", "install", &file.to_string_lossy()]);
        let cause = install()?.refused(3, "invalid_argument")?;
        let names_it = cause.contains(&format!("node {id}: "));
        ensure!(names_it && cause.contains("Too many open files"), "{cause}");

        // The others activate it while that node does not answer.
        Signal::Stop.send(process)?;
        let installed = install();
        Signal::Continue.send(process)?;
        installed?.ok()?;
        let node = cluster.node(id)?;
        let (code, log) = (node.wait_exit(WAIT_TIMEOUT)?, node.log_since_start());
        let says_why = |line: &str| {
            line.contains("that the cluster has accepted") && line.contains("Too many open files")
        };
        ensure!(
            code != Some(0) && log.lines().any(says_why) && !log.contains("a plugin was refused"),
            "it ended with {code:?}:\n{log}"
        );

        cluster.restart(id)?;
        cluster
            .hostctl_directly_at(id)?
            .call(&["fill", "a", "0", "1"])?;
        cluster.compare_digests().map(drop)
    });
}
