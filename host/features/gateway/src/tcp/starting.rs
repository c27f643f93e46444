//! The TCP port of a node that is starting. It answers `/livez` and `/readyz`. All other connections wait, as they would in
//! the listen queue, and are passed to the gateway with the bytes that were read from them.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use bytes::{Buf as _, BytesMut};
use hostd_pki::{Credentials, PkiError};
use parking_lot::RwLock;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;
use tokio::sync::{OnceCell, mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::listener::{Listener, Stream, is_from_owner};
use super::proxy_header::{self, ProxyHeader};
use super::sniff::{Protocol, sniff};
use super::{
    ACCEPT_PAUSE, Arrival, Prefixed, Require, TLS_REQUIRED, TcpFrontend, Tls, Wire,
    is_about_certificate, read_until, refuse,
};
use crate::http::Probe;
use crate::tcp_client::Io;
use crate::{Limits, Proxies};

/// Bytes after which no more are read from a connection. A health check is shorter.
const READ_BYTES_MAX: usize = 8 << 10;

/// What a [`StartingPort`] needs to know of its node.
pub struct StartingNode {
    /// What RESP and HTTP clients must use.
    pub require: Require,
    /// For the path prefixes of health checks.
    pub proxies: Proxies,
    /// Connections that may wait behind the first. Beyond them an old one is closed, so that health checks always get in.
    pub connections_max: usize,
    /// Loads the certificates, if a client needs TLS before the node has done that. It may block.
    pub credentials: Box<dyn Fn() -> Option<Credentials> + Send + Sync>,
    /// What the node is doing. Anybody who can connect sees it.
    pub activity: Box<dyn Fn() -> &'static str + Send + Sync>,
}

/// A TCP port that answers health checks until [`Gateway::serve`](crate::Gateway::serve) takes it over.
pub struct StartingPort {
    address: SocketAddr,
    listener: Listener,
    greeter: Arc<Greeter>,
    waiting: Waiting,
}

/// The connections that wait for the gateway. Dropping this closes them.
pub(super) struct Waiting {
    arrivals: mpsc::Receiver<Arrival>,
    /// Its drop ends the start.
    starting: watch::Sender<()>,
}

impl Waiting {
    /// Stops accepting connections, and yields those that have waited.
    pub(super) fn take_over(self) -> mpsc::Receiver<Arrival> {
        drop(self.starting);
        self.arrivals
    }
}

impl StartingPort {
    pub(crate) fn new(listener: TcpListener, node: StartingNode) -> io::Result<Self> {
        let address = listener.local_addr()?;
        let listener = Listener::Port(Arc::new(listener));
        let (gateway, arrivals) = mpsc::channel(1);
        let (starting, ended) = watch::channel(());
        let greeter = Arc::new(Greeter {
            node,
            early_tls: OnceCell::new(),
            tls: OnceLock::new(),
            gateway,
            ended,
        });
        tokio::spawn(accept(listener.clone(), Arc::clone(&greeter)));
        Ok(Self {
            address,
            listener,
            greeter,
            waiting: Waiting { arrivals, starting },
        })
    }

    /// The address that it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn into_frontend(self, credentials: &Credentials) -> Result<TcpFrontend, PkiError> {
        let frontend = TcpFrontend::of(self.listener, credentials, self.greeter.node.require)?;
        self.greeter.tls.get_or_init(|| Arc::clone(&frontend.tls));
        *frontend.waiting.lock() = Some(self.waiting);
        Ok(frontend)
    }
}

async fn accept(listener: Listener, greeter: Arc<Greeter>) {
    let (mut tasks, mut by_age) = (JoinSet::new(), BTreeMap::new());
    let connections_max = greeter.node.connections_max;
    for number in 0_u64.. {
        let accepted = tokio::select! {
            biased;
            () = greeter.ended() => break,
            Some(done) = tasks.join_next() => {
                if let Ok(number) = done {
                    by_age.remove(&number);
                }
                continue;
            }
            // An aborted task has its file until it is joined.
            accepted = listener.accept(), if tasks.len() <= connections_max => accepted,
        };
        let Ok((stream, from)) = accepted else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let greeter = Arc::clone(&greeter);
        let task = tasks.spawn(async move {
            if let Some(arrival) = Box::pin(greeter.greet(stream, from)).await {
                let _ = greeter.gateway.send(arrival).await;
            }
            number
        });
        by_age.insert(number, task);
        if by_age.len() > connections_max
            && let Some((_, oldest)) = by_age.pop_first()
        {
            oldest.abort();
        }
    }
    tasks.detach_all();
}

/// What the tasks of all connections share.
struct Greeter {
    node: StartingNode,
    early_tls: OnceCell<Tls>,
    /// That of the frontend, once there is one.
    tls: OnceLock<Arc<RwLock<Tls>>>,
    gateway: mpsc::Sender<Arrival>,
    ended: watch::Receiver<()>,
}

impl Greeter {
    async fn ended(&self) {
        let _ = self.ended.clone().changed().await;
    }

    /// Answers a health check. Returns every other connection that is still open.
    async fn greet(self: &Arc<Self>, mut stream: Stream, from: SocketAddr) -> Option<Arrival> {
        let (mut read, is_owner) = (BytesMut::new(), is_from_owner(&stream, from));
        let first = self.read(&mut stream, &mut read, |bytes| {
            let header = proxy_header::parse(bytes)?;
            let rest = &bytes[header.length()..];
            let is_tls = sniff(rest, READ_BYTES_MAX)? == Protocol::Tls;
            Some((header, is_tls, self.opening(rest)?))
        });
        match first.await.ok()? {
            Some((header, true, _)) => {
                read.advance(header.length());
                return self
                    .secure(Prefixed::new(read, stream), header, from, is_owner)
                    .await;
            }
            Some((.., Opening::Probe(_))) if self.node.require >= Require::Tls => {
                refuse(Protocol::Http, &mut stream, TLS_REQUIRED).await;
            }
            Some((.., Opening::Probe(probe))) => self.answer(probe, &mut stream).await,
            _ => {
                let wire = Wire::Plain(stream);
                return Some(Arrival {
                    from,
                    is_owner,
                    read,
                    wire,
                });
            }
        }
        None
    }

    /// The same within TLS.
    async fn secure(
        self: &Arc<Self>,
        stream: Prefixed<Stream>,
        header: ProxyHeader,
        from: SocketAddr,
        is_owner: bool,
    ) -> Option<Arrival> {
        let (tls, mut read) = (self.tls().await?, BytesMut::new());
        let time_limit = Limits::default().handshake_timeout;
        let mut handshake = timeout(time_limit, tls.accept(stream)).await.ok()?;
        match &mut handshake {
            Ok((stream, false)) => {
                let opening = self.read(stream, &mut read, |bytes| self.opening(bytes));
                if let Some(Opening::Probe(probe)) = opening.await.ok()? {
                    self.answer(probe, stream).await;
                    return None;
                }
                // Notices a client that gives up, whose request should not run minutes later.
                let is_full = |bytes: &[u8]| (bytes.len() > READ_BYTES_MAX).then_some(());
                self.read(stream, &mut read, is_full).await.ok()?;
            }
            // The gateway puts it into the audit log.
            Err(error) if is_about_certificate(error) => {}
            // A new node asks another member, or this one again.
            _ => return None,
        }
        let wire = Wire::Tls(header, Box::new(handshake));
        Some(Arrival {
            from,
            is_owner,
            read,
            wire,
        })
    }

    /// `None` while the node has no certificate.
    async fn tls(self: &Arc<Self>) -> Option<Tls> {
        let greeter = Arc::clone(self);
        let load = move || Tls::new(&(greeter.node.credentials)()?).ok();
        let load = || async { spawn_blocking(load).await.ok().flatten().ok_or(()) };
        let current = self.tls.get().map(|tls| tls.read().clone());
        let mut tls = match current {
            Some(tls) => tls,
            None => self.early_tls.get_or_try_init(load).await.ok()?.clone(),
        };
        // A connection cannot be passed on in the middle of HTTP/2, so a client that offers both gets HTTP/1.1.
        let protocols = &mut Arc::make_mut(&mut tls.clients).alpn_protocols;
        protocols.sort_by_key(|protocol| protocol == b"h2");
        Some(tls)
    }

    /// As [`read_until`]; `None` if the start ends first.
    async fn read<T>(
        &self,
        stream: &mut impl Io,
        bytes: &mut BytesMut,
        recognise: impl Fn(&[u8]) -> Option<T>,
    ) -> io::Result<Option<T>> {
        tokio::select! {
            biased;
            () = self.ended() => Ok(None),
            found = read_until(stream, bytes, recognise) => found.map(Some),
        }
    }

    /// `None` if more bytes are needed.
    fn opening(&self, bytes: &[u8]) -> Option<Opening> {
        sniff(bytes, READ_BYTES_MAX)?;
        let mut lines = bytes.split_inclusive(|byte| *byte == b'\n');
        match Probe::parse(lines.next()?, &self.node.proxies) {
            // Closing a connection with unread bytes would reset it, and the answer could be lost.
            Some(probe) if bytes.len() <= READ_BYTES_MAX => lines
                .any(|line| matches!(line, b"\r\n" | b"\n"))
                .then_some(Opening::Probe(probe)),
            _ => Some(Opening::Other),
        }
    }

    async fn answer(&self, probe: Probe, stream: &mut impl Io) {
        let answer = probe.answer((self.node.activity)());
        let _ = stream.write_all(answer.as_bytes()).await;
        let _ = stream.shutdown().await;
    }
}

/// What a connection begins with.
enum Opening {
    Probe(Probe),
    Other,
}
