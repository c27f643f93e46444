//! Log entries as lines for people.

use hostd_machine::{Applied, CallRecord, Catalogue};
use hostd_protocol::{Command, Entry, LogLine, LogPage, Logged, TimeNs, database};

use super::secrets::without_secrets;
use super::words::{holds_secret, line_bytes, logged, makes_calls, members, own, shown_outcome};
use super::{Content, History, HistoryError, apply, content, inner};
use crate::types::LogEntry;

/// Bytes of lines from which a page ends.
const PAGE_BYTES: usize = 8 << 20;
/// Bytes of the lines below the commands of one entry.
const INNER_BYTES: usize = 4 << 20;

impl History {
    /// A page of the log: at most `count` lines, from the entry at `from` on, of `plugin` only if one
    /// is named.
    pub fn show(
        &self,
        from: u64,
        plugin: Option<&str>,
        count: usize,
    ) -> Result<LogPage, HistoryError> {
        let mut replay = self.replay_source.begin(from)?;
        let position = replay.position().map(|position| position.index);
        let first = self.reader.first().unwrap_or(0);
        let mut page = LogPage {
            first,
            last: self.last,
            checkpoint: position.unwrap_or_default(),
            ..LogPage::default()
        };
        let mut bytes = 0;
        let mut take = |entry: &LogEntry, lines: Vec<LogLine>| {
            for line in lines {
                bytes += line_bytes(&line);
                page.lines.push(line);
            }
            let full = page.lines.len() >= count || bytes >= PAGE_BYTES;
            page.next =
                (full && entry.log_id.index() < self.last).then_some(entry.log_id.index() + 1);
            !full
        };
        let start = from.max(first);
        let mut goes_on = true;
        // Entries that the checkpoint includes are not replayed, so they are shown without outcomes.
        let before = replay.catalogue();
        if let Some(checkpoint) = position.filter(|checkpoint| start <= *checkpoint) {
            self.walk(start, checkpoint.min(self.last), |entry| {
                goes_on = take(entry, lines(entry, &before, plugin, None)?);
                Ok(goes_on)
            })?;
        }
        if goes_on {
            self.play(&mut replay, self.last, |entry, replay| {
                // The plugin that a command's name means depends on the plugins at that time.
                let seen = (entry.log_id.index() >= start).then(|| replay.catalogue());
                let applied = apply(replay, entry)?;
                match seen {
                    Some(plugins) => {
                        Ok(take(entry, lines(entry, &plugins, plugin, Some(applied))?))
                    }
                    None => Ok(true),
                }
            })?;
        }
        Ok(page)
    }
}

/// The lines of one entry, each followed by those of what ran inside its command. With a plugin, only those of commands
/// that concern it.
fn lines(
    entry: &LogEntry,
    plugins: &Catalogue,
    plugin: Option<&str>,
    replayed: Option<(Applied, Vec<CallRecord>)>,
) -> Result<Vec<LogLine>, HistoryError> {
    let (applied, records) = replayed.unzip();
    let records = records.unwrap_or_default();
    let (mut lines, mut bytes_left) = (Vec::new(), INNER_BYTES);
    for line in command_lines(entry, plugins, applied, &records)? {
        let records = of_command(&records, line.offset);
        let is_wanted = |plugin| {
            concerns(&line, plugin) || records.iter().any(|one| inner::involves(one, plugin))
        };
        if plugin.is_none_or(is_wanted) {
            let inside = inner::lines(plugins, &line, records, &mut bytes_left);
            lines.push(line);
            lines.extend(inside);
        }
    }
    Ok(lines)
}

/// What one command of an entry has run.
fn of_command(records: &[CallRecord], offset: u32) -> &[CallRecord] {
    let start = records.partition_point(|record| record.offset < offset);
    &records[start..records.partition_point(|record| record.offset <= offset)]
}

/// A line for each command of an entry.
fn command_lines(
    entry: &LogEntry,
    plugins: &Catalogue,
    applied: Option<Applied>,
    records: &[CallRecord],
) -> Result<Vec<LogLine>, HistoryError> {
    let line = |offset: u32, time: Option<TimeNs>, logged: Logged| LogLine {
        index: entry.log_id.index(),
        offset,
        term: entry.log_id.committed_leader_id().term,
        time,
        logged,
        outcome: None,
        fuel: None,
    };
    Ok(match content(entry)? {
        Content::Blank => vec![line(
            0,
            None,
            own("", "election", "a new leader's first entry"),
        )],
        Content::Membership(_) => {
            let members = match &entry.payload {
                openraft::EntryPayload::Membership(membership) => members(membership),
                _ => String::new(),
            };
            vec![line(0, None, own("", "membership", members))]
        }
        Content::Entry(Entry::Checkpoint { time, .. }) => {
            vec![line(0, Some(time), own("", "checkpoint", String::new()))]
        }
        Content::Entry(Entry::Batch(batch)) => {
            let (outcomes, fuel) = match applied {
                Some(Applied { outcomes, fuel, .. }) => (outcomes, fuel),
                None => (Vec::new(), Vec::new()),
            };
            let mut outcomes = outcomes.into_iter();
            let mut fuel = fuel.into_iter();
            batch
                .commands
                .into_iter()
                .enumerate()
                .map(|(offset, command)| {
                    let mut ran = of_command(records, offset as u32).iter();
                    // A retry runs nothing, so it is not known from which nested calls its outcome has come.
                    let is_retry = ran.len() == 0;
                    let secret = holds_secret(plugins, &command)
                        || (is_retry && makes_calls(plugins, &command))
                        || ran.any(|record| inner::has_secret(plugins, record));
                    let time = batch.time + offset as u64;
                    let outcome = outcomes.next().map(|outcome| match &command {
                        Command::Call {
                            plugin, command, ..
                        } => without_secrets(plugins, plugin.as_deref(), command, outcome),
                        _ => outcome,
                    });
                    LogLine {
                        outcome: outcome.map(|outcome| shown_outcome(outcome, secret)),
                        fuel: fuel.next(),
                        ..line(offset as u32, Some(time), logged(plugins, command))
                    }
                })
                .collect()
        }
    })
}

/// Whether a line is about a plugin.
fn concerns(line: &LogLine, name: &str) -> bool {
    match &line.logged {
        Logged::Call { plugin, .. } => plugin
            .as_deref()
            .is_some_and(|plugin| plugin == name || database::split(plugin).0 == name),
        Logged::Own { detail, .. } => detail.split([' ', ':']).next() == Some(name),
    }
}
