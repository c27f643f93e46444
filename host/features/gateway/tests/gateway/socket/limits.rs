//! What a WebSocket may take of a node, and how it ends.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt as _;
use hostd_gateway::Limits;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;

use super::client;
use crate::paused_clock;
use crate::support::socket::{Socket, call};
use crate::support::{World, eventually};

const SHORT: Duration = Duration::from_millis(300);

async fn world(change: impl FnOnce(&mut Limits)) -> World {
    let mut limits = Limits::default();
    change(&mut limits);
    World::new(limits).await
}

/// Sends the first bytes of a message of 2 MiB.
async fn begin_message(socket: &mut Socket, bytes: usize) {
    let header = [0x81, 0xff, 0, 0, 0, 0, 0, 0x20, 0, 0, 0, 0, 0, 0];
    let begun = [&header[..], &vec![b' '; bytes]].concat();
    socket.stream.get_mut().write_all(&begun).await.unwrap();
}

fn quiet_watch(id: u64) -> Value {
    json!({ "id": id, "op": "watch", "plugin": "quiet" })
}

#[tokio::test]
async fn a_socket_keeps_its_place_among_the_connections_while_it_is_busy() {
    let world = world(|limits| limits.connections_max = 1).await;
    let mut socket = client(&world).await;
    socket.send(quiet_watch(1)).await;
    socket.settle().await;
    assert_eq!(Socket::open(world.address, &[]).await.err(), Some(429));
    socket.send(json!({ "id": 1, "op": "cancel" })).await;
    socket.settle().await;
    client(&world).await.settle().await;
    assert!(socket.stream.next().await.unwrap().is_err());
}

#[tokio::test]
async fn calls_beyond_the_limit_wait_in_their_connection() {
    let world = world(|limits| limits.calls_max = 1).await;
    let mut socket = client(&world).await;
    let held: Value = (1..=40).map(|id| call(id, "hold", "")).collect();
    socket.send(held).await;
    eventually(|| world.service.handled.load(Ordering::Relaxed) > 16).await;
    let members = socket.ask(json!({ "id": 0, "op": "members" })).await;
    assert_eq!(members["id"], 0);
    // With `hello` and `members`.
    assert_eq!(world.service.handled.load(Ordering::Relaxed), 16 + 2);
    world.service.release();
    for _ in 0..40 {
        assert_eq!(socket.answer().await["result"], "OK");
    }
}

#[tokio::test]
async fn a_connection_has_a_limited_number_of_watches() {
    let world = World::new(Limits::default()).await;
    let mut socket = client(&world).await;
    let watches: Value = (1..=4_097).map(quiet_watch).collect();
    let refused = socket.ask(watches).await;
    assert_eq!(refused["id"], 4_097);
    assert_eq!(refused["error"]["code"], "overloaded");
    drop(socket);
    eventually(|| world.gateway.load().memory_bytes() == 0).await;
}

#[tokio::test]
async fn what_there_is_no_memory_for_is_refused() {
    let world = world(|limits| limits.memory_bytes_max = 256 << 10).await;
    let mut socket = client(&world).await;
    let answer = socket.ask(call(1, "big", "200000")).await;
    assert_eq!(answer["error"]["code"], "timeout");
    // Its text is small, and its parsed form is not.
    let args = json!({ "a": vec![json!({}); 2_000] });
    let named = json!({ "id": 1, "op": "call", "command": "who", "args": args });
    assert_eq!(socket.ask(named).await["error"]["code"], "overloaded");
    let held: Value = (1..=100).map(|id| call(id, "hold", "")).collect();
    assert_eq!(socket.ask(held).await["error"]["code"], "overloaded");
    drop(socket);
    eventually(|| world.gateway.load().memory_bytes() == 0).await;

    let mut socket = client(&world).await;
    begin_message(&mut socket, 256 << 10).await;
    assert_eq!(socket.closed().await, 1013);
}

#[tokio::test]
async fn a_message_that_is_too_large_closes_the_connection() {
    let world = world(|limits| limits.request_bytes_max = 1 << 20).await;
    let mut socket = client(&world).await;
    begin_message(&mut socket, 0).await;
    assert_eq!(socket.closed().await, 1009);
}

#[tokio::test]
async fn half_a_message_is_counted_and_its_client_is_disconnected() {
    paused_clock::start();
    let world = world(|limits| limits.stall_timeout = SHORT).await;
    let mut socket = client(&world).await;
    begin_message(&mut socket, 100_000).await;
    eventually(|| world.gateway.load().memory_bytes() == 100_000).await;
    let reason = socket.message().await.into_text().unwrap();
    assert!(reason.contains("too slowly"), "{reason}");
    assert_eq!(world.gateway.load().memory_bytes(), 0);
}

#[tokio::test]
async fn a_client_that_does_not_read_holds_little_and_is_disconnected() {
    paused_clock::start();
    let world = world(|limits| limits.stall_timeout = SHORT).await;
    let mut socket = client(&world).await;
    let watch = json!({ "id": 1, "op": "watch", "plugin": "flood", "credit": u64::MAX });
    socket.send(watch).await;
    let load = world.gateway.load();
    eventually(|| {
        assert!(load.memory_bytes() < 4 << 20);
        load.connections() == 0
    })
    .await;
    assert_eq!((load.memory_bytes(), load.watches()), (0, 0));
}

#[tokio::test]
async fn an_initial_snapshot_ends_if_it_gets_no_credit() {
    paused_clock::start();
    let world = world(|limits| limits.stall_timeout = SHORT).await;
    let mut socket = client(&world).await;
    let watch = json!({ "id": 1, "op": "watch", "plugin": "quiet", "present": true, "credit": 0 });
    assert_eq!(socket.ask(watch).await["error"]["code"], "overloaded");
}

#[tokio::test]
async fn a_client_without_hello_is_disconnected() {
    paused_clock::start();
    let world = world(|limits| limits.header_timeout = SHORT).await;
    let mut socket = Socket::open(world.address, &[]).await.unwrap();
    assert_eq!(socket.closed().await, 1008);
}

#[tokio::test]
async fn a_socket_stays_open_as_long_as_it_has_a_watch_and_answers_pings() {
    paused_clock::start();
    let world = world(|limits| {
        (limits.idle_timeout, limits.header_timeout) = (2 * SHORT, 2 * SHORT);
        limits.stall_timeout = SHORT;
    })
    .await;
    let watching = async || {
        let mut socket = Socket::open(world.address, &[]).await.unwrap();
        // In one message, so that the socket is never idle, however slow the machine is.
        let hello = json!({ "id": 0, "op": "hello", "secret": "right" });
        socket.ask(json!([hello, quiet_watch(1)])).await;
        socket
    };
    let (mut dead, mut watcher) = (watching().await, watching().await);
    // Longer than the time limits of HTTP.
    for _ in 0..3 {
        assert!(watcher.stream.next().await.unwrap().unwrap().is_ping());
    }
    watcher.settle().await;
    assert_eq!(world.gateway.load().watches(), 1);
    // It sends no request after that.
    world.service.revoked.store(true, Ordering::Relaxed);
    assert_eq!(watcher.message().await.into_text().unwrap(), "revoked");
    let reason = dead.message().await.into_text().unwrap();
    assert!(reason.contains("ping"), "{reason}");
}

#[tokio::test]
async fn a_socket_that_only_answers_pings_is_closed() {
    paused_clock::start();
    let world =
        world(|limits| (limits.stall_timeout, limits.idle_timeout) = (SHORT, 2 * SHORT)).await;
    assert_eq!(client(&world).await.closed().await, 1000);
}

#[tokio::test]
async fn a_stopping_node_answers_calls_and_ends_watches_before_it_closes() {
    let world = World::new(Limits::default()).await;
    let mut silent = Socket::open(world.address, &[]).await.unwrap();
    let mut socket = client(&world).await;
    socket
        .send(json!([call(1, "hold", ""), quiet_watch(2)]))
        .await;
    socket.settle().await;
    let stopping = tokio::spawn(world.gateway.shutdown(Duration::from_mins(1)));
    assert_eq!(silent.closed().await, 1001);
    assert_eq!(socket.answer().await["error"]["code"], "unreachable");
    assert!(!stopping.is_finished());
    world.service.release();
    assert_eq!(socket.answer().await, json!({ "id": 1, "result": "OK" }));
    assert_eq!(socket.closed().await, 1001);
    drop((silent, socket));
    stopping.await.unwrap();
}
