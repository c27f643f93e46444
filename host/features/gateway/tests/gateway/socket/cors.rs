//! Pages of the origins that `--cors` names, over the WebSocket and HTTP.

use std::sync::atomic::Ordering;

use crate::http::{asked, dial};
use crate::support::World;
use crate::support::socket::{Socket, call};

const APP: &str = "https://app.example";

async fn ask(world: &World, method: &str, origin: &str, header: &str) -> String {
    let request =
        format!("{method} /v1/call/any/who HTTP/1.0\r\nOrigin: {origin}\r\n{header}\r\n\r\n");
    asked(world, &request).await
}

#[tokio::test]
async fn only_a_listed_origin_may_open_a_socket() {
    let world = World::sharing(APP).await;
    let headers = [("Origin", APP), ("Sec-Fetch-Site", "cross-site")];
    let mut socket = Socket::open(world.address, &headers).await.unwrap();
    socket.hello(Some("right")).await;
    socket.settle().await;
    for other in [
        "http://app.example",
        "https://app.example:1",
        "https://app.example.org",
    ] {
        let refused = Socket::open(world.address, &[("Origin", other)]).await;
        assert_eq!(refused.err(), Some(403), "{other}");
    }
}

#[tokio::test]
async fn only_a_listed_origin_may_write_and_read_answers_over_http() {
    let world = World::sharing(APP).await;
    let allowed = format!("access-control-allow-origin: {APP}\r\n");
    let (preflight, bearer) = (
        "Access-Control-Request-Method: POST",
        "Authorization: Bearer right",
    );
    let answer = ask(&world, "OPTIONS", APP, preflight).await;
    assert!(answer.starts_with("HTTP/1.0 204 "), "{answer}");
    assert!(answer.contains(&allowed) && answer.contains("Idempotency-Key"));
    let answer = ask(&world, "POST", APP, bearer).await;
    assert!(answer.ends_with("\"tester\""), "{answer}");
    assert!(answer.contains(&allowed) && answer.contains("vary: Origin\r\n"));
    assert!(!answer.contains("allow-credentials"), "{answer}");

    for (method, header, status) in [
        ("OPTIONS", preflight, "401"),
        ("POST", bearer, "403"),
        // The service has no such read.
        ("GET", bearer, "404"),
    ] {
        let answer = ask(&world, method, "https://other.example", header).await;
        assert_eq!(&answer[9..12], status, "{answer}");
        assert!(!answer.contains("access-control"), "{answer}");
    }
}

#[tokio::test]
async fn a_listed_origin_does_not_get_what_the_browser_adds_by_itself() {
    let world = World::sharing(APP).await;
    // `:right`
    let answer = ask(&world, "POST", APP, "Authorization: Basic OnJpZ2h0").await;
    assert!(answer.starts_with("HTTP/1.0 401 "), "{answer}");

    world.service.anonymous.store(true, Ordering::Relaxed);
    let stream = dial(&world, b"http/1.1").await;
    let mut socket = Socket::over(stream, &[("Origin", APP)]).await.unwrap();
    socket.hello(None).await;
    assert_eq!(socket.ask(call(1, "who", "")).await["result"], "anybody");
}
