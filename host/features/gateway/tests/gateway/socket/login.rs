//! Who may open a WebSocket, and as whom it is served.

use std::sync::atomic::Ordering;
use std::time::Duration;

use hostd_gateway::{Limits, Require};
use serde_json::json;
use tokio::time::Instant;

use super::client;
use crate::http::{asked, dial};
use crate::support::World;
use crate::support::socket::{Socket, call};

async fn open(world: &World, headers: &[(&str, &str)]) -> Socket {
    Socket::open(world.address, headers).await.unwrap()
}

#[tokio::test]
async fn a_secret_a_header_or_a_certificate_identifies_the_client() {
    let world = World::new(Limits::default()).await;
    let who = call(1, "who", "");
    assert_eq!(client(&world).await.ask(&who).await["result"], "tester");

    let mut socket = open(&world, &[]).await;
    let hello = json!({ "id": 0, "op": "hello", "password": "right" });
    assert_eq!(socket.ask(json!([hello, who])).await["id"], 0);
    assert_eq!(socket.answer().await["result"], "tester");

    let mut socket = open(&world, &[("Authorization", "Bearer right")]).await;
    socket.hello(None).await;
    assert_eq!(socket.ask(&who).await["result"], "tester");

    let stream = dial(&world, b"http/1.1").await;
    let mut socket = Socket::over(stream, &[]).await.unwrap();
    socket.hello(Some("right")).await;
    assert_eq!(socket.ask(&who).await["result"], "admin");
}

#[tokio::test]
async fn a_wrong_secret_is_delayed_and_audited_and_ends_the_connection() {
    let world = World::new(Limits::default()).await;
    let mut socket = open(&world, &[]).await;
    let hello = |secret| json!({ "id": 0, "op": "hello", "secret": secret });
    let begun = Instant::now();
    let answer = socket.ask(json!([hello("wrong"), hello("right")])).await;
    assert!(begun.elapsed() >= Duration::from_millis(100));
    assert_eq!(answer["error"]["code"], "unauthenticated");
    assert_eq!(socket.closed().await, 1008);
    assert_eq!(world.service.refusals.lock().unwrap().len(), 1);

    let refused = Socket::open(world.address, &[("Authorization", "Bearer wrong")]).await;
    assert_eq!(refused.err(), Some(401));
    let answer = open(&world, &[]).await.hello(None).await;
    assert_eq!(answer["error"]["code"], "unauthenticated");
    assert_eq!(world.service.refusals.lock().unwrap().len(), 3);
}

#[tokio::test]
async fn the_close_reason_does_not_quote_a_password() {
    let world = World::new(Limits::default()).await;
    let mut socket = open(&world, &[]).await;
    let hello = json!({ "id": 0, "op": "hello", "password": 918_273 });
    assert_eq!(socket.ask(hello).await["error"]["code"], "invalid_argument");
    let reason = socket.message().await.into_text().unwrap();
    assert_eq!(reason, "hello was refused: invalid_argument");
}

#[tokio::test]
async fn a_node_that_closes_keeps_only_the_sockets_with_a_certificate() {
    let world = World::new(Limits::default()).await;
    let (mut user, mut late) = (client(&world).await, open(&world, &[]).await);
    let stream = dial(&world, b"http/1.1").await;
    let mut certified = Socket::over(stream, &[]).await.unwrap();
    certified.hello(None).await;

    world.service.closed.store(true, Ordering::Relaxed);
    let answer = user.ask(call(1, "who", "")).await;
    assert_eq!(answer["error"]["code"], "permission_denied");
    assert_eq!(user.closed().await, 1008);
    let answer = late.hello(Some("right")).await;
    assert_eq!(answer["error"]["code"], "permission_denied");
    certified.settle().await;
}

#[tokio::test]
async fn nothing_is_served_before_hello() {
    let world = World::new(Limits::default()).await;
    world.service.anonymous.store(true, Ordering::Relaxed);
    let mut socket = open(&world, &[]).await;
    let answer = socket.ask(call(1, "who", "")).await;
    assert_eq!(answer["error"]["code"], "unauthenticated");
    assert_eq!(socket.closed().await, 1008);

    let mut socket = open(&world, &[]).await;
    let secret = "x".repeat(32 << 10);
    socket
        .send(json!({ "id": 0, "op": "hello", "secret": secret }))
        .await;
    assert_eq!(socket.closed().await, 1009);
    assert_eq!(world.service.handled.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn a_page_of_another_origin_cannot_open_a_socket() {
    let world = World::new(Limits::default()).await;
    world.service.anonymous.store(true, Ordering::Relaxed);
    for header in [
        ("Origin", "http://other.example"),
        ("Origin", "http://127.0.0.1:3000"),
        ("Origin", "null"),
        ("Sec-Fetch-Site", "cross-site"),
    ] {
        let refused = Socket::open(world.address, &[header]).await;
        assert_eq!(refused.err(), Some(403), "{header:?}");
    }
    assert_eq!(world.service.refusals.lock().unwrap().len(), 4);
    let mut own = open(&world, &[("Origin", "http://127.0.0.1:11001")]).await;
    own.hello(None).await;
    own.settle().await;
}

#[tokio::test]
async fn an_unknown_host_name_needs_a_login() {
    let world = World::new(Limits::default()).await;
    world.service.anonymous.store(true, Ordering::Relaxed);
    let rebound = [
        ("Host", "other.example"),
        ("Origin", "http://other.example"),
    ];
    let mut socket = open(&world, &rebound).await;
    assert_eq!(
        socket.hello(None).await["error"]["code"],
        "permission_denied"
    );
    assert_eq!(socket.closed().await, 1008);
    let mut socket = open(&world, &rebound).await;
    socket.hello(Some("right")).await;
    socket.settle().await;
}

#[tokio::test]
async fn a_node_that_is_closed_or_requires_tls_refuses_the_handshake() {
    let world = World::new(Limits::default()).await;
    world.service.closed.store(true, Ordering::Relaxed);
    assert_eq!(Socket::open(world.address, &[]).await.err(), Some(403));
    let world = World::requiring(Limits::default(), Require::Tls).await;
    assert_eq!(Socket::open(world.address, &[]).await.err(), Some(403));
}

#[tokio::test]
async fn a_client_that_is_no_longer_accepted_is_refused_and_disconnected() {
    let world = World::new(Limits::default()).await;
    world.service.anonymous.store(true, Ordering::Relaxed);
    let mut anonymous = Socket::greeted(world.address, None).await;
    let mut user = client(&world).await;
    world.service.anonymous.store(false, Ordering::Relaxed);
    let answer = anonymous.ask(call(1, "who", "")).await;
    assert_eq!(answer["error"]["code"], "unauthenticated");
    assert_eq!(anonymous.closed().await, 1008);
    user.settle().await;

    world.service.revoked.store(true, Ordering::Relaxed);
    let answer = user.ask(call(1, "who", "")).await;
    assert_eq!(answer["error"]["code"], "unauthenticated");
    assert_eq!(user.closed().await, 1008);
    let answer = open(&world, &[]).await.hello(Some("right")).await;
    assert_eq!(answer["error"]["code"], "unauthenticated");
    assert!(world.service.principals.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_plain_request_is_told_what_the_route_is() {
    let world = World::new(Limits::default()).await;
    let answer = asked(&world, "GET /v1/socket HTTP/1.0\r\n\r\n").await;
    assert!(answer.starts_with("HTTP/1.0 426 "), "{answer}");
    assert!(answer.contains("upgrade: websocket\r\n"), "{answer}");
    assert!(answer.contains("ws://ADDRESS/v1/socket"), "{answer}");
}

#[tokio::test]
async fn a_handshake_needs_a_key_of_sixteen_bytes() {
    let world = World::new(Limits::default()).await;
    for key in ["", "AAAA", "not base64"] {
        let refused = Socket::open(world.address, &[("Sec-WebSocket-Key", key)]).await;
        assert_eq!(refused.err(), Some(426), "{key}");
    }
}
