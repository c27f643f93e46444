//! Settings of a replica, and the parts that it is made of.
//!
//! This module must not know what is done with them.

use std::{path::PathBuf, sync::Arc, time::Duration};

use hostd_machine::Machine;
use hostd_protocol::{Limits, NodeId, TimeNs};
use openraft::{ConfigError, SnapshotPolicy, StepDownPolicy};

use crate::{files::LogDisk, pace::WriterMode};

/// A replica's settings.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// This node's number.
    pub id: NodeId,
    /// `host:port` that the others dial.
    pub address: String,
    /// That address is not the socket's own, so it may lead to another machine.
    pub is_advertised: bool,
    /// Where the log writer, the apply thread and the checkpoints run.
    pub mode: WriterMode,
    /// Heartbeats and elections.
    pub timing: Timing,
    /// When checkpoints are made.
    pub checkpoint: CheckpointPolicy,
    /// Bounds of the queue in front of Raft.
    pub propose: ProposeLimits,
    /// What the cluster starts with, if this node's leadership is its first.
    pub bootstrap: Bootstrap,
    /// Directory for snapshots that are being received; on the disk of the state.
    pub spool: PathBuf,
    /// Directory for snapshots that are kept.
    pub snapshots: PathBuf,
    /// The machine's database, named in messages; its size counts as the node's data size.
    pub state_file: PathBuf,
    /// The log's database, named and counted likewise.
    pub log_file: PathBuf,
    /// If the cluster has a member of this number with another directory, this node takes its place. The data of that
    /// directory is lost.
    pub replaces: bool,
    /// Size of the newest changes that are kept for watchers, in memory and on disk.
    pub watch_bytes: usize,
    /// How long a call is held while there is no leader, or the leader has no majority, before
    /// its caller is told so.
    pub unavailable_after: Duration,
}

/// What a replica is made of.
pub struct ReplicaParts<T> {
    /// Where the log is.
    pub log: LogDisk,
    /// The machine, open.
    pub machine: Machine,
    /// The way to other nodes.
    pub transport: Arc<T>,
    /// The wall clock.
    pub clock: Clock,
    /// The clock that measures durations.
    pub uptime: Uptime,
    /// The operating system's entropy.
    pub entropy: Entropy,
    /// Measures the free space for log and state.
    pub disk_space: MeasureDiskSpace,
    /// The continuous backup, if there is one.
    pub backup: Option<Backup>,
}

/// The settings of a continuous backup.
#[derive(Clone)]
#[non_exhaustive]
pub struct Backup {
    /// Where the archive is.
    pub store: Arc<dyn hostd_archive::Store>,
    /// For whom it is encrypted.
    pub recipients: hostd_archive::Recipients,
    /// How far back it reaches.
    pub keep: Duration,
    /// What a node keeps at most while the store is behind; by default as much as for a member that catches up.
    pub backlog_bytes: Option<u64>,
    /// An object ends once its content has this size.
    pub object_bytes: usize,
}

impl Backup {
    /// The default of `keep`.
    pub const KEEP: Duration = Duration::from_hours(7 * 24);

    /// An unencrypted backup to this store.
    pub fn to(store: Arc<dyn hostd_archive::Store>) -> Self {
        Self {
            store,
            recipients: hostd_archive::Recipients::default(),
            keep: Self::KEEP,
            backlog_bytes: None,
            object_bytes: 8 << 20,
        }
    }
}

/// Tells the time, in nanoseconds since the Unix epoch.
pub type Clock = Arc<dyn Fn() -> TimeNs + Send + Sync>;

/// A clock that counts from the start of the machine.
#[derive(Clone)]
pub struct Uptime {
    /// Nanoseconds since the machine started. Nobody can set it, and it continues while the machine is suspended.
    pub now: Clock,
    /// The number that was last given to `keep`, unless the machine was restarted since.
    pub kept: Option<i64>,
    /// Saves a number for the next process on this machine.
    pub keep: Arc<dyn Fn(i64) + Send + Sync>,
}

/// Limits of the queue and of entries.
#[derive(Clone, Copy, Debug)]
pub struct ProposeLimits {
    /// Calls that may wait. Further ones are refused as overloaded.
    pub waiting_max: usize,
    /// Bytes of calls that may wait.
    pub waiting_bytes_max: usize,
    /// Calls in one entry.
    pub entry_commands_max: usize,
    /// Bytes of one entry, unless calls that belong together are larger.
    pub entry_bytes_max: usize,
    /// Entries under way at the same time.
    pub in_flight_max: usize,
    /// While an entry is under way, another one is proposed only if at least this many calls wait.
    pub pipeline_commands_min: usize,
}

impl Default for ProposeLimits {
    fn default() -> Self {
        Self {
            // More than the clients of one node may have under way. The gateway refuses first, and chooses which
            // clients.
            waiting_max: 65_536,
            waiting_bytes_max: 384 << 20,
            entry_commands_max: 2_048,
            entry_bytes_max: 512 << 10,
            in_flight_max: 4,
            pipeline_commands_min: 16,
        }
    }
}

/// The size and free space of the disk of log and state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Bytes that can still be written.
    pub free_bytes: u64,
    /// Bytes that the disk has in all.
    pub total_bytes: u64,
}

/// Measures the free space; `None` if it is unknown.
pub type MeasureDiskSpace = Arc<dyn Fn() -> Option<DiskSpace> + Send + Sync>;

/// Fills a buffer with unpredictable bytes.
pub type Entropy = Arc<dyn Fn(&mut [u8]) + Send + Sync>;

impl<T> std::fmt::Debug for ReplicaParts<T> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("ReplicaParts")
            .field("log", &self.log)
            .field("machine", &self.machine)
            .finish_non_exhaustive()
    }
}

/// What the first leader of a cluster gives it.
#[derive(Clone, Debug)]
pub struct Bootstrap {
    /// The cluster's identity.
    pub cluster: String,
    /// Limits that every replica enforces.
    pub limits: Limits,
}

/// Heartbeats, elections and leases. A leader that stops is replaced after about
/// `election_max + (election_min..election_max)` of silence.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Between two heartbeats.
    pub heartbeat: Duration,
    /// Shortest election timeout.
    pub election_min: Duration,
    /// Longest election timeout. Also the time in which a follower elects nobody else after a message of its leader.
    pub election_max: Duration,
    /// The leader answers reads without asking a majority while it has a lease. If its clock stands still, as in a paused
    /// virtual machine, it can then answer with overwritten values.
    pub read_leases: bool,
}

impl Default for Timing {
    fn default() -> Self {
        Self::with_election_timeout(Self::ELECTION_TIMEOUT)
    }
}

/// When the leader proposes a checkpoint.
#[derive(Clone, Copy, Debug)]
pub struct CheckpointPolicy {
    /// After so many bytes of changed rows, or twice as many of log.
    pub bytes: u64,
    /// After so long, if anything was applied since the last one.
    pub interval: Duration,
    /// Bytes of the newest entries that stay in memory. They also stay in the log after a checkpoint that includes
    /// them, so a follower that lacks only these needs no snapshot.
    pub tail_bytes: usize,
}

impl Default for CheckpointPolicy {
    fn default() -> Self {
        Self {
            bytes: 32 << 20,
            interval: Duration::from_secs(30),
            tail_bytes: 16 << 20,
        }
    }
}

impl Timing {
    /// The default election timeout, and the shortest.
    pub const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

    /// The timing with which a leader is replaced after 1 to 1.2 times this silence.
    pub fn with_election_timeout(timeout: Duration) -> Self {
        let timeout = timeout.max(Self::ELECTION_TIMEOUT);
        Self {
            heartbeat: Duration::from_millis(150),
            election_min: timeout * 2 / 5,
            election_max: timeout * 3 / 5,
            read_leases: false,
        }
    }

    /// The shortest silence after which a leader is replaced.
    pub fn election_timeout(&self) -> Duration {
        self.election_min + self.election_max
    }

    /// How long the leader may rely on an answer of the majority, from when it sent the message. Every follower elects
    /// nobody else for at least the default [`Timing::election_max`], whatever its own setting is, so its clock may run
    /// faster than the leader's by two thirds. Two heartbeats in a row may be late before reads notice.
    pub(crate) fn lease(&self) -> Duration {
        self.election_max.min(Self::default().election_max) * 3 / 5
    }

    /// openraft's settings.
    #[hostd_planted::site("late-majority-ends-copy")]
    pub(crate) fn raft_config(&self) -> Result<openraft::Config, ConfigError> {
        let ms = |duration: Duration| duration.as_millis() as u64;
        openraft::Config {
            cluster_name: "hostd".into(),
            heartbeat_interval: ms(self.heartbeat),
            election_timeout_min: ms(self.election_min),
            election_timeout_max: ms(self.election_max),
            // `membership::elections` switches them on.
            enable_elect: false,
            // A node that cannot win an election must not disturb the others.
            enable_pre_vote: Some(true),
            // A restarted leader would stand at once, without a pre-vote and although elections are off.
            enable_leader_restore: Some(false),
            // It would drop the snapshots under way whenever the majority answers late. A leader that has lost its
            // majority steps down in `membership::majority`.
            quorum_loss_probe_interval: None,
            // The replica starts snapshots itself, after each durable checkpoint.
            snapshot_policy: SnapshotPolicy::Never,
            // The replica also decides how much of the log is kept.
            max_in_snapshot_log_to_keep: u64::MAX,
            // Entries are batches; a message is bounded by bytes.
            max_payload_entries: 1024,
            // Raft answers nobody while this queue is full. `raft::backlog` keeps new commits out of it, but a node that
            // gets old entries adds a command for each message. A command names entries, and does not contain them.
            state_machine_channel_size: Some(1 << 18),
            removed_leader_step_down: StepDownPolicy::After(ms(self.heartbeat)),
            // Only while a node cannot be reached; a connection from it ends the wait.
            backoff: Some("50ms 100ms 200ms ...500ms".into()),
            // The queue above is bounded, and needs no second task in front of it.
            enable_unbounded_state_machine_buffer: Some(false),
            // openraft's lease counts answers that prove too little. Reads use `raft::read_index`.
            enable_local_lease_read: Some(false),
            // It needs every leader to hold back commits, which older releases do not do.
            enable_relaxed_read: Some(false),
            ..openraft::Config::default()
        }
        .validate()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_is_safe_whatever_election_timeouts_the_nodes_have() {
        let timings = [0, 1, 5, 60].map(|s| Timing::with_election_timeout(Duration::from_secs(s)));
        for leader in timings {
            leader.raft_config().unwrap();
            for follower in timings {
                assert!(leader.lease() * 5 / 3 <= follower.election_max);
            }
        }
    }
}
