//! Replicates hostd's machine: the log and its disk, the peers and their network, and Raft
//! (openraft) in between.
//!
//! One write passes through here in this order: [`Replica::propose`] routes it to the leader, `proposer` makes it part of
//! an entry, `raft::log_store` keeps it in memory and makes it durable together with all other waiting writes;
//! `network` carries it to the followers, who do the same; once a majority has it on disk, `raft::state_machine` hands it
//! to `raft::apply`, whose thread owns the machine, and the outcome goes back the way the call came.
//!
//! A module uses only those below it:
//!
//! ```text
//! open                                          connects all parts
//! network                                       the transport, and the answers to other nodes
//! inspect                                       backups, history, dry runs, verification
//! archiver                                      uploads the continuous backup
//! archived                                      the content of its objects
//! tasks                                         what runs beside the requests
//! membership   prepare   enroll   certificates  what the members do together
//! issuers                                       whose tokens the members accept
//! outbox                                        questions for the leader's sender of the outbox
//! replica                                       the parts, and the requests of this node's clients
//! proposer                                      calls become entries
//! raft                                          what openraft needs: log, state machine, lease
//! clock                                         the cluster's time
//! peers   refusal                               requests to other nodes, and errors for callers
//! config   messages   observe                   settings, messages between nodes, trace events
//! advice  files  measure  pace  types  watch    use nothing of this crate
//! ```
//!
//! No other shipped crate uses openraft; the fuzz targets do, to build messages of peers. This crate must not know how
//! clients connect, what certificates look like, or what a plugin is. Clock, entropy, disk and transport come from
//! outside ([`ReplicaParts`]), and everything that would be a thread can be a task ([`WriterMode`]).

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

pub mod advice;
mod archived;
mod archiver;
mod certificates;
mod clock;
mod config;
mod enroll;
mod files;
mod inspect;
mod issuers;
mod measure;
mod membership;
mod messages;
pub mod network;
mod observe;
mod open;
mod outbox;
mod pace;
mod peers;
mod plugin_logs;
mod prepare;
mod profile;
mod proposer;
mod raft;
mod refusal;
mod replica;
mod tasks;
pub mod types;
mod watch;

pub use config::{
    Backup, Bootstrap, CheckpointPolicy, Clock, DiskSpace, Entropy, MeasureDiskSpace,
    ProposeLimits, ReplicaConfig, ReplicaParts, Timing, Uptime,
};
pub use files::{
    FileBackend, JOURNAL_FILE, LOG_FILE, LogDisk, MARK_FILE, STATE_FILE, Untouched, once_free,
    open_database,
};
pub use inspect::{
    archive::{
        ArchiveError, ArchiveProgress, ArchiveReader, ArchiveSource, Depth, Recovery, Verified,
    },
    backup::{
        Checked, OUTBOX_PAUSED, Restoration, Restored, RestoredMoment, SnapshotError, SnapshotFile,
        SnapshotHeader, Survivor, Syncing, UNFINISHED_RESTORE_FILE, announce_restore,
        begin_from_survivor, finish_restore, has_unfinished_restore, restore, restore_moment,
        write_snapshot,
    },
    history::{ArchivedPast, Compared, History, HistoryError, NodePast},
};
pub use measure::{Distribution, Measures};
pub use membership::{FormError, Formation};
pub use messages::{Issuers, OutboxAnswer, OutboxQuestion, Tried};
pub use network::quic::QuicTransport;
pub use open::OpenError;
pub use pace::{Pace, Work, WriterMode};
pub use raft::{
    apply::quarantined,
    apply_groups::NewViews,
    log_store::OpenLogError,
    state_machine::{ReceivedSnapshot, SnapshotData},
};
pub use replica::{CertificateWarner, Enroller, Leadership, OutboxHooks, Reader, Replica};
pub use watch::{Watching, is_far_ahead};

// Names that the crate `hostd` has released.
#[doc(hidden)]
pub use config::{DiskSpace as Room, MeasureDiskSpace as MeasureRoom};
