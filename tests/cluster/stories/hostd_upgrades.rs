//! Upgrades hostd node by node. The present version without its newer rules is used as the old version.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, Launch, WAIT_TIMEOUT};
use serde_json::Value;

use crate::support::{Load, Resp, reason, story};

/// The rules of the old version: the last ones without databases, which today's kv needs.
const OLD_VERSION: u64 = 10;

/// The newest rules that a node knows.
fn newest(cluster: &Cluster) -> Result<u64> {
    let status = cluster.hostctl().json(&["status"])?;
    let honours = status[0]["honours"].as_array().context("no honours")?;
    let rules = honours.iter().filter_map(|one| one["rules"].as_u64());
    rules.max().context("it knows no rules")
}

/// The rules in force, as each node that answers has them.
fn rules(cluster: &Cluster) -> Result<Vec<u64>> {
    let status: Value = cluster.hostctl().json(&["status"])?;
    let rows = status.as_array().context("no rows")?;
    Ok(rows
        .iter()
        .filter_map(|row| row["engine"]["rules"].as_u64())
        .collect())
}

/// The plugin kv of commit af22b3f. Today's needs newer rules.
const OLD_KV: &str = "stories/data/kv-af22b3f.wasm";

fn as_old(launch: &mut Launch, old: u64) {
    launch.flags = vec!["--rules-max".into(), old.to_string()];
    for plugin in &mut launch.plugins {
        if plugin.ends_with("kv.wasm") {
            *plugin = Path::new(env!("CARGO_MANIFEST_DIR")).join(OLD_KV);
        }
    }
}

#[test]
fn a_cluster_is_upgraded_node_by_node_and_then_follows_newer_cluster_versions() {
    story(0, |cluster| {
        // A temporary node shows which rules this hostd knows.
        let launch = cluster.launch(9)?;
        cluster.start(launch)?;
        let (old, new) = (OLD_VERSION, newest(cluster)?);
        cluster.node(9)?.stop(WAIT_TIMEOUT)?;
        cluster.forget(9);

        for id in 1..=3 {
            let mut launch = cluster.launch(id)?;
            launch.join = cluster.addresses();
            as_old(&mut launch, old);
            cluster.start(launch)?;
        }
        cluster.wait_voters(3)?;
        let kv = cluster.artifacts.plugin("kv")?.display().to_string();
        let upgrade = |cluster: &Cluster| {
            cluster
                .hostctl()
                .timeout("2m")
                .run(["plugin", "upgrade", &kv])
        };
        let refused = upgrade(cluster)?;
        ensure!(
            refused.stderr.contains("needs cluster version 11"),
            "{refused:?}"
        );
        let refused = Resp::to(cluster, 1)?.ask(&["SELECT", "1"])?;
        ensure!(refused.contains("have only database 0"), "{refused}");
        let load = Load::start(cluster)?;
        load.wait_for_more(100)?;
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
        let upgraded = upgrade(cluster)?;
        ensure!(upgraded.code == Some(0), "{upgraded:?}");
        ensure!(cluster.hostctl().call(&["kv@1.dbsize"])? == "0");

        // A node cannot go back to the old version. Its error says why, and nothing is lost.
        cluster.node(2)?.stop(WAIT_TIMEOUT)?;
        as_old(&mut cluster.node(2)?.launch, old);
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
