//! Makes a node's state differ from the log, as if the node had computed something else.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT};
use hostd_machine::{Engine, Input, Machine, Position};
use hostd_protocol::{Batch, Command, Entry};

use super::Resp;

/// Stops a node, and lets the others write some entries to `k`. Then adds a command to the node's state that the log
/// does not have, and starts the node again.
pub(crate) fn make_wrong(cluster: &mut Cluster, id: u64, command: Command) -> Result<()> {
    let node = cluster.node(id)?;
    node.stop(WAIT_TIMEOUT)?;
    let directory = node.launch.directory();
    // The node counts these entries as applied, and never sees them. The first two are replaced by its own ones, so
    // they must change nothing.
    let leader = cluster.wait_leader()?;
    let mut client = Resp::to(cluster, leader)?;
    for _ in 0..2 {
        ensure!(client.ask(&["del", "nothing"])? == ":0");
    }
    for round in 0..8 {
        cluster
            .hostctl()
            .call(&["set", "k", &format!("v{round}")])?;
    }
    let rows = cluster.status()?;
    let term = rows.iter().map(|row| row.term).max().context("rows")?;
    diverge(&directory, term, command)?;
    cluster.restart(id)
}

/// A command that gives a key another value.
pub(crate) fn set(key: &str, value: &str) -> Command {
    Command::Call {
        principal: "nobody".into(),
        plugin: Some("kv".into()),
        command: "set".into(),
        arguments: [key, value]
            .map(|word| word.as_bytes().to_vec().into())
            .to_vec(),
        once: None,
    }
}

/// Adds a command to a stopped node's state that the cluster's log does not have, as if its machine had computed
/// something else.
fn diverge(directory: &Path, term: u64, command: Command) -> Result<()> {
    let state = hostd_replica::open_database(&directory.join("state.redb"), true, 1 << 20)?;
    let engine =
        Engine::new(hostd_machine::FEATURES)?.keep_compiled(directory.with_file_name("compiled"));
    let mut machine = Machine::open(Arc::new(engine), state)?;
    let next = machine.position().context("it has a state")?.index + 1;
    let batch = Entry::Batch(Batch {
        time: 0,
        seed: [0; 16],
        commands: vec![command],
    });
    let checkpoint = Entry::Checkpoint {
        time: 0,
        previous: None,
    };
    for (index, entry) in (next..).zip([batch, checkpoint]) {
        let applied = machine.apply(Position { term, index }, Input::Entry(entry))?;
        if let Some(flush) = applied.flush {
            machine.flushed(flush.run()?);
        }
    }
    Ok(())
}
