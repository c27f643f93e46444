//! A node with little address space has the same results as the others, or says how much it needs.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT};
use tokio::task::JoinSet;

use crate::live_plugins::{file_ok, fixture};
use crate::support::{connect, reason, runtime, story_with};

/// Words that start a program under `ulimit -v`.
fn limited_to(gib: u64) -> Vec<String> {
    let script = format!("ulimit -v {} && exec \"$@\"", gib << 20);
    vec!["sh".into(), "-c".into(), script, "sh".into()]
}

/// Finds the depth at which the stack overflows, with calls on both sides of it. Their outcomes and
/// their fuel is part of the state.
fn overflow_the_stack(cluster: &Cluster) -> Result<()> {
    runtime()?.block_on(async {
        let client = connect(cluster).await?;
        let (mut fits, mut overflows) = (1u32, 1 << 17);
        while overflows - fits > 1 {
            let depth = fits.midpoint(overflows);
            match client.call("recurse", [depth.to_string()]).await {
                Ok(_) => fits = depth,
                Err(error) if error.message() == "stack overflow" => overflows = depth,
                Err(error) => return Err(error.into()),
            }
        }
        ensure!(fits > 1 && overflows < 1 << 17, "{fits} calls fit");
        client.close().await;
        Ok(())
    })
}

/// Asks a node more queries at once than it has instances, short and long ones of both plugins, beside writes.
fn crowd(cluster: &Cluster, id: u64) -> Result<()> {
    let node = cluster.hostctl_directly_at(id)?;
    runtime()?.block_on(async {
        let mut calls = JoinSet::new();
        for _ in 0..3 {
            for (words, error) in [
                (&["call", "read-forever"][..], "fuel_exhausted"),
                (&["call", "read-allocate-forever"], "memory_exceeded"),
                (&["call", "read-nan"], ""),
                (&["call", "hostile.panic"], "trapped"),
                (&["call", "ticket"], ""),
            ] {
                let node = node.clone().timeout("1m");
                calls.spawn_blocking(move || {
                    let answer = node.run(words)?;
                    let code = answer.stderr.split(':').next().unwrap_or_default();
                    ensure!(code == error, "{answer:?}");
                    Ok(())
                });
            }
        }
        calls.join_all().await.into_iter().collect()
    })
}

#[test]
fn a_node_under_a_limit_has_the_same_state_as_the_others() {
    story_with(&["ticket", "hostile"], 2, |cluster| {
        let mut launch = cluster.launch_joining(3)?;
        launch.through = limited_to(16);
        cluster.start(launch)?;
        cluster.wait_voters(3)?;

        overflow_the_stack(cluster)?;
        for (command, error) in [
            ("allocate-forever", "memory_exceeded"),
            ("read-out-of-bounds", "trapped"),
            ("write-out-of-bounds", "trapped"),
            ("spin-forever", "fuel_exhausted"),
        ] {
            let answer = cluster.hostctl().timeout("1m").run(["call", command])?;
            answer.refused(6, error)?;
        }
        crowd(cluster, 3)?;
        // Both plugins have their instance now, and the next version needs one to describe itself.
        cluster.hostctl().call(&["address"])?;
        let mut next = std::fs::read(fixture("ticket")?)?;
        next.extend_from_slice(&[0, 5, 4, b'n', b'e', b'x', b't']);
        let file = cluster.directory().join("next.wasm");
        std::fs::write(&file, next)?;
        file_ok(cluster, "upgrade", &file)?;

        let third = fixture("tally")?;
        let refused =
            cluster
                .hostctl_at(3)?
                .run(["plugin", "install", &third.to_string_lossy()])?;
        let refused = refused.refused(3, "invalid_argument")?;
        ensure!(
            refused.contains("node 3: ") && refused.contains("3 plugins needs 20 GiB"),
            "{refused}"
        );
        // Fails unless all nodes have the same digest at a new checkpoint.
        let verified = cluster.hostctl().json(&["verify"])?;
        ensure!(verified["nodes"][2]["digest"].is_string(), "{verified}");
        Ok(())
    });
}

#[test]
fn a_node_with_too_little_address_space_says_how_much_it_needs() {
    story_with(&["ticket", "hostile"], 1, |cluster| {
        cluster.stop()?;
        for (gib, needed) in [(4, "1 plugin needs 12 GiB"), (15, "2 plugins needs 16 GiB")] {
            let node = cluster.node(1)?;
            node.launch.through = limited_to(gib);
            node.spawn()?;
            ensure!(node.wait_exit(WAIT_TIMEOUT)? == Some(1));
            let log = node.log_since_start();
            let reason = reason(&log);
            ensure!(
                reason.contains(needed) && reason.contains("ulimit -v"),
                "{log}"
            );
        }
        cluster.node(1)?.launch.through = limited_to(16);
        cluster.restart(1)?;
        ensure!(cluster.hostctl().call(&["ticket"])? == "1");
        Ok(())
    });
}
