//! Hands the output and the failures of commands to the [`PluginLogs`], if this machine has any.

use std::sync::Arc;

use hostd_protocol::plugin_logs::Place;
use hostd_protocol::text::shortened;
use hostd_protocol::{Rejection, TimeNs};
use hostd_schema::{Dates, Schema};

use super::Machine;
use crate::outbox::Source;
use crate::plugins::logs::PluginLogs;
use crate::sandbox::{Message, end_run, is_failure};
use crate::time::Moment;
use crate::time::timers::jobs::name_and_key;

/// Characters of a timer's name that are kept with each line.
const NAME_CHARS_MAX: usize = 200;

/// Why a plugin's code runs.
#[derive(Clone, Copy)]
pub(crate) enum Cause<'a> {
    Command(&'a str),
    /// Of a webhook, with the name of its command.
    Delivery(&'a str),
    Timer(&'a [u8]),
    /// With the name of its command.
    Schedule(&'a str),
    /// With the name of its handler, and the source of its request.
    Response(&'a str, Option<Source>),
    Migration,
}

impl Cause<'_> {
    fn name(self, schema: Option<&Schema>, dates: Dates) -> String {
        match self {
            Self::Command(name) | Self::Delivery(name) => name.to_owned(),
            Self::Timer(id) => {
                let (name, _) = name_and_key(schema, id, dates);
                format!("timer {}", shortened(&name, NAME_CHARS_MAX))
            }
            Self::Schedule(name) => format!("schedule {name}"),
            Self::Response(name, _) => format!("response {name}"),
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

impl Machine {
    /// Keeps the output and the failures of plugins from now on. Call it before anything is applied.
    pub fn keep_logs(&mut self, logs: Arc<PluginLogs>) {
        self.logs = Some(logs);
        self.skip_logs();
        self.publish();
    }

    /// Notes that the state is not the result of the entries that were applied here.
    pub(super) fn skip_logs(&self) {
        if let (Some(logs), Some(position)) = (&self.logs, self.position()) {
            logs.skip_to(position.index + 1, self.date_of(self.time()));
        }
    }

    /// Keeps the messages of a run, and its rejection if that is a failure.
    #[cold]
    pub(crate) fn log_run(
        &self,
        moment: &Moment<'_>,
        (plugin, cause, caller): (&Arc<str>, Cause<'_>, &str),
        mut messages: Vec<Message>,
        rejection: Option<&Rejection>,
    ) {
        let failure = rejection.filter(|rejection| cause.fails_with(rejection));
        if let Some(logs) = &self.logs
            && (failure.is_some() || !messages.is_empty())
        {
            let schema = self
                .state
                .catalogue
                .get(plugin)
                .map(|it| &**it.plugin.schema());
            let name = cause.name(schema, self.schema_dates(moment));
            end_run(&mut messages, (plugin, &name, caller), failure);
            let at = (Place::Write(moment.revision), self.date_of(moment.now));
            logs.add(&self.state.catalogue, at, messages);
        }
    }

    fn date_of(&self, time: TimeNs) -> TimeNs {
        time.saturating_add_signed(self.state.system.dates.correction_at(time))
    }
}
