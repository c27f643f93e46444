//! What the frontend knows of a request and its answer, and the limits of a request's head.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use hyper::upgrade::OnUpgrade;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::site_login::Visit;
use crate::admission::{Backlog, ConnectionPermit, RequestPermit};
use crate::context::Shared;
use crate::login::Login;
use crate::tcp_client::{Io, TcpClient};
use crate::{Caller, Trace};

/// Header fields of one request.
pub(super) const HEADERS_MAX: usize = 100;

/// Bytes of all header fields of one request over HTTP/2, where each field counts 32 bytes more than its length. Over
/// HTTP/1.1 `line_bytes_max` limits them together with the request line.
pub(super) const HEADER_LIST_BYTES_MAX: u32 = 32 << 10;

/// What is known of an admitted request, besides what the client has sent.
pub(super) struct RequestContext<S> {
    pub(super) shared: Arc<Shared<S>>,
    pub(super) connection: Arc<Connection>,
    pub(super) memory: RequestMemory,
    pub(super) trace: Arc<Trace>,
    /// Set once the client is identified.
    pub(super) caller: Option<Caller>,
    /// Set for the handshake of a WebSocket, whose client may log in later.
    pub(super) login: Option<Box<Login>>,
    /// Set for a request to the plugin of a site.
    pub(super) visit: Option<Arc<Visit>>,
}

/// The connection that a request came on.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) peer: TcpClient,
    /// Answers that the client has not read.
    pub(super) unread: Arc<Backlog>,
    /// Held by a read that has waited for those, until its own answer is counted.
    pub(super) next_read: Arc<tokio::sync::Mutex<()>>,
    pub(super) half_close: Arc<HalfClose>,
    /// Set by a request that switches to another protocol.
    pub(super) upgrade: Arc<Mutex<Option<Upgrade>>>,
}

/// What a connection shares with its requests, for when the client [closes its side](super::half_close).
#[derive(Default)]
pub(super) struct HalfClose {
    /// Cancelled when the client has closed its side.
    pub(super) closed: CancellationToken,
    /// Cancelled when hyper has also read all bytes before that end.
    pub(super) drained: CancellationToken,
    /// The number of answers that the client must still get.
    pub(super) owed: AtomicUsize,
    /// Woken when that number falls to zero.
    pub(super) reader: AtomicWaker,
    /// Whether the body of the last request in HTTP/1 was dropped before its end, so that the client may still be sending.
    pub(super) has_leftover: AtomicBool,
}

/// How a connection goes on after HTTP.
pub(super) struct Upgrade {
    pub(super) granted: OnUpgrade,
    pub(super) serve: Serve,
}

/// Serves a stream, whose first bytes have been read already.
type Serve = Box<dyn FnOnce(Box<dyn Io>, Bytes) -> BoxFuture<'static, ()> + Send>;

/// Marks an answer without an end, such as a watch.
#[derive(Clone, Copy)]
pub(super) struct Endless;

/// Memory of a request in progress. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct RequestMemory(pub(super) Arc<Mutex<RequestPermit>>);

impl RequestMemory {
    /// The permit of its connection.
    pub(super) fn connection(&self) -> Arc<ConnectionPermit> {
        Arc::clone(self.0.lock().connection())
    }

    /// Counts further bytes of the request. Returns whether there is memory for them.
    pub(super) fn add(&self, bytes: usize) -> bool {
        self.0.lock().add(bytes)
    }

    /// For the rest of the request, which the client still has to send.
    pub(super) fn rest(&self) -> Backlog {
        self.0.lock().rest()
    }
}
