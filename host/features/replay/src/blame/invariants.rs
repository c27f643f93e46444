//! Finds the first command after which an invariant fails. A broken invariant can heal, so the search goes forwards.
//!
//! A check repeats only what a command can have changed. Where even that is costly, as for a sum of a million rows, one check
//! stands for many commands. Their states are kept, to find the right one if it fails.

use std::{ops::Range, sync::Arc};

use hostd_machine::{Applied, Audit, Called, Monitor, Plugin, View};
use hostd_protocol::{
    Revision, TimeNs,
    backup::Target,
    invariants::{Checked, Verdict},
    past::LoggedCommand,
};

use crate::dry_run::tally::compile;
use crate::log::command_lines;
use crate::log::run::Run;
use crate::past::cursor::Covered;
use crate::past::inquiry::{Inquiry, Step};
use crate::past::source::Result;
use hostd_backup::HistoryError;

/// The fuel that checks may use: about two seconds in all, and about 0.1 ms more for each command.
const CREDIT_FUEL: i64 = 2_000_000_000;
const COMMAND_FUEL: i64 = 100_000;

/// The most states that wait for one check, and the most bytes that their commands have written.
const WAITING_MAX: usize = 10_000;
const WAITING_BYTES_MAX: usize = 64 << 20;

/// Which invariant to follow.
pub struct BlameQuery {
    /// The plugin's name.
    pub plugin: String,
    /// The invariant's name.
    pub invariant: String,
    /// The key of the only row to check, as a failure shows it.
    pub row: Option<String>,
    /// The component that has the invariant; `None` for the version that ran at each moment.
    pub with: Option<Vec<u8>>,
    /// `None` for the oldest moment.
    pub since: Option<Target>,
    /// Checks after every command, whatever that costs.
    pub is_exhaustive: bool,
    /// Today's date, if the archive has all that the cluster has logged. Time alone can have broken the invariant since.
    pub now: Option<TimeNs>,
}

impl BlameQuery {
    fn monitor(&self, audit: Audit) -> Result<Monitor> {
        let mut monitor = audit.only(&self.invariant)?.monitors().swap_remove(0);
        monitor.only_row.clone_from(&self.row);
        Ok(monitor)
    }
}

/// What the search has found.
pub struct Blame {
    /// The first failure, which may be an unknown result; `None` if there is none.
    pub failure: Option<(Checked, Cause)>,
    /// The result on the newest state, if the invariant can run there.
    pub newest: Option<Checked>,
    /// What was searched.
    pub covered: Covered,
}

/// What a failure follows.
pub enum Cause {
    /// Nothing that was checked: it is in the state before this revision, and the state before that is unknown.
    Before(Revision),
    /// The activation of the first version on whose state the invariant can run.
    Declared(Revision),
    /// This command, or these calls of a transaction.
    Commands(Vec<LoggedCommand>),
}

struct Search<'a, 'b> {
    inquiry: &'a mut Inquiry<'b>,
    query: &'a BlameQuery,
    with: Option<Arc<Plugin>>,
    /// `None` while the invariant cannot run.
    monitor: Option<Monitor>,
    /// The commands since the last check that may have broken it, with the state after each.
    waiting: Vec<(Revision, Arc<View>)>,
    waiting_bytes: usize,
    credit: i64,
    /// How often the invariant has run.
    runs: u64,
    covered: Covered,
}

type Found = Option<(Checked, Cause)>;

impl Inquiry<'_> {
    pub(crate) fn blame(&mut self, query: &BlameQuery) -> Result<Blame> {
        let mut covered = Covered::default();
        let (first, intervals) = self.intervals_since(query.since, &mut covered)?;
        let replay = self.newest()?;
        let with = query.with.as_ref().map(|it| compile(&replay, it));
        let (with, view) = (with.transpose()?, replay.view());
        // Wrong names are refused before the long search.
        let audit = match (&with, view.catalogue().plugin(&query.plugin)) {
            (None, _) => Some(view.audits().audit(&query.plugin)?),
            (Some(with), Some(running))
                if with.description().name == query.plugin && !can_check(with, running) =>
            {
                None
            }
            (Some(with), _) => Some(view.audits().audit_with(&query.plugin, Arc::clone(with))?),
        };
        self.source.announce("checking the newest state");
        // As in an audit, the time stays before the next timer, whose work the state lacks.
        let (correction, timer) = (
            self.extent.correction,
            view.next_timer().unwrap_or(TimeNs::MAX),
        );
        let now = query.now.unwrap_or(0).saturating_sub_signed(correction);
        let view = match query.now {
            Some(_) => Arc::new(view.in_retrospect(
                self.secrets,
                correction,
                now.min(timer.saturating_sub(1)),
            )),
            None => view,
        };
        let monitor = audit.map(|it| query.monitor(it)).transpose()?;
        let newest = monitor
            .map(|mut it| it.check(&view))
            .transpose()?
            .map(|it| it.0);
        drop((replay, view));
        if query.row.is_some() && newest.as_ref().is_some_and(|it| it.table.is_none()) {
            let problem = "this invariant does not check single rows; leave out --row";
            return Err(HistoryError::Absent(problem.into()));
        }
        let mut search = Search {
            inquiry: self,
            query,
            with,
            monitor: None,
            waiting: Vec::new(),
            waiting_bytes: 0,
            credit: CREDIT_FUEL,
            runs: 0,
            covered,
        };
        let (mut failure, mut end) = (None, 0);
        for interval in &intervals {
            if std::mem::replace(&mut end, interval.end) != interval.start {
                search.monitor = None;
            }
            failure = search.scan(interval, first.max(Revision::start_of(interval.start)))?;
            if failure.is_some() {
                break;
            }
        }
        if let (Some(row), 0) = (&query.row, search.runs) {
            search.covered.has_holes = true;
            search.inquiry.note(&format!(
                "no row with the key {row} was checked; name it as `hostctl plugin audit` does, without its table"
            ));
        }
        let mut covered = search.covered;
        covered.notes = self.take_notes();
        Ok(Blame {
            failure,
            newest,
            covered,
        })
    }
}

impl Search<'_, '_> {
    fn scan(&mut self, interval: &Range<u64>, first: Revision) -> Result<Found> {
        let mut cursor = self.inquiry.cursor(interval, first)?;
        if self.monitor.is_none()
            && let Some(checked) = self.restart(&cursor.player.replay.view())?
        {
            return Ok(Some((checked, Cause::Before(first))));
        }
        while let Some(unit) = self.inquiry.advance(&mut cursor)? {
            self.inquiry.source.reach(unit.point);
            let (view, was_checked) = (cursor.player.replay.view(), self.monitor.is_some());
            if was_checked {
                self.covered.extend(unit.point);
            } else {
                self.covered.has_holes |= self.covered.ends.is_some();
            }
            self.credit += COMMAND_FUEL;
            if unit.applied.is_switch {
                if let Some(found) = self.check_waiting(interval)? {
                    return Ok(Some(found));
                }
                if let Some(checked) = self.restart(&view)? {
                    return Ok(Some(if was_checked {
                        self.describe(interval, unit.revision, checked)?
                    } else {
                        (checked, Cause::Declared(unit.revision))
                    }));
                }
            } else if let Some(monitor) = &mut self.monitor
                && monitor.note(&unit.applied.written, view.time())
            {
                let writes = unit
                    .applied
                    .records
                    .iter()
                    .flat_map(crate::past::rows::writes);
                self.waiting_bytes += writes
                    .map(|it| it.key.len() + it.value.map_or(0, <[u8]>::len))
                    .sum::<usize>();
                self.waiting.push((unit.revision, view));
                let is_due = self.query.is_exhaustive
                    || self.credit > 0
                    || self.waiting.len() >= WAITING_MAX
                    || self.waiting_bytes >= WAITING_BYTES_MAX;
                if is_due && let Some(found) = self.check_waiting(interval)? {
                    return Ok(Some(found));
                }
            }
        }
        self.check_waiting(interval)
    }

    /// Chooses the version whose invariant runs from this state on, and checks all of it. Returns a failure.
    fn restart(&mut self, view: &Arc<View>) -> Result<Option<Checked>> {
        let plugin = &self.query.plugin;
        self.monitor = None;
        let Some(running) = view.catalogue().plugin(plugin) else {
            return Ok(None);
        };
        let hidden = Arc::new(view.in_retrospect(self.inquiry.secrets, 0, 0));
        let with = self.with.as_ref().filter(|it| can_check(it, running));
        let audit = match with {
            Some(with) => hidden.audits().audit_with(plugin, Arc::clone(with))?,
            None => hidden.audits().audit(plugin)?,
        };
        self.monitor = self.query.monitor(audit).ok();
        let version = &running.description().version;
        if self.with.is_some() && with.is_none() {
            let instead = self
                .monitor
                .as_ref()
                .map_or("nothing", |_| "the deployed invariant");
            self.covered.has_holes = true;
            self.inquiry.note(&format!(
                "the file has another state version or more indexes than {plugin} {version}, so {instead} was checked in its place"
            ));
        } else if self.monitor.is_none() {
            self.inquiry.note(&format!(
                "{plugin} {version} has no such invariant; to check the time when it ran, add --with FILE"
            ));
        }
        self.inquiry
            .source
            .announce("checking all rows of a state of the past");
        let failure = self.check(view)?;
        if let (None, Some(monitor)) = (&failure, &mut self.monitor) {
            monitor.settle();
        }
        Ok(failure)
    }

    /// The result in a state, unless the invariant holds there.
    fn check(&mut self, view: &Arc<View>) -> Result<Option<Checked>> {
        let checked = self.monitor.as_mut().map(|it| it.check(view)).transpose()?;
        Ok(checked.and_then(|(checked, fuel)| {
            self.runs += checked.runs;
            // One large check, such as the first, must not delay the cheap ones after it for long.
            self.credit = self.credit.max(0).saturating_sub_unsigned(fuel);
            (checked.verdict() != Verdict::Holds).then_some(checked)
        }))
    }

    /// Checks the newest of the waiting states. If it fails, a binary search finds one that fails right after one that does not.
    fn check_waiting(&mut self, interval: &Range<u64>) -> Result<Found> {
        let waiting = std::mem::take(&mut self.waiting);
        self.waiting_bytes = 0;
        let Some((_, newest)) = waiting.last() else {
            return Ok(None);
        };
        if waiting.len() > 1 {
            self.inquiry.note(
                "the invariant is costly, so it was not checked after every call, and a failure that soon healed can be \
                 missed; --exhaustive checks after each",
            );
        }
        let Some(mut checked) = self.check(newest)? else {
            self.monitor.iter_mut().for_each(Monitor::settle);
            return Ok(None);
        };
        let mut open = 0..waiting.len() - 1;
        while !open.is_empty() {
            let middle = open.start.midpoint(open.end);
            match self.check(&waiting[middle].1)? {
                Some(earlier) => (checked, open.end) = (earlier, middle),
                None => open.start = middle + 1,
            }
        }
        self.describe(interval, waiting[open.end].0, checked)
            .map(Some)
    }

    /// Replays a command again, for its calls and their rows.
    fn describe(
        &mut self,
        interval: &Range<u64>,
        revision: Revision,
        mut checked: Checked,
    ) -> Result<(Checked, Cause)> {
        let mut cursor = self.inquiry.cursor(interval, revision)?;
        let mut views = vec![cursor.player.replay.view()];
        cursor.player.replay.keep_views();
        let unit = self.inquiry.advance(&mut cursor)?;
        let (mut unit, (entry, ..)) = unit.zip(cursor.current).ok_or(HistoryError::Moved)?;
        self.covered.extend(unit.point);
        views.append(&mut unit.applied.views);
        let runs = unit.runs();
        let mut blamed = 0..runs.len();
        // One command fires many timers.
        let is_timer =
            |it: &Run| matches!(it.record.called, Called::Timer(_) | Called::Schedule { .. });
        if runs.len() > 1 && runs.iter().all(is_timer) && !unit.applied.is_switch {
            for (number, after) in views[1..].iter().enumerate() {
                if let Some(earlier) = self.check(after)? {
                    (checked, blamed) = (earlier, number..number + 1);
                    break;
                }
            }
        }
        let mut shown = Vec::new();
        for number in blamed {
            let (run, offset) = (&runs[number], runs[number].record.offset);
            let step = Step {
                entry: entry.clone(),
                plugins: Arc::clone(&unit.plugins),
                applied: Applied::default(),
                records: vec![run.record.clone()],
            };
            // An admin's write has a record for each plugin, and all follow its one commit.
            let is_admins = matches!(run.record.called, Called::Rows { .. });
            let before = Arc::clone(&views[if is_admins { 0 } else { number }]);
            let mut rows = self.inquiry.changed_rows(before, &step, &[offset])?;
            shown.push((run.shown(), rows.remove(&offset).unwrap_or_default()));
        }
        if shown.is_empty() {
            let mut lines = command_lines(&entry, &unit.plugins, None, &[])?;
            shown.push((lines.swap_remove(revision.position as usize), Vec::new()));
        }
        let commands = shown.into_iter().map(|(line, rows)| LoggedCommand {
            lines: vec![self.inquiry.dated(line)],
            rows: Some(rows),
            omitted_rows: 0,
        });
        Ok((checked, Cause::Commands(commands.collect())))
    }
}

/// Whether a version's invariants can run on the state of another. An index that was never filled would mislead them.
pub(crate) fn can_check(version: &Plugin, running: &Plugin) -> bool {
    version.reads_rows_of(running) && !version.adds_indexes_to(running)
}
