//! Snapshots: writes a durable checkpoint as a sequence of chunks, and reads it back.
//!
//! Chunks are postcard-encoded [`Chunk`]s: one head, the rows in key order, one end with the
//! digest. Neither side ever holds more than one chunk.

use std::sync::Arc;

use hostd_protocol::codec;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use thiserror::Error;

use crate::{Base, Fault, Position, Row, StateDigest, decode_first, encode};

/// Size from which a chunk is handed over.
const CHUNK_BYTES: usize = 256 << 10;

/// Version of the sequence of chunks.
const FORMAT: u32 = 1;

/// A row's key and its stored form.
type Pair = (ByteBuf, ByteBuf);

#[derive(Serialize, Deserialize)]
enum Chunk {
    Head {
        format: u32,
        position: Position,
    },
    /// Keys with rows as they are stored.
    Rows(Vec<Pair>),
    End {
        rows: u64,
        digest: [u8; 32],
    },
}

/// Why a snapshot was not installed. The state is as it was before.
#[derive(Debug, Error)]
pub enum InstallError {
    /// The snapshot's bytes could not be read.
    #[error("reading the snapshot: {0}")]
    Read(#[from] std::io::Error),
    /// The snapshot is not what its sender had: truncated, altered, or of another format.
    #[error("the snapshot is damaged: {0}")]
    Damaged(String),
    /// This node's own failure.
    #[error(transparent)]
    Fault(#[from] Fault),
}

/// The chunks of the last durable checkpoint, in order. Later checkpoints can be written at the same time. Each item is
/// one chunk's bytes. A clone goes on from the same chunk.
#[derive(Clone)]
pub struct SnapshotReader {
    position: Position,
    digest: [u8; 32],
    rows: Arc<Base>,
    next_key: Vec<u8>,
    sent_rows: u64,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Head,
    Rows,
    Done,
}

impl SnapshotReader {
    /// Reads the rows of the checkpoint at `position`, which has this digest.
    pub fn new(rows: Arc<Base>, position: Position, digest: [u8; 32]) -> Self {
        Self {
            position,
            digest,
            rows,
            next_key: Vec::new(),
            sent_rows: 0,
            stage: Stage::Head,
        }
    }

    /// The entry whose application made the checkpoint.
    pub fn position(&self) -> Position {
        self.position
    }

    /// Digest of the state.
    pub fn digest(&self) -> [u8; 32] {
        self.digest
    }

    #[hostd_planted::site("forget-sessions", "forget-timers")]
    fn rows(&mut self) -> Result<Chunk, Fault> {
        let mut pairs = Vec::new();
        let mut bytes = 0;
        let mut rows = self.rows.rows(&self.next_key, None);
        while bytes < CHUNK_BYTES {
            let Some(item) = rows.next() else { break };
            let (key, row) = item?;
            let stored = row.encode(&key).0;
            bytes += key.len() + stored.len();
            pairs.push((ByteBuf::from(key.to_vec()), stored.into()));
        }
        if let Some((last, _)) = pairs.last() {
            self.next_key = [last.as_slice(), &[0]].concat();
        }
        self.sent_rows += pairs.len() as u64;
        if pairs.is_empty() {
            self.stage = Stage::Done;
            return Ok(Chunk::End {
                rows: self.sent_rows,
                digest: self.digest,
            });
        }
        Ok(Chunk::Rows(pairs))
    }
}

impl Iterator for SnapshotReader {
    type Item = Result<Vec<u8>, Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        let chunk = match self.stage {
            Stage::Head => {
                self.stage = Stage::Rows;
                Ok(Chunk::Head {
                    format: FORMAT,
                    position: self.position,
                })
            }
            Stage::Rows => self.rows(),
            Stage::Done => return None,
        };
        if chunk.is_err() {
            self.stage = Stage::Done;
        }
        Some(chunk.map(|chunk| encode(&chunk)))
    }
}

/// What the chunks of a snapshot add up to.
pub struct Summed {
    /// Number of rows.
    pub rows: u64,
    /// Digest of all rows.
    pub digest: StateDigest,
}

/// Hands every row of a snapshot over with its hash, in order, and makes sure that the chunks are exactly the one
/// whole snapshot of `expected`.
#[hostd_planted::site("forget-sessions", "forget-timers")]
pub fn read_rows(
    expected: Position,
    mut chunks: impl Iterator<Item = std::io::Result<Vec<u8>>>,
    mut take: impl FnMut(&[u8], Row, &[u8; 32]) -> Result<(), Fault>,
) -> Result<Summed, InstallError> {
    let damaged = |what: &str| InstallError::Damaged(what.to_owned());
    let mut next = || -> Result<Chunk, InstallError> {
        let bytes = chunks.next().ok_or_else(|| damaged("it ends early"))??;
        // Each row takes more memory than its shortest encoding, so their number is checked first.
        if matches!(decode_first(&bytes), Ok(((1_u32, CHUNK_BYTES..), _))) {
            return Err(damaged("a chunk has too many rows"));
        }
        codec::decode(&bytes).map_err(|error| InstallError::Damaged(error.to_string()))
    };
    let Chunk::Head { format, position } = next()? else {
        return Err(damaged("it does not start with a head"));
    };
    if format != FORMAT {
        return Err(InstallError::Damaged(format!(
            "format {format}; this hostd reads {FORMAT}"
        )));
    }
    if position != expected {
        return Err(InstallError::Damaged(format!(
            "it was announced as {expected:?} and is {position:?}"
        )));
    }
    let mut summed = Summed {
        rows: 0,
        digest: StateDigest::default(),
    };
    let mut last: Option<ByteBuf> = None;
    loop {
        match next()? {
            Chunk::Head { .. } => return Err(damaged("it has two heads")),
            Chunk::Rows(pairs) => {
                for (key, row) in pairs {
                    // A key that comes twice would count twice in the digest and be there once.
                    if last.as_ref().is_some_and(|last| *last >= key) {
                        return Err(damaged("its rows are out of order"));
                    }
                    let (row, hash) = Row::decode(&key, &row).map_err(|fault| match fault {
                        Fault::Corrupt(what) => InstallError::Damaged(what),
                        other => InstallError::Damaged(other.to_string()),
                    })?;
                    summed.digest.add(&hash);
                    take(&key, row, &hash)?;
                    summed.rows += 1;
                    last = Some(key);
                }
            }
            Chunk::End { rows, digest } => {
                if rows != summed.rows || digest != summed.digest.to_bytes() {
                    return Err(damaged("its rows do not add up to its digest"));
                }
                break;
            }
        }
    }
    match chunks.next().transpose()? {
        None => Ok(summed),
        Some(_) => Err(damaged("it goes on after its end")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_with_countless_rows_is_refused_before_it_is_decoded() {
        let chunk = codec::encode(&Chunk::Rows(vec![Pair::default(); CHUNK_BYTES]));
        let position = Position { term: 1, index: 1 };
        let read = read_rows(position, [Ok(chunk)].into_iter(), |_, _, _| Ok(()));
        assert!(matches!(read, Err(InstallError::Damaged(why)) if why.contains("too many rows")));
    }
}
