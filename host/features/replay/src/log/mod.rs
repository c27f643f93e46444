//! Log entries as lines for people.
//!
//! This module must not know where the entries come from.

pub(crate) mod deferred;
pub(crate) mod inner;
pub(crate) mod run;
pub(crate) mod secrets;
pub(crate) mod words;

use hostd_machine::{Applied, CallRecord, Catalogue};
use hostd_protocol::{Command, Entry, LogLine, Logged, TimeNs, database};
use hostd_replica::{inspect::EntryPayload, types::LogEntry};

use self::secrets::without_secrets;
use self::words::{holds_secret, logged, makes_calls, members, own, shown_outcome};
use hostd_backup::HistoryError;
use hostd_backup::{Content, content};

/// What one command of an entry has run.
pub(crate) fn of_command(records: &[CallRecord], offset: u32) -> &[CallRecord] {
    let start = records.partition_point(|record| record.offset < offset);
    &records[start..records.partition_point(|record| record.offset <= offset)]
}

/// A line for each command of an entry.
pub(crate) fn command_lines(
    entry: &LogEntry,
    plugins: &Catalogue,
    applied: Option<&Applied>,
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
                EntryPayload::Membership(membership) => members(membership),
                _ => String::new(),
            };
            vec![line(0, None, own("", "membership", members))]
        }
        Content::Entry(Entry::Checkpoint { time, .. }) => {
            vec![line(0, Some(time), own("", "checkpoint", String::new()))]
        }
        Content::Entry(Entry::Batch(batch)) => {
            let mut outcomes = applied.into_iter().flat_map(|it| &it.outcomes).cloned();
            let mut fuel = applied.into_iter().flat_map(|it| &it.fuel).copied();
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
                    let logged = match command {
                        // Only a replay has the version that ran then, which tells what is secret. A refused change may
                        // have a secret under the wrong name.
                        Command::Settings { principal, change }
                            if matches!(outcome, Some(Ok(_))) =>
                        {
                            let is_shown = |name: &str| plugins.shows_setting(&change.plugin, name);
                            own(&principal, "settings", change.describe(is_shown))
                        }
                        command => logged(plugins, command),
                    };
                    LogLine {
                        outcome: outcome.map(|outcome| shown_outcome(outcome, secret)),
                        fuel: fuel.next(),
                        ..line(offset as u32, Some(time), logged)
                    }
                })
                .collect()
        }
    })
}

/// Whether a line is about a plugin.
pub(crate) fn concerns(logged: &Logged, name: &str) -> bool {
    match logged {
        Logged::Call { plugin, .. } => plugin
            .as_deref()
            .is_some_and(|plugin| plugin == name || database::split(plugin).0 == name),
        Logged::Own { detail, .. } => detail.split([' ', ':']).next() == Some(name),
    }
}
