//! Watches over QUIC.
use std::time::Duration;

use hostd_gateway::Limits;
use hostd_protocol::{CallError, FailureCode, Request, Response, Revision, Watch, WatchItem};
use hostd_quic::Close;
use quinn::ReadError;

use crate::paused_clock;
use crate::support::{RawClient, World, call};

fn watch(plugin: &str) -> Request {
    Request::Watch(Watch::keys("").of(plugin))
}

async fn watching(client: &RawClient, plugin: &str) -> RawClient {
    let mut watcher = RawClient::open(client.connection.clone()).await;
    watcher.ask(&[(7, watch(plugin))]).await;
    watcher
}

fn code(answer: &Result<Response, CallError>) -> &str {
    answer.as_ref().expect_err("an error").code()
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_and_requests_share_a_connection() {
    let world = World::new(Limits::default()).await;
    let mut client = world.client().await;
    client.ask(&[(1, call("echo", b"a"))]).await;
    let _silent = watching(&client, "silent").await;
    let mut flooded = watching(&client, "flood").await;
    for index in 1..=50 {
        let (id, item) = flooded.answer().await.unwrap();
        let Ok(Response::Watched(WatchItem::Changed(changed))) = item else {
            panic!("{item:?}");
        };
        assert_eq!((id, changed.revision), (7, Revision::start_of(index)));
    }
    client.ask(&[(2, call("echo", b"b"))]).await;
    assert_eq!(client.answers(2).await[1].0, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_that_is_refused_says_so_and_ends_alone() {
    let world = World::new(Limits::default()).await;
    let mut client = world.client().await;
    let mut watcher = watching(&client, "refused").await;
    let (id, refused) = watcher.answer().await.unwrap();
    assert_eq!((id, code(&refused)), (7, "unsupported"));
    assert!(watcher.answer().await.is_none());
    client.ask(&[(1, call("echo", b"a"))]).await;
    assert!(client.answer().await.unwrap().1.is_ok());
}

#[tokio::test]
async fn only_the_watcher_that_reads_nothing_is_disconnected() {
    paused_clock::start();
    let limits = Limits {
        stall_timeout: Duration::from_millis(300),
        ..Limits::default()
    };
    let world = World::new(limits).await;
    let mut client = world.client().await;
    let silent = watching(&client, "silent").await;
    crate::support::eventually(|| world.gateway.load().watches() == 1).await;
    let mut slow = watching(&client, "flood").await;
    // The flood has begun, so the count can fall to 1 only by its end. Reading it before that would never end.
    let mut read = slow.recv.read(&mut [0]).await;
    crate::support::eventually(|| world.gateway.load().watches() == 1).await;
    let mut bytes = vec![0; 1 << 20];
    while let Ok(Some(_)) = read {
        read = slow.recv.read(&mut bytes).await;
    }
    let cut = read.unwrap_err();
    assert!(
        matches!(&cut, ReadError::Reset(code) if *code == Close::Stalled.code()),
        "{cut:?}"
    );
    client.ask(&[(1, call("echo", b"a"))]).await;
    assert!(client.answer().await.unwrap().1.is_ok());
    drop(silent);
    crate::support::eventually(|| world.gateway.load().watches() == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_takes_its_share_of_watches_and_leaves_some_for_others() {
    let limits = Limits {
        // Each takes 4 KiB.
        memory_bytes_max: 100 << 10,
        ..Limits::default()
    };
    let world = World::new(limits).await;
    let client = world.client().await;
    let mut held = Vec::new();
    for count in 1..=15 {
        held.push(watching(&client, "silent").await);
        crate::support::eventually(|| world.gateway.load().watches() == count).await;
    }
    let overloaded = FailureCode::Overloaded.as_str();
    let (_, refused) = watching(&client, "flood").await.answer().await.unwrap();
    assert_eq!(code(&refused), overloaded);
    let other = world.client().await;
    held.push(watching(&other, "silent").await);
    crate::support::eventually(|| world.gateway.load().watches() == 16).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_for_requests_are_few() {
    let world = World::new(Limits::default()).await;
    let first = world.client().await;
    let mut streams = Vec::new();
    for number in 0..4 {
        let mut stream = RawClient::open(first.connection.clone()).await;
        stream.ask(&[(number, call("echo", b"a"))]).await;
        assert!(stream.answer().await.unwrap().1.is_ok());
        streams.push(stream);
    }
    let mut over = RawClient::open(first.connection.clone()).await;
    over.ask(&[(9, call("echo", b"a"))]).await;
    assert!(over.answer().await.is_none());
    let closed = first.connection.closed().await;
    assert!(
        closed.to_string().contains("streams for requests"),
        "{closed}"
    );
}

/// Each stream may begin with a watch, whose prefix may be long. Without room for that it is one for requests, of which
/// a connection has few.
#[tokio::test(flavor = "multi_thread")]
async fn first_requests_that_come_in_part_are_counted() {
    const STREAMS: usize = 40;
    let limits = Limits {
        memory_bytes_max: 2 << 20,
        ..Limits::default()
    };
    let world = World::new(limits).await;
    let client = world.client().await;
    let held = || world.gateway.load().memory_bytes();
    let part = [&70_000u32.to_le_bytes()[..], &[0; 1_000]].concat();
    let mut begun = Vec::new();
    for count in 1..=STREAMS {
        let Ok((mut send, recv)) = client.connection.open_bi().await else {
            break;
        };
        if send.write_all(&part).await.is_err() {
            break;
        }
        begun.push((send, recv));
        if count == 10 {
            crate::support::eventually(|| held() >= count * 70_000).await;
        }
    }
    let closed = client.connection.closed().await;
    assert!(
        closed.to_string().contains("streams for requests"),
        "{closed}"
    );
    crate::support::eventually(|| held() == 0).await;
}
