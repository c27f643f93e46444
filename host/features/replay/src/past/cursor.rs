//! Replays a period command by command. It begins anew at each checkpoint, so that its memory is bounded.

use std::{ops::Range, sync::Arc};

use hostd_machine::{AppliedPart, Catalogue, Input, Replay};
use hostd_protocol::{
    Batch, Entry, Revision,
    backup::{Point, Target},
    past::Period,
};
use hostd_replica::types::{LogEntry, position};

use super::inquiry::{Inquiry, Player};
use super::source::Result;
use crate::log::run::{Keys, Run};
use hostd_backup::{Content, HistoryError, content};

/// The period that a replay has really covered.
#[derive(Debug, Default)]
pub struct Covered {
    /// Its first and its last entry; `None` if it has no command.
    pub ends: Option<[Point; 2]>,
    /// Whether a part of the period that was asked for is left out.
    pub has_holes: bool,
    /// Sentences for people about what was left out, and why.
    pub notes: Vec<String>,
}

impl Covered {
    pub(crate) fn extend(&mut self, last: Point) {
        self.ends.get_or_insert([last; 2])[1] = last;
    }
}

/// The replay of one interval.
pub(crate) struct Cursor {
    pub(crate) player: Player,
    /// The entry that is being applied, and the position of its next command.
    pub(crate) current: Option<(LogEntry, Batch, usize)>,
}

/// A replayed command, or a transaction with its calls: no client sees a state inside it.
pub(crate) struct Unit {
    pub(crate) revision: Revision,
    pub(crate) point: Point,
    /// The plugins before it, with today's secrets.
    pub(crate) plugins: Arc<Catalogue>,
    pub(crate) applied: AppliedPart,
    term: u64,
}

impl Unit {
    /// Takes its calls.
    pub(crate) fn runs(&mut self) -> Vec<Run> {
        let run = |record| Run {
            record,
            term: self.term,
            plugins: Arc::clone(&self.plugins),
            keys: Keys::AsWritten,
        };
        self.applied.records.drain(..).map(run).collect()
    }
}

impl Inquiry<'_> {
    /// A replay that has reached the newest state.
    pub(crate) fn newest(&mut self) -> Result<Replay> {
        let last = self.extent.interval_of(u64::MAX).unwrap_or_default();
        let mut player = self.play(self.extent.until_gap(last))?;
        while self.step(&mut player)?.is_some() {}
        Ok(player.replay)
    }

    /// The first revision of the period from a moment on, and the intervals of it that can be replayed.
    pub(crate) fn intervals_since(
        &mut self,
        since: Option<Target>,
        covered: &mut Covered,
    ) -> Result<(Revision, Vec<Range<u64>>)> {
        let first = self.commands_of(Period { since, until: None })?.start;
        let (oldest, end) = (self.extent.checkpoints[0].0, self.extent.end);
        if first.index >= end {
            return Err(HistoryError::Absent(format!(
                "the archive ends before that, with revision {}; name an earlier moment with --since",
                end.saturating_sub(1)
            )));
        }
        if first.index < oldest {
            covered.has_holes |= since.is_some();
            self.note(&format!(
                "the archive reaches back only to revision {oldest}"
            ));
        }
        let (mut intervals, mut next) = (Vec::new(), first.index.max(oldest));
        while let Some(whole) = self.extent.interval_of(next).filter(|_| next < end) {
            let logged = self.extent.until_gap(whole.clone());
            covered.has_holes |= logged != whole;
            self.note_gap(logged.end..whole.end);
            intervals.extend((next < logged.end).then_some(logged));
            next = whole.end;
        }
        Ok((first, intervals))
    }

    /// Replays an interval up to a revision, without it.
    pub(crate) fn cursor(&mut self, interval: &Range<u64>, until: Revision) -> Result<Cursor> {
        let mut cursor = Cursor {
            player: self.play(interval.clone())?,
            current: None,
        };
        while self.peek(&mut cursor)?.is_some_and(|next| next < until) {
            self.advance(&mut cursor)?;
        }
        Ok(cursor)
    }

    /// The revision of the next command. Entries without commands are applied on the way.
    fn peek(&mut self, Cursor { player, current }: &mut Cursor) -> Result<Option<Revision>> {
        loop {
            if let Some((entry, batch, next)) = current {
                if *next < batch.commands.len() {
                    let (index, position) = (entry.log_id.index(), *next as u32);
                    return Ok(Some(Revision { index, position }));
                }
                player.replay.apply(position(&entry.log_id), Input::Blank)?;
                *current = None;
            }
            let Some(entry) = player.entries.next(self.source)? else {
                return Ok(None);
            };
            match content(&entry)? {
                Content::Entry(Entry::Batch(batch)) => *current = Some((entry, batch, 0)),
                other => drop(
                    player
                        .replay
                        .apply(position(&entry.log_id), other.input())?,
                ),
            }
        }
    }

    /// Replays the next command.
    pub(crate) fn advance(&mut self, cursor: &mut Cursor) -> Result<Option<Unit>> {
        let (Some(revision), Some((entry, batch, next))) =
            (self.peek(cursor)?, &mut cursor.current)
        else {
            return Ok(None);
        };
        let (replay, first) = (&mut cursor.player.replay, *next);
        let calls = batch.commands[first].begins_transaction();
        *next = (first + 1 + calls.map_or(0, |it| it.1 as usize)).min(batch.commands.len());
        Ok(Some(Unit {
            revision,
            point: self.point((revision.index + 1, batch.time)),
            plugins: self.hiding(replay.catalogue()),
            applied: replay.apply_part(position(&entry.log_id), batch, first..*next)?,
            term: entry.log_id.committed_leader_id().term,
        }))
    }
}
