//! Checks what a plugin asks to send, and limits what comes back.

use super::path::{PATH_BYTES_MAX, check_path};
use super::{Delivery, Header, HttpRequest, shown};
use crate::{Rejection, RejectionCode};

/// Size of a request's body.
pub const BODY_BYTES_MAX: usize = 4 << 20;

/// Headers that a plugin gives to a request, and that an operator gives to an endpoint.
pub const HEADERS_MAX: usize = 64;

/// Size of their names and values together.
pub const HEADER_BYTES_MAX: usize = 16 << 10;

/// Size of what a request keeps for its handler.
pub const CONTEXT_BYTES_MAX: usize = 64 << 10;

/// Size of an ordering key.
pub const ORDERING_KEY_BYTES_MAX: usize = 1 << 10;

/// The most of a response's body that an endpoint can keep.
pub const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// Headers of a response that are kept.
pub const RESPONSE_HEADERS_MAX: usize = 256;

/// Size of their names and values together.
pub const RESPONSE_HEADER_BYTES_MAX: usize = 64 << 10;

const HANDLER_BYTES_MAX: usize = 128;
const MESSAGE_BYTES_MAX: usize = 1 << 10;

const METHODS: [&str; 6] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"];

/// Headers about the connection or the framing of a message, and the one that the outbox sets.
const HOST_HEADERS: [&str; 12] = [
    "connection",
    "content-length",
    "expect",
    "host",
    "http2-settings",
    "idempotency-key",
    "keep-alive",
    "proxy-",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Headers by which servers and proxies replace the method, the host or the path.
const OVERRIDES: [&str; 11] = [
    "forwarded",
    "x-envoy-",
    "x-forwarded-",
    "x-host",
    "x-http-host-override",
    "x-http-method",
    "x-http-method-override",
    "x-method-override",
    "x-original-",
    "x-override-url",
    "x-rewrite-url",
];

impl HttpRequest {
    /// Checks a plugin's request, whose header names are in lowercase.
    ///
    /// # Errors
    /// `invalid_argument` or `too_large`. The message quotes no path and no header's value.
    pub fn check(&self) -> Result<(), Rejection> {
        let header_bytes = self.headers.iter().map(header_bytes).sum();
        at_most("bytes in its path", self.path.len(), PATH_BYTES_MAX)?;
        at_most("bytes in its body", self.body.len(), BODY_BYTES_MAX)?;
        at_most("headers", self.headers.len(), HEADERS_MAX)?;
        at_most("bytes in its headers", header_bytes, HEADER_BYTES_MAX)?;
        if !METHODS.contains(&self.method.as_str()) {
            let (method, all) = (shown(&self.method), METHODS.join(", "));
            return Err(invalid(format!(
                "a request cannot have the method '{method}'; use one of {all}"
            )));
        }
        check_path(&self.path).map_err(|why| invalid(format!("a request's path {why}")))?;
        for (name, value) in &self.headers {
            check_header(name, value).map_err(invalid)?;
            if is_among(name, &OVERRIDES) {
                return Err(invalid(format!(
                    "a plugin cannot set the header '{}', which can change where a request goes",
                    shown(name)
                )));
            }
        }
        Ok(())
    }
}

/// Checks the parts of a request that are not sent.
///
/// # Errors
/// `invalid_argument` or `too_large`.
pub fn check_handler(handler: &str, context: &[u8], ordering_key: &[u8]) -> Result<(), Rejection> {
    let key_bytes = ordering_key.len();
    at_most(
        "bytes in its handler's name",
        handler.len(),
        HANDLER_BYTES_MAX,
    )?;
    at_most("bytes in its context", context.len(), CONTEXT_BYTES_MAX)?;
    at_most(
        "bytes in its ordering key",
        key_bytes,
        ORDERING_KEY_BYTES_MAX,
    )?;
    if handler.chars().any(char::is_control) {
        return Err(invalid("a handler's name has a control character".into()));
    }
    Ok(())
}

impl Delivery {
    /// Cuts it to the limits. To refuse it instead would leave its request unanswered for ever.
    pub fn truncate(&mut self) {
        match &mut self.outcome {
            Ok(response) => {
                response.truncated |= response.body.len() > RESPONSE_BYTES_MAX;
                response.body.truncate(RESPONSE_BYTES_MAX);
                let mut left = RESPONSE_HEADER_BYTES_MAX;
                response.headers.truncate(RESPONSE_HEADERS_MAX);
                response.headers.retain(|header| {
                    let rest = left.checked_sub(header_bytes(header));
                    left = rest.unwrap_or(left);
                    rest.is_some()
                });
            }
            Err(undelivered) => {
                let message = &mut undelivered.message;
                while message.len() > MESSAGE_BYTES_MAX {
                    message.pop();
                }
            }
        }
    }
}

/// Checks the syntax of a header (RFC 9110, section 5), and that it is not the host's to set.
pub(super) fn check_header(name: &str, value: &str) -> Result<(), String> {
    let is_token =
        |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9') || b"!#$%&'*+-.^_`|~".contains(&byte);
    if name.is_empty() || !name.bytes().all(is_token) {
        // Not quoted: a whole line with its value is the usual mistake.
        return Err("a header's name is invalid; use lowercase letters, digits and dashes".into());
    }
    if is_among(name, &HOST_HEADERS) {
        let name = shown(name);
        return Err(format!(
            "the header '{name}' is hostd's to set; leave it out"
        ));
    }
    if !value
        .bytes()
        .all(|byte| matches!(byte, b'\t' | b' '..=b'~'))
    {
        let name = shown(name);
        return Err(format!(
            "the value of the header '{name}' must be printable ASCII in one line"
        ));
    }
    Ok(())
}

/// Whether a list has a header's name. An item that ends with a dash stands for all names that begin with it. CGI and its
/// descendants read `_` and `.` as `-`.
pub(super) fn is_among(name: &str, list: &[&str]) -> bool {
    let same = |(one, other)| one == other || (matches!(one, b'_' | b'.') && other == b'-');
    list.iter().any(|item| {
        let fits = name.len() == item.len() || (name.len() > item.len() && item.ends_with('-'));
        fits && name.bytes().zip(item.bytes()).all(same)
    })
}

pub(super) fn header_bytes((name, value): &Header) -> usize {
    name.len() + value.len()
}

fn at_most(what: &str, count: usize, max: usize) -> Result<(), Rejection> {
    if count <= max {
        return Ok(());
    }
    let message = format!("a request can have {max} {what}, and this one has {count}");
    Err(Rejection::new(RejectionCode::TooLarge, message))
}

fn invalid(message: String) -> Rejection {
    Rejection::new(RejectionCode::InvalidArgument, message)
}
