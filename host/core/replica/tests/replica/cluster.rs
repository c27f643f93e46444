//! Three replicas in one process, over a network that can be cut.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use hostd_protocol::{Failure, FailureCode, MemberChange, NodeId, Role};
use hostd_replica::{
    FormError, Formation, Replica,
    network::{Destination, PeerRequest, PeerResponse, Peers as _},
};
use tokio::time::Instant;

use crate::support::{
    cluster::{Cluster, address, join},
    directory_of, engine, equal_states, open, open_as, soon, ticket, ticket_by, until,
    until_voters,
};

async fn leader_of<'a>(replicas: &[&'a Replica]) -> &'a Replica {
    let deadline = soon();
    loop {
        for replica in replicas {
            if replica.leadership().borrow().here {
                return replica;
            }
        }
        assert!(Instant::now() < deadline, "nobody leads");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_keeps_acknowledged_writes() {
    let cluster = Cluster::on_threads();
    let replica = cluster.start(1).await;
    assert!(!replica.is_initialized());
    replica.form(Formation::Alone).await.unwrap();
    replica.bootstrapped().await;
    let mut last = 0;
    for _ in 0..20 {
        let number = ticket(&replica).await.unwrap();
        assert!(number > last);
        last = number;
    }
    replica.read_barrier(soon()).await.unwrap();
    let bootstrapped = replica.cluster();
    assert_eq!(bootstrapped.as_deref(), Some("cluster-founded-by-1"));
    let applied = replica.applied_index();
    replica.shutdown().await;
    drop(replica);

    let replica = cluster.start(1).await;
    assert!(replica.is_initialized());
    replica.form(Formation::Alone).await.unwrap();
    replica.read_barrier(soon()).await.unwrap();
    assert!(replica.applied_index() >= applied);
    assert_eq!(replica.cluster(), bootstrapped);
    assert!(ticket(&replica).await.unwrap() > last);
}

#[tokio::test]
async fn any_node_accepts_writes_and_no_number_is_given_twice() {
    let cluster = Cluster::paused();
    let replicas = cluster.three().await;
    let mut last = 0;
    for round in 0..30 {
        let number = ticket(&replicas[round % 3]).await.unwrap();
        assert!(number > last, "{number} after {last}");
        last = number;
    }
    let mut numbers = BTreeSet::new();
    let mut calls = tokio::task::JoinSet::new();
    for call in 0..600 {
        let replica = replicas[call % 3].clone();
        calls.spawn(async move { ticket(&replica).await.unwrap() });
    }
    let entries_before = replicas[0].applied_index();
    while let Some(number) = calls.join_next().await {
        assert!(numbers.insert(number.unwrap()));
    }
    assert_eq!(numbers.len(), 600);
    let entries = replicas[0].applied_index() - entries_before;
    assert!(entries < 300, "600 calls became {entries} entries");
    let [a, b, c] = &replicas;
    equal_states(&[a, b, c]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_sees_writes_acknowledged_by_any_node() {
    let cluster = Cluster::on_threads();
    let replicas = cluster.three().await;
    for round in 0..20 {
        ticket(&replicas[round % 3]).await.unwrap();
        let acknowledged = leader_of(&[&replicas[0], &replicas[1], &replicas[2]])
            .await
            .applied_index();
        let reader = &replicas[(round + 1) % 3];
        reader.read_barrier(soon()).await.unwrap();
        assert!(reader.applied_index() >= acknowledged);
        let seen = reader.views().latest().position().unwrap().index;
        assert!(seen >= acknowledged);
    }
}

#[tokio::test]
async fn the_others_continue_when_the_leader_dies_and_it_returns() {
    let cluster = Cluster::paused();
    let mut survivors = Vec::from(cluster.three().await);
    let mut last = ticket(&survivors[0]).await.unwrap();
    let dead = leader_of(&survivors.iter().collect::<Vec<_>>()).await.id();
    let place = survivors.iter().position(|node| node.id() == dead);
    let leader = survivors.remove(place.unwrap());
    leader.shutdown().await;
    drop(leader);
    for round in 0..10 {
        let number = ticket(&survivors[round % 2]).await.unwrap();
        assert!(number > last);
        last = number;
    }
    let returned = cluster.start(dead).await;
    assert!(ticket(&returned).await.unwrap() > last);
    equal_states(&[&survivors[0], &survivors[1], &returned]).await;
}

#[tokio::test]
async fn all_three_stop_and_nothing_is_lost() {
    let cluster = Cluster::paused();
    let replicas = cluster.three().await;
    let mut last = 0;
    for round in 0..30 {
        last = ticket(&replicas[round % 3]).await.unwrap();
        if round == 15 {
            replicas[0].checkpoint(soon()).await.unwrap();
        }
    }
    for replica in &replicas {
        replica.shutdown().await;
    }
    drop(replicas);
    let again = [
        cluster.start(3).await,
        cluster.start(1).await,
        cluster.start(2).await,
    ];
    assert_eq!(ticket(&again[0]).await.unwrap(), last + 1);
    equal_states(&[&again[0], &again[1], &again[2]]).await;
}

#[tokio::test]
async fn a_leader_that_is_cut_off_answers_no_old_values() {
    let cluster = Cluster::paused();
    let replicas = cluster.three().await;
    ticket(&replicas[0]).await.unwrap();
    let leader = leader_of(&[&replicas[0], &replicas[1], &replicas[2]]).await;
    cluster.hub.isolate(leader.id());
    let others: Vec<&Replica> = replicas
        .iter()
        .filter(|node| node.id() != leader.id())
        .collect();
    let newer = ticket(others[0]).await.unwrap();

    let deadline = || Instant::now() + Duration::from_secs(2);
    let read = leader.read_barrier(deadline()).await.unwrap_err();
    assert_eq!(read.code, FailureCode::NoQuorum, "{read}");
    let write = ticket_by(leader, deadline()).await.unwrap_err();
    assert_eq!(write.code, FailureCode::NoQuorum, "{write}");

    cluster.hub.heal();
    let last = ticket(leader).await.unwrap();
    // A call that was refused with certainty has not taken effect.
    assert_eq!(last, newer + 1);
    leader.read_barrier(soon()).await.unwrap();
    equal_states(&[leader, others[0], others[1]]).await;
}

#[tokio::test]
async fn a_node_joins_although_the_leader_that_added_it_is_replaced() {
    let cluster = Cluster::paused();
    let replicas = cluster.three().await;
    ticket(&replicas[0]).await.unwrap();
    let leader = leader_of(&[&replicas[0], &replicas[1], &replicas[2]]).await;
    let others: Vec<&Replica> = replicas
        .iter()
        .filter(|node| node.id() != leader.id())
        .collect();
    let joiner = cluster.start(4).await;
    // The leader reaches only the new node, and the new node only the leader.
    for other in &others {
        cluster.hub.cut(leader.id(), other.id());
        cluster.hub.cut(joiner.id(), other.id());
    }
    let forming = tokio::spawn({
        let (joiner, through) = (joiner.clone(), leader.id());
        async move { joiner.form(join(&[through], false)).await }
    });
    until("the log of a leader without a majority", async || {
        joiner.is_initialized()
    })
    .await;
    ticket(others[0]).await.unwrap();
    cluster.hub.heal();
    forming.await.unwrap().unwrap();
    until_voters(&joiner, 4).await;
    equal_states(&[&joiner, others[0], others[1]]).await;
}

#[tokio::test]
async fn a_handover_is_repeated_if_no_voter_takes_over() {
    let cluster = Cluster::paused();
    let [first, second, third] = cluster.three().await;
    let leader = leader_of(&[&first, &second, &third]).await;
    ticket(leader).await.unwrap();
    // The answers of the voters come after the leader has noticed its own election.
    for id in 1..=3 {
        cluster.hub.delay(id, Duration::from_millis(20));
    }
    cluster.hub.lose_transfers(2);
    assert!(leader.hand_over(Duration::from_secs(20)).await);
}

#[tokio::test]
async fn a_removed_member_stays_removed_after_a_restart() {
    let cluster = Cluster::paused();
    let [first, stays, _third] = cluster.three().await;
    first
        .change_membership(MemberChange::Transfer(Some(1)), soon())
        .await
        .unwrap();
    // It leads, so it applies its own removal.
    let removed = first.id();
    first
        .change_membership(MemberChange::Remove(removed), soon())
        .await
        .unwrap();
    until("a leader that applied its own removal", async || {
        !first.members().iter().any(|member| member.id == removed)
    })
    .await;
    first.shutdown().await;
    drop(first);
    let again = cluster.start(removed).await;
    again.form(join(&[stays.id()], false)).await.unwrap();
    ticket(&stays).await.unwrap();
    let back = stays.members().iter().any(|member| member.id == removed);
    assert!(!back, "{:?}", stays.members());
}

#[tokio::test]
async fn nodes_that_expect_each_other_form_one_cluster() {
    let cluster = Cluster::paused();
    let mut replicas = Vec::new();
    for id in [3, 1, 2] {
        replicas.push(cluster.start(id).await);
    }
    let forming: Vec<_> = replicas
        .iter()
        .map(|replica| {
            replica.form(Formation::Expect {
                through: vec![address(1), address(2), address(3)],
                count: 3,
            })
        })
        .collect();
    for formed in futures_util::future::join_all(forming).await {
        formed.unwrap();
    }
    for replica in &replicas {
        until_voters(replica, 3).await;
        ticket(replica).await.unwrap();
    }
    let bootstrapped = replicas[0].cluster();
    for replica in &replicas {
        replica.read_barrier(soon()).await.unwrap();
        assert_eq!(replica.cluster(), bootstrapped);
    }
}

#[tokio::test]
async fn a_node_that_lost_its_data_is_refused_under_its_old_number() {
    let cluster = Cluster::paused();
    let replicas = cluster.three().await;
    ticket(&replicas[0]).await.unwrap();
    replicas[2].shutdown().await;
    let empty = tempfile::tempdir().unwrap();
    let forgetful = cluster.start_in(3, empty.path(), false).await;
    // The membership of the others still has the old node 3.
    let refused =
        tokio::time::timeout(Duration::from_secs(2), forgetful.form(join(&[1, 2], false)));
    match refused.await {
        Ok(Err(FormError::Refused(reason))) => assert!(reason.contains("--recover"), "{reason}"),
        Ok(other) => panic!("{other:?}"),
        Err(_) => {}
    }
    assert!(!forgetful.is_initialized());
    ticket(&replicas[0]).await.unwrap();
    assert_eq!(forgetful.applied_index(), 0);

    // After it was removed, it may join under a new number.
    let deadline = soon();
    replicas[0]
        .change_membership(MemberChange::Remove(3), deadline)
        .await
        .unwrap();
    let fourth = cluster.join(4).await;
    until_voters(&fourth, 3).await;
    equal_states(&[&replicas[0], &replicas[1], &fourth]).await;
}

#[tokio::test]
async fn members_are_added_promoted_demoted_and_removed() {
    let cluster = Cluster::paused();
    let [first, second, third] = cluster.three().await;
    let fourth = cluster.start(4).await;
    let add = MemberChange::Add {
        node: 4,
        address: address(4),
        learner: true,
    };
    // Any node accepts the change, and it may be repeated.
    second.change_membership(add.clone(), soon()).await.unwrap();
    third.change_membership(add, soon()).await.unwrap();
    until("a learner that follows", async || {
        fourth.applied_index() > 0
            && fourth.members().len() == 4
            && fourth
                .members()
                .iter()
                .any(|member| member.id == 4 && !member.voter)
    })
    .await;
    // A learner that is meant to stay one does.
    for _ in 0..20 {
        ticket(&first).await.unwrap();
    }
    assert!(
        first
            .members()
            .iter()
            .any(|member| member.id == 4 && !member.voter)
    );
    until("the learner is in sync", async || {
        let promoted = first
            .change_membership(MemberChange::Promote(4), soon())
            .await;
        promoted.is_ok()
    })
    .await;
    until_voters(&fourth, 4).await;

    first
        .change_membership(MemberChange::Transfer(Some(4)), soon())
        .await
        .unwrap();
    until("the fourth leads", async || {
        fourth.leadership().borrow().here
    })
    .await;
    let refused = first
        .change_membership(MemberChange::Transfer(Some(9)), soon())
        .await
        .unwrap_err();
    assert_eq!(refused.code, FailureCode::InvalidArgument);

    fourth
        .change_membership(MemberChange::Demote(4), soon())
        .await
        .unwrap();
    until("a demoted leader has stepped down", async || {
        !fourth.leadership().borrow().here
    })
    .await;
    ticket(&fourth).await.unwrap();
    first
        .change_membership(MemberChange::Remove(4), soon())
        .await
        .unwrap();
    until_voters(&first, 3).await;

    // The leader can be removed too.
    let leader = leader_of(&[&first, &second, &third]).await;
    let id = leader.id();
    leader
        .change_membership(MemberChange::Remove(id), soon())
        .await
        .unwrap();
    let rest: Vec<&Replica> = [&first, &second, &third]
        .into_iter()
        .filter(|replica| replica.id() != id)
        .collect();
    until_voters(rest[0], 2).await;
    ticket(rest[0]).await.unwrap();
    ticket(rest[1]).await.unwrap();
    until("the removed leader does not lead", async || {
        !leader.leadership().borrow().here
    })
    .await;
}

#[tokio::test]
async fn a_peer_before_0_7_is_refused_with_the_next_step() {
    let cluster = Cluster::paused();
    let _first = cluster.start(1).await;
    let service = cluster.hub.service(2, 1).unwrap();
    let greet = |software: &str| {
        let mut hello = service.hello().unwrap();
        (hello.node, hello.software) = (2, software.into());
        service.admit(&hello, None)
    };
    for software in ["0.7.0", "0.10.1", "1.0.0"] {
        assert_eq!(greet(software), Ok(()));
    }
    let refused = greet("0.6.9").unwrap_err();
    assert!(refused.is_permanent && refused.reason.contains("Stop all nodes"));
}

#[tokio::test]
async fn a_node_that_does_not_know_the_cluster_version_cannot_join() {
    let cluster = Cluster::paused();
    let first = cluster.start(1).await;
    first.form(Formation::Alone).await.unwrap();
    first.bootstrapped().await;
    let newest = engine().honours().last().unwrap().rules;
    let directory = directory_of(cluster.root.path(), 2);
    let settings = cluster.config(2, &directory);
    let transport = Arc::new(cluster.hub.transport(2, &address(2)));
    let older = Arc::new(engine().up_to_cluster_version(newest - 1));
    let second = open_as(older, settings, &directory, transport)
        .await
        .unwrap();
    let refused = second
        .form(join(&[1], false))
        .await
        .unwrap_err()
        .to_string();
    assert!(
        refused.contains(&format!("cluster version {newest}")),
        "{refused}"
    );
    assert_eq!(first.members().len(), 1);
}

#[tokio::test]
async fn the_cluster_version_is_checked_for_a_node_that_joins_during_the_bootstrap() {
    let cluster = Cluster::paused();
    let newest = engine().honours().last().unwrap().rules;
    let directory = directory_of(cluster.root.path(), 2);
    let settings = cluster.config(2, &directory);
    let transport = Arc::new(cluster.hub.transport(2, &address(2)));
    let older = Arc::new(engine().up_to_cluster_version(newest - 1));
    let second = open_as(older, settings, &directory, transport)
        .await
        .unwrap();
    let first = cluster.start(1).await;
    let join_once_it_leads = async {
        let mut leadership = first.leadership();
        leadership.wait_for(|it| it.here).await.unwrap();
        assert!(first.views().latest().cluster().is_none());
        second.form(join(&[1], false)).await
    };
    let (formed, joined) = tokio::join!(first.form(Formation::Alone), join_once_it_leads);
    formed.unwrap();
    let refused = joined.unwrap_err().to_string();
    assert!(
        refused.contains(&format!("cluster version {newest}")),
        "{refused}"
    );
    assert_eq!(first.members().len(), 1);
}

#[tokio::test]
async fn a_lagging_node_gets_a_snapshot() {
    let cluster = Cluster::paused();
    let root = cluster.root.path().to_owned();
    let start = async |id: NodeId| {
        let directory = directory_of(&root, id);
        let mut settings = cluster.config(id, &directory);
        settings.checkpoint.bytes = 1 << 20;
        let transport = Arc::new(cluster.hub.transport(id, &address(id)));
        open(settings, &directory, transport).await.unwrap()
    };
    let first = start(1).await;
    first.form(Formation::Alone).await.unwrap();
    let second = start(2).await;
    second.form(join(&[1], false)).await.unwrap();
    let third = start(3).await;
    third.form(join(&[1], false)).await.unwrap();
    until_voters(&third, 3).await;
    ticket(&first).await.unwrap();
    third.shutdown().await;
    let left_at = third.applied_index();
    drop(third);
    // Refused commands need space in the log too.
    let filler = hostd_protocol::Command::Call {
        principal: "test".into(),
        plugin: None,
        command: "no-such-command".into(),
        arguments: vec![vec![7u8; 1 << 20].into()],
        once: None,
    };
    for _ in 0..40 {
        first
            .write(filler.clone(), soon())
            .await
            .unwrap()
            .unwrap_err();
    }
    first.checkpoint(soon()).await.unwrap();
    let behind = first.applied_index();
    until("the log before the checkpoint is gone", async || {
        first.log_begins_at() > left_at + 1
    })
    .await;
    let third = start(3).await;
    until("the returned node has caught up", async || {
        third.applied_index() >= behind
    })
    .await;
    until("its log begins after the snapshot", async || {
        third.log_begins_at() > left_at + 1
    })
    .await;
    equal_states(&[&first, &second, &third]).await;
    let files = std::fs::read_dir(directory_of(&root, 3)).unwrap();
    let mut left: Vec<_> = files.map(|file| file.unwrap().file_name()).collect();
    // A node has that file only if it has replayed entries.
    left.retain(|name| name != "applying");
    left.sort();
    assert_eq!(left, ["log.journal", "log.mark", "log.redb", "state.redb"]);
}

#[tokio::test]
async fn a_stopping_leader_hands_over_first() {
    let cluster = Cluster::paused();
    let replicas = cluster.three().await;
    ticket(&replicas[0]).await.unwrap();
    for _ in 0..3 {
        let leader = leader_of(&[&replicas[0], &replicas[1], &replicas[2]]).await;
        assert!(leader.hand_over(Duration::from_secs(5)).await);
        let successor = leader.leadership().borrow().leader.clone();
        assert_ne!(successor.map(|(id, _)| id), Some(leader.id()));
        ticket(leader).await.unwrap();
    }
}

#[tokio::test]
async fn an_idle_cluster_writes_nothing() {
    let cluster = Cluster::paused();
    let replicas = cluster.three().await;
    ticket(&replicas[0]).await.unwrap();
    let [a, b, c] = &replicas;
    equal_states(&[a, b, c]).await;
    let before = a.status(true).await;
    assert_eq!(before.len(), 3);
    assert!(before.iter().all(|status| status.reachable));
    assert_eq!(
        before
            .iter()
            .filter(|status| status.role == Role::Leader)
            .count(),
        1
    );
    tokio::time::sleep(Duration::from_secs(2)).await;
    let after = a.status(true).await;
    for (before, after) in before.iter().zip(&after) {
        assert_eq!(before.last_log, after.last_log);
    }
}

#[tokio::test]
async fn a_peer_that_sets_no_deadline_does_no_harm() {
    let cluster = Cluster::paused();
    let replica = cluster.start(1).await;
    replica.form(Formation::Alone).await.unwrap();
    let _peer = cluster.join(2).await;
    let peer = cluster.hub.transport(2, &address(2));
    let request = PeerRequest::Write {
        command: Box::new(hostd_protocol::Command::OpenSession {
            principal: "test".into(),
        }),
        within: Duration::MAX,
    };
    let answer = peer.ask(
        Destination::Address(address(1)),
        request,
        Duration::from_secs(20),
    );
    assert!(matches!(answer.await, Ok(PeerResponse::Outcome(Ok(_)))));
}

#[tokio::test]
async fn concurrent_calls_share_entries() {
    let cluster = Cluster::paused();
    let replica = cluster.start(1).await;
    replica.form(Formation::Alone).await.unwrap();
    ticket(&replica).await.unwrap();
    let before = replica.applied_index();
    let calls = (0..512).map(|_| ticket(&replica));
    let numbers = futures_util::future::join_all(calls).await;
    let distinct: BTreeSet<i64> = numbers.into_iter().map(Result::unwrap).collect();
    assert_eq!(distinct.len(), 512);
    let entries = replica.applied_index() - before;
    assert!(entries <= 32, "512 calls took {entries} entries");
}

#[tokio::test]
async fn a_full_queue_refuses_calls_and_starts_nothing() {
    let cluster = Cluster::paused();
    let root = cluster.root.path().to_owned();
    let start = async |id: NodeId| {
        let directory = directory_of(&root, id);
        let mut settings = cluster.config(id, &directory);
        settings.propose.waiting_max = 8;
        let transport = Arc::new(cluster.hub.transport(id, &address(id)));
        open(settings, &directory, transport).await.unwrap()
    };
    let first = start(1).await;
    first.form(Formation::Alone).await.unwrap();
    let second = start(2).await;
    second.form(join(&[1], false)).await.unwrap();
    until_voters(&first, 2).await;
    ticket(&first).await.unwrap();
    cluster.hub.isolate(1);
    let mut calls = tokio::task::JoinSet::new();
    for _ in 0..100 {
        let replica = first.clone();
        calls.spawn(async move {
            let deadline = Instant::now() + Duration::from_secs(2);
            ticket_by(&replica, deadline).await
        });
    }
    let answers = calls.join_all().await;
    let count = |code: FailureCode| {
        let with =
            |answer: &&Result<i64, Failure>| matches!(answer, Err(failure) if failure.code == code);
        answers.iter().filter(with).count()
    };
    assert!(answers.iter().all(Result::is_err));
    assert!(count(FailureCode::Overloaded) > 50, "{answers:?}");
    // Calls that were under way when the majority was lost may still take effect, so their outcome
    // is unknown.
    let unknown = count(FailureCode::Timeout);
    assert!(unknown <= 16, "{answers:?}");
    cluster.hub.heal();
    ticket(&first).await.unwrap();
}

/// On a single thread, so the task that closes the files must get its turn there.
#[tokio::test]
async fn a_dropped_replica_closes_its_files() {
    let cluster = Cluster::on_threads();
    let replica = cluster.start(1).await;
    replica.form(Formation::Alone).await.unwrap();
    let number = ticket(&replica).await.unwrap();
    drop(replica);
    let replica = cluster.start(1).await;
    assert!(ticket(&replica).await.unwrap() > number);
}

#[tokio::test]
async fn a_dropped_replica_stops_and_can_be_started_again() {
    let cluster = Cluster::paused();
    let [first, second, third] = cluster.three().await;
    let number = ticket(&first).await.unwrap();
    assert!(first.leadership().borrow().here);
    drop(first);
    assert!(ticket(&second).await.unwrap() > number);
    let first = cluster.start(1).await;
    ticket(&first).await.unwrap();
    equal_states(&[&first, &second, &third]).await;
}

/// The entries that it logged meanwhile contradict committed ones. This is not an error of any
/// node.
#[tokio::test]
async fn a_replaced_leader_that_does_not_know_it_stops_no_node() {
    let cluster = Cluster::paused();
    let [first, second, third] = cluster.three().await;
    for _ in 0..3 {
        until("node 1 leads", async || {
            let change = MemberChange::Transfer(Some(1));
            drop(second.change_membership(change, soon()).await);
            first.leadership().borrow().here
        })
        .await;
        cluster.hub.cut(1, 2);
        cluster.hub.cut(1, 3);
        let now = Instant::now();
        let lost = (0..20).map(|_| ticket_by(&first, now + Duration::from_millis(300)));
        for lost in futures_util::future::join_all(lost).await {
            lost.unwrap_err();
        }
        let mut last = ticket(&second).await.unwrap();
        for _ in 0..40 {
            let next = ticket(&third).await.unwrap();
            assert!(next > last);
            last = next;
        }
        cluster.hub.heal();
        assert!(ticket(&first).await.unwrap() > last);
    }
    for replica in [&first, &second, &third] {
        let fault = tokio::time::timeout(Duration::from_millis(1), replica.fault());
        assert!(fault.await.is_err(), "a node has stopped");
    }
    equal_states(&[&first, &second, &third]).await;
}
