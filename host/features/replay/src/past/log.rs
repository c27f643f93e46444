//! Lists commands of the log. The search reads entries; a replay follows it only as far as a selected command needs.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use hostd_machine::{Catalogue, View};
use hostd_protocol::{
    LogLine, LogPage, Logged, Revision,
    backup::{Point, Target},
    past::{Answer, COUNT_MAX, Detail, LogExcerpt, LogQuery, LoggedCommand, Period},
};
use hostd_replica::types::{LogEntry, time_of};

use super::filter::{Filter, heads, is_of, may_switch};
use super::inquiry::{ANSWER_BYTES, Inquiry, Player, Step, revision_of};
use super::rows::change_bytes;
use super::source::{Entries, Result, entries_of};
use crate::log::deferred::Replayed;
use crate::log::words::line_bytes;
use crate::log::{command_lines, inner, of_command};

/// Bytes of the lines below the commands of one entry.
const INNER_BYTES: usize = 4 << 20;
/// Bytes of one command's rows from which a node omits the others.
const ROWS_BYTES: usize = 4 << 20;
/// A page from an archive is so many times as large as a node's, because each page replays its first interval again.
const ARCHIVE_PAGES: usize = 16;

/// What a node spends on outcomes that nobody has asked for, in fuel: about a second.
const BUDGET: u64 = 1_000_000_000;
/// What hostd's own part of a command counts, and that of a step of a migration.
const COMMAND_COST: u64 = 5_000;
const WORK_COST: u64 = 20_000_000;

/// Entries that a backward search reads at first, and at most at once.
const WINDOW: Range<u64> = 64..1 << 16;

const UNCERTAIN: &str = "only a replay tells which version ran some calls, so their arguments are hidden and --plugin may miss them; pass --outcomes";

struct Search<'a, 'b> {
    inquiry: &'a mut Inquiry<'b>,
    query: &'a LogQuery,
    filter: Filter<'a>,
    /// What replays may still cost.
    budget: Option<u64>,
    /// The replay of the current interval.
    player: Option<Player>,
    /// The end of the entries that are known to be beyond the budget.
    too_costly: u64,
    /// Whether the query asks for the outcome of a command before the first checkpoint.
    lacks_details: bool,
}

impl Inquiry<'_> {
    pub(crate) fn log(&mut self, query: &LogQuery) -> Result<Answer> {
        let mut period = self.commands_of(query.period)?;
        let (start, mut first) = self.first_logged()?;
        if query.detail != Detail::Cheap {
            first = self.point(self.extent.checkpoints[0]);
        }
        if start > 0 && query.period.until.is_some() && period.end <= Revision::start_of(start) {
            return Ok(Answer::OutOfReach(first));
        }
        let mut search = Search::new(self, query);
        let mut found = None;
        if query.is_newest && search.filter.plugins.is_empty() && query.command.is_none() {
            period.start = search.start_of_last(&period, query.count)?;
        } else if query.is_newest {
            found = search.newest(&mut period)?;
        }
        let (commands, next) = match found {
            Some(commands) => (commands, None),
            None => search.page(&period)?,
        };
        let is_complete = period.start.index >= start && !search.lacks_details;
        let entries = entries_of(&period);
        let mut seen = entries.start.max(start);
        for logged in self.extent.within(entries.clone()) {
            self.note_gap(seen..logged.start);
            seen = logged.end;
        }
        self.note_gap(seen..entries.end);
        Ok(Answer::Log(LogExcerpt {
            reach: self.reach(first, period.end, is_complete),
            commands,
            next: next.map(Box::new),
        }))
    }

    /// The answer to [`Request::Log`](hostd_protocol::Request::Log). It ends with the entry that has the `count`th line.
    pub(crate) fn log_page(
        &mut self,
        from: u64,
        plugin: Option<String>,
        count: u32,
    ) -> Result<LogPage> {
        let (extent, end) = (&self.extent, self.extent.end);
        let base = extent
            .interval_of(from)
            .map_or(extent.checkpoints[0].0, |it| it.start);
        let mut page = LogPage {
            first: extent.logged.first().map_or(0, |it| it.start),
            last: end - 1,
            checkpoint: base.saturating_sub(1),
            ..LogPage::default()
        };
        let query = LogQuery {
            plugin,
            detail: Detail::Outcomes,
            ..LogQuery::default()
        };
        let (period, mut bytes) = (Revision::start_of(from)..Revision::start_of(end), 0);
        Search::new(self, &query).select(&period, &mut |commands| {
            bytes += commands.iter().map(command_bytes).sum::<usize>();
            page.lines
                .extend(commands.into_iter().flat_map(|it| it.lines));
            let is_full =
                page.lines.len() >= count.min(COUNT_MAX) as usize || bytes >= ANSWER_BYTES;
            let next = page.lines.last().map(|line| line.index + 1);
            page.next = next.filter(|next| is_full && *next < end);
            !is_full
        })?;
        Ok(page)
    }

    /// The index of the first entry, and the moment before it.
    fn first_logged(&mut self) -> Result<(u64, Point)> {
        let (checkpoint, mut time) = self.extent.checkpoints[0];
        let start = self
            .extent
            .logged
            .first()
            .map_or(checkpoint, |it| it.start.min(checkpoint));
        let mut entries = Entries::new(self.extent.until_gap(start..checkpoint));
        while let Some(entry) = entries.next(self.source)? {
            if let Some(first) = time_of(&entry) {
                time = first;
                break;
            }
        }
        Ok((start, self.point((start, time))))
    }
}

impl<'a, 'b> Search<'a, 'b> {
    fn new(inquiry: &'a mut Inquiry<'b>, query: &'a LogQuery) -> Self {
        Self {
            budget: (inquiry.extent.is_node && query.detail == Detail::Cheap).then_some(BUDGET),
            inquiry,
            query,
            filter: Filter::new(query),
            player: None,
            too_costly: 0,
            lacks_details: false,
        }
    }

    /// Whether a page with so many commands and bytes is full.
    fn is_full(&self) -> impl Fn(usize, usize) -> bool + use<> {
        let pages = if self.inquiry.extent.is_node {
            1
        } else {
            ARCHIVE_PAGES
        };
        move |count, bytes| count >= pages * COUNT_MAX as usize || bytes >= pages * ANSWER_BYTES
    }

    /// The first commands of a period, and the query for the others.
    fn page(&mut self, period: &Range<Revision>) -> Result<(Vec<LoggedCommand>, Option<LogQuery>)> {
        let (query, is_full) = (self.query, self.is_full());
        let (mut page, mut bytes, mut next) = (Vec::new(), 0, None);
        let mut add = |command: LoggedCommand| {
            let after = revision_of(&command.lines[0]).next();
            bytes += command_bytes(&command);
            page.push(command);
            let count = query.count - page.len() as u64;
            next = (count > 0 && is_full(page.len(), bytes)).then(|| LogQuery {
                period: Period {
                    since: Some(Target::Before(after)),
                    until: Some(Target::Before(period.end)),
                },
                count,
                is_newest: false,
                ..query.clone()
            });
            count > 0 && next.is_none()
        };
        if query.count > 0 {
            self.select(period, &mut |commands| commands.into_iter().all(&mut add))?;
        }
        Ok((page, next))
    }

    /// The candidates of an entry. It spares the replay of a `wake` if the command is known to have no schedule.
    fn candidates(
        &mut self,
        index: u64,
        heads: Vec<Logged>,
        period: &Range<Revision>,
        replayed: Option<&Arc<Catalogue>>,
    ) -> Result<Vec<(u32, Logged)>> {
        let mut found = self.filter.candidates(index, heads, period);
        if found.iter().any(|it| !self.filter.names(&it.1)) {
            let known = self.inquiry.source.plugins_at(index)?;
            let plugins = replayed.or(known.as_ref());
            if plugins.is_some_and(|it| !self.filter.may_be_scheduled(it, index)) {
                found.retain(|it| self.filter.names(&it.1));
            }
        }
        Ok(found)
    }

    /// Where the last `count` candidates of a period begin. Nothing is replayed.
    fn start_of_last(&mut self, period: &Range<Revision>, mut count: u64) -> Result<Revision> {
        if count == 0 {
            return Ok(period.end);
        }
        let mut window = WINDOW.start;
        for mut logged in self
            .inquiry
            .extent
            .within(entries_of(period))
            .into_iter()
            .rev()
        {
            while !logged.is_empty() {
                let start = logged.end.saturating_sub(window).max(logged.start);
                let (mut entries, mut last) = (Entries::new(start..logged.end), VecDeque::new());
                while let Some(entry) = entries.next(self.inquiry.source)? {
                    let index = entry.log_id.index();
                    let found = self.candidates(index, heads(&entry)?, period, None)?;
                    last.extend(
                        found
                            .into_iter()
                            .map(|(position, _)| Revision { index, position }),
                    );
                    last.drain(..(last.len() as u64).saturating_sub(count) as usize);
                }
                count -= last.len() as u64;
                if count == 0 {
                    return Ok(last[0]);
                }
                (logged.end, window) = (start, (2 * window).min(WINDOW.end));
            }
        }
        Ok(period.start)
    }

    /// Narrows a period to its last selected commands, and returns them if they fit a page. Not every candidate is
    /// selected, so this looks at ever more of them.
    fn newest(&mut self, period: &mut Range<Revision>) -> Result<Option<Vec<LoggedCommand>>> {
        let is_full = self.is_full();
        let (mut left, mut candidates) = (self.query.count, self.query.count);
        let (mut page, mut bytes, mut end) = (Some(Vec::new()), 0, period.end);
        while left > 0 && end > period.start {
            let start = self.start_of_last(&(period.start..end), candidates)?;
            let (mut revisions, mut found) = (VecDeque::new(), VecDeque::new());
            self.select(&(start..end), &mut |commands| {
                revisions.extend(commands.iter().map(|it| revision_of(&it.lines[0])));
                let older = (revisions.len() as u64).saturating_sub(left) as usize;
                revisions.drain(..older);
                if let Some(newer) = &page {
                    bytes += commands.iter().map(command_bytes).sum::<usize>();
                    found.extend(commands);
                    bytes -= found
                        .drain(..older)
                        .map(|it| command_bytes(&it))
                        .sum::<usize>();
                    if is_full(found.len() + newer.len(), bytes) {
                        page = None;
                    }
                }
                true
            })?;
            page = page.map(|newer| found.into_iter().chain(newer).collect());
            left -= revisions.len() as u64;
            end = if left == 0 { revisions[0] } else { start };
            candidates = candidates.saturating_mul(16);
        }
        period.start = end;
        Ok(page)
    }

    /// Hands the selected commands to `take`, entry by entry, until that returns false.
    fn select(
        &mut self,
        period: &Range<Revision>,
        take: &mut dyn FnMut(Vec<LoggedCommand>) -> bool,
    ) -> Result<()> {
        (self.player, self.too_costly) = (None, 0);
        // Whether the plugins may have changed since the last entry that was replayed.
        let mut is_stale = false;
        for logged in self.inquiry.extent.within(entries_of(period)) {
            let mut entries = Entries::new(logged);
            while let Some(entry) = entries.next(self.inquiry.source)? {
                let (index, heads) = (entry.log_id.index(), heads(&entry)?);
                is_stale |= heads.iter().any(may_switch);
                let replayed = self.player.as_ref().filter(|_| !is_stale);
                let replayed = replayed.map(|it| it.replay.catalogue());
                let mut found = self.candidates(index, heads, period, replayed.as_ref())?;
                if !found.is_empty() && !self.filter.plugins.is_empty() {
                    let plugins = self
                        .plugins_for(index, &found)?
                        .or(replayed)
                        .unwrap_or_default();
                    found.retain(|(_, head)| self.filter.may_select(&plugins, index, head));
                }
                if found.is_empty() {
                    continue;
                }
                let commands = self.commands(&entry, &found)?;
                is_stale &= self
                    .player
                    .as_ref()
                    .is_none_or(|it| it.entries.left.start <= index);
                if !commands.is_empty() && !take(commands) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// The plugins that describe these commands, if they need any and no replay is needed for that.
    fn plugins_for(
        &mut self,
        index: u64,
        found: &[(u32, Logged)],
    ) -> Result<Option<Arc<Catalogue>>> {
        if found.iter().all(|it| matches!(it.1, Logged::Own { .. })) {
            return Ok(None);
        }
        let plugins = self.inquiry.source.plugins_at(index)?;
        Ok(plugins.map(|it| self.inquiry.hiding(it)))
    }

    /// Those of an entry's candidates that are selected.
    fn commands(
        &mut self,
        entry: &LogEntry,
        found: &[(u32, Logged)],
    ) -> Result<Vec<LoggedCommand>> {
        let index = entry.log_id.index();
        let has_outcomes = !is_of(&found[0].1, &["election", "membership", "checkpoint"]);
        let replayed = if has_outcomes {
            self.replay(index)?
        } else {
            None
        };
        let (step, before) = replayed.unzip();
        let (plugins, records) = match &step {
            Some(step) => (Arc::clone(&step.plugins), &step.records[..]),
            None => (self.plugins_for(index, found)?.unwrap_or_default(), &[][..]),
        };
        let mut lines = command_lines(
            entry,
            &plugins,
            step.as_ref().map(|it| &it.applied),
            records,
        )?;
        lines.retain(|line| found.binary_search_by_key(&line.offset, |it| it.0).is_ok());
        if step.is_none() {
            self.hide_uncertain(&plugins, &mut lines);
        }
        lines.retain(|line| {
            self.filter
                .selects(&line.logged, of_command(records, line.offset))
        });
        let offsets: Vec<u32> = lines.iter().map(|line| line.offset).collect();
        let rows = step.as_ref().zip(before.flatten());
        let rows = rows.map(|(step, before)| self.inquiry.changed_rows(before, step, &offsets));
        let (mut rows, mut bytes_left) = (rows.transpose()?, INNER_BYTES);
        let commands = lines.into_iter().map(|line| {
            let line = self.inquiry.dated(line);
            let ran = of_command(records, line.offset);
            let mut inside = inner::lines(&plugins, &line, ran, &mut bytes_left);
            let replayed = Replayed {
                plugins: &plugins,
                dates: self.inquiry.dates(),
                line: &line,
                records: ran,
            };
            let changes = step.as_ref().map_or(&[][..], |it| &it.applied.deferred);
            inside.extend(replayed.lines(
                changes,
                self.query.detail == Detail::Rows,
                &mut bytes_left,
            ));
            self.with_rows_cut(LoggedCommand {
                rows: rows
                    .as_mut()
                    .map(|rows| rows.remove(&line.offset).unwrap_or_default()),
                lines: [line].into_iter().chain(inside).collect(),
                omitted_rows: 0,
            })
        });
        Ok(commands.collect())
    }

    /// Hides the arguments of calls that another version may have run, which can have its secrets in other places.
    fn hide_uncertain(&mut self, plugins: &Catalogue, lines: &mut [LogLine]) {
        for line in lines {
            if let Logged::Call {
                plugin,
                command,
                arguments,
                ..
            } = &mut line.logged
            {
                // The line names the plugin also if the command does.
                let name = command.split_once('.').map_or(command.as_str(), |it| it.1);
                if plugins.is_certain_at(line.index, plugin.as_deref(), name) {
                    continue;
                }
                arguments.fill(None);
                if self.budget.is_some() {
                    self.inquiry.note(UNCERTAIN);
                }
            }
        }
    }

    fn with_rows_cut(&self, mut command: LoggedCommand) -> LoggedCommand {
        if let Some(rows) = &mut command.rows {
            rows.drain(..self.query.skipped_rows.min(rows.len() as u64) as usize);
            let mut bytes = 0;
            let last = rows.iter().position(|row| {
                bytes += change_bytes(row);
                self.inquiry.extent.is_node && bytes >= ROWS_BYTES
            });
            command.omitted_rows = last.map_or(0, |last| rows.split_off(last + 1).len() as u64);
        }
        command
    }

    /// Replays up to an entry, or notes why not. If rows are asked for, it also returns the state before the entry.
    fn replay(&mut self, index: u64) -> Result<Option<(Step, Option<Arc<View>>)>> {
        let extent = &self.inquiry.extent;
        let interval = extent.interval_of(index).map(|it| extent.until_gap(it));
        let Some(interval) = interval.filter(|it| it.contains(&index)) else {
            if !extent.is_node {
                self.note_unknown("the archive has no checkpoint that leads to them");
            } else if self.query.detail == Detail::Cheap {
                self.note_unknown(
                    "no checkpoint before them is kept; --outcomes gets them from the archive",
                );
            } else {
                self.lacks_details = true;
            }
            return Ok(None);
        };
        let mut player = self
            .player
            .take()
            .filter(|it| it.entries.left.contains(&index));
        let next = player
            .as_ref()
            .map_or(interval.start, |it| it.entries.left.start);
        if index >= self.too_costly && self.pay_for(next..index + 1)? {
            let mut player = match player.take() {
                Some(player) => player,
                None => self.inquiry.play(interval.clone())?,
            };
            while self.budget != Some(0) {
                let is_last = player.entries.left.start == index;
                let has_rows = is_last
                    && self.query.detail == Detail::Rows
                    && self.query.skipped_rows < u64::MAX;
                let before = has_rows.then(|| player.replay.view());
                let Some(step) = self.inquiry.step(&mut player)? else {
                    break;
                };
                let fuel = step.applied.fuel.iter().sum();
                self.budget = self.budget.map(|left| left.saturating_sub(fuel));
                if is_last {
                    self.player = Some(player);
                    return Ok(Some((step, before)));
                }
            }
        }
        self.too_costly = interval.end;
        self.note_unknown("replaying them would keep the node busy; --outcomes does it anyway");
        Ok(None)
    }

    /// Takes from the budget what these entries cost besides their fuel. Returns false, and takes nothing, if it is too much.
    fn pay_for(&mut self, entries: Range<u64>) -> Result<bool> {
        let Some(mut left) = self.budget else {
            return Ok(true);
        };
        let mut entries = Entries::new(entries);
        while let Some(entry) = entries.next(self.inquiry.source)? {
            let cost = |head: &Logged| {
                if is_of(head, &["work"]) {
                    WORK_COST
                } else {
                    COMMAND_COST
                }
            };
            left = left.saturating_sub(heads(&entry)?.iter().map(cost).sum());
            if left == 0 {
                return Ok(false);
            }
        }
        self.budget = Some(left);
        Ok(true)
    }

    fn note_unknown(&mut self, reason: &str) {
        let nested = match self.filter.plugins[..] {
            [] if self.query.command.is_some() => ", and are missing if a schedule ran them",
            [] => "",
            _ => {
                ", and are missing if they reach the plugin only through a nested call or a handler"
            }
        };
        self.inquiry
            .note(&format!("some commands have no outcomes{nested}: {reason}"));
    }
}

fn command_bytes(command: &LoggedCommand) -> usize {
    let rows = command.rows.iter().flatten().map(change_bytes);
    command.lines.iter().map(line_bytes).chain(rows).sum()
}
