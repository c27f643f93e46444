//! A node whose state is wrong is found and quarantined.

use std::path::Path;

use hostd_machine::{Input, Machine, Position};
use hostd_protocol::{Batch, Command, Entry, FailureCode, Health, MemberChange, NodeId, Role};
use hostd_replica::{Replica, open_database};

use crate::support::{cluster::Cluster, directory_of, engine, equal_states, soon, ticket, until};

/// Three nodes. The state of node 3 differs from the log, as if its machine had computed something
/// else. No checkpoint shows that yet.
async fn with_wrong_node_3() -> (Cluster, [Replica; 3]) {
    let cluster = Cluster::paused();
    let [first, second, third] = cluster.three().await;
    let third = make_wrong(&cluster, &first, &second, third).await;
    (cluster, [first, second, third])
}

async fn make_wrong(
    cluster: &Cluster,
    first: &Replica,
    second: &Replica,
    third: Replica,
) -> Replica {
    equal_states(&[first, second, &third]).await;
    let status = first.own_status();
    third.shutdown().await;
    drop(third);
    // Node 3 takes its own two entries for these.
    for _ in 0..2 {
        ticket(first).await.unwrap();
    }
    assert_eq!(first.applied_index(), status.checkpoint + 2);
    count_three(&directory_of(cluster.root.path(), 3), status.term);
    let third = cluster.start(3).await;
    ticket(first).await.unwrap();
    third.read_barrier(soon()).await.unwrap();
    third
}

/// Makes one checkpoint, after which the cluster is idle, and waits for the quarantine.
async fn is_found_at_once(wrong: &Replica, right: &Replica) {
    assert!(!wrong.quarantined());
    let index = right.checkpoint(soon()).await.unwrap();
    until("the node is quarantined", async || wrong.quarantined()).await;
    assert_eq!(wrong.own_status().checkpoint, index);
    assert_eq!(right.own_status().checkpoint, index);
}

/// Adds three commands to a stopped node's state, where the cluster's log has two.
fn count_three(directory: &Path, term: u64) {
    let state = open_database(&directory.join("state.redb"), true, 1 << 20).unwrap();
    let mut machine = Machine::open(engine(), state).unwrap();
    let next = machine.position().unwrap().index + 1;
    let open = Command::OpenSession {
        principal: "nobody".into(),
    };
    let batch = Entry::Batch(Batch {
        time: 0,
        seed: [0; 16],
        commands: vec![open; 3],
    });
    let checkpoint = Entry::Checkpoint {
        time: 0,
        previous: None,
    };
    for (index, entry) in (next..).zip([batch, checkpoint]) {
        let position = Position { term, index };
        let applied = machine.apply(position, Input::Entry(entry)).unwrap();
        if let Some(flush) = applied.flush {
            machine.flushed(flush.run().unwrap());
        }
    }
}

async fn lead(replica: &Replica, id: NodeId) {
    until(&format!("node {id} leads"), async || {
        let leader = replica.leadership().borrow().leader.clone();
        if leader.is_some_and(|(leader, _)| leader == id) {
            return true;
        }
        // It may have been refused, or an election may have come in between.
        let change = MemberChange::Transfer(Some(id));
        drop(replica.change_membership(change, soon()).await);
        false
    })
    .await;
}

#[tokio::test]
async fn a_follower_in_the_minority_serves_no_reads_and_never_leads() {
    let (cluster, [first, second, third]) = with_wrong_node_3().await;
    lead(&second, 2).await;
    is_found_at_once(&third, &first).await;
    assert!(!first.quarantined() && !second.quarantined());
    let refused = third.read_barrier(soon()).await.unwrap_err();
    assert_eq!(refused.code, FailureCode::Fault);
    assert!(refused.message.contains("--recover"), "{refused}");
    assert_eq!(third.status(false).await[0].health, Health::Quarantined);

    // After a restart, it still knows that it is quarantined.
    third.shutdown().await;
    drop(third);
    let third = cluster.start(3).await;
    assert!(third.quarantined());
    drop(
        first
            .change_membership(
                MemberChange::Transfer(Some(3)),
                tokio::time::Instant::now() + std::time::Duration::from_secs(2),
            )
            .await,
    );
    until("somebody leads", async || {
        ticket(&first).await.is_ok() && first.leadership().borrow().leader.is_some()
    })
    .await;
    assert!(!third.leadership().borrow().here);
    first.read_barrier(soon()).await.unwrap();
}

#[tokio::test]
async fn a_leader_in_the_minority_steps_down_and_the_majority_serves() {
    let (_cluster, [first, second, third]) = with_wrong_node_3().await;
    lead(&first, 3).await;
    is_found_at_once(&third, &first).await;
    until("another node leads", async || {
        let leader = first.leadership().borrow().leader.clone();
        leader.is_some_and(|(leader, _)| leader != 3)
    })
    .await;
    assert!(!first.quarantined() && !second.quarantined());
    ticket(&second).await.unwrap();
    first.read_barrier(soon()).await.unwrap();
    assert!(third.read_barrier(soon()).await.is_err());
}

#[tokio::test]
async fn a_learner_is_found_by_the_voters() {
    let (_cluster, [first, second, third]) = with_wrong_node_3().await;
    let demote = MemberChange::Demote(3);
    first.change_membership(demote, soon()).await.unwrap();
    until("node 3 is a learner", async || {
        third.own_status().role == Role::Learner
    })
    .await;
    is_found_at_once(&third, &first).await;
    assert!(!first.quarantined() && !second.quarantined());
}

#[tokio::test]
async fn the_verdict_waits_for_the_voter_that_completes_the_majority() {
    let (cluster, [first, second, third]) = with_wrong_node_3().await;
    second.shutdown().await;
    drop(second);
    let index = first.checkpoint(soon()).await.unwrap();
    tokio::time::sleep(std::time::Duration::from_secs(20)).await;
    assert_eq!(third.own_status().checkpoint, index);
    assert!(!first.quarantined() && !third.quarantined());

    let second = cluster.start(2).await;
    until("node 3 is quarantined", async || third.quarantined()).await;
    assert_eq!(third.own_status().checkpoint, index);
    assert!(!first.quarantined() && !second.quarantined());
}
