//! A stream in both directions, with a buffer for each: one value in each frame.

use std::future::poll_fn;
use std::task::{Context, Poll, ready};

use hostd_protocol::codec::decode;
use quinn::{Connection, ReadError, RecvStream, SendStream, WriteError};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Ended, FrameReader, FrameWriter, Next};

/// Both halves of a stream. They are public because most users write and read at the same time.
#[derive(Debug)]
pub struct FrameStream {
    /// The sending half.
    pub send: SendStream,
    /// Frames that are not sent yet.
    pub writer: FrameWriter,
    /// The receiving half.
    pub recv: RecvStream,
    /// Bytes that have arrived.
    pub reader: FrameReader,
}

impl FrameStream {
    /// Takes over a stream. It accepts payloads up to `limit` bytes.
    pub fn new((send, recv): (SendStream, RecvStream), limit: usize) -> Self {
        Self {
            send,
            writer: FrameWriter::new(),
            recv,
            reader: FrameReader::new(limit),
        }
    }

    /// Opens a stream. The other side learns of it with the first frame.
    pub async fn open(connection: &Connection, limit: usize) -> Result<Self, Ended> {
        let halves = connection.open_bi().await;
        Ok(Self::new(
            halves.map_err(|error| Ended::new(&error))?,
            limit,
        ))
    }

    /// Sends a value, and what was added to the writer before.
    pub async fn write<T: Serialize>(&mut self, value: &T) -> Result<(), Ended> {
        self.writer.push(value);
        poll_fn(|context| self.poll_write(context)).await
    }

    /// Receives a value.
    pub async fn read<T: DeserializeOwned>(&mut self) -> Result<T, Ended> {
        poll_fn(|context| self.poll_read(context)).await
    }

    /// Sends what was added to the writer, as far as the other side takes it. Ready when nothing is left.
    pub fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Ended>> {
        let written = ready!(self.writer.poll_write(context, &mut self.send));
        Poll::Ready(match written {
            Ok(_) => Ok(()),
            Err(WriteError::ConnectionLost(error)) => Err(Ended::new(&error)),
            Err(error) => Err(Ended::Lost(error.to_string())),
        })
    }

    /// Receives a value as soon as it has arrived in full.
    pub fn poll_read<T: DeserializeOwned>(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<T, Ended>> {
        let lost = |reason| Poll::Ready(Err(Ended::Lost(reason)));
        loop {
            match self.reader.next() {
                Next::Frame(payload) => {
                    let value = decode(payload);
                    return Poll::Ready(value.map_err(|error| Ended::Lost(error.to_string())));
                }
                Next::Oversized { length, .. } => {
                    return lost(format!("a frame of {length} bytes"));
                }
                Next::Partial => {}
            }
            match ready!(self.reader.poll_fill(context, &mut self.recv)) {
                Ok(0) => return lost("the other side has ended the stream".to_owned()),
                Ok(_) => {}
                Err(ReadError::ConnectionLost(error)) => {
                    return Poll::Ready(Err(Ended::new(&error)));
                }
                Err(error) => return lost(error.to_string()),
            }
        }
    }
}
