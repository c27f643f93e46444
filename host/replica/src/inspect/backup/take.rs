//! Takes a snapshot for people: makes a checkpoint and writes it to a file in the background.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::BoxFuture;
use hostd_machine::Fault;
use hostd_protocol::operation::PROGRESS;
use hostd_protocol::{
    Failure, FailureCode, NO_SUCH_SNAPSHOT, NOTHING_NEW_TO_SNAPSHOT, SNAPSHOT_IN_PROGRESS,
    SnapshotInfo,
};
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Duration, Instant, timeout_at};

use super::{
    directory::SnapshotDirectory,
    error::SnapshotError,
    format::{FORMAT, UNCOMPRESSED},
};
use crate::{raft::apply::quarantined, refusal::stopped, replica::Replica};

impl Replica {
    /// Takes a snapshot of everything that is acknowledged now, and keeps its file here. The cluster
    /// goes on meanwhile. The file is not compressed, so that every client can check it.
    ///
    /// # Errors
    /// `overloaded` while one is being taken here, `invalid_argument` when nothing has changed since
    /// the newest.
    #[inline(never)]
    pub fn take_snapshot(&self, deadline: Instant) -> BoxFuture<'_, Result<SnapshotInfo, Failure>> {
        Box::pin(async move {
            let turn = self.prepare_snapshot(UNCOMPRESSED, deadline).await?;
            self.keep_durable(UNCOMPRESSED, turn).await
        })
    }

    /// As [`Replica::take_snapshot`] or [`Replica::take_snapshot_alone`], in the newest format that all members can restore.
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
            let is_old = self.inner().views.latest().cluster_version() < PROGRESS.version;
            let format = if is_old { UNCOMPRESSED } else { FORMAT };
            let write = if alone {
                self.keep_applied(format)
            } else {
                let turn = self
                    .prepare_snapshot(format, Instant::now() + stall)
                    .await?;
                Box::pin(self.keep_durable(format, turn))
            };
            let read = &self.inner().taking_snapshot.read;
            read.unless_stalled(stall, write).await.ok_or_else(|| {
                let message = format!(
                    "the snapshot has made no progress for {stall:?}; look at the node's disk"
                );
                Failure::new(FailureCode::Timeout, message)
            })?
        })
    }

    /// Bytes of the state that were read for the newest snapshot.
    pub fn snapshot_progress(&self) -> u64 {
        self.inner().taking_snapshot.read.get()
    }

    /// Brings everything that is acknowledged now into a durable checkpoint.
    async fn prepare_snapshot(
        &self,
        format: u32,
        deadline: Instant,
    ) -> Result<OwnedMutexGuard<()>, Failure> {
        let turn = self.one_snapshot()?;
        if self.inner().low_disk.is_on() {
            return Err(self.no_space());
        }
        let newest = self.snapshot_directory().newest_index(format);
        self.read_barrier(deadline).await?;
        if newest.is_some_and(|newest| self.is_unchanged_since(newest)) {
            return Err(nothing_new());
        }
        let index = self.checkpoint(deadline).await?;
        self.wait_durable(index, deadline).await?;
        Ok(turn)
    }

    /// Counts a chunk as progress. Fails once the replica stops.
    pub(super) fn count_chunk(&self, chunk: Result<Vec<u8>, Fault>) -> io::Result<Vec<u8>> {
        let taking = &self.inner().taking_snapshot;
        if taking.is_cancelled.load(Ordering::Relaxed) {
            return Err(io::Error::other("the node is stopping"));
        }
        let chunk = chunk.map_err(io::Error::other)?;
        taking.read.add(chunk.len() as u64);
        Ok(chunk)
    }

    /// Only one snapshot is taken at a time, and none if this node's state is wrong. The thread that writes the file must
    /// own the guard, because it outlives a request that is given up.
    pub(super) fn one_snapshot(&self) -> Result<OwnedMutexGuard<()>, Failure> {
        let taking = &self.inner().taking_snapshot;
        let one = Arc::clone(&taking.turn).try_lock_owned().map_err(|_| {
            Failure::new(
                FailureCode::Overloaded,
                format!(
                    "{SNAPSHOT_IN_PROGRESS}: this node is taking one; ask again when it is done"
                ),
            )
        })?;
        if self.quarantined() {
            return Err(quarantined());
        }
        taking.read.reset();
        Ok(one)
    }

    async fn keep_durable(
        &self,
        format: u32,
        turn: OwnedMutexGuard<()>,
    ) -> Result<SnapshotInfo, Failure> {
        let reader = self.inner().apply.run(|applier| applier.snapshot()).await;
        let reader = reader
            .map_err(io::Error::from)
            .and_then(|reader| reader)
            .map_err(|error| Failure::new(FailureCode::Fault, error.to_string()))?;
        let Some((reader, _)) = reader else {
            return Err(Failure::new(
                FailureCode::InvalidArgument,
                "this node has no checkpoint on disk yet",
            ));
        };
        let cluster = self.cluster().unwrap_or_default();
        let time = self.date();
        let snapshots = self.snapshot_directory();
        let replica = self.clone();
        let add = move || {
            let _turn = turn;
            snapshots.add(&cluster, time, reader, format, |chunk| {
                // The rest of the disk is for the clients' writes.
                if replica.inner().low_disk.is_on() {
                    return Err(io::ErrorKind::StorageFull.into());
                }
                replica.count_chunk(chunk)
            })
        };
        let added = self.inner().config.mode.beside(add).await;
        let added = added.ok_or_else(|| stopped().failure)?;
        let info = added.map_err(|error| failed(&error))?;
        tracing::info!(id = info.id, bytes = info.size_bytes, "snapshot taken");
        Ok(info)
    }

    /// The snapshots that this node keeps, oldest first.
    pub fn kept_snapshots(&self) -> Result<Vec<SnapshotInfo>, Failure> {
        self.snapshot_directory()
            .list()
            .map_err(|error| failed(&error))
    }

    /// A part of a kept snapshot's file: shorter where the file ends, or more than may be had at once
    /// is asked for.
    pub fn read_snapshot(&self, id: &str, range: Range<u64>) -> Result<Vec<u8>, Failure> {
        let found = self.snapshot_directory().read(id, range);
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

    /// As [`Replica::read_snapshot`], on a thread that serves no clients.
    pub async fn read_snapshot_beside(
        &self,
        id: String,
        range: Range<u64>,
    ) -> Result<Vec<u8>, Failure> {
        let replica = self.clone();
        let read = move || replica.read_snapshot(&id, range);
        let piece = self.inner().config.mode.beside(read).await;
        piece.ok_or_else(|| stopped().failure)?
    }

    pub(super) fn snapshot_directory(&self) -> SnapshotDirectory {
        SnapshotDirectory::new(self.inner().config.snapshots.clone())
    }

    /// Whether there are no entries after the checkpoint at `index`.
    fn is_unchanged_since(&self, index: u64) -> bool {
        let progress = &self.inner().progress;
        *progress.checkpoint.borrow() == index && !progress.dirty.load(Ordering::Relaxed)
    }

    async fn wait_durable(&self, index: u64, deadline: Instant) -> Result<(), Failure> {
        let reached = self.inner().progress.durable_at(index);
        match timeout_at(deadline, reached).await {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err(stopped().failure),
            Err(_) => Err(Failure::new(
                FailureCode::Timeout,
                "the checkpoint is not on this node's disk yet; ask again, or with a longer timeout",
            )),
        }
    }
}

pub(super) fn nothing_new() -> Failure {
    Failure::new(
        FailureCode::InvalidArgument,
        format!("{NOTHING_NEW_TO_SNAPSHOT}: `snapshot list` shows the newest one"),
    )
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
