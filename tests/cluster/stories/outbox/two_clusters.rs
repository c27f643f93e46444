//! Another hostd as an endpoint, with the recipe `branch`.

use anyhow::{Result, ensure};
use cluster_tests::Cluster;

use super::{run, wait_backlog};
use crate::support::story_with;

const BALANCE: u64 = 10_000;

/// Transfers of each kind in each direction, in each of two rounds.
const COUNT: u64 = 100;

/// Begins transfers of this amount from the cluster's account.
fn remit(cluster: &Cluster, to: &str, amount: u64) -> Result<String> {
    let (amount, count) = (amount.to_string(), COUNT.to_string());
    let words = [
        "bench", "remit", "ada", "other", to, &amount, "--count", &count,
    ];
    run(cluster, &words)
}

#[test]
fn transfers_between_two_clusters_keep_the_sum_while_both_leaders_are_killed() {
    story_with(&["branch"], 3, |west| {
        let mut east = Cluster::of(3, &["branch"])?;
        for (from, to) in [(&*west, &east), (&east, &*west)] {
            let addresses = to.addresses().into_iter();
            let urls: Vec<_> = addresses.map(|it| format!("http://{it}")).collect();
            let mut words = vec!["endpoint", "add", "other", "--plugin=branch"];
            // Few at a time, so that many are left when the leaders die.
            words.extend(["--concurrency=2", "--max-backoff=500ms"]);
            words.extend(urls.iter().map(String::as_str));
            run(from, &words)?;
            run(from, &["call", "deposit", "ada", &BALANCE.to_string()])?;
            run(from, &["outbox", "pause"])?;
        }
        let round = |west: &Cluster, east: &Cluster| {
            for (cluster, amount) in [(west, 3), (east, 1)] {
                remit(cluster, "ada", amount)?;
                remit(cluster, "nobody", 7)?;
            }
            anyhow::Ok(())
        };
        round(west, &east)?;
        let leaders = [west.wait_leader()?, east.wait_leader()?];
        run(west, &["outbox", "resume"])?;
        run(&east, &["outbox", "resume"])?;
        west.node(leaders[0])?.kill()?;
        east.node(leaders[1])?.kill()?;
        west.wait_leader()?;
        east.wait_leader()?;
        round(west, &east)?;

        for cluster in [&*west, &east] {
            wait_backlog(cluster, "other", 0, 0)?;
        }
        let moved = 2 * COUNT * (3 - 1);
        for (cluster, expected) in [(&*west, BALANCE - moved), (&east, BALANCE + moved)] {
            ensure!(run(cluster, &["call", "unsettled"])? == "0");
            let funds = run(cluster, &["call", "funds", "ada"])?;
            ensure!(funds == expected.to_string(), "{funds}, not {expected}");
        }
        Ok(())
    });
}
