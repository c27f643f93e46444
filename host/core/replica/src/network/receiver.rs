//! Receives a snapshot into a file and has it installed, for every transport.

use std::{
    fmt, io,
    sync::{Arc, Weak},
};

use openraft::Snapshot;
use tokio::sync::watch;

use crate::{
    files::partial::{Partial, Prefix, Turn},
    messages::{SnapshotHead, SnapshotResult},
    observe,
    pace::{Periodic, WriterMode},
    raft::state_machine::{ReceivedSnapshot, SnapshotData},
    replica::ReplicaInner,
    types::LogId,
};

const STOPPING: &str = "the node is stopping";

/// A snapshot that is being received. If this is dropped, the chunks stay for the sender's next attempt.
pub struct SnapshotReceiver {
    replica: Weak<ReplicaInner>,
    mode: WriterMode,
    head: SnapshotHead,
    /// `None` if Raft will not install this snapshot, so that its chunks are not needed.
    turn: Option<Turn>,
    news: Periodic,
}

impl fmt::Debug for SnapshotReceiver {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("SnapshotReceiver")
            .field("head", &self.head)
            .finish_non_exhaustive()
    }
}

impl SnapshotReceiver {
    /// Waits for an installation that is under way, and finds the chunks that earlier attempts have left.
    pub(super) async fn open(inner: Arc<ReplicaInner>, head: SnapshotHead) -> Result<Self, String> {
        let index = head.last_log_id().as_ref().map_or(0, LogId::index);
        let mut receiver = Self {
            replica: Arc::downgrade(&inner),
            mode: inner.cluster.config().mode.clone(),
            head,
            turn: None,
            news: Periodic::new(),
        };
        // A deposed leader must not interrupt the copy of its successor.
        if inner.log.outvotes(&receiver.head.vote.into()) {
            return Ok(receiver);
        }
        let mut turn = inner.incoming.turn().await;
        if *inner.state.progress().applied_next.borrow() > index {
            return Ok(receiver);
        }
        let (known, directory) = (turn.partial.take(), inner.cluster.config().spool.clone());
        drop(inner);
        let opened = receiver.mode.beside(move || {
            let known = known.filter(|known| known.index == index);
            known.map_or_else(|| Partial::open(&directory, index), Ok)
        });
        let opened = opened.await.ok_or(STOPPING)?;
        *turn.partial = Some(opened.map_err(|error| error.to_string())?);
        receiver.turn = Some(turn);
        Ok(receiver)
    }

    fn partial(&self) -> Option<&Partial> {
        self.turn.as_ref()?.partial.as_ref()
    }

    /// The chunks that are here; `None` if none are needed.
    pub(super) fn prefix(&self) -> Option<Prefix> {
        self.partial().map(|partial| partial.prefix)
    }

    /// Bytes of the chunks that are durable.
    pub(super) fn synced_bytes(&self) -> u64 {
        self.partial().map_or(0, |partial| partial.synced_bytes)
    }

    /// Logs that chunks will arrive now.
    pub(super) fn announce(&self) {
        match self
            .partial()
            .map(|partial| (partial.index, partial.prefix.bytes))
        {
            Some((upto, 0)) => tracing::info!(upto, "receiving a snapshot"),
            Some((upto, bytes)) => tracing::info!(upto, bytes, "resuming a snapshot"),
            None => {}
        }
    }

    /// Returns when a newer stream brings a snapshot. This one's connection is probably dead then.
    pub(super) async fn superseded(&mut self) {
        match &mut self.turn {
            Some(turn) => drop(turn.wanted.changed().await),
            None => std::future::pending().await,
        }
    }

    /// Drops the chunks of earlier attempts.
    ///
    /// # Errors
    /// As [`Self::chunk`].
    pub async fn clear(&mut self) -> Result<(), String> {
        self.write(Partial::clear).await
    }

    /// Adds the next chunk, which stays compressed until it is installed.
    ///
    /// # Errors
    /// This node's disk does not take it. The file is removed then, because the disk may be full.
    pub async fn chunk(&mut self, chunk: Vec<u8>) -> Result<(), String> {
        self.write(move |partial| partial.push(&chunk)).await?;
        if let Some(Prefix { bytes, .. }) = self.prefix() {
            observe::copied(bytes);
            if self.news.is_due() {
                tracing::info!(bytes, "still receiving the snapshot");
            }
        }
        Ok(())
    }

    async fn write(
        &mut self,
        change: impl FnOnce(&mut Partial) -> io::Result<()> + Send + 'static,
    ) -> Result<(), String> {
        let Some(turn) = &mut self.turn else {
            return Ok(());
        };
        let mut partial = turn.partial.take().ok_or("an earlier write has failed")?;
        let written = self.mode.beside(move || match change(&mut partial) {
            Ok(()) => Ok(partial),
            Err(error) => {
                drop(partial.finish());
                Err(error.to_string())
            }
        });
        *turn.partial = Some(written.await.ok_or(STOPPING)??);
        Ok(())
    }

    /// Installs the snapshot after its last chunk. The answer tells the leader that this node has everything up to the
    /// snapshot's last entry on disk.
    pub async fn finish(self) -> SnapshotResult {
        self.install(watch::Sender::new(0)).await
    }

    /// As [`Self::finish`]. `progress` gets the bytes that are installed.
    pub(super) async fn install(mut self, progress: watch::Sender<u64>) -> SnapshotResult {
        let snapshot = match &mut self.turn {
            Some(turn) => {
                let partial = turn.partial.take().ok_or("an earlier write has failed")?;
                tracing::info!(bytes = partial.prefix.bytes, "installing the snapshot");
                SnapshotData::Received(ReceivedSnapshot {
                    bytes: partial.prefix.bytes,
                    file: partial.finish(),
                    progress,
                })
            }
            None => SnapshotData::Named,
        };
        let (vote, meta) = (self.head.vote.into(), self.head.meta.into());
        let raft = self
            .replica
            .upgrade()
            .ok_or(STOPPING)?
            .cluster
            .raft()
            .clone();
        let answer = raft.install_full_snapshot(vote, Snapshot { meta, snapshot });
        let answer = answer.await.map_err(|error| error.to_string())?;
        Ok(answer.vote.into())
    }
}
