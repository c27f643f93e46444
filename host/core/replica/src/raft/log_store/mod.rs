//! The Raft log: durable through [`LogDatabase`], fast through its tail in memory.
//!
//! Appending returns at once; the entries can be read from then on, and the writer reports when
//! they are on disk. Vote, truncation and purge use the same queue, so the order on disk is the
//! order of the calls.
//!
//! This module must not know what an entry contains, or what happens once it is committed.

#[cfg(test)]
mod crashes;
mod database;
mod error;
mod group;
mod journal;
mod reader;
mod record;
mod rewrite;
mod rows;
mod sizes;
#[cfg(test)]
mod suite;
mod tail;
mod terms;
#[cfg(test)]
mod tests;
mod writer;

use std::{io, ops::Range, sync::Arc};

use hostd_protocol::NodeId;
use openraft::{
    LogState,
    storage::{IOFlushed, RaftLogStorage},
};
use tokio::sync::oneshot;

pub use self::error::OpenLogError;
pub use self::reader::LogReader;
pub use self::rewrite::rewrite_log;
pub(crate) use self::{
    database::{Change, LogDatabase, erase::LogErasure},
    error::Contradiction,
    record::Fact,
    record::{Record, read_entry},
    rewrite::epoch,
    writer::LogWriter,
};
use self::{
    group::{Group, State},
    writer::{Done, Write},
};
use crate::{
    observe,
    term_history::TermHistory,
    types::{LogEntry, LogId, TypeConfig, Vote},
};

/// The log of one Raft group.
#[derive(Clone)]
pub(crate) struct LogStore {
    group: Arc<Group>,
    writer: Arc<LogWriter>,
}

impl LogStore {
    /// The log of a group, verified as [`LogDatabase::verify_group`] says. About `tail_bytes` of the
    /// newest entries stay in memory.
    pub(crate) fn open(
        database: &Arc<LogDatabase>,
        writer: &Arc<LogWriter>,
        id: u64,
        tail_bytes: usize,
    ) -> Result<Self, OpenLogError> {
        Ok(Self {
            group: Group::open(database, id, tail_bytes)?,
            writer: Arc::clone(writer),
        })
    }

    /// A reader of this log.
    pub(crate) fn reader(&self) -> LogReader {
        LogReader::new(Arc::clone(&self.group))
    }

    /// Term and index of an entry, or of the last one before it that is there.
    pub(crate) fn up_to(&self, index: u64) -> io::Result<Option<LogId>> {
        let (last, purged) = {
            let state = self.group.read()?;
            (state.last, state.purged)
        };
        if last.is_none_or(|last| last.index() <= index) {
            return Ok(last);
        }
        let found = self.reader().read(index..index + 1, 1)?;
        Ok(found.first().map(|entry| entry.log_id).or(purged))
    }

    /// Whether this node has voted in a later term, or knows a leader of this one.
    pub(crate) fn outvotes(&self, vote: &Vote) -> bool {
        let own = self.group.read().map_or(None, |state| state.vote);
        own.is_some_and(|own| own > *vote)
    }

    /// Whether the last vote is for another node, as is that of each node that follows a leader.
    pub(crate) fn voted_for_another(&self, own: NodeId) -> io::Result<bool> {
        let vote = self.group.read()?.vote;
        Ok(vote.is_some_and(|vote| vote.leader_id.voted_for != own))
    }

    /// Saves that everything up to an entry is committed, as the state on disk shows.
    pub(crate) fn know_committed(&self, committed: LogId) -> io::Result<()> {
        self.group.write()?.know_committed(Some(committed));
        Ok(())
    }

    /// Saves that every entry is committed. Returns the last one.
    pub(crate) fn know_all_committed(&self) -> io::Result<Option<LogId>> {
        let mut state = self.group.write()?;
        let last = state.last;
        state.know_committed(last);
        Ok(last)
    }

    /// The committed entry of this log that another log contradicts, if there is one. `others` are
    /// entries of that log, in any order. Two logs with one entry in common are equal up to it, so
    /// it is enough to compare the newest entry that this log must have too.
    pub(crate) fn contradicted_by(
        &self,
        others: impl Iterator<Item = LogId>,
    ) -> io::Result<Option<LogId>> {
        let (committed, purged) = {
            let state = self.group.read()?;
            (state.committed, state.purged)
        };
        let Some(committed) = committed else {
            return Ok(None);
        };
        let comparable = others.filter(|other| other.index() <= committed.index());
        let Some(other) = comparable.max_by_key(LogId::index) else {
            return Ok(None);
        };
        let own = if other.index() == committed.index() {
            Some(committed)
        } else if Some(other.index()) <= purged.as_ref().map(LogId::index) {
            // What is purged cannot be compared any more, except that terms never fall.
            purged.filter(|purged| other.committed_leader_id() > purged.committed_leader_id())
        } else {
            let found = self.reader().read(other.index()..other.index() + 1, 1)?;
            found.first().map(|entry| entry.log_id)
        };
        Ok(own.filter(|own| *own != other))
    }

    /// Bytes of all entries that were appended since the log was opened.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.group.read().map_or(0, |state| state.appended_bytes)
    }

    /// Estimated size of these entries.
    pub(crate) fn bytes_of(&self, indexes: Range<u64>) -> u64 {
        self.group.read().map_or(0, |state| state.sizes.of(indexes))
    }

    /// The last purged index, and whether this log is new: it has no entries and no vote.
    pub(crate) fn beginning(&self) -> (Option<u64>, bool) {
        self.group.read().map_or((None, false), |state| {
            let purged = state.purged.as_ref().map(LogId::index);
            (purged, state.last.is_none() && state.vote.is_none())
        })
    }

    /// The last index that may be purged once everything up to `checkpoint` is durable elsewhere.
    /// Entries that are in memory anyway are kept, for followers that lag a little.
    pub(crate) fn purgeable(&self, checkpoint: u64) -> Option<u64> {
        let state = self.group.read().ok()?;
        let in_memory = state.tail.range();
        let upto = if in_memory.contains(&checkpoint) {
            in_memory.start.checked_sub(1)?
        } else {
            checkpoint
        };
        let purged = state.purged.as_ref().map(LogId::index);
        (purged < Some(upto)).then_some(upto)
    }

    /// Takes a step of [`LogDatabase::erase`], which blocks.
    pub(crate) fn erase(&self, at: LogErasure) -> io::Result<Option<LogErasure>> {
        self.group.database.erase(at)
    }

    /// See [`LogDatabase::set_incarnation`], which blocks.
    pub(crate) fn set_incarnation(&self, incarnation: u64) -> io::Result<()> {
        self.group.database.set_incarnation(incarnation)
    }

    /// See [`LogReader::history`].
    pub(crate) fn history(&self) -> TermHistory {
        self.reader().history()
    }

    /// See [`TermHistory::prepend`].
    pub(crate) fn prepend_history(&self, earlier: &TermHistory) {
        if let Ok(mut state) = self.group.write() {
            state.history.prepend(earlier);
        }
    }

    /// Saves that this directory has lost entries, so that it can be replaced.
    pub(crate) async fn note_incomplete(&self) -> io::Result<()> {
        self.note(Fact::Incomplete, true).await?;
        self.note(Fact::Contradicted, true).await
    }

    /// Saves that the log is used again.
    pub(crate) async fn forget_contradiction(&self) -> io::Result<()> {
        self.note(Fact::Incomplete, false).await?;
        self.note(Fact::Contradicted, false).await
    }

    /// Whether this fact is saved.
    pub(crate) fn knows(&self, fact: Fact) -> bool {
        let meta = self.group.database.group_meta(self.group.id);
        meta.facts.has(fact)
    }

    /// Saves this fact, or clears it.
    pub(crate) async fn note(&self, fact: Fact, on: bool) -> io::Result<()> {
        if on == self.knows(fact) {
            return Ok(());
        }
        let (sender, receiver) = oneshot::channel();
        {
            let mut state = self.group.write()?;
            let change = Change::Note {
                group: self.group.id,
                fact,
                on,
            };
            self.queue(&mut state, vec![change], 0, Done::Task(sender));
        }
        self.writer.commit_soon();
        receiver.await.map_err(io::Error::other)?
    }

    /// Queues a write under the lock of the state it belongs to, so that the order of the queue
    /// is the order of the changes.
    fn queue(&self, state: &mut State, changes: Vec<Change>, bytes: usize, done: Done) {
        state.writes += 1;
        let number = state.writes;
        let group = Arc::downgrade(&self.group);
        self.writer.push(Write {
            changes,
            bytes,
            durable: Some(Box::new(move || {
                if let Some(group) = group.upgrade()
                    && let Ok(mut state) = group.write()
                {
                    state.tail.evict(number);
                }
            })),
            done,
        });
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.group.read()?;
        Ok(LogState {
            last_purged_log_id: state.purged,
            last_log_id: state.last,
        })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        {
            let mut state = self.group.write()?;
            state.vote = Some(*vote);
            let change = Change::Vote {
                group: self.group.id,
                vote: *vote,
            };
            self.queue(&mut state, vec![change], 0, Done::Task(sender));
        }
        self.writer.commit_soon();
        receiver.await.map_err(io::Error::other)??;
        observe::voted(vote);
        Ok(())
    }

    /// Becomes durable with the next write that a caller waits for.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let mut state = self.group.write()?;
        state.know_committed(committed);
        let change = Change::Committed {
            group: self.group.id,
            committed,
        };
        self.queue(&mut state, vec![change], 0, Done::Nobody);
        Ok(())
    }

    /// Raft applies entries up to this one again. Purged entries are in the state already.
    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let state = self.group.read()?;
        Ok(state.committed.filter(|last| Some(*last) > state.purged))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = LogEntry> + Send,
        I::IntoIter: Send,
    {
        self.writer.check()?;
        let mut state = self.group.write()?;
        let number = state.writes + 1;
        let mut bytes = 0;
        let changes: Vec<Change> = entries
            .into_iter()
            .map(|entry| {
                observe::appended(&entry);
                let record = Record::new(&entry);
                bytes += record.len();
                state
                    .sizes
                    .add(record.index..record.index + 1, record.len() as u64);
                if state.last == state.purged {
                    state.first = record.index;
                }
                state.last = Some(entry.log_id);
                state.history.push(&entry);
                state.tail.push(entry, number);
                Change::Put {
                    group: self.group.id,
                    record,
                }
            })
            .collect();
        state.appended_bytes += bytes as u64;
        self.queue(&mut state, changes, bytes, Done::Raft(callback));
        drop(state);
        self.writer.commit_soon();
        Ok(())
    }

    /// Waits for the disk: a snapshot that is installed next goes to another file, and must not
    /// be durable beside entries that contradict it.
    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        let refused = {
            let mut state = self.group.write()?;
            if last >= state.last {
                return Ok(());
            }
            let kept = last.as_ref().map_or(0, |last| last.index() + 1);
            let refused = state
                .committed
                .filter(|committed| committed.index() >= kept);
            if refused.is_none() {
                state.tail.truncate(kept);
                state.history.truncate(kept);
                state.last = last;
                let change = Change::Truncate {
                    group: self.group.id,
                    from: kept,
                };
                self.queue(&mut state, vec![change], 0, Done::Task(sender));
            }
            refused
        };
        if let Some(committed) = refused {
            // So that the next start does not use the data.
            self.note(Fact::Contradicted, true).await?;
            return Err(io::Error::other(Contradiction(committed)));
        }
        self.writer.commit_soon();
        receiver.await.map_err(io::Error::other)?
    }

    /// Does not wait for the disk: a purged entry that comes back after a crash does no harm.
    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let mut state = self.group.write()?;
        if state.purged.as_ref() >= Some(&upto) {
            return Ok(());
        }
        state.tail.purge(upto.index());
        state.sizes.purge(upto.index());
        state.history.skip_to(upto);
        if state
            .last
            .as_ref()
            .is_none_or(|last| last.index() < upto.index())
        {
            state.last = Some(upto);
        }
        state.first = state.first.max(upto.index() + 1);
        state.purged = Some(upto);
        state.know_committed(Some(upto));
        let change = Change::Purge {
            group: self.group.id,
            purged: upto,
        };
        self.queue(&mut state, vec![change], 0, Done::Nobody);
        drop(state);
        self.writer.commit_soon();
        self.writer.sweep();
        Ok(())
    }
}
