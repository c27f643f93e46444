//! Clients that are not the node's own user. They connect within the process, where they can have any address.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use hostd_gateway::{Connector, Gateway, Require, Settings, TcpFrontend};
use hostd_pki::Credentials;
use hostd_quic::SERVER_NAME;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio_rustls::TlsConnector;

use crate::support::socket::{Socket, call};
use crate::support::{TestService, open};

const OWNER: &str = "127.0.0.1";
const PROXY: &str = "192.0.2.1";
const REMOTE: &str = "192.0.2.7";

struct Node {
    connector: Connector,
    service: TestService,
    pki: TempDir,
    _gateway: Gateway,
}

impl Node {
    async fn start(require: Require) -> Self {
        let (pki, _, mut listeners) = open(require).await;
        let credentials = Credentials::from_dir_node(pki.path(), 1).unwrap();
        let (tcp, connector) = TcpFrontend::within_process(&credentials, require).unwrap();
        listeners.tcp = Some(tcp);
        let (service, mut settings) = (TestService::default(), Settings::default());
        settings.proxies.trusted = vec![PROXY.parse().unwrap()];
        let gateway = Gateway::serve(listeners, settings, service.clone(), Arc::new(|_, _| {}));
        Self {
            connector,
            service,
            pki,
            _gateway: gateway,
        }
    }

    fn connect(&self, from: &str) -> DuplexStream {
        let from = format!("{from}:77").parse().unwrap();
        self.connector.connect(from).unwrap()
    }
}

async fn ask(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> String {
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

fn who(header: &str) -> String {
    format!("POST /v1/call/any/who HTTP/1.0\r\n{header}\r\n\r\n")
}

#[tokio::test]
async fn only_the_owner_needs_no_login() {
    let node = Node::start(Require::Nothing).await;
    node.service.anonymous.store(true, Ordering::Relaxed);
    node.service.local_only.store(true, Ordering::Relaxed);
    for (from, is_served) in [(OWNER, true), (REMOTE, false)] {
        let answer = ask(node.connect(from), &who("Accept: */*")).await;
        let expected = if is_served {
            "\"anybody\""
        } else {
            "hostctl user add"
        };
        assert!(answer.contains(expected), "{answer}");
        for first in [
            "",
            "RESET\r\n",
            "AUTH anybody x\r\n",
            "HELLO 2 AUTH anybody x\r\n",
        ] {
            let answer = ask(node.connect(from), &format!("{first}PING\r\nQUIT\r\n")).await;
            let expected = if is_served {
                "+PONG"
            } else {
                "hostctl user add"
            };
            assert!(answer.contains(expected), "{first}: {answer}");
        }
        let mut socket = Socket::over(node.connect(from), &[]).await.unwrap();
        assert_eq!(socket.hello(None).await["result"].is_object(), is_served);
    }

    let answer = ask(node.connect(REMOTE), &who("Authorization: Bearer of-ann")).await;
    assert!(answer.ends_with("\"ann\""), "{answer}");
    let mut resp = node.connect(REMOTE);
    resp.write_all(b"AUTH of-ann\r\n").await.unwrap();
    resp.read_u8().await.unwrap();
    assert!(ask(resp, "PING\r\nQUIT\r\n").await.contains("+PONG"));
    let mut socket = Socket::over(node.connect(REMOTE), &[]).await.unwrap();
    socket.hello(Some("of-ann")).await;
    assert_eq!(socket.ask(call(1, "who", "")).await["result"], "ann");
}

#[tokio::test]
async fn a_visitor_does_not_become_the_owner_when_the_last_rule_is_removed() {
    let node = Node::start(Require::Nothing).await;
    node.service.anonymous.store(true, Ordering::Relaxed);
    let mut socket = Socket::over(node.connect(REMOTE), &[]).await.unwrap();
    socket.hello(None).await;
    socket.settle().await;
    let (mut resp, mut reply) = (node.connect(REMOTE), [0; 7]);
    resp.write_all(b"PING\r\n").await.unwrap();
    resp.read_exact(&mut reply).await.unwrap();
    assert_eq!(&reply, b"+PONG\r\n");

    node.service.local_only.store(true, Ordering::Relaxed);
    let answer = socket.ask(call(1, "who", "")).await;
    assert_eq!(answer["error"]["code"], "permission_denied");
    let _ = resp.write_all(b"PING\r\n").await;
    assert_ne!(resp.read_u8().await.ok(), Some(b'+'));
}

#[tokio::test]
async fn a_secret_from_another_machine_needs_tls() {
    // A proxy that is not trusted cannot vouch for a client, whatever it says.
    const CLAIMS: &str = "X-Forwarded-For: 127.0.0.1\r\nX-Forwarded-Proto: https";
    for (require, from, is_taken) in [
        (Require::TlsForSecrets, REMOTE, false),
        (Require::TlsForSecrets, OWNER, true),
        (Require::TlsForSecrets, PROXY, true),
        (Require::Nothing, REMOTE, true),
    ] {
        let node = Node::start(require).await;
        for (request, taken) in [
            (who("Authorization: Bearer right"), " 200 "),
            (who("Authorization: Bearer wrong"), " 401 "),
            (
                who(&format!("Authorization: Basic OnJpZ2h0\r\n{CLAIMS}")),
                " 200 ",
            ),
            (who("Accept: */*"), "Basic realm"),
            ("AUTH right\r\nPING\r\nQUIT\r\n".into(), "+PONG"),
            ("HELLO 2 AUTH ann right\r\nPING\r\nQUIT\r\n".into(), "+PONG"),
        ] {
            let answer = ask(node.connect(from), &request).await;
            assert_eq!(
                answer.contains(taken),
                is_taken,
                "{from} {request}: {answer}"
            );
            assert_eq!(answer.contains("--allow-cleartext"), !is_taken, "{answer}");
        }
        let mut socket = Socket::over(node.connect(from), &[]).await.unwrap();
        let answer = socket.hello(Some("right")).await;
        assert_eq!(answer["result"].is_object(), is_taken, "{answer}");
    }

    let node = Node::start(Require::TlsForSecrets).await;
    let admin = Credentials::from_dir_client(node.pki.path(), "admin").unwrap();
    let mut config = admin.client_config().unwrap();
    config.alpn_protocols.clear();
    let name = SERVER_NAME.try_into().unwrap();
    let stream = TlsConnector::from(Arc::new(config)).connect(name, node.connect(REMOTE));
    let answer = ask(stream.await.unwrap(), &who("Authorization: Bearer of-ann")).await;
    assert!(answer.ends_with("\"ann\""), "{answer}");
    let answer = ask(node.connect(REMOTE), "GET /readyz HTTP/1.0\r\n\r\n").await;
    assert!(answer.contains(" 200 "), "{answer}");
}
