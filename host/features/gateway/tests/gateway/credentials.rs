//! Clients that bring more than one credential.

use std::sync::atomic::Ordering;

use hostd_gateway::Limits;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::http::{asked, dial};
use crate::support::World;
use crate::support::socket::{Socket, call};

/// `ops:of-ops`
const STORED: &str = "Basic b3BzOm9mLW9wcw==";

/// The identity of a WebSocket; `None` if it is refused.
async fn on_socket(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    header: Option<&str>,
    secret: Option<&str>,
) -> Option<String> {
    let header = header.map(|value| ("Authorization", value));
    let mut socket = Socket::over(stream, header.as_slice()).await.ok()?;
    socket.hello(secret).await.get("result")?;
    let answer = socket.ask(call(1, "who", "")).await;
    Some(answer["result"].as_str().unwrap().to_owned())
}

/// The identity of an HTTP request with the certificate of `admin`; `None` if it is refused.
async fn with_certificate(world: &World, header: &str) -> Option<String> {
    let mut stream = dial(world, b"http/1.1").await;
    let request = format!("POST /v1/call/any/who HTTP/1.0\r\nAuthorization: {header}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    let _ = stream.read_to_string(&mut answer).await;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (!head.starts_with("HTTP/1.0 401 ")).then(|| body.trim_matches('"').to_owned())
}

#[tokio::test]
async fn the_secret_of_hello_is_never_ignored() {
    let world = World::new(Limits::default()).await;
    for (header, secret, expected) in [
        (STORED, "of-alice", Some("alice")),
        (STORED, "right", Some("tester")),
        (STORED, "wrong", None),
        ("Bearer of-alice", "of-alice", Some("alice")),
        ("Bearer right", "of-alice", Some("alice")),
        ("Bearer of-ops", "of-alice", None),
    ] {
        let stream = TcpStream::connect(world.address).await.unwrap();
        let found = on_socket(stream, Some(header), Some(secret)).await;
        assert_eq!(found.as_deref(), expected, "{header} and {secret}");
    }
    for (secret, expected) in [("of-alice", Some("alice")), ("wrong", None)] {
        let found = on_socket(dial(&world, b"http/1.1").await, None, Some(secret)).await;
        assert_eq!(found.as_deref(), expected, "{secret}");
    }
}

#[tokio::test]
async fn a_certificate_does_not_override_a_header() {
    let world = World::new(Limits::default()).await;
    for (header, expected) in [
        ("Bearer of-alice", Some("alice")),
        ("Bearer wrong", None),
        ("Bearer right", Some("admin")),
        (STORED, None),
        // `admin:of-admin`
        ("Basic YWRtaW46b2YtYWRtaW4=", Some("admin")),
    ] {
        let found = with_certificate(&world, header).await;
        assert_eq!(found.as_deref(), expected, "{header}");
        let found = on_socket(dial(&world, b"http/1.1").await, Some(header), None).await;
        assert_eq!(found.as_deref(), expected, "{header}");
    }
}

#[tokio::test]
async fn two_different_headers_are_refused() {
    let world = World::new(Limits::default()).await;
    let headers = "Authorization: Bearer of-ops\r\nAuthorization: Bearer of-alice";
    let request = format!("POST /v1/call/any/who HTTP/1.0\r\n{headers}\r\n\r\n");
    let answer = asked(&world, &request).await;
    assert!(answer.starts_with("HTTP/1.0 400 "), "{answer}");
}

#[tokio::test]
async fn a_required_certificate_admits_a_user_until_it_is_revoked() {
    let world = World::new(Limits::default()).await;
    world.service.closed.store(true, Ordering::Relaxed);
    let stream = dial(&world, b"http/1.1").await;
    let mut socket = Socket::over(stream, &[]).await.unwrap();
    socket.hello(Some("of-alice")).await;
    socket.settle().await;
    let mut resp = dial(&world, b"http/1.1").await;
    resp.write_all(b"AUTH of-alice\r\n").await.unwrap();
    let mut reply = [0; 5];
    resp.read_exact(&mut reply).await.unwrap();
    assert_eq!(&reply, b"+OK\r\n");
    assert!(with_certificate(&world, "Bearer of-alice").await.is_some());

    let revoked = &world.service.certificates_revoked;
    revoked.store(true, Ordering::Relaxed);
    let answer = socket.ask(call(1, "who", "")).await;
    assert_eq!(answer["error"]["code"], "unauthenticated");
    let _ = resp.write_all(b"PING\r\n").await;
    let _ = resp.read_exact(&mut reply).await;
    assert_ne!(&reply, b"+PONG");
    assert_eq!(with_certificate(&world, "Bearer of-alice").await, None);
}

#[tokio::test]
async fn the_dashboard_loads_without_a_password_prompt() {
    let world = World::new(Limits::default()).await;
    for path in ["/", "/dashboard/main.js"] {
        for header in ["Host: other.example", "Authorization: Basic Om9sZA=="] {
            let answer = asked(&world, &format!("GET {path} HTTP/1.0\r\n{header}\r\n\r\n")).await;
            assert!(answer.starts_with("HTTP/1.0 200 "), "{answer}");
        }
    }
    for (header, prompts) in [("Accept: */*", true), ("X-Requested-With: a", false)] {
        let request = format!("GET /v1/status HTTP/1.0\r\n{header}\r\n\r\n");
        let answer = asked(&world, &request).await;
        assert!(answer.contains("www-authenticate: Bearer"), "{answer}");
        assert_eq!(answer.contains("www-authenticate: Basic"), prompts);
    }
}
