//! Retries and drops failed timers: for an operator, for a new version of their plugin, and when their database is gone.

use hostd_protocol::cluster_version::VERSION_FAILED_TIMERS;
use hostd_protocol::timers::{TIMERS_MAX, show_id};
use hostd_protocol::{
    Outcome, Rejection, RejectionCode, Reply, TimerAction, TimerChange, database,
};
use hostd_store::{Layers, Writes, writes_bytes};
use serde_bytes::ByteBuf;

use crate::Fault;
use crate::apply::overlay_is_full;
use crate::plugins::catalogue::{Catalogue, Record};
use crate::state::backoffs::Backoffs;
use crate::state::context::Context;
use crate::time::timers::failed::{self, Failure};
use crate::time::timers::{self, Runs};

/// Timers, and bytes of their ids, after which one step of a sweep ends. Fixed by the cluster version.
const STEP_TIMERS: usize = 256;
const STEP_ID_BYTES: usize = 256 << 10;

/// Changes failed timers, and ends the backoffs of their plugins.
pub struct FailedTimers<'a> {
    cx: Context<'a>,
    backoffs: &'a mut Backoffs,
    catalogue: &'a Catalogue,
}

impl<'a> FailedTimers<'a> {
    pub(crate) fn new(
        cx: Context<'a>,
        backoffs: &'a mut Backoffs,
        catalogue: &'a Catalogue,
    ) -> Self {
        Self {
            cx,
            backoffs,
            catalogue,
        }
    }

    /// Runs the command of an admin. The reply is the number of timers.
    pub fn change_timers(&mut self, change: &TimerChange) -> Result<Outcome, Fault> {
        let numbers = match self.numbers_to_change(change) {
            Ok(numbers) => numbers,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let outcome = if let Some(ids) = &change.ids {
            self.change_named(change, numbers[0], ids)?
        } else {
            let counts = numbers.iter().map(|one| self.cx.failed().count(*one));
            let count: u64 = counts.sum();
            self.begin_sweeps(&numbers, change.action)?;
            Ok(Reply::Integer(count as i64))
        };
        let plugin = self.catalogue.by_timers(numbers[0]).map(|it| it.0.id);
        if let Some(plugin) =
            plugin.filter(|_| change.action == TimerAction::Retry && outcome.is_ok())
        {
            self.end_backoffs(plugin);
        }
        Ok(outcome)
    }

    /// Lets the failed timers of a plugin run again, because another version takes over.
    pub(crate) fn retry_failed_timers(&mut self, record: &Record) -> Result<(), Fault> {
        self.end_backoffs(record.id);
        let numbers: Vec<u32> = record.databases().iter().map(|one| one.timers).collect();
        self.begin_sweeps(&numbers, TimerAction::Retry)
    }

    /// Lets all steps of a plugin run again, because it may have been fixed.
    fn end_backoffs(&mut self, plugin: u32) {
        if self.backoffs.forget(plugin) {
            self.backoffs.save(self.cx.layers, self.cx.moment.revision);
        }
    }

    /// Does the next step of a sweep, if there is one.
    pub(crate) fn sweep_timers(&mut self) -> Result<(), Fault> {
        let version = self.cx.cluster_version;
        let exists = |number| self.catalogue.timer_owner(number, version).is_some();
        match self.cx.failed().next_to_sweep(exists) {
            Some(number) => self.sweep_some(number, !exists(number)),
            None => Ok(()),
        }
    }

    /// Checks a command, and returns the numbers of the timers of its databases: at least one.
    fn numbers_to_change(&self, change: &TimerChange) -> Result<Vec<u32>, Rejection> {
        let invalid = |message| Err(Rejection::new(RejectionCode::InvalidArgument, message));
        if self.cx.cluster_version < VERSION_FAILED_TIMERS {
            return invalid("this cluster does not keep failed timers yet".to_owned());
        }
        if change
            .ids
            .as_ref()
            .is_some_and(|ids| ids.len() > TIMERS_MAX)
        {
            return invalid(format!("at most {TIMERS_MAX} timers can be named at once"));
        }
        let databases = self.catalogue.timer_numbers(&change.plugin)?;
        Ok(databases.into_iter().map(|(_, number)| number).collect())
    }

    fn change_named(
        &mut self,
        change: &TimerChange,
        number: u32,
        ids: &[ByteBuf],
    ) -> Result<Outcome, Fault> {
        let layers = &self.cx.layers;
        let sweep = self
            .cx
            .failed()
            .get(number)
            .and_then(|group| group.sweep.as_ref());
        let is_dropped = |failure: &Failure| {
            sweep.is_some_and(|sweep| sweep.action(failure) == Some(TimerAction::Drop))
        };
        let (mut writes, mut count) = (Writes::new(), 0);
        for id in ids {
            let key = failed::key(number, id);
            let failure: Option<Failure> = layers.value(&key)?;
            let Some(failure) = failure.filter(|failure| !is_dropped(failure)) else {
                let (plugin, _) = database::split(&change.plugin);
                let message = format!(
                    "'{}' has no failed timer {}; see `hostctl timer list {plugin}`",
                    change.plugin,
                    show_id(&id[..id.len().min(100)])
                );
                return Ok(Err(Rejection::new(RejectionCode::NotFound, message)));
            };
            if !writes.contains_key(&key) {
                act(layers, &mut writes, change.action, number, id, &failure)?;
                count += 1;
            }
        }
        if layers.overlay_bytes() + writes_bytes(&writes) > self.cx.limits.overlay_bytes_max {
            return Ok(Err(overlay_is_full()));
        }
        self.cx.write(writes)?;
        Ok(Ok(Reply::Integer(count)))
    }

    /// Does the first step at once, which is usually all. `Command::Work` does the rest.
    fn begin_sweeps(&mut self, numbers: &[u32], action: TimerAction) -> Result<(), Fault> {
        let mut first = None;
        for &number in numbers {
            if let Some(group) = self.cx.failed().get(number) {
                let mut sweep = group.sweep.clone().unwrap_or_default();
                sweep.add(action, self.cx.moment.now);
                self.cx.set_sweep(number, Some(sweep));
                first.get_or_insert(number);
            }
        }
        first.map_or(Ok(()), |number| self.sweep_some(number, false))
    }

    fn sweep_some(&mut self, number: u32, is_gone: bool) -> Result<(), Fault> {
        let layers = &self.cx.layers;
        // What a step writes is in memory until the next checkpoint.
        if layers.overlay_bytes() > self.cx.limits.overlay_bytes_max / 2 {
            return Ok(());
        }
        let group = self.cx.failed().get(number);
        let sweep = group.and_then(|group| group.sweep.clone());
        let sweep = sweep.unwrap_or_default();
        let (mut writes, mut id_bytes, mut next) = (Writes::new(), 0, None);
        for (passed, item) in failed::list(layers, number, &sweep.next)?.enumerate() {
            let (id, failure) = item?;
            if passed == STEP_TIMERS || id_bytes >= STEP_ID_BYTES {
                next = Some(id);
                break;
            }
            id_bytes += id.len();
            let action = is_gone.then_some(TimerAction::Drop);
            if let Some(action) = action.or_else(|| sweep.action(&failure)) {
                act(layers, &mut writes, action, number, &id, &failure)?;
            }
        }
        self.cx.write(writes)?;
        self.cx
            .set_sweep(number, next.map(|next| sweep.continued_at(next)));
        Ok(())
    }
}

fn act(
    layers: &Layers,
    writes: &mut Writes,
    action: TimerAction,
    number: u32,
    id: &[u8],
    failure: &Failure,
) -> Result<(), Fault> {
    timers::cancel(layers, writes, number, id)?;
    if action == TimerAction::Retry {
        let runs = Runs {
            attempts: failure.attempts,
            ..timers::runs(layers, number, id)?
        };
        // At its old time, so that timers that are retried together keep their order.
        timers::insert(writes, number, id, failure.due, runs);
    }
    Ok(())
}
