//! Conditional requests (RFC 9110, section 13). Those that read are compared with their answers. Those that write are refused,
//! except at the routes of plugins, whose handlers can check them.

use std::time::SystemTime;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use hostd_schema::route::unchecked_condition;
use hyper::StatusCode;
use hyper::header::{
    CONTENT_RANGE, CONTENT_TYPE, ETAG, HeaderValue, IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE,
    LAST_MODIFIED,
};

use super::sandbox::APP;
use crate::refused::Refused;

/// What a read expects of its answer.
#[derive(Default)]
pub(super) struct Preconditions {
    /// The lines of `If-Match`.
    expected: Vec<HeaderValue>,
    /// The lines of `If-None-Match`.
    known: Vec<HeaderValue>,
    unmodified_since: Option<SystemTime>,
}

impl Preconditions {
    pub(super) fn of(request: &Request) -> Result<Self, Refused> {
        let headers = request.headers();
        if request.method().is_safe() {
            let lines = |name| headers.get_all(name).iter().cloned().collect();
            return Ok(Self {
                expected: lines(IF_MATCH),
                known: lines(IF_NONE_MATCH),
                unmodified_since: headers.get(IF_UNMODIFIED_SINCE).and_then(date),
            });
        }
        match unchecked_condition(|name| headers.contains_key(name), &[]) {
            Some(name) if !request.uri().path().starts_with(APP) => Err(Refused::invalid(format!(
                "`{name}` is not checked by this route, so the request has not run; leave the header out, or call a command \
                 that compares before it writes"
            ))),
            _ => Ok(Self::default()),
        }
    }

    /// Replaces an answer that is not the expected one, or that the client already has.
    pub(super) fn apply(&self, response: Response) -> Response {
        if !matches!(
            response.status(),
            StatusCode::OK | StatusCode::PARTIAL_CONTENT
        ) {
            return response;
        }
        let tag = response.headers().get(ETAG).map(HeaderValue::as_bytes);
        let has_changed = if self.expected.is_empty() {
            let modified = || response.headers().get(LAST_MODIFIED).and_then(date);
            self.unmodified_since
                .is_some_and(|since| modified() > Some(since))
        } else {
            !lists(&self.expected, |one| Some(one) == tag && one == strong(one))
        };
        if has_changed {
            let message = "the answer is not the version that the request names; ask for all of it, without the condition";
            return Refused::new(StatusCode::PRECONDITION_FAILED, "invalid_argument", message)
                .into_response();
        }
        if tag.is_some_and(|tag| lists(&self.known, |one| strong(one) == strong(tag))) {
            return unchanged(response);
        }
        response
    }
}

/// Whether the lines of a header have `*`, or a tag that fits.
fn lists(lines: &[HeaderValue], fits: impl Fn(&[u8]) -> bool) -> bool {
    lines.iter().any(|line| {
        let mut is_quoted = false;
        let tags = line.as_bytes().split(|byte| {
            is_quoted ^= *byte == b'"';
            *byte == b',' && !is_quoted
        });
        tags.map(<[u8]>::trim_ascii)
            .any(|one| one == b"*" || fits(one))
    })
}

/// A tag without the mark of a weak one.
fn strong(tag: &[u8]) -> &[u8] {
    tag.strip_prefix(b"W/").unwrap_or(tag)
}

fn date(value: &HeaderValue) -> Option<SystemTime> {
    hostd_schema::parse_http_date(value.to_str().ok()?)
}

fn unchanged(response: Response) -> Response {
    let (mut parts, _) = response.into_parts();
    parts.status = StatusCode::NOT_MODIFIED;
    parts.headers.remove(CONTENT_TYPE);
    parts.headers.remove(CONTENT_RANGE);
    Response::from_parts(parts, Body::empty())
}
