//! Writes frames to a stream. All frames that are ready are sent with one write.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use hostd_protocol::codec::encode_frame;
use quinn::{SendStream, WriteError};
use serde::Serialize;

/// A buffer that has grown beyond this is freed when it is empty.
const KEEP_BYTES: usize = 1 << 20;

/// Written bytes are removed from the buffer once there are this many, even if the buffer is never empty.
const RECLAIM_BYTES: usize = 64 << 10;

/// Collects frames and writes them together.
#[derive(Debug, Default)]
pub struct FrameWriter {
    buffer: Vec<u8>,
    /// Bytes of `buffer` that are written.
    written: usize,
}

impl FrameWriter {
    /// An empty writer.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a frame that holds `value`.
    pub fn push<T: Serialize>(&mut self, value: &T) {
        self.reclaim();
        encode_frame(value, &mut self.buffer);
    }

    /// Removes the last `bytes`, which were just added.
    pub fn retract(&mut self, bytes: usize) {
        let kept = self.buffer.len().saturating_sub(bytes).max(self.written);
        self.buffer.truncate(kept);
    }

    /// Bytes that are not written yet.
    pub fn pending_bytes(&self) -> usize {
        self.buffer.len() - self.written
    }

    /// Adds frames that were encoded elsewhere. `encoded` is empty afterwards, with a buffer that can be used again.
    pub fn take(&mut self, encoded: &mut Vec<u8>) {
        if self.pending_bytes() == 0 {
            self.buffer.clear();
            self.written = 0;
            std::mem::swap(&mut self.buffer, encoded);
        } else {
            self.reclaim();
            self.buffer.append(encoded);
        }
    }

    /// Removes written bytes, if there are at least as many of them as others. So moving the others stays cheap.
    fn reclaim(&mut self) {
        if self.written >= RECLAIM_BYTES.max(self.pending_bytes()) {
            self.buffer.drain(..self.written);
            self.written = 0;
        }
    }

    /// Writes until the stream accepts no more. Ready with the number of written bytes when none are left; otherwise
    /// pending, see [`pending_bytes`](Self::pending_bytes).
    pub fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut SendStream,
    ) -> Poll<Result<usize, WriteError>> {
        let mut taken = 0;
        while self.written < self.buffer.len() {
            let count =
                ready!(Pin::new(&mut *stream).poll_write(context, &self.buffer[self.written..]))?;
            self.written += count;
            taken += count;
        }
        self.written = 0;
        if self.buffer.capacity() > KEEP_BYTES {
            self.buffer = Vec::new();
        } else {
            self.buffer.clear();
        }
        Poll::Ready(Ok(taken))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_frame_can_be_removed() {
        let mut writer = FrameWriter::new();
        writer.push(&7u8);
        let before = writer.buffer.clone();
        writer.push(&vec![7u8; 100]);
        writer.retract(writer.pending_bytes() - before.len());
        assert_eq!(writer.buffer, before);
    }

    #[test]
    fn the_buffer_does_not_grow_although_it_is_never_empty() {
        let mut writer = FrameWriter::new();
        for _ in 0..1_000 {
            writer.push(&vec![7u8; 100_000]);
            // Never all of it.
            writer.written = writer.buffer.len() - 10;
        }
        assert!(writer.buffer.len() < 500_000, "{}", writer.buffer.len());
        assert_eq!(writer.pending_bytes(), 10);
    }
}
