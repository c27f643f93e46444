//! Stores the state: an ordered map of rows in layers, the newest on top.
//!
//! ```text
//! writes   of the command that runs now       (dropped or merged when it ends)
//! active   since the last checkpoint          in memory, in versions: views read older ones
//! frozen   at the last checkpoint             being written to disk
//! base     redb, and what was used lately     the last durable checkpoint
//!          of it in memory
//! ```
//!
//! Every row, whether a plugin's or the machine's own (sessions, timers, catalogue), is in this
//! one map, so one transaction makes a checkpoint durable and one digest covers it.
//!
//! It must not know: plugins, sessions, the log. The module that owns a [`Table`] decides what its rows mean.

mod bytes;
mod changes;
mod database;
mod digest;
mod encoding;
mod flush;
mod gaps;
mod key;
mod layers;
mod retained;
mod row;
mod row_cache;
mod scan;
mod snapshot;
mod tracking;
pub(crate) mod usage;
mod versions;
mod write;

pub(crate) use changes::Changes;
pub(crate) use database::{Checkpoint, Store};
#[cfg(test)]
pub(crate) use database::{put_checkpoint, rows_for_writing};
pub(crate) use digest::StateDigest;
pub(crate) use encoding::{decode, decode_first, decode_with, encode, encode_with};
pub(crate) use flush::Beside;
pub use flush::{FlushJob, Flushed, Frozen};
pub(crate) use hostd_protocol::Revision;
pub(crate) use key::{Key, KeyHashes, Table, data_key, prefix_end, space_prefix};
pub(crate) use layers::{Base, Layers, Old, Writes, writes_bytes};
pub(crate) use retained::RetainedCheckpoints;
pub(crate) use row::{Row, Value};
pub use row_cache::set_row_cache_bytes;
pub(crate) use scan::{Span, Step};
pub(crate) use snapshot::read_rows;
pub use snapshot::{InstallError, SnapshotReader};
pub use tracking::{ReadIndex, ReadSet, WriteSet, WrittenKeys};
