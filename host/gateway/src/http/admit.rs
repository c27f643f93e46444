//! Middleware for all routes: refuses requests for which there is no memory, and adds the common response headers.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use hyper::body::Body as _;
use hyper::header::{CACHE_CONTROL, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::{StatusCode, Version};
use parking_lot::Mutex;

use super::body::CountedBody;
use super::events::EventSource;
use super::preconditions::Preconditions;
use super::request::{Connection, Endless, HEADER_LIST_BYTES_MAX, RequestMemory};
use super::sandbox::{APP, confine};
use crate::Service;
use crate::admission::FREE_BYTES;
use crate::context::Shared;
use crate::refused::Refused;

/// Routes that are answered under any load: health, status and metrics. Their answers are small.
const VITAL: [&str; 4] = ["/livez", "/readyz", "/metrics", "/v1/status"];

/// What each header field counts besides its bytes (RFC 9113, section 6.5.2).
const FIELD_BYTES: usize = 32;

/// Admits a request if there is memory for it, and counts that memory until the client has read the answer. Every answer
/// passes here, so this also adapts errors for an `EventSource`.
pub(super) async fn admit<S: Service>(
    State(shared): State<Arc<Shared<S>>>,
    request: Request,
    next: Next,
) -> Response {
    let source = EventSource::of(&request);
    let is_of_plugin = request.uri().path().starts_with(APP);
    let mut response = counted(&shared, request, next).await;
    let headers = response.headers_mut();
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if is_of_plugin {
        confine(headers);
    }
    match source {
        Some(source) => source.keep_trying(response),
        None => response,
    }
}

async fn counted<S: Service>(shared: &Shared<S>, mut request: Request, next: Next) -> Response {
    let Some(connection) = request.extensions().get::<Connection>() else {
        return Refused::misunderstood().into_response();
    };
    let permit = Arc::clone(&connection.peer.permit);
    let unread = Arc::clone(&connection.unread);
    let is_vital = VITAL.contains(&request.uri().path());
    if permit.is_over_limit() && !is_vital {
        return Refused::overloaded().into_response();
    }
    // The connection was idle, and a new one has taken its place.
    let Some(kept) = permit.keep() else {
        return Refused::overloaded().into_response();
    };
    if unread.bytes() >= shared.limits.backlog_bytes_max && !is_vital {
        let message = format!(
            "more than {} bytes of answers on this connection are unread; read them before you send more requests",
            shared.limits.backlog_bytes_max
        );
        return Refused::new(StatusCode::TOO_MANY_REQUESTS, "overloaded", message).into_response();
    }
    let head = head_bytes(&request);
    let list = head + FIELD_BYTES * request.headers().len();
    if request.version() == Version::HTTP_2 && list > HEADER_LIST_BYTES_MAX as usize {
        let message = format!(
            "the header fields are too large; the limit is {HEADER_LIST_BYTES_MAX} bytes, and these have {list}"
        );
        let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
        return Refused::new(status, "too_large", message).into_response();
    }
    let begun = if is_vital {
        Some(permit.begin_vital(head))
    } else {
        permit.begin(head)
    };
    let Some(memory) = begun.map(|begun| RequestMemory(Arc::new(Mutex::new(begun)))) else {
        return Refused::overloaded().into_response();
    };
    request.extensions_mut().insert(memory.clone());
    let reads = request.method().is_safe();
    if reads {
        // Nobody reads its body, and the received part would stay in memory until the answer is sent.
        request = request.map(|_| Body::empty());
    }
    let mut response = match Preconditions::of(&request) {
        Ok(preconditions) => preconditions.apply(next.run(request).await),
        Err(refused) => refused.into_response(),
    };
    response
        .headers_mut()
        .entry(CACHE_CONTROL)
        .or_insert(HeaderValue::from_static("private, no-cache"));
    // An unread answer uses memory just as a request does.
    let waits = response.body().size_hint().lower();
    let waits = usize::try_from(waits).unwrap_or(usize::MAX);
    if !memory.0.lock().answer(waits) && waits > FREE_BYTES && !is_vital {
        return no_room(reads).into_response();
    }
    // An endless answer is counted as a watch, and not as a request.
    let memory = response
        .extensions()
        .get::<Endless>()
        .is_none()
        .then_some(memory);
    response.map(|body| Body::new(CountedBody::new(body, memory, kept, unread, waits)))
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
