//! Converts the rows of format 1 to runs, from the first key to the last. In that format they are one table of redb.

use redb::{ReadableTable as _, ReadableTableMetadata as _, TableDefinition, WriteTransaction};
use serde::{Deserialize, Serialize};

use super::Tree;
use crate::lsm::{PageWriter, Partition, RunWriter};
use crate::{Fault, Row, StateDigest};

const ROWS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("rows");

/// Rows of a snapshot whose installation was interrupted. They are no part of the state.
const INCOMING: TableDefinition<&[u8], &[u8]> = TableDefinition::new("incoming");

/// The rows that are still in the table. Their keys follow those of all runs.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Unconverted {
    /// Rows before this key are converted.
    start: Vec<u8>,
    /// Digest of the rows in the table.
    digest: [u8; 32],
}

impl Unconverted {
    /// All rows of a state with this digest.
    pub(super) fn all(digest: [u8; 32]) -> Self {
        Self {
            start: Vec::new(),
            digest,
        }
    }

    /// Deletes what the conversion does not need, to free its space. Returns the number of rows to convert.
    pub(crate) fn prepare(transaction: &WriteTransaction) -> Result<u64, Fault> {
        transaction.delete_table(INCOMING)?;
        Ok(transaction.open_table(ROWS)?.len()?)
    }
}

impl Tree {
    /// Moves about `bytes_max` of the first rows into a new last partition. Returns the remaining rows and their number, or
    /// `None` after the last row.
    pub(crate) fn convert(
        &mut self,
        transaction: &WriteTransaction,
        Unconverted { start, digest }: Unconverted,
        bytes_max: u64,
    ) -> Result<Option<(Unconverted, u64)>, Fault> {
        let damaged = |what| Fault::Corrupt(format!("the rows of format 1 {what}"));
        let mut digest = StateDigest::from_bytes(&digest);
        let mut table = transaction.open_table(ROWS)?;
        let mut out = PageWriter::new(transaction, &self.pages)?;
        let (mut run, mut next_key) = (RunWriter::new(&mut out), None);
        for item in table.iter()? {
            let (key, bytes) = item?;
            let key = key.value();
            // redb does not verify its pages, so here a wrong order is damage and must not reach an assertion.
            if *key < *start || !run.is_before(key) {
                return Err(damaged("are out of order"));
            }
            if run.bytes >= bytes_max {
                next_key = Some(key.to_vec());
                break;
            }
            let (row, hash) = Row::decode(key, bytes.value())?;
            digest.remove(&hash);
            run.push(key, Some((row.revision, &row.value)))?;
        }
        // Before the first step, the only partition has an empty range.
        self.partitions.pop_if(|empty| *empty.start == *start);
        let partition = Partition::of(start.into(), run.finish()?);
        self.partitions.push(partition);

        let Some(start) = next_key else {
            if digest != StateDigest::default() {
                return Err(damaged("do not add up to their digest"));
            }
            transaction.delete_table(table)?;
            return Ok(None);
        };
        table.retain_in(..&*start, |_, _| false)?;
        let digest = digest.to_bytes();
        Ok(Some((Unconverted { start, digest }, table.len()?)))
    }
}
