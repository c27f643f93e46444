//! `--recover`: a node with damaged, wrong or lost data is repaired by a restart with this flag, while the others serve.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Row, WAIT_TIMEOUT};
use hostd_protocol::Command;

use crate::support::http::get;
use crate::support::{Load, make_wrong, reason, set, story};

/// The directory to which a node's old data was moved.
fn aside(cluster: &mut Cluster, id: u64, number: u32) -> Result<PathBuf> {
    let directory = cluster.node(id)?.launch.directory();
    Ok(directory.with_extension(format!("set-aside-{number}")))
}

fn start_with_recover(cluster: &mut Cluster, id: u64) -> Result<String> {
    let node = cluster.node(id)?;
    node.launch.flags = vec!["--recover".into()];
    node.spawn()?;
    node.wait_ready(WAIT_TIMEOUT)?;
    Ok(node.log_since_start())
}

/// Restarts a node with `--recover`. Checks that it becomes a healthy voter with the same state as the others. Its old
/// data must still exist, and the log must name the directory.
fn recover(cluster: &mut Cluster, id: u64) -> Result<()> {
    let log = start_with_recover(cluster, id)?;
    let aside = aside(cluster, id, 1)?;
    ensure!(aside.join("log").with_extension("redb").exists());
    ensure!(
        log.contains(&aside.display().to_string()) && log.contains("may be deleted"),
        "it does not say where its old data is: {log}"
    );
    cluster.wait_voters(3)?;
    cluster.compare_digests()?;
    // It does not need the flag any more, and keeps its number.
    let node = cluster.node(id)?;
    node.launch.flags.clear();
    node.stop(WAIT_TIMEOUT)?;
    cluster.restart(id)?;
    cluster.wait_voters(3)?;
    Ok(())
}

fn ruin(path: &Path) -> Result<()> {
    let mut bytes = std::fs::read(path)?;
    bytes[..64].fill(0);
    Ok(std::fs::write(path, bytes)?)
}

fn ensure_refused_without_the_flag(cluster: &mut Cluster, id: u64) -> Result<()> {
    let node = cluster.node(id)?;
    node.spawn()?;
    let code = node.wait_exit(WAIT_TIMEOUT)?;
    let log = node.log_since_start();
    ensure!(code == Some(1), "it ended with {code:?}: {log}");
    let why = reason(&log);
    ensure!(why.contains("with --recover"), "it says: {why}");
    Ok(())
}

fn damaged_and_recovered(id: u64, file: &'static str) {
    story(3, move |cluster| {
        let load = Load::start(cluster)?;
        load.wait_for_more(100)?;
        cluster.fill_log()?;
        let node = cluster.node(id)?;
        node.kill()?;
        ruin(&node.launch.directory().join(file))?;
        ensure_refused_without_the_flag(cluster, id)?;
        load.wait_for_more(100)?;
        recover(cluster, id)?;
        load.wait_for_more(100)?;
        let record = load.stop()?;
        record.check(cluster)
    });
}

#[test]
fn a_node_with_a_damaged_log_recovers_under_load() {
    damaged_and_recovered(2, "log.redb");
}

#[test]
fn the_first_node_with_a_damaged_state_knows_the_other_members() {
    // This node was never started with `--join`.
    damaged_and_recovered(1, "state.redb");
}

#[test]
fn a_node_that_lost_its_disk_recovers() {
    story(3, |cluster| {
        cluster.hostctl().call(&["set", "k", "v"])?;
        let node = cluster.node(3)?;
        node.kill()?;
        std::fs::remove_dir_all(node.launch.directory())?;
        start_with_recover(cluster, 3)?;
        cluster.wait_voters(3)?;
        cluster.compare_digests()?;
        Ok(())
    });
}

#[test]
fn a_removed_node_can_return() {
    story(3, |cluster| {
        cluster.hostctl().ok(["member", "remove", "3"])?;
        cluster.wait_voters(2)?;
        cluster.node(3)?.stop(WAIT_TIMEOUT)?;
        recover(cluster, 3)
    });
}

#[test]
fn good_data_is_not_replaced() {
    story(3, |cluster| {
        cluster.hostctl().call(&["set", "k", "v"])?;
        for id in cluster.ids() {
            cluster.node(id)?.stop(WAIT_TIMEOUT)?;
            let log = start_with_recover(cluster, id)?;
            ensure!(log.contains("nothing is set aside"), "{log}");
            ensure!(!aside(cluster, id, 1)?.exists());
            cluster.wait_voters(3)?;
        }
        ensure!(cluster.hostctl().call(&["get", "k"])? == "v");
        Ok(())
    });
}

#[test]
fn the_only_voter_keeps_its_data() {
    story(1, |cluster| {
        cluster.hostctl().call(&["set", "k", "v"])?;
        cluster.fill_log()?;
        let node = cluster.node(1)?;
        node.stop(WAIT_TIMEOUT)?;
        let state = node.launch.directory().join("state.redb");
        let whole = std::fs::read(&state)?;
        ruin(&state)?;
        let node = cluster.node(1)?;
        node.launch.flags = vec!["--recover".into()];
        node.spawn()?;
        let code = node.wait_exit(WAIT_TIMEOUT)?;
        let log = node.log_since_start();
        ensure!(code == Some(1), "it ended with {code:?}: {log}");
        ensure!(reason(&log).contains("only voter"), "{log}");
        ensure!(!aside(cluster, 1, 1)?.exists());
        std::fs::write(&state, &whole)?;
        cluster.restart(1)?;
        ensure!(cluster.hostctl().call(&["get", "k"])? == "v");
        Ok(())
    });
}

#[test]
fn a_wrong_node_of_an_idle_cluster_stops_serving_at_the_first_checkpoint() {
    story(3, |cluster| {
        cluster.hostctl().call(&["set", "price", "right"])?;
        cluster.compare_digests()?;
        let wrong = cluster.follower()?;
        make_wrong(cluster, wrong, set("price", "wrong"))?;
        cluster.wait_voters(3)?;
        cluster.make_checkpoint()?;
        let leader = cluster.wait_leader()?;
        let rows = cluster.status()?;
        let first = rows
            .iter()
            .find(|row| row.id == leader)
            .map(|row| row.checkpoint);
        let rows = cluster.wait_status("the node is quarantined", |rows| {
            let is_right = |row: &Row| (row.health == "quarantined") == (row.id == wrong);
            rows.iter().all(is_right)
        })?;
        ensure!(
            rows.iter().all(|row| Some(row.checkpoint) == first),
            "{rows:?}"
        );
        let read = get(&cluster.address(wrong)?, "/v1/call/kv/get?arg=price")?;
        ensure!(read.text().contains("--recover"), "{}", read.text());
        Ok(())
    });
}

#[test]
fn a_node_whose_state_is_wrong_is_found_and_recovers_under_load() {
    story(3, |cluster| {
        cluster.hostctl().call(&["set", "k", "v"])?;
        cluster.compare_digests()?;
        let wrong = cluster.follower()?;
        let command = Command::OpenSession {
            principal: "nobody".into(),
        };
        make_wrong(cluster, wrong, command)?;

        let load = Load::start(cluster)?;
        let found = |id| {
            move |rows: &[Row]| {
                rows.iter()
                    .any(|row| row.id == id && row.health == "quarantined" && row.reachable)
            }
        };
        load.wait_for_more(100)?;
        cluster.make_checkpoint()?;
        cluster.wait_status("the node is quarantined", found(wrong))?;
        load.wait_for_more(100)?;
        let rows = cluster.status()?;
        let others = rows.iter().filter(|row| row.id != wrong);
        ensure!(others.clone().count() == 2);
        ensure!(others.clone().all(|row| row.health == "ok"), "{rows:?}");
        // If a client asks this node, another one answers.
        let answer = cluster.hostctl_directly_at(wrong)?.call(&["get", "k"])?;
        ensure!(answer == "v7", "it says {answer}");

        cluster.node(wrong)?.stop(WAIT_TIMEOUT)?;
        recover(cluster, wrong)?;
        load.wait_for_more(100)?;
        let record = load.stop()?;
        record.check(cluster)
    });
}
