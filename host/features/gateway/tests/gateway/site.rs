//! Who the client of a site is: by its token, by its cookie, and by the page that its request comes from.

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::stream::BoxStream;
use hostd_gateway::{
    AnonymousAccess, Authenticator, Caller, Catalogue, Credential, Gateway, Limits, Listeners,
    Require, Service, Settings,
};
use hostd_pki::Credentials;
use hostd_protocol::site::Site;
use hostd_protocol::{CallError, Failure, FailureCode, Request, Response, Watch, WatchItem};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::support::open;
use crate::support::socket::Socket;

/// Knows the token `good`, and takes any other secret for an admin's. Each request gets an error that names its caller.
#[derive(Clone)]
struct Blog;

impl Catalogue for Blog {
    fn site(&self, _: Option<&str>) -> Result<Option<(String, Arc<Site>)>, CallError> {
        Ok(Some(("blog".into(), Arc::new(Site::new("/api")))))
    }
}

impl Authenticator for Blog {
    fn anonymous(&self) -> AnonymousAccess {
        AnonymousAccess {
            identity: Some("default".into()),
            has_rules: true,
            ..AnonymousAccess::default()
        }
    }

    fn authenticate(&self, from: SocketAddr, _: Option<&str>, _: &str) -> Option<Caller> {
        Some(Caller::new("admin".into(), from))
    }

    fn authenticate_token(
        &self,
        from: SocketAddr,
        secret: &str,
    ) -> Option<Result<Caller, Failure>> {
        let user = Caller {
            credential: Some(Credential::Token(u64::from(u32::MAX))),
            ..Caller::new("jwt:ann".into(), from)
        };
        match secret {
            "good" => Some(Ok(user)),
            "ended" => Some(Err(Failure::new(
                FailureCode::Unauthenticated,
                "it has ended",
            ))),
            _ => None,
        }
    }
}

impl Service for Blog {
    type Watching = BoxStream<'static, Result<WatchItem, CallError>>;

    async fn handle(&self, caller: &Caller, _: Request) -> Result<Response, CallError> {
        Err(Failure::new(FailureCode::Unsupported, format!("by {}", caller.identity)).into())
    }

    async fn watch(&self, _: &Caller, _: Watch) -> Result<Self::Watching, CallError> {
        Err(Failure::new(FailureCode::Unsupported, "no watches").into())
    }
}

/// The node's address, and that of the port of sites.
async fn start() -> (SocketAddr, SocketAddr, Gateway) {
    let (_pki, cluster, listeners) = open(Require::Nothing).await;
    serve(cluster, listeners)
}

fn serve(cluster: String, mut listeners: Listeners) -> (SocketAddr, SocketAddr, Gateway) {
    let node = listeners.quic.local_addr().unwrap();
    let site = listeners
        .tcp
        .as_mut()
        .unwrap()
        .open_site_port(([127, 0, 0, 1], 0).into());
    let mut settings = Settings::new(cluster, Limits::default());
    settings.cors.push("https://app.test".parse().unwrap());
    let gateway = Gateway::serve(listeners, settings, Blog, Arc::new(|_, _| {}));
    (node, site.unwrap(), gateway)
}

/// Headers are separated by `|`. `SECURE` and `PLAIN` stand for the two names of the cookie.
async fn ask(address: SocketAddr, line: &str, headers: &str) -> String {
    let headers = headers
        .replace('|', "\r\n")
        .replace("SECURE", "__Host-PLAIN")
        .replace("PLAIN", "hostd-blog-af1349b9");
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("{line} HTTP/1.1\r\nConnection: close\r\n{headers}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

const CALL: &str = "POST /v1/call/blog/like";

#[tokio::test]
async fn a_write_with_the_cookie_must_show_that_it_comes_from_the_site() {
    let (_, site, _gateway) = start().await;
    for (headers, expected) in [
        ("Origin: https://blog.test", "by jwt:ann"),
        ("Sec-Fetch-Site: same-origin|Origin: null", "by jwt:ann"),
        ("Accept: */*", " 403 "),
        ("Origin: null", " 403 "),
        ("Origin: http://blog.test", " 403 "),
        ("Origin: https://blog.test:8443", " 403 "),
        ("Origin: https://blog.test.example", " 403 "),
        ("Origin: http://localhost:5173", " 403 "),
        (
            "Origin: https://blog.test|Sec-Fetch-Site: same-site",
            " 403 ",
        ),
        (
            "Origin: https://app.test|Sec-Fetch-Site: same-site",
            "by default",
        ),
        (
            "Origin: https://app.test|Authorization: Token good",
            "by jwt:ann",
        ),
        ("Authorization: Bearer good", "by jwt:ann"),
    ] {
        let headers = format!("Host: blog.test|Cookie: a=b|Cookie: c=d; SECURE=good|{headers}");
        let answer = ask(site, CALL, &headers).await;
        assert!(answer.contains(expected), "{headers}: {answer}");
        let handshake = ask(site, "GET /v1/socket", &headers).await;
        assert_eq!(
            handshake.contains(" 403 "),
            expected == " 403 ",
            "{headers}: {handshake}"
        );
    }
}

#[tokio::test]
async fn only_the_token_of_an_end_user_counts_and_the_cookie_only_at_the_site() {
    let (node, site, _gateway) = start().await;
    let (local, public) = (
        "Host: localhost:1|Origin: http://localhost:1",
        "Host: blog.test|Origin: https://blog.test",
    );
    for (address, page, header, expected) in [
        (site, local, "Cookie: PLAIN=good", "by jwt:ann"),
        (node, local, "Cookie: PLAIN=good", "by default"),
        // A subdomain could have set it.
        (site, public, "Cookie: PLAIN=good", "by default"),
        (
            site,
            public,
            "Cookie: __Host-hostd-shop-af1349b9=good; xSECURE=good",
            "by default",
        ),
        (site, public, "Cookie: SECURE=admin", "by default"),
        (site, local, "Authorization: Bearer admin", " 401 "),
        (site, local, "Authorization: Basic YTpi", "by default"),
        (node, local, "Authorization: Bearer admin", "by admin"),
        (
            site,
            "Host: blog.test",
            "Origin: https://other.test",
            " 403 ",
        ),
    ] {
        let answer = ask(address, CALL, &format!("{page}|{header}")).await;
        assert!(answer.contains(expected), "{page} {header}: {answer}");
    }
}

#[tokio::test]
async fn the_sender_of_a_cookie_whose_login_has_ended_is_a_visitor() {
    let (_, site, _gateway) = start().await;
    let headers = "Host: blog.test|Origin: https://blog.test|Cookie: SECURE=ended";
    let answer = ask(site, CALL, headers).await;
    assert!(
        answer.contains("by default") && !answer.contains("set-cookie"),
        "{answer}"
    );
}

#[tokio::test]
async fn a_link_from_another_origin_has_the_cookie_and_an_image_has_not() {
    let (_, site, _gateway) = start().await;
    for (destination, expected) in [("image", "by default"), ("document", "by jwt:ann")] {
        let headers = format!(
            "Host: blog.test|Sec-Fetch-Site: same-site|Sec-Fetch-Dest: {destination}|Cookie: SECURE=good"
        );
        let answer = ask(site, "GET /openapi.json", &headers).await;
        assert!(answer.contains(expected), "{answer}");
    }
}

#[tokio::test]
async fn renew_takes_no_secret_for_an_admins() {
    let (_, site, _gateway) = start().await;
    let mut socket = Socket::open(site, &[]).await.unwrap();
    let hello = json!({ "id": 0, "op": "hello", "secret": "good" });
    socket
        .send(json!([hello, { "id": 1, "op": "renew", "secret": "good" }]))
        .await;
    let answers = [socket.answer().await, socket.answer().await];
    assert!(
        answers
            .iter()
            .any(|it| it["id"] == 1 && it["result"].is_object()),
        "{answers:?}"
    );
}

#[tokio::test]
async fn only_a_site_with_its_own_tls_and_name_on_port_443_asks_for_https() {
    const HSTS: &str = "strict-transport-security: max-age=31536000\r\n";
    let (pki, cluster, listeners) = open(Require::Nothing).await;
    let (node, site, _gateway) = serve(cluster, listeners);
    let mut config = Credentials::from_dir_client(pki.path(), "admin")
        .unwrap()
        .client_config()
        .unwrap();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let connector = TlsConnector::from(Arc::new(config));
    for (address, host, expected) in [
        (site, "blog.test", true),
        (site, "blog.test:443", true),
        (node, "blog.test", false),
        (site, "blog.test:8443", false),
        (site, "blog.test\r\nX-Forwarded-For: 192.0.2.1", false),
        (site, "localhost", false),
        (site, "blog.localhost.:443", false),
        (site, "192.0.2.1", false),
        (site, "[2001:db8::1]:443", false),
    ] {
        let stream = TcpStream::connect(address).await.unwrap();
        let name = hostd_quic::SERVER_NAME.try_into().unwrap();
        let mut stream = connector.connect(name, stream).await.unwrap();
        let request = format!("GET / HTTP/1.1\r\nConnection: close\r\nHost: {host}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        // The node may end TLS without `close_notify`.
        let _ = stream.read_to_string(&mut answer).await;
        assert!(answer.starts_with("HTTP/1.1 "), "{host}: {answer}");
        assert_eq!(answer.contains(HSTS), expected, "{host}: {answer}");
    }
    let plain = ask(site, "GET /", "Host: blog.test|X-Forwarded-Proto: https").await;
    assert!(!plain.contains(HSTS) && !ask(site, "GET /", "Host: blog.test").await.contains(HSTS));
}

#[tokio::test]
async fn a_token_from_another_machine_needs_tls() {
    let (pki, cluster, mut listeners) = open(Require::TlsForSecrets).await;
    let credentials = hostd_pki::Credentials::from_dir_node(pki.path(), 1).unwrap();
    let (tcp, connector) =
        hostd_gateway::TcpFrontend::within_process(&credentials, Require::TlsForSecrets).unwrap();
    listeners.tcp = Some(tcp);
    let mut settings = Settings::new(cluster, Limits::default());
    settings.sites.hosts.push("blog.test".parse().unwrap());
    let _gateway = Gateway::serve(listeners, settings, Blog, Arc::new(|_, _| {}));
    for (header, expected) in [
        ("Accept: */*", "by default"),
        ("Authorization: Bearer good", " 403 "),
        ("Cookie: __Host-hostd-blog-af1349b9=good", " 403 "),
    ] {
        let mut stream = connector.connect("192.0.2.7:77".parse().unwrap()).unwrap();
        let request = format!(
            "{CALL} HTTP/1.0\r\nHost: blog.test\r\nOrigin: https://blog.test\r\n{header}\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.contains(expected), "{answer}");
    }
}
