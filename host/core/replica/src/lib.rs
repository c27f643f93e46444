//! Replicates hostd's machine: the log and its disk, the peers and their network, and Raft
//! (openraft) in between.
//!
//! One write passes through here in this order: [`Replica::propose`] routes it to the leader, `proposer` makes it part of
//! an entry, `raft::log_store` keeps it in memory and makes it durable together with all other waiting writes;
//! `network` carries it to the followers, who do the same; once a majority has it on disk, `raft::state_machine` hands it
//! to `raft::apply`, whose thread owns the machine, and the outcome goes back the way the call came.
//!
//! A replica consists of parts. Each owns its fields and is given the parts that it uses, as is each task. A module uses only
//! those below it:
//!
//! ```text
//! open                                          connects all parts
//! network                                       the transport, and the answers to other nodes
//! inspect                                       what the crate hostd-backup reads
//! replica                                       the handle, which owns the parts
//! directory                                     whether a copied, moved or old directory may serve
//! archiver   erasure                            the continuous backup, and the erasure of deleted data
//! tasks                                         checkpoints, purges, timers, and other watchdogs
//! archived   archiving                          the content of the backup's objects, and its progress
//! membership   prepare                          what the members do together
//! outbox   plugin_logs   surveys   verification questions for other members, and the own answers
//! reads   status   watchers   faults            read barriers, health, watches, this node's first fault
//! writes                                        forwarding, pipelines, low-disk mode
//! cluster                                       members, leader, and requests for them
//! state                                         what this node has applied
//! hold   witness                                keeps this node out of its cluster; what it saw of others
//! proposer                                      calls become entries
//! raft                                          what openraft needs: log, state machine, lease
//! clock                                         the cluster's time
//! peers   refusal                               requests to other nodes, and errors for callers
//! config   messages   observe                   settings, messages between nodes, trace events
//! term_history                                  where each term of a log begins
//! advice files measure meter pace types watch   use nothing of this crate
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
mod archiving;
mod clock;
mod cluster;
mod codel;
mod config;
mod cost;
mod directory;
mod erasure;
mod faults;
mod files;
mod hold;
pub mod inspect;
mod measure;
mod membership;
mod messages;
mod meter;
pub mod network;
mod observe;
mod open;
mod outbox;
mod pace;
mod peers;
mod plugin_logs;
mod prepare;
mod proposer;
mod raft;
mod reads;
mod refusal;
mod replica;
mod state;
mod status;
mod surveys;
mod tasks;
mod term_history;
mod traces;
pub mod types;
mod verification;
mod watch;
mod watchers;
mod witness;
mod writes;

pub use cluster::Leadership;
pub use codel::Codel;
pub use config::{
    Backup, Bootstrap, CheckpointPolicy, Clock, DiskSpace, Entropy, MeasureDiskSpace,
    ProposeLimits, ReplicaConfig, ReplicaParts, Timing, Uptime,
};
pub use cost::{Cost, Writer};
pub use directory::{Flags, Unfit, until_replaceable};
pub use files::{
    FileBackend, JOURNAL_FILE, LOG_FILE, LogDisk, MARK_FILE, STATE_FILE, Untouched, once_free,
    open_database,
};
pub use hold::CONFIRMED_FILE;
pub use measure::{Distribution, Measures};
pub use membership::{DUPLICATE_FILE, FormError, Formation};
pub use messages::{Issuers, OutboxAnswer, OutboxQuestion, Tried};
pub use network::quic::QuicTransport;
pub use open::OpenError;
pub use outbox::OutboxHooks;
pub use pace::{Pace, Work, WriterMode};
pub use raft::{
    apply::{attempts::reports_panic, quarantined},
    apply_groups::NewViews,
    log_store::OpenLogError,
    state_machine::{ReceivedSnapshot, SnapshotData},
};
pub use replica::{Enroller, Replica};
pub use status::Warner;
pub use traces::{TraceKeeper, TraceTask};
pub use watch::Watching;
pub use writes::Reader;
