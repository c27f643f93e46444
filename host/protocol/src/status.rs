//! The status of a node and of its cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::slow_command::SlowCommand;
use crate::{EngineIdentity, NodeId, TimeNs};

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The node's number.
    pub id: NodeId,
    /// `host:port` that others dial.
    pub address: String,
    /// Whether it is a voter.
    pub voter: bool,
    /// Whether this member leads, as far as the answering node knows.
    pub leader: bool,
}

/// A node's role in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Leads the current term.
    Leader,
    /// Follows and votes.
    Follower,
    /// Stands for election.
    Candidate,
    /// Follows without a vote.
    Learner,
    /// It has stopped, did not answer, or was removed from the cluster.
    Unknown,
}

/// Whether a node can do its work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// It works normally.
    Ok,
    /// It applies more slowly than the leader commits, is still catching up, or knows no leader.
    Lagging,
    /// Its disk is almost full; as leader it accepts only writes that free space.
    #[serde(rename = "no_space")]
    NoSpace,
    /// Its state differs from the majority's; it has stopped serving.
    Quarantined,
    /// It did not answer.
    Unreachable,
}

/// One row of `hostctl status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The node's number.
    pub id: NodeId,
    /// `host:port` that others dial.
    pub address: String,
    /// hostd's version.
    pub version: String,
    /// The node's role.
    pub role: Role,
    /// Whether it is the leader.
    pub leader: bool,
    /// Raft's current term.
    pub term: u64,
    /// Index of the first entry that is still in its log: a node that lacks earlier ones needs a
    /// snapshot.
    pub first_log: u64,
    /// Index of the last entry in its log.
    pub last_log: u64,
    /// Index of the last entry applied to its state.
    pub applied: u64,
    /// Log index of its last durable checkpoint; 0 for none.
    pub checkpoint: u64,
    /// Digest of the state at `checkpoint`, in hexadecimal; empty for none.
    pub digest: String,
    /// The engine and cluster version in force at its last applied entry; `None` before the bootstrap, or when
    /// it did not answer.
    pub engine: Option<EngineIdentity>,
    /// The engines that it supports, oldest first. The cluster goes over to a newer one by itself
    /// once every member can.
    pub honours: Vec<EngineIdentity>,
    /// Size of its two database files.
    pub data_bytes: u64,
    /// Whether it can do its work.
    pub health: Health,
    /// Whether it answered.
    pub reachable: bool,
    /// Installed plugins, sorted by name.
    pub plugins: Vec<PluginStatus>,
}

/// An installed plugin, as seen by one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PluginStatus {
    /// The plugin's name.
    pub name: String,
    /// Its version.
    pub version: String,
    /// BLAKE3 of its component, in hexadecimal.
    pub digest: String,
}

/// A node's own view of Raft.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftInfo {
    /// The node's number.
    pub id: NodeId,
    /// `host:port` that others dial.
    pub address: String,
    /// Its role.
    pub role: Role,
    /// Whether it is a voter.
    pub voter: bool,
    /// The leader and its address, if this node knows one.
    pub leader: Option<(NodeId, String)>,
    /// Raft's current term.
    pub term: u64,
    /// Term and index of the last entry in its log.
    pub last_log: (u64, u64),
    /// Index of the last entry that it knows to be committed.
    pub committed: u64,
    /// Index of the last entry applied to its state.
    pub applied: u64,
    /// Term and index of the last entry in its newest durable checkpoint: what a snapshot holds.
    pub snapshot: (u64, u64),
    /// The members, sorted by node.
    pub members: Vec<Member>,
    /// Milliseconds since a leader was last heard; 0 on the leader, `None` as long as none was.
    pub last_contact_ms: Option<u64>,
}

/// The cluster's clock on one node, as dates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockInfo {
    /// Date of the cluster's first command; `None` before the bootstrap.
    pub founded: Option<TimeNs>,
    /// Date of the last command that the node has applied.
    pub last: TimeNs,
    /// The date now.
    pub wall: TimeNs,
}

/// How the wall clocks of the members compare, as measured by the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockComparison {
    /// By how many nanoseconds each member's clock is ahead of the majority's; negative if it is behind. Members that have
    /// not reported are missing.
    pub ahead_ns: BTreeMap<NodeId, i64>,
    /// By how many nanoseconds the dates that the cluster shows are ahead of the majority's clocks. They are corrected
    /// automatically.
    pub dates_ahead_ns: i64,
}

/// A certificate on which a node depends and which needs an operator: it expires soon, or the node could not renew it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateWarning {
    /// `node`, `authority` or `client`, as in metrics, or one of this type's constants.
    pub certificate: String,
    /// The date on which it expires, RFC 3339. For issuers and slow commands, the time of the answer.
    pub expires: String,
    /// What is wrong and what to do about it, in one line.
    pub problem: String,
}

impl CertificateWarning {
    /// In place of a certificate: the node has no keys for the tokens of an issuer.
    pub const JWT_KEYS: &'static str = "jwt_keys";
    /// In place of a certificate: two members have two names for one issuer, or two issuers for one name.
    pub const JWT_CONFLICT: &'static str = "jwt_conflict";
    /// In place of a certificate: a member lacks an issuer, or a rule misses one. The health stays `ok`.
    pub const JWT_ISSUER: &'static str = "jwt_issuer";
    /// In place of a certificate: a [`SlowCommand`] holds up the node's writes.
    pub const SLOW_COMMAND: &'static str = "slow_command";
    /// In place of a certificate: a secret looks like a path, a variable or a comment. The health stays `ok`.
    pub const SECRET: &'static str = "secret";
    /// In place of a certificate: the node takes no part in its cluster until it knows that its directory may serve.
    pub const HELD: &'static str = "held";
    /// In place of a certificate: another member has writes that the cluster may lack. The health stays `ok`.
    pub const DISPUTED: &'static str = "disputed";
    /// In place of a certificate: the node's disk does not finish a write.
    pub const DISK_HUNG: &'static str = "disk_hung";

    /// A warning of a kind that is no certificate, and so does not expire.
    pub fn other(kind: &str, problem: String) -> Self {
        Self {
            certificate: kind.to_owned(),
            expires: String::new(),
            problem,
        }
    }
}

impl SlowCommand {
    /// The line for the status of a node, at the date `now`. The released status has no field for it, and older programs show
    /// such a line too.
    pub fn warning(&self, node: NodeId, now: String) -> CertificateWarning {
        CertificateWarning {
            certificate: CertificateWarning::SLOW_COMMAND.to_owned(),
            expires: now,
            problem: format!("on node {node}, {self}"),
        }
    }

    /// Reads what [`SlowCommand::warning`] has written.
    pub fn of(warning: &CertificateWarning) -> Option<Self> {
        if warning.certificate != CertificateWarning::SLOW_COMMAND {
            return None;
        }
        // From the end, because a plugin chooses the names of its jobs.
        let (names, took) = warning
            .problem
            .rsplit_once(" has held up all writes for ")?;
        let (command, plugin) = names.split_once('`')?.1.rsplit_once("` of the plugin ")?;
        let (seconds, runs) = match took.strip_suffix(" runs") {
            Some(took) => took.split_once(" s in ")?,
            None => (took.strip_suffix(" s")?, "1"),
        };
        Some(Self {
            plugin: plugin.to_owned(),
            command: command.to_owned(),
            seconds: seconds.parse().ok()?,
            runs: runs.parse().ok()?,
        })
    }
}

/// A node's status in JSON. It mentions clocks and certificates only if something is wrong with them.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct StatusRow<'a> {
    /// The status.
    #[serde(flatten)]
    pub status: &'a NodeStatus,
    /// By how many milliseconds its wall clock is ahead of the majority's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_ahead_ms: Option<i64>,
    /// By how many milliseconds the dates that the cluster shows are ahead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dates_ahead_ms: Option<i64>,
    /// Certificates that need an operator.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub certificates: &'a [CertificateWarning],
}

impl StatusRow<'_> {
    /// The health that is shown in place of `ok` or `lagging` if a warning says more. It is no [`Health`], because older programs
    /// could not decode it.
    pub fn degraded(&self) -> Option<&'static str> {
        let has = |kind: &str| self.certificates.iter().any(|it| it.certificate == kind);
        match self.status.health {
            Health::Ok | Health::Lagging if has(CertificateWarning::HELD) => Some("held"),
            Health::Ok | Health::Lagging if has(CertificateWarning::DISK_HUNG) => Some("disk_hung"),
            Health::Ok if has(CertificateWarning::JWT_CONFLICT) => Some("jwt_conflict"),
            Health::Ok if has(CertificateWarning::JWT_KEYS) => Some("no_keys"),
            Health::Ok if has(CertificateWarning::SLOW_COMMAND) => Some("slow_command"),
            _ => None,
        }
    }

    /// The JSON, with the [degraded](Self::degraded) health and the slow command, if there are any.
    pub fn shown(&self) -> impl Serialize {
        // A `Value` sorts its members, so ordinary rows do not become one.
        #[derive(Serialize)]
        #[serde(untagged)]
        enum Shown<Row> {
            Ordinary(Row),
            Degraded(serde_json::Value),
        }
        let slow = self.certificates.iter().find_map(SlowCommand::of);
        if self.degraded().is_none() && slow.is_none() {
            return Shown::Ordinary(self);
        }
        let mut certificates = self.certificates.to_vec();
        certificates.retain(|it| SlowCommand::of(it).is_none());
        let mut row = serde_json::json!(StatusRow {
            certificates: &certificates,
            ..*self
        });
        if let Some(health) = self.degraded() {
            row["health"] = health.into();
        }
        if let Some(slow) = slow {
            row["slow_command"] = serde_json::json!(slow);
        }
        Shown::Degraded(row)
    }
}

impl ClockComparison {
    /// Whether a clock is wrong by more than a second, so that an operator should correct it.
    pub fn is_wrong(ahead_ns: i64) -> bool {
        const WRONG_NS: u64 = 1_000_000_000;
        ahead_ns.unsigned_abs() > WRONG_NS
    }

    /// Adds the wrong clocks, and the certificates that need an operator, to the status of the nodes.
    pub fn rows<'a>(
        &self,
        rows: &'a [NodeStatus],
        certificates: &'a BTreeMap<NodeId, Vec<CertificateWarning>>,
    ) -> Vec<StatusRow<'a>> {
        const NS_PER_MS: i64 = 1_000_000;
        let ms = |ahead: i64| Self::is_wrong(ahead).then_some(ahead / NS_PER_MS);
        rows.iter()
            .map(|status| StatusRow {
                status,
                clock_ahead_ms: self.ahead_ns.get(&status.id).copied().and_then(ms),
                dates_ahead_ms: ms(self.dates_ahead_ns),
                certificates: certificates.get(&status.id).map_or(&[], Vec::as_slice),
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_read_back_whatever_the_name_of_a_job() {
        let odd = "job:a` of the plugin b has held up all writes for 1 s";
        for (command, runs) in [("grind", 1), ("timer:*", 40), (odd, 2)] {
            let slow = SlowCommand {
                plugin: "app".into(),
                command: command.into(),
                seconds: 2.5,
                runs,
            };
            assert_eq!(SlowCommand::of(&slow.warning(3, String::new())), Some(slow));
        }
    }
}
