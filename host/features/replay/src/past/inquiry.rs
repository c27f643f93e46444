//! The work on one question.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use hostd_machine::{Applied, CallRecord, Catalogue, Replay, View};
use hostd_protocol::{
    LogLine, Revision, TimeNs,
    backup::{Point, Target},
    past::{Period, Reach, Secrets},
};
use hostd_replica::types::LogEntry;
use hostd_schema::Dates;

use super::source::{Entries, Extent, Result, Source};
use hostd_backup::{HistoryError, apply};

/// Size from which an answer of a node ends.
pub(crate) const ANSWER_BYTES: usize = 8 << 20;

/// The most notes of one answer.
const NOTES_MAX: usize = 100;

/// Catalogues whose plugins stay compiled.
const CATALOGUES_MAX: usize = 8;

/// What the next question can use again.
#[derive(Default)]
pub(crate) struct Cache {
    /// The last moment that was read, the first revision that it lacks, and its state.
    pub(crate) moment: Option<(Target, Revision, Arc<View>)>,
    /// The last catalogues, each as it was and with today's secrets.
    catalogues: VecDeque<[Arc<Catalogue>; 2]>,
}

pub(crate) struct Inquiry<'a> {
    pub(crate) source: &'a mut dyn Source,
    pub(crate) extent: Extent,
    /// What is secret now.
    pub(crate) secrets: &'a Secrets,
    pub(crate) cache: &'a mut Cache,
    notes: Vec<String>,
}

/// The replay of one interval.
pub(crate) struct Player {
    pub(crate) replay: Replay,
    pub(crate) entries: Entries,
}

/// A replayed entry.
pub(crate) struct Step {
    pub(crate) entry: LogEntry,
    /// The plugins before it, with today's secrets.
    pub(crate) plugins: Arc<Catalogue>,
    pub(crate) applied: Applied,
    pub(crate) records: Vec<CallRecord>,
}

impl Step {
    /// The state after a command, if that changed the plugins.
    pub(crate) fn switch(&self, offset: u32) -> Option<&Arc<View>> {
        let mut switches = self.applied.switches.iter();
        switches.find(|it| it.0 == offset).map(|it| &it.1)
    }
}

impl<'a> Inquiry<'a> {
    pub(crate) fn new(
        source: &'a mut dyn Source,
        secrets: &'a Secrets,
        cache: &'a mut Cache,
    ) -> Result<Self> {
        Ok(Self {
            extent: source.extent()?,
            source,
            secrets,
            cache,
            notes: Vec::new(),
        })
    }

    pub(crate) fn dates(&self) -> Dates {
        Dates(self.extent.correction)
    }

    /// The line with a date instead of its time.
    pub(crate) fn dated(&self, mut line: LogLine) -> LogLine {
        line.time = line
            .time
            .map(|it| it.saturating_add_signed(self.extent.correction));
        line
    }

    /// The state with this end and time.
    pub(crate) fn point(&self, (end, time): (u64, TimeNs)) -> Point {
        let date = time.saturating_add_signed(self.extent.correction);
        Point {
            index: end.saturating_sub(1),
            date: if end == 0 { 0 } else { date },
        }
    }

    /// The same plugins with today's secrets.
    pub(crate) fn hiding(&mut self, plugins: Arc<Catalogue>) -> Arc<Catalogue> {
        let known = &mut self.cache.catalogues;
        if let Some([_, hiding]) = known.iter().find(|it| Arc::ptr_eq(&it[0], &plugins)) {
            return Arc::clone(hiding);
        }
        let hiding = Arc::new(plugins.hiding(self.secrets));
        known.push_front([plugins, Arc::clone(&hiding)]);
        known.truncate(CATALOGUES_MAX);
        hiding
    }

    /// Tells the reader what is left out.
    pub(crate) fn note(&mut self, note: &str) {
        let note = match self.notes.len() {
            ..NOTES_MAX => note,
            _ => "there are more such notes; narrow the period with --since and --until",
        };
        if self.notes.iter().all(|it| it != note) {
            self.notes.push(note.into());
        }
    }

    pub(crate) fn note_gap(&mut self, Range { start, end }: Range<u64>) {
        if start < end {
            self.note(&format!(
                "the entries {start} to {} are in a gap, so their calls are unknown; `hostctl backup status` shows the gaps",
                end - 1
            ));
        }
    }

    pub(crate) fn take_notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notes)
    }

    pub(crate) fn reach(&mut self, first: Point, until: Revision, is_complete: bool) -> Reach {
        Reach {
            first,
            last: until.previous().index,
            is_complete,
            notes: self.take_notes(),
        }
    }

    /// The commands of a period, up to the source's end.
    pub(crate) fn commands_of(&mut self, period: Period) -> Result<Range<Revision>> {
        let since = match period.since {
            Some(Target::Date(date)) => self.bound(Target::Date(date.saturating_sub(1)))?,
            Some(target) => self.bound(target)?,
            None => Revision::default(),
        };
        let until = self.bound(period.until.unwrap_or(Target::Latest))?;
        // A date before the source's beginning has no revision.
        if since > until && until != Revision::default() {
            let message = "the period ends before it begins; exchange --since and --until";
            return Err(HistoryError::Absent(message.into()));
        }
        Ok(since.min(until)..until)
    }

    fn bound(&mut self, target: Target) -> Result<Revision> {
        let end = Revision::start_of(self.extent.end);
        Ok(end.min(match target {
            Target::Latest => end,
            Target::Before(revision) => revision,
            Target::After(revision) => revision.next(),
            Target::Date(date) => {
                let time = date.saturating_sub_signed(self.extent.correction);
                Revision::start_of(self.extent.end_at(self.source, time)?)
            }
        }))
    }

    /// Begins to replay entries that follow a checkpoint.
    pub(crate) fn play(&mut self, entries: Range<u64>) -> Result<Player> {
        let replay = self.source.begin(entries.start)?;
        if !entries.is_empty() && replay.is_of_other_target() && !self.source.is_reproduced()? {
            self.note(&format!(
                "the cluster ran on another kind of processor, and no checkpoint confirms the results of the entries {} to {}",
                entries.start,
                entries.end - 1
            ));
        }
        let entries = Entries::new(entries);
        Ok(Player { replay, entries })
    }

    /// Replays the next entry.
    pub(crate) fn step(&mut self, player: &mut Player) -> Result<Option<Step>> {
        let plugins = self.hiding(player.replay.catalogue());
        let Some(entry) = player.entries.next(self.source)? else {
            return Ok(None);
        };
        let (applied, records) = apply(&mut player.replay, &entry)?;
        self.source.count_replayed();
        Ok(Some(Step {
            entry,
            plugins,
            applied,
            records,
        }))
    }
}

pub(crate) fn revision_of(line: &LogLine) -> Revision {
    Revision {
        index: line.index,
        position: line.offset,
    }
}
