//! Builds JSON answers with their tags.

use axum::response::Response;
use hyper::header::{CONTENT_TYPE, ETAG, HeaderName, HeaderValue};
use serde::Serialize;

/// Log index of the last entry that an answer includes.
const REVISION: HeaderName = HeaderName::from_static("hostd-revision");

const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The answer to a request that may write, which no cache keeps.
pub(super) fn untagged(value: &impl Serialize) -> Response {
    untagged_json(encode(value))
}

/// As [`untagged`], for the text of JSON.
pub(super) fn untagged_json(json: Vec<u8>) -> Response {
    typed(json, JSON)
}

/// A document, with a tag that changes when the document does.
pub(super) fn document(value: &impl Serialize) -> Response {
    tagged(encode(value), JSON)
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    // This cannot fail, because only maps whose keys are not text would.
    serde_json::to_vec(value).unwrap_or_default()
}

fn typed(body: Vec<u8>, kind: HeaderValue) -> Response {
    let mut response = Response::new(body.into());
    response.headers_mut().insert(CONTENT_TYPE, kind);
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
pub(super) fn tagged(body: Vec<u8>, kind: HeaderValue) -> Response {
    let tag = quoted(blake3::hash(&body));
    let mut response = typed(body, kind);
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
    quoted(hasher.finalize())
}

fn quoted(hash: blake3::Hash) -> String {
    ["\"", &hash.to_hex()[..32], "\""].concat()
}
