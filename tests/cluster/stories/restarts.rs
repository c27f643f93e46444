//! Nodes that are stopped, restarted or frozen for a while, and when they say that they are ready.

use std::net::UdpSocket;
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;

use anyhow::ensure;
use cluster_tests::{Signal, WAIT_TIMEOUT, wait_for};
use hostd_machine::{Engine, Machine};

use crate::support::{Load, story, story_with};

#[test]
fn a_rolling_restart_under_load_is_not_noticed() {
    story(3, |cluster| {
        let load = Load::start(cluster)?;
        for id in cluster.ids() {
            load.wait_for_more(200)?;
            cluster.node(id)?.stop(WAIT_TIMEOUT)?;
            load.wait_for_more(100)?;
            cluster.restart(id)?;
            cluster.wait_voters(3)?;
        }
        load.wait_for_more(100)?;
        let record = load.stop()?;
        record.check(cluster)
    });
}

#[test]
fn sigterm_hands_leadership_over_first() {
    story(0, |cluster| {
        // With so long a timeout, only a handover changes the leader.
        for id in 1..=3 {
            let mut launch = cluster.launch_joining(id)?;
            launch.flags.push("--election-timeout=60s".into());
            cluster.start(launch)?;
        }
        cluster.wait_voters(3)?;
        let load = Load::start(cluster)?;
        load.wait_for_more(200)?;
        let leader = cluster.wait_leader()?;
        let other = cluster.follower()?;
        cluster.node(leader)?.stop(WAIT_TIMEOUT)?;
        // Checked at once. If the leader had just ended, the others would still name it for a
        // while.
        let rows = cluster.status_at(other)?;
        let next = rows.iter().find(|row| row.leader).map(|row| row.id);
        ensure!(
            next.is_some_and(|next| next != leader),
            "{leader} stopped, and {next:?} leads"
        );
        load.wait_for_more(200)?;
        let record = load.stop()?;
        cluster.restart(leader)?;
        cluster.wait_voters(3)?;
        record.check(cluster)
    });
}

#[test]
fn a_stopping_node_has_a_logged_checkpoint_of_what_it_applied() {
    story_with(&["ticket"], 3, |cluster| {
        let leader = cluster.wait_leader()?;
        let follower = cluster.follower()?;
        for id in [follower, leader] {
            cluster.hostctl().call(&["ticket"])?;
            let rows = cluster.wait_status("all have applied the write", |rows| {
                rows.iter().all(|row| row.applied == rows[0].applied)
            })?;
            let node = cluster.node(id)?;
            node.stop(WAIT_TIMEOUT)?;
            let state = node.launch.directory().join("state.redb");
            let state = hostd_replica::open_database(&state, true, 1 << 20)?;
            let engine = Engine::new(hostd_machine::FEATURES)?
                .keep_compiled(node.launch.data.join("compiled"));
            let position = Machine::open(Arc::new(engine), state)?.position();
            // A busy disk may take longer than the node waits.
            ensure!(
                position.is_some_and(|position| position.index >= rows[0].applied)
                    || node
                        .log_since_start()
                        .contains("not waiting for a checkpoint"),
                "node {id} has stopped with the state at {position:?}: {rows:?}"
            );
            cluster.restart(id)?;
            cluster.wait_equal_digests(rows[0].applied)?;
        }
        // Without a majority there is no checkpoint. The node stops all the same, and its log has the write.
        cluster.hostctl().call(&["ticket"])?;
        let leader = cluster.wait_leader()?;
        for id in (1..=3).filter(|id| *id != leader) {
            cluster.node(id)?.kill()?;
        }
        cluster.node(leader)?.stop(WAIT_TIMEOUT)?;
        for id in 1..=3 {
            cluster.node(id)?.spawn()?;
        }
        cluster.wait_voters(3)?;
        ensure!(cluster.hostctl().call(&["ticket"])? == "4");
        Ok(())
    });
}

#[test]
fn sigint_stops_a_node_too() {
    story_with(&["ticket"], 1, |cluster| {
        cluster.node(1)?.signal(Signal::Int)?;
        let code = cluster.node(1)?.wait_exit(WAIT_TIMEOUT)?;
        ensure!(code == Some(0), "SIGINT ended it with {code:?}");
        Ok(())
    });
}

#[test]
fn a_node_that_still_waits_to_join_stops_in_order() {
    story_with(&["ticket"], 0, |cluster| {
        let mut launch = cluster.launch(1)?;
        let silent = UdpSocket::bind("127.0.0.1:0")?;
        launch.join = vec![silent.local_addr()?.to_string()];
        let node = cluster.spawn(launch)?;
        wait_for("it says that it waits", WAIT_TIMEOUT, || {
            node.log_since_start().contains("still waiting")
        })?;
        node.signal(Signal::Term)?;
        let code = node.wait_exit(WAIT_TIMEOUT)?;
        ensure!(code == Some(0), "SIGTERM ended it with {code:?}");
        Ok(())
    });
}

#[test]
fn a_leader_that_was_frozen_gives_out_no_ticket_twice() {
    story(3, |cluster| {
        let load = Load::start(cluster)?;
        load.wait_for_more(200)?;
        let leader = cluster.wait_leader()?;
        cluster.node(leader)?.signal(Signal::Stop)?;
        let others: Vec<u64> = cluster
            .ids()
            .into_iter()
            .filter(|id| *id != leader)
            .collect();
        wait_for("another leader", WAIT_TIMEOUT, || {
            let leads = |row: &cluster_tests::Row| row.leader && row.id != leader;
            others.iter().any(|&id| {
                cluster
                    .status_at(id)
                    .is_ok_and(|rows| rows.iter().any(leads))
            })
        })?;
        load.wait_for_more(200)?;
        cluster.node(leader)?.signal(Signal::Continue)?;
        load.wait_for_more(200)?;
        let record = load.stop()?;
        cluster.wait_voters(3)?;
        record.check(cluster)
    });
}

#[test]
fn after_a_restart_of_all_nodes_the_cluster_has_all_data() {
    story(3, |cluster| {
        cluster.hostctl().call(&["set", "greeting", "hello"])?;
        let before = ready_cluster(cluster)?;
        cluster.stop()?;
        for id in cluster.ids() {
            cluster.node(id)?.spawn()?;
        }
        cluster.wait_voters(3)?;
        let value = cluster.hostctl().call(&["get", "greeting"])?;
        ensure!(value == "hello", "the value is {value:?}");
        let after = ready_cluster(cluster)?;
        ensure!(before == after, "cluster {before} became {after}");
        Ok(())
    });
}

/// The cluster's identity in the ready line of node 1.
fn ready_cluster(cluster: &mut cluster_tests::Cluster) -> anyhow::Result<String> {
    let line = cluster.node(1)?.wait_ready(WAIT_TIMEOUT)?;
    let identity = line
        .split_once(" cluster=")
        .map(|(_, identity)| identity.to_owned());
    identity.ok_or_else(|| anyhow::anyhow!("no cluster in {line:?}"))
}

#[test]
fn a_node_is_ready_once_it_reaches_a_majority() {
    story_with(&["ticket"], 3, |cluster| {
        cluster.stop()?;
        let node = cluster.node(1)?;
        node.spawn()?;
        wait_for("it says what it waits for", WAIT_TIMEOUT, || {
            node.log_since_start().contains("not ready yet")
        })?;
        ensure!(node.ready_line().is_none(), "it cannot serve");
        cluster.restart(2)?;
        cluster.node(1)?.wait_ready(WAIT_TIMEOUT)?;
        cluster.hostctl_at(1)?.call(&["ticket"])?;
        Ok(())
    });
}

#[test]
fn a_node_reports_to_systemd_when_it_is_ready_and_when_it_stops() {
    story_with(&["ticket"], 0, |cluster| {
        let path = cluster.directory().join("notify");
        let socket = UnixDatagram::bind(&path)?;
        socket.set_read_timeout(Some(WAIT_TIMEOUT))?;
        let wait_for_message = |wanted: &str| -> anyhow::Result<()> {
            let mut buffer = [0; 1 << 10];
            loop {
                let length = socket.recv(&mut buffer)?;
                if String::from_utf8_lossy(&buffer[..length]).contains(wanted) {
                    return Ok(());
                }
            }
        };
        let mut launch = cluster.launch(1)?;
        launch.through = vec!["env".into(), format!("NOTIFY_SOCKET={}", path.display())];
        cluster.start(launch.clone())?;
        wait_for_message("EXTEND_TIMEOUT_USEC=")?;
        wait_for_message("STATUS=Serving")?;
        wait_for_message("READY=1")?;
        cluster.node(1)?.stop(WAIT_TIMEOUT)?;
        wait_for_message("STOPPING=1")?;

        // The nodes of a stopped cluster can be started one after another by commands that wait.
        // Here the other node never answers.
        let silent = UdpSocket::bind("127.0.0.1:0")?;
        launch.id = 2;
        launch.join = vec![silent.local_addr()?.to_string()];
        cluster.spawn(launch)?;
        wait_for_message("READY=1")?;
        ensure!(cluster.node(2)?.ready_line().is_none());
        Ok(())
    });
}

#[test]
fn a_node_stops_in_order_while_it_has_no_quorum() {
    story_with(&["ticket"], 3, |cluster| {
        cluster.node(2)?.kill()?;
        cluster.node(3)?.kill()?;
        cluster.node(1)?.stop(WAIT_TIMEOUT)
    });
}
