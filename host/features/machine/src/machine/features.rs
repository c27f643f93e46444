//! Lends each feature the parts of the machine that its type names, for one command.

use super::Machine;
use super::call::Runner;
use crate::bulk::commands::Bulk;
use crate::plugins::catalogue::commands::Plugins;
use crate::plugins::migrations::commands::Migrator;
use crate::sandbox::Purpose;
use crate::settings::commands::Settings;
use crate::state::context::{Context, Parts};
use crate::time::Moment;
use crate::time::timers::failed::commands::FailedTimers;
use crate::time::timers::schedules::commands::Schedules;

impl Machine {
    #[inline]
    pub(super) fn split<'a>(
        &'a mut self,
        moment: &Moment<'a>,
    ) -> (Runner<'a>, Context<'a>, Parts<'a>) {
        let version = self.cluster_version();
        let (cx, parts) = self.state.split(*moment, version, self.is_replay);
        let runner = Runner {
            engine: &self.engine,
            instances: &mut self.instances,
            purpose: if self.is_replay {
                Purpose::Replay
            } else {
                Purpose::Log
            },
            transaction_fuel: &mut self.transaction_fuel,
            batch_reply_bytes: self.batch_reply_bytes,
            recorder: &mut self.recorder,
            logs: self.logs.as_deref(),
        };
        (runner, cx, parts)
    }

    pub(crate) fn plugins<'a>(&'a mut self, moment: &Moment<'a>) -> Plugins<'a> {
        let (runner, cx, parts) = self.split(moment);
        Plugins::new(
            cx,
            parts.catalogue,
            parts.backoffs,
            runner.instances,
            parts.migrations,
            runner.engine,
        )
    }

    pub(crate) fn migrator<'a>(&'a mut self, moment: &Moment<'a>) -> Migrator<'a> {
        let (runner, cx, parts) = self.split(moment);
        Migrator::new(
            cx,
            parts.migrations,
            runner,
            parts.catalogue,
            parts.backoffs,
            parts.kept,
        )
    }

    pub(crate) fn bulk<'a>(&'a mut self, moment: &Moment<'a>) -> Bulk<'a> {
        let (_, cx, parts) = self.split(moment);
        Bulk::new(cx, parts.kept, parts.catalogue, parts.migrations)
    }

    pub(crate) fn failed_timers<'a>(&'a mut self, moment: &Moment<'a>) -> FailedTimers<'a> {
        let (_, cx, parts) = self.split(moment);
        FailedTimers::new(cx, parts.backoffs, parts.catalogue)
    }

    pub(crate) fn schedules<'a>(&'a mut self, moment: &Moment<'a>) -> Schedules<'a> {
        let (_, cx, parts) = self.split(moment);
        Schedules::new(cx, parts.catalogue)
    }

    pub(crate) fn settings<'a>(&'a mut self, moment: &Moment<'a>) -> Settings<'a> {
        let (_, cx, parts) = self.split(moment);
        Settings::new(cx, parts.catalogue, parts.migrations)
    }
}
