//! Clients that call `bank` over HTTP/1.1 and HTTP/2, and the parser of all responses of HTTP/1.1.

use std::collections::VecDeque;
use std::io::Write;

use anyhow::{Context, Result, anyhow, ensure};
use h2::client::{ResponseFuture, SendRequest};
use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE};
use hyper::{Method, Request};

use super::wire::{Parsed, Server, Wire, in_time};
use crate::accounts::{BankCall, Operation};

fn path(operation: Operation) -> String {
    format!("/v1/call/bank/{}", operation.command())
}

#[derive(Debug)]
pub(super) struct Http1 {
    wire: Wire,
    method: Method,
    /// The constant parts of a request, before and after its query.
    start: String,
    headers: String,
    body: Vec<u8>,
}

impl Http1 {
    pub(super) async fn open(
        server: &Server,
        method: Method,
        operation: Operation,
        token: Option<&str>,
    ) -> Result<Self> {
        let login = token.map_or_else(String::new, |it| format!("authorization: Bearer {it}\r\n"));
        Ok(Self {
            wire: Wire::open(server, Some("http/1.1")).await?,
            start: format!("{method} {}", path(operation)),
            headers: format!(" HTTP/1.1\r\nhost: {}\r\n{login}", server.address),
            method,
            body: Vec::new(),
        })
    }

    pub(super) async fn send(&mut self, calls: impl Iterator<Item = BankCall>) -> Result<()> {
        let (start, headers, unsent) = (&self.start, &self.headers, &mut self.wire.unsent);
        for call in calls {
            if self.method == Method::GET {
                write!(unsent, "{start}?arg={}{headers}\r\n", call.arguments()[0])?;
                continue;
            }
            call.write_named(&mut self.body)?;
            let length = self.body.len();
            write!(
                unsent,
                "{start}{headers}content-type: application/json\r\ncontent-length: {length}\r\n\r\n"
            )?;
            unsent.append(&mut self.body);
        }
        self.wire.flush().await
    }

    pub(super) async fn receive(&mut self) -> Result<Result<()>> {
        self.wire.read(|bytes| response(bytes, check)).await
    }
}

/// Parses a response of HTTP/1.1, and passes its status and the parts of its body to `check`.
pub(super) fn response<T>(bytes: &[u8], check: impl Fn(u16, &[&[u8]]) -> T) -> Parsed<T> {
    let mut headers = [httparse::EMPTY_HEADER; 24];
    let mut response = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(start) = response.parse(bytes)? else {
        return Ok(None);
    };
    let status = response.code.context("the response has no status")?;
    let header = |name| {
        response
            .headers
            .iter()
            .find(|it| it.name.eq_ignore_ascii_case(name))
    };
    if header("transfer-encoding").is_some() {
        return Ok(
            chunks(&bytes[start..])?.map(|(parts, length)| (check(status, &parts), start + length))
        );
    }
    let end = match header("content-length") {
        Some(length) => start + str::from_utf8(length.value)?.parse::<usize>()?,
        None => start,
    };
    Ok(bytes
        .get(start..end)
        .map(|body| (check(status, &[body]), end)))
}

/// A chunked body without trailers.
fn chunks(bytes: &[u8]) -> Parsed<Vec<&[u8]>> {
    let (mut parts, mut end) = (Vec::new(), 0);
    loop {
        let size = httparse::parse_chunk_size(&bytes[end..])
            .map_err(|_| anyhow!("a chunk has no size"))?;
        let httparse::Status::Complete((head, length)) = size else {
            return Ok(None);
        };
        let (start, length) = (end + head, usize::try_from(length)?);
        end = start + length + "\r\n".len();
        if end > bytes.len() {
            return Ok(None);
        }
        if length == 0 {
            return Ok(Some((parts, end)));
        }
        parts.push(&bytes[start..start + length]);
    }
}

/// Accepts a balance: a number, or a string in typed JSON.
fn check(status: u16, parts: &[&[u8]]) -> Result<()> {
    let body = String::from_utf8(parts.concat())?;
    let is_balance = body.trim_matches('"').parse::<u64>().is_ok();
    ensure!(status == 200 && is_balance, "status {status}: {body}");
    Ok(())
}

#[derive(Debug)]
pub(super) struct Http2 {
    sender: SendRequest<Bytes>,
    head: Request<()>,
    responses: VecDeque<ResponseFuture>,
}

impl Http2 {
    pub(super) async fn open(
        server: &Server,
        operation: Operation,
        token: Option<&str>,
    ) -> Result<Self> {
        let mut builder = h2::client::Builder::new();
        // The server would refuse streams that exceed its limit before its settings have arrived.
        builder.initial_max_send_streams(1);
        let (sender, connection) = builder.handshake(server.connect(Some("h2")).await?).await?;
        // The task ends with `sender`. Its errors show in the responses.
        tokio::spawn(connection);
        let mut head = Request::post(server.url(&path(operation)));
        if let Some(token) = token {
            head = head.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        Ok(Self {
            sender,
            head: head.header(CONTENT_TYPE, "application/json").body(())?,
            responses: VecDeque::new(),
        })
    }

    pub(super) async fn send(&mut self, calls: impl Iterator<Item = BankCall>) -> Result<()> {
        for call in calls {
            let (mut head, mut body) = (self.head.clone(), Vec::with_capacity(64));
            call.write_named(&mut body)?;
            head.headers_mut().insert(CONTENT_LENGTH, body.len().into());
            in_time(std::future::poll_fn(|it| self.sender.poll_ready(it))).await??;
            let (response, mut stream) = self.sender.send_request(head, false)?;
            stream.send_data(body.into(), true)?;
            self.responses.push_back(response);
        }
        Ok(())
    }

    pub(super) async fn receive(&mut self) -> Result<Result<()>> {
        let response = self.responses.pop_front().context("no call is in flight")?;
        let (head, mut stream) = in_time(response).await??.into_parts();
        let mut body = Vec::new();
        while let Some(part) = in_time(stream.data()).await?.transpose()? {
            stream.flow_control().release_capacity(part.len())?;
            body.extend_from_slice(&part);
        }
        Ok(check(head.status.as_u16(), &[&body]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_response_with_a_balance_counts() {
        for (status, body, expected) in [
            (200, "\"12\"", Some(true)),
            (200, "\"12", None),
            (200, "null", Some(false)),
            (503, "\"12\"", Some(false)),
        ] {
            let text = format!("HTTP/1.1 {status} X\r\nContent-Length: 4\r\n\r\n{body}");
            let parsed = response(text.as_bytes(), check).unwrap();
            assert_eq!(parsed.map(|it| it.0.is_ok()), expected, "{text}");
        }
    }

    #[test]
    fn a_chunked_response_ends_with_its_empty_chunk() {
        let whole =
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n";
        let parse = |bytes| response(bytes, |_, parts| parts.concat()).unwrap();
        assert!((0..whole.len()).all(|length| parse(&whole[..length]).is_none()));
        assert_eq!(parse(whole), Some((b"abc".to_vec(), whole.len())));
    }
}
