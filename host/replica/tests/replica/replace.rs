//! A member that lost its data returns under its number, with an empty directory.

use std::{path::Path, time::Duration};

use hostd_protocol::{MemberChange, NodeId};
use hostd_replica::{Formation, Replica};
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

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lost_its_data_returns_under_its_number() {
    let cluster = Cluster::new();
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
#[tokio::test(flavor = "multi_thread")]
async fn a_bootstrap_node_that_lost_its_data_does_not_elect_itself() {
    const ENTRIES: usize = 1_500;

    let cluster = Cluster::new();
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

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_that_lost_its_data_stays_a_learner() {
    let cluster = Cluster::new();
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

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_of_the_others_it_waits_and_does_not_vote() {
    let cluster = Cluster::new();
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

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_away_learns_from_a_leader_that_was_replaced_meanwhile() {
    let cluster = Cluster::new();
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

#[tokio::test(flavor = "multi_thread")]
async fn a_node_asks_the_others_whether_it_was_removed() {
    let cluster = Cluster::new();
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

/// An operator copies the bootstrap node's directory back from before the others joined. According to that copy it is the only
/// voter, so it leads itself.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_copy_of_the_bootstrap_node_stops_without_harm() {
    let cluster = Cluster::new();
    let directory = directory_of(cluster.root.path(), 1);
    let first = cluster.start(1).await;
    first.form(Formation::Alone).await.unwrap();
    ticket(&first).await.unwrap();
    stop(first).await;
    let copy = directory.with_extension("copy");
    copy_files(&directory, &copy);

    let first = cluster.start(1).await;
    let (second, third) = (cluster.join(2).await, cluster.join(3).await);
    until_voters(&second, 3).await;
    let mut last = ticket(&second).await.unwrap();
    lead(&second, &first).await;
    stop(first).await;
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::rename(&copy, &directory).unwrap();

    let first = cluster.start(1).await;
    let reason = tokio::time::timeout(Duration::from_mins(1), first.fault());
    let reason = reason.await.expect("it finds out that it is wrong");
    assert!(reason.contains("--recover"), "{reason}");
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

/// The leader knows that this follower had more entries.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_copy_of_a_follower_stops_and_says_why() {
    let cluster = Cluster::new();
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
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::rename(&copy, &directory).unwrap();

    let third = cluster.start(3).await;
    let reason = tokio::time::timeout(Duration::from_secs(20), third.fault());
    let reason = reason.await.expect("it finds out that it is wrong");
    assert!(reason.contains("--recover"), "{reason}");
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
