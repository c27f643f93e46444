//! The one observer of the kernel. Profiles, the plugins' logs, replays and dry runs all get from
//! it what commands have done.
//!
//! It must not know: how a command is applied. It only reads, so no result can depend on it.

use std::sync::Arc;

use hostd_protocol::plugin_logs::Place;
use hostd_protocol::text::shortened;
use hostd_protocol::{Rejection, Revision};
use hostd_schema::Schema;
use hostd_store::{Key, Layers, Row, Table, Value, Writes};

use crate::Fault;
use crate::plugins::catalogue::Catalogue;
use crate::plugins::logs::{PluginLogs, to_node_log};
use crate::sandbox::{Counters, Finished, Message, Traced, end_run, is_failure};
use crate::time::Moment;
use crate::time::dates::Dates;
use crate::time::timers::jobs::name_and_key;

/// Characters of a timer's name that are kept with each line.
const NAME_CHARS_MAX: usize = 200;

/// Sees what the kernel does. Each part is off until somebody sets it.
#[derive(Default)]
pub struct Observer {
    /// Whether the kernel is a copy that replays applied entries. It writes nothing to the node's
    /// log then.
    pub is_replay: bool,
    /// Hears of each command and timer before it begins.
    pub listener: Option<WorkListener>,
    /// Gets the output and the failures of plugins.
    pub logs: Option<Arc<PluginLogs>>,
    /// What runs have done beside their writes, since it was last taken.
    pub trace: Option<Trace>,
    /// The changes of some tables, since they were last taken.
    pub trail: Option<Trail>,
}

/// A command of the log, or one of the timers that it fires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorkItem {
    /// The command. An entry without commands has position 0.
    pub revision: Revision,
    /// The timer, counted from 1; 0 for the command itself.
    pub timer: u32,
}

/// Is called before the kernel works on an item.
pub type WorkListener = Arc<dyn Fn(WorkItem) + Send + Sync>;

/// See [`Observer::trace`].
#[derive(Default)]
pub struct Trace {
    /// The calls that the last run has made of other plugins.
    pub nested: Vec<Traced>,
    /// Whether a run has drawn cryptographic bytes.
    pub has_drawn_secret: bool,
}

/// See [`Observer::trail`].
pub struct Trail {
    /// The tables whose changes are kept.
    pub tables: &'static [Table],
    /// The write sets that have changed them, in order.
    pub merged: Vec<Merged>,
}

/// A part of a write set.
pub struct Merged {
    /// The command that has written it.
    pub revision: Revision,
    /// Whether the host has written it, and not a plugin or an admin.
    pub by_host: bool,
    /// Each key with its row before, and its value after.
    pub rows: Vec<(Key, Option<Row>, Option<Value>)>,
}

/// Whose lines of a plugin's logs these are.
#[derive(Clone, Copy)]
pub struct Label<'a> {
    /// The plugin's name.
    pub plugin: &'a Arc<str>,
    /// Why it has run.
    pub cause: Cause<'a>,
    /// Who has called it; empty if the host has.
    pub caller: &'a str,
}

/// Why a plugin's code runs.
#[derive(Clone, Copy)]
pub enum Cause<'a> {
    /// A client's call of this command.
    Command(&'a str),
    /// A call of this command whose outcome no person reads.
    Unattended(&'a str),
    /// The timer with this id.
    Timer(&'a [u8]),
    /// A schedule, with the name of its command.
    Schedule(&'a str),
    /// Something else that the plugin handles.
    Handler {
        /// What it handles, in one word.
        kind: &'static str,
        /// The handler's name.
        name: &'a str,
    },
    /// A step of a migration.
    Migration,
}

impl Cause<'_> {
    fn name(self, schema: Option<&Schema>, dates: hostd_schema::Dates) -> String {
        match self {
            Self::Command(name) | Self::Unattended(name) => name.to_owned(),
            Self::Timer(id) => {
                let (name, _) = name_and_key(schema, id, dates);
                format!("timer {}", shortened(&name, NAME_CHARS_MAX))
            }
            Self::Schedule(name) => format!("schedule {name}"),
            Self::Handler { kind, name } => format!("{kind} {name}"),
            Self::Migration => "migration".into(),
        }
    }

    /// A client gets a plugin's refusal as its answer. No person reads that of a handler.
    fn fails_with(self, rejection: &Rejection) -> bool {
        match self {
            Self::Command(_) => is_failure(rejection),
            _ => !rejection.code.is_for_now(),
        }
    }
}

impl Observer {
    #[inline]
    pub(crate) fn begins(&self, item: WorkItem) {
        if let Some(listener) = &self.listener {
            listener(item);
        }
    }

    /// Counts what a run has cost.
    #[inline]
    pub(crate) fn ran(&mut self, counters: &Counters, finished: &Finished) {
        counters.add_cost(finished);
        if let Some(trace) = &mut self.trace {
            trace.has_drawn_secret |= finished.has_secrets;
        }
    }

    /// Notes writes before they are merged.
    #[inline]
    pub(crate) fn merges(
        &mut self,
        layers: &Layers,
        writes: &Writes,
        revision: Revision,
        by_host: bool,
    ) -> Result<(), Fault> {
        let Some(Trail { tables, merged }) = &mut self.trail else {
            return Ok(());
        };
        let mut rows = Vec::new();
        for (start, end) in tables.iter().map(|table| table.bounds()) {
            for (key, new) in writes.range(start..end) {
                rows.push((key.clone(), layers.get(key)?, new.clone()));
            }
        }
        if !rows.is_empty() {
            merged.push(Merged {
                revision,
                by_host,
                rows,
            });
        }
        Ok(())
    }

    /// Keeps the messages of a run, and its rejection if that is a failure.
    #[cold]
    pub(crate) fn log(
        &self,
        catalogue: &Catalogue,
        dates: Dates,
        moment: &Moment<'_>,
        Label {
            plugin,
            cause,
            caller,
        }: Label<'_>,
        mut messages: Vec<Message>,
        rejection: Option<&Rejection>,
    ) {
        let failure = rejection.filter(|rejection| cause.fails_with(rejection));
        if failure.is_none() && messages.is_empty() {
            return;
        }
        let schema = catalogue.get(plugin).map(|it| &**it.plugin.schema());
        let correction = dates.correction_at(moment.now);
        let name = cause.name(schema, hostd_schema::Dates(correction));
        end_run(&mut messages, plugin, &name, caller, failure);
        to_node_log(catalogue, &messages);
        if let Some(logs) = &self.logs {
            let date = moment.now.saturating_add_signed(correction);
            logs.add(catalogue, (Place::Write(moment.revision), date), messages);
        }
    }
}
