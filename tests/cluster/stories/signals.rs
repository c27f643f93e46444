//! Signals that reach a node while it starts.

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Command;

use anyhow::{Result, anyhow, ensure};
use cluster_tests::{Cluster, Signal, WAIT_TIMEOUT, wait_for};

use crate::support::story_with;

/// Starts a node with a named pipe as the file of `flag`, and waits until it reads from that. Its start is blocked until
/// the returned end of the pipe is closed.
fn start_blocked(cluster: &mut Cluster, flag: &str) -> Result<File> {
    let pipe = cluster.directory().join(format!("{flag}.pipe"));
    ensure!(Command::new("mkfifo").arg(&pipe).status()?.success());
    let mut launch = cluster.launch(1)?;
    launch.flags = vec![format!("--{flag}"), pipe.display().to_string()];
    cluster.spawn(launch)?;
    let opening = std::thread::spawn(move || File::options().write(true).open(pipe));
    wait_for("the node opens the pipe", WAIT_TIMEOUT, || {
        opening.is_finished()
    })?;
    Ok(opening.join().map_err(|_| anyhow!("it panicked"))??)
}

#[test]
fn sighup_during_the_start_does_not_end_a_node_and_is_not_lost() {
    story_with(&[], 0, |cluster| {
        let pipe = start_blocked(cluster, "config")?;
        let node = cluster.node(1)?;
        node.signal(Signal::Hup)?;
        drop(pipe);
        node.wait_ready(WAIT_TIMEOUT)?;
        node.stop(WAIT_TIMEOUT)?;

        let plugin = fs::read(cluster.artifacts.plugin("ticket")?)?;
        let mut pipe = start_blocked(cluster, "plugin")?;
        let node = cluster.node(1)?;
        node.signal(Signal::Hup)?;
        pipe.write_all(&plugin)?;
        drop(pipe);
        node.wait_ready(WAIT_TIMEOUT)?;
        wait_for("the node reloads", WAIT_TIMEOUT, || {
            node.log_since_start().contains("certificates read again")
        })?;
        Ok(())
    });
}

#[test]
fn sigterm_and_sigint_end_a_blocked_start_with_exit_code_0() {
    story_with(&[], 0, |cluster| {
        for (flag, signal) in [("config", Signal::Int), ("plugin", Signal::Term)] {
            let _pipe = start_blocked(cluster, flag)?;
            let node = cluster.node(1)?;
            node.signal(signal)?;
            let code = node.wait_exit(WAIT_TIMEOUT)?;
            ensure!(code == Some(0), "--{flag}: it ended with {code:?}");
        }
        Ok(())
    });
}
