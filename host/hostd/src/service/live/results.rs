//! The results of live queries that still hold at the newest revision, and what invalidates each. Its memory is bounded:
//! beyond the limits, queries run more often. It must not know subscribers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

use hostd_gateway::LiveReply;
use hostd_machine::{ReadIndex, View, WriteSet};
use hostd_protocol::TimeNs;

use super::run::{Run, Summary, revision_of};

/// Ranges of all read sets from which on new ones are made coarse.
const RANGES_MAX: usize = 200_000;

/// Recent writes that are kept, to see whether the result of a run that took some time still holds. Each write set counts as
/// one more key.
const HISTORY_KEYS_MAX: usize = 1 << 17;

pub(super) type Digest = [u8; 32];

/// Results by the numbers of their queries.
#[derive(Default)]
pub(super) struct Results {
    /// Of the newest view that was taken in.
    revision: u64,
    time: TimeNs,
    valid: BTreeMap<u64, (Arc<Summary>, Option<Arc<LiveReply>>)>,
    replies_bytes: usize,
    readers: ReadIndex,
    due: BTreeSet<(TimeNs, u64)>,
    /// Write sets, each with the revision that it leads to. It has all that came after the revision `history_start`.
    history: VecDeque<(u64, WriteSet)>,
    history_start: u64,
    history_keys: usize,
}

impl Results {
    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    pub(super) fn next_due(&self) -> Option<TimeNs> {
        self.due.first().map(|(time, _)| *time)
    }

    /// Whether new read sets should have few ranges.
    pub(super) fn is_crowded(&self) -> bool {
        self.readers.range_count() > RANGES_MAX
    }

    /// The result of a query, if it ran at one of these revisions.
    pub(super) fn get(&self, query: u64, revisions: RangeInclusive<u64>) -> Option<Run> {
        let (summary, reply) = self.valid.get(&query)?;
        revisions.contains(&summary.revision).then_some(())?;
        Some(Run {
            summary: Arc::clone(summary),
            reply: Arc::clone(reply.as_ref()?),
        })
    }

    /// The revision since which a query is known to have this outcome, if it has it now.
    pub(super) fn holds_since(&self, query: u64, digest: &Digest) -> Option<u64> {
        let (summary, _) = self.valid.get(&query)?;
        (summary.digest == *digest).then_some(summary.revision)
    }

    /// Keeps the result of a run, unless it is outdated. Returns whether it replaces another outcome, as that of a query
    /// that reads the clock can.
    pub(super) fn insert(&mut self, query: u64, run: &Run, replies_bytes_max: usize) -> bool {
        let summary = &run.summary;
        let known = self.valid.get(&query).map(|(known, _)| known);
        if known.is_some_and(|known| known.revision >= summary.revision) || !self.holds(summary) {
            return false;
        }
        let is_other = known.is_some_and(|known| known.digest != summary.digest);
        self.forget(query);
        self.readers.insert(query, &summary.reads);
        self.due.extend(summary.due.map(|due| (due, query)));
        let fits = self.replies_bytes + summary.bytes <= replies_bytes_max;
        if fits {
            self.replies_bytes += summary.bytes;
        }
        let reply = fits.then(|| Arc::clone(&run.reply));
        self.valid.insert(query, (Arc::clone(summary), reply));
        is_other
    }

    fn holds(&self, summary: &Summary) -> bool {
        let first = self
            .history
            .partition_point(|(revision, _)| *revision <= summary.revision);
        let mut later = self.history.range(first..);
        summary.revision >= self.history_start
            && summary.due.is_none_or(|due| due > self.time)
            && !later.any(|(_, written)| summary.reads.is_touched_by(written))
    }

    pub(super) fn forget(&mut self, query: u64) {
        let Some((summary, reply)) = self.valid.remove(&query) else {
            return;
        };
        self.readers.remove(query, &summary.reads);
        if let Some(due) = summary.due {
            self.due.remove(&(due, query));
        }
        if reply.is_some() {
            self.replies_bytes -= summary.bytes;
        }
    }

    /// Moves on to a newer view. Forgets the results that its writes or its time may have changed, and returns their queries.
    pub(super) fn invalidate(&mut self, view: &View, written: WriteSet) -> BTreeSet<u64> {
        (self.revision, self.time) = (revision_of(view), view.time());
        let mut queries = match &written {
            WriteSet::All => self.valid.keys().copied().collect(),
            WriteSet::Keys(keys) => self.readers.touched_by(keys),
        };
        let due = self.due.range(..=(self.time, u64::MAX));
        queries.extend(due.map(|(_, query)| query));
        for query in &queries {
            self.forget(*query);
        }
        if matches!(written, WriteSet::All) || written.key_count() > 0 {
            self.remember(written);
        }
        queries
    }

    fn remember(&mut self, written: WriteSet) {
        self.history_keys += written.key_count() + 1;
        self.history.push_back((self.revision, written));
        while self.history_keys > HISTORY_KEYS_MAX
            && let Some((revision, oldest)) = self.history.pop_front()
        {
            self.history_keys -= oldest.key_count() + 1;
            self.history_start = revision;
        }
    }
}
