//! Completes the answer of a plugin: its tag, who may cache it, and the range that the client asks for.

use std::ops::Range;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use hostd_schema::route::Answer;
use hyper::header::{
    ACCEPT_RANGES, AUTHORIZATION, CACHE_CONTROL, CONTENT_RANGE, CONTENT_TYPE, ETAG, HeaderMap,
    HeaderName, HeaderValue, IF_RANGE, RANGE, VARY,
};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};

use crate::Caller;
use crate::http::answer::tag;
use crate::refused::Refused;

pub(super) fn of(answer: Answer, request: &Parts, caller: &Caller) -> Result<Response, Refused> {
    let mut status = StatusCode::from_u16(answer.status).map_err(|_| Refused::misunderstood())?;
    let has_login = request.headers.contains_key(AUTHORIZATION) || caller.credential.is_some();
    let (mut headers, mut body) = (HeaderMap::new(), answer.body);
    for (name, mut text) in answer.headers {
        let name = HeaderName::try_from(name).map_err(|_| Refused::misunderstood())?;
        if name == CACHE_CONTROL && has_login {
            text = private(&text);
        }
        headers.append(name, value(text)?);
    }
    // A browser's cache outlasts a change of its user.
    headers.append(VARY, HeaderValue::from_static("Authorization"));
    if !body.is_empty() {
        headers
            .entry(CONTENT_TYPE)
            .or_insert(HeaderValue::from_static("application/octet-stream"));
    }
    if request.method.is_safe() && status == StatusCode::OK {
        headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
        if !headers.contains_key(ETAG) {
            // A 304 does not tell the client of another type.
            let kind = headers
                .get(CONTENT_TYPE)
                .map_or(&[][..], HeaderValue::as_bytes);
            headers.insert(ETAG, value(tag(&[kind, b"\n", &body]))?);
        }
        let length = body.len();
        match wanted(request, &headers[ETAG], length) {
            Some(range) if range.is_empty() => {
                let message =
                    format!("the range is outside of the answer, which has {length} bytes");
                let refused = Refused::new(
                    StatusCode::RANGE_NOT_SATISFIABLE,
                    "invalid_argument",
                    message,
                );
                return Ok(
                    ([(CONTENT_RANGE, format!("bytes */{length}"))], refused).into_response()
                );
            }
            Some(range) => {
                let text = format!("bytes {}-{}/{length}", range.start, range.end - 1);
                headers.insert(CONTENT_RANGE, value(text)?);
                (status, body) = (StatusCode::PARTIAL_CONTENT, body[range].to_vec());
            }
            None => {}
        }
    }
    Ok((status, headers, Body::from(body)).into_response())
}

/// Tells caches that the answer depends on the headers that are `arguments`. They know conditions and ranges themselves.
pub(super) fn vary(answer: &mut HeaderMap, arguments: &[String]) {
    const KNOWN: [&str; 6] = [
        "if-match",
        "if-modified-since",
        "if-none-match",
        "if-range",
        "if-unmodified-since",
        "range",
    ];
    for name in arguments.iter().filter(|it| !KNOWN.contains(&it.as_str())) {
        let name = HeaderValue::try_from(name).unwrap_or(HeaderValue::from_static("*"));
        answer.append(VARY, name);
    }
}

/// From bytes, so that it can be UTF-8, as in the name of a file.
fn value(text: String) -> Result<HeaderValue, Refused> {
    HeaderValue::try_from(text.into_bytes()).map_err(|_| Refused::misunderstood())
}

/// A `Cache-Control` for the client's own cache only. A shared one would serve others without the access rules.
fn private(control: &str) -> String {
    let is_kept = |directive: &&str| {
        let name = directive
            .split('=')
            .next()
            .unwrap_or_default()
            .to_ascii_lowercase();
        !matches!(name.as_str(), "" | "public" | "private" | "s-maxage")
    };
    let kept = control.split(',').map(str::trim).filter(is_kept);
    kept.fold("private".to_owned(), |all, one| all + ", " + one)
}

/// The single range that a request asks for, empty if it cannot be satisfied. Several ranges and malformed ones get the whole
/// answer (RFC 9110, section 14.2).
pub(in crate::http) fn wanted(
    request: &Parts,
    tag: &HeaderValue,
    length: usize,
) -> Option<Range<usize>> {
    let has_changed = |known: &HeaderValue| known != tag || tag.as_bytes().starts_with(b"W/");
    if request.method != Method::GET
        || length == 0
        || request.headers.get(IF_RANGE).is_some_and(has_changed)
    {
        return None;
    }
    let range = request.headers.get(RANGE)?.to_str().ok()?;
    let number = |digits: &str| digits.parse::<usize>().ok();
    match range.strip_prefix("bytes=")?.split_once('-')? {
        ("", count) => Some(length.saturating_sub(number(count)?)..length),
        (first, "") => Some(number(first)?..length),
        (first, last) => {
            let (first, last) = (number(first)?, number(last)?);
            (first <= last).then(|| first..length.min(last.saturating_add(1)))
        }
    }
}
