//! The rows that each checkpoint has changed, kept for the archive.
//!
//! They are the runs that the checkpoint has written, so keeping them costs no copy. A restart forgets them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use hostd_protocol::{TimeNs, codec, entry::CheckpointDigest};
use parking_lot::Mutex;
use serde_bytes::Bytes;

use crate::lsm::{DISK_PAGE_BYTES, Run, visit_run};
use crate::{Fault, Position, Revision};

/// Agreed digests that are remembered beyond those of the kept rows.
const AGREED_MIN: usize = 256;

/// The changed rows of one checkpoint, sorted by key.
pub struct ChangedRows {
    /// Index of the first entry after the checkpoint before.
    pub first: u64,
    /// The checkpoint's entry.
    pub position: Position,
    /// The cluster's time there.
    pub time: TimeNs,
    /// Digest of the whole state there.
    pub digest: [u8; 32],
    pub(crate) runs: Vec<Arc<Run>>,
}

/// How far [`ChangedRows`] were encoded.
#[derive(Default)]
pub struct ChangedCursor {
    run: usize,
    key: Vec<u8>,
}

/// The length of the prefix that a key shares with the one before, the rest of the key, and the row unless it was removed.
type Encoded<'a> = (usize, &'a Bytes, Option<(Revision, &'a Bytes)>);

impl ChangedRows {
    fn kept_bytes(&self) -> u64 {
        let pages = self.runs.iter().map(|run| &run.record.pages);
        DISK_PAGE_BYTES * pages.map(|it| it.end - it.start).sum::<u64>()
    }

    /// Appends the next rows to `out` until it has `bytes`, at least one. Returns whether they were the last.
    #[hostd_planted::site("archive-drops-tombstones")]
    pub fn encode(
        &self,
        at: &mut ChangedCursor,
        out: &mut Vec<u8>,
        bytes: usize,
    ) -> Result<bool, Fault> {
        let mut last = Vec::new();
        let mut add = |key: &[u8], row: Option<(Revision, &[u8])>| {
            if out.len() >= bytes && !last.is_empty() {
                return false;
            }
            let shared = last.iter().zip(key).take_while(|(a, b)| a == b).count();
            let row = row.map(|(revision, value)| (revision, Bytes::new(value)));
            let encoded: Encoded<'_> = (shared, Bytes::new(&key[shared..]), row);
            *out = codec::append(&encoded, std::mem::take(out));
            key.clone_into(&mut last);
            true
        };
        while let Some(run) = self.runs.get(at.run) {
            if let Some(key) = visit_run(run, &at.key, &mut add)? {
                at.key = key;
                return Ok(false);
            }
            at.run += 1;
        }
        Ok(true)
    }

    /// Visits the rows of one call of [`Self::encode`].
    pub fn decode(
        mut bytes: &[u8],
        mut visit: impl FnMut(&[u8], Option<(Revision, &[u8])>),
    ) -> Result<(), Fault> {
        let mut key = Vec::new();
        while !bytes.is_empty() {
            let next = postcard::take_from_bytes::<Encoded<'_>>(bytes).ok();
            let ((shared, suffix, row), rest) = next
                .filter(|((shared, suffix, _), _)| {
                    key.get(*shared..).is_some_and(|old| *old < suffix[..])
                })
                .ok_or_else(|| Fault::Corrupt("changed rows are malformed".into()))?;
            key.truncate(shared);
            key.extend_from_slice(suffix);
            visit(&key, row.map(|(revision, value)| (revision, &value[..])));
            bytes = rest;
        }
        Ok(())
    }
}

/// The changed rows of the last checkpoints.
#[derive(Default)]
pub struct KeptChanges {
    /// With their sizes, the oldest first.
    rows: Mutex<VecDeque<(Arc<ChangedRows>, u64)>>,
    /// The digests on which a majority has agreed, by log index.
    agreed: Mutex<BTreeMap<u64, [u8; 32]>>,
}

impl KeptChanges {
    /// Notes the digest that a majority had at a checkpoint.
    pub fn agree(&self, checkpoint: CheckpointDigest) {
        let count_max = self.rows.lock().len() + AGREED_MIN;
        let mut agreed = self.agreed.lock();
        agreed.insert(checkpoint.index, checkpoint.digest);
        while agreed.len() > count_max {
            agreed.pop_first();
        }
    }

    /// The digest that a majority had at a recent checkpoint, if that is known.
    pub fn agreed(&self, index: u64) -> Option<[u8; 32]> {
        self.agreed.lock().get(&index).copied()
    }

    pub(crate) fn push(&self, rows: ChangedRows) {
        let bytes = rows.kept_bytes();
        self.rows.lock().push_back((Arc::new(rows), bytes));
    }

    /// The oldest.
    pub fn first(&self) -> Option<Arc<ChangedRows>> {
        self.rows.lock().front().map(|(rows, _)| Arc::clone(rows))
    }

    /// The space that they keep from being reused, at most.
    pub fn bytes(&self) -> u64 {
        self.rows.lock().iter().map(|(_, bytes)| bytes).sum()
    }

    /// Releases those of checkpoints before the entry at `index`.
    pub fn release_before(&self, index: u64) {
        let mut kept = self.rows.lock();
        while kept
            .pop_front_if(|it| it.0.position.index < index)
            .is_some()
        {}
    }
}
