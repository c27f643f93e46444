//! Each request of the WebSocket, and messages that are not requests.

use futures_util::SinkExt as _;
use hostd_gateway::Limits;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

use super::client;
use crate::support::socket::{Socket, call};
use crate::support::{World, eventually};

#[tokio::test]
async fn hello_and_members_name_the_nodes() {
    let world = World::new(Limits::default()).await;
    let mut socket = Socket::open(world.address, &[]).await.unwrap();
    let expected = json!({
        "node": 1, "cluster": "restored", "leader": 2,
        "members": [{ "id": 2, "address": "two:11001", "voter": true }],
    });
    assert_eq!(socket.hello(Some("right")).await["result"], expected);
    let members = socket.ask(json!({ "id": 1, "op": "members" })).await;
    assert_eq!(members, json!({ "id": 1, "result": expected }));
}

#[tokio::test]
async fn the_number_of_a_session_is_a_string() {
    let world = World::new(Limits::default()).await;
    let mut socket = client(&world).await;
    let opened = socket.ask(json!({ "id": 1, "op": "open_session" })).await;
    assert_eq!(opened["result"], u64::MAX.to_string());
    let close = json!({ "id": 2, "op": "close_session", "session": opened["result"] });
    assert_eq!(socket.ask(close).await, json!({ "id": 2, "result": null }));
}

#[tokio::test]
async fn calls_run_concurrently_and_answers_that_are_ready_share_a_message() {
    let world = World::new(Limits::default()).await;
    let mut socket = client(&world).await;
    let held: Value = (1..=50).map(|id| call(id, "hold", "")).collect();
    socket.send(held).await;
    socket.settle().await;
    world.service.release();
    let (mut messages, mut answers) = (0, 0);
    while answers < 50 {
        let message: Value = serde_json::from_slice(&socket.message().await.into_data()).unwrap();
        messages += 1;
        answers += message.as_array().map_or(1, Vec::len);
    }
    assert!(messages < answers);
}

#[tokio::test]
async fn bytes_and_large_messages_arrive_unchanged() {
    let world = World::new(Limits::default()).await;
    let mut socket = client(&world).await;
    for argument in [json!({ "base64": "/wA=" }), json!("größe\"".repeat(30_000))] {
        let echo = json!({ "id": 1, "op": "call", "command": "echo", "args": [argument] });
        assert_eq!(socket.ask(echo).await["result"], argument);
    }
    eventually(|| world.gateway.load().memory_bytes() == 0).await;
}

#[tokio::test]
async fn a_watch_sends_as_many_events_as_it_has_credit() {
    let world = World::new(Limits::default()).await;
    let mut socket = client(&world).await;
    let watch = json!({ "id": 1, "op": "watch", "plugin": "flood", "credit": 1 });
    let event = socket.ask(watch).await;
    assert_eq!(event["event"], "changed");
    assert_eq!(event["data"]["revision"], "1-0");
    assert_eq!(event["resume"], "1-1");
    socket.settle().await;
    let credit = json!({ "id": 1, "op": "credit", "count": 2 });
    assert_eq!(socket.ask(&credit).await["resume"], "2-1");
    assert_eq!(socket.answer().await["resume"], "3-1");
    socket.settle().await;

    assert_eq!(world.gateway.load().watches(), 1);
    socket.send(json!({ "id": 1, "op": "cancel" })).await;
    socket.send(credit).await;
    socket.settle().await;
    assert_eq!(world.gateway.load().watches(), 0);
    let refused = json!({ "id": 1, "op": "watch", "plugin": "refused" });
    assert_eq!(socket.ask(&refused).await["error"]["code"], "unsupported");
    assert_eq!(socket.ask(&refused).await["error"]["code"], "unsupported");
}

#[tokio::test]
async fn an_invalid_request_gets_an_error_and_the_connection_goes_on() {
    let world = World::new(Limits::default()).await;
    let mut socket = client(&world).await;
    let who = r#""op":"call","command":"who""#;
    for properties in [
        r#""op":"dance""#,
        r#""command":"who""#,
        r#""op":"call""#,
        r#""op":"hello""#,
        r#""op":"close_session","session":17"#,
        r#""op":"watch","prefix":"a","topics":"b""#,
        r#""op":"watch","present":true,"from":"1""#,
        r#""op":"watch","from":"soon""#,
        r#""op":"watch","prefix":[]"#,
        &format!(r#"{who},"args":"a""#),
        &format!(r#"{who},"args":[null]"#),
        &format!(r#"{who},"timeout_ms":-1"#),
        &format!(r#"{who},"stale":"{}""#, "x".repeat(10_000)),
        &format!(r#"{who},"key":"""#),
        &format!(r#"{who},"sesion":["1",1,0]"#),
        &format!(r#"{who},"session":[1,1,0]"#),
        &format!(r#"{who},"session":["1",1,0],"key":"k""#),
    ] {
        let answer = socket
            .ask(format!(r#" [ {{"id":7,{properties}}} ] "#))
            .await;
        assert_eq!(answer["id"], 7);
        assert_eq!(answer["error"]["code"], "invalid_argument", "{properties}");
        assert!(answer.to_string().len() < 1_000);
    }
    socket.send("[ ]").await;
    socket.settle().await;
    assert!(world.service.principals.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_message_that_is_no_request_closes_the_connection() {
    let world = World::new(Limits::default()).await;
    let cancel = r#"{"id":1,"op":"cancel"}"#;
    for text in [
        "",
        "1",
        "{",
        r#"{"op":"members"}"#,
        r#"{"id":"1","op":"members"}"#,
        r#"{"id":9007199254740992,"op":"members"}"#,
        r#"[[1,"members"]]"#,
        &format!("{cancel}{cancel}"),
        &format!("[{cancel}"),
        &format!("[{cancel},]"),
        &format!("[{cancel}]]"),
    ] {
        let mut socket = client(&world).await;
        socket.send(text).await;
        assert_eq!(socket.closed().await, 1007, "{text}");
    }
    let mut socket = client(&world).await;
    socket.stream.send(Message::binary(cancel)).await.unwrap();
    assert_eq!(socket.closed().await, 1003);

    let mut socket = client(&world).await;
    let watch = json!({ "id": 1, "op": "watch" });
    socket.send(json!([watch, watch])).await;
    assert_eq!(socket.closed().await, 1008);
}

#[tokio::test]
async fn running_calls_are_answered_before_a_bad_message_closes_the_connection() {
    let world = World::new(Limits::default()).await;
    let mut socket = client(&world).await;
    socket.send(json!([call(1, "hold", ""), "nonsense"])).await;
    eventually(|| world.gateway.load().requests() == 1).await;
    world.service.release();
    assert_eq!(socket.answer().await["result"], "OK");
    assert_eq!(socket.closed().await, 1007);
}

#[tokio::test]
async fn pings_and_close_frames_are_answered() {
    let world = World::new(Limits::default()).await;
    let mut socket = client(&world).await;
    socket.stream.send(Message::Ping("7".into())).await.unwrap();
    assert_eq!(socket.message().await, Message::Pong("7".into()));
    socket.send(call(1, "hold", "")).await;
    socket.stream.close(None).await.unwrap();
    assert_eq!(socket.closed().await, 1000);
    assert_eq!(world.gateway.load().requests(), 0);
}
