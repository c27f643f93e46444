//! The rows on disk, as a log-structured merge tree that is partitioned by key.
//!
//! ```text
//! partition   a range of keys, with a few runs. Of those that have a key, the newest decides
//! run         sorted rows and tombstones that never change: blocks, then an index with a Bloom filter
//! block       some kilobytes of rows, compressed to about one page
//! page        a value of redb's table `pages`, under a number that is higher than all before
//! ```
//!
//! A checkpoint adds one run to each partition that it changes. Runs are merged one partition at a time, so no step grows
//! with the state. The checkpoint's record has the checksum of each index, and an index those of its blocks. So a read, also
//! one that finds nothing, depends only on verified bytes, whatever redb returns.

mod block;
mod excerpt;
mod filter;
mod merged;
mod pages;
mod partition;
mod run;

pub(crate) use block::row_bytes;
pub(crate) use excerpt::Excerpt;
pub(crate) use merged::KeyRange;
pub(crate) use pages::{Caching, DISK_PAGE_BYTES, PAGES, PageWriter, Pages, checksum};
pub(crate) use partition::{Partition, PartitionRecord, PartitionRows, partition_bytes, visit_run};

pub(crate) use run::{Run, RunRow, RunWriter};
