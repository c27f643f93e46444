//! Reading tables at one revision. An admin opens a *read snapshot* on one node, scans it, and closes it.
//!
//! Rows are in the value encoding and keys in the key encoding of `docs/reference/schema.md`.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::backup::{Point, Target};
use crate::{Limits, Revision, TimeNs};

/// A node closes a read snapshot for which no request has come in this time.
pub const IDLE_MAX: Duration = Duration::from_secs(15);

/// The most ranges of one scan.
pub const RANGES_MAX: usize = 1024;

/// No field of a key begins with this byte.
pub const AFTER_ALL: u8 = 0xff;

/// A request about a read snapshot. Only the identity that has opened one can use its number, and only on the same node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadRequest {
    /// Opens one.
    Open(Open),
    /// Reads the first batch of a scan.
    Scan(u64, Scan),
    /// Keeps it open.
    KeepAlive(u64),
    /// Closes it.
    Close(u64),
}

/// Which state to read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Open {
    /// `None` for a state with every write that was acknowledged before.
    pub at: Option<Target>,
    /// Whether rows have their secret fields.
    pub secrets: bool,
    /// Words for the audit log, such as `table export shop`.
    pub purpose: String,
}

/// The answer to a [`ReadRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadResponse {
    /// The number of the read snapshot, and what it has.
    Opened(u64, Contents),
    /// The moment is before this one, which is the oldest that the node has.
    OutOfReach(Point),
    /// Rows.
    Batch(Batch),
    /// It was kept open, or closed.
    Done,
}

/// What a read snapshot has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contents {
    /// The cluster's identity.
    pub cluster: String,
    /// The first revision that it lacks.
    pub until: Revision,
    /// The date of its state, in nanoseconds since the Unix epoch.
    pub date: TimeNs,
    /// What to add to a time of the cluster's clock for its date.
    pub time_correction_ns: i64,
    /// The running plugins, sorted by name.
    pub plugins: Vec<PluginTables>,
}

/// The tables of a plugin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PluginTables {
    /// The plugin.
    pub name: String,
    /// Its schema as JSON, with only name, version, tables and types.
    pub schema: String,
    /// The limits in force for it.
    pub limits: Limits,
    /// For each of its databases, the tables in the order of the schema.
    pub databases: Vec<Vec<TableState>>,
}

/// What a table has besides its rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableState {
    /// The last id that it has given out.
    pub sequence: Option<i64>,
    /// The number of its rows, if the node knows it.
    pub rows: Option<u64>,
}

/// Which rows to read, and what of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scan {
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// The table.
    pub table: String,
    /// 0 for the primary key, 1 for the first index. An index over a list gives a row once for each entry.
    pub order: u8,
    /// They are read one after another.
    #[serde(deserialize_with = "crate::call::arguments")]
    pub ranges: Vec<KeyRange>,
    /// Whether each range is read from its end.
    pub reverse: bool,
    /// Positions in the table's record; `None` for all fields.
    pub fields: Option<Vec<u16>>,
    /// Whether rows come with their primary keys.
    pub with_keys: bool,
    /// Whether rows come with their revisions.
    pub with_revisions: bool,
    /// The most rows of the batch. A node sends fewer if they are many or large.
    pub batch_rows: u32,
}

/// Keys of a table or an index, without the prefix that all of them have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyRange {
    /// The first key.
    #[serde(with = "serde_bytes")]
    pub start: Vec<u8>,
    /// The first key after them.
    #[serde(with = "serde_bytes")]
    pub end: Vec<u8>,
}

impl KeyRange {
    /// All keys with these leading fields, which may be all fields or none.
    pub fn prefix(fields: &[u8]) -> Self {
        Self {
            start: fields.into(),
            end: [fields, &[AFTER_ALL]].concat(),
        }
    }
}

/// Rows of a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The number of its rows.
    pub count: u32,
    /// The number of ranges that were read to their ends.
    pub finished: u32,
    /// What is left of the next range, if that was begun.
    pub rest: Option<KeyRange>,
    with_keys: bool,
    with_revisions: bool,
    /// Key, revision and value of each row. Keys and values follow their lengths. Numbers are little-endian.
    #[serde(with = "serde_bytes")]
    packed: Vec<u8>,
}

/// A row of a [`Batch`]. What the scan has not asked for has its default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PackedRow<'a> {
    /// Its primary key.
    pub key: &'a [u8],
    /// The command that has written it.
    pub revision: Revision,
    /// A record with the wanted fields.
    pub value: &'a [u8],
}

impl Batch {
    /// An empty batch of a scan.
    pub fn of(scan: &Scan) -> Self {
        Self {
            with_keys: scan.with_keys,
            with_revisions: scan.with_revisions,
            ..Self::default()
        }
    }

    /// Adds a row, whose value `write` appends. After an error the batch is useless.
    #[inline]
    pub fn push<E>(
        &mut self,
        key: &[u8],
        revision: Revision,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        let out = &mut self.packed;
        if self.with_keys {
            out.extend_from_slice(&(key.len() as u32).to_le_bytes());
            out.extend_from_slice(key);
        }
        if self.with_revisions {
            out.extend_from_slice(&revision.index.to_le_bytes());
            out.extend_from_slice(&revision.position.to_le_bytes());
        }
        out.extend_from_slice(&[0; 4]);
        let start = out.len();
        write(out)?;
        let length = (out.len() - start) as u32;
        out[start - 4..start].copy_from_slice(&length.to_le_bytes());
        self.count += 1;
        Ok(())
    }

    /// Its packed rows. Each ends with its value.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.packed
    }

    /// Its rows.
    pub fn rows(&self) -> impl Iterator<Item = PackedRow<'_>> {
        let mut offset = 0;
        std::iter::from_fn(move || self.next_row(&mut offset))
    }

    /// The row at an offset in [`Self::bytes`], which then moves behind it.
    #[inline]
    pub fn next_row(&self, offset: &mut usize) -> Option<PackedRow<'_>> {
        let (mut rest, mut row) = (self.packed.get(*offset..)?, PackedRow::default());
        if self.with_keys {
            row.key = take_bytes(&mut rest)?;
        }
        if self.with_revisions {
            row.revision.index = u64::from_le_bytes(take(&mut rest)?);
            row.revision.position = u32::from_le_bytes(take(&mut rest)?);
        }
        row.value = take_bytes(&mut rest)?;
        *offset = self.packed.len() - rest.len();
        Some(row)
    }
}

#[inline]
fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

#[inline]
fn take_bytes<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::from_le_bytes(take(bytes)?);
    bytes.split_off(..length as usize)
}
