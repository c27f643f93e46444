//! The machine as Raft sees it.
//!
//! What is on disk is always the state at some checkpoint. Raft starts from it after a restart, and
//! snapshots contain exactly this state. So "building" a snapshot means finding the last durable
//! checkpoint.

use std::{fmt, io, sync::Arc};

use futures_util::{Stream, StreamExt};
use openraft::{
    RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};

use super::{
    apply::{ApplyFault, ApplyHandle, Item},
    log_store::LogStore,
};
use crate::{
    files::{
        compression,
        spool::{self, SpoolFile},
    },
    pace::Periodic,
    types::{
        LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig, position, position_log_id,
    },
};

/// Entries that are passed to the apply thread together. Several, because each group costs one
/// hand-over, and not too many, because the results of the first wait for the last.
const GROUP_ENTRIES: usize = 64;

/// The state machine of one replica.
#[derive(Clone)]
pub(crate) struct StateMachine {
    apply: Arc<ApplyHandle>,
    log: LogStore,
}

/// The content of a snapshot, depending on its stage.
pub enum SnapshotData {
    /// To be sent: the chunks, as the machine reads them.
    Outgoing(Box<hostd_machine::SnapshotReader>),
    /// Received in full.
    Received(ReceivedSnapshot),
    /// Only its existence is known. The content was not requested.
    Named,
}

/// A snapshot in a file of this node. The file is removed when this is dropped.
#[derive(Debug)]
pub struct ReceivedSnapshot {
    pub(crate) file: SpoolFile,
    /// Size of its chunks together, as they are in the file.
    pub(crate) bytes: u64,
    /// Gets the bytes that the installation has read.
    pub(crate) progress: tokio::sync::watch::Sender<u64>,
}

impl ReceivedSnapshot {
    /// Reads the chunks, and reports the progress.
    fn chunks(&self) -> io::Result<impl Iterator<Item = io::Result<Vec<u8>>>> {
        let (mut bytes, mut news) = (0, Periodic::new());
        Ok(spool::read(self.file.path())?.map(move |chunk| {
            let chunk = chunk?;
            bytes += chunk.len() as u64;
            self.progress.send_replace(bytes);
            if news.is_due() {
                tracing::info!(bytes, of = self.bytes, "still installing the snapshot");
            }
            compression::decompress(&chunk)
        }))
    }
}

impl fmt::Debug for SnapshotData {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            SnapshotData::Outgoing(_) => "Outgoing",
            SnapshotData::Received(_) => "Received",
            SnapshotData::Named => "Named",
        })
    }
}

/// A snapshot with the position of its last entry.
pub(crate) type MachineSnapshot = Snapshot<SnapshotData>;

impl StateMachine {
    pub(crate) fn new(apply: Arc<ApplyHandle>, log: LogStore) -> Self {
        Self { apply, log }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    #[hostd_planted::site("apply-twice")]
    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let (position, membership) = self.apply.run(|applier| applier.applied()).await?;
        Ok((position.map(position_log_id), membership))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let mut entries = entries.fuse();
        let mut ended = false;
        while !ended {
            let mut group: Vec<Item> = Vec::new();
            while group.len() < GROUP_ENTRIES && !ended {
                match entries.next().await {
                    Some(item) => group.push(item?),
                    None => ended = true,
                }
            }
            if !group.is_empty() {
                let entries = group.iter_mut().map(|(entry, _)| entry);
                self.log.reader().restore_payloads(entries.collect())?;
                let applied = self.apply.apply(group).await;
                if let Err(ApplyFault::Gap) = applied {
                    // So that `--recover` replaces the data instead of using it.
                    let noted = self.log.note_incomplete().await;
                    self.apply
                        .run(|applier| applier.stop(&ApplyFault::Gap))
                        .await?;
                    noted?;
                }
                applied?;
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> io::Result<()> {
        let SnapshotData::Received(received) = snapshot else {
            return Err(io::Error::other(
                "only a received snapshot can be installed",
            ));
        };
        let Some(wanted) = meta.last_log_id.as_ref().map(position) else {
            return Err(io::Error::other(
                "the snapshot does not say which entry it is of",
            ));
        };
        self.apply
            .run(move |applier| applier.install(wanted, received.chunks()))
            .await??;
        tracing::info!(upto = wanted.index, "the snapshot is installed");
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<MachineSnapshot>> {
        let snapshot = self.apply.run(|applier| applier.snapshot()).await??;
        Ok(snapshot.map(|(reader, membership)| Snapshot {
            meta: SnapshotMeta {
                last_log_id: Some(position_log_id(reader.position())),
                last_membership: membership,
            },
            snapshot: SnapshotData::Outgoing(Box::new(reader)),
        }))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;

    #[hostd_planted::site("purge-too-far")]
    async fn build_snapshot(&mut self) -> io::Result<MachineSnapshot> {
        let (position, membership) = self.apply.run(|applier| applier.durable()).await??;
        let Some(position) = position else {
            return Err(io::Error::other(
                "the log refers to a state that this node does not have",
            ));
        };
        Ok(Snapshot {
            meta: SnapshotMeta {
                last_log_id: Some(position_log_id(position)),
                last_membership: membership,
            },
            snapshot: SnapshotData::Named,
        })
    }
}
