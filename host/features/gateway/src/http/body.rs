//! Reads request bodies within limits, and sends answers in pieces.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt as _;
use hostd_protocol::CallError;
use hostd_schema::route::body_too_large;
use http_body_util::BodyExt as _;
use hyper::StatusCode;
use hyper::body::{Body as HttpBody, Frame, SizeHint};

use super::leftover::discard;
use super::request::RequestMemory;
use crate::Limits;
use crate::admission::{Backlog, BusyGuard};
use crate::refused::Refused;

/// Bytes of an answer that are handed to the connection at a time. Each stream buffers up to this many that its client
/// does not accept yet.
const PIECE_BYTES: usize = 16 << 10;

/// Reads a request's whole body. `route_max` is the limit that the route of a plugin has of its own.
pub(super) async fn read(
    mut body: Body,
    limits: &Limits,
    route_max: Option<u64>,
    memory: &RequestMemory,
) -> Result<Bytes, Refused> {
    let route_max = route_max.filter(|max| *max < limits.request_bytes_max as u64);
    let max = route_max.map_or(limits.request_bytes_max, |max| max as usize);
    let too_large = |bytes: u64, rest: Body| {
        if let Some(max) = route_max {
            // Users meet this limit, and many clients read no answer until they have sent all.
            discard(rest);
            return Refused::from(CallError::from(body_too_large(max)));
        }
        let message = format!(
            "the body is too large; the limit is {max} bytes, and this one has {bytes} or more"
        );
        Refused::too_large(message)
    };
    let announced = HttpBody::size_hint(&body).lower();
    if announced > max as u64 {
        return Err(too_large(announced, body));
    }
    // A small body arrives with its head, and then needs no backlog.
    let mut backlog = None;
    let mut whole = BytesMut::new();
    loop {
        let frame = if let Some(frame) = body.frame().now_or_never() {
            frame
        } else {
            let rest = backlog.get_or_insert_with(|| memory.rest());
            // One byte more than has arrived: the node waits for the client until the body is complete.
            rest.set(whole.len() + 1, 0);
            tokio::select! {
                frame = body.frame() => frame,
                () = rest.given_up() => {
                    let message = "the body arrived too slowly: at least 1 KiB a second must arrive";
                    return Err(Refused::new(StatusCode::REQUEST_TIMEOUT, "timeout", message));
                }
            }
        };
        let frame = match frame {
            Some(Ok(frame)) => frame,
            None => return Ok(whole.freeze()),
            Some(Err(error)) => {
                return Err(Refused::invalid(format!("the body is incomplete: {error}")));
            }
        };
        let Ok(piece) = frame.into_data() else {
            continue;
        };
        let arrived = whole.len() + piece.len();
        if arrived > max {
            return Err(too_large(arrived as u64, body));
        }
        if !memory.add(piece.len()) {
            return Err(Refused::overloaded());
        }
        if let Some(rest) = &backlog {
            rest.set(whole.len() + 1, piece.len());
        }
        whole.extend_from_slice(&piece);
    }
}

/// An answer's body. The memory of its request is counted until the client has read it.
pub(super) struct CountedBody {
    body: Body,
    /// The part of a frame that was not handed out yet.
    rest: Bytes,
    unread: Arc<Backlog>,
    /// Bytes that `unread` counts for this answer.
    waits: usize,
    _memory: Option<RequestMemory>,
    _busy: BusyGuard,
}

impl CountedBody {
    /// `waits` bytes of the body are ready to be sent.
    pub(super) fn new(
        body: Body,
        memory: Option<RequestMemory>,
        kept: BusyGuard,
        unread: Arc<Backlog>,
        waits: usize,
    ) -> Self {
        unread.add(waits);
        Self {
            body,
            rest: Bytes::new(),
            unread,
            waits,
            _memory: memory,
            _busy: kept,
        }
    }
}

impl Drop for CountedBody {
    fn drop(&mut self) {
        self.unread.take(self.waits);
    }
}

impl HttpBody for CountedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.rest.is_empty() {
            let frame = match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => frame,
                ended => return Poll::Ready(ended),
            };
            match frame.into_data() {
                // A small event never waits here. Counting it would make the reaper look at every subscriber.
                Ok(data) if self.waits == 0 && data.len() <= PIECE_BYTES => {
                    return Poll::Ready(Some(Ok(Frame::data(data))));
                }
                Ok(data) => {
                    // The size of an event stream is not known before: each event is counted when it is there.
                    let more = data.len().saturating_sub(self.waits);
                    self.unread.add(more);
                    self.waits += more;
                    self.rest = data;
                }
                Err(frame) => return Poll::Ready(Some(Ok(frame))),
            }
        }
        let count = self.rest.len().min(PIECE_BYTES);
        let piece = self.rest.split_to(count);
        self.waits -= count;
        self.unread.take(count);
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.len() as u64;
        let body = self.body.size_hint();
        let mut hint = SizeHint::new();
        hint.set_lower(body.lower() + rest);
        if let Some(upper) = body.upper() {
            hint.set_upper(upper + rest);
        }
        hint
    }
}
