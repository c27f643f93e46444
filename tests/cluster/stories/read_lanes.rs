//! A read runs once under load, and does not wait behind much longer ones.

use anyhow::{Context as _, Result, ensure};
use cluster_tests::resp::{Resp, command};
use cluster_tests::{Cluster, WAIT_TIMEOUT, wait_for};

use crate::support::story_with;

/// Its fuel is some times the short budget.
const PAGE: [&str; 2] = ["hostile.long-reply", "30000"];

/// The fuel of all runs of a command, also of those that started again.
fn fuel(cluster: &Cluster, name: &str) -> Result<u64> {
    let profile = cluster.hostctl().json(&["plugin", "profile", "hostile"])?;
    let mut rows = profile["commands"].as_array().into_iter().flatten();
    let fuel = rows.find(|row| row["command"] == name);
    let fuel = fuel.and_then(|row| row["fuel"].as_u64());
    fuel.with_context(|| format!("no {name} in {profile}"))
}

/// Sends a command on several connections, and does not wait.
fn send(cluster: &Cluster, clients: usize, words: &[&str]) -> Result<Vec<Resp>> {
    let send = |_| {
        let mut client = Resp::to(cluster, 1)?;
        client.send(command(words)).map(|()| client)
    };
    (0..clients).map(send).collect()
}

fn read_pages(cluster: &Cluster, clients: usize) -> Result<()> {
    for mut client in send(cluster, clients, &PAGE)? {
        ensure!(client.reply()?.items().len() == 30_000);
    }
    Ok(())
}

#[test]
fn a_read_takes_the_same_fuel_with_many_clients_as_with_one() {
    story_with(&["hostile"], 1, |cluster| {
        let mut totals = Vec::new();
        for clients in [1, 1, 32] {
            read_pages(cluster, clients)?;
            totals.push(fuel(cluster, "long-reply")?);
        }
        let one = totals[1] - totals[0];
        ensure!(one > 1_000_000, "{totals:?}");
        assert_eq!(totals[2] - totals[1], 32 * one);
        Ok(())
    });
}

#[test]
fn short_reads_and_pages_are_answered_while_endless_reads_wait() {
    story_with(&["hostile"], 1, |cluster| {
        let limits = ["plugin", "limits", "-p", "hostile"];
        let limits = limits.into_iter().chain(["fuel_per_command=1000G"]);
        cluster.hostctl().ok(limits)?;
        let _endless = send(cluster, 4, &["hostile.read-forever"])?;
        wait_for("the reads have left the medium lane", WAIT_TIMEOUT, || {
            fuel(cluster, "read-forever").is_ok_and(|fuel| fuel > 2 * 64_000_000)
        })?;
        read_pages(cluster, 4)?;
        let mut client = Resp::to(cluster, 1)?;
        client.send(command(&["hostile.get", "absent"]))?;
        ensure!(!client.reply()?.is_error());
        cluster.node(1)?.kill()
    });
}
