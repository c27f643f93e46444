//! Reading the log, from memory where it can.

use std::{
    collections::VecDeque,
    fmt::Debug,
    io,
    ops::{Bound, Range, RangeBounds},
    sync::Arc,
};

use bytes::Bytes;
use futures_util::{Stream, stream};
use hostd_protocol::NodeId;
use openraft::{EntryPayload, storage::RaftLogReader};

use super::{database::LogDatabase, error::OpenLogError, group::Group, record::entry_bytes};
use crate::{
    files::LogDisk,
    term_history::TermHistory,
    types::{GROUP, LogEntry, LogId, Payload, TypeConfig, Vote},
};

/// Bytes of entries that one read for replication or apply returns at most, unless one entry
/// alone is larger.
const READ_BYTES_MAX: usize = 1 << 20;

/// Reads one group's log. Any number may read at the same time.
#[derive(Clone)]
pub struct LogReader {
    group: Arc<Group>,
}

impl LogReader {
    pub(super) fn new(group: Arc<Group>) -> Self {
        Self { group }
    }

    /// The log of a group that is only read. Every entry is read and verified first, and about
    /// `tail_bytes` of the newest ones stay in memory.
    pub(crate) fn open(
        database: &Arc<LogDatabase>,
        id: u64,
        tail_bytes: usize,
    ) -> Result<Self, OpenLogError> {
        Group::open(database, id, tail_bytes).map(Self::new)
    }

    /// The same for the files of a stopped node, which are not changed.
    pub(crate) fn of_stopped(
        disk: LogDisk,
        node: NodeId,
        tail_bytes: usize,
    ) -> Result<Self, OpenLogError> {
        let database = Arc::new(LogDatabase::open_read_only(disk, node)?);
        Self::open(&database, GROUP, tail_bytes)
    }

    /// The terms of this log, also those of purged entries.
    pub(crate) fn history(&self) -> TermHistory {
        let state = self.group.read();
        state
            .map(|it| it.history.clone().committed_to(it.committed))
            .unwrap_or_default()
    }

    /// Index of the last entry that is known to be committed; 0 when there is none.
    pub fn committed_index(&self) -> u64 {
        let committed = self.group.read().map_or(None, |state| state.committed);
        committed.as_ref().map_or(0, LogId::index)
    }

    /// Index of the last entry; 0 when there is none.
    pub fn last_index(&self) -> u64 {
        let last = self.group.read().map_or(None, |state| state.last);
        last.as_ref().map_or(0, LogId::index)
    }

    /// Index of the first entry that is there, if there is one.
    pub fn first(&self) -> Option<u64> {
        let state = self.group.read().ok()?;
        state.last.as_ref().map(|_| state.first)
    }

    /// The entries of `indexes` that the log holds, in order, stopping after `bytes_max` bytes
    /// but never before the first.
    pub fn read(&self, indexes: Range<u64>, bytes_max: usize) -> io::Result<Vec<LogEntry>> {
        self.group
            .database
            .guarded(|| self.read_unguarded(indexes, bytes_max))
    }

    /// Reads the commands that `entries_stream` has left out of these consecutive entries.
    pub(crate) fn restore_payloads(&self, entries: Vec<&mut LogEntry>) -> io::Result<()> {
        let is_omitted = |entry: &&mut LogEntry| matches!(&entry.payload, EntryPayload::Normal(payload) if payload.bytes().is_empty());
        let Some(first) = entries.first().filter(|_| entries.iter().any(is_omitted)) else {
            return Ok(());
        };
        let start = first.log_id.index();
        let mut stored = self
            .read(start..start + entries.len() as u64, usize::MAX)?
            .into_iter();
        for entry in entries {
            let whole = stored.next().filter(|whole| whole.log_id == entry.log_id);
            *entry = whole.ok_or_else(|| missing(entry.log_id.index()))?;
        }
        Ok(())
    }

    fn read_unguarded(&self, indexes: Range<u64>, bytes_max: usize) -> io::Result<Vec<LogEntry>> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut take = |entry: LogEntry| {
            bytes += entry_bytes(&entry);
            entries.push(entry);
            bytes < bytes_max
        };

        let state = self.group.read()?;
        let end = state.last.as_ref().map_or(0, |last| last.index() + 1);
        let wanted = indexes.start.max(state.first)..indexes.end.min(end);
        let in_memory = state.tail.range();
        let held = !in_memory.is_empty() && in_memory.start <= wanted.start;
        if held || wanted.is_empty() {
            for entry in state.tail.read(wanted) {
                if !take(entry.clone()) {
                    break;
                }
            }
            return Ok(entries);
        }

        // What is not in memory is on disk: an entry leaves memory only then. The transaction
        // begins under the lock, so that disk and memory are of the same moment.
        let memory_start = if in_memory.is_empty() {
            wanted.end
        } else {
            in_memory.start
        };
        let on_disk = wanted.start..wanted.end.min(memory_start);
        let rows = self
            .group
            .database
            .entries(self.group.id, on_disk.clone())?;
        let rest: Vec<LogEntry> = state.tail.read(on_disk.end..wanted.end).cloned().collect();
        drop(state);
        let mut expected = on_disk.start;
        for entry in rows {
            let entry = entry?;
            if entry.log_id.index() != expected {
                break;
            }
            expected += 1;
            if !take(entry) {
                return Ok(entries);
            }
        }
        if expected != on_disk.end {
            return Err(missing(expected));
        }
        for entry in rest {
            if !take(entry) {
                break;
            }
        }
        Ok(entries)
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<LogEntry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        self.read(half_open(&range), usize::MAX)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.group.read()?.vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<LogEntry>> {
        self.read(start..end, READ_BYTES_MAX)
    }

    /// Leaves the commands out. openraft collects this whole stream before it applies the first entry, and reads 1024 entries
    /// ahead, so a node that is far behind would hold its backlog in memory. The state machine gets them from
    /// `LogReader::restore_payloads`.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<LogEntry>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let steps = Steps {
            reader: self.clone(),
            left: half_open(&range),
            read: VecDeque::new(),
            has_begun: false,
        };
        stream::unfold(steps, |mut steps| async {
            steps.next().await.map(|entry| (entry, steps))
        })
    }
}

/// A long read in steps, so that it never holds much.
struct Steps {
    reader: LogReader,
    left: Range<u64>,
    read: VecDeque<LogEntry>,
    has_begun: bool,
}

impl Steps {
    async fn next(&mut self) -> Option<io::Result<LogEntry>> {
        if self.read.is_empty() && !self.left.is_empty() {
            if std::mem::replace(&mut self.has_begun, true) {
                // The entries before these are applied in the same task.
                tokio::task::yield_now().await;
            }
            match self.reader.read(self.left.clone(), READ_BYTES_MAX) {
                Ok(entries) => self.read = entries.into(),
                Err(error) => {
                    self.left = 0..0;
                    return Some(Err(error));
                }
            }
        }
        let mut entry = self.read.pop_front()?;
        if let EntryPayload::Normal(payload) = &mut entry.payload {
            *payload = Payload::from_bytes(Bytes::new());
        }
        self.left.start = entry.log_id.index() + 1;
        Some(Ok(entry))
    }
}

fn missing(index: u64) -> io::Error {
    let message = format!("entry {index} of the log is missing");
    io::Error::new(io::ErrorKind::InvalidData, message)
}

fn half_open(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end.max(start)
}
