//! The plugin `timeseries` on three nodes.

use std::time::Duration;

use anyhow::ensure;
use cluster_tests::{WAIT_TIMEOUT, wait_for};
use hostd_client::Reply;
use tokio::task::JoinSet;

use crate::support::{connect, runtime, story_with};

const WRITERS: u64 = 4;
const POINTS: u64 = 200;

#[test]
fn points_are_stored_once_over_a_kill_and_removed_when_they_are_old() {
    story_with(&["timeseries"], 3, |cluster| {
        let hostctl = cluster.hostctl();
        hostctl.call(&["retain", "36500d"])?;
        runtime()?.block_on(async {
            let client = connect(cluster).await?;
            let mut writers = JoinSet::new();
            for writer in 0..WRITERS {
                let client = client.clone();
                writers.spawn(async move {
                    for point in 0..POINTS {
                        let (time, fields) =
                            (format!("-{point}ms"), format!("w={writer},p={point}"));
                        client.call("write", ["relative", &time, &fields]).await?;
                        // Each point is written twice, as by a client that does not know whether
                        // the first write succeeded.
                        let time = (1_000 + point).to_string();
                        for _ in 0..2 {
                            client.call("write", ["absolute", &time, &fields]).await?;
                        }
                    }
                    anyhow::Ok(())
                });
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
            let leader = cluster.wait_leader()?;
            cluster.node(leader)?.kill()?;
            while let Some(writer) = writers.join_next().await {
                writer??;
            }
            cluster.restart(leader)?;
            for (measurement, end) in [("relative", "now"), ("absolute", "10000")] {
                let points = client.call("query", [measurement, "0", end, "all"]).await?;
                let Reply::Array(points) = points else {
                    anyhow::bail!("{points:?} are no points");
                };
                ensure!(
                    points.len() as u64 == WRITERS * POINTS,
                    "{measurement}: {}",
                    points.len()
                );
            }
            anyhow::Ok(())
        })?;
        let summary = hostctl.call(&["summarize", "absolute", "p", "0", "10000", "1us"])?;
        let wanted = format!("count={},min=0,max={},mean=", WRITERS * POINTS, POINTS - 1);
        ensure!(summary.contains(&wanted), "{summary}");

        hostctl.call(&["retain", "1s"])?;
        for id in cluster.ids() {
            let hostctl = cluster.hostctl_at(id)?;
            let stats = || hostctl.ok(["call", "--read", "stale", "stats"]);
            wait_for(
                &format!("the points are gone on node {id}"),
                WAIT_TIMEOUT,
                || stats().is_ok_and(|stats| stats.contains("num_points: 0")),
            )?;
        }
        cluster.compare_digests()?;
        Ok(())
    });
}
