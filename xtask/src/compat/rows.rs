//! Rows that a release writes, and that today's nodes must have after an upgrade.

use anyhow::{Result, ensure};
use cluster_tests::Cluster;
use cluster_tests::resp::{Resp, command};

/// Together they have 40 MiB: more than a log keeps.
const BATCHES: usize = 80;
const BATCH_ROWS: usize = 128;

fn keys(batch: usize) -> impl Iterator<Item = String> {
    (0..BATCH_ROWS).map(move |row| format!("row:{row}:{batch}"))
}

fn value(key: &str) -> String {
    blake3::hash(key.as_bytes()).to_hex().repeat(64)
}

/// Writes them between two checkpoints, so that the log before them is purged.
pub(super) fn write(cluster: &Cluster) -> Result<()> {
    cluster.compare_digests()?;
    let mut leader = Resp::to(cluster, cluster.wait_leader()?)?;
    for batch in 0..BATCHES {
        let mut words = vec!["MSET".to_owned()];
        words.extend(keys(batch).flat_map(|key| [key.clone(), value(&key)]));
        leader.send(command(&words))?;
        let answer = leader.answer()?;
        ensure!(answer == "+OK", "MSET replies {answer}");
    }
    cluster.compare_digests().map(drop)
}

/// Reads all of them at each node.
pub(super) fn check(cluster: &Cluster) -> Result<()> {
    for id in cluster.ids() {
        let mut node = Resp::to(cluster, id)?;
        for batch in 0..BATCHES {
            let pipeline = keys(batch).flat_map(|key| command(&["GET", key.as_str()]));
            node.send(pipeline.collect::<Vec<u8>>())?;
            for key in keys(batch) {
                let is_intact = node.reply()?.bytes() == value(&key).as_bytes();
                ensure!(is_intact, "node {id} does not return the value of {key}");
            }
        }
    }
    Ok(())
}
