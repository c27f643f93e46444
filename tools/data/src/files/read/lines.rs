//! Decodes a file, and splits it at LF, CRLF and CR.

use std::io::{Read, Seek};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

use super::findings::Stop;

const CHUNK_BYTES: u64 = 64 << 10;

/// The most text of one row: four times the largest row that a cluster can allow.
pub(super) const ROW_BYTES_MAX: usize = 128 << 20;

pub(super) struct Lines<R> {
    file: R,
    decoder: Decoder,
    chunk: Vec<u8>,
    text: String,
    /// Where the next line begins in `text`.
    start: usize,
    is_at_end: bool,
    /// Whether the bytes after `text` cannot be decoded.
    is_malformed: bool,
    /// The number of the last line that was returned.
    pub(super) number: u64,
}

impl<R: Read + Seek> Lines<R> {
    /// Begins at the start of the file. A byte order mark overrides the encoding.
    pub(super) fn new(mut file: R, encoding: Option<&'static Encoding>) -> Result<Self, Stop> {
        let mut chunk = Vec::new();
        file.rewind()?;
        (&mut file).take(4).read_to_end(&mut chunk)?;
        file.rewind()?;
        let refuse = |text: &str| Err(Stop::Refused(text.into()));
        match chunk[..] {
            [b'P', b'K', 3, 4] | [0xd0, 0xcf, 0x11, 0xe0] => {
                return refuse(
                    "it is a workbook (xlsx, xls, ods) or a zip archive; save the sheet as \"CSV UTF-8\"",
                );
            }
            [0x1f, 0x8b, ..] | [0x28, 0xb5, 0x2f, 0xfd] => {
                return refuse("it is compressed; unpack it, or pipe it in and give - as the file");
            }
            // These would pass as UTF-8 with NUL between the letters.
            [0, ..] | [_, 0, ..] | [_, _, 0, 0] if encoding.is_none() => {
                return refuse(
                    "it has zero bytes at its start; save it as UTF-8, or name the encoding, such as --encoding utf-16le",
                );
            }
            _ => {}
        }
        Ok(Self {
            file,
            decoder: encoding.unwrap_or(UTF_8).new_decoder(),
            chunk,
            text: String::new(),
            start: 0,
            is_at_end: false,
            is_malformed: false,
            number: 0,
        })
    }

    /// The next line with its line end.
    pub(super) fn next(&mut self) -> Result<Option<&str>, Stop> {
        let mut length = 0;
        loop {
            let rest = &self.text.as_bytes()[self.start..];
            let found = rest[length..]
                .iter()
                .position(|byte| matches!(byte, b'\r' | b'\n'));
            length = found.map_or(rest.len(), |at| length + at);
            let line_end = match rest[length..] {
                [b'\r', b'\n', ..] => 2,
                [b'\r'] if self.is_at_end || self.is_malformed => 1,
                [] if self.is_at_end && length == 0 => return Ok(None),
                [] if self.is_at_end => 0,
                [] | [b'\r'] => {
                    self.fill()?;
                    continue;
                }
                _ => 1,
            };
            let start = self.start;
            self.start += length + line_end;
            self.number += 1;
            return Ok(Some(&self.text[start..self.start]));
        }
    }

    fn fill(&mut self) -> Result<(), Stop> {
        self.text.drain(..std::mem::take(&mut self.start));
        let line = self.number + 1;
        if self.is_malformed {
            return Err(Stop::Refused(format!(
                "line {line}, character {}: this is not {}; name the encoding, such as --encoding windows-1252 for \
                 Excel in Western Europe and America. If these are raw bytes, select hex(COLUMN) instead, and use --bytes hex",
                self.text.chars().count() + 1,
                self.decoder.encoding().name()
            )));
        }
        if self.text.len() > ROW_BYTES_MAX {
            return Err(Stop::Refused(format!(
                "line {line}: it is longer than {} MiB",
                ROW_BYTES_MAX >> 20
            )));
        }
        self.chunk.clear();
        let bytes = (&mut self.file)
            .take(CHUNK_BYTES)
            .read_to_end(&mut self.chunk)?;
        let needed = self
            .decoder
            .max_utf8_buffer_length_without_replacement(bytes);
        self.text.reserve(needed.unwrap_or_default());
        let (result, _) = self.decoder.decode_to_string_without_replacement(
            &self.chunk,
            &mut self.text,
            bytes == 0,
        );
        self.is_malformed = result != DecoderResult::InputEmpty;
        self.is_at_end = bytes == 0 && !self.is_malformed;
        Ok(())
    }
}
