//! Serves RESP and HTTP on one TCP port, with and without TLS. The first bytes of a connection show which it is.
//!
//! Every connection has a task of its own from the start, so a silent or slow one delays no other.
//!
//! It must not know what clients say in these protocols.

mod enroll;
mod listener;
mod prefixed;
mod proxy_header;
mod sniff;
mod starting;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use hostd_pki::{Credentials, Identity, PkiError, ServerNames, issued_at};
use hostd_protocol::enroll::ALPN_ENROLL;
use parking_lot::{Mutex, RwLock};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{sleep, timeout};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::rustls::server::Acceptor;
use tokio_rustls::rustls::{self, ServerConfig};
use tokio_rustls::server::TlsStream;
use tracing::{debug, info, warn};

use crate::admission::{Transport, VISITORS_MAX};
use crate::auth::audit_refusal;
use crate::context::Shared;
use crate::output::linger;
use crate::seldom::Seldom;
use crate::tcp_client::{Io, TcpClient};
use crate::{Caller, Limits, Proxies, Service, http, resp};
pub use listener::Connector;
pub(crate) use listener::listen;
use listener::{Listener, Stream, is_from_owner};
pub(crate) use prefixed::Prefixed;
use proxy_header::ProxyHeader;
use sniff::{Protocol, sniff};
use starting::Waiting;
pub use starting::{StartingNode, StartingPort};

/// Pause after a connection could not be accepted, for example because the process has too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Time for which a connection beyond the limit may stay. That is enough for a health check.
const VISIT_MAX: Duration = Duration::from_secs(5);

/// Connections that are accepted beyond all limits, while those that they replace are being closed.
const CLOSING_MAX: usize = 32;

const TLS_REQUIRED: &str =
    "this port requires TLS; with redis-cli add --tls --cacert ca.pem, with curl use https://";

/// What RESP and HTTP clients must use at least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Require {
    /// Nothing.
    Nothing,
    /// TLS for a password or token, unless it comes over loopback or from a trusted proxy.
    #[default]
    TlsForSecrets,
    /// TLS.
    Tls,
    /// TLS with a certificate of the cluster's CA. Without one only `/livez` and `/readyz` answer:
    /// [`AnonymousAccess::closed`](crate::AnonymousAccess::closed) refuses everything else.
    Certificate,
}

/// An open TCP port, or its replacement within the process.
#[derive(Clone)]
pub struct TcpFrontend {
    listener: Listener,
    /// A second port, which serves only sites.
    site: Option<Listener>,
    /// For new connections. Replaced when the node gets other certificates.
    tls: Arc<RwLock<Tls>>,
    require: Require,
    /// The connections of a [`StartingPort`].
    waiting: Arc<Mutex<Option<Waiting>>>,
}

impl TcpFrontend {
    pub(crate) fn new(
        listener: TcpListener,
        credentials: &Credentials,
        require: Require,
    ) -> Result<Self, PkiError> {
        Self::of(Listener::Port(Arc::new(listener)), credentials, require)
    }

    /// Without a port, for clients within the process, which use the returned connector. Everything else is as with a
    /// port.
    pub fn within_process(
        credentials: &Credentials,
        require: Require,
    ) -> Result<(Self, Connector), PkiError> {
        let (connector, listener) = Connector::new();
        Ok((Self::of(listener, credentials, require)?, connector))
    }

    fn of(
        listener: Listener,
        credentials: &Credentials,
        require: Require,
    ) -> Result<Self, PkiError> {
        Ok(Self {
            listener,
            site: None,
            tls: Arc::new(RwLock::new(Tls::new(credentials)?)),
            require,
            waiting: Arc::default(),
        })
    }

    /// Opens a second port, which serves only sites, and returns its address. It has the same certificates.
    pub fn open_site_port(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        let listener = listen(address)?;
        let address = listener.local_addr()?;
        self.site = Some(Listener::Port(Arc::new(listener)));
        Ok(address)
    }

    /// Uses other certificates for new connections.
    pub(crate) fn replace(&self, credentials: &Credentials) -> Result<(), PkiError> {
        let tls = Tls::new(credentials)?;
        *self.tls.write() = tls;
        Ok(())
    }
}

/// The TLS configurations, one for each kind of client.
#[derive(Clone)]
struct Tls {
    /// RESP and HTTP.
    clients: Arc<ServerConfig>,
    /// A new node, which has no certificate.
    enrolment: Arc<ServerConfig>,
    /// The names in the certificates.
    names: Arc<ServerNames>,
}

impl Tls {
    fn new(credentials: &Credentials) -> Result<Self, PkiError> {
        // Not required even with `Require::Certificate`, because health checks have none.
        let clients = credentials.web_server_config()?;
        Ok(Self {
            clients: Arc::new(clients),
            enrolment: Arc::new(credentials.enroll_server_config()?),
            names: Arc::new(credentials.web_names()),
        })
    }

    /// Does the handshake. Returns whether the client is a new node.
    async fn accept<T: Io>(&self, stream: T) -> io::Result<(TlsStream<T>, bool)> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let enrolls = start
            .client_hello()
            .alpn()
            .is_some_and(|mut protocol| protocol.any(|protocol| protocol == ALPN_ENROLL));
        let config = if enrolls {
            &self.enrolment
        } else {
            &self.clients
        };
        Ok((start.into_stream(Arc::clone(config)).await?, enrolls))
    }
}

impl std::fmt::Debug for TcpFrontend {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("TcpFrontend")
            .field("listener", &self.listener)
            .field("require", &self.require)
            .finish_non_exhaustive()
    }
}

/// What all connections share.
struct Server<S> {
    shared: Arc<Shared<S>>,
    require: Require,
    http: http::Frontend,
    resp: resp::Frontend,
}

/// A connection that is not served yet.
struct Arrival {
    from: SocketAddr,
    /// See [`TcpClient::is_owner`].
    is_owner: bool,
    /// The bytes that were read from `wire` while the node started.
    read: BytesMut,
    wire: Wire,
}

enum Wire {
    Plain(Stream),
    /// The handshake was done while the node started.
    Tls(ProxyHeader, Box<Handshake>),
}

/// The result of [`Tls::accept`].
type Handshake = io::Result<(TlsStream<Prefixed<Stream>>, bool)>;

/// Also returns whether it has come to the port of sites. The node's own port comes first, so that admins get in under any load.
async fn next_arrival(
    (listener, site): (&Listener, Option<&Listener>),
    waiting: Option<&mut mpsc::Receiver<Arrival>>,
) -> io::Result<(Arrival, bool)> {
    let ((stream, from), is_site) = tokio::select! {
        biased;
        Some(arrival) = async { waiting?.recv().await } => return Ok((arrival, false)),
        accepted = listener.accept() => (accepted?, false),
        Some(accepted) = async { Some(site?.accept().await) } => (accepted?, true),
    };
    let arrival = Arrival {
        from,
        is_owner: !is_site && is_from_owner(&stream, from),
        read: BytesMut::new(),
        wire: Wire::Plain(stream),
    };
    Ok((arrival, is_site))
}

/// Accepts connections until the node stops.
pub(crate) async fn accept<S: Service>(listener: TcpFrontend, shared: Arc<Shared<S>>) {
    let TcpFrontend {
        listener,
        site,
        tls,
        require,
        waiting,
    } = listener;
    let mut waiting = waiting.lock().take().map(Waiting::take_over);
    let mut stop = shared.stop.clone();
    // A burst of clients must not take the files that the log needs. It waits in the listen queue.
    let files_max = shared
        .limits
        .connections_max
        .saturating_add(VISITORS_MAX + CLOSING_MAX);
    let files = Arc::new(Semaphore::new(files_max.min(Semaphore::MAX_PERMITS)));
    let server = Arc::new(Server {
        http: http::Frontend::new(&shared),
        resp: resp::Frontend::default(),
        shared,
        require,
    });
    loop {
        // The semaphore is never closed.
        let next = async {
            (
                Arc::clone(&files).acquire_owned().await.ok(),
                next_arrival((&listener, site.as_ref()), waiting.as_mut()).await,
            )
        };
        let (file, accepted) = tokio::select! {
            next = next => next,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        match accepted {
            Ok(arrival) => {
                let tls = tls.read().clone();
                tokio::spawn(serve(arrival, tls, Arc::clone(&server), file));
            }
            Err(error) => {
                warn!(%error, "a connection could not be accepted");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn serve<S: Service>(
    (arrival, is_site): (Arrival, bool),
    tls: Tls,
    server: Arc<Server<S>>,
    _file: Option<OwnedSemaphorePermit>,
) {
    let (shared, from) = (&server.shared, arrival.from);
    let permit = shared.load.permit(from.ip(), Transport::Tcp);
    let _alive = shared.alive.clone();
    let peer = TcpClient {
        from,
        certificate: None,
        permit: Arc::clone(&permit),
        is_owner: arrival.is_owner,
        takes_secrets: server.require == Require::Nothing
            || from.ip().is_loopback()
            || shared.proxies.trusts(from.ip()),
        is_forwarded: false,
        is_site,
        has_direct_tls: false,
        server_names: Arc::clone(&tls.names),
    };
    let visit = async {
        if permit.is_over_limit() {
            sleep(VISIT_MAX).await;
        } else {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        () = negotiate(arrival.wire, arrival.read, peer, tls, &server) => {}
        () = Seldom::new(permit.evicted()) => info!(%from, "connection closed: the limit of connections is reached, and a new one took its place"),
        () = visit => debug!(%from, "connection closed: the limit of connections is reached"),
    }
}

async fn negotiate<S: Service>(
    wire: Wire,
    read: BytesMut,
    mut peer: TcpClient,
    tls: Tls,
    server: &Server<S>,
) {
    let (from, shared) = (peer.from, &server.shared);
    let mut stream = match wire {
        Wire::Plain(stream) => stream,
        Wire::Tls(header, handshake) => {
            note_proxy(&header, &mut peer, &shared.proxies);
            let secured = Box::pin(after_handshake(handshake, read, peer, shared)).await;
            if let Some((protocol, prefix, stream, peer)) = secured {
                dispatch(protocol, prefix, stream, peer, server).await;
            }
            return;
        }
    };
    let mut stop = shared.stop.clone();
    let time_limit = shared.limits.idle_timeout;
    let detected = async {
        let prefix = read_proxy_header(&mut stream, read, &mut peer, &shared.proxies).await?;
        detect_protocol(&mut stream, prefix, &shared.limits).await
    };
    let detected = tokio::select! {
        detected = timeout(time_limit, detected) => detected,
        _ = stop.wait_for(|stop| *stop) => return,
    };
    let (protocol, prefix) = match detected {
        Ok(Ok(detected)) => detected,
        Ok(Err(error)) => return debug!(%from, %error, "connection ended before its first request"),
        Err(_) => return debug!(%from, "connection closed: the client sent nothing"),
    };
    match protocol {
        Protocol::Tls => {
            // Boxed because it is large, and only needed until the first request.
            let secured = Box::pin(secure(Prefixed::new(prefix, stream), peer, tls, shared)).await;
            if let Some((protocol, prefix, stream, peer)) = secured {
                dispatch(protocol, prefix, stream, peer, server).await;
            }
        }
        _ if server.require >= Require::Tls => {
            let noted = "the client does not use TLS";
            audit_refusal(&shared.service, peer.from, "", "connect", noted);
            refuse(protocol, &mut stream, TLS_REQUIRED).await;
        }
        protocol => dispatch(protocol, prefix, Box::new(stream), peer, server).await,
    }
}

/// Does the TLS handshake, and finds out the protocol within. `None` if nothing more is to be served.
async fn secure<S: Service>(
    stream: Prefixed<Stream>,
    peer: TcpClient,
    tls: Tls,
    shared: &Arc<Shared<S>>,
) -> Option<(Protocol, BytesMut, Box<dyn Io>, TcpClient)> {
    let from = peer.from;
    let handshake = timeout(shared.limits.handshake_timeout, tls.accept(stream))
        .await
        .inspect_err(|_| debug!(%from, "TLS handshake took too long"))
        .ok()?;
    after_handshake(Box::new(handshake), BytesMut::new(), peer, shared).await
}

/// The rest of [`secure`]. `read` has the bytes that were read within TLS already.
async fn after_handshake<S: Service>(
    handshake: Box<Handshake>,
    read: BytesMut,
    mut peer: TcpClient,
    shared: &Arc<Shared<S>>,
) -> Option<(Protocol, BytesMut, Box<dyn Io>, TcpClient)> {
    let from = peer.from;
    let note = |reason: &str| audit_refusal(&shared.service, from, "", "connect", reason);
    let (mut stream, enrolls) = (*handshake)
        .inspect_err(|error| {
            if is_about_certificate(error) {
                note(&error.to_string());
            } else {
                debug!(%from, %error, "TLS handshake failed");
            }
        })
        .ok()?;
    if enrolls {
        if !peer.is_site {
            enroll::serve(stream, &peer, shared).await;
        }
        return None;
    }
    peer.has_direct_tls = true;
    peer.takes_secrets = true;
    peer.certificate = certified(&stream, from)
        .inspect_err(|reason| note(reason))
        .ok()?;
    let mut stop = shared.stop.clone();
    let detected = detect_protocol(&mut stream, read, &shared.limits);
    let detected = tokio::select! {
        detected = timeout(shared.limits.idle_timeout, detected) => detected,
        _ = stop.wait_for(|stop| *stop) => return None,
    };
    let Ok(Ok((protocol, prefix))) = detected else {
        debug!(%from, "connection closed: the client sent nothing");
        return None;
    };
    Some((protocol, prefix, Box::new(stream), peer))
}

/// The client that a connection's certificate names, if it has one; or why it is refused.
fn certified<T>(stream: &TlsStream<T>, from: SocketAddr) -> Result<Option<Caller>, String> {
    let Some([leaf, ..]) = stream.get_ref().1.peer_certificates() else {
        return Ok(None);
    };
    match Identity::from_certificate(leaf).map_err(|error| error.to_string())? {
        Identity::Client { name } => {
            let issued = issued_at(leaf).unwrap_or(0);
            Ok(Some(Caller::certified(&name, issued, from)))
        }
        node @ Identity::Node { .. } => {
            Err(format!("the client uses a node's certificate: {node}"))
        }
    }
}

/// Whether a handshake has failed because this node does not accept the client's certificate.
fn is_about_certificate(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(rustls::Error::InvalidCertificate(_)))
}

/// `stream` is boxed so that RESP and HTTP are compiled once, and not for each kind of stream.
async fn dispatch<S: Service>(
    protocol: Protocol,
    prefix: BytesMut,
    mut stream: Box<dyn Io>,
    peer: TcpClient,
    server: &Server<S>,
) {
    let shared = &server.shared;
    match protocol {
        Protocol::Resp if peer.is_site => {
            refuse(
                protocol,
                &mut stream,
                "this port serves only a site over HTTP",
            )
            .await;
        }
        Protocol::Resp if peer.permit.is_over_limit() => {
            debug!(from = %peer.from, "connection refused: the limit of connections is reached");
            server.resp.count_rejected();
            refuse(protocol, &mut stream, "max number of clients reached").await;
        }
        Protocol::Resp => {
            let refused = match &peer.certificate {
                Some(caller) => shared
                    .service
                    .verify(caller)
                    .err()
                    .map(|revoked| (&*caller.identity, revoked.message)),
                None => shared
                    .service
                    .anonymous()
                    .closed_to(peer.is_forwarded)
                    .map(|reason| ("", reason)),
            };
            if let Some((name, reason)) = refused {
                audit_refusal(&shared.service, peer.from, name, "connect", &reason);
                return refuse(protocol, &mut stream, &reason).await;
            }
            // Boxed because it is large, and connections of HTTP would pay for it too.
            Box::pin(resp::serve(prefix, stream, peer, shared, &server.resp)).await;
        }
        Protocol::Http => {
            let stream = Box::new(Prefixed::new(prefix, stream));
            let (limits, stop) = (shared.limits.clone(), shared.stop.clone());
            server.http.clone().serve(stream, peer, limits, stop).await;
        }
        Protocol::Tls => debug!(from = %peer.from, "connection closed: TLS within TLS"),
    }
}

/// Reads a header of the PROXY protocol, if there is one, and notes it in `peer`. Returns the other bytes that were read.
async fn read_proxy_header(
    stream: &mut impl Io,
    mut prefix: BytesMut,
    peer: &mut TcpClient,
    proxies: &Proxies,
) -> io::Result<BytesMut> {
    let header = read_until(stream, &mut prefix, proxy_header::parse).await?;
    if matches!(header, ProxyHeader::Invalid) {
        return Err(io::Error::other("invalid PROXY protocol header"));
    }
    prefix.advance(header.length());
    note_proxy(&header, peer, proxies);
    Ok(prefix)
}

fn note_proxy(header: &ProxyHeader, peer: &mut TcpClient, proxies: &Proxies) {
    if let ProxyHeader::Present { client, .. } = header {
        let believed = client.filter(|_| proxies.trusts(peer.from.ip()));
        peer.forward_for(believed.unwrap_or(peer.from), true);
    }
}

/// Finds out the protocol of a connection that begins with `prefix`. Returns it with all bytes that were read for that.
async fn detect_protocol(
    stream: &mut impl Io,
    mut prefix: BytesMut,
    limits: &Limits,
) -> io::Result<(Protocol, BytesMut)> {
    let recognise = |bytes: &[u8]| sniff(bytes, limits.line_bytes_max);
    let protocol = read_until(stream, &mut prefix, recognise).await?;
    Ok((protocol, prefix))
}

/// Reads into `bytes` until `recognise` has seen enough.
async fn read_until<T>(
    stream: &mut impl Io,
    bytes: &mut BytesMut,
    recognise: impl Fn(&[u8]) -> Option<T>,
) -> io::Result<T> {
    loop {
        if let Some(found) = recognise(&bytes[..]) {
            return Ok(found);
        }
        if stream.read_buf(bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// Answers with an error in the client's protocol and closes the connection.
async fn refuse(protocol: Protocol, stream: &mut impl Io, reason: &str) {
    let answer = match protocol {
        Protocol::Http => format!(
            "HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Type: text/plain\r\n\
             Content-Length: {}\r\n\r\n{reason}\n",
            reason.len() + 1
        )
        .into_bytes(),
        _ => resp::error(reason),
    };
    let _ = stream.write_all(&answer).await;
    linger(stream).await;
}
