//! Finds the rows that may have copies of deleted data, and that a round must not delete.

use std::collections::BTreeSet;

use hostd_kernel::plugins::writers;
use hostd_protocol::TimeNs;
use hostd_protocol::erasure::Hold;

use super::Rounds;
use crate::Fault;
use crate::view::View;
use crate::webhooks::deliveries;

/// A hold, after the time from which it may have copies. That is 0 if the time is unknown.
pub type Held = (TimeNs, Hold);

/// Reads the rounds of erasure, and what holds them back.
pub struct ErasureReader<'a> {
    pub(crate) view: &'a View,
}

impl<'a> ErasureReader<'a> {
    /// The rounds of erasure.
    pub fn rounds(&self) -> &'a Rounds {
        &self.view.erasure
    }

    /// The time since the last round by the steady clock, which does not follow a leap of the cluster's time.
    pub fn steady_since_round(&self) -> TimeNs {
        self.view.steady.saturating_sub(self.view.erasure.steady)
    }

    /// Whether a checkpoint at this time would remove deliveries of webhooks.
    pub fn has_expired_deliveries(&self, now: TimeNs) -> Result<bool, Fault> {
        Ok(deliveries::oldest(&self.view.layers)?.is_some_and(|times| times.end < now))
    }

    /// What in the state holds erasure back.
    pub fn holds(&self) -> Result<Vec<Held>, Fault> {
        let mut holds = self.holds_of_plugins()?;
        let mut hold = |since, kind, reason: String| holds.push((since, Hold::new(kind, reason)));
        if self.view.has_work() || !self.view.migrations.is_empty() {
            hold(
                0,
                "work",
                "a migration runs, or rows are being removed in the background".into(),
            );
        }
        for kept in self.view.bulk().kept_rows() {
            let (plugin, id) = (&kept.plugin, kept.id);
            let reason = format!(
                "the plugin {plugin} keeps rows of the change {id} until they expire; `hostctl table discard {plugin} {id}` deletes them"
            );
            hold(self.view.erasure.time_before(id.index), "kept_rows", reason);
        }
        for (plugin, _) in self
            .view
            .timers()
            .failed_timer_counts()
            .iter()
            .filter(|it| *it.1 > 0)
        {
            let reason = format!(
                "the plugin {plugin} has failed timers; use `hostctl timer retry` or `hostctl timer drop`"
            );
            hold(0, "failed_timers", reason);
        }
        for status in self.view.outbox().endpoints()? {
            let name = &status.endpoint.name;
            if status.failed > 0 {
                let reason = format!(
                    "the endpoint {name} has failed requests; use `hostctl outbox retry` or `hostctl outbox drop`"
                );
                hold(0, "requests", reason);
            } else if let Some(date) = status.oldest {
                let correction = self.view.dates.correction_at(self.view.time);
                let reason = format!(
                    "the endpoint {name} has old pending requests; see `hostctl outbox list {name}`"
                );
                hold(date.saturating_sub_signed(correction), "requests", reason);
            }
        }
        if let Some(times) = deliveries::oldest(&self.view.layers)? {
            let reason = "the replies to webhooks are kept for 7 days, because senders retry";
            hold(times.start, "deliveries", reason.into());
        }
        Ok(holds)
    }

    fn holds_of_plugins(&self) -> Result<Vec<Held>, Fault> {
        let mut holds = Vec::new();
        for (name, record) in self.view.catalogue.records() {
            let Some(running) = self.view.catalogue.get(name).map(|it| &*it.plugin) else {
                let reason = format!(
                    "the removed plugin {name} keeps its data; `hostctl plugin remove {name} --purge` deletes them"
                );
                holds.push((0, Hold::new("removed_plugin", reason)));
                continue;
            };
            if let Some(failed) = &record.failed {
                let reason = format!(
                    "the error of the failed migration of {name} may quote rows; the next `hostctl plugin upgrade` deletes it"
                );
                holds.push((failed.time, Hold::new("failed_migration", reason)));
            }
            let writers = writers::in_use(&self.view.layers, record, None)?;
            let removed = writers
                .iter()
                .flat_map(|it| running.schema().removed_since(it));
            for place in removed.collect::<BTreeSet<_>>() {
                let reason = format!(
                    "the plugin {name} may keep values of {place}, which it no longer declares; write a step that converts \
                     or erases that table with `hostctl migration new`, and deploy it"
                );
                holds.push((0, Hold::new("removed_values", reason)));
            }
        }
        Ok(holds)
    }
}
