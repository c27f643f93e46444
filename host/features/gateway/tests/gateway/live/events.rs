//! As server-sent events.

use std::time::Duration;

use hostd_gateway::Limits;
use hostd_protocol::FailureCode;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{failure, not_found};
use crate::support::live::{free, run};
use crate::support::{World, eventually};

/// In HTTP/1.0, whose answers have no chunks.
pub(super) async fn get(world: &World, target: &str, secret: &str, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(world.address).await.unwrap();
    let head = format!("GET {target} HTTP/1.0\r\nAuthorization: Bearer {secret}\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    stream
}

/// The status and the body of a whole answer.
pub(super) async fn answer(mut stream: TcpStream) -> (u16, String) {
    let mut text = String::new();
    stream.read_to_string(&mut text).await.unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    (
        head[9..12].parse().unwrap(),
        body.replace(": alive\n\n", ""),
    )
}

#[tokio::test]
async fn replies_and_rejections_are_events_until_an_error() {
    let world = World::new(Limits::default()).await;
    for (query, data) in [("arg=7", "40"), ("args=%7B%22show%22:7%7D", "\"40\"")] {
        let stream = get(&world, &format!("/v1/live/hall/free?{query}"), "right", "").await;
        let mut engine = world.service.engines.next().await;
        let (id, call) = engine.subscribed().await;
        assert_eq!(call.arguments, [&b"7"[..]]);
        engine.update(3, &[(id, Ok(run(Err(not_found()))))]);
        engine.update(4, &[(id, Ok(free(40)))]);
        engine.update(5, &[(id, Err(failure(FailureCode::PermissionDenied)))]);
        let events = format!(
            "event: rejected\nid: 3\ndata: {{\"code\":\"not_found\",\"message\":\"no such show\"}}\n\n\
             event: reply\nid: 4\ndata: {data}\n\n\
             event: error\ndata: {{\"code\":\"permission_denied\",\"message\":\"so\"}}\n\n"
        );
        assert_eq!(answer(stream).await, (200, events));
    }
    eventually(|| world.gateway.load().memory_bytes() == 0).await;
}

#[tokio::test]
async fn an_error_before_the_first_reply_has_a_status_unless_an_event_source_should_ask_again() {
    let world = World::new(Limits::default()).await;
    let source = "Accept: text/event-stream\r\nCache-Control: no-cache\r\n";
    for (code, headers, status, start) in [
        (FailureCode::PermissionDenied, source, 403, "{"),
        (FailureCode::NoLeader, "", 503, "{"),
        (FailureCode::NoLeader, source, 200, "retry: "),
    ] {
        let stream = get(&world, "/v1/live/hall/free?arg=7", "right", headers).await;
        let mut engine = world.service.engines.next().await;
        let (id, _) = engine.subscribed().await;
        engine.update(3, &[(id, Err(failure(code)))]);
        let answer = answer(stream).await;
        assert!(
            answer.0 == status && answer.1.starts_with(start),
            "{answer:?}"
        );
    }
    for query in [
        "args=[7]",
        "args=%7B%7D&arg=7",
        "args=%7B%7D&args=%7B%7D",
        "show=7",
    ] {
        let stream = get(&world, &format!("/v1/live/hall/free?{query}"), "right", "").await;
        assert_eq!(answer(stream).await.0, 400, "{query}");
    }
}

#[tokio::test]
async fn a_query_ends_with_its_client_and_with_the_node() {
    let world = World::new(Limits::default()).await;
    let subscriber = async || {
        let stream = get(&world, "/v1/live/hall/free?arg=7", "right", "").await;
        let mut engine = world.service.engines.next().await;
        let (id, _) = engine.subscribed().await;
        engine.update(3, &[(id, Ok(free(40)))]);
        stream.peek(&mut [0]).await.unwrap();
        (stream, engine)
    };
    let (stream, engine) = subscriber().await;
    drop(stream);
    engine.updates.closed().await;

    let (stream, _engine) = subscriber().await;
    let stopped = world.gateway.shutdown(Duration::from_mins(5));
    let ((_, events), ()) = tokio::join!(answer(stream), stopped);
    assert!(
        events.contains("error\ndata: {\"code\":\"unreachable\""),
        "{events}"
    );
}
