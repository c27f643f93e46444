//! The past that an archive has. Everything here blocks. It must not know who asks.

use std::{
    io,
    ops::Range,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use hostd_machine::{Breach, Catalogue, ChangedRows, Replay, View};
use hostd_protocol::{
    LogLine, Revision, TimeNs,
    backup::{Point, Target},
    migration::UpgradeOptions,
    past::{Answer, LogExcerpt, Question, RowHistory, Secrets},
};
use hostd_replica::{
    inspect::EntryPayload,
    types::{LogEntry, time_of},
};

use crate::blame::invariants::{Blame, BlameQuery};
use crate::blame::ownership::{OwnershipBlame, OwnershipQuery, Search};
use crate::dry_run::archived::ArchivedTrial;
use crate::past::inquiry::{Cache, Inquiry};
use crate::past::source::{Extent, Result, Source, Touch};
use hostd_backup::{ArchiveError, HistoryError, Recovery};

/// Bytes of entries that are read at once. The objects that were fetched ahead are fetched again afterwards.
const READ_BYTES: usize = 64 << 20;

/// Answers questions from an archive.
pub struct ArchivedPast {
    recovery: Recovery,
    secrets: Option<Secrets>,
    cache: Cache,
}

impl ArchivedPast {
    /// `now` is what the running cluster declares secret. Without it, the archive's newest state is built to learn that.
    pub fn new(recovery: Recovery, now: Option<Secrets>) -> Self {
        Self {
            recovery,
            secrets: now,
            cache: Cache::default(),
        }
    }

    /// The objects that are missing, or were found damaged so far.
    pub fn problems(&self) -> Vec<String> {
        self.recovery.reader.problems()
    }

    /// The answer, which is never [`Answer::OutOfReach`]. A query sees `identity` as its caller.
    pub fn answer(&mut self, identity: &str, question: &Question) -> Result<Answer> {
        let mut answer = self.inquire(|it| it.answer(identity, question))?;
        match &mut answer {
            Answer::OutOfReach(_) => return Err(self.recovery.reader.unavailable(0).into()),
            Answer::History(RowHistory { reach, .. }) | Answer::Log(LogExcerpt { reach, .. })
                if !reach.is_complete =>
            {
                reach.notes.extend(self.recovery.reader.parent_advice());
            }
            _ => {}
        }
        Ok(answer)
    }

    /// Replays the calls from a moment on with another version of their plugin.
    pub fn dry_run(
        &mut self,
        component: &[u8],
        since: Target,
        options: UpgradeOptions,
    ) -> Result<ArchivedTrial> {
        self.inquire(|it| it.dry_run(component, since, options))
    }

    /// Finds the first command after which an invariant fails.
    pub fn blame(&mut self, query: &BlameQuery) -> Result<Blame> {
        self.inquire(|it| it.blame(query))
    }

    /// Finds all writes that break ownership checks. `report` gets each call with its breaches, the oldest first.
    pub fn blame_ownership(
        &mut self,
        query: &OwnershipQuery,
        report: impl FnMut(&LogLine, &[Breach]) -> io::Result<()>,
    ) -> Result<OwnershipBlame> {
        let mut search = Search {
            blame: OwnershipBlame::default(),
            last: None,
            report,
        };
        self.inquire(|it| it.blame_ownership(query, &mut search))?;
        Ok(search.blame)
    }

    /// The first revision that the state at a target lacks, and that state. It can be read while `self` is kept.
    pub fn state(&mut self, target: Target) -> Result<(Revision, View)> {
        // This gets around damaged objects, and leaves the state in the cache.
        let target = match self.answer(hostd_protocol::ROOT, &Question::Moment(target))? {
            Answer::Moment(moment) => moment.target,
            _ => target,
        };
        let secrets = self.secrets.get_or_insert_default();
        let state = Inquiry::new(&mut self.recovery, secrets, &mut self.cache)?.state(target)?;
        state.map_err(|_| self.recovery.reader.unavailable(0).into())
    }

    fn inquire<T>(&mut self, mut ask: impl FnMut(&mut Inquiry<'_>) -> Result<T>) -> Result<T> {
        loop {
            let problems = self.problems().len();
            match self.attempt(&mut ask) {
                // A damaged object is a gap from now on.
                Err(HistoryError::Archive(_)) if self.problems().len() > problems => {}
                result => return result,
            }
        }
    }

    fn attempt<T>(&mut self, ask: impl FnOnce(&mut Inquiry<'_>) -> Result<T>) -> Result<T> {
        if self.secrets.is_none() {
            self.secrets = Some(self.newest_secrets()?);
        }
        let secrets = self.secrets.get_or_insert_default();
        ask(&mut Inquiry::new(
            &mut self.recovery,
            secrets,
            &mut self.cache,
        )?)
    }

    fn newest_secrets(&mut self) -> Result<Secrets> {
        let none = Secrets::new();
        let mut inquiry = Inquiry::new(&mut self.recovery, &none, &mut self.cache)?;
        Ok(inquiry.newest()?.catalogue().secret_names())
    }
}

impl Source for Recovery {
    fn extent(&self) -> Result<Extent> {
        let timeline = self.reader.timeline();
        let (mut logged, mut next) = (Vec::new(), timeline.start());
        while next < timeline.end() {
            let end = timeline.logged_around(next).end;
            logged.extend((next < end).then_some(next..end));
            next = timeline.next_logged(end + 1);
        }
        // The empty state counts only if something follows it.
        let has_beginning = timeline.logged_around(0).end > 0 || timeline.changes_from(0).is_some();
        let first = u64::from(!has_beginning);
        let checkpoints: Vec<_> = timeline.checkpoints(first..u64::MAX).collect();
        if checkpoints.is_empty() {
            return Err(self.reader.unavailable(0).into());
        }
        Ok(Extent {
            checkpoints,
            logged,
            end: timeline.end(),
            correction: timeline.correction(),
            is_node: false,
        })
    }

    fn read(&mut self, entries: Range<u64>) -> Result<Vec<LogEntry>> {
        // A search may end with its first entries, so it must not wait for thousands of small objects.
        let last = self.reader.timeline().segments_of(entries.clone()).nth(256);
        let end = last.map_or(entries.end, |it| entries.end.min(it.last + 1));
        let (mut read, mut bytes) = (Vec::new(), 0);
        self.reader.walk(entries.start..end, |entry| {
            if let EntryPayload::Normal(payload) = &entry.payload {
                bytes += payload.bytes().len();
            }
            read.push(entry.clone());
            Ok::<_, ArchiveError>(bytes < READ_BYTES)
        })?;
        Ok(read)
    }

    fn end_at(&mut self, time: TimeNs) -> Result<u64> {
        let all = self.reader.timeline().segments_from(0);
        let Some(segment) = all.filter(|it| (1..=time).contains(&it.first_time)).last() else {
            return Ok(0);
        };
        let mut end = 0;
        self.reader.walk(segment.first..segment.last + 1, |entry| {
            if time_of(entry).is_some_and(|it| it <= time) {
                end = entry.log_id.index() + 1;
            }
            Ok::<_, ArchiveError>(true)
        })?;
        Ok(end)
    }

    fn begin(&mut self, end: u64) -> Result<Replay> {
        self.seek(end)?;
        if self.rows.end() != end {
            return Err(self.reader.unavailable(end).into());
        }
        let replay = self.rows.replay_source()?.begin(end)?;
        Ok(replay.with_scratch(self.scratch.clone()))
    }

    fn is_reproduced(&mut self) -> Result<bool> {
        Ok(self.replay_interval()?)
    }

    fn count_replayed(&self) {
        self.reader.source.progress.replayed.fetch_add(1, Relaxed);
    }

    fn reach(&self, point: Point) {
        let progress = &self.reader.source.progress;
        progress.reached_date.store(point.date, Relaxed);
        let left = self.reader.timeline().end().saturating_sub(point.index);
        progress.entries_left.store(left, Relaxed);
        *progress.activity.lock() = None;
    }

    fn announce(&self, activity: &'static str) {
        *self.reader.source.progress.activity.lock() = Some(activity);
    }

    fn touches(&mut self, interval: Range<u64>, keys: [&[u8]; 2]) -> Result<Option<[Touch; 2]>> {
        let set = self.reader.timeline().changes_from(interval.start);
        let Some(set) = set.filter(|set| set.end() == interval.end) else {
            return Ok(None);
        };
        let mut touches = [Touch::Same; 2];
        let read = self.reader.parts(&[set]).try_for_each(|part| {
            for frame in part?.frames {
                ChangedRows::decode(&frame, |key, row| {
                    if let Some(found) = keys.iter().position(|it| *it == key) {
                        touches[found] = row.map_or(Touch::Removed, |_| Touch::Written);
                    }
                })?;
            }
            Ok::<_, ArchiveError>(())
        });
        if let Err(error) = read {
            self.reader.exclude([error])?;
            return Err(self.reader.unavailable(interval.end).into());
        }
        Ok(Some(touches))
    }

    fn plugins_at(&mut self, _: u64) -> Result<Option<Arc<Catalogue>>> {
        Ok(None)
    }

    fn state_at(&mut self, target: Target) -> Result<Option<(Revision, Arc<View>)>> {
        let until = self.reader.resolve(target)?;
        Ok(Some((until, self.machine_before(until)?.views().latest())))
    }
}
