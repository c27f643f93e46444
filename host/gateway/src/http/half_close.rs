//! Lets a client that has closed its side of a connection get its answers.
//!
//! hyper drops all requests when it reads the end of the stream, also writes that have run. So the connection hides that end
//! from hyper while answers are owed. TCP does not tell whether the client still reads, so nothing that waits for an unlimited
//! time is owed: an event stream ends, and so does a blocking command.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, SizeHint};

use super::request::{Endless, HalfClose};

/// Counts an answer as owed until it is dropped.
pub(super) struct Owed(Arc<HalfClose>);

impl Owed {
    pub(super) fn new(connection: &Arc<HalfClose>) -> Self {
        connection.owed.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(connection))
    }

    /// The answer stays owed until hyper has taken all of it, unless it has no end.
    pub(super) fn until_sent(self, response: Response) -> Response<OwedBody> {
        let has_end = response.extensions().get::<Endless>().is_none();
        response.map(|body| OwedBody {
            body,
            _owed: has_end.then_some(self),
        })
    }
}

impl Drop for Owed {
    fn drop(&mut self) {
        if self.0.owed.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.reader.wake();
        }
    }
}

/// The body of an answer that is [`Owed`].
pub(super) struct OwedBody {
    body: Body,
    _owed: Option<Owed>,
}

impl HttpBody for OwedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The end of a client's stream, which hyper has not seen yet.
#[derive(Default)]
pub(super) struct HiddenEnd {
    /// No answer was owed or unsent at the last poll.
    was_settled: bool,
}

impl HiddenEnd {
    /// Ready when hyper may see it. While the socket `is_full`, the caller must wake the task once it has space again.
    pub(super) fn poll(
        &mut self,
        context: &mut Context<'_>,
        connection: &HalfClose,
        is_full: bool,
    ) -> Poll<()> {
        connection.reader.register(context.waker());
        let is_settled = !is_full && connection.owed.load(Ordering::SeqCst) == 0;
        let was_settled = std::mem::replace(&mut self.was_settled, is_settled);
        if is_settled && was_settled {
            return Poll::Ready(());
        }
        // HTTP/2 needs one more turn to begin the requests that it has read, and to send the frames that it has queued.
        if is_settled {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }
}
