//! The record that says to which checkpoint the rows on disk belong, and where they are.
//!
//! In postcard: the format, the [`Checkpoint`], and from format 2 on a [`Manifest`] and a checksum of all that.

use std::ops::Range;

use redb::{ReadTransaction, TableDefinition, WriteTransaction};
use serde::{Deserialize, Serialize};

use crate::lsm::{PartitionRecord, checksum};
use crate::tree::Tree;
use crate::{Fault, Position, StateDigest, decode, decode_first, encode};

/// The newest format of the file.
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

#[derive(Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) partitions: Vec<PartitionRecord>,
    /// The key from which rows are in the table of format 1, and their digest.
    pub(crate) legacy: Option<(Vec<u8>, [u8; 32])>,
}

impl Manifest {
    /// The pages of its runs, in order.
    pub(crate) fn pages(&self) -> Vec<Range<u64>> {
        let runs = self.partitions.iter().flat_map(|it| &it.runs);
        let mut pages: Vec<_> = runs.map(|run| run.pages.clone()).collect();
        pages.sort_by_key(|pages| pages.start);
        pages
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
        _ if format == 1 => Manifest {
            partitions: Vec::new(),
            legacy: Some((Vec::new(), checkpoint.digest)),
        },
        Some((covered, sum)) if checksum(covered) == *sum => decode(rest)?,
        _ => return Err(damaged()),
    };
    Ok(Record::Known(checkpoint, manifest))
}

/// Without a tree that has partitions, the record is of format 1.
pub(crate) fn write(
    transaction: &WriteTransaction,
    checkpoint: &Checkpoint,
    tree: Option<&Tree>,
) -> Result<(), Fault> {
    let bytes = match tree.filter(|tree| !tree.partitions.is_empty()) {
        None => encode(&(1_u32, checkpoint)),
        Some(tree) => {
            let legacy = tree.legacy.as_ref();
            let manifest = Manifest {
                partitions: tree.partitions.iter().map(|it| it.record()).collect(),
                legacy: legacy.map(|it| (it.start.to_vec(), it.digest.to_bytes())),
            };
            let mut bytes = encode(&(FORMAT, checkpoint, manifest));
            bytes.extend(checksum(&bytes));
            bytes
        }
    };
    let mut meta = transaction.open_table(META)?;
    meta.insert(CHECKPOINT, bytes.as_slice())?;
    Ok(())
}
