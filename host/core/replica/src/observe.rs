//! Trace events for the simulator's checks: facts about this replica.
//!
//! Without a simulator they cost a load and a branch.
//!
//! This module must not know what the simulator checks.

use hostd_machine::Position;
use openraft::EntryPayload;

use crate::types::{LogEntry, Membership, Vote, term_and_index};

/// The events' target.
pub(crate) const TARGET: &str = "hostd_observed";

/// Whether a simulator receives the events.
pub(crate) fn listening() -> bool {
    tracing::enabled!(target: TARGET, tracing::Level::TRACE)
}

/// The first eight bytes of a hash, as a number.
fn short(hash: &[u8; 32]) -> u64 {
    u64::from_le_bytes(*hash.first_chunk().expect("a hash has 32 bytes"))
}

/// A hash of an entry's content.
fn content(entry: &LogEntry) -> u64 {
    let hash = match &entry.payload {
        EntryPayload::Blank => blake3::hash(b"blank"),
        EntryPayload::Normal(payload) => blake3::hash(payload.bytes()),
        EntryPayload::Membership(membership) => {
            blake3::hash(&hostd_protocol::codec::encode(membership))
        }
    };
    short(hash.as_bytes())
}

/// An entry was put into this node's log.
pub(crate) fn appended(entry: &LogEntry) {
    if listening() {
        let (term, index) = term_and_index(&entry.log_id);
        tracing::trace!(target: TARGET, term, index, content = content(entry), "appended");
    }
}

/// The changes of these events are durable.
pub(crate) fn durable(events: Vec<(&'static str, u64)>) {
    for (what, index) in events {
        tracing::trace!(target: TARGET, index, "{what}");
    }
}

/// This follower ignores a commit, to apply its entries with later ones.
pub(crate) fn commit_deferred() {
    tracing::trace!(target: TARGET, "commit deferred");
}

/// An entry is about to be applied here, so it is committed.
pub(crate) fn applying(entry: &LogEntry) {
    if listening() {
        let (term, index) = term_and_index(&entry.log_id);
        tracing::trace!(target: TARGET, term, index, content = content(entry), "applying");
    }
}

/// What an entry contains. That includes secrets, so only a simulated node reports it.
pub(crate) fn payload(entry: &LogEntry) {
    let index = entry.log_id.index();
    match &entry.payload {
        openraft::EntryPayload::Blank => {}
        openraft::EntryPayload::Normal(payload) => {
            tracing::trace!(target: TARGET, index, bytes = &payload.bytes()[..], "payload");
        }
        openraft::EntryPayload::Membership(members) => {
            let stored = crate::types::StoredMembership::new(Some(entry.log_id), members.clone());
            let bytes = crate::types::wire::encode_membership(&stored);
            tracing::trace!(target: TARGET, index, bytes = &bytes[..], "members");
        }
    }
}

/// The entries up to this one are no longer kept for the archive.
pub(crate) fn backlog_dropped(index: u64, bytes: u64) {
    tracing::trace!(target: TARGET, index, bytes, "backlog dropped");
}

/// An entry was applied here. The cluster's clock shows `time`, and the cluster version `rules` is in force after it.
pub(crate) fn applied(position: Position, time: u64, rules: u32) {
    tracing::trace!(target: TARGET, index = position.index, time, rules, "applied");
}

/// This node's vote is on disk. It is for a candidate or, once there is one, for the leader of the term.
pub(crate) fn voted(vote: &Vote) {
    tracing::trace!(
        target: TARGET,
        term = vote.leader_id().term,
        candidate = vote.leader_id().voted_for,
        leads = u64::from(vote.is_committed()),
        "voted"
    );
}

/// This node leads, as the directory with this incarnation.
pub(crate) fn leads(term: u64, incarnation: u64) {
    tracing::trace!(target: TARGET, term, incarnation, "leads");
}

/// After all nodes were off, a leader starts the cluster's clock again: by the wall clocks, or without them if `unknown`.
pub(crate) fn clock_begins(unknown: bool) {
    tracing::trace!(target: TARGET, unknown = u64::from(unknown), "clock begins");
}

/// A checkpoint is durable here.
pub(crate) fn checkpoint(index: u64, digest: &[u8; 32]) {
    tracing::trace!(target: TARGET, index, digest = short(digest), "checkpoint");
}

/// The leader with this vote begins or resumes to send the snapshot at `index`, of which `bytes` are here.
pub(crate) fn copying(vote: &Vote, index: u64, bytes: u64) {
    let (term, leader) = (vote.leader_id().term, vote.leader_id().voted_for);
    tracing::trace!(target: TARGET, term, leader, index, bytes, "copying");
}

/// A chunk has arrived, and `bytes` of the snapshot are here now.
pub(crate) fn copied(bytes: u64) {
    tracing::trace!(target: TARGET, bytes, "copied");
}

/// This node cannot give a member what it needs from before `index`.
pub(crate) fn given_up(member: u64, index: u64) {
    tracing::trace!(target: TARGET, member, index, "given up");
}

/// A snapshot has replaced this node's state.
pub(crate) fn installed(index: u64, digest: &[u8; 32]) {
    tracing::trace!(target: TARGET, index, digest = short(digest), "installed");
}

/// A membership is applied here, so it is committed: each of its members, with the incarnation of its directory, and
/// whether it votes.
pub(crate) fn membership(index: u64, membership: &Membership) {
    if listening() {
        for (member, node) in membership.nodes() {
            let incarnation = node.incarnation;
            let votes = u64::from(membership.voter_ids().any(|voter| voter == *member));
            tracing::trace!(
                target: TARGET,
                index,
                member = *member,
                incarnation,
                votes,
                "member"
            );
        }
    }
}

/// This node applied a membership in which it votes, as the directory that it has now.
pub(crate) fn votes() {
    tracing::trace!(target: TARGET, "votes");
}

/// This node found that its state differs from the majority's.
pub(crate) fn quarantined() {
    tracing::trace!(target: TARGET, "quarantined");
}
