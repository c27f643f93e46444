//! What a log command did to timers, jobs and requests of the outbox, as lines that name their causes.

use hostd_machine::{CallRecord, Called, Catalogue, Deferred, DeferredChange, Fate};
use hostd_protocol::history::DeferredLine;
use hostd_protocol::timers::{self, job_name, job_of};
use hostd_protocol::{LogLine, database, text::shortened};
use hostd_schema::{Dates, Zone};

use super::inner::has_secret;
use super::words::{SHOWN_BYTES, line_bytes, own, shown_outcome};

/// A replayed command.
pub(crate) struct Replayed<'a> {
    pub(crate) plugins: &'a Catalogue,
    pub(crate) dates: Dates,
    pub(crate) line: &'a LogLine,
    pub(crate) records: &'a [CallRecord],
}

impl Replayed<'_> {
    /// The command's lines for the changes of its entry. They take from `bytes_left`; a last one counts those that are
    /// left out. Unless `all` are wanted, only the [notable](is_notable) ones are shown.
    pub(crate) fn lines(
        &self,
        changes: &[DeferredChange],
        all: bool,
        bytes_left: &mut usize,
    ) -> Vec<LogLine> {
        let start = changes.partition_point(|it| it.offset < self.line.offset);
        let changes = &changes[start..changes.partition_point(|it| it.offset <= self.line.offset)];
        let any_secret = self.records.iter().any(|it| has_secret(self.plugins, it));
        let (mut lines, mut omitted) = (Vec::new(), 0);
        // Runs are in the order of their changes. Two databases can have timers with the same id.
        let mut runs = self.records;
        for change in changes {
            let position = runs.iter().position(|it| self.is_run(it, change));
            let run = position.map(|position| &runs[position]);
            runs = &runs[position.map_or(0, |position| position + 1)..];
            if !all && !is_notable(change) {
                continue;
            }
            let line = self.describe(change, run, any_secret);
            if let Some(left) = bytes_left.checked_sub(line_bytes(&line)) {
                *bytes_left = left;
                lines.push(line);
            } else {
                omitted += 1;
            }
        }
        lines.extend((omitted > 0).then(|| LogLine {
            logged: own(
                "",
                "more",
                format!("{omitted} timers and requests are not shown"),
            ),
            outcome: None,
            fuel: None,
            ..*self.line
        }));
        lines
    }

    /// Whether a record is that of the handler whose run has led to a change.
    fn is_run(&self, record: &CallRecord, change: &DeferredChange) -> bool {
        matches!(change.fate, Fate::Ended | Fate::Failed | Fate::Postponed)
            && match (&record.called, &change.work) {
                (Called::Timer(ran), Deferred::Timer { number, id }) => {
                    let owner = self.plugins.database_of_timers(*number);
                    ran == id && owner.is_none_or(|it| record.plugin.as_deref() == Some(it.0))
                }
                (Called::Handler { id: ran, .. }, Deferred::Request(_, id)) => ran == id,
                _ => false,
            }
    }

    fn describe(
        &self,
        change: &DeferredChange,
        run: Option<&CallRecord>,
        any_secret: bool,
    ) -> LogLine {
        let (sort, name, mut about) = match &change.work {
            Deferred::Timer { number, id } => {
                let owner = self.plugins.database_of_timers(*number);
                let (plugin, index) = owner.unwrap_or(("-", 0));
                // A call can make an id of its secret, so ids are hidden as keys are. A removed plugin may have had any secret.
                let is_chosen = matches!(change.fate, Fate::Added | Fate::Cancelled);
                let is_own =
                    |it: &CallRecord| matches!(&it.called, Called::Timer(ran) if ran == id);
                let is_secret = owner.is_none()
                    || (any_secret && is_chosen && !self.records.iter().any(is_own));
                let name = match job_of(id) {
                    Some((job, _)) if is_secret => {
                        format!("{}:{}", job_name(job, &[]), DeferredLine::HIDDEN)
                    }
                    None if is_secret || self.plugins.has_secrets(plugin) => {
                        DeferredLine::HIDDEN.into()
                    }
                    _ => shortened(&timers::name(id), SHOWN_BYTES).into_owned(),
                };
                (
                    "timer",
                    name,
                    format!("of {}", database::name(plugin, index)),
                )
            }
            Deferred::Request(endpoint, id) => {
                let mut made = self.records.iter().flat_map(|it| &it.requests);
                let handler = made.find(|it| it.id == *id).map(|it| match &*it.handler {
                    "" => ", without a handler".into(),
                    handler => format!(", for {} {handler}", it.plugin),
                });
                let about = format!("to {endpoint}{}", handler.unwrap_or_default());
                ("request", id.to_string(), about)
            }
        };
        if let Some(due) = change.due {
            let seconds = self.dates.date(due) / 1_000_000_000;
            about = format!("{about}, due {}", Zone::UTC.show(seconds as i64));
        }
        let event = match (change.fate, &change.work) {
            (Fate::Added, Deferred::Timer { .. }) => "set",
            (Fate::Added, Deferred::Request(..)) => "queued",
            (Fate::Ended, Deferred::Timer { .. }) if run.is_some() => "ran",
            (Fate::Ended, Deferred::Timer { .. }) => "dropped",
            (Fate::Ended, Deferred::Request(..)) => "ended",
            (Fate::Cancelled, _) => "cancelled",
            (Fate::Failed, _) => "failed",
            (Fate::Postponed, _) => "postponed",
            (Fate::Retried, _) => "retried",
        };
        let line = DeferredLine {
            sort,
            event,
            name: &name,
            about: &about,
            cause: change.cause,
        };
        LogLine {
            logged: line.logged(),
            outcome: run.map(|it| shown_outcome(it.outcome.clone(), has_secret(self.plugins, it))),
            fuel: run.map(|it| it.fuel),
            ..*self.line
        }
    }
}

/// Whether a change is a run or a retry, other than the successful run of a plain timer: most of those only expire a key.
fn is_notable(change: &DeferredChange) -> bool {
    match (change.fate, &change.work) {
        (Fate::Added | Fate::Cancelled, _) => false,
        (Fate::Ended | Fate::Postponed, Deferred::Timer { id, .. }) => job_of(id).is_some(),
        _ => true,
    }
}
