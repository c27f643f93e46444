//! Says in the answer why a request cannot be read. hyper answers such requests by itself, with a status and an empty body.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use serde_json::json;
use tokio::io::AsyncWrite;

use super::request::HEADERS_MAX;

/// Gives the first answer of a connection a body if it is such an answer. Later ones stay as they are: what follows the first
/// head may be data of clients, which must not be mistaken for one.
pub(super) struct Explanation {
    line_bytes_max: usize,
    /// Nothing was written yet.
    is_new: bool,
    /// What is left of the answer that is sent instead of hyper's. It is the last one of its connection.
    instead: Option<Bytes>,
}

impl Explanation {
    pub(super) fn new(line_bytes_max: usize) -> Self {
        Self {
            line_bytes_max,
            is_new: true,
            instead: None,
        }
    }

    /// Whether the connection's first request could not be read.
    pub(super) fn is_given(&self) -> bool {
        self.instead.is_some()
    }

    /// Whether another answer is sent than the one that begins with `head`.
    pub(super) fn replaces(&mut self, head: &[u8]) -> bool {
        if std::mem::take(&mut self.is_new) {
            self.instead = explained(head, self.line_bytes_max);
        }
        self.instead.is_some()
    }

    /// Sends the other answer, in place of `count` bytes.
    pub(super) fn poll_instead(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
        count: usize,
    ) -> Poll<io::Result<usize>> {
        while let Some(rest) = self.instead.as_mut().filter(|rest| !rest.is_empty()) {
            let written = ready!(Pin::new(&mut *stream).poll_write(context, rest))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            rest.advance(written);
        }
        Poll::Ready(Ok(count))
    }
}

/// The answer with a body, if `head` is one of hyper's own without.
fn explained(head: &[u8], line_bytes_max: usize) -> Option<Bytes> {
    let head = std::str::from_utf8(head).ok()?;
    let (status, fields) = head.split_once("\r\n")?;
    let (code, message) = match status.strip_prefix("HTTP/1.1 ")?.get(..3)? {
        _ if !fields.contains("content-length: 0\r\n") => return None,
        // Only answers of routes have this header. That of a plugin may be empty too.
        _ if fields.contains("x-content-type-options: ") => return None,
        "400" => (
            "invalid_argument",
            "this is not a valid HTTP request".to_owned(),
        ),
        "414" | "431" => (
            "too_large",
            format!(
                "the request line and the header fields are too large; the limit is {line_bytes_max} bytes, and \
                 {HEADERS_MAX} fields"
            ),
        ),
        _ => return None,
    };
    let body = json!({ "code": code, "message": message }).to_string();
    let length = body.len();
    let answer = format!(
        "{status}\r\ncontent-type: application/json\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
    );
    Some(answer.into())
}
