//! Receives what a client still sends of a body that nobody reads any more, as after a refusal.
//!
//! Over HTTP/2, the stream of such a request would be reset right after its answer. Some clients, such as curl 7.88, then
//! report the reset and not the answer. Over HTTP/1.1, hyper ends the connection, which is then closed in stages.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::BoxError;
use bytes::Bytes;
use futures_util::FutureExt as _;
use http_body_util::BodyExt as _;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use hyper::{Request, Version};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::sync::WaitForCancellationFutureOwned;

use super::request::HalfClose;

/// How long a client may take for the rest. A client that reads while it sends has the answer much earlier.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A request's body. If it is dropped before its end, the rest is received and dropped in the background.
pub(super) struct Received {
    /// `None` once it has ended or was dropped.
    body: Option<Incoming>,
    is_http_2: bool,
    half_close: Arc<HalfClose>,
    /// Made when the body first has to wait for the client. hyper does not learn at once that the client has closed its side.
    closed: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
}

impl Received {
    /// The request with such a body.
    pub(super) fn of(request: Request<Incoming>, half_close: &Arc<HalfClose>) -> Request<Self> {
        let is_http_2 = request.version() == Version::HTTP_2;
        half_close.has_leftover.store(false, Ordering::Relaxed);
        request.map(|body| Self {
            body: Some(body),
            is_http_2,
            half_close: Arc::clone(half_close),
            closed: None,
        })
    }
}

impl HttpBody for Received {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        let Some(body) = &mut this.body else {
            return Poll::Ready(None);
        };
        let mut is_closed = false;
        loop {
            if let Poll::Ready(frame) = Pin::new(&mut *body).poll_frame(context) {
                // A chunked body does not report its end in any other way.
                if frame.is_none() {
                    this.body = None;
                }
                return Poll::Ready(frame.map(|it| it.map_err(BoxError::from)));
            }
            if is_closed {
                return Poll::Ready(Some(Err("the client has closed the connection".into())));
            }
            let closed = || Box::pin(this.half_close.drained.clone().cancelled_owned());
            ready!(this.closed.get_or_insert_with(closed).poll_unpin(context));
            // The last bytes may have arrived since the body was polled.
            is_closed = true;
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        let body = self.body.as_ref();
        body.map_or_else(SizeHint::default, HttpBody::size_hint)
    }
}

impl Drop for Received {
    fn drop(&mut self) {
        match self.body.take().filter(|body| !body.is_end_stream()) {
            Some(body) if self.is_http_2 => discard(body),
            Some(_) => self.half_close.has_leftover.store(true, Ordering::Relaxed),
            None => {}
        }
    }
}

/// Receives and drops the rest of a body in the background.
pub(super) fn discard(mut body: impl HttpBody<Data = Bytes> + Send + Unpin + 'static) {
    // There is no runtime while the process ends.
    if let Ok(runtime) = Handle::try_current() {
        runtime.spawn(async move {
            let rest = async { while body.frame().await.is_some_and(|it| it.is_ok()) {} };
            let _ = timeout(TIMEOUT, rest).await;
        });
    }
}
