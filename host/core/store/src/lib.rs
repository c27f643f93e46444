//! hostd's storage engine: an ordered map of rows in layers, the newest on top.
//!
//! ```text
//! writes   of the command that runs now       (dropped or merged when it ends)
//! active   since the last checkpoint          a memtable, in versions: views read older ones
//! frozen   at the last checkpoint             a memtable that is being written to disk
//! base     the last durable checkpoint        an LSM tree in one redb file, and caches
//! ```
//!
//! Every row, whether a plugin's or the machine's own (sessions, timers, catalogue), is in this one map, so one
//! transaction makes a checkpoint durable and one digest covers it.
//!
//! It must not know: plugins, schemas, WebAssembly, consensus, clocks, threads. [`Table`] only assigns the first byte of each
//! key: the machine decides what the rows mean. Work that may run on another thread ([`FlushJob`], [`Maintenance`]) is handed
//! out as values.
//!
//! Each module uses only those of the lines above it:
//!
//! | modules | what they are |
//! |---|---|
//! | `fault`, `panics`, `position`, `memory` | what stops a node; a place in the log; the budget of the caches |
//! | `row` | keys, values, and the digest of all rows |
//! | `memtable` | rows in memory, and the write set of a command |
//! | `lsm` | partitions, runs, blocks and pages |
//! | `tree` | the rows of one commit; its private `format1` converts those of the older format |
//! | `cache` | recently used rows and ranges |
//! | `layers` | reads, writes and scans through all layers |
//! | `database` | the file, its one writer, and the checkpoints that are retained |
//! | `checkpoint`, `compaction` | flushes and snapshots; merges, shrinking and scrubbing |
//!
//! # Assertions
//!
//! What comes from the disk or from a snapshot is validated, and is [`Fault::Corrupt`] or [`InstallError::Damaged`] if it is
//! wrong. What the store is about to write is asserted, also in release builds: keys rise within a run, a merge preserves the
//! size and the checksum of the rows, and the ranges of partitions join. A failed assertion panics before the commit. Since the
//! panic is not redb's, [`catch_panic`] and the node's panic hook report a bug in hostd, and no damage.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod cache;
mod checkpoint;
mod compaction;
mod database;
mod fault;
mod layers;
mod lsm;
mod memory;
mod memtable;
mod panics;
mod position;
mod row;
#[cfg(test)]
mod tests;
mod tree;

pub use checkpoint::changed::{ChangedCursor, ChangedRows, KeptChanges};
pub use checkpoint::snapshot::{InstallError, SnapshotReader, Summed, read_rows};
pub use checkpoint::{Beside, FlushJob, Flushed, Frozen};
pub use compaction::Maintenance;
pub use database::erasure::{ErasureProgress, StoreErasure};
pub use database::options::{StateFile, StoreOptions};
pub use database::record::Checkpoint;
pub use database::retained::RetainedCheckpoints;
pub use database::{BESIDE, Store};
pub use fault::{Fault, OpenError};
pub use hostd_protocol::Revision;
pub use layers::base::Base;
pub use layers::scan::{Scan, Span, Step};
pub use layers::sizes::{RangeCount, Sizes};
pub use layers::tracking::{ReadIndex, ReadSet, WriteSet, WrittenKeys};
pub use layers::{Layers, Old, writes_bytes};
pub use memory::{CacheMetrics, StoreMetrics, set_row_cache_bytes};
pub use memtable::Changes;
pub use memtable::writes::{Iter, REUSED_WRITES_MAX, Writes};
pub use panics::{catch_panic, is_panic_of_redb};
pub use position::Position;
pub use row::bytes::SmallBytes;
pub use row::digest::StateDigest;
pub use row::encoding::{decode, decode_first, decode_with, encode, encode_with};
pub use row::key::{Key, KeyHashes, Table, data_key, prefix_end, space_prefix};
pub use row::{Row, Value};
