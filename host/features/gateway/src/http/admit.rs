//! Refuses requests for which there is no memory, and counts that of the others until the client has read the answer.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use hyper::body::Body as _;
use hyper::{StatusCode, Version};
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use super::body::CountedBody;
use super::request::{Connection, Endless, HEADER_LIST_BYTES_MAX, RequestMemory};
use crate::admission::{Backlog, BusyGuard, FREE_BYTES};
use crate::burst;
use crate::refused::Refused;

/// Routes that are answered under any load: health, status and metrics. Their answers are small.
pub(super) const VITAL: [&str; 4] = ["/livez", "/readyz", "/metrics", "/v1/status"];

/// What each header field counts besides its bytes (RFC 9113, section 6.5.2).
const FIELD_BYTES: usize = 32;

/// How long the other reads of a connection let one go first. It may be a blocking call.
const NEXT_READ_WAIT: Duration = Duration::from_secs(1);

/// Over HTTP/2, a request waits while the connection has `bytes_max` of unread answers. Reads then go one at a time, each until
/// it drops the result, because all their answers could be as large.
pub(super) async fn until_read(
    connection: &Connection,
    is_read: bool,
    bytes_max: usize,
) -> Option<OwnedMutexGuard<()>> {
    loop {
        connection.unread.until_below(bytes_max).await;
        if !is_read {
            return None;
        }
        let turn = timeout(
            NEXT_READ_WAIT,
            Arc::clone(&connection.next_read).lock_owned(),
        )
        .await;
        if connection.unread.bytes() < bytes_max {
            return turn.ok();
        }
    }
}

/// A request for which there is memory.
pub(super) struct Admission {
    pub(super) memory: RequestMemory,
    busy: BusyGuard,
    unread: Arc<Backlog>,
    is_vital: bool,
    is_http_2: bool,
    reads: bool,
}

impl Admission {
    pub(super) fn of(connection: &Connection, request: &Request) -> Result<Self, Refused> {
        let permit = &connection.peer.permit;
        let is_vital = VITAL.contains(&request.uri().path());
        if permit.is_over_limit() && !is_vital {
            return Err(Refused::overloaded());
        }
        // The connection was idle, and a new one has taken its place.
        let busy = permit.keep().ok_or_else(Refused::overloaded)?;
        let head = head_bytes(request);
        let list = head + FIELD_BYTES * request.headers().len();
        let is_http_2 = request.version() == Version::HTTP_2;
        if is_http_2 && list > HEADER_LIST_BYTES_MAX as usize {
            let message = format!(
                "the header fields are too large; the limit is {HEADER_LIST_BYTES_MAX} bytes, and these have {list}"
            );
            let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
            return Err(Refused::new(status, "too_large", message));
        }
        let begun = if is_vital {
            permit.begin_vital(head)
        } else {
            permit.begin(head).ok_or_else(Refused::overloaded)?
        };
        Ok(Self {
            memory: RequestMemory(Arc::new(Mutex::new(begun))),
            busy,
            unread: Arc::clone(&connection.unread),
            is_vital,
            is_http_2,
            reads: request.method().is_safe(),
        })
    }

    /// Whether the answer can join a [`burst`], and need not be counted. Over HTTP/1.1, a connection has one answer at a time, and
    /// hyper takes a small one in one piece.
    pub(super) fn is_small(&self, response: &Response) -> bool {
        let bytes = response.body().size_hint().exact();
        let bytes = bytes.and_then(|bytes| usize::try_from(bytes).ok());
        !self.is_http_2 && !self.is_vital && bytes.is_some_and(burst::takes)
    }

    /// Counts the answer instead of the request: an unread answer uses memory just as a request does.
    pub(super) fn count(self, response: Response) -> Response {
        let waits = response.body().size_hint().lower();
        let waits = usize::try_from(waits).unwrap_or(usize::MAX);
        if !self.memory.0.lock().answer(waits) && waits > FREE_BYTES && !self.is_vital {
            return no_room(self.reads).into_response();
        }
        // An endless answer is counted as a watch, and not as a request.
        let is_endless = response.extensions().get::<Endless>().is_some();
        let memory = (!is_endless).then_some(self.memory);
        response.map(|body| {
            Body::new(CountedBody::new(
                body,
                memory,
                self.busy,
                self.unread,
                waits,
            ))
        })
    }
}

/// Bytes of a request before its body.
fn head_bytes(request: &Request) -> usize {
    let fields = request.headers().iter();
    let fields = fields.map(|(name, value)| name.as_str().len() + value.len());
    let target = request.uri().path_and_query();
    fields.sum::<usize>() + target.map_or(0, |target| target.as_str().len())
}

/// Takes the place of an answer for which there is no memory.
fn no_room(reads: bool) -> Refused {
    if reads {
        return Refused::overloaded();
    }
    let message = "the node has no memory for this large answer at present; the command may have taken effect, so check \
                   before you repeat it";
    Refused::new(StatusCode::SERVICE_UNAVAILABLE, "timeout", message)
}
