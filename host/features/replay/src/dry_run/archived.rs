//! A dry run over a long period. One replay repeats what really happened. Beside it, a *shadow* runs each command with the new
//! version, and then gets the real rows, so that no difference spreads. Where an earlier version ran than today, today's has
//! a shadow too: what is deployed already is no difference.
//!
//! A shadow usually begins anew at each checkpoint. One that needs a migration or a new index goes on, in a temporary
//! database. A migration as a whole cannot convert single rows, so its shadow keeps its own, and after a difference it begins
//! anew at the next checkpoint.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
    sync::Arc,
};

use hostd_machine::{Called, Plugin, View, WriteSet};
use hostd_protocol::{
    Revision, UpgradeCheck, backup::Target, dry_run::DryRunReport, invariants::Verdict,
    migration::UpgradeOptions,
};
use hostd_schema::Report;

use super::comparison::Comparison;
use super::request_ids::logged_position;
use super::tally::{Tally, compile, take_over_past};
use crate::log::inner::involves;
use crate::log::run::Run;
use crate::past::cursor::{Covered, Cursor, Unit};
use crate::past::inquiry::Inquiry;
use crate::past::source::{Entries, Result};
use hostd_backup::HistoryError;

/// Invariants of the whole state are checked after at most so many calls of one command. Each check can read all rows.
const WHOLE_CHECKS_MAX: u64 = 100;

/// The result of a dry run from an archive.
pub struct ArchivedTrial {
    /// The changes of the schema.
    pub check: UpgradeCheck<Report>,
    /// Of the differences, it has the first of each group.
    pub report: DryRunReport,
    /// What was replayed.
    pub covered: Covered,
}

struct Shadowing<'a, 'b> {
    inquiry: &'a mut Inquiry<'b>,
    /// The version that runs today, and the new one.
    components: [&'a [u8]; 2],
    /// It stays compiled while it is kept.
    running: Arc<Plugin>,
    options: UpgradeOptions,
    plugin: &'a str,
    tally: Tally,
    /// The last call that the shadows have run.
    last: Revision,
}

enum Shadows {
    /// They are made when a call reaches the plugin.
    Unneeded,
    /// Calls are left out until the plugins change, or until the next checkpoint.
    Refused,
    /// That of today's version unless it really ran, and that of the new one.
    Running(Vec<Cursor>),
}

impl Inquiry<'_> {
    pub(crate) fn dry_run(
        &mut self,
        component: &[u8],
        since: Target,
        options: UpgradeOptions,
    ) -> Result<ArchivedTrial> {
        let mut covered = Covered::default();
        let (first, intervals) = self.intervals_since(Some(since), &mut covered)?;
        let newest = self.newest()?;
        let (candidate, view) = (compile(&newest, component)?, newest.view());
        let (next, plugin) = (candidate.description(), &candidate.description().name);
        let digest = view.catalogue().plugin(plugin).map(Plugin::digest);
        let Some(present) = digest.map_or(Ok(None), |it| view.component(&it))? else {
            return Err(HistoryError::Absent(format!(
                "no plugin named '{plugin}' runs at the archive's end; add it with `hostctl plugin install`"
            )));
        };
        let running = compile(&newest, &present)?;
        let tables = (running.schema().tables.iter()).chain(&candidate.schema().tables);
        let tables: BTreeSet<_> = tables.map(|it| it.name.clone()).collect();
        let check = UpgradeCheck {
            plugin: plugin.clone(),
            version: next.version.clone(),
            tables: tables.into_iter().collect(),
            report: view.plugins().check_upgrade(&candidate)?,
        };
        drop(view);
        self.source
            .announce("trying the upgrade on the newest state");
        let mut shadowing = Shadowing {
            tally: Tally::begin(newest, (&candidate, component), options, |it, name| {
                it.view().audits().audit(name)
            })?,
            inquiry: self,
            components: [&present, component],
            running,
            options,
            plugin,
            last: first,
        };
        if shadowing.tally.report.refusal.is_none() {
            shadowing.replay_all(&intervals, first, &mut covered)?;
        }
        let mut tally = shadowing.tally;
        tally.report.calls.checkpoint =
            intervals.first().map_or(0, |it| it.start.saturating_sub(1));
        tally.report.calls.available += tally.report.calls.calls;
        covered.notes = self.take_notes();
        Ok(ArchivedTrial {
            check,
            report: tally.finish(),
            covered,
        })
    }
}

impl Shadowing<'_, '_> {
    fn replay_all(
        &mut self,
        intervals: &[Range<u64>],
        first: Revision,
        covered: &mut Covered,
    ) -> Result<()> {
        let mut shadows = Shadows::Unneeded;
        for (number, interval) in intervals.iter().enumerate() {
            let mut real = self.inquiry.cursor(interval, first)?;
            real.player.replay.record_effects(&self.tally.candidate);
            let differing = self.tally.report.calls.differing;
            shadows = self.replay(interval, &mut real, shadows, covered)?;
            let (view, are_equal) = (
                real.player.replay.view(),
                self.tally.report.calls.differing == differing,
            );
            let follows = |it: &Cursor| it.player.replay.follows_rows(&view, self.plugin);
            if let Shadows::Running(cursors) = &mut shadows
                && let Some(next) = intervals.get(number + 1)
                && next.start == interval.end
                && cursors.iter().any(|it| it.player.replay.has_migrated())
                && (are_equal || cursors.iter().all(follows))
            {
                for cursor in cursors {
                    // This applies the entries after the last command.
                    if self.inquiry.advance(cursor)?.is_some() {
                        return Err(HistoryError::Moved);
                    }
                    cursor.player.replay.spill()?;
                    cursor.player.entries = Entries::new(next.clone());
                }
            } else {
                shadows = Shadows::Unneeded;
            }
        }
        Ok(())
    }

    /// Replays the rest of an interval, and returns the shadows at its end.
    fn replay(
        &mut self,
        interval: &Range<u64>,
        real: &mut Cursor,
        mut shadows: Shadows,
        covered: &mut Covered,
    ) -> Result<Shadows> {
        while let Some(mut unit) = self.inquiry.advance(real)? {
            covered.extend(unit.point);
            self.inquiry.source.reach(unit.point);
            let runs = calls_of(&mut unit);
            let calls = runs.iter().filter(|it| involves(&it.record, self.plugin));
            let calls = calls.count() as u64;
            if calls > 0 && matches!(shadows, Shadows::Unneeded) {
                shadows = self.fork(interval, &unit)?;
            }
            match &mut shadows {
                Shadows::Refused => {
                    let reason = "a version cannot run on the state of their time";
                    self.tally.report.omit("calls", calls, reason);
                    self.tally.report.calls.available += calls;
                    covered.has_holes |= calls > 0;
                }
                // An upgrade of the past must not replace the version of a shadow.
                Shadows::Running(cursors) if calls > 0 || !unit.applied.is_switch => {
                    if calls > 0 {
                        self.last = unit.revision;
                    }
                    let view = real.player.replay.view();
                    if let Some(next) = self.repeat(cursors, (&unit, runs), &view)? {
                        self.end(&shadows, real)?;
                        shadows = next;
                    }
                }
                _ => {}
            }
            if unit.applied.is_switch {
                self.end(&shadows, real)?;
                shadows = Shadows::Unneeded;
            }
        }
        self.end(&shadows, real)?;
        Ok(shadows)
    }

    /// Lets the versions take over the state before a command.
    fn fork(&mut self, interval: &Range<u64>, unit: &Unit) -> Result<Shadows> {
        self.inquiry
            .source
            .announce("upgrading a state of the past");
        let ran = unit.plugins.plugin(self.plugin).map(Plugin::digest);
        let is_todays = ran == Some(self.running.digest());
        let (mut cursors, components) = (Vec::new(), self.components);
        for component in &components[usize::from(is_todays)..] {
            let mut cursor = self.inquiry.cursor(interval, unit.revision)?;
            let replay = &mut cursor.player.replay;
            replay.record_effects(&self.tally.candidate);
            let real = replay.view();
            let taken = match take_over_past(replay, component, self.options)? {
                // An upgrade retries failed timers and plans schedules, which the log knows nothing of.
                Ok(_) => replay.follow(&real, self.plugin, [&WriteSet::All; 2])?,
                Err(rejection) => Err(rejection.message),
            };
            if let Err(reason) = taken {
                return Ok(self.refuse(&reason));
            }
            if replay.has_migrated() && !replay.follows_rows(&real, self.plugin) {
                self.inquiry.note(
                    "a version that migrates as a whole cannot take single archived rows, so one difference can cause \
                     others until the next checkpoint",
                );
            }
            cursors.push(cursor);
        }
        if let Some(new) = cursors.last_mut() {
            self.tally.check_ownership(&mut new.player.replay);
        }
        Ok(Shadows::Running(cursors))
    }

    fn refuse(&mut self, reason: &str) -> Shadows {
        self.inquiry.note(&format!(
            "calls are left out where a version cannot run on the state of their time: {reason}"
        ));
        Shadows::Refused
    }

    /// Runs a command on the shadows, and compares. Returns what takes their place if they cannot go on.
    fn repeat(
        &mut self,
        cursors: &mut [Cursor],
        (real, mut present): (&Unit, Vec<Run>),
        view: &Arc<View>,
    ) -> Result<Option<Shadows>> {
        let (count, mut next) = (cursors.len(), None);
        for (number, cursor) in (1..).zip(cursors) {
            let turn_ends = real.applied.turn_ends.clone();
            cursor.player.replay.end_turns_at(turn_ends);
            let mut unit = self.inquiry.advance(cursor)?.ok_or(HistoryError::Moved)?;
            let (runs, replay) = (calls_of(&mut unit), &mut cursor.player.replay);
            let mut suspect = None;
            if number < count {
                present = runs;
            } else {
                for run in &mut present {
                    self.tally.convert(replay, run)?;
                }
                let rank = self.compare(&present, &runs);
                if replay.follows_rows(view, self.plugin)
                    && !self.tally.report.invariants.is_empty()
                {
                    suspect = rank.map(|rank| (rank, replay.view()));
                }
            }
            let written = [&real.applied.written, &unit.applied.written];
            // Any version takes over an empty state without a migration. It needs one as soon as there are rows.
            let must_migrate = !replay.has_migrated()
                && !replay.follows_rows(view, self.plugin)
                && (view.plugins().list().iter()).any(|it| it.name == self.plugin && it.keys > 0);
            if real.applied.is_switch || unit.applied.is_switch || must_migrate {
                next = Some(Shadows::Unneeded);
            } else if let Err(reason) = replay.follow(view, self.plugin, written)? {
                next = Some(self.refuse(&reason));
            } else if let Some((rank, own)) = suspect {
                self.check(real.revision, rank, written, [&own, &replay.view()])?;
            }
        }
        Ok(next)
    }

    /// Counts the calls of one command. If any differ, it returns the lowest rank of one among those of its group.
    fn compare(&mut self, present: &[Run], candidate: &[Run]) -> Option<u64> {
        let comparison = Comparison {
            dates: self.inquiry.dates(),
        };
        let mut others = BTreeMap::<_, VecDeque<_>>::new();
        for run in candidate {
            let twins = others.entry(logged_position(&run.record)).or_default();
            twins.push_back(run);
        }
        let mut twin = |run: &Run| others.get_mut(&logged_position(&run.record))?.pop_front();
        let mut pairs: Vec<_> = present.iter().map(|run| [Some(run), twin(run)]).collect();
        pairs.extend(others.into_values().flatten().map(|run| [None, Some(run)]));
        pairs.retain(|runs| (runs.iter().flatten()).any(|it| involves(&it.record, self.plugin)));
        // A node that was busy says nothing about either version.
        let was_busy = |run: &Run| matches!(&run.record.outcome, Err(it) if it.code.is_for_now());
        let all = pairs.len();
        pairs.retain(|runs| !runs[0].is_some_and(was_busy));
        if pairs.len() < all {
            self.tally.report.calls.available += (all - pairs.len()) as u64;
            self.inquiry
                .note("calls that a busy cluster has refused had no effect, and are left out");
        }
        let ranks = pairs.into_iter().filter_map(|runs| {
            let (difference, rank) = self.tally.add(comparison, runs)?;
            (self.tally.report.calls.differences).extend((rank == 1).then_some(difference));
            Some(rank)
        });
        ranks.min()
    }

    /// Finds the invariants that fail after a command of the new version, and not after the real one.
    fn check(
        &mut self,
        revision: Revision,
        rank: u64,
        written: [&WriteSet; 2],
        [own, real]: [&Arc<View>; 2],
    ) -> Result<()> {
        let monitors = own.audits().audit(self.plugin)?.monitors();
        for (mut monitor, tried) in monitors.into_iter().zip(&mut self.tally.report.invariants) {
            if tried.replayed.is_some() || tried.checked.verdict() == Verdict::Unknown {
                continue;
            }
            if tried.checked.table.is_some() {
                monitor.settle();
                for written in written {
                    monitor.note(written, 0);
                }
            } else if rank > WHOLE_CHECKS_MAX {
                self.inquiry.note(&format!(
                    "invariants without a table were checked only after the first {WHOLE_CHECKS_MAX} calls of each command that differ"
                ));
                continue;
            }
            let (checked, _) = monitor.check(own)?;
            let verdict = checked.verdict();
            if verdict != Verdict::Holds && monitor.check(real)?.0.verdict() < verdict {
                tried.replayed = Some((revision, checked));
            }
        }
        Ok(())
    }

    /// Checks the invariants on the rows of a new version that has kept its own.
    fn end(&mut self, shadows: &Shadows, real: &Cursor) -> Result<()> {
        if let Shadows::Running(cursors) = shadows
            && let Some((Cursor { player, .. }, todays)) = cursors.split_last()
            && let real = real.player.replay.view()
            && !player.replay.follows_rows(&real, self.plugin)
        {
            let present = todays.first().map_or(real, |it| it.player.replay.view());
            self.tally
                .audit(self.last, &player.replay.view(), Some(&present))?;
        }
        Ok(())
    }
}

/// The runs of plugins' code, without the writes of admins.
fn calls_of(unit: &mut Unit) -> Vec<Run> {
    let mut runs = unit.runs();
    runs.retain(|it| !matches!(it.record.called, Called::Rows { .. }));
    runs
}
