//! Builds JSON answers with their tags.

use axum::response::{IntoResponse, Response};
use hyper::header::{CONTENT_TYPE, ETAG, HeaderName, HeaderValue};
use serde::Serialize;

/// Log index of the last entry that an answer includes.
const REVISION: HeaderName = HeaderName::from_static("hostd-revision");

const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// A document, with a tag that changes when the document does.
pub(super) fn document(value: &impl Serialize) -> Response {
    // This cannot fail, because only maps whose keys are not text would.
    let body = serde_json::to_vec(value).unwrap_or_default();
    let mut response = tagged(body);
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response
}

/// A document that was read from the state at this log index.
pub(super) fn read(value: &impl Serialize, revision: u64) -> Response {
    let mut response = document(value);
    response.headers_mut().insert(REVISION, revision.into());
    response
}

/// A body with its tag. The tag is a hash, so it is the same on every node, and stays the same until the answer
/// changes.
pub(super) fn tagged(body: Vec<u8>) -> Response {
    let tag = tag(&[&body]);
    let mut response = body.into_response();
    if let Ok(tag) = HeaderValue::try_from(tag) {
        response.headers_mut().insert(ETAG, tag);
    }
    response
}

/// The value of `ETag` for an answer that consists of these parts.
pub(super) fn tag(parts: &[&[u8]]) -> String {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(part);
    }
    format!(
        "\"{}\"",
        hostd_protocol::hex(&hasher.finalize().as_bytes()[..16])
    )
}
