//! What lasts ends with its token.

use std::time::Duration;

use hostd_gateway::Limits;
use serde_json::{Value, json};
use tokio::time::{advance, timeout};

use super::events::{answer, get};
use super::socket::subscribe;
use crate::paused_clock;
use crate::support::World;
use crate::support::live::{free, token};
use crate::support::socket::Socket;

const HOUR: u64 = 3_600;

/// Lifetime of a short token, in seconds. The wall clock does not get there, so only the paused clock ends it.
const SHORT: u64 = HOUR / 4;

/// Its connections are never looked at, so only the expiry itself can end one.
async fn world() -> World {
    let limits = Limits {
        stall_timeout: Duration::from_secs(HOUR),
        idle_timeout: Duration::from_secs(HOUR),
        ..Limits::default()
    };
    World::new(limits).await
}

fn renew(secret: &str) -> Value {
    json!({ "id": 9, "op": "renew", "secret": secret })
}

fn seconds_left(answer: &Value) -> u64 {
    answer["result"]["expires_in_ms"].as_u64().unwrap() / 1_000
}

#[tokio::test]
async fn a_websocket_ends_with_its_newest_token() {
    paused_clock::start();
    let world = world().await;
    let mut renewed = Socket::open(world.address, &[]).await.unwrap();
    let hello = json!({ "id": 0, "op": "hello", "secret": token("ada", "", SHORT) });
    renewed
        .send(json!([hello, renew(&token("ada", "", HOUR))]))
        .await;
    let mut left = [renewed.answer().await, renewed.answer().await].map(|it| seconds_left(&it));
    left.sort_unstable();
    assert!(
        left[0] <= SHORT && (HOUR / 2..=HOUR).contains(&left[1]),
        "{left:?}"
    );

    let mut expiring = Socket::greeted(world.address, Some(&token("bob", "", HOUR))).await;
    expiring.send(subscribe(1, &json!([7]))).await;
    let engine = world.service.engines.next().await;
    expiring.ask(renew(&token("bob", "", SHORT))).await;
    let mut never_renewed = Socket::greeted(world.address, Some(&token("eve", "", SHORT))).await;
    advance(Duration::from_secs(SHORT)).await;
    for socket in [&mut expiring, &mut never_renewed] {
        let closed = timeout(Duration::from_mins(2), socket.closed());
        assert_eq!(closed.await, Ok(1008));
    }
    engine.updates.closed().await;
    renewed.settle().await;
}

#[tokio::test]
async fn only_a_token_of_the_same_user_with_the_same_claims_renews() {
    let world = world().await;
    let mut socket = Socket::greeted(world.address, Some(&token("ada", "a", HOUR))).await;
    let refused = socket.ask(renew("wrong")).await;
    assert_eq!(refused["error"]["code"], "unauthenticated");
    for secret in [&token("bob", "a", HOUR), &token("ada", "b", HOUR), "right"] {
        assert_eq!(socket.ask(renew(secret)).await, refused, "{secret}");
    }
    socket.settle().await;

    let mut user = Socket::open(world.address, &[]).await.unwrap();
    let greeting = user.hello(Some("right")).await;
    assert_eq!(greeting["result"].get("expires_in_ms"), None);
    assert_eq!(user.ask(renew("right")).await, refused);
}

#[tokio::test]
async fn server_sent_events_end_with_their_token() {
    paused_clock::start();
    let world = world().await;
    let token = token("ada", "", SHORT);
    let watch = get(&world, "/v1/watch/silent", &token, "").await;
    let live = get(&world, "/v1/live/hall/free?arg=7", &token, "").await;
    let mut engine = world.service.engines.next().await;
    let (id, _) = engine.subscribed().await;
    engine.update(3, &[(id, Ok(free(40)))]);
    advance(Duration::from_secs(SHORT)).await;
    for stream in [watch, live] {
        let (_, events) = timeout(Duration::from_mins(2), answer(stream))
            .await
            .unwrap();
        assert!(events.contains("{\"code\":\"unauthenticated\""), "{events}");
    }
}
