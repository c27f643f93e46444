//! A client closes its side of the connection while its request runs.
//!
//! The clock is paused, so a sleep ends only when the node has read all that has arrived.

use std::sync::atomic::Ordering;
use std::time::Duration;

use hostd_gateway::Limits;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::http::dial;
use crate::paused_clock;
use crate::support::{World, eventually};

const HEAD: &str = "HTTP/1.1\r\nHost: any\r\nAuthorization: Bearer right\r\n";

/// Shorter than all time limits of the node.
const SOON: Duration = Duration::from_secs(2);

/// A request of HTTP/2 for `hold`, after the preface and the settings.
fn http_2() -> Vec<u8> {
    let path = b"/v1/call/any/hold";
    let block = [
        &[0x83, 0x87, 0x04, path.len() as u8][..],
        path,
        &[0x01, 3],
        b"any",
    ]
    .concat();
    let head = [0, 0, block.len() as u8, 1, 5, 0, 0, 0, 1];
    [
        &b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0"[..],
        &head,
        &block,
    ]
    .concat()
}

/// All that the node sends before it closes the connection.
async fn rest(mut stream: impl AsyncRead + Unpin) -> String {
    let mut bytes = Vec::new();
    // The node may end TLS without `close_notify`.
    drop(timeout(SOON, stream.read_to_end(&mut bytes)).await.unwrap());
    String::from_utf8_lossy(&bytes).into_owned()
}

async fn half_closed<T: AsyncWrite + Unpin>(mut stream: T, request: &[u8]) -> T {
    stream.write_all(request).await.unwrap();
    stream.shutdown().await.unwrap();
    stream
}

async fn plain(world: &World, request: &str) -> TcpStream {
    let stream = TcpStream::connect(world.address).await.unwrap();
    half_closed(stream, request.as_bytes()).await
}

async fn release(world: &World, calls: usize) {
    eventually(|| world.service.handled.load(Ordering::Relaxed) == calls).await;
    sleep(Duration::from_millis(100)).await;
    world.service.release();
}

#[tokio::test]
async fn a_write_is_answered_over_http_with_and_without_tls() {
    paused_clock::start();
    let world = World::new(Limits::default()).await;
    let request = format!("POST /v1/call/any/hold {HEAD}Content-Length: 1\r\n\r\nx");
    let clear = plain(&world, &request).await;
    let notified = half_closed(dial(&world, b"http/1.1").await, request.as_bytes()).await;
    let mut silent = dial(&world, b"http/1.1").await;
    silent.write_all(request.as_bytes()).await.unwrap();
    silent.get_mut().0.shutdown().await.unwrap();
    let multiplexed = half_closed(dial(&world, b"h2").await, &http_2()).await;
    release(&world, 4).await;
    let answers = [
        rest(clear).await,
        rest(notified).await,
        rest(silent).await,
        rest(multiplexed).await,
    ];
    assert_eq!(
        answers.each_ref().map(|it| it.contains("\"OK\"")),
        [true; 4],
        "{answers:?}"
    );
}

#[tokio::test]
async fn a_write_is_answered_over_resp_with_and_without_tls() {
    paused_clock::start();
    let world = World::new(Limits::default()).await;
    let clear = plain(&world, "AUTH right\r\nhold\r\n").await;
    let mut config = world.admin().client_config().unwrap();
    config.alpn_protocols.clear();
    let stream = TcpStream::connect(world.address).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(std::sync::Arc::new(config));
    let name = hostd_quic::SERVER_NAME.try_into().unwrap();
    let mut silent = connector.connect(name, stream).await.unwrap();
    silent.write_all(b"hold\r\n").await.unwrap();
    silent.get_mut().0.shutdown().await.unwrap();
    release(&world, 2).await;
    assert_eq!(
        [rest(clear).await, rest(silent).await],
        ["+OK\r\n+OK\r\n", "+OK\r\n"]
    );
}

#[tokio::test]
async fn pipelined_answers_arrive_in_full_although_they_fill_the_socket() {
    paused_clock::start();
    let world = World::new(Limits::default()).await;
    // Each byte takes six in JSON.
    let request = format!("POST /v1/call/any/big?arg=500000 {HEAD}\r\n");
    let stream = plain(&world, &request.repeat(2)).await;
    sleep(Duration::from_millis(100)).await;
    assert_eq!(rest(stream).await.matches("\\u0007").count(), 1_000_000);
}

#[tokio::test]
async fn an_event_stream_and_an_incomplete_request_end_at_once() {
    paused_clock::start();
    let world = World::new(Limits::default()).await;
    rest(plain(&world, &format!("GET /v1/watch/any {HEAD}\r\n")).await).await;
    let cut = format!("POST /v1/call/any/hold {HEAD}Content-Length: 2\r\n\r\nx");
    let answer = rest(plain(&world, &cut).await).await;
    assert!(answer.contains("the body is incomplete"), "{answer}");
    assert_eq!(world.service.handled.load(Ordering::Relaxed), 0);
}
