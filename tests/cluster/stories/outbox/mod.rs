//! The outbox, with the recipe `webhook` and a mock as its endpoint.

mod delivery;
mod fairness;
mod in_doubt;
mod operating;
mod secrets;
mod two_clusters;

use anyhow::{Context as _, Result};
use cluster_tests::{Cluster, Mock, WAIT_TIMEOUT, wait_for_value};
use serde_json::Value;

/// Adds an endpoint for `webhook`. Its name is the path of its requests.
fn add(cluster: &Cluster, name: &str, mock: &Mock, options: &[&str]) -> Result<String> {
    let url = format!("{}/{name}", mock.url());
    let words = ["endpoint", "add", name, &url, "--plugin", "webhook"];
    run(cluster, &[&words, options].concat())
}

/// Runs a command that must succeed, and gives it the time that a busy machine needs.
fn run(cluster: &Cluster, words: &[&str]) -> Result<String> {
    cluster.hostctl().timeout("40s").ok(words)
}

fn json(cluster: &Cluster, words: &[&str]) -> Result<Value> {
    cluster.hostctl().timeout("40s").json(words)
}

fn notify(cluster: &Cluster, endpoint: &str, body: &str) -> Result<()> {
    cluster.hostctl().call(&["notify", endpoint, body])?;
    Ok(())
}

/// How many events `webhook` counts as delivered.
fn delivered(cluster: &Cluster) -> Result<usize> {
    Ok(cluster.hostctl().call(&["delivered"])?.parse()?)
}

/// Waits until an endpoint's object in `endpoint list` satisfies `condition`.
fn wait_endpoint(cluster: &Cluster, name: &str, condition: impl Fn(&Value) -> bool) -> Result<()> {
    let mut last = None;
    let found = wait_for_value(&format!("the endpoint {name}"), WAIT_TIMEOUT, || {
        last = Some(json(cluster, &["endpoint", "list", name]));
        condition(&last.as_ref()?.as_ref().ok()?[0]).then_some(())
    });
    found.with_context(|| format!("it was last {last:?}"))
}

fn wait_backlog(cluster: &Cluster, name: &str, pending: u64, failed: u64) -> Result<()> {
    wait_endpoint(cluster, name, |endpoint| {
        endpoint["pending"] == pending && endpoint["failed"] == failed
    })
    .with_context(|| format!("it should have {pending} pending and {failed} failed requests"))
}
