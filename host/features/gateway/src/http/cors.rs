//! Lets the pages of the origins in `--cors` read answers (Fetch, section 3.3 "CORS protocol").
//!
//! No answer has `Access-Control-Allow-Credentials`: such a page brings its own secret, see [`identity`](super::identity).

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, HeaderMap, HeaderValue, ORIGIN, VARY,
};
use hyper::{Method, StatusCode};

use super::sandbox::APP;
use crate::Origin;

/// Marks the request and the answer of a route that takes posts from other origins.
#[derive(Clone, Copy)]
pub(super) struct CrossOrigin;

/// The request's origin, if it is one of these.
pub(super) fn listed<'a>(origins: &[Origin], headers: &'a HeaderMap) -> Option<&'a HeaderValue> {
    let is_listed = |sent: &&HeaderValue| origins.iter().any(|one| one.is(sent.as_bytes()));
    headers.get(ORIGIN).filter(is_listed)
}

/// What the CORS headers of an answer depend on.
pub(super) struct Cors {
    /// The request's origin, if it is listed.
    origin: Option<HeaderValue>,
    /// The routes of plugins have headers of their own, in both directions.
    is_of_plugin: bool,
}

impl Cors {
    /// `None` if there are no `origins`.
    pub(super) fn of(origins: &[Origin], request: &Request) -> Option<Self> {
        (!origins.is_empty()).then(|| Self {
            origin: listed(origins, request.headers()).cloned(),
            is_of_plugin: request.uri().path().starts_with(APP),
        })
    }

    /// Answers a preflight request, which has no login.
    pub(super) fn preflight(&self, request: &Request) -> Option<Response> {
        let headers = request.headers();
        let is_preflight = request.method() == Method::OPTIONS
            && headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD);
        (is_preflight && self.origin.is_some()).then(|| {
            let asked = headers.get(ACCESS_CONTROL_REQUEST_HEADERS);
            let mut response = preflight(asked.filter(|_| self.is_of_plugin));
            self.share(response.headers_mut());
            response
        })
    }

    /// Adds the CORS headers to an answer.
    pub(super) fn share(&self, headers: &mut HeaderMap) {
        headers.append(VARY, HeaderValue::from_static("Origin"));
        if let Some(origin) = &self.origin {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
            let exposed = HeaderValue::from_static(if self.is_of_plugin {
                "*"
            } else {
                "ETag, Hostd-Revision, Retry-After, Hostd-Reach, Hostd-Trace-Id"
            });
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
        }
    }
}

fn preflight(asked: Option<&HeaderValue>) -> Response {
    let sent = "Authorization, Cache-Control, Content-Type, Idempotency-Key, If-None-Match, Last-Event-ID, X-Requested-With, Traceparent, Tracestate, X-Request-Id";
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
