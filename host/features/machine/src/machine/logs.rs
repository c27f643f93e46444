//! Hands the output and the failures of commands to the [`PluginLogs`], if this machine has any.

use std::sync::Arc;

use hostd_protocol::plugin_logs::Place;
use hostd_protocol::text::shortened;
use hostd_protocol::{Rejection, TimeNs};
use hostd_schema::{Dates, Schema};

use super::Machine;
use crate::outbox::Source;
use crate::plugins::catalogue::Catalogue;
use crate::plugins::logs::PluginLogs;
use crate::sandbox::{Message, end_run, is_failure};
use crate::time::timers::jobs::name_and_key;
use crate::time::{Moment, dates};

/// Characters of a timer's name that are kept with each line.
const NAME_CHARS_MAX: usize = 200;

/// The plugin of a run, its cause, and its caller.
pub(crate) type Whose<'a> = (&'a Arc<str>, Cause<'a>, &'a str);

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
            logs.skip_to(
                position.index + 1,
                date_of(self.state.system.dates, self.time()),
            );
        }
    }

    /// Keeps the messages of a run, and its rejection if that is a failure.
    #[cold]
    pub(crate) fn log_run(
        &self,
        moment: &Moment<'_>,
        whose: Whose<'_>,
        messages: Vec<Message>,
        rejection: Option<&Rejection>,
    ) {
        let state = (&*self.state.catalogue, self.state.system.dates);
        add_run(
            self.logs.as_deref(),
            state,
            moment,
            whose,
            messages,
            rejection,
        );
    }
}

pub(super) fn add_run(
    logs: Option<&PluginLogs>,
    (catalogue, dates): (&Catalogue, dates::Dates),
    moment: &Moment<'_>,
    (plugin, cause, caller): Whose<'_>,
    mut messages: Vec<Message>,
    rejection: Option<&Rejection>,
) {
    let failure = rejection.filter(|rejection| cause.fails_with(rejection));
    if failure.is_none() && messages.is_empty() {
        return;
    }
    let schema = catalogue.get(plugin).map(|it| &**it.plugin.schema());
    let name = cause.name(schema, Dates(dates.correction_at(moment.now)));
    end_run(&mut messages, (plugin, &name, caller), failure);
    crate::plugins::logs::to_node_log(catalogue, &messages);
    if let Some(logs) = logs {
        let at = (Place::Write(moment.revision), date_of(dates, moment.now));
        logs.add(catalogue, at, messages);
    }
}

fn date_of(dates: dates::Dates, time: TimeNs) -> TimeNs {
    time.saturating_add_signed(dates.correction_at(time))
}
