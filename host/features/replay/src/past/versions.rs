//! The versions of a row. The checkpoints tell which intervals have changed it, and their replay tells who did.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use hostd_machine::{CallRecord, Catalogue, View};
use hostd_protocol::{
    LogLine, Rejection, RejectionCode, Revision, database,
    past::{Answer, COUNT_MAX, HistoryQuery, RowChange, RowHistory, RowVersion},
    text::shortened,
};
use hostd_schema::{Schema, StoredRow, changed_fields};

use super::filter::is_of;
use super::inquiry::{ANSWER_BYTES, Inquiry, Step, revision_of};
use super::rows::{change_bytes, kind_of, writes};
use super::source::{Result, Touch, entries_of};
use crate::log::run::{Keys, Run};
use crate::log::words::{line_bytes, own};
use crate::log::{command_lines, inner, of_command};

/// The row at some moment.
#[derive(Clone, Default)]
struct State {
    /// `None` while the plugin does not run.
    schema: Option<Arc<Schema>>,
    /// Its key as the plugin knows it, and as it is stored. Empty while there is no such table.
    key: Vec<u8>,
    stored_key: Vec<u8>,
    revision: Revision,
    value: Option<Arc<[u8]>>,
}

impl State {
    fn row(&self, table: &str) -> Option<StoredRow<'_>> {
        let schema = self.schema.as_deref()?;
        Some(StoredRow {
            schema,
            table: schema.table(table)?,
            value: self.value.as_deref()?,
        })
    }

    fn version(&self) -> &str {
        self.schema.as_ref().map_or("", |it| &it.version)
    }
}

/// A version that is not decoded yet, because newer ones may push it out.
struct Found {
    line: LogLine,
    nested: Option<LogLine>,
    states: [State; 2],
}

impl Found {
    fn bytes(&self) -> usize {
        let lines = self.nested.iter().chain([&self.line]).map(line_bytes);
        lines
            .chain(self.states[1].value.as_ref().map(|it| it.len()))
            .sum()
    }
}

/// What the checkpoints around an interval say.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Finding {
    /// It has at least one version.
    Written,
    /// Only a replay can tell.
    Unknown,
    /// Both lack the row, which may have been inserted and deleted between them.
    Absent,
}

struct Tracker<'a, 'b> {
    inquiry: &'a mut Inquiry<'b>,
    query: &'a HistoryQuery,
    /// With its database, unless that is 0.
    plugin: String,
    period: Range<Revision>,
    count_max: usize,
    bytes_max: usize,
    state: State,
    found: VecDeque<Found>,
    bytes: usize,
    has_older: bool,
    /// Why the query names no row, until it does by some schema.
    refusal: Option<Rejection>,
}

impl Inquiry<'_> {
    pub(crate) fn versions(&mut self, query: &HistoryQuery) -> Result<Answer> {
        let period = self.commands_of(query.period)?;
        let oldest = self.extent.checkpoints[0];
        let first = self.point(oldest);
        if period.end.index < oldest.0 {
            return Ok(Answer::OutOfReach(first));
        }
        let mut tracker = Tracker::new(self, query, period.clone());
        tracker.search()?;
        let (initial, versions) = tracker.decode();
        let (has_older, refusal) = (tracker.has_older, tracker.refusal);
        let is_complete = has_older || period.start.index >= oldest.0;
        match refusal {
            // The table may be older than the node's log.
            Some(it)
                if it.code == RejectionCode::NotFound && self.extent.is_node && !is_complete =>
            {
                self.note(&it.message);
            }
            Some(refusal) => return Err(refusal.into()),
            None => {}
        }
        Ok(Answer::History(RowHistory {
            reach: self.reach(first, period.end, is_complete),
            initial,
            versions,
            has_older,
        }))
    }
}

impl<'a, 'b> Tracker<'a, 'b> {
    fn new(inquiry: &'a mut Inquiry<'b>, query: &'a HistoryQuery, period: Range<Revision>) -> Self {
        let (name, number) = database::split(&query.plugin);
        let (count_max, bytes_max) = if inquiry.extent.is_node {
            (query.count.min(COUNT_MAX), ANSWER_BYTES)
        } else {
            (query.count, usize::MAX)
        };
        let [plugin, table] = [&query.plugin, &query.table].map(|it| shortened(it, 64));
        let unknown = format!(
            "no plugin '{plugin}' had a table '{table}' in that period; `hostctl data {plugin}` lists the tables"
        );
        Self {
            inquiry,
            query,
            plugin: database::name(&name.to_ascii_lowercase(), number.unwrap_or(0)),
            period,
            count_max: count_max.max(1) as usize,
            bytes_max,
            state: State::default(),
            found: VecDeque::new(),
            bytes: 0,
            has_older: false,
            refusal: Some(Rejection::new(RejectionCode::NotFound, unknown)),
        }
    }

    fn search(&mut self) -> Result<()> {
        let mut intervals = self.survey()?;
        // One version more than is listed shows that there are older ones.
        let mut written = (0..intervals.len()).filter(|at| intervals[*at].1 == Finding::Written);
        let first = written.nth_back(self.count_max).unwrap_or(0);
        let (skipped, likely): (Vec<_>, Vec<_>) = intervals
            .drain(first..)
            .partition(|it| it.1 == Finding::Absent && !self.query.is_exhaustive);
        self.replay(&likely)?;
        if self.found.is_empty() {
            return self.replay(&skipped);
        }
        if let (Some((first, _)), Some((last, _))) = (skipped.first(), skipped.last()) {
            let entries: u64 = skipped.iter().map(|(it, _)| it.end - it.start).sum();
            self.inquiry.note(&format!(
                "{entries} entries from {} to {} were skipped, because the checkpoints around them lack the row; \
                 --exhaustive finds it if it was inserted and deleted again there",
                first.start,
                last.end - 1
            ));
        }
        Ok(())
    }

    /// The intervals of the period in which the row may have changed. Nothing is replayed.
    fn survey(&mut self) -> Result<Vec<(Range<u64>, Finding)>> {
        let (extent, until) = (&self.inquiry.extent, self.period.end.index);
        let first = extent
            .interval_of(self.period.start.index)
            .map_or(0, |it| it.start);
        let starts = extent
            .checkpoints
            .iter()
            .filter(|it| (first..=until).contains(&it.0));
        let all: Vec<_> = starts.filter_map(|it| extent.interval_of(it.0)).collect();
        let record_key = Catalogue::record_key(&self.plugin);
        let (mut intervals, mut follows_gap) = (Vec::new(), false);
        // The row's stored key, and whether it exists, as long as the plugin stays the same.
        let mut known = None;
        for (number, interval) in all.iter().enumerate() {
            if number + 1 == all.len() && (number == 0 || known.is_none()) {
                intervals.push((interval.clone(), Finding::Unknown));
                break;
            }
            let (key, existed) = if let Some(known) = known.take() {
                known
            } else {
                let view = self.inquiry.source.begin(interval.start)?.view();
                self.state = self.read(&view)?;
                (self.state.stored_key.clone(), self.state.value.is_some())
            };
            let has_table = !key.is_empty();
            let keys = [&record_key[..], if has_table { &key } else { &record_key }];
            let mut finding = Some(Finding::Unknown);
            if let Some([Touch::Same, row]) = self.inquiry.source.touches(interval.clone(), keys)? {
                let exists = row == Touch::Written || (row == Touch::Same && existed);
                finding = match row {
                    _ if follows_gap => finding,
                    _ if !existed && !exists => has_table.then_some(Finding::Absent),
                    Touch::Same => None,
                    _ if interval.end > until => finding,
                    _ => Some(Finding::Written),
                };
                known = Some((key, exists));
            }
            // What happened in a gap shows at the next checkpoint.
            follows_gap =
                finding.is_some() && self.inquiry.extent.until_gap(interval.clone()) != *interval;
            intervals.extend(finding.map(|it| (interval.clone(), it)));
        }
        Ok(intervals)
    }

    fn replay(&mut self, intervals: &[(Range<u64>, Finding)]) -> Result<()> {
        for (number, (interval, _)) in intervals.iter().enumerate() {
            let end = interval.end.min(entries_of(&self.period).end);
            let entries = self.inquiry.extent.until_gap(interval.start..end);
            self.inquiry.note_gap(entries.end..end);
            let mut player = self.inquiry.play(entries)?;
            if number == 0 {
                self.state = State::default();
            }
            let state = self.read(&player.replay.view())?;
            let is_rewritten = state.value.is_some() && state.revision != self.state.revision;
            if number > 0 && (is_rewritten || state.value != self.state.value) {
                self.add(line_in_gap(&state, interval.start), None, state);
            } else {
                self.state = state;
            }
            while let Some(step) = self.inquiry.step(&mut player)? {
                self.follow(&step)?;
            }
        }
        Ok(())
    }

    /// The row in a state.
    fn read(&mut self, view: &View) -> Result<State> {
        let (plugins, query) = (self.inquiry.hiding(view.shared_catalogue()), self.query);
        let Some(rows) =
            plugins.stored_key(&self.plugin, &hostd_schema::table_prefix(&query.table))
        else {
            return Ok(State::default());
        };
        // A removed plugin keeps its rows.
        let Some(schema) = plugins.schema(&self.plugin) else {
            return Ok(self.state.clone());
        };
        let mut state = State {
            schema: Some(Arc::clone(schema)),
            ..State::default()
        };
        let Some(table) = schema.table(&query.table) else {
            return Ok(state);
        };
        match schema.encode_key_parts(table, &table.key, &query.key, self.inquiry.dates()) {
            Ok(key) if query.key.len() == table.key.len() => {
                self.refusal = None;
                state.stored_key = [&rows[..], &key].concat();
                state.key = [table.prefix(), key].concat();
                if let Some((revision, value)) = view.stored(&state.stored_key)? {
                    (state.revision, state.value) = (revision, Some(value.into()));
                }
            }
            key if self.refusal.is_some() => {
                let problem = key
                    .err()
                    .map_or("a field is missing".into(), |it| it.to_string());
                let message = format!(
                    "the key of {} is ({}): {problem}; `hostctl plugin schema {}` shows the types",
                    table.name,
                    table.key.join(", "),
                    schema.name
                );
                self.refusal = Some(Rejection::new(RejectionCode::InvalidArgument, message));
            }
            _ => {}
        }
        Ok(state)
    }

    fn follow(&mut self, step: &Step) -> Result<()> {
        let (index, mut plugins) = (step.entry.log_id.index(), Arc::clone(&step.plugins));
        for position in 0..step.applied.outcomes.len() as u32 {
            if (Revision { index, position }) >= self.period.end {
                break;
            }
            for record in of_command(&step.records, position) {
                self.follow_call(
                    record,
                    &plugins,
                    step.entry.log_id.committed_leader_id().term,
                );
            }
            let Some(view) = step.switch(position) else {
                continue;
            };
            let state = self.read(view)?;
            let has_moved = state.value.is_some() && state.stored_key != self.state.stored_key;
            if has_moved || state.value != self.state.value {
                let mut lines =
                    command_lines(&step.entry, &plugins, Some(&step.applied), &step.records)?;
                let mut line = lines.swap_remove(position as usize);
                if is_of(&line.logged, &["work"]) {
                    let (old, new) = (self.state.version(), state.version());
                    line.logged = own("", "migration", format!("{} {old} to {new}", self.plugin));
                }
                self.add(line, None, state);
            } else {
                self.state = state;
            }
            plugins = self.inquiry.hiding(view.shared_catalogue());
        }
        Ok(())
    }

    fn follow_call(&mut self, record: &CallRecord, plugins: &Arc<Catalogue>, term: u64) {
        for write in writes(record) {
            let is_row = !write.key.is_empty()
                && write.key == self.state.key
                && write.owner() == self.plugin;
            if !is_row || (write.value.is_none() && self.state.value.is_none()) {
                continue;
            }
            let run = Run {
                keys: Keys::AsWritten,
                record: record.clone(),
                term,
                plugins: Arc::clone(plugins),
            };
            let line = run.shown();
            let nested = write
                .nested
                .and_then(|at| inner::nested(plugins, record).nth(at));
            let nested = nested.map(|(logged, outcome, fuel)| LogLine {
                logged,
                outcome: Some(outcome),
                fuel: Some(fuel),
                ..line
            });
            let state = State {
                revision: revision_of(&line),
                value: write.value.map(Arc::from),
                ..self.state.clone()
            };
            self.add(line, nested, state);
        }
    }

    fn add(&mut self, line: LogLine, nested: Option<LogLine>, state: State) {
        let states = [std::mem::replace(&mut self.state, state.clone()), state];
        if revision_of(&line) < self.period.start {
            return;
        }
        let found = Found {
            line,
            nested,
            states,
        };
        while self.found.len() >= self.count_max || self.bytes > self.bytes_max {
            self.bytes -= self.found.pop_front().map_or(0, |it| it.bytes());
            self.has_older = true;
        }
        self.bytes += found.bytes();
        self.found.push_back(found);
    }

    /// The row before the newest versions that fit an answer, and these.
    fn decode(&mut self) -> (Option<(Revision, String)>, Vec<RowVersion>) {
        let (table, dates) = (&self.query.table, self.inquiry.dates());
        let json = |state: &State| Some(state.row(table)?.json(dates).to_string());
        let (mut versions, mut bytes) = (Vec::new(), 0);
        while bytes < self.bytes_max
            && let Some(Found {
                line,
                nested,
                states: [old, new],
            }) = self.found.pop_back()
        {
            let rows = [old.row(table), new.row(table)];
            let version = RowVersion {
                line: self.inquiry.dated(line),
                nested: nested.map(|line| self.inquiry.dated(line)),
                plugin_version: if new.schema.is_some() { &new } else { &old }
                    .version()
                    .into(),
                change: RowChange {
                    plugin: self.plugin.clone(),
                    table: table.clone(),
                    key: self.query.key.clone(),
                    kind: kind_of(&rows),
                    fields: changed_fields(rows, dates),
                },
                row: json(&new),
            };
            bytes += change_bytes(&version.change) + version.row.as_ref().map_or(0, String::len);
            versions.push(version);
            self.state = old;
        }
        self.has_older |= !self.found.is_empty();
        versions.reverse();
        (
            json(&self.state).map(|row| (self.state.revision, row)),
            versions,
        )
    }
}

/// The line for a version that only the checkpoint with this end shows.
fn line_in_gap(state: &State, end: u64) -> LogLine {
    let (revision, detail) = match state.value {
        Some(_) => (state.revision, "its entry is in a gap"),
        None => (
            Revision::start_of(end - 1),
            "in a gap, before this checkpoint",
        ),
    };
    LogLine {
        index: revision.index,
        offset: revision.position,
        term: 0,
        time: None,
        logged: own("", "unknown", detail),
        outcome: None,
        fuel: None,
    }
}
