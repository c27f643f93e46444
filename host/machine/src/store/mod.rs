//! Stores the state: an ordered map of rows in layers, the newest on top.
//!
//! ```text
//! writes   of the command that runs now       (dropped or merged when it ends)
//! active   since the last checkpoint          in memory, in versions: views read older ones
//! frozen   at the last checkpoint             being written to disk
//! base     the last durable checkpoint        runs in redb (`lsm`), and caches
//! ```
//!
//! Every row, whether a plugin's or the machine's own (sessions, timers, catalogue), is in this
//! one map, so one transaction makes a checkpoint durable and one digest covers it.
//!
//! It must not know: plugins, sessions, the log. The module that owns a [`Table`] decides what its rows mean.

mod base;
mod bytes;
mod caches;
mod changed;
mod changes;
mod compact;
#[cfg(test)]
mod crashes;
mod database;
mod digest;
mod encoding;
mod flush;
mod footprint;
mod gaps;
mod install;
mod key;
mod layers;
mod legacy;
mod lsm;
mod maintenance;
mod open;
mod options;
mod range_cache;
mod record;
mod retained;
mod row;
mod row_cache;
mod scan;
mod shrink;
mod shrinker;
mod sizes;
mod snapshot;
#[cfg(test)]
mod test_disk;
#[cfg(test)]
mod tests;
mod tracking;
mod tree;
pub(crate) mod usage;
mod versions;
mod writes;

pub(crate) use base::Base;
pub use caches::{CacheMetrics, StoreMetrics, set_row_cache_bytes};
pub use changed::{ChangedCursor, ChangedRows, KeptChanges};
pub(crate) use changes::Changes;
pub(crate) use database::{BESIDE, Store};
pub(crate) use digest::StateDigest;
pub(crate) use encoding::{decode, decode_first, decode_with, encode, encode_with};
pub(crate) use flush::{Beside, Format};
pub use flush::{FlushJob, Flushed, Frozen};
pub(crate) use hostd_protocol::Revision;
pub(crate) use key::{Key, KeyHashes, Table, data_key, prefix_end, space_prefix};
pub(crate) use layers::{Layers, Old, writes_bytes};
pub use maintenance::Maintenance;
pub use options::{StateFile, StoreOptions};
pub(crate) use record::Checkpoint;
pub(crate) use row::{Row, Value};
pub(crate) use scan::{Scan, Span, Step};
pub use sizes::RangeCount;
pub(crate) use sizes::Sizes;
pub(crate) use snapshot::read_rows;
pub use snapshot::{InstallError, SnapshotReader};
#[cfg(test)]
pub(crate) use tests::overwrite;
pub use tracking::{ReadIndex, ReadSet, WriteSet, WrittenKeys};
pub(crate) use writes::{REUSED_WRITES_MAX, Writes};
