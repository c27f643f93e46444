//! A gateway with a service made for tests, and a client that speaks raw frames.

#![allow(dead_code, unreachable_pub, reason = "each test file uses a part")]

pub mod live;
pub mod socket;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream::{self, BoxStream, StreamExt};
use hostd_gateway::{
    AnonymousAccess, Authenticator, Caller, Catalogue, Credential, Gateway, Limits, Listeners,
    Live, Require, Service, Settings,
};
use hostd_pki::{CertificateAuthority, Credentials};
use hostd_protocol::codec::{decode, encode_frame};
use hostd_protocol::{
    Call, CallError, Change, ChangeEvent, Changed, Consistency, Failure, FailureCode, Member,
    NodeId, Reply, Request, Response, Revision, Watch, WatchItem,
};
use hostd_quic::{FrameReader, Next, Profile, SERVER_NAME};
use hostd_schema::Schema;
use quinn::{Connection, ConnectionError, RecvStream, SendStream};
use rustls::ClientConfig;
use serde_bytes::ByteBuf;
use tempfile::TempDir;
use tokio::sync::{mpsc, watch};

/// Certificates, a listening gateway, and what reaches its service.
pub struct World {
    pub pki: TempDir,
    pub cluster: String,
    pub address: SocketAddr,
    pub gateway: Gateway,
    pub service: TestService,
    pub peers: mpsc::UnboundedReceiver<(NodeId, Connection)>,
}

/// Certificates of a new cluster, its identity, and the open port of its first node.
pub async fn open(require: Require) -> (TempDir, String, Listeners) {
    let pki = TempDir::new().unwrap();
    let authority = CertificateAuthority::init(pki.path()).unwrap();
    authority.issue_node(1).unwrap();
    authority.issue_node(2).unwrap();
    let credentials = Credentials::from_dir_node(pki.path(), 1).unwrap();
    let any_port = "127.0.0.1:0".parse().unwrap();
    let listeners = Listeners::bind(any_port, &credentials, require).unwrap();
    (pki, authority.cluster().to_owned(), listeners)
}

impl World {
    pub async fn new(limits: Limits) -> Self {
        Self::requiring(limits, Require::Nothing).await
    }

    pub async fn requiring(limits: Limits, require: Require) -> Self {
        Self::start(Settings::new(String::new(), limits), require).await
    }

    /// With `--cors ORIGIN`.
    pub async fn sharing(origin: &str) -> Self {
        let settings = Settings {
            cors: vec![origin.parse().unwrap()],
            ..Settings::default()
        };
        Self::start(settings, Require::Nothing).await
    }

    pub async fn start(settings: Settings, require: Require) -> Self {
        let (pki, cluster, listeners) = open(require).await;
        let address = listeners.quic.local_addr().unwrap();
        let service = TestService::default();
        let (sender, peers) = mpsc::unbounded_channel();
        let gateway = Gateway::serve(
            listeners,
            Settings {
                cluster: cluster.clone(),
                ..settings
            },
            service.clone(),
            Arc::new(move |id, connection| {
                let _ = sender.send((id, connection));
            }),
        );
        Self {
            pki,
            cluster,
            address,
            gateway,
            service,
            peers,
        }
    }

    pub fn admin(&self) -> Credentials {
        Credentials::from_dir_client(self.pki.path(), "admin").unwrap()
    }

    /// For a client that has no certificate.
    pub fn without_certificate(&self) -> ClientConfig {
        let mut config = self.admin().client_config().unwrap();
        let provider = hostd_pki::provider();
        config.client_auth_cert_resolver = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_root_certificates(rustls::RootCertStore::empty())
            .with_no_client_auth()
            .client_auth_cert_resolver;
        config
    }

    pub fn node(&self, id: NodeId) -> Credentials {
        Credentials::from_dir_node(self.pki.path(), id).unwrap()
    }

    pub async fn dial(
        &self,
        tls: quinn::rustls::ClientConfig,
    ) -> Result<Connection, ConnectionError> {
        let endpoint = hostd_quic::bind("127.0.0.1:0".parse().unwrap(), None).unwrap();
        let config = hostd_quic::client_config(tls, Profile::Client);
        endpoint
            .connect_with(config, self.address, SERVER_NAME)
            .unwrap()
            .await
    }

    /// A client with one open stream.
    pub async fn client(&self) -> RawClient {
        let connection = self
            .dial(self.admin().client_config().unwrap())
            .await
            .unwrap();
        RawClient::open(connection).await
    }
}

/// Speaks frames, without any of the client library's care.
pub struct RawClient {
    pub connection: Connection,
    pub send: SendStream,
    pub recv: RecvStream,
    reader: FrameReader,
}

pub type ResponseFrame = (u64, Result<Response, CallError>);

impl RawClient {
    pub async fn open(connection: Connection) -> Self {
        let (send, recv) = connection.open_bi().await.unwrap();
        Self {
            connection,
            send,
            recv,
            reader: FrameReader::new(64 << 20),
        }
    }

    pub async fn ask(&mut self, requests: &[(u64, Request)]) {
        let mut bytes = Vec::new();
        for request in requests {
            encode_frame(request, &mut bytes);
        }
        self.send.write_all(&bytes).await.unwrap();
    }

    /// The next answer; `None` when the stream has ended.
    pub async fn answer(&mut self) -> Option<ResponseFrame> {
        loop {
            if let Next::Frame(payload) = self.reader.next() {
                return Some(decode(payload).unwrap());
            }
            let (reader, recv) = (&mut self.reader, &mut self.recv);
            let count = std::future::poll_fn(|context| reader.poll_fill(context, recv)).await;
            if !matches!(count, Ok(1..)) {
                return None;
            }
        }
    }

    pub async fn answers(&mut self, count: usize) -> Vec<ResponseFrame> {
        let mut found = Vec::new();
        while found.len() < count {
            found.push(self.answer().await.expect("the stream goes on"));
        }
        found
    }
}

/// Commands: `echo ARG`; `hold`, which waits for [`TestService::release`]; `big BYTES`; `who`; `where`; `revoke`; `answered`.
#[derive(Clone)]
pub struct TestService {
    released: Arc<watch::Sender<bool>>,
    /// Whether it serves only who has a certificate.
    pub closed: Arc<AtomicBool>,
    /// Whether it serves clients that do not log in.
    pub anonymous: Arc<AtomicBool>,
    /// Whether it has neither a password nor access rules.
    pub local_only: Arc<AtomicBool>,
    /// Whether certificates are revoked.
    pub certificates_revoked: Arc<AtomicBool>,
    /// Whether all credentials are revoked.
    pub revoked: Arc<AtomicBool>,
    /// Whether it reports an outage, and refuses watches.
    pub cut_off: Arc<AtomicBool>,
    /// Whether verifying a caller takes longer than a connection's time slice.
    pub slow: Arc<AtomicBool>,
    /// How often a caller was verified.
    pub verified: Arc<AtomicUsize>,
    pub handled: Arc<AtomicUsize>,
    pub principals: Arc<Mutex<Vec<String>>>,
    /// The reasons of refusals, as the audit log gets them.
    pub refusals: Arc<Mutex<Vec<String>>>,
    /// Sockets of clients. `answered` counts those that have bytes to read.
    pub observed: Arc<Mutex<Vec<std::net::TcpStream>>>,
    pub engines: Arc<live::Engines>,
}

impl Default for TestService {
    fn default() -> Self {
        Self {
            released: Arc::new(watch::Sender::new(false)),
            closed: Arc::default(),
            anonymous: Arc::default(),
            local_only: Arc::default(),
            certificates_revoked: Arc::default(),
            revoked: Arc::default(),
            cut_off: Arc::default(),
            slow: Arc::default(),
            verified: Arc::default(),
            handled: Arc::default(),
            principals: Arc::default(),
            refusals: Arc::default(),
            observed: Arc::default(),
            engines: Arc::default(),
        }
    }
}

impl TestService {
    pub fn release(&self) {
        self.released.send_replace(true);
    }
}

/// The items of a watch of the test service.
pub type Told = BoxStream<'static, Result<WatchItem, CallError>>;

impl Catalogue for TestService {
    fn schema(&self, plugin: &str) -> Option<Arc<Schema>> {
        (plugin == "hall").then(live::hall)
    }
}

impl Authenticator for TestService {
    fn anonymous(&self) -> AnonymousAccess {
        let closed = self.closed.load(Ordering::Relaxed);
        AnonymousAccess {
            closed: closed.then(|| "set a password".to_owned()),
            identity: self
                .anonymous
                .load(Ordering::Relaxed)
                .then(|| "anybody".into()),
            is_local_only: self.local_only.load(Ordering::Relaxed),
            ..AnonymousAccess::default()
        }
    }

    fn verify(&self, caller: &Caller) -> Result<(), Failure> {
        self.verified.fetch_add(1, Ordering::Relaxed);
        if self.slow.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(1));
        }
        let is_certified = matches!(caller.credential, Some(Credential::Certificate(_)));
        if self.revoked.load(Ordering::Relaxed)
            || (is_certified && self.certificates_revoked.load(Ordering::Relaxed))
        {
            return Err(Failure::new(FailureCode::Unauthenticated, "revoked"));
        }
        Ok(())
    }

    fn authenticate(&self, from: SocketAddr, _: Option<&str>, secret: &str) -> Option<Caller> {
        if let Some(name) = secret.strip_prefix("of-") {
            return Some(Caller {
                credential: Some(Credential::Secret([0; 32])),
                ..Caller::new(name.into(), from)
            });
        }
        let user = (secret == "right").then(|| Caller::new("tester".into(), from));
        user.or_else(|| live::end_user(from, secret))
    }

    fn audit(&self, _: &Caller, _: &str, result: Result<(), &CallError>) {
        let reason = result.err().map(|error| error.message().to_owned());
        self.refusals.lock().unwrap().extend(reason);
    }
}

impl Service for TestService {
    type Watching = Told;

    fn outage(&self) -> Option<Failure> {
        let is_cut_off = self.cut_off.load(Ordering::Relaxed);
        is_cut_off.then(|| Failure::new(FailureCode::NoLeader, "cut off"))
    }

    /// The plugin `flood` has endless items, `refused` returns an error, and others have no items.
    async fn watch(&self, _: &Caller, watch: Watch) -> Result<Told, CallError> {
        if let Some(outage) = self.outage() {
            return Err(outage.into());
        }
        match watch.plugin.as_deref() {
            Some("flood") => {
                let value: Arc<[u8]> = vec![7; 100_000].into();
                let items = (1..).map(move |index| {
                    Ok(WatchItem::Changed(Changed {
                        revision: Revision::start_of(index),
                        changes: vec![Change {
                            plugin: "flood".into(),
                            event: ChangeEvent::Put {
                                key: b"key"[..].into(),
                                value: Some(value.clone()),
                            },
                        }],
                    }))
                });
                Ok(stream::iter(items).boxed())
            }
            Some("refused") => Err(Failure::new(FailureCode::Unsupported, "refused").into()),
            _ => Ok(stream::pending().boxed()),
        }
    }

    async fn handle(&self, caller: &Caller, request: Request) -> Result<Response, CallError> {
        self.handled.fetch_add(1, Ordering::Relaxed);
        let call = match request {
            Request::Call(call) => call,
            Request::Commands => return Ok(Response::Commands(Vec::new())),
            Request::OpenSession => return Ok(Response::Session(u64::MAX)),
            Request::CloseSession { session: u64::MAX } => return Ok(Response::Done),
            Request::Members => {
                return Ok(Response::Members(vec![Member {
                    id: 2,
                    address: "two:11001".into(),
                    voter: true,
                    leader: true,
                }]));
            }
            _ => return Err(Failure::new(FailureCode::Unsupported, "only calls").into()),
        };
        match call.command.as_str() {
            "echo" => Ok(Response::Reply(Reply::Bytes(call.arguments[0].to_vec()))),
            "hold" => {
                let mut released = self.released.subscribe();
                released.wait_for(|released| *released).await.unwrap();
                Ok(Response::Reply(Reply::Ok))
            }
            "big" => {
                let length = std::str::from_utf8(&call.arguments[0]).unwrap();
                Ok(Response::Reply(Reply::Bytes(vec![
                    7;
                    length.parse().unwrap()
                ])))
            }
            "who" => {
                self.principals
                    .lock()
                    .unwrap()
                    .push(caller.identity.to_string());
                Ok(Response::Reply(Reply::Text(caller.identity.to_string())))
            }
            "where" => Ok(Response::Reply(Reply::Text(caller.from.ip().to_string()))),
            "revoke" => {
                self.revoked.store(true, Ordering::Relaxed);
                Ok(Response::Reply(Reply::Ok))
            }
            "answered" => {
                let clients = self.observed.lock().unwrap();
                let answered = clients.iter().map(|it| it.peek(&mut [0]).is_ok());
                let count = answered.map(i64::from).sum();
                Ok(Response::Reply(Reply::Integer(count)))
            }
            "panic" => panic!("asked to"),
            other => panic!("unexpected command {other}"),
        }
    }

    fn live(&self, _: &Caller) -> Result<Live, CallError> {
        Ok(self.engines.open())
    }

    fn cluster_id(&self) -> Option<String> {
        Some("restored".into())
    }
}

pub fn call(command: &str, argument: &[u8]) -> Request {
    Request::Call(Call {
        plugin: None,
        command: command.to_owned(),
        arguments: vec![ByteBuf::from(argument)],
        consistency: Consistency::Linearizable,
        once: None,
        timeout_ms: 10_000,
    })
}

/// Waits for a condition that another task brings about; a test that fails hangs no longer than
/// the deadline.
pub async fn eventually(mut condition: impl FnMut() -> bool) {
    let deadline = tokio::time::Instant::now() + Duration::from_mins(2);
    while !condition() {
        assert!(tokio::time::Instant::now() < deadline, "never came true");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
