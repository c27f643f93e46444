//! Records what each call did, for `hostctl log show`, dry runs and `hostd dev`. The state must not depend on it.

use std::sync::Arc;

use hostd_kernel::apply::Changes;
use hostd_kernel::observer::Trace;
use hostd_kernel::plugins::catalogue::{Catalogue, Installed};
use hostd_kernel::sandbox::{Event, Plugin, Traced};
use hostd_kernel::time::Moment;
use hostd_protocol::logins::hide_tokens;
use hostd_protocol::outbox::RequestId;
use hostd_protocol::timers::job_of;
use hostd_protocol::{Outcome, TimeNs, database};
use hostd_schema::Schema;
use hostd_store::{Layers, Table, Writes};
use serde_bytes::ByteBuf;

use super::{Effects, Machine};
use crate::Fault;
use crate::logins::issuers;
use crate::outbox::{self, RequestRecord};
use crate::ownership::Breach;
use crate::ownership::reads::Checker;
use crate::view::View;

/// One run of a command, or of a timer's handler.
#[derive(Clone, Debug, PartialEq)]
pub struct CallRecord {
    /// Index of the log entry.
    pub index: u64,
    /// Position of the command in its entry.
    pub offset: u32,
    /// Time of the command.
    pub time: TimeNs,
    /// Who called; empty for a timer.
    pub principal: String,
    /// The plugin; `None` if no installed plugin has this command.
    pub plugin: Option<Arc<str>>,
    /// Version of the plugin that answered; empty if there was none.
    pub version: String,
    /// What ran.
    pub called: Called,
    /// Its outcome.
    pub outcome: Outcome,
    /// The fuel that it used, with that of its nested calls.
    pub fuel: u64,
    /// The changes of its own plugin that took effect, by key.
    pub writes: Vec<Change>,
    /// What a dry run compares.
    pub effects: Effects,
    /// Its calls of other plugins, and theirs, in the order in which they began.
    pub nested: Vec<NestedCall>,
    /// The requests that it has added to the outbox, with those of its nested calls.
    pub requests: Vec<RequestRecord>,
    /// Empty unless [`Machine::check_ownership`] has asked for them.
    pub breaches: Vec<Breach>,
    /// Whether ownership checks apply to its caller, also if they are off. Only a replay finds that out.
    pub has_checked_caller: bool,
}

/// A call that a plugin made of another one.
#[derive(Clone, Debug, PartialEq)]
pub struct NestedCall {
    /// 1 for a call by the command itself. Any other was made by the last call before it that is less deep.
    pub depth: usize,
    /// The callee, with its database if the caller named one, as in `kv@3`. It may not exist.
    pub plugin: String,
    /// The command, in lowercase.
    pub command: String,
    /// As a client would send them, with those that are secret. Empty if hostd refused the call.
    pub arguments: Vec<ByteBuf>,
    /// Its outcome.
    pub outcome: Outcome,
    /// The fuel that it used, with that of its own nested calls.
    pub fuel: u64,
    /// The changes that it made to its own plugin, by key. Empty if it was rejected.
    pub writes: Vec<Change>,
    /// Whether it succeeded, and so did all its callers. Otherwise its changes were dropped.
    pub took_effect: bool,
}

/// What ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Called {
    /// A command.
    Command {
        /// Its name, as it was called.
        name: String,
        /// Its arguments.
        arguments: Vec<ByteBuf>,
    },
    /// A run of a schedule.
    Schedule {
        /// Its command.
        name: String,
        /// Its due time, in seconds since the Unix epoch.
        due: i64,
    },
    /// A timer's handler.
    Timer(Vec<u8>),
    /// The handler of a response.
    Handler {
        /// Its name.
        name: String,
        /// The endpoint of the request.
        endpoint: String,
        /// The request.
        id: RequestId,
        /// The status of the response; `None` if the request was not delivered.
        status: Option<u16>,
    },
    /// An admin's write of rows. It has a record for each plugin.
    Rows {
        /// The command of `hostctl table`.
        verb: &'static str,
        /// What it changes, without values.
        subject: String,
    },
}

impl Called {
    /// The name under which reports count it: `pay`, `response charged`, `job ship` or `timer`.
    pub fn label(&self) -> String {
        match self {
            Self::Command { name, .. } | Self::Schedule { name, .. } => {
                let own = name.split_once('.').map_or(name.as_str(), |it| it.1);
                own.to_ascii_lowercase()
            }
            Self::Handler { name, .. } => format!("response {name}"),
            Self::Timer(id) => match job_of(id) {
                Some((job, _)) => format!("job {}", String::from_utf8_lossy(job)),
                None => "timer".into(),
            },
            Self::Rows { verb, .. } => format!("table {verb}"),
        }
    }

    /// The [labels](Self::label) of a plugin's handlers of responses, jobs and timers.
    pub fn handler_labels(schema: &Schema) -> impl Iterator<Item = String> {
        let responses = schema.handlers.iter();
        let responses = responses.map(|it| format!("response {}", it.name));
        let jobs = schema.jobs.iter().map(|it| format!("job {}", it.name));
        let timer = schema.timer.iter().map(|_| "timer".to_owned());
        responses.chain(jobs).chain(timer)
    }
}

/// A change that a call made.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Change {
    /// What was changed.
    pub subject: Subject,
    /// The key, or the timer's id, as the plugin names it. That of database 3 follows `@3` and a space.
    pub key: Vec<u8>,
    /// The value, or the time at which the timer is due, big-endian; `None` when it was removed.
    pub value: Option<Arc<[u8]>>,
}

/// What a change is of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// A key of the plugin's state.
    Key,
    /// A timer.
    Timer,
}

/// Receives the records.
pub type Sink = Box<dyn FnMut(CallRecord) + Send>;

pub(crate) struct Recorder {
    sink: Sink,
    /// What the call that runs has written.
    pub(crate) changes: Vec<Change>,
    requests: Vec<RequestRecord>,
    /// The version that a dry run tries, and the effects of the call that runs.
    pub(crate) effects: Option<(Arc<Plugin>, Effects)>,
    /// The state after each call, if a replay asks for it.
    pub(crate) views: Option<Vec<Arc<View>>>,
    pub(crate) checker: Option<Checker>,
    /// What that has found in the call that runs.
    pub(crate) breaches: Vec<Breach>,
}

impl Recorder {
    /// Saves the changes of the running command, before they are merged.
    pub(super) fn note(
        &mut self,
        layers: &Layers,
        Changes { parts, writes }: &Changes<'_>,
    ) -> Result<(), Fault> {
        self.changes = changes(parts[0].after(), writes);
        self.requests = outbox::requests_in(writes);
        if let Some((next, effects)) = &mut self.effects {
            for part in *parts {
                effects.note(part, layers, writes, next)?;
            }
        }
        Ok(())
    }

    pub(super) fn note_events(&mut self, events: &[Event]) {
        if let Some((_, effects)) = &mut self.effects {
            effects.note_events(events);
        }
    }
}

impl Machine {
    /// Records each call from now on.
    pub fn record(&mut self, sink: Sink) {
        self.kernel.observer.trace = Some(Trace::default());
        self.recorder = Some(Recorder {
            sink,
            changes: Vec::new(),
            requests: Vec::new(),
            effects: None,
            views: None,
            checker: None,
            breaches: Vec::new(),
        });
    }

    /// Passes a finished call to the recorder's sink.
    pub(crate) fn record_call(
        &mut self,
        moment: &Moment<'_>,
        principal: &str,
        plugin: Option<&Installed>,
        called: Called,
        outcome: &Outcome,
        fuel: u64,
    ) {
        let Some(recorder) = &mut self.recorder else {
            return;
        };
        if let Some(views) = &mut recorder.views {
            views.push(Arc::new(View::new(&self.kernel, &self.features)));
        }
        let trace = (self.kernel.observer.trace.replace(Trace::default())).unwrap_or_default();
        if let Some((_, effects)) = &mut recorder.effects {
            effects.has_drawn_secret = trace.has_drawn_secret;
        }
        let mut record = CallRecord {
            index: moment.revision.index,
            offset: moment.revision.position,
            time: moment.now,
            principal: principal.to_owned(),
            plugin: plugin.map(|plugin| Arc::clone(&plugin.name)),
            version: plugin.map_or_else(String::new, |plugin| {
                plugin.plugin.description().version.clone()
            }),
            called,
            outcome: outcome.clone(),
            fuel,
            writes: std::mem::take(&mut recorder.changes),
            effects: (recorder.effects.as_mut())
                .map(|it| std::mem::take(&mut it.1))
                .unwrap_or_default(),
            requests: std::mem::take(&mut recorder.requests),
            breaches: std::mem::take(&mut recorder.breaches),
            has_checked_caller: self.kernel.observer.is_replay
                && crate::OwnershipChecks::apply_to(&self.features.policy, principal),
            nested: nested_calls(&self.kernel.state.catalogue, trace.nested, outcome),
        };
        if self.kernel.observer.is_replay && issuers::any(&self.kernel.state.catalogue) {
            let nested = record.nested.iter_mut().map(|call| &mut call.outcome);
            nested
                .chain([&mut record.outcome])
                .flatten()
                .for_each(hide_tokens);
        }
        (recorder.sink)(record);
    }
}

/// The nested calls of a command that had this outcome.
fn nested_calls(catalogue: &Catalogue, trace: Vec<Traced>, outcome: &Outcome) -> Vec<NestedCall> {
    // Whether the latest call at each depth took effect.
    let mut took_effect = vec![outcome.is_ok()];
    let calls = trace.into_iter().map(|call| {
        took_effect.truncate(call.depth);
        took_effect.push(took_effect[call.depth - 1] && call.outcome.is_ok());
        let installed = catalogue.get(database::split(&call.plugin).0);
        NestedCall {
            depth: call.depth,
            writes: installed.map_or_else(Vec::new, |one| changes(one, &call.writes)),
            plugin: call.plugin,
            command: call.command,
            arguments: call.arguments,
            outcome: call.outcome,
            fuel: call.fuel,
            took_effect: took_effect[call.depth],
        }
    });
    calls.collect()
}

/// The changes as the plugin made them, without the copies that a running migration makes.
pub(crate) fn changes(installed: &Installed, writes: &Writes) -> Vec<Change> {
    let own_timer = |row_key: &[u8]| {
        let mut databases = installed.databases.iter().enumerate();
        databases.find_map(|(number, database)| {
            let timers = Table::TimerById.key(&[&database.timers.to_be_bytes()]);
            Some((number, row_key.strip_prefix(&*timers)?.to_vec()))
        })
    };
    let changes = writes.iter().filter_map(|(row_key, value)| {
        let (subject, (database, key)) = match installed.own_key(row_key) {
            Some((database, key)) => (Subject::Key, (database, key.to_vec())),
            None => (Subject::Timer, own_timer(row_key)?),
        };
        Some(Change {
            subject,
            key: match database {
                0 => key,
                _ => [format!("@{database} ").into_bytes(), key].concat(),
            },
            value: value.clone().map(Arc::from),
        })
    });
    changes.collect()
}
