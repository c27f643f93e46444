//! Removes the bytes of purged and truncated entries from the journal and from `log.redb`, in small steps between commits.
//!
//! Only space that no commit on disk needs is overwritten, so a crash loses nothing. The next process begins again.

use std::io;

use super::{LogDatabase, Writing};
use crate::types::GROUP;

/// Purged entries that one step removes from `log.redb`.
const SWEEP_ENTRIES: usize = 512;

/// How far the erasure of the log is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogErasure {
    /// The entries up to this index have to be purged.
    Purging(u64),
    /// Another first step, for truncated entries: they can be in any frame, so all are freed.
    Emptying,
    /// The journal is freed up to this position, since a frame can have both purged entries and others.
    Releasing(u64),
    /// The journal's free blocks are zeroed, from this offset on.
    ZeroingJournal(u64),
    /// `log.redb` is rewritten, once it has few entries.
    Rewriting,
    /// Its free pages are zeroed, from this offset on.
    ZeroingRows(u64),
    Done,
}

impl LogDatabase {
    /// Takes the next step. Returns `None` if it has to wait, because entries are kept for a member or the archive.
    pub(crate) fn erase(&self, at: LogErasure) -> io::Result<Option<LogErasure>> {
        if at == LogErasure::Rewriting && self.sweep(SWEEP_ENTRIES)? {
            return Ok(Some(at));
        }
        self.explained(|| {
            let writing = &mut *self.writing.lock();
            if std::mem::replace(&mut writing.has_failed, true) {
                return Err(io::Error::other("an earlier commit has failed"));
            }
            let next = self.erase_some(writing, at)?;
            writing.has_failed = false;
            Ok(next)
        })
    }

    fn erase_some(&self, writing: &mut Writing, at: LogErasure) -> io::Result<Option<LogErasure>> {
        let space = &mut writing.space;
        Ok(Some(match at {
            LogErasure::Purging(index) => {
                if self
                    .group_meta(GROUP)
                    .purged
                    .is_none_or(|it| it.index() < index)
                {
                    return Ok(None);
                }
                let needed = self.durable.lock().journal_index.needed();
                LogErasure::Releasing(needed.unwrap_or(space.end().position))
            }
            LogErasure::Emptying => LogErasure::Releasing(space.end().position),
            LogErasure::Releasing(position) if space.start().position < position => {
                self.release_oldest(space)?;
                at
            }
            LogErasure::Releasing(_) => LogErasure::ZeroingJournal(0),
            LogErasure::ZeroingJournal(offset) => {
                let next = self.journal.zero_free(space, offset)?;
                next.map_or(LogErasure::Rewriting, LogErasure::ZeroingJournal)
            }
            // Commits would wait for too long.
            LogErasure::Rewriting if self.rows.is_long() => return Ok(None),
            LogErasure::Rewriting => {
                let _no_readers = self.reading.write();
                self.rows.find_used_pages()?;
                self.rows.confirm_used_pages()?;
                LogErasure::ZeroingRows(0)
            }
            LogErasure::ZeroingRows(offset) => {
                let next = self.rows.file.zero_unused(offset)?;
                next.map_or(LogErasure::Done, LogErasure::ZeroingRows)
            }
            LogErasure::Done => at,
        }))
    }
}
