//! Calls while nodes crash, answers are lost and the leader changes.

use std::collections::HashSet;
use std::net::UdpSocket;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hostd_client::{CallOptions, Client, Credentials, FailureCode, MemberChange, Watch};
use hostd_gateway::Listeners;
use hostd_quic::Close;

use crate::paused_world;
use crate::support::{FakeNode, WITHIN, World, eventually, integer};

const NONE: [&str; 0] = [];

#[tokio::test]
async fn a_retry_after_a_lost_reply_takes_effect_once() {
    let world = paused_world(2);
    let client = world.client(&[1, 2]).await;
    client.prepare().await.unwrap();
    for round in 1..=3 {
        world.node(1).proxy.lose(|packet| packet.is_answer);
        // Node 1 executes the call, and its answer is lost. Then node 2 is asked, and recognises
        // the call.
        assert_eq!(integer(client.call("ticket", NONE).await.unwrap()), round);
        world.node(1).proxy.admit_all();
        assert_eq!(world.cluster.state().tickets, round.cast_unsigned());
        // Back to node 1 for the next round.
        eventually_at(&client, 1).await;
    }
    assert_eq!(world.cluster.state().repeated, 3);
}

#[tokio::test]
async fn a_quarantined_node_does_not_hide_that_changes_are_lost() {
    let world = paused_world(2);
    let client = world.client(&[1, 2]).await;
    let error = client.watch(Watch::keys("")).next().await.unwrap_err();
    assert_eq!(error.code(), "compacted");
}

async fn eventually_at(client: &Client, id: i64) {
    // The director returns to the leader after a problem, or after some time. `members()` tells it
    // the leader.
    let deadline = tokio::time::Instant::now() + WITHIN;
    while integer(client.call("node", NONE).await.unwrap()) != id {
        assert!(tokio::time::Instant::now() < deadline, "not at node {id}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn a_client_given_only_followers_survives_the_leader() {
    let world = paused_world(3);
    let client = world.client(&[2, 3]).await;
    eventually_at(&client, 1).await;
    let stop = Arc::new(AtomicBool::new(false));
    let mut workers = Vec::new();
    for _ in 0..16 {
        let (client, stop) = (client.clone(), stop.clone());
        workers.push(tokio::spawn(async move {
            let mut tickets = Vec::new();
            while !stop.load(Ordering::Relaxed) {
                tickets.push(integer(client.call("ticket", NONE).await.unwrap()));
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            tickets
        }));
    }
    eventually(|| world.cluster.state().tickets > 200).await;
    // The leader crashes. Followers forward calls to it until they have elected another one.
    world.node(1).proxy.lose(|_| true);
    for id in [2, 3] {
        world.node(id).seen.stuck.store(true, Ordering::Relaxed);
    }
    tokio::time::sleep(Duration::from_millis(300)).await;
    world.cluster.state().leader = 0;
    for id in [2, 3] {
        world.node(id).seen.stuck.store(false, Ordering::Relaxed);
    }
    tokio::time::sleep(Duration::from_millis(300)).await;
    world.cluster.state().leader = 3;
    let before = world.cluster.state().tickets;
    eventually(|| world.cluster.state().tickets > before + 200).await;
    stop.store(true, Ordering::Relaxed);
    let mut all = HashSet::new();
    for worker in workers {
        let tickets = worker.await.unwrap();
        assert!(tickets.is_sorted());
        for ticket in tickets {
            assert!(all.insert(ticket), "ticket {ticket} was given twice");
        }
    }
    // No ticket was taken without reaching a caller.
    assert_eq!(all.len() as u64, world.cluster.state().tickets);
    eventually_at(&client, 3).await;
}

#[tokio::test]
async fn a_silent_node_is_avoided_although_its_connection_is_open() {
    let world = paused_world(3);
    let attempt_timeout = Duration::from_secs(2);
    let builder = world.builder(&[1]).attempt_timeout(attempt_timeout);
    let client = builder.connect().await.unwrap();
    client.prepare().await.unwrap();
    client.members().await.unwrap();
    world.node(1).seen.mute.store(true, Ordering::Relaxed);
    // The first call has to wait for the attempt timeout. If most calls did, the test would not
    // end in time.
    let calls = async {
        for _ in 0..200 {
            client.call("ticket", NONE).await.unwrap();
        }
    };
    tokio::time::timeout(WITHIN, calls).await.unwrap();
    assert_eq!(world.node(1).connections(), 1);
    assert_eq!(world.cluster.state().tickets, 200);
}

#[tokio::test]
async fn other_nodes_are_found_when_the_only_known_one_is_stuck() {
    let world = paused_world(3);
    world.node(2).seen.stuck.store(true, Ordering::Relaxed);
    // Shorter than the time after which the client asks for the members by itself.
    let builder = world.builder(&[2]).timeout(Duration::from_secs(25));
    let client = builder.one_shot().connect().await.unwrap();
    assert_eq!(integer(client.call("ticket", NONE).await.unwrap()), 1);
}

#[tokio::test]
async fn a_name_with_several_addresses_is_reached_at_the_one_that_answers() {
    let world = paused_world(1);
    let port = world.node(1).proxy.address().port();
    let client = Client::builder()
        .credentials(world.credentials())
        .servers([format!("localhost:{port}")])
        .connect()
        .await
        .unwrap();
    assert_eq!(integer(client.call("ticket", NONE).await.unwrap()), 1);
    client.close().await;
}

#[tokio::test]
async fn a_node_that_restarts_is_found_again() {
    let world = paused_world(1);
    let address = cluster_tests::free_address().unwrap();
    // Connected directly. A proxy would keep the connection to the old process.
    let node = FakeNode::start(&world.pki, &world.cluster, 1, address);
    world.cluster.state().members = vec![(1, address.to_string())];
    let client = Client::builder()
        .credentials(world.credentials())
        .servers([address.to_string()])
        .connect()
        .await
        .unwrap();
    assert_eq!(integer(client.call("ticket", NONE).await.unwrap()), 1);
    node.endpoint.close(0u32.into(), b"");
    node.endpoint.wait_idle().await;
    drop(node);
    let call = tokio::spawn({
        let client = client.clone();
        async move { integer(client.call("ticket", NONE).await.unwrap()) }
    });
    let _node = restart(&world, address).await;
    assert_eq!(call.await.unwrap(), 2);
}

/// Binding succeeds once the port of the earlier endpoint is free.
async fn restart(world: &World, address: std::net::SocketAddr) -> FakeNode {
    eventually(|| UdpSocket::bind(address).is_ok()).await;
    FakeNode::start(&world.pki, &world.cluster, 1, address)
}

#[tokio::test]
async fn calls_wait_for_an_election() {
    let world = paused_world(3);
    let client = world.client(&[1, 2, 3]).await;
    client.prepare().await.unwrap();
    world.cluster.state().leader = 0;
    let call = tokio::spawn({
        let client = client.clone();
        async move { client.call("ticket", NONE).await }
    });
    eventually(|| world.seen("ticket") > 3).await;
    world.cluster.state().leader = 2;
    assert_eq!(integer(call.await.unwrap().unwrap()), 1);
}

#[tokio::test]
async fn an_overloaded_node_is_asked_again() {
    let world = paused_world(1);
    let client = world.client(&[1]).await;
    client.prepare().await.unwrap();
    let failure = &world.node(1).seen.failure;
    *failure.lock().unwrap() = Some(FailureCode::Overloaded);
    let call = tokio::spawn({
        let client = client.clone();
        async move { client.call("ticket", NONE).await }
    });
    eventually(|| world.seen("ticket") > 2).await;
    *failure.lock().unwrap() = None;
    assert_eq!(integer(call.await.unwrap().unwrap()), 1);
}

#[tokio::test]
async fn after_the_deadline_the_error_says_whether_the_call_may_have_run() {
    let world = paused_world(1);
    let client = world.client(&[1]).await;
    client.prepare().await.unwrap();
    let options = CallOptions {
        timeout: Some(Duration::from_secs(2)),
        ..CallOptions::default()
    };
    let fail = async |command: &str| {
        let failed = client.call_with(command, ["x"], &options).await;
        failed.unwrap_err()
    };

    // No attempt has begun.
    world.cluster.state().leader = 0;
    let error = fail("ticket").await;
    assert_eq!((error.code(), error.exit_code()), ("no_leader", 7));
    world.cluster.state().leader = 1;

    // Each attempt is refused.
    let failure = &world.node(1).seen.failure;
    *failure.lock().unwrap() = Some(FailureCode::NoQuorum);
    let error = fail("ticket").await;
    assert_eq!((error.code(), error.exit_code()), ("no_quorum", 7));

    // The first attempts may have run, so the later refusals say nothing about the call.
    *failure.lock().unwrap() = Some(FailureCode::Timeout);
    let before = world.seen("ticket");
    let (error, ()) = tokio::join!(fail("ticket"), async {
        eventually(|| world.seen("ticket") > before + 1).await;
        *failure.lock().unwrap() = Some(FailureCode::NoQuorum);
    });
    assert_eq!(error.code(), "timeout");
    *failure.lock().unwrap() = None;

    // There is no answer at all.
    let error = fail("hold").await;
    assert_eq!((error.code(), error.exit_code()), ("timeout", 7));
    // It has no idempotency key, so it must not simply be repeated.
    assert!(
        error.message().contains("unknown. Check that"),
        "{}",
        error.message()
    );
    world.node(1).proxy.lose(|_| true);
    let error = fail("echo").await;
    assert_eq!(error.code(), "timeout");
    assert!(!error.message().contains("unknown"), "{}", error.message());
}

#[tokio::test]
async fn unreachable_servers_are_named() {
    let world = paused_world(1);
    let nobody = UdpSocket::bind("127.0.0.1:0").unwrap();
    let nobody = nobody.local_addr().unwrap().to_string();
    let builder = Client::builder()
        .credentials(world.credentials())
        .timeout(Duration::from_millis(300));
    // No resolver is asked about a name with an empty label, so a slow one cannot hold up the test.
    let error = builder
        .servers([nobody.clone(), "nowhere..invalid:1".to_owned()])
        .connect()
        .await
        .unwrap_err();
    assert_eq!((error.code(), error.exit_code()), ("unreachable", 7));
    for part in [nobody.as_str(), "nowhere..invalid:1", "-s"] {
        assert!(error.message().contains(part), "{}", error.message());
    }
}

#[tokio::test]
async fn an_expired_session_is_replaced_if_the_call_cannot_have_run() {
    let world = paused_world(2);
    let client = world.client(&[1]).await;
    assert_eq!(integer(client.call("ticket", NONE).await.unwrap()), 1);
    world.cluster.forget_sessions();
    // The call was sent once and refused, so it is sent again in a new session.
    assert_eq!(integer(client.call("ticket", NONE).await.unwrap()), 2);
    assert_eq!(world.seen("OpenSession"), 2);

    // The call was sent, its answer was lost, and the session is forgotten. So its outcome is
    // unknown.
    client.members().await.unwrap();
    let node = world.node(1);
    node.proxy.lose(|packet| packet.is_answer);
    let call = tokio::spawn({
        let client = client.clone();
        async move { client.call("ticket", NONE).await }
    });
    eventually(|| world.cluster.state().tickets == 3).await;
    world.cluster.forget_sessions();
    let error = call.await.unwrap().unwrap_err();
    assert_eq!(error.code(), "session_expired");
    assert_eq!(world.cluster.state().tickets, 3);
    // The next call has a new session.
    assert_eq!(integer(client.call("ticket", NONE).await.unwrap()), 4);
}

#[tokio::test]
async fn writes_wait_for_room_in_a_narrow_session_window() {
    let world = paused_world(1);
    let builder = world.builder(&[1]).attempt_timeout(WITHIN).timeout(WITHIN);
    let client = builder.connect().await.unwrap();
    let mut tickets = HashSet::new();
    for window in [1, 7, 4_096] {
        world.cluster.state().window = Some(window);
        let calls = (0..50).map(|_| client.call("ticket", NONE));
        let replies = futures_util::future::join_all(calls).await;
        tickets.extend(replies.into_iter().map(|reply| integer(reply.unwrap())));
    }
    assert_eq!((tickets.len(), world.cluster.state().tickets), (150, 150));
}

#[tokio::test]
async fn a_full_session_says_nothing_of_an_attempt_without_an_answer() {
    let world = paused_world(2);
    let client = world.client(&[1, 2]).await;
    client.prepare().await.unwrap();
    world.cluster.state().window = Some(0);
    // The first attempt is held up, and could run once the window is wider again.
    world.node(1).seen.stuck.store(true, Ordering::Relaxed);
    let options = CallOptions {
        timeout: Some(Duration::from_secs(2)),
        ..CallOptions::default()
    };
    let error = client
        .call_with("ticket", NONE, &options)
        .await
        .unwrap_err();
    assert_eq!(error.code(), "timeout");
}

#[tokio::test]
async fn no_space_under_a_key_says_nothing_of_an_attempt_without_an_answer() {
    let world = paused_world(2);
    let client = world.client(&[1, 2]).await;
    client.prepare().await.unwrap();
    world.node(1).seen.stuck.store(true, Ordering::Relaxed);
    let options = CallOptions {
        key: Some("over-quota".into()),
        timeout: Some(Duration::from_secs(2)),
        ..CallOptions::default()
    };
    let answer = client.call_with("ticket", NONE, &options).await;
    assert_eq!(answer.unwrap_err().code(), "timeout");
}

#[tokio::test]
async fn a_change_of_members_is_not_sent_twice() {
    let world = paused_world(2);
    let attempt_timeout = Duration::from_millis(500);
    let builder = world.builder(&[1]).attempt_timeout(attempt_timeout);
    let client = builder.connect().await.unwrap();
    client.members().await.unwrap();
    let node = world.node(1);
    node.proxy.lose(|packet| packet.is_answer);
    let call = tokio::spawn({
        let client = client.clone();
        async move { client.change_member(MemberChange::Remove(9)).await }
    });
    eventually(|| world.cluster.state().changes.len() == 1).await;
    // By now, a read would have been sent again.
    tokio::time::sleep(attempt_timeout * 4).await;
    assert_eq!(world.seen("Member"), 1);
    node.endpoint.close(0u32.into(), b"");
    node.proxy.drain_answers().unwrap();
    node.proxy.admit_all();
    let error = call.await.unwrap().unwrap_err();
    assert_eq!(error.code(), "timeout");
    assert!(error.message().contains("unknown"), "{}", error.message());
    assert_eq!(world.cluster.state().changes.len(), 1);

    // If no attempt can have begun, the change is sent again.
    world.cluster.state().leader = 0;
    let call = tokio::spawn({
        let client = client.clone();
        async move { client.change_member(MemberChange::Promote(2)).await }
    });
    eventually(|| world.seen("Member") > 3).await;
    world.cluster.state().leader = 2;
    call.await.unwrap().unwrap();
    assert_eq!(world.cluster.state().changes.len(), 2);
}

#[tokio::test]
async fn dropping_a_call_does_not_affect_others() {
    let world = paused_world(1);
    let client = world.client(&[1]).await;
    client.prepare().await.unwrap();
    for _ in 0..100 {
        let call = client.call("hold", NONE);
        assert!(
            tokio::time::timeout(Duration::from_millis(1), call)
                .await
                .is_err()
        );
    }
    assert_eq!(
        client.call("echo", ["x"]).await.unwrap(),
        hostd_client::Reply::Bytes(b"x".to_vec())
    );
    world.cluster.release();
    assert!(client.call("ticket", NONE).await.is_ok());
}

#[tokio::test]
async fn a_node_that_closes_every_connection_is_dialled_again_after_a_pause() {
    let world = paused_world(1);
    let credentials = Credentials::from_dir_node(world.pki.path(), 1).unwrap();
    let listeners = Listeners::bind_quic("127.0.0.1:0".parse().unwrap(), &credentials).unwrap();
    let builder = world.builder(&[]);
    let builder = builder.servers([listeners.quic.local_addr().unwrap().to_string()]);
    let ask = async { builder.connect().await.unwrap().members().await };
    let close_at_first_request = async {
        for _ in 0..20 {
            let connection = listeners.quic.accept().await.unwrap().await.unwrap();
            let _request = connection.accept_bi().await;
            Close::Overloaded.close(&connection, "too many connections");
        }
    };
    let begun = tokio::time::Instant::now();
    tokio::select! {
        answer = ask => panic!("{answer:?}"),
        () = close_at_first_request => {}
    }
    // The pauses grow to 100 ms.
    let elapsed = begun.elapsed();
    assert!(elapsed > Duration::from_secs(1), "{elapsed:?}");
}

#[tokio::test]
async fn only_a_caller_with_a_key_is_told_that_repeating_is_safe() {
    let world = paused_world(1);
    // It gives each call a key, which its caller does not know.
    let client = world.builder(&[1]).one_shot().connect().await.unwrap();
    for key in [None, Some("order-7".to_owned())] {
        let options = CallOptions {
            key,
            timeout: Some(Duration::from_secs(2)),
            ..CallOptions::default()
        };
        let error = client.call_with("hold", ["x"], &options).await.unwrap_err();
        assert_eq!(error.code(), "timeout");
        let is_told = error.message().contains("Repeat it with the same");
        assert_eq!(is_told, options.key.is_some(), "{error}");
    }
}

#[tokio::test]
async fn watches_that_are_not_polled_do_not_stop_another() {
    // On a paused clock, a flood makes the round trip time so short that QUIC's pacing waits for no time, again and again.
    let world = crate::support::World::new(1);
    let client = world.client(&[1]).await;
    let mut watchers = [(); 3].map(|()| client.watch(Watch::keys("").of("flood")));
    // The last one reads more than the windows of two streams.
    for (watcher, items) in watchers.iter_mut().zip([1, 1, 100]) {
        for _ in 0..items {
            // Sooner than the node resets the streams that nobody reads.
            let next = tokio::time::timeout(Duration::from_secs(10), watcher.next());
            next.await.expect("the watch goes on").unwrap();
        }
    }
}

#[tokio::test]
async fn a_node_before_0_7_is_named_with_the_advice_to_upgrade() {
    let world = paused_world(1);
    let credentials = Credentials::from_dir_node(world.pki.path(), 1).unwrap();
    let mut tls = credentials.server_config().unwrap();
    tls.alpn_protocols = vec!["hostd/2".into(), "hostd/1".into()];
    let config = hostd_quic::server_config(tls);
    let old = hostd_quic::bind("127.0.0.1:0".parse().unwrap(), Some(config)).unwrap();
    let address = old.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Some(incoming) = old.accept().await {
            assert!(incoming.await.is_err());
        }
    });
    let builder = || world.builder(&[]).servers([&address]);
    let client = builder().one_shot().connect().await.unwrap();
    for error in [
        builder().connect().await.unwrap_err(),
        client.call("ticket", NONE).await.unwrap_err(),
        client.snapshots().await.unwrap_err(),
        client.live("node", NONE).next().await.unwrap_err(),
    ] {
        assert_eq!(error.code(), "unsupported", "{error}");
        let start = format!("{address} runs a hostd before 0.7");
        assert!(error.message().starts_with(&start), "{error}");
    }
}
