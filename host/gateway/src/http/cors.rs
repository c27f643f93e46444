//! Middleware that lets the pages of the origins in `--cors` read answers (Fetch, section 3.3 "CORS protocol").
//!
//! No answer has `Access-Control-Allow-Credentials`: such a page brings its own secret, see [`identity`](super::identity).

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, HeaderMap, HeaderValue, ORIGIN, VARY,
};
use hyper::{Method, StatusCode};

use super::sandbox::APP;
use crate::Origin;

/// The request's origin, if it is one of these.
pub(super) fn listed<'a>(origins: &[Origin], headers: &'a HeaderMap) -> Option<&'a HeaderValue> {
    let is_listed = |sent: &&HeaderValue| origins.iter().any(|one| one.is(sent.as_bytes()));
    headers.get(ORIGIN).filter(is_listed)
}

/// Answers preflight requests, which have no login, and adds the CORS headers to other answers.
pub(super) async fn share(
    State(origins): State<Arc<[Origin]>>,
    request: Request,
    next: Next,
) -> Response {
    let origin = listed(&origins, request.headers()).cloned();
    let is_preflight = request.method() == Method::OPTIONS
        && request
            .headers()
            .contains_key(ACCESS_CONTROL_REQUEST_METHOD);
    // The routes of plugins have headers of their own, in both directions.
    let is_of_plugin = request.uri().path().starts_with(APP);
    let mut response = if is_preflight && origin.is_some() {
        let asked = request.headers().get(ACCESS_CONTROL_REQUEST_HEADERS);
        preflight(asked.filter(|_| is_of_plugin))
    } else {
        next.run(request).await
    };
    let headers = response.headers_mut();
    headers.append(VARY, HeaderValue::from_static("Origin"));
    if let Some(origin) = origin {
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        let exposed = HeaderValue::from_static(if is_of_plugin {
            "*"
        } else {
            "ETag, Hostd-Revision, Retry-After, Hostd-Reach"
        });
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
    }
    response
}

fn preflight(asked: Option<&HeaderValue>) -> Response {
    let sent = "Authorization, Cache-Control, Content-Type, Idempotency-Key, If-None-Match, Last-Event-ID, X-Requested-With";
    let sent = asked.and_then(|asked| asked.to_str().ok()).unwrap_or(sent);
    let headers = [
        (
            ACCESS_CONTROL_ALLOW_METHODS,
            "GET, HEAD, POST, PUT, PATCH, DELETE",
        ),
        (ACCESS_CONTROL_ALLOW_HEADERS, sent),
        (ACCESS_CONTROL_MAX_AGE, "600"),
    ];
    (StatusCode::NO_CONTENT, headers).into_response()
}
