//! What is known of one group's log without the disk.

use std::{
    io,
    sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use super::{database::LogDatabase, error::OpenLogError, record::Record, sizes::Sizes, tail::Tail};
use crate::{
    term_history::TermHistory,
    types::{LogId, Vote},
};

/// The log as Raft sees it. Queued writes are included, although they are not on disk yet.
pub(super) struct Group {
    pub(super) id: u64,
    pub(super) database: Arc<LogDatabase>,
    pub(super) state: RwLock<State>,
}

pub(super) struct State {
    pub(super) vote: Option<Vote>,
    /// The last entry that this node knows to be committed. No entry up to this one is ever
    /// replaced.
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
    pub(super) last: Option<LogId>,
    /// Index of the first entry that is there, if there is one.
    pub(super) first: u64,
    pub(super) tail: Tail,
    pub(super) sizes: Sizes,
    pub(super) history: TermHistory,
    /// Number of the last write that was queued.
    pub(super) writes: u64,
    /// Bytes of all entries since the log was opened, to know how much was
    /// logged in between.
    pub(super) appended_bytes: u64,
}

impl State {
    pub(super) fn know_committed(&mut self, committed: Option<LogId>) {
        self.committed = self.committed.max(committed);
    }
}

impl Group {
    pub(super) fn open(
        database: &Arc<LogDatabase>,
        id: u64,
        tail_bytes: usize,
    ) -> Result<Arc<Self>, OpenLogError> {
        let meta = database.group_meta(id);
        let mut tail = Tail::new(tail_bytes);
        let mut last = meta.purged;
        let first = meta.purged.as_ref().map_or(0, |purged| purged.index() + 1);
        let mut sizes = Sizes::default();
        let mut history = TermHistory::default();
        if let Some(purged) = meta.purged {
            history.skip_to(purged);
        }
        database.verify_group(id, |entry| {
            let index = entry.log_id.index();
            if last == meta.purged && index > first {
                sizes.add(first..index, database.moved_bytes());
            }
            sizes.add(index..index + 1, Record::new(&entry).len() as u64);
            last = Some(entry.log_id);
            history.push(&entry);
            tail.push(entry, 0);
            tail.evict(0);
        })?;
        if let (Some(committed), Some(last)) = (meta.committed, last)
            && committed.index() > last.index()
            && committed < last
        {
            return Err(database.damaged(format!(
                "entries up to {} are known to be committed, and it has others from entry {} on",
                committed.index(),
                last.index()
            )));
        }
        // This node may have applied more than it had on disk, because a majority of the others had
        // it.
        let committed = meta.committed.min(last).max(meta.purged);
        Ok(Arc::new(Self {
            id,
            database: Arc::clone(database),
            state: RwLock::new(State {
                vote: meta.vote,
                committed,
                purged: meta.purged,
                last,
                first,
                tail,
                sizes,
                history,
                writes: 0,
                appended_bytes: 0,
            }),
        }))
    }

    pub(super) fn read(&self) -> io::Result<RwLockReadGuard<'_, State>> {
        self.state.read().map_err(|_| poisoned())
    }

    pub(super) fn write(&self) -> io::Result<RwLockWriteGuard<'_, State>> {
        self.state.write().map_err(|_| poisoned())
    }
}

fn poisoned() -> io::Error {
    io::Error::other("the log's state is unknown after a panic")
}
