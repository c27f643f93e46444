//! Over the WebSocket.

use std::time::Duration;

use hostd_gateway::Limits;
use hostd_protocol::{Consistency, FailureCode, Rejection, RejectionCode, Reply};
use serde_json::{Value, json};

use super::{failure, not_found};
use crate::support::live::{Engine, free, run};
use crate::support::socket::{Socket, call};
use crate::support::{World, eventually};

pub(super) fn subscribe(id: u64, args: &Value) -> Value {
    json!({ "id": id, "op": "subscribe", "plugin": "hall", "command": "free", "args": args })
}

/// A client with untyped queries of these ids.
async fn subscriber(world: &World, ids: &[u64]) -> (Socket, Engine) {
    let mut socket = Socket::greeted(world.address, Some("right")).await;
    let requests = ids.iter().map(|id| subscribe(*id, &json!([1])));
    socket.send(requests.collect::<Value>()).await;
    let mut engine = world.service.engines.next().await;
    for id in ids {
        assert_eq!(engine.subscribed().await.0, *id);
    }
    (socket, engine)
}

async fn error(socket: &mut Socket) -> (u64, String) {
    let answer = socket.answer().await;
    let code = answer["error"]["code"].as_str().expect("an error");
    (answer["id"].as_u64().unwrap(), code.to_owned())
}

#[tokio::test]
async fn a_shared_reply_is_typed_for_named_arguments_and_a_rejection_ends_nothing() {
    let world = World::new(Limits::default()).await;
    let (mut socket, mut engine) = subscriber(&world, &[1]).await;
    let mut typed = subscribe(2, &json!({ "show": 7 }));
    typed["stale"] = true.into();
    socket.send(typed).await;
    let (id, asked) = engine.subscribed().await;
    assert_eq!((id, asked.consistency), (2, Consistency::Stale));
    assert_eq!(asked.arguments, [&b"7"[..]]);

    engine.update(9, &[(2, Ok(run(Err(not_found()))))]);
    let data = json!({ "code": "not_found", "message": "no such show" });
    let rejected = json!({ "id": 2, "event": "rejected", "revision": "9", "data": data });
    assert_eq!(socket.answer().await, rejected);
    let shared = free(40);
    engine.update(10, &[(1, Ok(shared.clone())), (2, Ok(shared))]);
    for (id, data) in [(1, json!(40)), (2, json!("40"))] {
        let reply = json!({ "id": id, "event": "reply", "revision": "10", "data": data });
        assert_eq!(socket.answer().await, reply);
    }
}

#[tokio::test]
async fn a_wrong_named_argument_is_named() {
    let world = World::new(Limits::default()).await;
    let (mut socket, mut engine) = subscriber(&world, &[1]).await;
    socket.send(subscribe(2, &json!({ "show": 7 }))).await;
    engine.subscribed().await;
    let wrong = Rejection::new(RejectionCode::InvalidArgument, "`show` is too small");
    engine.update(3, &[(2, Err(wrong.into()))]);
    assert_eq!(socket.answer().await["error"]["field"], "show");
    let answer = socket.ask(subscribe(2, &json!({ "show": "x" }))).await;
    assert_eq!(answer["error"]["field"], "show", "{answer}");
}

#[tokio::test]
async fn a_large_update_is_one_message() {
    let world = World::new(Limits::default()).await;
    let (mut socket, engine) = subscriber(&world, &[1, 2, 3]).await;
    let large = run(Ok(Reply::Text("x".repeat(100_000))));
    engine.update(4, &[1, 2, 3].map(|id| (id, Ok(large.clone()))));
    let message = socket.message().await;
    let events: Vec<Value> = serde_json::from_str(message.to_text().unwrap()).unwrap();
    assert_eq!(events.len(), 3);
}

#[tokio::test]
async fn only_the_answers_of_calls_wait_for_the_queries() {
    let world = World::new(Limits::default()).await;
    let mut plain = Socket::greeted(world.address, Some("right")).await;
    plain.settle().await;
    assert!(world.service.engines.is_empty().await);

    let (mut socket, mut engine) = subscriber(&world, &[1]).await;
    let mut blocked = call(3, "echo", "written");
    blocked["wait_ms"] = 1.into();
    for write in [call(3, "echo", "written"), blocked] {
        socket.send(write).await;
        let sync = engine.syncing().await;
        let read = json!({ "id": 2, "op": "read", "command": "nothing" });
        assert_eq!(socket.ask(read).await["id"], 2);
        engine.update(5, &[(1, Ok(free(39)))]);
        assert_eq!(socket.answer().await["data"], 39);
        drop(sync);
        assert_eq!(socket.answer().await["result"], "written");
    }

    socket.send(json!({ "id": 1, "op": "cancel" })).await;
    assert_eq!(engine.cancelled().await, 1);
    socket.settle().await;
    assert!(engine.asked.is_empty());
}

#[tokio::test]
async fn an_error_ends_one_query_or_all_and_the_connection_can_subscribe_again() {
    let world = World::new(Limits::default()).await;
    let (mut socket, engine) = subscriber(&world, &[1, 2, 3]).await;
    engine.update(4, &[(2, Err(failure(FailureCode::PermissionDenied)))]);
    assert_eq!(error(&mut socket).await, (2, "permission_denied".into()));
    let lost = Err(failure(FailureCode::NoLeader));
    engine.updates.send(lost).unwrap();
    for id in [1, 3] {
        assert_eq!(error(&mut socket).await, (id, "no_leader".into()));
    }
    socket.settle().await;
    eventually(|| world.gateway.load().memory_bytes() == 0).await;

    socket.send(subscribe(1, &json!([1]))).await;
    let mut engine = world.service.engines.next().await;
    assert_eq!(engine.subscribed().await.0, 1);
    socket.send(subscribe(1, &json!([2]))).await;
    assert_eq!(socket.closed().await, 1008);
    engine.updates.closed().await;
}

#[tokio::test]
async fn a_query_that_is_cancelled_at_once_does_not_replace_the_next_with_its_id() {
    let world = World::new(Limits::default()).await;
    let (mut socket, mut engine) = subscriber(&world, &[1]).await;
    let again = json!([
        subscribe(2, &json!({ "show": 7 })),
        { "id": 2, "op": "cancel" },
        subscribe(2, &json!({ "show": 8 })),
    ]);
    socket.send(again).await;
    let (id, mut call) = engine.subscribed().await;
    // The connection's time slice may end after the first request.
    if call.arguments == [&b"7"[..]] {
        assert_eq!(engine.cancelled().await, id);
        call = engine.subscribed().await.1;
    }
    assert_eq!(call.arguments, [&b"8"[..]]);
}

#[tokio::test]
async fn a_connection_holds_very_many_queries_up_to_its_limits() {
    let world = World::new(Limits::default()).await;
    let ids: Vec<u64> = (1..=16_384).collect();
    let (mut socket, _engine) = subscriber(&world, &ids).await;
    socket.send(subscribe(0, &json!([1]))).await;
    assert_eq!(error(&mut socket).await, (0, "overloaded".into()));
    let long = json!(["x".repeat(64 << 10)]);
    socket.send(subscribe(0, &long)).await;
    assert_eq!(error(&mut socket).await, (0, "too_large".into()));
    assert!(world.gateway.load().memory_bytes() >= 64 << 20);
    drop(socket);
    eventually(|| world.gateway.load().memory_bytes() == 0).await;
}

#[tokio::test]
async fn a_reply_for_which_there_is_no_memory_ends_its_query() {
    let limits = Limits {
        memory_bytes_max: 200_000,
        ..Limits::default()
    };
    let world = World::new(limits).await;
    let (mut socket, mut engine) = subscriber(&world, &[1, 2]).await;
    engine.update(4, &[(1, Ok(run(Ok(Reply::Text("x".repeat(1 << 20))))))]);
    assert_eq!(error(&mut socket).await, (1, "overloaded".into()));
    assert_eq!(engine.cancelled().await, 1);
    engine.update(5, &[(2, Ok(free(1)))]);
    assert_eq!(socket.answer().await["data"], 1);
}

#[tokio::test]
async fn a_node_that_stops_sends_subscribers_to_another() {
    let world = World::new(Limits::default()).await;
    let (mut socket, _engine) = subscriber(&world, &[1]).await;
    let told = async move {
        assert_eq!(error(&mut socket).await, (1, "unreachable".into()));
        assert_eq!(socket.closed().await, 1001);
    };
    tokio::join!(told, world.gateway.shutdown(Duration::from_mins(5)));
}
