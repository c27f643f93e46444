//! Changes entries in the log of a stopped node, which Raft never does.
//!
//! Raft takes two entries with the same term and index for the same entry. So the changed entry, all later ones and the vote
//! move to much higher terms, by the same amount on every node. Among the nodes that were rewritten alike, Raft continues as
//! before. To any other node, the entries are those of a later leader: it replaces its own if it has not committed them, and
//! otherwise it stops (`network/contradiction`). So no two nodes run with different versions of an entry.

use std::{io, sync::Arc};

use hostd_protocol::{NodeId, Revision};

use super::{Change, LogDatabase, LogReader, Record};
use crate::{
    files::LogDisk,
    types::{GROUP, LogEntry, LogId, Vote, log_id, term_and_index},
};

/// The terms from one rewrite to the next. Elections never raise the term that far.
const EPOCH_TERMS: u64 = 1_000_000_000;

/// A number that rises with each rewrite of the log that ends with this entry.
pub(crate) fn epoch(last: Option<LogId>) -> u64 {
    last.map_or(0, |last| term_and_index(&last).0 / EPOCH_TERMS)
}

/// It depends on the command, so that nodes which were rewritten for different ones contradict each other too.
#[hostd_planted::site("skip-keeps-terms")]
fn term_shift(Revision { index, position }: Revision) -> u64 {
    EPOCH_TERMS + (index % 997 * 101 + u64::from(position) % 101) * 100
}

/// Lets `change` edit the entry with the command at `from`, and each later one. One commit writes them all.
pub fn rewrite_log(
    disk: LogDisk,
    node: NodeId,
    from: Revision,
    mut change: impl FnMut(&mut LogEntry) -> io::Result<()>,
) -> io::Result<()> {
    // The log exists, so it needs no random identity.
    let database = Arc::new(LogDatabase::open(disk, node, || 0).map_err(io::Error::other)?);
    let reader = LogReader::open(&database, GROUP, 0).map_err(io::Error::other)?;
    let (group, shift) = (GROUP, term_shift(from));
    let shifted = |id: LogId| log_id(term_and_index(&id).0 + shift, id.index());
    let from = from.index;
    let mut changes = vec![Change::Truncate { group, from }];
    for mut entry in reader.read(from..u64::MAX, usize::MAX)? {
        change(&mut entry)?;
        entry.log_id = shifted(entry.log_id);
        let record = Record::new(&entry);
        changes.push(Change::Put { group, record });
    }
    let meta = database.group_meta(group);
    if let Some(Vote { leader_id, .. }) = meta.vote {
        // Not as a committed vote: with that, a former leader would lead again without an election.
        let vote = Vote::new(leader_id.term + shift, leader_id.voted_for);
        changes.push(Change::Vote { group, vote });
    }
    if let Some(committed) = meta.committed.filter(|it| it.index() >= from) {
        let committed = Some(shifted(committed));
        changes.push(Change::Committed { group, committed });
    }
    database.commit(changes)
}
