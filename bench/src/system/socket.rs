//! A client that calls `bank` over the WebSocket, with the messages of `client/typescript`: named arguments, a time limit,
//! writes that are numbered in a session, and one message for concurrent calls.

use std::io::Write;

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::Deserialize;
use serde_json::{Value, json};

use super::http;
use super::wire::{Parsed, Server, Wire};
use crate::accounts::BankCall;

/// The first byte of a frame that is a whole message (RFC 6455, section 5.2).
const TEXT: u8 = 0x81;
const PING: u8 = 0x89;
const PONG: u8 = 0x8a;

/// Random masks protect proxies, and there is none here. The node has the same work with any mask.
const MASK: [u8; 4] = *b"mask";

#[derive(Debug, Deserialize)]
struct Answer {
    id: u64,
    result: Option<Value>,
    error: Option<Value>,
}

#[derive(Debug)]
pub(super) struct Socket {
    wire: Wire,
    /// The session's number as JSON, if the client writes.
    session: Option<String>,
    /// The number of the last call: its `id`, and its sequence in the session.
    last: u64,
    unanswered: Vec<u64>,
    answers: Vec<Answer>,
    message: Vec<u8>,
}

impl Socket {
    pub(super) async fn open(server: &Server, writes: bool, token: Option<&str>) -> Result<Self> {
        let mut wire = Wire::open(server, Some("http/1.1")).await?;
        write!(
            wire.unsent,
            "GET /v1/socket HTTP/1.1\r\nhost: {}\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
             sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n",
            server.address
        )?;
        wire.flush().await?;
        let status = wire.read(|it| http::response(it, |code, _| code)).await?;
        ensure!(status == 101, "the WebSocket was refused with {status}");
        let mut socket = Self {
            wire,
            session: None,
            last: 0,
            unanswered: Vec::new(),
            answers: Vec::new(),
            message: Vec::new(),
        };
        let hello = json!({"id": 0, "op": "hello", "secret": token});
        socket.ask(hello).await?;
        if writes {
            let session = socket.ask(json!({"id": 0, "op": "open_session"})).await?;
            socket.session = Some(session.to_string());
        }
        Ok(socket)
    }

    /// All earlier calls must have been answered.
    pub(super) async fn send(&mut self, calls: impl Iterator<Item = BankCall>) -> Result<()> {
        let (acknowledged, message) = (self.last, &mut self.message);
        let op = self.session.as_ref().map_or("read", |_| "call");
        for call in calls {
            self.last += 1;
            let (id, command) = (self.last, call.operation().command());
            write!(
                message,
                r#"{{"id":{id},"op":"{op}","plugin":"bank","command":"{command}","args":"#
            )?;
            call.write_named(message)?;
            message.extend(br#","timeout_ms":5000"#);
            if let Some(session) = &self.session {
                write!(message, r#","session":[{session},{id},{acknowledged}]"#)?;
            }
            message.extend(b"},");
            self.unanswered.push(id);
        }
        message.pop();
        if self.unanswered.len() > 1 {
            message.insert(0, b'[');
            message.push(b']');
        }
        self.flush(TEXT).await
    }

    pub(super) async fn receive(&mut self) -> Result<Result<()>> {
        let answer = self.answer().await?;
        let index = self.unanswered.iter().position(|id| *id == answer.id);
        let index = index.with_context(|| format!("no call waits for {answer:?}"))?;
        self.unanswered.swap_remove(index);
        Ok(match &answer.result {
            Some(Value::String(balance)) if balance.parse::<u64>().is_ok() => Ok(()),
            _ => Err(anyhow!("{answer:?}")),
        })
    }

    async fn ask(&mut self, request: Value) -> Result<Value> {
        self.message = request.to_string().into_bytes();
        self.flush(TEXT).await?;
        let Answer { result, error, .. } = self.answer().await?;
        result.with_context(|| format!("{} failed: {}", request["op"], error.unwrap_or_default()))
    }

    /// Sends `message` as one frame.
    async fn flush(&mut self, kind: u8) -> Result<()> {
        let (unsent, length) = (&mut self.wire.unsent, self.message.len());
        let (code, length_bytes) = match length {
            ..126 => (length as u8, 0),
            126..=0xffff => (126, 2),
            _ => (127, 8),
        };
        unsent.extend([kind, 0x80 | code]);
        unsent.extend(&(length as u64).to_be_bytes()[8 - length_bytes..]);
        unsent.extend(MASK);
        let payload = self.message.drain(..).enumerate();
        unsent.extend(payload.map(|(index, byte)| byte ^ MASK[index % 4]));
        self.wire.flush().await
    }

    async fn answer(&mut self) -> Result<Answer> {
        loop {
            if let Some(answer) = self.answers.pop() {
                return Ok(answer);
            }
            if let Some(ping) = self.wire.read(|it| frame(it, &mut self.answers)).await? {
                self.message = ping;
                self.flush(PONG).await?;
            }
        }
    }
}

/// Parses a frame, and adds its answers. Returns the payload if it is a ping.
fn frame(bytes: &[u8], answers: &mut Vec<Answer>) -> Parsed<Option<Vec<u8>>> {
    let (start, length) = match bytes {
        [_, length @ 0..=125, ..] => (2, usize::from(*length)),
        [_, 126, high, low, ..] => (4, u16::from_be_bytes([*high, *low]).into()),
        [_, 127, rest @ ..] if rest.len() >= 8 => {
            (10, u64::from_be_bytes(rest[..8].try_into()?) as usize)
        }
        _ => return Ok(None),
    };
    let Some(payload) = bytes[start..].get(..length) else {
        return Ok(None);
    };
    match (bytes[0], payload) {
        (TEXT, [b'[', ..]) => answers.append(&mut serde_json::from_slice(payload)?),
        (TEXT, _) => answers.push(serde_json::from_slice(payload)?),
        (PING | PONG, _) => {}
        (kind, _) => bail!("unexpected frame {kind:#x}: {}", payload.escape_ascii()),
    }
    let ping = (bytes[0] == PING).then(|| payload.to_vec());
    Ok(Some((ping, start + length)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_has_no_answers_until_it_is_whole() {
        let payload = format!("{:256}", r#"[{"id":1,"result":"7"},{"id":2,"error":{}}]"#);
        let (bytes, mut answers) = (
            [&[TEXT, 126, 1, 0], payload.as_bytes()].concat(),
            Vec::new(),
        );
        for end in 0..bytes.len() {
            assert_eq!(frame(&bytes[..end], &mut answers).unwrap(), None);
        }
        assert_eq!(frame(&bytes, &mut answers).unwrap(), Some((None, 260)));
        assert_eq!(answers.len(), 2);
        assert!(frame(b"\x88\x02\x03\xf0", &mut answers).is_err());
    }
}
