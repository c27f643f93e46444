//! The record that says to which checkpoint the rows on disk belong, and where they are.
//!
//! In postcard: the format, the [`Checkpoint`], a [`Manifest`] and a checksum of all that. Format 1 lacks the last two.

use redb::{ReadTransaction, ReadableTable as _, TableDefinition, WriteTransaction};
use serde::{Deserialize, Serialize};

use crate::lsm::checksum;
use crate::tree::Manifest;
use crate::{Fault, Position, StateDigest, decode, decode_first, encode};

/// The format that is written.
pub(crate) const FORMAT: u32 = 2;

const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");
const CHECKPOINT: &str = "checkpoint";

/// Identifies the rows of a checkpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The log entry whose application made it; `None` before the first.
    pub position: Option<Position>,
    /// Digest of all rows.
    pub digest: [u8; 32],
}

impl Checkpoint {
    pub(crate) fn new(position: Position, digest: StateDigest) -> Self {
        Self {
            position: Some(position),
            digest: digest.to_bytes(),
        }
    }
}

pub(crate) enum Record {
    /// The database is new.
    Missing,
    Known(Checkpoint, Manifest),
    Newer {
        format: u32,
    },
}

pub(crate) fn read(transaction: &ReadTransaction) -> Result<Record, Fault> {
    let meta = match transaction.open_table(META) {
        Err(redb::TableError::TableDoesNotExist(_)) => return Ok(Record::Missing),
        other => other?,
    };
    let damaged = || Fault::Corrupt("the checkpoint's record fails its checksum".into());
    let bytes = meta.get(CHECKPOINT)?.ok_or_else(damaged)?;
    let (format, rest) = decode_first::<u32>(bytes.value())?;
    if format > FORMAT {
        return Ok(Record::Newer { format });
    }
    let (checkpoint, rest) = decode_first::<Checkpoint>(rest)?;
    let manifest = match bytes.value().split_last_chunk() {
        _ if format == 1 => Manifest::of_format_1(checkpoint.digest),
        Some((covered, sum)) if checksum(covered) == *sum => decode(rest)?,
        _ => return Err(damaged()),
    };
    Ok(Record::Known(checkpoint, manifest))
}

pub(crate) fn write(
    transaction: &WriteTransaction,
    checkpoint: &Checkpoint,
    manifest: &Manifest,
) -> Result<(), Fault> {
    let mut bytes = encode(&(FORMAT, checkpoint, manifest));
    bytes.extend(checksum(&bytes));
    let mut meta = transaction.open_table(META)?;
    meta.insert(CHECKPOINT, bytes.as_slice())?;
    Ok(())
}
