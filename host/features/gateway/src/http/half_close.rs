//! Lets a client that has closed its side of a connection get its answers.
//!
//! hyper drops all requests when it reads the end of the stream, also writes that have run. So the connection hides that end
//! from hyper while answers are owed. TCP does not tell whether the client still reads, so nothing that waits for an unlimited
//! time is owed: an event stream ends, and so does a blocking command.

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use axum::response::Response;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::Body as HttpBody;
use tokio::io::{AsyncRead, ReadBuf};

use super::request::{Endless, HalfClose};

/// The most bytes that are read ahead. The end of the stream is not noticed behind more.
const AHEAD_BYTES_MAX: usize = 16 << 10;

/// Counts an answer as owed until it is dropped.
pub(super) struct Owed(Arc<HalfClose>);

impl Owed {
    pub(super) fn new(connection: &Arc<HalfClose>) -> Self {
        connection.owed.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(connection))
    }

    /// The answer stays owed until hyper has taken all of it, unless it has no end.
    pub(super) fn until_sent(
        self,
        response: Response,
    ) -> Response<impl HttpBody<Data = Bytes, Error = axum::Error>> {
        let has_end = response.extensions().get::<Endless>().is_none();
        let owed = has_end.then_some(self);
        response.map(|body| {
            body.map_err(move |error| {
                // The body owns this closure, and so drops `owed` when hyper drops the body.
                let _ = &owed;
                error
            })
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

/// Bytes that were read in hyper's place. While hyper holds a pipelined request it reads nothing, and so would not find the end
/// of the stream behind it. A blocking command would then take an element for a client that is gone.
#[derive(Default)]
pub(super) struct ReadAhead {
    pub(super) bytes: Vec<u8>,
    /// hyper's last read is pending, so it notices the end itself.
    is_awaited: bool,
}

impl ReadAhead {
    /// Reads for hyper, beginning with the bytes that were read ahead.
    pub(super) fn poll_read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.bytes.is_empty() {
            let read = Pin::new(stream).poll_read(context, into);
            self.is_awaited = read.is_pending();
            return read;
        }
        let rest = self.bytes.split_off(self.bytes.len().min(into.remaining()));
        into.put_slice(&std::mem::replace(&mut self.bytes, rest));
        Poll::Ready(Ok(()))
    }

    /// Looks for the end of the stream, if a request runs and hyper does not read. hyper reads that end again later.
    pub(super) fn watch(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        context: &mut Context<'_>,
        connection: &HalfClose,
    ) {
        if self.is_awaited || connection.owed.load(Ordering::SeqCst) == 0 {
            return;
        }
        while self.bytes.len() < AHEAD_BYTES_MAX && !connection.closed.is_cancelled() {
            let mut space = [MaybeUninit::uninit(); AHEAD_BYTES_MAX];
            let mut read = ReadBuf::uninit(&mut space[self.bytes.len()..]);
            match Pin::new(&mut *stream).poll_read(context, &mut read) {
                Poll::Pending => return,
                Poll::Ready(Ok(())) if !read.filled().is_empty() => {
                    self.bytes.extend_from_slice(read.filled());
                }
                Poll::Ready(_) => connection.closed.cancel(),
            }
        }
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
