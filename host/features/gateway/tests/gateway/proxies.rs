//! Clients that come through a reverse proxy.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hostd_gateway::{Gateway, Limits, Proxies, PublicUrl, Require, Settings};
use hostd_pki::Credentials;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::http::asked;
use crate::paused_clock;
use crate::support::socket::{Socket, call};
use crate::support::{TestService, World, open};

const PROXY: &str = "PROXY TCP4 192.0.2.7 127.0.0.1 77 443\r\n";

/// A node that serves visitors at two public URLs.
async fn behind(trusted: &str) -> World {
    let urls = ["https://shop.test/shop", "https://b.test:8443/shop/b"];
    let settings = Settings {
        proxies: Proxies {
            public_urls: urls.iter().map(|url| url.parse().unwrap()).collect(),
            trusted: vec![trusted.parse().unwrap()],
        },
        ..Settings::default()
    };
    let world = World::start(settings, Require::Nothing).await;
    world.service.anonymous.store(true, Ordering::Relaxed);
    world
}

fn post(headers: &str) -> String {
    format!("POST /v1/call/any/where HTTP/1.0\r\n{headers}\r\n\r\n")
}

async fn status(world: &World, request: &str) -> u16 {
    asked(world, request).await[9..12].parse().unwrap()
}

#[tokio::test]
async fn a_forwarded_client_is_not_local() {
    let world = World::new(Limits::default()).await;
    world.service.anonymous.store(true, Ordering::Relaxed);
    world.service.local_only.store(true, Ordering::Relaxed);
    let direct = post("Accept: */*");
    assert_eq!(status(&world, &direct).await, 200);
    for name in [
        "Forwarded",
        "Via",
        "X-Forwarded-For",
        "X-Forwarded-Host",
        "X-Forwarded-Proto",
        "X-Real-IP",
        "True-Client-IP",
        "CF-Connecting-IP",
        "X-Envoy-External-Address",
    ] {
        let request = post(&format!("{name}: 127.0.0.1"));
        assert_eq!(status(&world, &request).await, 403, "{name}");
        let refused = Socket::open(world.address, &[(name, "")]).await;
        assert_eq!(refused.err(), Some(403), "{name}");
    }
    for (host, expected) in [("[::1]:80", 200), ("192.0.2.1:80", 403), ("0.0.0.0", 403)] {
        let request = post(&format!("Host: {host}"));
        assert_eq!(status(&world, &request).await, expected, "{host}");
    }
    assert_eq!(status(&world, &format!("{PROXY}{direct}")).await, 403);
    let answer = asked(&world, &format!("{PROXY}QUIT\r\n")).await;
    assert!(answer.contains("came through a proxy"), "{answer}");
    let check = format!("{PROXY}GET /readyz HTTP/1.0\r\n\r\n");
    assert_eq!(status(&world, &check).await, 200);
}

#[tokio::test]
async fn visitors_do_not_become_local_when_the_last_rule_is_removed() {
    let world = World::sharing("https://shop.test").await;
    world.service.anonymous.store(true, Ordering::Relaxed);
    let mut sockets = Vec::new();
    for header in [("Via", "1.1 proxy"), ("Host", "shop.test")] {
        let mut socket = Socket::open(world.address, &[header]).await.unwrap();
        socket.hello(None).await;
        socket.settle().await;
        sockets.push(socket);
    }
    let mut resp = TcpStream::connect(world.address).await.unwrap();
    let (first, mut reply) = (format!("{PROXY}PING\r\n"), [0; 7]);
    resp.write_all(first.as_bytes()).await.unwrap();
    resp.read_exact(&mut reply).await.unwrap();
    assert_eq!(&reply, b"+PONG\r\n");

    world.service.local_only.store(true, Ordering::Relaxed);
    for mut socket in sockets {
        let answer = socket.ask(call(1, "who", "")).await;
        assert_eq!(answer["error"]["code"], "permission_denied");
    }
    let _ = resp.write_all(b"PING\r\n").await;
    assert_ne!(resp.read_u8().await.ok(), Some(b'+'));
    assert_eq!(status(&world, &post("Host: shop.test")).await, 403);
}

#[tokio::test]
async fn only_a_trusted_proxy_names_the_client() {
    for (trusted, client) in [("127.0.0.0/8", "192.0.2.7"), ("10.0.0.1", "127.0.0.1")] {
        let world = behind(trusted).await;
        for request in [
            post("X-Forwarded-For: 192.0.2.66, 192.0.2.7\r\nForwarded: for=192.0.2.66"),
            post("X-Forwarded-For: 192.0.2.66\r\nX-Forwarded-For: 192.0.2.7"),
            // A proxy in TCP mode passes on the client's own header.
            PROXY.to_owned() + &post("X-Forwarded-For: 192.0.2.66"),
        ] {
            let answer = asked(&world, &request).await;
            assert!(answer.ends_with(&format!("\"{client}\"")), "{answer}");
        }
        let header = [("X-Forwarded-For", "192.0.2.7")];
        let mut socket = Socket::open(world.address, &header).await.unwrap();
        socket.hello(None).await;
        assert_eq!(socket.ask(call(1, "where", "")).await["result"], client);
    }
}

#[tokio::test]
async fn a_trusted_proxy_keeps_an_unused_connection_longer_than_its_clients() {
    paused_clock::start();
    let mut settings = Settings::default();
    settings.limits.header_timeout = Duration::from_millis(200);
    settings.proxies.trusted = vec!["127.0.0.1".parse().unwrap()];
    let world = World::start(settings, Require::Nothing).await;
    let request = "GET /livez HTTP/1.1\r\nHost: any\r\n\r\n";
    let mut proxy = TcpStream::connect(world.address).await.unwrap();
    proxy.write_all(request.as_bytes()).await.unwrap();
    proxy.read_u8().await.unwrap();

    // Each returns when the node has closed the client's unused connection.
    for client in ["192.0.2.7", "127.0.0.1"] {
        let request = PROXY.replace("192.0.2.7", client) + request;
        let closed = tokio::time::timeout(Duration::from_secs(30), asked(&world, &request));
        closed.await.unwrap();
    }
    let (last, mut answers) = (b"GET /livez HTTP/1.0\r\n\r\n", String::new());
    proxy.write_all(last).await.unwrap();
    proxy.read_to_string(&mut answers).await.unwrap();
    assert_eq!(answers.matches("200 OK").count(), 2, "{answers}");
}

#[tokio::test]
async fn the_public_origin_is_the_nodes_own_whatever_the_proxy_sends_as_host() {
    let world = behind("127.0.0.1").await;
    for (host, origin, expected) in [
        ("shop.test", "https://shop.test", 200),
        ("127.0.0.1:1", "https://shop.test", 200),
        ("b.test", "https://b.test:8443", 200),
        // nginx sends the name of its `upstream` block.
        ("nodes", "https://shop.test", 200),
        ("127.0.0.1:1", "http://shop.test", 403),
        ("shop.test", "https://other.test", 403),
        ("other.test", "https://other.test", 403),
    ] {
        let request = post(&format!("Host: {host}\r\nOrigin: {origin}"));
        assert_eq!(status(&world, &request).await, expected, "{request}");
    }
    // A page's reads of its own origin have no header `Origin`.
    for (header, site, expected) in [
        ("Referer: https://shop.test/a", "same-origin", 200),
        ("Referer: https://shop.test/a", "cross-site", 403),
        ("Referer: https://shop.test.other.test/", "same-origin", 403),
        ("X-Forwarded-Host: shop.test", "same-origin", 403),
    ] {
        let request = format!(
            "GET /v1/commands HTTP/1.0\r\nHost: nodes\r\nSec-Fetch-Site: {site}\r\n{header}\r\n\r\n"
        );
        assert_eq!(status(&world, &request).await, expected, "{header}");
    }
}

#[tokio::test]
async fn visitors_are_served_at_the_names_of_the_certificate() {
    let (pki, _, listeners) = open(Require::Nothing).await;
    let names = ["shop.test", "*.shops.test"].map(str::to_owned);
    let made = rcgen::generate_simple_self_signed(names).unwrap();
    let (cert, key) = (pki.path().join("site"), pki.path().join("site-key"));
    std::fs::write(&cert, made.cert.pem()).unwrap();
    std::fs::write(&key, made.signing_key.serialize_pem()).unwrap();
    let own = Credentials::from_dir_node(pki.path(), 1).unwrap();
    let public = own.with_public_certificate(&cert, &key).unwrap();
    listeners.replace_credentials(&public).unwrap();
    let address = listeners.quic.local_addr().unwrap();
    let service = TestService::default();
    service.anonymous.store(true, Ordering::Relaxed);
    let _gateway = Gateway::serve(listeners, Settings::default(), service, Arc::new(|_, _| {}));
    for (host, is_served) in [
        ("Shop.test:443", true),
        ("a.shops.test", true),
        ("a.shop.test", false),
        ("a.b.shops.test", false),
    ] {
        let mut socket = Socket::open(address, &[("Host", host)]).await.unwrap();
        let answer = socket.hello(None).await;
        assert_eq!(answer["result"].is_object(), is_served, "{host}");
    }
}

#[tokio::test]
async fn routes_are_served_with_and_without_the_prefix() {
    let world = behind("127.0.0.1").await;
    let get = |path: &str| format!("GET {path} HTTP/1.0\r\n\r\n");
    for prefix in ["", "/shop", "/shop/b"] {
        let request = format!("POST {prefix}/v1/call/any/echo?arg=/shop/a HTTP/1.0\r\n\r\n");
        let answer = asked(&world, &request).await;
        assert!(answer.ends_with("\"/shop/a\""), "{answer}");
        assert_eq!(status(&world, &get(&format!("{prefix}/"))).await, 200);
    }
    assert_eq!(status(&world, &get("/shoplivez")).await, 404);

    let answer = asked(&world, &get("/shop/openapi.json")).await;
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    let document: serde_json::Value = serde_json::from_str(body).unwrap();
    assert_eq!(document["servers"][0]["url"], "https://shop.test/shop");
    for route in document["paths"].as_object().unwrap().keys() {
        let url = format!("https://shop.test{route}").replace(['{', '}'], "");
        assert!(url.parse::<PublicUrl>().is_err(), "{route} can be a prefix");
    }

    world.service.anonymous.store(false, Ordering::Relaxed);
    let answer = asked(&world, &get("/shop/b?a")).await;
    assert!(answer.contains("location: /shop/b/?a\r\n"), "{answer}");
    assert_eq!(status(&world, &get("/shop/readyz")).await, 200);
    assert_eq!(status(&world, &get("/shop/v1/status")).await, 401);
}
