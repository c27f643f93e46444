//! Serves one connection in HTTP/1.1 or HTTP/2, depending on its first bytes.

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _};
use hyper::Request;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep};
use tracing::debug;

use super::forwarded;
use super::half_close::{HiddenEnd, Owed, ReadAhead};
use super::leftover::Received;
use super::request::{Connection, HEADER_LIST_BYTES_MAX, HEADERS_MAX, HalfClose, Upgrade};
use super::router::Router;
use crate::admission::{Backlog, ConnectionPermit};
use crate::context::Shared;
use crate::output::linger;
use crate::seldom::Seldom;
use crate::tcp_client::{Io, TcpClient, plain_end};
use crate::{Limits, Proxies, Service, Sites};

/// Requests that one HTTP/2 connection may have in progress.
const STREAMS_MAX: u32 = 32;

/// Bytes of an answer that a stream buffers for a slow client, in addition to those that [`Connection::unread`] counts.
const STREAM_BACKLOG_BYTES: usize = 16 << 10;

/// Bytes of bodies that a client may send before anybody reads them: on one stream, and on a connection.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 1 << 20;

/// A stream as hyper has it.
type Wrapped = TokioIo<Paced>;

/// [`Router::answer`] of any service.
type Answer = dyn Fn(Arc<Connection>, Request<Body>) -> BoxFuture<'static, Response> + Send + Sync;

/// Serves HTTP connections. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Frontend {
    answer: Arc<Answer>,
    note_untrusted_proxy: Arc<dyn Fn(IpAddr) + Send + Sync>,
    proxies: Arc<Proxies>,
    sites: Arc<Sites>,
}

impl Frontend {
    pub(crate) fn new<S: Service>(shared: &Arc<Shared<S>>) -> Self {
        let router = Arc::new(Router::new(Arc::clone(shared)));
        let own = Arc::clone(shared);
        Self {
            note_untrusted_proxy: Arc::new(move |it| own.service.note_untrusted_proxy(it)),
            answer: Arc::new(move |connection, request| {
                Arc::clone(&router).answer(connection, request)
            }),
            proxies: Arc::clone(&shared.proxies),
            sites: Arc::clone(&shared.sites),
        }
    }

    /// Serves a connection until it ends, or until the node stops and all requests are answered.
    // Boxed and not inlined, so that HTTP is compiled once, and not again for each service.
    #[inline(never)]
    pub(crate) fn serve(
        self,
        stream: Box<dyn Io>,
        peer: TcpClient,
        limits: Limits,
        stop: watch::Receiver<bool>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let upgrade = Arc::new(Mutex::new(None));
            let connection = Connection {
                unread: Arc::new(Backlog::new(&peer.permit)),
                next_read: Arc::default(),
                half_close: Arc::default(),
                upgrade: Arc::clone(&upgrade),
                peer,
            };
            // Boxed, so that a WebSocket does not keep its memory.
            Box::pin(self.converse(stream, connection, limits, stop)).await;
            let upgrade = upgrade.lock().take();
            // On this task, which has the connection's permit, and which a stopping node waits for.
            if let Some(Upgrade { granted, serve }) = upgrade
                && let Ok(upgraded) = granted.await
                && let Ok(parts) = auto::upgrade::downcast::<Wrapped>(upgraded)
            {
                // Without the time limits of HTTP.
                let Paced { stream, ahead, .. } = parts.io.into_inner();
                // A copy, because these few bytes would keep the whole buffer of HTTP.
                let begun = Bytes::from([&parts.read_buf[..], &ahead.bytes].concat());
                drop(parts.read_buf);
                serve(stream, begun).await;
            }
        })
    }

    async fn converse(
        self,
        stream: Box<dyn Io>,
        connection: Connection,
        mut limits: Limits,
        mut stop: watch::Receiver<bool>,
    ) {
        // hyper counts the time between requests towards the header's timeout. A proxy keeps unused connections for longer,
        // and answers 502 if one closes just as it sends a request. After a PROXY header, the bytes are a client's own.
        if !connection.peer.is_forwarded && self.proxies.trusts(connection.peer.from.ip()) {
            limits.header_timeout = limits.idle_timeout;
        }
        let (from, unread) = (connection.peer.from, Arc::clone(&connection.unread));
        let mut stalled = Seldom::new(unread.given_up());
        let stream = Paced::new(stream, &limits, &connection);
        let stream: Wrapped = TokioIo::new(stream);
        let connection = Arc::new(connection);
        let requests = hyper::service::service_fn(move |request: Request<Incoming>| {
            let owed = Owed::new(&connection.half_close);
            let mut request = Received::of(request, &connection.half_close).map(Body::new);
            let mut connection = Arc::clone(&connection);
            if let Some(proxy) = forwarded::untrusted_proxy(&self.proxies, &request, &connection) {
                (self.note_untrusted_proxy)(proxy);
            }
            forwarded::find_client(&self.proxies, &request, &mut connection);
            if connection.peer.is_site || self.sites.find(&request).is_some() {
                Arc::make_mut(&mut connection).peer.is_site = true;
            } else if let Some(target) = forwarded::without_prefix(&self.proxies, request.uri()) {
                *request.uri_mut() = target;
            }
            (self.answer)(connection, request).map(|it| Ok::<_, Infallible>(owed.until_sent(it)))
        });
        let builder = builder(&limits);
        let mut served = pin!(builder.serve_connection_with_upgrades(stream, requests));
        let ended = tokio::select! {
            biased;
            () = &mut stalled => return debug!(%from, "HTTP connection closed: the client did not read its answers"),
            _ = Seldom::new(stop.wait_for(|stop| *stop)) => None,
            ended = served.as_mut() => Some(ended),
        };
        let ended = if let Some(ended) = ended {
            ended
        } else {
            served.as_mut().graceful_shutdown();
            tokio::select! {
                ended = served => ended,
                () = stalled => return,
            }
        };
        if let Err(error) = ended {
            debug!(%from, %error, "HTTP connection ended");
        }
    }
}

fn builder(limits: &Limits) -> auto::Builder<TokioExecutor> {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.header_timeout)
        .max_headers(HEADERS_MAX)
        .max_buf_size(limits.line_bytes_max.max(8 << 10));
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        // What is over this gets an answer without a body. `admit` names the limit to those that are below.
        .max_header_list_size(2 * HEADER_LIST_BYTES_MAX)
        .max_send_buf_size(STREAM_BACKLOG_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        // Finds clients that are gone without having closed the connection.
        .keep_alive_interval(limits.idle_timeout / 2)
        .keep_alive_timeout(limits.stall_timeout);
    builder
}

/// A stream that fails if the client reads too slowly, or sends nothing for too long after it was answered.
struct Paced {
    stream: Box<dyn Io>,
    permit: Arc<ConnectionPermit>,
    half_close: Arc<HalfClose>,
    ahead: ReadAhead,
    /// Set when hyper has read all that the client sent before it closed its side.
    end: Option<HiddenEnd>,
    idle_timeout: Duration,
    /// Not empty while the socket accepts no bytes, be it the end of an answer or frames of HTTP/2 itself.
    untaken: Backlog,
    /// When bytes last arrived. The timer `idle` is moved only when it fires.
    heard: Instant,
    idle: Seldom<Sleep>,
    /// Has the stream while that is closed in stages.
    closing: Option<BoxFuture<'static, ()>>,
}

impl Paced {
    fn new(stream: Box<dyn Io>, limits: &Limits, connection: &Connection) -> Self {
        let permit = &connection.peer.permit;
        Self {
            stream,
            permit: Arc::clone(permit),
            half_close: Arc::clone(&connection.half_close),
            ahead: ReadAhead::default(),
            end: None,
            idle_timeout: limits.idle_timeout,
            untaken: Backlog::new(permit),
            heard: Instant::now(),
            idle: Seldom::new(sleep(limits.idle_timeout)),
            closing: None,
        }
    }

    /// Whether the client may still be sending a request that was refused. Other connections are closed at once, because idle
    /// clients are slow to close their side, and a node that stops would wait for them.
    fn expects_more(&mut self, context: &mut Context<'_>) -> bool {
        let mut byte = [0];
        let mut unread = ReadBuf::new(&mut byte);
        let _ = Pin::new(&mut self.stream).poll_read(context, &mut unread);
        !unread.filled().is_empty() || self.half_close.has_leftover.load(Ordering::Relaxed)
    }

    /// Fails if the client reads too slowly.
    fn paced<R>(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<R>>,
    ) -> Poll<io::Result<R>> {
        // The hidden end waits for this.
        if self.end.is_some() && self.untaken.bytes() > 0 && written.is_ready() {
            context.waker().wake_by_ref();
        }
        self.untaken.set(usize::from(written.is_pending()), 0);
        if written.is_pending() && self.untaken.poll_given_up(context).is_ready() {
            return Poll::Ready(Err(late("the client did not read the answer")));
        }
        written
    }
}

fn late(reason: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, reason)
}

impl AsyncRead for Paced {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if let Some(end) = &mut this.end {
            let is_full = this.untaken.bytes() > 0;
            return end.poll(context, &this.half_close, is_full).map(Ok);
        }
        let space = into.remaining();
        let read = this.ahead.poll_read(&mut this.stream, context, into);
        let read = read.map(plain_end);
        if matches!(read, Poll::Ready(Ok(()))) && space > 0 && into.remaining() == space {
            self.end = Some(HiddenEnd::default());
            self.half_close.closed.cancel();
            self.half_close.drained.cancel();
            return self.poll_read(context, into);
        }
        if read.is_ready() {
            self.heard = Instant::now();
            if !self.permit.mark_busy() {
                return Poll::Ready(Err(late("a new connection took its place")));
            }
            return read;
        }
        self.permit.mark_idle();
        while self.idle.poll_unpin(context).is_ready() {
            let mut left = self.idle_timeout.saturating_sub(self.heard.elapsed());
            if left.is_zero() {
                if self.permit.is_idle() {
                    return Poll::Ready(Err(late("the client sent no request for too long")));
                }
                left = self.idle_timeout;
            }
            self.idle = Seldom::new(sleep(left));
        }
        Poll::Pending
    }
}

impl AsyncWrite for Paced {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.paced(context, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // hyper flushes whenever its task is woken, also with nothing to write.
        let this = &mut *self;
        this.ahead
            .watch(&mut this.stream, context, &this.half_close);
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.paced(context, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.closing.is_none() && self.expects_more(context) {
            // A new connection may take its place.
            self.permit.mark_idle();
            let mut stream = std::mem::replace(&mut self.stream, Box::new(tokio::io::empty()));
            self.closing = Some(async move { linger(&mut stream).await }.boxed());
        }
        if let Some(closing) = &mut self.closing {
            ready!(closing.poll_unpin(context));
            self.closing = None;
            return Poll::Ready(Ok(()));
        }
        let shut = Pin::new(&mut self.stream).poll_shutdown(context);
        self.paced(context, shut)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, parts);
        self.paced(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
