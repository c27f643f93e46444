//! A node that cannot open a file does not blame a plugin for that.

use std::process::Command;

use anyhow::{Context as _, ensure};
use cluster_tests::{Tool, WAIT_TIMEOUT, has};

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
        let installed = leader
            .timeout("1m")
            .run(["plugin", "install", &file.to_string_lossy()])?;
        let node = cluster.node(id)?;
        let code = node
            .wait_exit(WAIT_TIMEOUT)
            .with_context(|| format!("{installed:?}"))?;
        let log = node.log_since_start();
        ensure!(
            code != Some(0)
                && log.contains("Too many open files")
                && !log.contains("a plugin was refused"),
            "it ended with {code:?}:\n{log}"
        );

        cluster.restart(id)?;
        cluster
            .hostctl_directly_at(id)?
            .call(&["fill", "a", "0", "1"])?;
        cluster.compare_digests().map(drop)
    });
}
