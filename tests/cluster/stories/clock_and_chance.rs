//! The time and the random numbers that a command gets are the same on every node, and after a replay.

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Artifacts, Clocks, Cluster, WAIT_TIMEOUT, wait_for_value};

use crate::support::{Resp, story};

/// The fixture that returns both.
const PLUGIN: &str = "chance";

const HOUR_MS: i64 = 3_600_000;

fn install(cluster: &Cluster) -> Result<()> {
    let file = Artifacts::locate()?.plugin(PLUGIN)?;
    let hostctl = cluster.hostctl();
    hostctl.ok(["plugin", "install", &file.to_string_lossy()])?;
    Ok(())
}

/// The times of so many writes through one node. After a failover, the node may need some time to answer.
fn stamps(client: &mut Resp, count: usize) -> Result<Vec<i64>> {
    let mut stamps = Vec::new();
    while stamps.len() < count {
        let stamp = wait_for_value("a write is answered", WAIT_TIMEOUT, || {
            let answer = client.ask(&["stamp"]).ok()?;
            answer.strip_prefix(':')?.parse().ok()
        })?;
        stamps.push(stamp);
    }
    Ok(stamps)
}

#[test]
fn replicated_clock() {
    // The simulator and the nemesis set clocks too. This test is about a difference of an hour, and checks the time of
    // each write.
    let directory = tempfile::tempdir().expect("there is room");
    let Some(clocks) = Clocks::or_skip(directory.path()) else {
        return;
    };
    story(0, |cluster| {
        for id in 1..=3 {
            let mut launch = cluster.launch_joining(id)?;
            launch.through = clocks.through(id)?;
            cluster.start(launch)?;
        }
        cluster.wait_voters(3)?;
        install(cluster)?;
        let leader = cluster.wait_leader()?;
        let mut client = Resp::to(cluster, cluster.follower()?)?;
        let mut all = stamps(&mut client, 250)?;
        // Sets the leader's clock back, and later that of each new leader.
        clocks.set(leader, -HOUR_MS)?;
        all.extend(stamps(&mut client, 250)?);
        for id in cluster.ids() {
            clocks.set(id, -HOUR_MS)?;
        }
        cluster.node(leader)?.kill()?;
        all.extend(stamps(&mut client, 500)?);
        cluster.restart(leader)?;
        all.extend(stamps(&mut client, 250)?);
        for pair in all.windows(2) {
            ensure!(pair[0] < pair[1], "{} comes before {}", pair[0], pair[1]);
        }
        Ok(())
    });
}

#[test]
fn replicated_random_numbers() {
    story(3, |cluster| {
        install(cluster)?;
        let mut client = Resp::to(cluster, cluster.follower()?)?;
        for _ in 0..20 {
            let answer = client.ask(&["draw", "10"])?;
            ensure!(answer == "nil" || answer == "+OK", "{answer}");
        }
        let first = drawn(cluster)?;
        let mut different = first.clone();
        different.sort_unstable();
        different.dedup();
        ensure!(different.len() == 200, "{} of 200 differ", different.len());

        // The commands since the last checkpoint are applied again, and must get the same numbers.
        for id in cluster.ids() {
            cluster.node(id)?.kill()?;
        }
        for id in cluster.ids() {
            cluster.node(id)?.spawn()?;
        }
        cluster.wait_voters(3)?;
        ensure!(drawn(cluster)? == first, "a restart changed what was drawn");
        Resp::to(cluster, cluster.follower()?)?.ask(&["draw", "1"])?;
        ensure!(
            drawn(cluster)?.len() == 201,
            "a node draws no more after its restart"
        );
        Ok(())
    });
}

/// The numbers in the state of each node, once all nodes have the same state.
fn drawn(cluster: &Cluster) -> Result<Vec<String>> {
    let all = cluster.hostctl().json(&["call", "drawn"])?;
    let all: Vec<String> = serde_json::from_value(all)?;
    for id in cluster.ids() {
        let hostctl = cluster.hostctl_directly_at(id)?;
        let own = wait_for_value("a node has applied everything", WAIT_TIMEOUT, || {
            let own = hostctl.json(&["call", "--read", "stale", "drawn"]).ok()?;
            let own: Vec<String> = serde_json::from_value(own).ok()?;
            (own.len() == all.len()).then_some(own)
        })
        .with_context(|| format!("node {id}"))?;
        ensure!(own == all, "node {id} drew something else");
    }
    Ok(all)
}
