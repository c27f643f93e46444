//! Writes a checkpoint to disk, on another thread than the one that applies entries.

pub(crate) mod changed;
mod install;
pub(crate) mod snapshot;

use std::sync::Arc;

use hostd_protocol::TimeNs;
use redb::WriteTransaction;

use crate::cache::rows::{BATCH_CHANGES, NO_HASH, Summary};
use crate::database::{Writer, begin, free_replaced};
use crate::lsm::{PageWriter, Partition, Run, RunRow, RunWriter, row_bytes};
use crate::memtable::versions::Change;
use crate::row::digest::RowHash;
use crate::row::key::Sought;
use crate::tree::Tree;
use crate::{
    Base, Changes, Checkpoint, Fault, Key, Layers, Position, StateDigest, Store, catch_panic,
};
use changed::{ChangedRows, KeptChanges};

/// A checkpoint does overdue merges of up to so many times its own size: more than its rows cause in the long run.
const CATCH_UP_FACTOR: u64 = 8;

/// The frozen changes of one checkpoint, ready to be written. Run it anywhere, once, and give
/// the result to `Machine::flushed`.
pub struct FlushJob {
    store: Store,
    changes: Changes,
    position: Position,
    /// Writes what this node keeps beside the state.
    beside: Option<Beside>,
    /// Where the changed rows are kept, and the time of the checkpoint.
    pub keep: Option<(Arc<KeptChanges>, TimeNs)>,
}

/// Writes something else in the transaction of a checkpoint.
pub type Beside = Box<dyn FnOnce(&WriteTransaction) -> Result<(), Fault> + Send>;

/// A checkpoint that is on disk.
pub struct Flushed {
    /// Its position and digest.
    pub checkpoint: Checkpoint,
    /// Its rows.
    pub base: Arc<Base>,
}

/// Changes that are on disk now and no longer needed in memory. Dropping many of them takes a while, so another
/// thread can do it.
#[derive(Debug)]
pub struct Frozen(pub Option<Changes>);

impl std::fmt::Debug for FlushJob {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("FlushJob")
            .field("position", &self.position)
            .finish_non_exhaustive()
    }
}

impl FlushJob {
    /// Freezes the changes of `layers`, which are the state after the entry at `position`.
    pub fn new(
        store: &Store,
        layers: &mut Layers,
        position: Position,
        beside: Option<Beside>,
    ) -> Self {
        Self {
            store: store.clone(),
            changes: layers.freeze(),
            position,
            beside,
            keep: None,
        }
    }

    /// The digest that the state would have after [`Self::run`].
    pub fn digest(&self) -> Result<[u8; 32], Fault> {
        let (before, last) = self.store.retained.newest();
        let mut digest = StateDigest::from_bytes(&last.digest);
        for (key, change) in self.changes.all() {
            if let Some(row) = before.get(Sought::new(&key))? {
                digest.remove(&row.hash(&key));
            }
            if let Some(row) = change {
                digest.add(&row.hash(&key));
            }
        }
        Ok(digest.to_bytes())
    }

    /// Writes all changes, sorted, with the applied position and the digest, in one transaction,
    /// and returns when they are on disk.
    pub fn run(self) -> Result<Flushed, Fault> {
        let (store, bytes) = (self.store.clone(), self.changes.bytes());
        let mut writer = store.writer();
        catch_panic(|| {
            writer.make_space(bytes)?;
            let flushed = self.write(&mut writer)?;
            writer.catch_up(CATCH_UP_FACTOR * bytes)?;
            Ok(flushed)
        })?
    }

    #[hostd_planted::site("split-checkpoint", "flush-skips-deletes", "wrong-row")]
    fn write(self, writer: &mut Writer) -> Result<Flushed, Fault> {
        // The pages that the last checkpoint replaced take this one.
        if !writer.delete_unused()? {
            free_replaced(&writer.database)?;
        }
        let (before, last) = writer.retained.newest();
        let (mut tree, mut digest) = (writer.tree(), StateDigest::from_bytes(&last.digest));
        let changes = self.changes.all();
        let transaction = begin(&writer.database)?;
        let disk_bytes = tree.disk_bytes();
        let (runs, hashes) = add_runs(&transaction, &mut tree, &before, &changes, &mut digest)?;
        assert_eq!(
            hashes.len(),
            changes.len(),
            "each change must have its hash, or the row cache would get those of others"
        );
        writer
            .shrinker
            .note_checkpoint(tree.disk_bytes() - disk_bytes);
        if let Some(write) = self.beside {
            write(&transaction)?;
        }
        let checkpoint = Checkpoint::new(self.position, digest);
        writer.commit(transaction, &checkpoint, &tree)?;
        let base = before.followed_by(tree, &changes, &hashes);
        if let Some((kept, time)) = self.keep {
            kept.push(ChangedRows {
                first: last.position.map_or(0, |position| position.index + 1),
                position: self.position,
                time,
                digest: checkpoint.digest,
                runs,
            });
        }
        writer.retained.add(Arc::clone(&base), checkpoint);
        Ok(Flushed { checkpoint, base })
    }
}

/// Adds a run to each partition that has some of these sorted changes, and updates the digest. Returns the runs, and
/// the hash of each change.
#[hostd_planted::site("wrong-row")]
fn add_runs(
    transaction: &WriteTransaction,
    tree: &mut Tree,
    before: &Base,
    mut changes: &[(Key, Change)],
    digest: &mut StateDigest,
) -> Result<(Vec<Arc<Run>>, Vec<RowHash>), Fault> {
    let (mut runs, mut hashes) = (Vec::new(), Vec::with_capacity(changes.len()));
    if changes.is_empty() {
        return Ok((runs, hashes));
    }
    let mut out = PageWriter::new(transaction, &tree.pages)?;
    // The command that replaced a row has brought it into the cache.
    let batches = changes.chunks(BATCH_CHANGES);
    let mut cached = batches.flat_map(|batch| before.row_cache.summaries(batch));
    while let Some((first, _)) = changes.first() {
        let number = tree.part_of(first);
        let next = tree.partitions.get(number + 1);
        let count = changes.partition_point(|(key, _)| next.is_none_or(|next| *key < next.start));
        assert!(
            count > 0,
            "a key must lie before the start of the next partition"
        );
        let partition = &mut tree.partitions[number];
        let (mut run, mut live) = (RunWriter::new(&mut out), partition.live_bytes);
        for (key, change) in &changes[..count] {
            let hash = change.as_ref().map_or(NO_HASH, |row| row.hash(key));
            hashes.push(hash);
            let replaced = cached.next().flatten();
            match replaced.map_or_else(|| read_summary(partition, key), Ok)? {
                Some(old) => {
                    digest.remove(&old.hash);
                    live = live.saturating_sub(row_bytes(key, Some(old.value_bytes)));
                }
                None if change.is_none() => continue,
                None => {}
            }
            if let Some(row) = change {
                digest.add(&hash);
                live += row_bytes(key, Some(row.value.len()));
            }
            run.push(key, change.as_ref().map(|row| (row.revision, &*row.value)))?;
        }
        let run = run.finish()?;
        runs.extend(run.clone());
        *partition = partition.with(partition.runs.len(), run, live);
        changes = &changes[count..];
    }
    Ok((runs, hashes))
}

fn read_summary(partition: &Partition, key: &[u8]) -> Result<Option<Summary>, Fault> {
    let row = partition.get(key)?.map(RunRow::read).transpose()?;
    Ok(row.map(|row| Summary {
        hash: row.hash(key),
        value_bytes: row.value.len(),
    }))
}

impl Flushed {
    /// The log entry whose application made this checkpoint.
    pub fn position(&self) -> Position {
        self.checkpoint
            .position
            .expect("a flushed checkpoint has a position")
    }
}
