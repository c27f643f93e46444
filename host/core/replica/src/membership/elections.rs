//! Who may stand for election.
//!
//! openraft knows a member by its number alone, and takes each membership in the log for the
//! present one as soon as it is appended. A directory that is new under the number of an old
//! member reads the memberships of the past first. If that member was once the only voter, the
//! new directory would be a majority of its own and lead at once.
//!
//! So elections are off in openraft from the start, and on only while the newest membership in the
//! log, committed or not, names this node with its incarnation. A transfer of leadership, which
//! starts an election that openraft does not switch off, is refused under the same condition.
//!
//! This task hears of a new membership a moment after openraft does. Switching elections on late
//! delays an election. Switching them off late does no harm either: the newest membership stops
//! naming this directory only when
//!
//! - a committed change has removed the member, in an entry after the one that took its vote, or
//! - the entry that added the member is cut off the log because it was not committed. The newest
//!   membership is then the one before, which does not have the number at all: a number changes its
//!   directory by two entries, and the first is committed before the second is proposed.
//!
//! Either way this number does not vote, and openraft starts no election for a node that does not
//! vote. A snapshot is no exception: it holds the membership of a committed entry that is newer than
//! what this node knows to be committed.
//!
//! A node that has heard from a leader neither votes nor stands for election for some time. That must outlast the
//! process. So this node begins as if it had heard from its leader just before ([`crate::raft::promise`]).

use std::sync::Arc;

use crate::{cluster::Cluster, raft::promise::Promise};

/// Switches openraft's elections on and off. Runs until the replica stops.
pub(crate) async fn keep_elections(cluster: Arc<Cluster>, promise: Promise) {
    let mut server = cluster.raft().changes();
    let mut diverged = cluster.state().progress().diverged.clone();
    let mut doubts = cluster.hold().doubts();
    loop {
        let bound = promise.holds();
        let may_stand = !bound && cluster.may_lead();
        cluster.raft().runtime_config().elect(may_stand);
        let changed = tokio::select! {
            changed = server.changed() => changed.is_ok(),
            changed = diverged.changed() => changed.is_ok(),
            changed = doubts.changed() => changed.is_ok(),
            () = promise.ended(), if bound => true,
        };
        if !changed {
            return;
        }
    }
}
