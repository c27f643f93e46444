//! A node that starts answers health checks, and serves its other connections afterwards.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use hostd_gateway::{Gateway, Listeners, Proxies, Require, Settings, StartingNode, StartingPort};
use hostd_pki::Credentials;
use hostd_quic::SERVER_NAME;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::support::{TestService, open};

const PROXY: &str = "PROXY TCP4 192.0.2.7 127.0.0.1 77 443\r\n";
const LIVE: &str = "GET /livez HTTP/1.1\r\nHost: any\r\n\r\n";

fn proxies() -> Proxies {
    Proxies {
        public_urls: vec!["https://shop.test/shop".parse().unwrap()],
        trusted: vec!["127.0.0.1".parse().unwrap()],
    }
}

fn port(pki: &TempDir, require: Require, connections_max: usize) -> StartingPort {
    let pki = pki.path().to_owned();
    let node = StartingNode {
        require,
        proxies: proxies(),
        connections_max,
        credentials: Box::new(move || Credentials::from_dir_node(&pki, 1).ok()),
        activity: Box::new(|| "opening the state"),
    };
    StartingPort::bind("127.0.0.1:0".parse().unwrap(), node).unwrap()
}

/// Tries several ports, because one may be in use for UDP.
fn listeners(pki: &TempDir) -> Listeners {
    let credentials = Credentials::from_dir_node(pki.path(), 1).unwrap();
    (0..16)
        .find_map(|_| {
            port(pki, Require::Nothing, 16)
                .into_listeners(&credentials)
                .ok()
        })
        .unwrap()
}

async fn send(address: SocketAddr, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(text.as_bytes()).await.unwrap();
    stream
}

/// Through a proxy, with the admin's certificate.
async fn send_tls(address: SocketAddr, pki: &TempDir, text: &str) -> TlsStream<TcpStream> {
    let admin = Credentials::from_dir_client(pki.path(), "admin").unwrap();
    let mut config = admin.client_config().unwrap();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let (connector, name) = (
        TlsConnector::from(Arc::new(config)),
        SERVER_NAME.try_into().unwrap(),
    );
    let mut stream = connector
        .connect(name, send(address, PROXY).await)
        .await
        .unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol().unwrap(), b"http/1.1");
    stream.write_all(text.as_bytes()).await.unwrap();
    stream
}

async fn expect(mut stream: impl AsyncRead + Unpin, start: &str, end: &str) {
    let mut answer = String::new();
    let _ = stream.read_to_string(&mut answer).await;
    assert!(
        answer.starts_with(start) && answer.ends_with(end),
        "{answer}"
    );
}

#[tokio::test]
async fn health_checks_are_answered_however_many_clients_wait() {
    let (pki, ..) = open(Require::Nothing).await;
    let port = port(&pki, Require::Nothing, 2);
    let address = port.address();
    let mut oldest = send(address, "").await;
    let _others = [
        send(address, "PING\r\n").await,
        send(address, "PING\r\n").await,
    ];
    expect(send(address, LIVE).await, "HTTP/1.1 200 OK", "\nok\n").await;
    assert_eq!(oldest.read(&mut [0]).await.unwrap(), 0);
    let ready = format!("{PROXY}GET /shop/readyz?verbose HTTP/1.0\r\n\r\n");
    let report = "the node is opening the state\nreadyz check failed\n";
    expect(send(address, &ready).await, "HTTP/1.1 503", report).await;
    expect(
        send(address, "HEAD /readyz HTTP/1.0\n\n").await,
        "HTTP/1.1 503",
        "\r\n\r\n",
    )
    .await;
}

#[tokio::test]
async fn health_checks_need_tls_if_it_is_required() {
    let (pki, ..) = open(Require::Nothing).await;
    let port = port(&pki, Require::Tls, 2);
    expect(
        send(port.address(), LIVE).await,
        "HTTP/1.1 403",
        "https://\n",
    )
    .await;
    expect(
        send_tls(port.address(), &pki, LIVE).await,
        "HTTP/1.1 200",
        "\nok\n",
    )
    .await;
}

#[tokio::test]
async fn other_clients_are_served_after_the_start_as_who_they_are() {
    let (pki, ..) = open(Require::Nothing).await;
    let listeners = listeners(&pki);
    let address = listeners.quic.local_addr().unwrap();
    let post = |command| format!("POST /v1/call/any/{command} HTTP/1.0\r\n\r\n");
    let redis = send(address, "PING\r\nQUIT\r\n").await;
    let mut unfinished = send(address, "QU").await;
    let plain = send(address, &format!("{PROXY}{}", post("where"))).await;
    let forwarded = send_tls(address, &pki, &post("where")).await;
    let certified = send_tls(address, &pki, &post("who")).await;
    expect(send(address, LIVE).await, "HTTP/1.1 200", "\nok\n").await;

    let service = TestService::default();
    service.anonymous.store(true, Ordering::Relaxed);
    let settings = Settings {
        proxies: proxies(),
        ..Settings::default()
    };
    let _gateway = Gateway::serve(listeners, settings, service, Arc::new(|_, _| {}));
    expect(redis, "+PONG", "+OK\r\n").await;
    unfinished.write_all(b"IT\r\n").await.unwrap();
    expect(unfinished, "+OK", "\r\n").await;
    expect(plain, "HTTP/1.0 200", "\"192.0.2.7\"").await;
    expect(forwarded, "HTTP/1.0 200", "\"192.0.2.7\"").await;
    expect(certified, "HTTP/1.0 200", "\"admin\"").await;
    expect(
        send(address, "GET /readyz HTTP/1.0\r\n\r\n").await,
        "HTTP/1.0 200",
        "\nok\n",
    )
    .await;
}
