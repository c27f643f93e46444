//! What a node does for clients behind a balancer, and on slow links.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt as _;
use hostd_gateway::Limits;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::Message;

use super::client;
use crate::paused_clock;
use crate::support::World;
use crate::support::socket::call;

#[tokio::test]
async fn a_cut_off_node_closes_only_the_connections_that_it_cannot_serve() {
    let world = World::new(Limits::default()).await;
    let mut reader = client(&world).await;
    let (mut watcher, mut writer) = (client(&world).await, client(&world).await);
    world.service.cut_off.store(true, Ordering::Relaxed);
    writer.send(call(1, "hold", "")).await;
    let refused = watcher.ask(json!({ "id": 1, "op": "watch" })).await;
    assert_eq!(refused["error"]["code"], "no_leader");
    assert_eq!(watcher.closed().await, 1013);

    // New writes are refused while the running one gets its answer.
    while writer.ask(call(2, "echo", "")).await["error"]["code"] != "no_leader" {
        reader.settle().await;
        sleep(Duration::from_millis(50)).await;
    }
    world.service.release();
    assert_eq!(writer.answer().await, json!({ "id": 1, "result": "OK" }));
    assert_eq!(writer.closed().await, 1013);
    reader.settle().await;
}

#[tokio::test]
async fn a_message_that_arrives_slowly_gets_heartbeats() {
    paused_clock::start();
    let world = World::new(Limits::default()).await;
    for expected in [Message::Pong("".into()), Message::text("+")] {
        let mut socket = client(&world).await;
        if expected.is_text() {
            socket.ask(json!({ "id": 1, "op": "split" })).await;
        }
        // The header of a message of 100 bytes.
        let mut bytes: &[u8] = &[0x81, 0xe4, 0, 0, 0, 0];
        let heard = loop {
            socket.stream.get_mut().write_all(bytes).await.unwrap();
            bytes = b" ";
            if let Ok(heard) = timeout(Duration::from_millis(100), socket.stream.next()).await {
                break heard.unwrap().unwrap();
            }
        };
        assert_eq!(heard, expected);
    }
}

#[tokio::test]
async fn a_large_message_is_split_between_characters() {
    let world = World::new(Limits::default()).await;
    let mut socket = client(&world).await;
    socket.ask(json!({ "id": 1, "op": "split" })).await;
    let text = "€".repeat(20_000);
    socket.send(call(2, "echo", &text)).await;
    let mut joined = String::new();
    loop {
        let part = socket.message().await.into_text().unwrap();
        assert!(part.len() < 20_000);
        joined.push_str(&part.as_str()[1..]);
        if part.starts_with('.') {
            break;
        }
    }
    let answers: Value = serde_json::from_str(&joined).unwrap();
    assert_eq!(answers, json!([{ "id": 2, "result": text }]));
    socket.settle().await;
}
