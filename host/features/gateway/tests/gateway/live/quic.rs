//! Over QUIC.

use std::time::Duration;

use hostd_gateway::Limits;
use hostd_protocol::{FailureCode, LiveRequest, LiveUpdate, Reply, Request, Response};

use super::{failure, not_found};
use crate::support::live::{Engine, free, run};
use crate::support::{RawClient, World, call, eventually};

fn subscribe(argument: &[u8]) -> Request {
    let Request::Call(call) = call("free", argument) else {
        unreachable!("it is a call");
    };
    Request::Live(LiveRequest::Subscribe(call))
}

/// A stream with the queries 1 and 2.
async fn subscriber(world: &World, mut client: RawClient) -> (RawClient, Engine) {
    client.ask(&[1, 2].map(|id| (id, subscribe(b"7")))).await;
    let mut engine = world.service.engines.next().await;
    for id in [1, 2] {
        assert_eq!(engine.subscribed().await.0, id);
    }
    (client, engine)
}

async fn update(client: &mut RawClient) -> LiveUpdate {
    match client.answer().await {
        Some((0, Ok(Response::Live(update)))) => update,
        other => panic!("{other:?}"),
    }
}

/// The code of the error that ends the stream.
async fn end(client: &mut RawClient) -> String {
    let (id, error) = client.answer().await.unwrap();
    assert!(id == 0 && client.answer().await.is_none());
    error.unwrap_err().code().to_owned()
}

#[tokio::test]
async fn updates_go_on_while_a_sync_waits() {
    let world = World::new(Limits::default()).await;
    let (mut client, mut engine) = subscriber(&world, world.client().await).await;
    client.ask(&[(3, Request::Live(LiveRequest::Sync))]).await;
    let sync = engine.syncing().await;
    engine.update(8, &[(1, Ok(free(40))), (2, Ok(run(Err(not_found()))))]);
    let replies = vec![(1, Ok(Ok(Reply::Integer(40)))), (2, Ok(Err(not_found())))];
    let revision = 8;
    assert_eq!(update(&mut client).await, LiveUpdate { revision, replies });
    drop(sync);
    assert!(matches!(
        client.answer().await,
        Some((3, Ok(Response::Done)))
    ));

    client.ask(&[(2, Request::Live(LiveRequest::Cancel))]).await;
    assert_eq!(engine.cancelled().await, 2);
    let RawClient {
        connection, recv, ..
    } = client;
    drop(recv);
    engine.updates.closed().await;
    eventually(|| world.gateway.load().memory_bytes() == 0).await;
    assert!(connection.close_reason().is_none());
}

#[tokio::test]
async fn a_request_that_is_refused_ends_no_other_query() {
    let world = World::new(Limits::default()).await;
    let (mut client, engine) = subscriber(&world, world.client().await).await;
    client.ask(&[(3, subscribe(&vec![0; 1 << 20]))]).await;
    let (id, refusal) = update(&mut client).await.replies.remove(0);
    assert_eq!((id, refusal.unwrap_err().code()), (3, "too_large"));
    client.ask(&[(4, call("echo", b"a"))]).await;
    let (id, refusal) = client.answer().await.unwrap();
    assert_eq!((id, refusal.unwrap_err().code()), (4, "invalid_argument"));
    engine.update(8, &[(1, Ok(free(40)))]);
    assert_eq!(update(&mut client).await.revision, 8);
}

#[tokio::test]
async fn an_error_of_the_node_and_its_stop_end_the_stream() {
    let world = World::new(Limits::default()).await;
    let (mut first, engine) = subscriber(&world, world.client().await).await;
    let lost = Err(failure(FailureCode::NoQuorum));
    engine.updates.send(lost).unwrap();
    assert_eq!(end(&mut first).await, "no_quorum");

    let second = RawClient::open(first.connection.clone()).await;
    let (mut second, _engine) = subscriber(&world, second).await;
    let stopped = world.gateway.shutdown(Duration::from_mins(5));
    let (answer, ()) = tokio::join!(second.answer(), stopped);
    assert_eq!(answer.unwrap().1.unwrap_err().code(), "unreachable");
}
