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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    #[default]
    Unknown,
}

/// Whether a node can do its work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    #[default]
    Unreachable,
}

/// The status of all members, as `hostctl status` shows it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// Sorted by node.
    pub members: Vec<MemberStatus>,
    /// By how many milliseconds the dates that the cluster shows are ahead of the majority's clocks, if that is more than
    /// a second. They are corrected automatically.
    pub dates_ahead_ms: Option<i64>,
}

/// The status of one member. Its fields are also those of the JSON in `hostctl status` and `GET /v1/status`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MemberStatus {
    /// Its role, progress and plugins.
    #[serde(flatten)]
    pub node: NodeStatus,
    /// By how many milliseconds its wall clock is ahead of the majority's, if that is more than a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_ahead_ms: Option<i64>,
    /// The command that holds up its writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_command: Option<SlowCommand>,
    /// What needs an operator.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// Something about a member that needs an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Warning {
    /// What it is about.
    pub kind: WarningKind,
    /// What is wrong and what to do about it, in one line.
    pub message: String,
    /// The date on which the certificate expires, RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
}

/// What a [`Warning`] is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum WarningKind {
    /// The node's certificate expires soon, or could not be renewed.
    NodeCertificate,
    /// The CA's certificate expires soon.
    AuthorityCertificate,
    /// The certificate that RESP and HTTP clients see expires soon.
    ClientCertificate,
    /// The node has no keys for the tokens of an issuer.
    JwtKeys,
    /// Two members have two names for one issuer, or two issuers for one name.
    JwtConflict,
    /// A member lacks an issuer, or a rule misses one.
    JwtIssuer,
    /// A secret looks like a path, a variable or a comment.
    Secret,
    /// The node takes no part in its cluster until it knows that its directory may serve.
    Held,
    /// Another member has writes that the cluster may lack.
    Disputed,
    /// The node's disk does not finish a write.
    DiskHung,
    /// Requests come through a proxy that the node does not trust.
    UntrustedProxy,
    /// The node has shed requests in the last minute.
    Overloaded,
    /// A kind that only a newer hostd knows.
    #[default]
    #[serde(other)]
    Other,
}

impl Warning {
    /// A warning without a date.
    pub fn new(kind: WarningKind, message: String) -> Self {
        Self {
            kind,
            message,
            expires: None,
        }
    }
}

impl From<NodeStatus> for MemberStatus {
    fn from(node: NodeStatus) -> Self {
        Self {
            node,
            ..Self::default()
        }
    }
}

impl MemberStatus {
    /// The health that is shown in place of `ok` or `lagging`, if a warning or a slow command says more.
    pub fn degraded(&self) -> Option<&'static str> {
        let has = |kind| self.warnings.iter().any(|it| it.kind == kind);
        match self.node.health {
            Health::Ok | Health::Lagging if has(WarningKind::Held) => Some("held"),
            Health::Ok | Health::Lagging if has(WarningKind::DiskHung) => Some("disk_hung"),
            Health::Ok if has(WarningKind::JwtConflict) => Some("jwt_conflict"),
            Health::Ok if has(WarningKind::JwtKeys) => Some("no_keys"),
            Health::Ok if self.slow_command.is_some() => Some("slow_command"),
            _ => None,
        }
    }

    /// A line for each warning, and one for the slow command.
    pub fn problems(&self) -> impl Iterator<Item = String> {
        let slow = self
            .slow_command
            .as_ref()
            .map(|it| it.on_node(self.node.id));
        self.warnings
            .iter()
            .map(|it| it.message.clone())
            .chain(slow)
    }
}

impl ClusterStatus {
    /// The members, with the clocks that are wrong.
    pub fn new(mut members: Vec<MemberStatus>, clocks: &ClockComparison) -> Self {
        for member in &mut members {
            member.clock_ahead_ms = clocks
                .ahead_ns
                .get(&member.node.id)
                .copied()
                .and_then(wrong_ms);
        }
        Self {
            members,
            dates_ahead_ms: wrong_ms(clocks.dates_ahead_ns),
        }
    }
}

/// A difference of clocks in milliseconds, if it is large enough for an operator to correct it.
fn wrong_ms(ahead_ns: i64) -> Option<i64> {
    ClockComparison::is_wrong(ahead_ns).then_some(ahead_ns / 1_000_000)
}

/// A node's role, progress and plugins. Programs can name all of its fields, so new ones belong in [`MemberStatus`]. The
/// default is that of a node that does not answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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

impl ClockComparison {
    /// Whether a clock is wrong by more than a second, so that an operator should correct it.
    pub fn is_wrong(ahead_ns: i64) -> bool {
        const WRONG_NS: u64 = 1_000_000_000;
        ahead_ns.unsigned_abs() > WRONG_NS
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::tagged;

    #[test]
    fn the_status_of_a_newer_node_is_read_without_what_is_new() {
        let mut member = MemberStatus::from(NodeStatus {
            id: 3,
            term: u64::MAX,
            ..NodeStatus::default()
        });
        let mut newer = json!({ "members": [member], "new": { "deep": [1] } });
        newer["members"][0]["new"] = json!(1.5);
        newer["members"][0]["warnings"] = json!([{ "kind": "new", "message": "look", "new": 1 }]);

        member
            .warnings
            .push(Warning::new(WarningKind::Other, "look".into()));
        let status: ClusterStatus = tagged::decode(&tagged::encode(&newer)).unwrap();
        assert_eq!(status.members, [member]);
    }
}
