//! Serves RESP and HTTP on one TCP port, with and without TLS. The first bytes of a connection show which it is.
//!
//! Every connection has a task of its own from the start, so a silent or slow one delays no other.
//!
//! It must not know what clients say in these protocols.

mod enroll;
mod listener;
mod prefixed;
mod sniff;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use hostd_pki::{Credentials, Identity, PkiError, issued_at};
use hostd_protocol::enroll::ALPN_ENROLL;
use parking_lot::RwLock;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::rustls::server::Acceptor;
use tokio_rustls::rustls::{self, ServerConfig};
use tokio_rustls::server::TlsStream;
use tracing::{debug, info, warn};

use crate::context::Shared;
use crate::guest::{Guest, Io};
use crate::share::Door;
use crate::{Caller, Limits, Service, http, resp};
pub use listener::Connector;
use listener::{Listener, Stream};
pub(crate) use prefixed::Prefixed;
use sniff::{Spoken, sniff};

/// Pause after a connection could not be accepted, for example because the process has too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Time for which a connection beyond the limit may stay. That is enough for a health check.
const VISIT_MAX: Duration = Duration::from_secs(5);

/// What RESP and HTTP clients must use at least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Require {
    /// Nothing.
    #[default]
    Nothing,
    /// TLS.
    Tls,
    /// TLS with a certificate of the cluster's authority. Without one only `/livez` and `/readyz` answer:
    /// [`Service::closed`] refuses everything else.
    Certificate,
}

/// An open TCP port, or its replacement within the process.
#[derive(Clone)]
pub struct TcpDoor {
    listener: Listener,
    /// For new connections. Replaced when the node gets other certificates.
    tls: Arc<RwLock<Tls>>,
    require: Require,
}

impl TcpDoor {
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
            tls: Arc::new(RwLock::new(Tls::new(credentials)?)),
            require,
        })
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
    newcomers: Arc<ServerConfig>,
}

impl Tls {
    fn new(credentials: &Credentials) -> Result<Self, PkiError> {
        // Not required even with `Require::Certificate`, because health checks have none.
        let clients = credentials.web_server_config()?;
        Ok(Self {
            clients: Arc::new(clients),
            newcomers: Arc::new(credentials.enroll_server_config()?),
        })
    }

    /// Does the handshake. Returns whether the client is a new node.
    async fn accept<T: Io>(&self, stream: T) -> io::Result<(TlsStream<T>, bool)> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let newcomer = start
            .client_hello()
            .alpn()
            .is_some_and(|mut spoken| spoken.any(|spoken| spoken == ALPN_ENROLL));
        let config = if newcomer {
            &self.newcomers
        } else {
            &self.clients
        };
        Ok((start.into_stream(Arc::clone(config)).await?, newcomer))
    }
}

impl std::fmt::Debug for TcpDoor {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("TcpDoor")
            .field("listener", &self.listener)
            .field("require", &self.require)
            .finish_non_exhaustive()
    }
}

/// What the connections of each protocol share.
#[derive(Clone)]
struct Protocols {
    http: http::Door,
    resp: Arc<resp::Door>,
}

/// Accepts connections until the node stops.
pub(crate) async fn accept<S: Service>(door: TcpDoor, shared: Arc<Shared<S>>) {
    let TcpDoor {
        listener,
        tls,
        require,
    } = door;
    let mut stop = shared.stop.clone();
    let protocols = Protocols {
        http: http::Door::new(&shared),
        resp: Arc::default(),
    };
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        match accepted {
            Ok((stream, from)) => {
                let tls = tls.read().clone();
                let (shared, protocols) = (shared.clone(), protocols.clone());
                tokio::spawn(async move {
                    serve(stream, from, tls, require, &shared, protocols).await;
                });
            }
            Err(error) => {
                warn!(%error, "a connection could not be accepted");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn serve<S: Service>(
    stream: Stream,
    from: SocketAddr,
    tls: Tls,
    require: Require,
    shared: &Arc<Shared<S>>,
    protocols: Protocols,
) {
    let seat = shared.load.seat(from.ip(), Door::Tcp);
    let _alive = shared.alive.clone();
    let guest = Guest {
        from,
        certificate: None,
        seat: Arc::clone(&seat),
    };
    let visit = async {
        if seat.is_visitor() {
            sleep(VISIT_MAX).await;
        } else {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        () = meet(stream, guest, tls, require, shared, protocols) => {}
        () = seat.is_lost() => info!(%from, "connection closed: the limit of connections is reached, and a new one took its place"),
        () = visit => debug!(%from, "connection closed: the limit of connections is reached"),
    }
}

async fn meet<S: Service>(
    mut stream: Stream,
    guest: Guest,
    tls: Tls,
    require: Require,
    shared: &Arc<Shared<S>>,
    protocols: Protocols,
) {
    let from = guest.from;
    let mut stop = shared.stop.clone();
    let patience = shared.limits.idle_timeout;
    let note = |reason: &str| shared.service.note_refused(from, "", "connect", reason);
    let greeted = tokio::select! {
        greeted = timeout(patience, greet(&mut stream, &shared.limits)) => greeted,
        _ = stop.wait_for(|stop| *stop) => return,
    };
    let (spoken, begun) = match greeted {
        Ok(Ok(greeted)) => greeted,
        Ok(Err(error)) => return debug!(%from, %error, "connection ended before its first request"),
        Err(_) => return debug!(%from, "connection closed: the client sent nothing"),
    };
    match spoken {
        Spoken::Tls => {
            let stream = Prefixed::new(begun, stream);
            let handshake = timeout(shared.limits.handshake_timeout, tls.accept(stream));
            let (mut stream, newcomer) = match handshake.await {
                Ok(Ok(accepted)) => accepted,
                Ok(Err(error)) if is_about_certificate(&error) => return note(&error.to_string()),
                Ok(Err(error)) => return debug!(%from, %error, "TLS handshake failed"),
                Err(_) => return debug!(%from, "TLS handshake took too long"),
            };
            if newcomer {
                return enroll::serve(stream, &guest, shared).await;
            }
            let leaf = stream
                .get_ref()
                .1
                .peer_certificates()
                .and_then(|chain| chain.first());
            let certificate = match leaf.map(|leaf| Identity::from_certificate(leaf)) {
                None => None,
                Some(Ok(Identity::Client { name })) => {
                    let issued = leaf.and_then(|leaf| issued_at(leaf).ok());
                    Some(Caller::certified(&name, issued.unwrap_or(0), from))
                }
                Some(Ok(node @ Identity::Node { .. })) => {
                    return note(&format!("the client uses a node's certificate: {node}"));
                }
                Some(Err(error)) => return note(&error.to_string()),
            };
            let greeted = tokio::select! {
                greeted = timeout(patience, greet(&mut stream, &shared.limits)) => greeted,
                _ = stop.wait_for(|stop| *stop) => return,
            };
            let Ok(Ok((spoken, begun))) = greeted else {
                return debug!(%from, "connection closed: the client sent nothing");
            };
            let guest = Guest {
                certificate,
                ..guest
            };
            converse(spoken, begun, Box::new(stream), guest, shared, protocols).await;
        }
        _ if require > Require::Nothing => {
            note("the client does not use TLS");
            let reason = "this port requires TLS; with redis-cli add --tls --cacert ca.pem, with curl use https://";
            refuse(spoken, &mut stream, reason).await;
        }
        spoken => converse(spoken, begun, Box::new(stream), guest, shared, protocols).await,
    }
}

/// Whether a handshake has failed because this node does not accept the client's certificate.
fn is_about_certificate(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(rustls::Error::InvalidCertificate(_)))
}

/// `stream` is boxed so that RESP and HTTP are compiled once, and not for each kind of stream.
async fn converse<S: Service>(
    spoken: Spoken,
    begun: BytesMut,
    mut stream: Box<dyn Io>,
    guest: Guest,
    shared: &Arc<Shared<S>>,
    protocols: Protocols,
) {
    match spoken {
        Spoken::Resp if guest.seat.is_visitor() => {
            debug!(from = %guest.from, "connection refused: the limit of connections is reached");
            refuse(spoken, &mut stream, "max number of clients reached").await;
        }
        Spoken::Resp => {
            let refused = match &guest.certificate {
                Some(caller) => shared.service.revoked(caller),
                None => shared.service.closed().inspect(|reason| {
                    shared
                        .service
                        .note_refused(guest.from, "", "connect", reason);
                }),
            };
            if let Some(reason) = refused {
                return refuse(spoken, &mut stream, &reason).await;
            }
            resp::serve(begun, stream, guest, shared, &protocols.resp).await;
        }
        Spoken::Http => {
            let stream = Box::new(Prefixed::new(begun, stream));
            let (limits, stop) = (shared.limits.clone(), shared.stop.clone());
            protocols.http.serve(stream, guest, limits, stop).await;
        }
        Spoken::Tls => debug!(from = %guest.from, "connection closed: TLS within TLS"),
    }
}

/// Finds out the protocol of a connection. Returns it with the bytes that were read for that.
async fn greet(stream: &mut impl Io, limits: &Limits) -> io::Result<(Spoken, BytesMut)> {
    use tokio::io::AsyncReadExt;

    let mut begun = BytesMut::new();
    loop {
        if stream.read_buf(&mut begun).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(spoken) = sniff(&begun, limits.line_bytes_max) {
            return Ok((spoken, begun));
        }
    }
}

/// Answers with an error in the client's protocol and closes the connection.
async fn refuse(spoken: Spoken, stream: &mut impl Io, reason: &str) {
    let answer = match spoken {
        Spoken::Http => format!(
            "HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Type: text/plain\r\n\
             Content-Length: {}\r\n\r\n{reason}\n",
            reason.len() + 1
        )
        .into_bytes(),
        _ => resp::error(reason),
    };
    let _ = stream.write_all(&answer).await;
    let _ = stream.shutdown().await;
}
