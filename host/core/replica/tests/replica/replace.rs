//! A member that lost its data returns under its number, with an empty directory.

use std::{path::Path, time::Duration};

use hostd_protocol::{MemberChange, NodeId};
use hostd_replica::{Formation, Replica, network::Lane, types::Vote};
use openraft::raft::AppendEntriesRequest;
use tokio::time::Instant;

use crate::support::{
    cluster::{Cluster, address, join},
    directory_of, equal_states, soon, ticket, ticket_by, until, until_voters,
};

/// A node with this number whose directory is empty.
async fn start_anew(cluster: &Cluster, id: NodeId) -> Replica {
    let directory = directory_of(cluster.root.path(), id);
    std::fs::rename(&directory, directory.with_extension("aside")).unwrap();
    let directory = directory_of(cluster.root.path(), id);
    cluster.start_in(id, &directory, true).await
}

async fn stop(replica: Replica) {
    replica.shutdown().await;
    drop(replica);
}

async fn lead(replica: &Replica, by: &Replica) {
    until("the wanted node leads", async || {
        let change = MemberChange::Transfer(Some(replica.id()));
        drop(by.change_membership(change, soon()).await);
        replica.leadership().borrow().here
    })
    .await;
}

#[tokio::test]
async fn a_member_that_lost_its_data_returns_under_its_number() {
    let cluster = Cluster::paused();
    let [first, second, third] = cluster.three().await;
    let before = ticket(&first).await.unwrap();
    // Done for a follower and for a leader.
    lead(&third, &first).await;
    stop(third).await;
    let third = start_anew(&cluster, 3).await;
    third.form(join(&[1, 2], false)).await.unwrap();
    until_voters(&third, 3).await;
    assert!(ticket(&third).await.unwrap() > before);
    equal_states(&[&first, &second, &third]).await;

    // It is a member now. It needs no flag any more, and the others accept it.
    stop(third).await;
    let third = cluster.start(3).await;
    third.form(join(&[1, 2], false)).await.unwrap();
    equal_states(&[&first, &second, &third]).await;
}

/// The bootstrap node's log begins with a membership in which it is the only voter. The entries after it need more than one
/// message, so for a while this is the newest membership that the new directory knows.
#[tokio::test]
async fn a_bootstrap_node_that_lost_its_data_does_not_elect_itself() {
    const ENTRIES: usize = 1_500;

    let cluster = Cluster::paused();
    let first = cluster.start(1).await;
    first.form(Formation::Alone).await.unwrap();
    for _ in 0..ENTRIES {
        ticket(&first).await.unwrap();
    }
    let (second, third) = (cluster.join(2).await, cluster.join(3).await);
    until_voters(&second, 3).await;
    lead(&second, &first).await;
    stop(first).await;
    let term = second.leadership().borrow().term;

    cluster.hub.delay(1, Duration::from_millis(200));
    let first = start_anew(&cluster, 1).await;
    let before = ticket(&second).await.unwrap();
    first.form(join(&[2, 3], false)).await.unwrap();
    until_voters(&first, 3).await;
    assert_eq!(
        second.leadership().borrow().term,
        term,
        "nobody was elected"
    );
    assert!(ticket(&first).await.unwrap() > before);
    equal_states(&[&first, &second, &third]).await;
}

#[tokio::test]
async fn a_learner_that_lost_its_data_stays_a_learner() {
    let cluster = Cluster::paused();
    let [first, second, third] = cluster.three().await;
    first
        .change_membership(MemberChange::Demote(3), soon())
        .await
        .unwrap();
    stop(third).await;
    let third = start_anew(&cluster, 3).await;
    third.form(join(&[1, 2], false)).await.unwrap();
    equal_states(&[&first, &second, &third]).await;
    // Learners become voters in the order of their numbers, so this one shows when node 3 would have become one.
    let fourth = cluster.start(4).await;
    fourth.form(join(&[1], false)).await.unwrap();
    let votes = |id| {
        let members = first.members();
        members.iter().any(|node| node.id == id && node.voter)
    };
    until("a new node votes", async || votes(4)).await;
    assert!(!votes(3), "{:?}", first.members());
}

#[tokio::test]
async fn without_a_majority_of_the_others_it_waits_and_does_not_vote() {
    let cluster = Cluster::paused();
    let [first, second, third] = cluster.three().await;
    ticket(&first).await.unwrap();
    stop(second).await;
    stop(third).await;
    let third = start_anew(&cluster, 3).await;
    let forming = tokio::spawn({
        let third = third.clone();
        async move { third.form(join(&[1, 2], false)).await }
    });
    // With the vote of the lost directory, node 1 would have a majority.
    let within = Instant::now() + Duration::from_secs(3);
    ticket_by(&first, within).await.unwrap_err();
    assert!(!third.is_initialized(), "nobody can have taken it in");
    assert!(!forming.is_finished());

    let second = cluster.start(2).await;
    forming.await.unwrap().unwrap();
    until_voters(&third, 3).await;
    equal_states(&[&first, &second, &third]).await;
}

#[tokio::test]
async fn a_node_that_was_away_learns_from_a_leader_that_was_replaced_meanwhile() {
    let cluster = Cluster::paused();
    let [first, second, third] = cluster.three().await;
    let fourth = cluster.start(4).await;
    fourth.form(join(&[1], false)).await.unwrap();
    until_voters(&fourth, 4).await;
    // A learner, so that the others are a majority while both are away.
    first
        .change_membership(MemberChange::Demote(4), soon())
        .await
        .unwrap();
    stop(fourth).await;
    stop(third).await;
    let third = start_anew(&cluster, 3).await;
    third.form(join(&[1, 2], false)).await.unwrap();
    until("the one that came back votes", async || {
        let members = first.members();
        members.iter().filter(|member| member.voter).count() == 3
    })
    .await;
    // It is an ordinary member by now.
    stop(third).await;
    let third = cluster.start(3).await;
    lead(&third, &first).await;
    ticket(&third).await.unwrap();
    let fourth = cluster.start(4).await;
    equal_states(&[&first, &second, &third, &fourth]).await;
}

#[tokio::test]
async fn a_node_asks_the_others_whether_it_was_removed() {
    let cluster = Cluster::paused();
    let [first, second, third] = cluster.three().await;
    assert!(!third.is_removed(vec![address(1), address(2)]).await);
    stop(third).await;
    first
        .change_membership(MemberChange::Remove(3), soon())
        .await
        .unwrap();
    let third = cluster.start(3).await;
    until("the others say that it was removed", async || {
        third.is_removed(Vec::new()).await
    })
    .await;
    assert!(!first.is_removed(vec![address(3)]).await);
    stop(third).await;
    let third = start_anew(&cluster, 3).await;
    third.form(join(&[1, 2], false)).await.unwrap();
    until_voters(&third, 3).await;
    equal_states(&[&first, &second, &third]).await;
}

/// Bootstraps node 1, and copies its directory before others join. According to that copy it is the only voter.
async fn bootstrap_and_copy(cluster: &Cluster) -> Replica {
    let directory = directory_of(cluster.root.path(), 1);
    let first = cluster.start(1).await;
    first.form(Formation::Alone).await.unwrap();
    ticket(&first).await.unwrap();
    stop(first).await;
    copy_files(&directory, &directory.with_extension("copy"));
    cluster.start(1).await
}

async fn start_copy(cluster: &Cluster, id: NodeId) -> Replica {
    let directory = directory_of(cluster.root.path(), id);
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::rename(directory.with_extension("copy"), &directory).unwrap();
    cluster.start(id).await
}

/// Waits for the end of the joint membership too, in which the old voters are still needed.
async fn until_only_voters(replica: &Replica, count: usize) {
    until("the change of the voters is complete", async || {
        let applied = replica.membership().borrow().clone();
        matches!(&applied.membership().get_joint_config()[..], [voters] if voters.len() == count)
    })
    .await;
}

async fn until_it_asks_for_recovery(replica: &Replica) {
    let reason = tokio::time::timeout_at(soon(), replica.fault()).await;
    let reason = reason.expect("it finds out that it is wrong");
    assert!(reason.contains("--recover"), "{reason}");
}

/// The first message that the copy gets is the first of a new leader, which names no commit. The copy's write has the
/// same term and index as another entry of the cluster, so Raft sees no conflict.
#[tokio::test]
async fn an_old_copy_of_the_bootstrap_node_stops_without_harm() {
    let cluster = Cluster::paused();
    let directory = directory_of(cluster.root.path(), 1);
    let first = bootstrap_and_copy(&cluster).await;
    let (second, third) = (cluster.join(2).await, cluster.join(3).await);
    until_only_voters(&second, 3).await;
    let heartbeats = cluster.hub.hold(1, Lane::Control);
    let entries = cluster.hub.hold(1, Lane::Append);
    stop(first).await;
    let mut last = ticket(&second).await.unwrap();

    cluster.hub.isolate(1);
    let first = start_copy(&cluster, 1).await;
    ticket(&first).await.unwrap();
    cluster.hub.heal();
    drop(entries);
    until_it_asks_for_recovery(&first).await;
    drop(heartbeats);
    for replica in [&second, &third] {
        let next = ticket(replica).await.unwrap();
        assert!(next > last, "{next} after {last}");
        last = next;
    }
    stop(first).await;
    // The reason is saved in its files, for the next start with `--recover`.
    let first = cluster.start_in(1, &directory, true).await;
    assert!(first.was_contradicted());
    stop(first).await;
    let first = start_anew(&cluster, 1).await;
    first.form(join(&[2, 3], false)).await.unwrap();
    equal_states(&[&first, &second, &third]).await;
}

/// The other voter cannot lead without this one, so the copy gets only requests for its vote.
#[tokio::test]
async fn an_old_copy_with_a_longer_log_and_a_higher_term_stops_for_a_candidate() {
    let cluster = Cluster::paused();
    let first = bootstrap_and_copy(&cluster).await;
    let second = cluster.join(2).await;
    until_only_voters(&second, 2).await;
    stop(first).await;

    cluster.hub.isolate(1);
    let mut first = start_copy(&cluster, 1).await;
    let term = second.leadership().borrow().term;
    while first.leadership().borrow().term <= term {
        stop(first).await;
        first = cluster.start(1).await;
        for _ in 0..second.applied_index() {
            ticket(&first).await.unwrap();
        }
    }
    cluster.hub.heal();
    until_it_asks_for_recovery(&first).await;
}

#[tokio::test]
async fn the_last_voter_is_not_taken_for_an_old_copy() {
    let cluster = Cluster::paused();
    let first = cluster.start(1).await;
    first.form(Formation::Alone).await.unwrap();
    let deposed = Vote::new_committed(first.leadership().borrow().term, 1);
    let second = cluster.join(2).await;
    until_only_voters(&second, 2).await;
    lead(&second, &first).await;
    second
        .change_membership(MemberChange::Demote(1), soon())
        .await
        .unwrap();
    until_only_voters(&first, 1).await;

    // A late message of the deposed leader, whose log ended with a membership that was never committed.
    let mut hello = cluster.hub.service(2, 1).unwrap().hello().unwrap();
    hello.member_as_of = Some(second.applied_index() + 100);
    let request = AppendEntriesRequest {
        vote: deposed,
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    let service = cluster.hub.service(1, 2).unwrap();
    drop(service.append(&hello, request).await);
    assert!(!second.was_contradicted());
    equal_states(&[&second, &first]).await;
}

#[tokio::test]
async fn a_leader_whose_demotion_has_timed_out_does_not_lead_as_a_learner() {
    let cluster = Cluster::paused();
    let [first, second, _third] = cluster.three().await;
    lead(&first, &second).await;
    until_only_voters(&first, 3).await;
    let entries = [2, 3].map(|id| cluster.hub.hold(id, Lane::Append));
    let deadline = tokio::time::Instant::now() + std::time::Duration::from_millis(300);
    let demoted = first.change_membership(MemberChange::Demote(1), deadline);
    assert_eq!(demoted.await.unwrap_err().code.as_str(), "timeout");
    drop(entries);
    until_only_voters(&first, 2).await;
    until("a voter leads", async || !first.is_leader()).await;
    ticket(&first).await.unwrap();
}

/// The leader knows that this follower had more entries.
#[tokio::test]
async fn an_old_copy_of_a_follower_stops_and_says_why() {
    let cluster = Cluster::paused();
    let [first, second, third] = cluster.three().await;
    lead(&first, &second).await;
    stop(third).await;
    let directory = directory_of(cluster.root.path(), 3);
    let copy = directory.with_extension("copy");
    copy_files(&directory, &copy);

    let third = cluster.start(3).await;
    for _ in 0..3 {
        ticket(&third).await.unwrap();
    }
    equal_states(&[&first, &second, &third]).await;
    stop(third).await;

    let third = start_copy(&cluster, 3).await;
    until_it_asks_for_recovery(&third).await;
    stop(third).await;
    let third = cluster.start_in(3, &directory, true).await;
    assert!(third.was_contradicted());
    stop(third).await;
    ticket(&first).await.unwrap();
}

fn copy_files(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        if entry.file_type().unwrap().is_file() {
            std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}
