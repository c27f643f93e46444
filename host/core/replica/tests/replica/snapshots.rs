//! What the answer to a snapshot promises, and what a member does that has not applied its log.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use hostd_machine::Machine;
use hostd_protocol::Health;
use hostd_replica::{
    Formation, Replica, Timing, WriterMode,
    network::SnapshotHead,
    types::{SnapshotMeta, StoredMembership, Vote, log_id},
};
use openraft::{EntryPayload, raft::AppendEntriesRequest};
use redb::{BackendError, StorageBackend, backends::InMemoryBackend};

use crate::paused_clock;
use crate::support::{
    Clocks, as_tasks,
    cluster::{Cluster, address, join},
    directory_of, engine, equal_states, parts, soon, ticket, until, until_voters,
};

/// A file whose syncs wait while the flag is set. A test that fails drops the flag, which ends the wait too.
#[derive(Debug)]
struct Stalling(Box<dyn StorageBackend>, Weak<AtomicBool>);

impl StorageBackend for Stalling {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        while self.1.upgrade().is_some_and(|it| it.load(Ordering::SeqCst)) {
            std::thread::sleep(Duration::from_millis(1));
        }
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.0.write(offset, data)
    }
}

#[tokio::test]
async fn a_snapshot_of_known_entries_is_answered_once_they_are_on_disk() {
    let cluster = Cluster::on_threads();
    let directory = directory_of(cluster.root.path(), 2);
    let transport = Arc::new(cluster.hub.transport(2, &address(2)));
    let mut parts = parts(&Clocks::new(), engine(), &directory, transport)
        .await
        .unwrap();
    let stalls = Arc::new(AtomicBool::new(false));
    parts.log.journal = Box::new(Stalling(parts.log.journal, Arc::downgrade(&stalls)));
    let follower = Replica::open_with(cluster.config(2, &directory), parts)
        .await
        .unwrap();

    // The test is the leader. Each entry that it sends is committed already.
    let service = cluster.hub.service(1, 2).unwrap();
    let mut leader = service.hello().unwrap();
    leader.node = 1;
    let vote = Vote::new_committed(1, 1);
    let append = |index: u64| {
        let (service, leader) = (service.clone(), leader.clone());
        let request = AppendEntriesRequest {
            vote,
            prev_log_id: index.checked_sub(1).map(|before| log_id(1, before)),
            entries: vec![openraft::Entry {
                log_id: log_id(1, index),
                payload: EntryPayload::Blank,
            }],
            leader_commit: Some(log_id(1, index)),
        };
        tokio::spawn(async move { service.append(&leader, request).await })
    };
    append(0).await.unwrap().unwrap();
    stalls.store(true, Ordering::SeqCst);
    let appended = append(1);
    until("the entry is applied", async || {
        follower.applied_index() == 1
    })
    .await;

    let head = SnapshotHead {
        group: 0,
        vote: vote.into(),
        meta: SnapshotMeta {
            last_log_id: Some(log_id(1, 1)),
            last_membership: StoredMembership::default(),
        }
        .into(),
    };
    let receiver = service.receive_snapshot(&leader, head).await.unwrap();
    let answer = tokio::spawn(receiver.finish());
    // Raft and this test share a thread, so Raft has seen the snapshot when it has applied two more entries.
    for index in 2..4 {
        append(index);
        until("a later entry is applied", async || {
            follower.applied_index() == index
        })
        .await;
    }
    let is_early = answer.is_finished();
    assert!(!appended.is_finished());
    stalls.store(false, Ordering::SeqCst);
    assert!(!is_early, "the snapshot was answered before the sync");
    assert_eq!(answer.await.unwrap().unwrap(), vote.into());
}

#[tokio::test]
async fn a_learner_that_has_the_log_votes_only_once_it_has_applied_it() {
    let cluster = Cluster::on_threads();
    let leader = cluster.start(1).await;
    leader.form(Formation::Alone).await.unwrap();
    for number in 0..300 {
        ticket(&leader).await.unwrap();
        // The learner stops at the second one, because it cannot write the first.
        if number < 2 {
            leader.checkpoint(soon()).await.unwrap();
        }
    }
    let (learner, stalls) = start_with_stalling_state(&cluster).await;
    stalls.store(true, Ordering::SeqCst);
    let votes_early = async {
        until("it has the log", async || {
            learner.own_status().last_log > 300
        })
        .await;
        // The leader looks five times meanwhile.
        tokio::time::sleep(Duration::from_millis(500)).await;
        let votes = leader.members().iter().all(|member| member.voter);
        stalls.store(false, Ordering::SeqCst);
        votes
    };
    let (joined, votes_early) = tokio::join!(learner.form(join(&[1], false)), votes_early);
    joined.unwrap();
    assert!(!votes_early);
    until_voters(&leader, 2).await;
}

#[tokio::test]
async fn a_voter_that_is_behind_in_applying_acknowledges_and_votes_but_does_not_lead() {
    // It needs both elections and a node with threads.
    paused_clock::start();
    let cluster = Cluster::new(as_tasks(), Timing::default());
    let first = cluster.start(1).await;
    first.form(Formation::Alone).await.unwrap();
    let (slow, stalls) = start_with_stalling_state(&cluster).await;
    slow.form(join(&[1], false)).await.unwrap();
    let third = cluster.join(3).await;
    until_voters(&slow, 3).await;
    stalls.store(true, Ordering::SeqCst);
    for _ in 0..2 {
        ticket(&first).await.unwrap();
        first.checkpoint(soon()).await.unwrap();
    }
    cluster.hub.isolate(3);
    for _ in 0..1_300 {
        ticket(&first).await.unwrap();
    }
    cluster.hub.heal();
    let last = first.applied_index();
    until("it has the log, and knows its lag", async || {
        slow.own_status().last_log >= last && slow.committed_index() >= last
    })
    .await;
    assert_eq!(slow.health(), Health::Lagging);

    // Of two equal logs, that of the lower number would win.
    third.read_barrier(soon()).await.unwrap();
    assert!(first.hand_over(Duration::from_secs(20)).await);
    assert!(!slow.leadership().borrow().here);
    ticket(&third).await.unwrap();

    // Only the slow node has the next entry and can win. It hands over, which takes its own vote.
    cluster.hub.cut(1, 3);
    ticket(&third).await.unwrap();
    cluster.hub.isolate(3);
    until("the first node leads again", async || {
        first.leadership().borrow().here
    })
    .await;
    ticket(&first).await.unwrap();
    assert_eq!(slow.health(), Health::Lagging);
    stalls.store(false, Ordering::SeqCst);
    equal_states(&[&first, &slow]).await;
}

/// Starts node 2. It cannot finish a checkpoint while the flag is set.
async fn start_with_stalling_state(cluster: &Cluster) -> (Replica, Arc<AtomicBool>) {
    let directory = directory_of(cluster.root.path(), 2);
    let transport = Arc::new(cluster.hub.transport(2, &address(2)));
    let mut parts = parts(&Clocks::new(), engine(), &directory, transport)
        .await
        .unwrap();
    let stalls = Arc::new(AtomicBool::new(false));
    let state = Stalling(Box::new(InMemoryBackend::new()), Arc::downgrade(&stalls));
    parts.machine = Machine::open(engine(), state).unwrap();
    // A slow disk must not make it miss a deadline of the leader.
    parts.log.backend = Box::new(InMemoryBackend::new());
    parts.log.journal = Box::new(InMemoryBackend::new());
    let mut config = cluster.config(2, &directory);
    config.mode = WriterMode::Thread;
    let replica = Replica::open_with(config, parts).await.unwrap();
    (replica, stalls)
}
