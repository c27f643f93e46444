//! Takes a snapshot for people: makes a checkpoint and writes it to a file in the background.
//!
//! A node without a majority takes its last checkpoint instead, with everything applied that it has applied since.

use std::{
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures_util::future::BoxFuture;
use hostd_archive::Recipients;
use hostd_machine::{Fault, Machine, SnapshotReader};
use hostd_protocol::{
    Failure, FailureCode, NO_SUCH_SNAPSHOT, SnapshotInfo, cause::FailureCause,
    cluster_version::VERSION_ENCRYPTED_SNAPSHOTS,
};
use hostd_replica::{
    Replica,
    inspect::{Inspector, Meter, SpoolFile, stopped},
    open_database, quarantined,
};
use parking_lot::Mutex;
use tokio::{
    sync::OwnedMutexGuard,
    time::{Duration, Instant},
};

use super::{
    directory::SnapshotDirectory, error::SnapshotError, restore::STATE_GROWTH_BYTES,
    survivor::apply_rest,
};
use crate::history::{History, HistoryError, Replays};

/// Takes and keeps the snapshots of a running node, one at a time. Clones share their turn.
#[derive(Clone)]
pub struct Snapshots {
    replica: Inspector,
    replays: Replays,
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Bytes of the state that were read for the newest one.
    read: Meter,
    /// Whether this process has written an encrypted one. Older files may be in clear text, or for other keys.
    has_encrypted: Arc<AtomicBool>,
}

impl Snapshots {
    /// A node must have only one.
    pub fn new(replica: &Replica, replays: &Replays) -> Self {
        Self {
            replica: Inspector(replica.clone()),
            replays: replays.clone(),
            turn: Arc::default(),
            read: Meter::default(),
            has_encrypted: Arc::default(),
        }
    }

    /// Takes a snapshot of everything that is acknowledged now, and keeps its file here. The cluster
    /// goes on meanwhile.
    ///
    /// # Errors
    /// `overloaded` while one is being taken here, `invalid_argument` when nothing has changed since
    /// the newest.
    #[inline(never)]
    pub fn take_snapshot(&self, deadline: Instant) -> BoxFuture<'_, Result<SnapshotInfo, Failure>> {
        Box::pin(async move {
            let turn = self.prepare_snapshot(deadline).await?;
            self.keep_durable(turn).await
        })
    }

    /// As [`Self::take_snapshot`] or [`Self::take_snapshot_alone`], but it may take any time.
    ///
    /// # Errors
    /// Also `timeout`, when it has made no progress for `stall`.
    #[inline(never)]
    pub fn take_snapshot_unless_stalled(
        &self,
        alone: bool,
        stall: Duration,
    ) -> BoxFuture<'_, Result<SnapshotInfo, Failure>> {
        Box::pin(async move {
            let write = if alone {
                self.take_snapshot_alone()
            } else {
                let turn = self.prepare_snapshot(Instant::now() + stall).await?;
                Box::pin(self.keep_durable(turn))
            };
            self.read
                .unless_stalled(stall, write)
                .await
                .ok_or_else(|| {
                    let message = format!(
                        "the snapshot has made no progress for {stall:?}; look at the node's disk"
                    );
                    Failure::new(FailureCode::Timeout, message)
                })?
        })
    }

    /// Bytes of the state that were read for the newest snapshot.
    pub fn snapshot_progress(&self) -> u64 {
        self.read.get()
    }

    /// Brings everything that is acknowledged now into a durable checkpoint.
    async fn prepare_snapshot(&self, deadline: Instant) -> Result<OwnedMutexGuard<()>, Failure> {
        let turn = self.one_snapshot()?;
        self.replica.check_space()?;
        let newest = self.newest_index();
        self.replica.read_barrier(deadline).await?;
        if newest.is_some_and(|newest| self.replica.is_unchanged_since(newest)) {
            return Err(nothing_new());
        }
        let index = self.replica.checkpoint(deadline).await?;
        self.replica.wait_durable(index, deadline).await?;
        Ok(turn)
    }

    /// Counts a chunk as progress. Fails once the replica stops.
    fn count_chunk(&self, chunk: Result<Vec<u8>, Fault>) -> io::Result<Vec<u8>> {
        if self.replica.is_stopping() {
            return Err(io::Error::other("the node is stopping"));
        }
        let chunk = chunk.map_err(io::Error::other)?;
        self.read.add(chunk.len() as u64);
        Ok(chunk)
    }

    /// Only one snapshot is taken at a time, and none if this node's state is wrong. The thread that writes the file must
    /// own the guard, because it outlives a request that is given up.
    fn one_snapshot(&self) -> Result<OwnedMutexGuard<()>, Failure> {
        let one = Arc::clone(&self.turn)
            .try_lock_owned()
            .map_err(|_| FailureCause::SnapshotInProgress)?;
        if self.replica.quarantined() {
            return Err(quarantined());
        }
        self.read.reset();
        Ok(one)
    }

    async fn keep_durable(&self, turn: OwnedMutexGuard<()>) -> Result<SnapshotInfo, Failure> {
        let Some(reader) = self.replica.durable_state().await? else {
            return Err(Failure::new(
                FailureCode::InvalidArgument,
                "this node has no checkpoint on disk yet",
            ));
        };
        let this = self.clone();
        let add = move || {
            let _turn = turn;
            this.add(reader, |chunk| {
                // The rest of the disk is for the clients' writes.
                if this.replica.check_space().is_err() {
                    return Err(io::ErrorKind::StorageFull.into());
                }
                this.count_chunk(chunk)
            })
        };
        let added = self.replica.config().mode.beside(add).await;
        let added = added.ok_or_else(|| stopped().failure)?;
        let info = added.map_err(|error| failed(&error))?;
        tracing::info!(id = info.id, bytes = info.size_bytes, "snapshot taken");
        Ok(info)
    }

    /// Keeps a snapshot of everything that this node has applied, without asking the others. It lacks
    /// what only they have, though that may have been acknowledged.
    ///
    /// # Errors
    /// As [`Self::take_snapshot`].
    #[inline(never)]
    pub fn take_snapshot_alone(&self) -> BoxFuture<'_, Result<SnapshotInfo, Failure>> {
        Box::pin(async move {
            let turn = self.one_snapshot()?;
            let newest = self.newest_index();
            // It is as of an entry behind the last one.
            if newest.is_some_and(|newest| newest > self.replica.applied_index()) {
                return Err(nothing_new());
            }
            let checkpoint = Mutex::new(Some(self.replica.durable_state().await?));
            let engine = self.replica.replay_source().engine();
            let scratch = SpoolFile::to_make(&self.replica.config().spool);
            let this = self.clone();
            self.replays
                .with_history(move |history| {
                    let _turn = &turn;
                    let mut checkpoint = checkpoint.lock();
                    let checkpoint = checkpoint.take().ok_or(HistoryError::Moved)?;
                    let state = open_database(scratch.path(), false, STATE_GROWTH_BYTES)?;
                    let mut machine = Machine::open(engine.clone(), state)?;
                    let reader = play(&this, history, &mut machine, checkpoint)?;
                    let added = this
                        .add(reader, |chunk| this.count_chunk(chunk))
                        .map_err(io::Error::other);
                    Ok(added?)
                })
                .await
        })
    }

    /// The snapshots that this node keeps, oldest first.
    pub fn kept_snapshots(&self) -> Result<Vec<SnapshotInfo>, Failure> {
        self.snapshot_directory()
            .list()
            .map_err(|error| failed(&error))
    }

    /// A part of a kept snapshot's file: shorter where the file ends, or more than may be had at once
    /// is asked for. It is read on a thread that serves no clients.
    pub async fn read_snapshot(&self, id: String, range: Range<u64>) -> Result<Vec<u8>, Failure> {
        let directory = self.snapshot_directory();
        let read = move || directory.read(&id, range);
        let found = self.replica.config().mode.beside(read).await;
        let found = found.ok_or_else(|| stopped().failure)?;
        found.map_err(|error| failed(&error))?.ok_or_else(|| {
            // An id is a client's text, so it is not repeated.
            Failure::new(
                FailureCode::InvalidArgument,
                format!(
                    "{NO_SUCH_SNAPSHOT} on this node: `snapshot list` shows those that it keeps"
                ),
            )
        })
    }

    /// The keys of the backup, once all members can read an encrypted snapshot.
    fn recipients(&self) -> Recipients {
        let version = self.replica.views().latest().cluster_version();
        match self.replica.backup() {
            Some(backup) if version >= VERSION_ENCRYPTED_SNAPSHOTS => backup.recipients.clone(),
            _ => Recipients::default(),
        }
    }

    /// The log index of the newest snapshot, if it can stand for a new one of the same state.
    fn newest_index(&self) -> Option<u64> {
        let fits = self.recipients().is_empty() || self.has_encrypted.load(Ordering::Relaxed);
        self.snapshot_directory().newest_index().filter(|_| fits)
    }

    fn add(
        &self,
        reader: SnapshotReader,
        on_chunk: impl Fn(Result<Vec<u8>, Fault>) -> io::Result<Vec<u8>>,
    ) -> Result<SnapshotInfo, SnapshotError> {
        let cluster = self.replica.cluster().unwrap_or_default();
        let (time, recipients) = (self.replica.date(), self.recipients());
        let info = self
            .snapshot_directory()
            .add(&cluster, time, &recipients, reader, on_chunk)?;
        self.has_encrypted
            .store(!recipients.is_empty(), Ordering::Relaxed);
        Ok(info)
    }

    fn snapshot_directory(&self) -> SnapshotDirectory {
        SnapshotDirectory::new(self.replica.config().snapshots.clone())
    }
}

fn nothing_new() -> Failure {
    FailureCause::NothingNewToSnapshot.into()
}

fn failed(error: &SnapshotError) -> Failure {
    let code = match error {
        SnapshotError::Io { source, .. } if source.kind() == io::ErrorKind::StorageFull => {
            FailureCode::NoSpace
        }
        _ => FailureCode::Fault,
    };
    Failure::new(code, error.to_string())
}

/// Brings an empty machine to where this node is, and reads it.
fn play(
    snapshots: &Snapshots,
    history: &History,
    machine: &mut Machine,
    checkpoint: Option<SnapshotReader>,
) -> Result<SnapshotReader, HistoryError> {
    if let Some(reader) = checkpoint {
        let chunks = reader.position();
        let installed = machine.install(chunks, reader.map(|chunk| snapshots.count_chunk(chunk)));
        installed.map_err(io::Error::other)?;
    }
    apply_rest(history, machine)?;
    let reader = machine.snapshot()?;
    reader.ok_or_else(|| HistoryError::Absent("this node has applied nothing".into()))
}
