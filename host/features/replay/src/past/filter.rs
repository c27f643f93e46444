//! Which commands a query selects. Caller and command are in the log; the plugins and schedules that ran may need a replay.

use std::ops::Range;

use hostd_machine::{CallRecord, Called, Catalogue};
use hostd_protocol::{Command, Entry, Logged, Revision, compat::principal, past::LogQuery};
use hostd_replica::types::LogEntry;

use super::source::Result;
use crate::log::inner::involves;
use crate::log::words::logged;
use crate::log::{command_lines, concerns};
use hostd_backup::{Content, content};

pub(crate) struct Filter<'a> {
    caller: Option<&'a str>,
    command: Option<&'a str>,
    /// A command concerns all of them.
    pub(crate) plugins: Vec<&'a str>,
}

impl<'a> Filter<'a> {
    pub(crate) fn new(query: &'a LogQuery) -> Self {
        let command = query.command.as_deref();
        let (owner, name) = command.and_then(|it| it.split_once('.')).unzip();
        Self {
            caller: query.caller.as_deref(),
            command: name.or(command),
            plugins: query.plugin.as_deref().into_iter().chain(owner).collect(),
        }
    }

    /// The [`heads`] of the entry at `index` that are in the period, and have the right caller and name. `wake`
    /// may run a schedule of any name.
    pub(crate) fn candidates(
        &self,
        index: u64,
        heads: Vec<Logged>,
        period: &Range<Revision>,
    ) -> Vec<(u32, Logged)> {
        let all = (0..).zip(heads).filter(|&(position, ref head)| {
            let (Logged::Call { principal, .. } | Logged::Own { principal, .. }) = head;
            period.contains(&Revision { index, position })
                && self
                    .caller
                    .is_none_or(|it| it == principal::split(principal).0)
                && (self.names(head) || is_of(head, &["wake"]))
        });
        all.collect()
    }

    /// Whether a command has the right name itself.
    pub(crate) fn names(&self, head: &Logged) -> bool {
        let (Logged::Call { command: name, .. } | Logged::Own { what: name, .. }) = head;
        self.is_name(name.split_once('.').map_or(&**name, |it| it.1))
    }

    fn is_name(&self, name: &str) -> bool {
        self.command.is_none_or(|it| it.eq_ignore_ascii_case(name))
    }

    /// Whether the command may have had a schedule at an entry. Earlier versions may have had any.
    pub(crate) fn may_be_scheduled(&self, plugins: &Catalogue, index: u64) -> bool {
        let schemas = || {
            plugins
                .plugins()
                .filter_map(|it| plugins.schema(&it.0.name))
        };
        let name = self.command.unwrap_or_default();
        let is_known = schemas().any(|it| it.command(name).is_some());
        schemas().any(|schema| {
            let named = schema.command(name);
            let witness = named.or(schema.commands.first().filter(|_| !is_known));
            named.is_some_and(|it| it.schedule.is_some())
                || witness
                    .is_some_and(|it| !plugins.is_certain_at(index, Some(&schema.name), &it.name))
        })
    }

    /// Whether a replay could show that a candidate is selected.
    pub(crate) fn may_select(&self, plugins: &Catalogue, index: u64, head: &Logged) -> bool {
        self.plugins.iter().all(|wanted| match head {
            Logged::Call {
                plugin, command, ..
            } => {
                let Some((name, _)) = plugins.described(plugin.as_deref(), command) else {
                    return true;
                };
                !plugins.is_certain_at(index, plugin.as_deref(), command)
                    || name == hostd_protocol::database::split(wanted).0
                    || plugins.schema(name).is_some_and(|it| !it.calls.is_empty())
            }
            // These can run handlers, or write to any plugin.
            Logged::Own { what, .. } => {
                matches!(
                    &**what,
                    "wake"
                        | "response"
                        | "transaction"
                        | "outbox-drop"
                        | "endpoint-remove"
                        | "table-undo"
                ) || concerns(head, wanted)
            }
        })
    }

    /// Whether a candidate is selected, by its line and by what it is known to have run.
    pub(crate) fn selects(&self, logged: &Logged, records: &[CallRecord]) -> bool {
        if !self.names(logged) {
            return records.iter().any(|record| {
                matches!(&record.called, Called::Schedule { name, .. } if self.is_name(name))
                    && self.plugins.iter().all(|it| involves(record, it))
            });
        }
        let ran = |plugin| records.iter().any(|record| involves(record, plugin));
        self.plugins
            .iter()
            .all(|it| concerns(logged, it) || ran(it))
    }
}

/// The commands of an entry. Calls are as the caller named them, and without arguments.
pub(crate) fn heads(entry: &LogEntry) -> Result<Vec<Logged>> {
    let none = Catalogue::default();
    let Content::Entry(Entry::Batch(batch)) = content(entry)? else {
        let lines = command_lines(entry, &none, None, &[])?;
        return Ok(lines.into_iter().map(|line| line.logged).collect());
    };
    let head = |command| match command {
        Command::Call {
            principal,
            plugin,
            command,
            ..
        } => Logged::Call {
            principal: principal.to_text(),
            plugin,
            command,
            arguments: Vec::new(),
        },
        command => logged(&none, command),
    };
    Ok(batch.commands.into_iter().map(head).collect())
}

/// Whether it is a command of hostd of one of these kinds.
pub(crate) fn is_of(head: &Logged, kinds: &[&str]) -> bool {
    matches!(head, Logged::Own { what, .. } if kinds.contains(&what.as_str()))
}

/// Whether other plugins or versions may run after this command.
pub(crate) fn may_switch(head: &Logged) -> bool {
    is_of(head, &["activate", "install", "remove", "work"])
}
