//! The real transport against servers on loopback.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use hostd_outbox::{Attempt, AttemptError, Client, ClientSettings, HttpTransport, Transport as _};
use hostd_protocol::outbox::{Endpoint, HttpResponse};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

const OK: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

/// Serves each connection with a function. Returns the port, and the number of connections so far.
async fn serve<F>(connection: impl Fn(TcpStream) -> F + Send + 'static) -> (u16, Arc<AtomicUsize>)
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let accepted = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&accepted);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            count.fetch_add(1, Ordering::SeqCst);
            tokio::spawn(connection(stream));
        }
    });
    (port, accepted)
}

/// Reads a request without a body; `None` if the client has closed the connection.
async fn head(stream: &mut TcpStream) -> Option<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.ok()?);
    }
    String::from_utf8(head).ok()
}

fn endpoint() -> Endpoint {
    Endpoint {
        response_bytes_max: 1_000,
        ..Endpoint::new("hook", Vec::new())
    }
}

async fn client(endpoint: Endpoint, client_certificate: Option<String>) -> Result<Client, String> {
    let settings = ClientSettings {
        endpoint: Arc::new(endpoint),
        client_certificate,
    };
    HttpTransport::default().client(settings).await
}

fn post(scheme: &str, port: u16) -> Attempt {
    Attempt {
        method: "POST".into(),
        url: format!("{scheme}://127.0.0.1:{port}/private?query"),
        headers: vec![("authorization".into(), "hunter2".into())],
        body: Bytes::new(),
    }
}

/// The result of an attempt at a server that sends these bytes and closes the connection.
async fn answered(bytes: impl Into<Bytes>) -> Result<HttpResponse, String> {
    let bytes = bytes.into();
    let (port, connections) = serve(move |mut stream| {
        let bytes = bytes.clone();
        async move {
            head(&mut stream).await;
            drop(stream.write_all(&bytes).await);
        }
    })
    .await;
    let result = client(endpoint(), None).await.unwrap()(post("http", port)).await;
    assert_eq!(connections.load(Ordering::SeqCst), 1);
    result
}

#[tokio::test]
async fn a_request_has_only_its_own_headers() {
    let (port, _) = serve(async |mut stream| {
        let head = head(&mut stream).await.unwrap();
        let echo = format!("HTTP/1.0 200 OK\r\n\r\n{head}");
        stream.write_all(echo.as_bytes()).await.unwrap();
    })
    .await;
    let client = client(endpoint(), None).await.unwrap();
    let mut attempt = post("http", port);
    attempt.url = format!("http://127.0.0.1:{port}?a[]=1");
    let body = client(attempt).await.unwrap().body;
    let mut lines: Vec<_> = str::from_utf8(&body).unwrap().trim().lines().collect();
    lines.sort_unstable();
    let host = format!("host: 127.0.0.1:{port}");
    let expected = [
        "POST /?a[]=1 HTTP/1.1",
        "authorization: hunter2",
        "content-length: 0",
        &host,
    ];
    assert_eq!(lines, expected);
}

#[tokio::test]
async fn a_redirect_is_the_response_without_cookies_and_connection_headers() {
    let redirect: &[u8] = b"HTTP/1.1 307 Moved\r\nLocation: /other\r\nSet-Cookie: a=b\r\n\
        Connection: close, X-Hop\r\nX-Hop: 1\r\nX-Name: caf\xe9\r\n\r\n";
    let response = answered(redirect).await.unwrap();
    let headers = response.headers.iter();
    let headers: Vec<_> = headers.map(|(name, value)| (&**name, &**value)).collect();
    assert_eq!(response.status, 307);
    assert_eq!(headers, [("location", "/other"), ("x-name", "caf\u{fffd}")]);
}

#[tokio::test]
async fn broken_responses_are_errors_without_the_url() {
    let huge = format!("HTTP/1.1 200 OK\r\nx: {}\r\n\r\n", "y".repeat(1 << 20));
    let ambiguous = "HTTP/1.1 200 OK\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\nok";
    for bytes in ["", "220 mail ready\r\n", ambiguous, &huge] {
        let error = answered(bytes.to_owned()).await.unwrap_err();
        assert!(error.contains("response"), "{error}");
        assert!(!error.contains("private") && !error.contains("hunter2"));
    }
}

#[tokio::test]
async fn responses_in_the_rarer_forms_of_rfc_9112_are_accepted() {
    let with = |lines: &str| format!("HTTP/1.1 200 OK\r\n{lines}content-length: 2\r\n\r\nok");
    for bytes in [
        with("x: one\r\n two\r\n"),
        with("x : y\r\n"),
        with("no colon\r\n"),
        with("x: \x01\r\n"),
        with("content-length: 2\r\n"),
        with(&"x: y\r\n".repeat(1_000)),
        format!(
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nlink: </a>\r\n\r\n{}",
            with("")
        ),
        "HTTP/1.1 200 OK\ncontent-length: 2\n\nok".into(),
        "HTTP/1.1 200\r\n\r\nok".into(),
        "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2;a=b\r\nok\r\n0\r\nx: y\r\n\r\n"
            .into(),
    ] {
        let response = answered(bytes.clone()).await.expect(&bytes);
        let found = (response.status, &response.body[..], response.truncated);
        assert_eq!(found, (200, &b"ok"[..], false), "{bytes}");
    }
}

#[tokio::test]
async fn a_body_that_breaks_off_or_stalls_is_truncated_unless_the_request_is_a_get() {
    for stalls in [false, true] {
        let (port, _) = serve(move |mut stream| async move {
            head(&mut stream).await;
            stream.write_all(&OK[..OK.len() - 1]).await.unwrap();
            if stalls {
                head(&mut stream).await;
            }
        })
        .await;
        let impatient = Endpoint {
            timeout_ms: 1_000,
            ..endpoint()
        };
        let client = client(impatient, None).await.unwrap();
        let mut attempt = post("http", port);
        let response = client(attempt.clone()).await.unwrap();
        assert_eq!((response.status, response.truncated), (200, true));
        attempt.method = "GET".into();
        assert!(client(attempt).await.is_err());
    }
}

/// hyper may see the response before a write fails, so one attempt shows little.
#[tokio::test(flavor = "multi_thread")]
async fn a_response_counts_although_the_server_has_not_read_the_request() {
    let (port, _) = serve(async |mut stream| {
        head(&mut stream).await;
        let refusal = b"HTTP/1.1 413 Too Large\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
        stream.write_all(refusal).await.unwrap();
    })
    .await;
    let client = client(endpoint(), None).await.unwrap();
    let mut attempt = post("http", port);
    attempt.body = vec![0; 4 << 20].into();
    for _ in 0..20 {
        assert_eq!(client(attempt.clone()).await.unwrap().status, 413);
    }
}

#[tokio::test]
async fn a_body_at_the_limit_is_complete() {
    let exact = format!("HTTP/1.0 200 OK\r\n\r\n{}", "x".repeat(1_000));
    let response = answered(exact).await.unwrap();
    assert_eq!((response.body.len(), response.truncated), (1_000, false));
}

#[tokio::test]
async fn an_endless_body_is_cut_and_its_connection_closed() {
    let (closed, mut is_closed) = mpsc::unbounded_channel();
    let (port, _) = serve(move |mut stream| {
        let closed = closed.clone();
        async move {
            head(&mut stream).await;
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            while stream.write_all(&[b'x'; 512]).await.is_ok() {}
            closed.send(()).unwrap();
        }
    })
    .await;
    let client = client(endpoint(), None).await.unwrap();
    let response = client(post("http", port)).await.unwrap();
    assert_eq!((response.body.len(), response.truncated), (1_000, true));
    is_closed.recv().await.unwrap();
}

#[tokio::test]
async fn a_body_that_trickles_is_waited_for_until_the_attempt_is_aborted() {
    let (events, mut event) = mpsc::unbounded_channel();
    let (port, _) = serve(move |mut stream| {
        let events = events.clone();
        async move {
            head(&mut stream).await;
            stream.write_all(&OK[..OK.len() - 1]).await.unwrap();
            events.send("begun").unwrap();
            head(&mut stream).await;
            events.send("closed").unwrap();
        }
    })
    .await;
    let client = client(endpoint(), None).await.unwrap();
    tokio::select! {
        ended = client(post("http", port)) => panic!("{ended:?}"),
        begun = event.recv() => assert_eq!(begun, Some("begun")),
    }
    assert_eq!(event.recv().await, Some("closed"));
}

#[tokio::test]
async fn an_attempt_is_not_sent_again_when_a_reused_connection_closes() {
    let (port, connections) = serve(async |mut stream| {
        if head(&mut stream).await.is_some() {
            stream.write_all(OK).await.unwrap();
            head(&mut stream).await;
        }
    })
    .await;
    let client = client(endpoint(), None).await.unwrap();
    assert_eq!(*client(post("http", port)).await.unwrap().body, b"ok");
    // The connection goes back to the pool in a task of its own.
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    let error = client(post("http", port)).await.unwrap_err();
    assert!(error.starts_with("no response"), "{error}");
    assert_eq!(connections.load(Ordering::SeqCst), 1);
}

type Ca = CertifiedIssuer<'static, KeyPair>;

fn new_ca() -> Ca {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn issue(ca: &Ca) -> (rcgen::Certificate, KeyPair) {
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    (params.signed_by(&key, ca).unwrap(), key)
}

/// A server that wants a client certificate, and answers with the version of HTTP.
async fn serve_tls(ca: &Ca, protocol: &str) -> u16 {
    serve_as(issue(ca), Some(ca), protocol).await
}

async fn serve_as(
    (certificate, key): (rcgen::Certificate, KeyPair),
    clients: Option<&Ca>,
    protocol: &str,
) -> u16 {
    #[expect(deprecated, reason = "the transport uses ring")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = clients.map_or_else(WebPkiClientVerifier::no_client_auth, |ca| {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(ca.der().clone()).unwrap();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        verifier.build().unwrap()
    });
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let mut config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier)
        .with_single_cert(vec![certificate.der().clone()], key)
        .unwrap();
    config.alpn_protocols = vec![protocol.into()];
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let answer = |request: hyper::Request<Incoming>| async move {
        let version = Bytes::from(format!("{:?}", request.version()));
        Ok::<_, Infallible>(hyper::Response::new(Full::new(version)))
    };
    let connection = move |stream| {
        let accepted = acceptor.accept(stream);
        async move {
            let Ok(stream) = accepted.await else { return };
            let server = auto::Builder::new(TokioExecutor::new());
            let service = hyper::service::service_fn(answer);
            drop(server.serve_connection(TokioIo::new(stream), service).await);
        }
    };
    serve(connection).await.0
}

#[tokio::test]
async fn tls_checks_the_ca_and_the_name_and_shows_a_certificate() {
    let ca = new_ca();
    let (certificate, key) = issue(&ca);
    let own = certificate.pem() + &key.serialize_pem();
    let send = async |trusted: &Ca, shown: Option<&str>, host: &str, port: u16| {
        let endpoint = Endpoint {
            ca: Some(trusted.pem()),
            ..endpoint()
        };
        let mut attempt = post("https", port);
        attempt.url = attempt.url.replace("127.0.0.1", host);
        client(endpoint, shown.map(str::to_owned)).await?(attempt).await
    };
    for (protocol, version) in [("h2", "HTTP/2.0"), ("http/1.1", "HTTP/1.1")] {
        let port = serve_tls(&ca, protocol).await;
        let response = send(&ca, Some(&own), "localhost", port).await.unwrap();
        assert_eq!(*response.body, version.as_bytes());
        for (trusted, host) in [(&new_ca(), "localhost"), (&ca, "127.0.0.1")] {
            let error = send(trusted, Some(&own), host, port).await.unwrap_err();
            assert!(
                error.starts_with("cannot connect: the server's certificate is not"),
                "{error}"
            );
        }
        assert!(send(&ca, None, "localhost", port).await.is_err());
        let error = send(&ca, Some("hunter2"), "localhost", port).await;
        assert!(error.unwrap_err().ends_with("in PEM"));
    }
}

/// A server with a certificate as `openssl req -x509` makes it. Returns its port, and an endpoint that trusts it.
async fn serve_self_signed(name: &str, (from, until): (i32, i32)) -> (u16, Endpoint) {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_before = rcgen::date_time_ymd(from, 1, 1);
    params.not_after = rcgen::date_time_ymd(until, 1, 1);
    let key = KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    let endpoint = Endpoint {
        ca: Some(certificate.pem()),
        ..endpoint()
    };
    (serve_as((certificate, key), None, "h2").await, endpoint)
}

#[tokio::test]
async fn a_self_signed_certificate_is_trusted_for_its_names_and_dates() {
    let send = async |(port, endpoint): (u16, Endpoint)| {
        client(endpoint, None).await?(post("https", port)).await
    };
    let (port, trusting) = serve_self_signed("127.0.0.1", (2000, 3000)).await;
    assert_eq!(send((port, trusting.clone())).await.unwrap().status, 200);
    let (other, _) = serve_self_signed("127.0.0.1", (2000, 3000)).await;
    let error = send((other, trusting)).await.unwrap_err();
    assert!(
        error.ends_with("SSL_CERT_FILE, or for an endpoint use --ca"),
        "{error}"
    );
    for (name, years, why) in [
        ("localhost", (2000, 3000), "subjectAltName"),
        ("127.0.0.1", (2000, 2001), "has expired"),
        ("127.0.0.1", (2999, 3000), "not valid yet"),
    ] {
        let error = send(serve_self_signed(name, years).await)
            .await
            .unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

/// The client is a child process, because threads cannot safely change their environment.
#[tokio::test]
async fn ssl_cert_file_can_have_a_self_signed_certificate() {
    const PORT: &str = "SELF_SIGNED_PORT";
    if let Ok(port) = std::env::var(PORT) {
        let attempt = post("https", port.parse().unwrap());
        let endpoint = Endpoint::new("hook", vec![attempt.url.clone()]);
        client(endpoint, None).await.unwrap()(attempt)
            .await
            .unwrap();
        return;
    }
    let (port, trusting) = serve_self_signed("127.0.0.1", (2000, 3000)).await;
    let (other, _) = serve_self_signed("127.0.0.1", (2000, 3000)).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), trusting.ca.unwrap()).unwrap();
    for (port, is_trusted) in [(port, true), (other, false)] {
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        child
            .arg("ssl_cert_file_can_have")
            .env(PORT, port.to_string())
            .env("SSL_CERT_FILE", file.path());
        let output = tokio::task::spawn_blocking(move || child.output().unwrap());
        let output = output.await.unwrap();
        assert_eq!(output.status.success(), is_trusted, "{output:?}");
    }
}

#[tokio::test]
async fn a_proxy_opens_a_tunnel_and_its_refusal_is_no_response() {
    let (service, endpoint) = serve_self_signed("service.invalid", (2000, 3000)).await;
    let (proxy, _) = serve(move |mut stream| async move {
        let head = head(&mut stream).await.unwrap();
        assert!(head.starts_with("CONNECT service.invalid:443 HTTP/1.1\r\n"));
        // ada:p@ss
        if !head.contains("Proxy-Authorization: Basic YWRhOnBAc3M=\r\n") {
            return stream
                .write_all(b"HTTP/1.1 407 Log in\r\n\r\n")
                .await
                .unwrap();
        }
        let mut service = TcpStream::connect(("127.0.0.1", service)).await.unwrap();
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        drop(tokio::io::copy_bidirectional(&mut stream, &mut service).await);
    })
    .await;
    let send = async |password: &str| {
        let url = format!("http://ada:{password}@127.0.0.1:{proxy}/");
        let transport =
            HttpTransport::from_variables(|name| (name == "HTTPS_PROXY").then(|| url.clone()));
        let settings = ClientSettings {
            endpoint: Arc::new(endpoint.clone()),
            client_certificate: None,
        };
        let mut attempt = post("https", service);
        attempt.url = "https://service.invalid/private".into();
        transport.client(settings).await?(attempt).await
    };
    for password in ["p%40ss", "p@ss"] {
        assert_eq!(*send(password).await.unwrap().body, b"HTTP/2.0");
    }
    let error = send("hunter2").await.unwrap_err();
    assert!(
        error.starts_with("cannot connect: through HTTPS_PROXY"),
        "{error}"
    );
    assert!(
        error.contains("authorization") && !error.contains("hunter2"),
        "{error}"
    );
}

#[tokio::test]
async fn only_a_failure_to_connect_counts_as_not_sent() {
    // The server closes each connection after its first bytes, which for HTTPS are those of the handshake.
    let (port, _) = serve(async |mut stream| drop(stream.read_u8().await)).await;
    let ca = CertificateParams::default().self_signed(&KeyPair::generate().unwrap());
    let settings = ClientSettings {
        endpoint: Arc::new(Endpoint {
            ca: Some(ca.unwrap().pem()),
            ..endpoint()
        }),
        client_certificate: None,
    };
    let client = HttpTransport::default()
        .typed_client(settings)
        .await
        .unwrap();
    let error = client(post("https", port)).await.unwrap_err();
    assert!(matches!(error, AttemptError::NotSent(_)), "{error:?}");
    let error = client(post("http", port)).await.unwrap_err();
    assert!(matches!(error, AttemptError::MaybeSent(_)), "{error:?}");
}
