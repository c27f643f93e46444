//! Upgrades hostd node by node. The present version without its newer rules is used as the old version.

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, Launch, WAIT_TIMEOUT};
use hostd_protocol::cluster_version::{VERSION_LATEST, VERSION_OLDEST_SERVED};
use serde_json::Value;

use crate::support::{Load, reason, story};

/// The rules in force, as each node that answers has them.
fn rules(cluster: &Cluster) -> Result<Vec<u64>> {
    let status: Value = cluster.hostctl().json(&["status"])?;
    let rows = status.as_array().context("no rows")?;
    Ok(rows
        .iter()
        .filter_map(|row| row["engine"]["rules"].as_u64())
        .collect())
}

fn as_old(launch: &mut Launch) {
    launch.flags = vec![format!("--rules-max={}", VERSION_LATEST - 1)];
}

#[test]
fn a_node_refuses_to_stay_at_a_cluster_version_that_it_does_not_serve() {
    story(0, |cluster| {
        let mut launch = cluster.launch(1)?;
        launch.flags = vec![format!("--rules-max={}", VERSION_OLDEST_SERVED - 1)];
        let node = cluster.spawn(launch)?;
        let code = node.wait_exit(WAIT_TIMEOUT)?;
        let log = node.log_since_start();
        let advice = format!("give {VERSION_OLDEST_SERVED} or more");
        ensure!(code == Some(2) && log.contains(&advice), "{code:?}: {log}");
        Ok(())
    });
}

#[test]
fn a_cluster_is_upgraded_node_by_node_and_then_follows_newer_cluster_versions() {
    story(0, |cluster| {
        let [old, new] = [VERSION_LATEST - 1, VERSION_LATEST].map(u64::from);
        for id in 1..=3 {
            let mut launch = cluster.launch(id)?;
            launch.join = cluster.addresses();
            as_old(&mut launch);
            cluster.start(launch)?;
        }
        cluster.wait_voters(3)?;
        let load = Load::start(cluster)?;
        load.wait_for_more(100)?;
        // Until the version rises, a node can go back.
        for flags in [Vec::new(), cluster.node(1)?.launch.flags.clone()] {
            cluster.node(1)?.stop(WAIT_TIMEOUT)?;
            cluster.node(1)?.launch.flags = flags;
            cluster.restart(1)?;
            cluster.wait_voters(3)?;
            load.wait_for_more(100)?;
        }
        for id in 1..=3 {
            ensure!(rules(cluster)? == [old; 3], "{:?}", rules(cluster)?);
            cluster.node(id)?.stop(WAIT_TIMEOUT)?;
            load.wait_for_more(100)?;
            cluster.node(id)?.launch.flags.clear();
            cluster.restart(id)?;
            cluster.wait_voters(3)?;
            load.wait_for_more(100)?;
            if id < 3 {
                let told = cluster.hostctl().ok(["status"])?;
                let says = format!("the cluster version is {old}; it rises to {new}");
                ensure!(told.contains(&says), "{told}");
            }
        }
        let patience = std::time::Instant::now();
        while rules(cluster)? != [new; 3] {
            ensure!(patience.elapsed() < WAIT_TIMEOUT, "{:?}", rules(cluster)?);
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        load.wait_for_more(100)?;

        // A node cannot go back to the old version. Its error says why, and nothing is lost.
        cluster.node(2)?.stop(WAIT_TIMEOUT)?;
        as_old(&mut cluster.node(2)?.launch);
        let node = cluster.node(2)?;
        node.spawn()?;
        let code = node.wait_exit(WAIT_TIMEOUT)?;
        let log = node.log_since_start();
        let why = reason(&log);
        ensure!(
            code == Some(1)
                && why.contains(&format!("cluster version {new}"))
                && why.contains("Start the hostd"),
            "it ended with {code:?} and says: {why}"
        );
        cluster.node(2)?.launch.flags.clear();
        cluster.restart(2)?;
        cluster.wait_voters(3)?;
        load.wait_for_more(100)?;
        let record = load.stop()?;
        record.check(cluster)
    });
}
