//! Where the past is read.

use std::{ops::Range, sync::Arc};

use hostd_machine::{Catalogue, Replay, View};
use hostd_protocol::{
    Revision, TimeNs,
    backup::{Point, Target},
};
use hostd_replica::types::LogEntry;

use hostd_backup::HistoryError;

pub(crate) type Result<T> = std::result::Result<T, HistoryError>;

/// Checkpoints, and entries after them. Going back to an earlier checkpoint can be slow.
pub(crate) trait Source {
    fn extent(&self) -> Result<Extent>;

    /// The first of these entries, at least one.
    fn read(&mut self, entries: Range<u64>) -> Result<Vec<LogEntry>>;

    /// The index after the last entry that has at most this time; 0 if there is none.
    fn end_at(&mut self, time: TimeNs) -> Result<u64>;

    /// A replay from the checkpoint with this end.
    fn begin(&mut self, end: u64) -> Result<Replay>;

    /// Whether the interval that was begun last is known to have the same results here as in the cluster.
    fn is_reproduced(&mut self) -> Result<bool>;

    /// Reports progress.
    fn count_replayed(&self) {}

    /// Reports how far a replay to the newest state has come.
    fn reach(&self, _: Point) {}

    /// Reports long work that comes before the next command.
    fn announce(&self, _activity: &'static str) {}

    /// What an interval did to the rows at two stored keys; `None` if only a replay can tell.
    fn touches(&mut self, interval: Range<u64>, keys: [&[u8]; 2]) -> Result<Option<[Touch; 2]>>;

    /// The plugins at an entry, as far as they are known without a replay: see [`Catalogue::is_certain_at`].
    fn plugins_at(&mut self, index: u64) -> Result<Option<Arc<Catalogue>>>;

    /// The state at a target, and the first revision that it lacks; `None` if it is too old.
    fn state_at(&mut self, target: Target) -> Result<Option<(Revision, Arc<View>)>>;
}

/// How a row differs between two checkpoints.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Touch {
    Same,
    Written,
    Removed,
}

/// What a source has.
pub(crate) struct Extent {
    /// The ends and times of its checkpoints, in order; at least one.
    pub(crate) checkpoints: Vec<(u64, TimeNs)>,
    /// Its entries, in order.
    pub(crate) logged: Vec<Range<u64>>,
    /// The end of the newest state.
    pub(crate) end: u64,
    /// What is added to a time for its date.
    pub(crate) correction: i64,
    /// A node limits the size of answers, and the work for [`Detail::Cheap`](hostd_protocol::past::Detail::Cheap).
    pub(crate) is_node: bool,
}

impl Extent {
    /// The end of the newest state that has at most this time.
    pub(crate) fn end_at(&self, source: &mut dyn Source, time: TimeNs) -> Result<u64> {
        let checkpoint = self.checkpoints.iter().rfind(|it| it.1 <= time);
        Ok(source.end_at(time)?.max(checkpoint.map_or(0, |it| it.0)))
    }

    /// The interval that has this entry; `None` before the first checkpoint.
    pub(crate) fn interval_of(&self, index: u64) -> Option<Range<u64>> {
        let next = self.checkpoints.partition_point(|it| it.0 <= index);
        let start = self.checkpoints[next.checked_sub(1)?].0;
        Some(start..self.checkpoints.get(next).map_or(self.end, |it| it.0))
    }

    /// These entries up to the first that is missing.
    pub(crate) fn until_gap(&self, entries: Range<u64>) -> Range<u64> {
        let logged = self.logged.iter().find(|it| it.contains(&entries.start));
        entries.start..logged.map_or(entries.start, |it| it.end.min(entries.end))
    }

    /// Those of these entries that it has.
    pub(crate) fn within(&self, entries: Range<u64>) -> Vec<Range<u64>> {
        let common = |it: &Range<u64>| it.start.max(entries.start)..it.end.min(entries.end);
        let all = self.logged.iter().map(common);
        all.filter(|it| !it.is_empty()).collect()
    }
}

/// Reads entries in order. It borrows no source, so a search and a replay can take turns.
pub(crate) struct Entries {
    pub(crate) left: Range<u64>,
    read: std::vec::IntoIter<LogEntry>,
}

impl Entries {
    pub(crate) fn new(left: Range<u64>) -> Self {
        let read = Vec::new().into_iter();
        Self { left, read }
    }

    pub(crate) fn next(&mut self, source: &mut dyn Source) -> Result<Option<LogEntry>> {
        let Some(index) = self.left.next() else {
            return Ok(None);
        };
        if self.read.as_slice().is_empty() {
            self.read = source.read(index..self.left.end)?.into_iter();
        }
        let entry = self.read.next().filter(|it| it.log_id.index() == index);
        entry.map(Some).ok_or(HistoryError::Moved)
    }
}

/// The entries that have these commands.
pub(crate) fn entries_of(commands: &Range<Revision>) -> Range<u64> {
    commands.start.index..commands.end.index + u64::from(commands.end.position > 0)
}
