//! All that the crate `hostd-backup` needs beyond a replica's public methods: the entries of a log, the durable state, questions
//! to members, the first files of a restored node, and the rewritten log of one that skips a command.
//!
//! Nothing here changes a running node. This module must not know what is done with what it reads.

use std::{
    cell::Cell,
    hash::{BuildHasher, Hasher, RandomState},
    io,
    ops::Deref,
    path::Path,
    sync::atomic::Ordering,
    time::Duration,
};

use hostd_machine::{Names, Position, ReplaySource, SnapshotReader};
use hostd_protocol::{Failure, FailureCode, NodeId};
pub use openraft::EntryPayload;
use tokio::time::{Instant, timeout_at};

pub use crate::{
    archived::{Head, hashes, read_entries, read_part},
    files::{
        compression::{compress, decompress},
        spool::{CHUNK_BYTES_MAX, SpoolFile},
    },
    meter::Meter,
    raft::{
        apply::attempts::{ATTEMPT_FILE, Attempt, Attempts, describe, describe_commands, guarded},
        log_store::{LogReader, rewrite_log},
    },
    refusal::stopped,
};
use crate::{
    archiver::Record,
    config::ReplicaConfig,
    files::LogDisk,
    messages::{Destination, PeerRequest, PeerResponse, Refusal},
    raft::log_store::{Change, Fact, LogDatabase, OpenLogError},
    replica::Replica,
    types::{
        GROUP, Membership, Node, Nodes, Standing, StoredMembership, Vote, position_log_id, wire,
    },
    writes::no_space,
};

/// A replica, with further methods that read it.
#[derive(Clone)]
pub struct Inspector(pub Replica);

impl Deref for Inspector {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        &self.0
    }
}

impl Inspector {
    /// The node's settings.
    pub fn config(&self) -> &ReplicaConfig {
        self.inner.cluster.config()
    }

    /// The settings of the node's backup, if it has one.
    pub fn backup(&self) -> Option<&crate::Backup> {
        self.inner.archiver.settings()
    }

    /// The node's log.
    pub fn log(&self) -> LogReader {
        self.inner.log.reader()
    }

    /// The checkpoints from which the log can be replayed.
    pub fn replay_source(&self) -> &ReplaySource {
        self.inner.state.replay_source()
    }

    /// The names of the plugins on the node's disk.
    pub async fn names(&self) -> Names {
        self.inner.rows.names().await
    }

    /// All members.
    pub fn nodes(&self) -> Nodes {
        self.inner.cluster.nodes()
    }

    /// Asks a member. This node itself can be asked only about its rows.
    pub async fn ask(
        &self,
        id: NodeId,
        node: &Node,
        request: PeerRequest,
        within: Duration,
    ) -> Result<PeerResponse, Refusal> {
        if id == self.id() {
            return self.inner.rows.answer(request, Duration::MAX).await;
        }
        let member = Destination::Member(id, node.clone());
        self.inner.cluster.ask(member, request, within).await
    }

    /// Fails while the node's disk is almost full.
    pub fn check_space(&self) -> Result<(), Failure> {
        if self.inner.low_disk.is_on() {
            return Err(no_space(self.config()));
        }
        Ok(())
    }

    /// Whether the node stops. Long work must end then.
    pub fn is_stopping(&self) -> bool {
        self.inner.state.is_stopping()
    }

    /// The state at the last durable checkpoint, if there is one.
    pub async fn durable_state(&self) -> Result<Option<SnapshotReader>, Failure> {
        let apply = self.inner.state.apply();
        let durable = apply.run(|applier| applier.snapshot()).await;
        let durable = durable
            .map_err(io::Error::from)
            .and_then(|durable| durable)
            .map_err(|error| Failure::new(FailureCode::Fault, error.to_string()))?;
        Ok(durable.map(|(reader, _)| reader))
    }

    /// Whether there are no entries after the checkpoint at `index`.
    pub fn is_unchanged_since(&self, index: u64) -> bool {
        let progress = self.inner.state.progress();
        *progress.checkpoint.borrow() == index && !progress.dirty.load(Ordering::Relaxed)
    }

    /// Waits until the checkpoint at `index` is on this node's disk, or a newer one.
    pub async fn wait_durable(&self, index: u64, deadline: Instant) -> Result<(), Failure> {
        let reached = self.inner.state.progress().durable_at(index);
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

/// Opens the log of a stopped node for reading. It keeps `tail_bytes` of entries in memory.
pub fn read_log<E: From<OpenLogError> + From<io::Error>>(
    disk: LogDisk,
    node: NodeId,
    tail_bytes: usize,
) -> Result<LogReader, E> {
    Ok(LogReader::of_stopped(disk, node, tail_bytes)?)
}

/// The last `--backup-to` of the node in a directory, if it has recorded one.
pub fn recorded_archive(directory: &Path) -> Option<String> {
    Record::read(directory).map(|record| record.location)
}

/// Whether the node in a directory has last backed up to this place.
pub fn has_archived(directory: &Path, location: &str) -> bool {
    Record::read(directory).is_some_and(|it| it.location == location && it.has_objects())
}

/// Whether the node in a directory has last backed up to this place without encryption.
pub fn has_archived_unencrypted(directory: &Path, location: &str) -> bool {
    Record::read(directory).is_some_and(|it| it.location == location && !it.is_encrypted)
}

/// Who the new cluster is.
#[derive(Clone, Debug)]
pub struct Restoration {
    /// Number of its only node.
    pub node: NodeId,
    /// `host:port` that others dial. A node that listens elsewhere corrects it.
    pub address: String,
    /// The cluster's identity, which nobody else has.
    pub cluster: String,
    /// Random number of the node's directory.
    pub incarnation: u64,
}

impl Restoration {
    /// The same for a cluster that runs beside its original, and never replaces it.
    #[must_use]
    pub fn for_clone(self) -> Self {
        let cluster = format!("{}{}", crate::types::CLONE_PREFIX, self.cluster);
        Self { cluster, ..self }
    }

    /// The membership of the new cluster, encoded: its only node, as of the entry at `begin`.
    pub fn membership(&self, begin: Position) -> Vec<u8> {
        let node = Node {
            address: self.address.clone(),
            incarnation: self.incarnation,
            standing: Standing::Voter,
        };
        let membership = Membership::from(Nodes::from([(self.node, node)]));
        let stored = StoredMembership::new(Some(position_log_id(begin)), membership);
        wire::encode_membership(&stored)
    }

    /// Makes a log in which everything up to `begin` is purged, in a term that no other leader of it
    /// had: the node stands for the next.
    pub fn begin_log(&self, disk: LogDisk, begin: Position) -> io::Result<()> {
        // The first number becomes the incarnation, which others know. The journal's key is to stay a secret.
        let incarnation = Cell::new(Some(self.incarnation));
        let random = || {
            let secret = || RandomState::new().build_hasher().finish();
            incarnation.take().unwrap_or_else(secret)
        };
        let log = LogDatabase::open(disk, self.node, random);
        let log_id = position_log_id(begin);
        log.map_err(io::Error::other)?.commit(vec![
            Change::Vote {
                group: GROUP,
                vote: Vote::new(begin.term, self.node),
            },
            Change::Purge {
                group: GROUP,
                purged: log_id,
            },
            Change::Committed {
                group: GROUP,
                committed: Some(log_id),
            },
            Change::Note {
                group: GROUP,
                fact: Fact::Joined,
                on: true,
            },
        ])
    }
}
