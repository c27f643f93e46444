//! Calls that are repeated because their answer was lost.

use anyhow::{Result, ensure};

use crate::support::story;

#[test]
fn a_retry_with_a_key_runs_once_over_a_leaders_death() {
    story(3, |cluster| {
        let call = ["call", "--key", "order-7", "incr", "n"];
        ensure!(cluster.hostctl().ok(call)? == "1");
        let leader = cluster.wait_leader()?;
        cluster.node(leader)?.kill()?;
        ensure!(cluster.hostctl().timeout("30s").ok(call)? == "1");
        cluster.restart(leader)?;
        cluster.wait_voters(3)?;
        for id in cluster.ids() {
            ensure!(
                cluster.hostctl_at(id)?.ok(call)? == "1",
                "node {id} ran it again"
            );
        }
        ensure!(cluster.hostctl().call(&["get", "n"])? == "1");
        Ok(())
    });
}

#[test]
fn idempotency_keys_survive_snapshots_and_restarts() {
    story(1, |cluster| {
        let call = ["call", "--key", "order-8", "incr", "n"];
        ensure!(cluster.hostctl().ok(call)? == "1");
        cluster.compare_digests()?;
        cluster.stop()?;
        cluster.restart(1)?;
        ensure!(cluster.hostctl().ok(call)? == "1");
        cluster.grow_to(2)?;
        ensure!(cluster.hostctl_at(2)?.ok(call)? == "1");
        Ok(())
    });
}

#[test]
fn a_retry_of_a_rejected_call_gets_the_same_rejection() {
    story(1, |cluster| {
        let hostctl = cluster.hostctl();
        hostctl.call(&["set", "k", "text"])?;
        let call = ["call", "--key", "order-9", "incr", "k"];
        let rejected = |answer: cluster_tests::HostctlOutput| -> Result<String> {
            ensure!(answer.code == Some(4), "{answer:?}");
            Ok(answer.stderr)
        };
        let first = rejected(hostctl.run(call)?)?;
        hostctl.call(&["set", "k", "1"])?;
        ensure!(rejected(hostctl.run(call)?)? == first);
        ensure!(hostctl.call(&["get", "k"])? == "1");
        Ok(())
    });
}
