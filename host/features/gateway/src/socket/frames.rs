//! WebSocket frames (RFC 6455, section 5). It must not know what messages say.
//!
//! tungstenite reads and writes the headers. Its streams are not used: they do not tell how much of a message has arrived,
//! and keep buffers as large as the largest message, so their memory could not be counted.

use std::io::Cursor;
use std::mem::take;

use bytes::{Buf as _, BytesMut};
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
pub(super) use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Control, Data, OpCode};

/// Payload of a ping, pong or close frame.
const CONTROL_BYTES_MAX: usize = 125;

/// Why the node closes a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Close {
    pub(super) code: CloseCode,
    pub(super) reason: String,
}

impl Close {
    pub(super) fn new(code: CloseCode, reason: impl Into<String>) -> Self {
        let reason = reason.into();
        Self { code, reason }
    }

    /// Appends the close frame. A long reason is cut.
    pub(super) fn encode(&self, output: &mut Vec<u8>) {
        let code = u16::from(self.code).to_be_bytes();
        let length = self.reason.floor_char_boundary(CONTROL_BYTES_MAX - 2);
        let parts = [&code, &self.reason.as_bytes()[..length]];
        encode(OpCode::Control(Control::Close), &parts, output);
    }
}

/// Appends a text message that consists of these parts.
pub(super) fn encode_text(parts: &[&[u8]], output: &mut Vec<u8>) {
    encode(OpCode::Data(Data::Text), parts, output);
}

pub(super) fn encode_ping(output: &mut Vec<u8>) {
    encode(OpCode::Control(Control::Ping), &[], output);
}

pub(super) fn encode_pong(payload: &[u8], output: &mut Vec<u8>) {
    encode(OpCode::Control(Control::Pong), &[payload], output);
}

fn encode(opcode: OpCode, parts: &[&[u8]], output: &mut Vec<u8>) {
    let header = FrameHeader {
        opcode,
        ..FrameHeader::default()
    };
    let length: usize = parts.iter().map(|part| part.len()).sum();
    output.reserve(header.len(length as u64) + length);
    // Writing to a vector cannot fail.
    let _ = header.format(length as u64, output);
    for part in parts {
        output.extend_from_slice(part);
    }
}

/// What a client has sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Received {
    Text(String),
    Ping(Vec<u8>),
    Close,
}

/// Puts messages together from bytes as they arrive.
#[derive(Default)]
pub(super) struct Decoder {
    input: BytesMut,
    /// The text so far. It grows with what arrives, not with what a header announces.
    message: Vec<u8>,
    /// A message has begun, and its final frame has not ended.
    is_in_message: bool,
    /// The data frame whose payload is arriving.
    frame: Option<Payload>,
}

struct Payload {
    bytes_left: usize,
    /// Rotated, so that it begins with the mask of the next byte.
    mask: [u8; 4],
    is_final: bool,
}

impl Decoder {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
    }

    /// Frees the buffer if it is empty.
    pub(super) fn free_buffer(&mut self) {
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
    }

    /// Bytes of a message that has not arrived in full.
    pub(super) fn unfinished_bytes(&self) -> usize {
        self.message.len()
    }

    /// `None` if more bytes are needed. A message may have `bytes_max`.
    pub(super) fn next(&mut self, bytes_max: usize) -> Result<Option<Received>, Close> {
        loop {
            if let Some(frame) = &mut self.frame {
                let (start, count) = (self.message.len(), frame.bytes_left.min(self.input.len()));
                self.message.extend_from_slice(&self.input[..count]);
                self.input.advance(count);
                unmask(&mut self.message[start..], frame.mask);
                frame.mask.rotate_left(count % 4);
                frame.bytes_left -= count;
                if frame.bytes_left > 0 {
                    return Ok(None);
                }
                self.is_in_message = !frame.is_final;
                self.frame = None;
                if !self.is_in_message {
                    let text = String::from_utf8(take(&mut self.message))
                        .map_err(|_| Close::new(CloseCode::Invalid, "a message must be UTF-8"))?;
                    return Ok(Some(Received::Text(text)));
                }
            }
            let mut cursor = Cursor::new(&self.input[..]);
            let header = FrameHeader::parse(&mut cursor).map_err(|error| broken(error.to_string()));
            let Some((header, length)) = header? else {
                return Ok(None);
            };
            let header_bytes = cursor.position() as usize;
            let length = usize::try_from(length).unwrap_or(usize::MAX);
            let mask = self.check(&header, length, bytes_max)?;
            let OpCode::Control(control) = header.opcode else {
                self.input.advance(header_bytes);
                self.frame = Some(Payload {
                    bytes_left: length,
                    mask,
                    is_final: header.is_final,
                });
                continue;
            };
            let Some(payload) = self.input.get(header_bytes..header_bytes + length) else {
                return Ok(None);
            };
            let mut payload = payload.to_vec();
            self.input.advance(header_bytes + length);
            unmask(&mut payload, mask);
            match control {
                Control::Ping => return Ok(Some(Received::Ping(payload))),
                Control::Close => return check_close(&payload).map(|()| Some(Received::Close)),
                Control::Pong | Control::Reserved(_) => {}
            }
        }
    }

    /// Checks that this frame may come now, and returns its mask.
    fn check(&self, header: &FrameHeader, length: usize, max: usize) -> Result<[u8; 4], Close> {
        if header.rsv1 || header.rsv2 || header.rsv3 {
            return Err(broken("this node has no extensions, such as compression"));
        }
        match header.opcode {
            OpCode::Control(_) if !header.is_final || length > CONTROL_BYTES_MAX => {
                Err(broken("a control frame must be final, and short"))
            }
            OpCode::Data(Data::Binary) => {
                let reason = "a message must be JSON text, not binary";
                Err(Close::new(CloseCode::Unsupported, reason))
            }
            OpCode::Data(data) if (data == Data::Continue) != self.is_in_message => {
                Err(broken("the fragments of a message are out of order"))
            }
            OpCode::Data(_) if length > max.saturating_sub(self.message.len()) => {
                let reason = format!("the message is too large; the limit is {max} bytes");
                Err(Close::new(CloseCode::Size, reason))
            }
            _ => header
                .mask
                .ok_or_else(|| broken("a client must mask its frames")),
        }
    }
}

/// The payload of a close frame is empty, or a code and a text (RFC 6455, section 5.5.1).
fn check_close(payload: &[u8]) -> Result<(), Close> {
    match payload.split_first_chunk() {
        None if payload.is_empty() => Ok(()),
        Some((code, reason)) if CloseCode::from(u16::from_be_bytes(*code)).is_allowed() => {
            let invalid = |_| Close::new(CloseCode::Invalid, "a close reason must be UTF-8");
            str::from_utf8(reason).map(drop).map_err(invalid)
        }
        _ => Err(broken("a close frame must begin with a valid code")),
    }
}

fn broken(reason: impl Into<String>) -> Close {
    Close::new(CloseCode::Protocol, reason)
}

fn unmask(bytes: &mut [u8], mask: [u8; 4]) {
    let (words, rest) = bytes.as_chunks_mut::<4>();
    for word in words {
        *word = (u32::from_ne_bytes(*word) ^ u32::from_ne_bytes(mask)).to_ne_bytes();
    }
    for (byte, mask) in rest.iter_mut().zip(mask) {
        *byte ^= mask;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
        let mask = [1, 2, 3, 4];
        let masked = payload.iter().zip(mask.iter().cycle());
        let mut frame = vec![first, 0x80 | payload.len() as u8];
        frame.extend(mask);
        frame.extend(masked.map(|(byte, mask)| byte ^ mask));
        frame
    }

    fn decode(bytes: &[u8], piece_bytes: usize) -> Result<Vec<Received>, CloseCode> {
        let (mut decoder, mut all) = (Decoder::default(), Vec::new());
        for piece in bytes.chunks(piece_bytes) {
            decoder.push(piece);
            while let Some(received) = decoder.next(20).map_err(|close| close.code)? {
                all.push(received);
            }
        }
        Ok(all)
    }

    #[test]
    fn fragments_are_joined_however_their_bytes_arrive() {
        let (first, second) = "größer als".as_bytes().split_at(3);
        let frames = [
            frame(0x01, first),
            frame(0x89, b"there?"),
            frame(0x8a, b""),
            frame(0x00, b""),
            frame(0x80, second),
            frame(0x81, b""),
            frame(0x88, b""),
            frame(0x88, b"\x03\xe8done"),
        ];
        for piece_bytes in 1..20 {
            let expected = vec![
                Received::Ping(b"there?".into()),
                Received::Text("größer als".into()),
                Received::Text(String::new()),
                Received::Close,
                Received::Close,
            ];
            assert_eq!(decode(&frames.concat(), piece_bytes), Ok(expected));
        }
    }

    #[test]
    fn frames_against_the_rules_are_refused() {
        let after_fragment = |next| [frame(0x01, &[b' '; 15]), next].concat();
        let endless = [&[0x81, 0xff][..], &[0xff; 12]].concat();
        for (bytes, code) in [
            (vec![0x81, 1, b'1'], CloseCode::Protocol),
            (frame(0xc1, b"1"), CloseCode::Protocol),
            (frame(0x83, b"1"), CloseCode::Protocol),
            (frame(0x09, b""), CloseCode::Protocol),
            (vec![0x89, 0xfe, 0, 126, 0, 0, 0, 0], CloseCode::Protocol),
            (frame(0x80, b"1"), CloseCode::Protocol),
            (frame(0x88, b"1"), CloseCode::Protocol),
            (frame(0x88, &1005_u16.to_be_bytes()), CloseCode::Protocol),
            (frame(0x88, b"\x03\xe8\xff"), CloseCode::Invalid),
            (after_fragment(frame(0x81, b"1")), CloseCode::Protocol),
            (frame(0x82, b"1"), CloseCode::Unsupported),
            (frame(0x81, b"\xff"), CloseCode::Invalid),
            (after_fragment(frame(0x80, b"123456")), CloseCode::Size),
            (endless, CloseCode::Size),
        ] {
            assert_eq!(decode(&bytes, 100), Err(code), "{bytes:?}");
        }
    }

    #[test]
    fn a_long_reason_is_cut_between_characters() {
        let mut frame = Vec::new();
        Close::new(CloseCode::Policy, "ü".repeat(100)).encode(&mut frame);
        assert_eq!(frame[..4], [0x88, 124, 0x03, 0xf0]);
        assert_eq!(frame[4..], *"ü".repeat(61).as_bytes());
    }
}
