//! HTTP: how clients are identified, and which routes answer clients that are not.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hostd_gateway::{Limits, Require};
use hostd_quic::SERVER_NAME;
use rustls::ClientConfig;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::paused_clock;
use crate::support::{World, eventually, open};

pub(crate) async fn dial(world: &World, protocol: &[u8]) -> TlsStream<TcpStream> {
    dial_with(world.admin().client_config().unwrap(), world, protocol).await
}

async fn dial_with(
    mut config: ClientConfig,
    world: &World,
    protocol: &[u8],
) -> TlsStream<TcpStream> {
    config.alpn_protocols = vec![protocol.to_vec()];
    let stream = TcpStream::connect(world.address).await.unwrap();
    let connector = TlsConnector::from(Arc::new(config));
    let name = SERVER_NAME.try_into().unwrap();
    let stream = connector.connect(name, stream).await.unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(protocol));
    stream
}

#[tokio::test]
async fn a_certificate_identifies_the_client_over_http_1() {
    let world = World::new(Limits::default()).await;
    let mut stream = dial(&world, b"http/1.1").await;
    let request = b"POST /v1/call/any/who HTTP/1.1\r\nHost: any\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let mut answer = String::new();
    // An end without a goodbye of TLS is an end as well.
    let _ = stream.read_to_string(&mut answer).await;
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
    assert!(answer.ends_with("\r\n\r\n\"admin\""), "{answer}");
}

#[tokio::test]
async fn a_certificate_identifies_the_client_over_http_2() {
    let world = World::new(Limits::default()).await;
    let mut stream = dial(&world, b"h2").await;
    let frame = |kind: u8, flags: u8, id: u8, payload: &[u8]| {
        let head = [0, 0, payload.len() as u8, kind, flags, 0, 0, 0, id];
        [&head[..], payload].concat()
    };
    // POST, https, :path and :authority by the static table (RFC 7541, appendix A).
    let path = b"/v1/call/any/who";
    let block = [
        &[0x83, 0x87, 0x04, path.len() as u8][..],
        path,
        &[0x01, 3],
        b"any",
    ]
    .concat();
    let mut request = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    request.extend(frame(4, 0, 0, b""));
    request.extend(frame(1, 5, 1, &block));
    stream.write_all(&request).await.unwrap();
    let mut body = Vec::new();
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head).await.unwrap();
        let mut payload = vec![0; usize::from(head[1]) << 8 | usize::from(head[2])];
        stream.read_exact(&mut payload).await.unwrap();
        match head[3] {
            0 => body.extend(payload),
            // The first field of an answer is its status; 0x88 is 200.
            1 => assert_eq!(payload[0], 0x88),
            _ => continue,
        }
        if head[4] & 1 == 1 {
            break;
        }
    }
    assert_eq!(body, b"\"admin\"");
}

/// Sends a request without TLS and returns all that is answered.
pub(crate) async fn asked(world: &World, request: &str) -> String {
    let mut stream = TcpStream::connect(world.address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test]
async fn a_client_that_has_not_logged_in_learns_how_to() {
    let world = World::new(Limits::default()).await;
    let request = "POST /v1/call/any/who HTTP/1.1\r\nHost: any\r\nConnection: close\r\n\r\n";
    let answer = asked(&world, request).await;
    assert!(
        answer.starts_with("HTTP/1.1 401 Unauthorized\r\n"),
        "{answer}"
    );
    for scheme in ["Bearer", "Basic"] {
        let line = format!("\r\nwww-authenticate: {scheme} realm=\"hostd\"");
        assert!(answer.contains(&line), "{answer}");
    }
}

#[tokio::test]
async fn an_overloaded_node_makes_an_event_source_ask_again() {
    let limits = Limits {
        connections_max: 0,
        ..Limits::default()
    };
    let world = World::new(limits).await;
    let head = "GET /v1/watch/any HTTP/1.0\r\nAccept: text/event-stream\r\nLast-Event-ID: 7-1\r\n";
    let answer = asked(&world, &format!("{head}\r\n")).await;
    assert!(answer.starts_with("HTTP/1.0 429 "), "{answer}");
    let answer = asked(&world, &format!("{head}Cache-Control: no-cache\r\n\r\n")).await;
    assert!(answer.starts_with("HTTP/1.0 200 "), "{answer}");
    let event = "retry: 1000\nevent: error\nid: 7-1\ndata: {\"code\":\"overloaded\"";
    assert!(answer.contains(event), "{answer}");
}

#[tokio::test]
async fn refused_connections_are_recorded() {
    let world = World::requiring(Limits::default(), Require::Certificate).await;
    world.service.closed.store(true, Ordering::Relaxed);
    let recorded = async |reason: &str| {
        eventually(|| !world.service.refusals.lock().unwrap().is_empty()).await;
        let refusals = std::mem::take(&mut *world.service.refusals.lock().unwrap());
        assert!(
            matches!(&refusals[..], [one] if one.contains(reason)),
            "{refusals:?}"
        );
    };
    asked(&world, "AUTH right\r\n").await;
    recorded("TLS").await;
    for request in ["PING\r\n", "GET / HTTP/1.0\r\n\r\n"] {
        let mut stream = dial_with(world.without_certificate(), &world, b"http/1.1").await;
        stream.write_all(request.as_bytes()).await.unwrap();
        recorded("set a password").await;
    }
    let other = World::new(Limits::default()).await;
    let mut foreign = world.admin().client_config().unwrap();
    let of_other = other.admin().client_config().unwrap();
    foreign.client_auth_cert_resolver = of_other.client_auth_cert_resolver;
    let of_node = world.node(2).client_config().unwrap();
    for (config, reason) in [(foreign, "invalid peer certificate"), (of_node, "a node's")] {
        let _tcp = dial_with(config.clone(), &world, b"http/1.1").await;
        recorded(reason).await;
        let _quic = world.dial(config).await;
        recorded(reason).await;
    }
    let _quic = world.dial(world.without_certificate()).await;
    recorded("no certificates").await;
}

#[tokio::test]
async fn a_burst_of_connections_waits_in_the_listen_queue() {
    // Nothing accepts them, so one that finds the queue full never gets through.
    let (_pki, _, listeners) = open(Require::Nothing).await;
    let address = listeners.quic.local_addr().unwrap();
    let allowed = std::fs::read_to_string("/proc/sys/net/core/somaxconn");
    let allowed = allowed.map_or(128, |text| text.trim().parse().unwrap());
    for count in 0..Limits::default().connections_max.min(allowed).min(4_096) {
        let connected = timeout(Duration::from_mins(1), TcpStream::connect(address)).await;
        assert!(
            matches!(connected, Ok(Ok(_))),
            "after {count}: {connected:?}"
        );
    }
}

/// Load balancers and Kubernetes have no certificate of the cluster.
#[tokio::test]
async fn health_checks_need_no_certificate_where_clients_must_have_one() {
    let world = World::requiring(Limits::default(), Require::Certificate).await;
    world.service.closed.store(true, Ordering::Relaxed);
    let ask = async |request: String| {
        let mut stream = dial_with(world.without_certificate(), &world, b"http/1.1").await;
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        let _ = stream.read_to_string(&mut answer).await;
        answer
    };
    let get = |path: &str| format!("GET {path} HTTP/1.1\r\nHost: any\r\nConnection: close\r\n\r\n");
    for path in ["/livez", "/readyz"] {
        let answer = ask(get(path)).await;
        assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
    }
    for path in ["/", "/metrics", "/v1/status", "/v1/call/any/who"] {
        let answer = ask(get(path)).await;
        assert!(answer.starts_with("HTTP/1.1 403 Forbidden\r\n"), "{answer}");
    }
    let answer = ask("PING\r\n".to_owned()).await;
    assert_eq!(answer, "-ERR set a password\r\n");
    assert_eq!(world.service.handled.load(Ordering::Relaxed), 0);

    let mut stream = dial(&world, b"http/1.1").await;
    let request = "POST /v1/call/any/who HTTP/1.1\r\nHost: any\r\nConnection: close\r\n\r\n";
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    let _ = stream.read_to_string(&mut answer).await;
    assert!(answer.ends_with("\r\n\r\n\"admin\""), "{answer}");
}

#[tokio::test]
async fn a_closed_node_still_answers_health_checks() {
    let world = World::new(Limits::default()).await;
    world.service.closed.store(true, Ordering::Relaxed);
    let get = |path: &str| format!("GET {path} HTTP/1.1\r\nHost: any\r\nConnection: close\r\n\r\n");
    for path in ["/livez", "/readyz"] {
        let answer = asked(&world, &get(path)).await;
        assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
    }
    let answer = asked(&world, &get("/v1/call/any/who")).await;
    assert!(answer.starts_with("HTTP/1.1 403 Forbidden\r\n"), "{answer}");
    assert!(answer.contains("set a password"), "{answer}");
    assert_eq!(asked(&world, "PING\r\n").await, "-ERR set a password\r\n");
}

#[tokio::test]
async fn head_tells_the_length_of_the_body_that_get_would_send() {
    let world = World::new(Limits::default()).await;
    let head = |path: &str, fields: &str| {
        format!("HEAD {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{fields}\r\n")
    };
    let live = asked(&world, &head("/livez", "")).await;
    assert!(live.contains("\r\ncontent-length: 3\r\n"), "{live}");
    assert!(live.ends_with("\r\n\r\n"), "{live}");
    let unchanged = asked(&world, &head("/", "If-None-Match: *\r\n")).await;
    assert!(unchanged.starts_with("HTTP/1.1 304"), "{unchanged}");
    assert!(!unchanged.contains("content-length"), "{unchanged}");
}

#[tokio::test]
async fn a_connection_ends_after_the_idle_timeout_since_its_last_request() {
    paused_clock::start();
    let idle_timeout = Duration::from_secs(2);
    let limits = Limits {
        idle_timeout,
        header_timeout: Duration::from_mins(10),
        ..Limits::default()
    };
    let world = World::new(limits).await;
    let mut stream = TcpStream::connect(world.address).await.unwrap();
    let request = b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n";
    stream.write_all(request).await.unwrap();
    tokio::time::sleep(idle_timeout / 10).await;
    let last = tokio::time::Instant::now();
    stream.write_all(request).await.unwrap();
    let mut answers = String::new();
    let ended = timeout(Duration::from_mins(1), stream.read_to_string(&mut answers)).await;
    ended.unwrap().unwrap();
    assert_eq!(answers.matches("200 OK").count(), 2);
    assert!(last.elapsed() >= idle_timeout);
}

#[tokio::test]
async fn a_client_that_sends_all_before_it_reads_gets_its_refusal() {
    let body = vec![b'x'; 16 << 20];
    let put = |header: &str| {
        format!(
            "PUT /keys/k HTTP/1.1\r\nHost: localhost\r\n{header}Content-Length: {}\r\n\r\n",
            body.len()
        )
    };
    let command = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n", body.len());
    let limits = Limits {
        request_bytes_max: 1 << 20,
        ..Limits::default()
    };
    for (require, head, expected) in [
        (Require::Nothing, put(""), "HTTP/1.1 401 "),
        (
            Require::Nothing,
            put("Authorization: Bearer right\r\n"),
            "HTTP/1.1 413 ",
        ),
        (Require::Nothing, put("no header\r\n"), "HTTP/1.1 400 "),
        (Require::Nothing, command.clone(), "-ERR Protocol error"),
        (Require::Tls, put(""), "HTTP/1.1 403 "),
        (Require::Tls, command, "-ERR this port requires TLS"),
    ] {
        let world = World::requiring(limits.clone(), require).await;
        let mut stream = TcpStream::connect(world.address).await.unwrap();
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.write_all(&body).await.expect(expected);
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.expect(expected);
        assert!(answer.starts_with(expected), "{answer}");
    }
}
