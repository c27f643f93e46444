//! Lists pending timers, and lists and counts failed ones.

use std::collections::BTreeMap;

use hostd_protocol::timers::{PendingSchedule, PendingTimer, PendingTimerPage, TIMERS_MAX, name};
use hostd_protocol::{FailedTimer, FailedTimerPage, Rejection, database};

use super::View;
use crate::store::{Span, Table};
use crate::{Fault, failed_timers, schedules, timers};

/// Bytes of ids after which a page ends.
const PAGE_ID_BYTES: usize = 1 << 20;

/// Timers, of any plugin, after which a page ends.
const PAGE_SCANNED: usize = 100_000;

impl View {
    /// At most `count` pending timers of a plugin, of one of its databases, or of all installed plugins. `from` is empty, or
    /// [`PendingTimerPage::next`] of the page before.
    ///
    /// # Errors
    /// When the state cannot be read.
    pub fn pending_timers(
        &self,
        plugin: Option<&str>,
        from: &[u8],
        count: usize,
    ) -> Result<Result<PendingTimerPage, Rejection>, Fault> {
        let names = match self.names_by_number(plugin) {
            Ok(names) => names,
            Err(rejection) => return Ok(Err(rejection)),
        };
        // A scan from the table's start would pass every timer that has fired since the last checkpoint.
        let first = self.next_timer.unwrap_or(u64::MAX).to_be_bytes();
        let start = Table::TimerByTime.key(&[from.max(&first[..])]);
        let (_, end) = Table::TimerByTime.bounds();
        let (mut page, mut id_bytes) = (PendingTimerPage::default(), 0);
        for (scanned, row) in self.layers.rows(Span::new(&start, &end))?.enumerate() {
            let (key, _) = row?;
            let timer = timers::decode(&key)?;
            let plugin = names.get(&timer.plugin);
            let is_full =
                page.timers.len() == count.clamp(1, TIMERS_MAX) || id_bytes >= PAGE_ID_BYTES;
            if scanned == PAGE_SCANNED || (is_full && plugin.is_some()) {
                page.next = Some(key[1..].to_vec().into());
                break;
            }
            if let Some(plugin) = plugin {
                id_bytes += timer.id.len();
                page.timers.push(self.pending(plugin, &timer)?);
            }
        }
        Ok(Ok(page))
    }

    fn pending(&self, plugin: &str, timer: &timers::Timer) -> Result<PendingTimer, Fault> {
        let mut pending = PendingTimer {
            plugin: plugin.to_owned(),
            name: name(&timer.id),
            due: self.date(timer.due),
            schedule: None,
        };
        if let Some(schema) = self.catalogue.schema(database::split(plugin).0)
            && let Some(run) = schedules::describe(&self.layers, schema, &timer.id)?
        {
            pending.name = run.command;
            pending.due = run.due.unsigned_abs().saturating_mul(1_000_000_000);
            pending.schedule = Some(PendingSchedule {
                rule: run.rule,
                local: run.local,
            });
        }
        Ok(pending)
    }

    /// The number of failed timers of each installed plugin. It reads no rows.
    pub fn failed_timer_counts(&self) -> BTreeMap<String, u64> {
        let counts = self.catalogue.installed().map(|installed| {
            let databases = installed.databases.iter();
            let count = databases.map(|one| self.failed.count(one.timers)).sum();
            (installed.name.to_string(), count)
        });
        counts.collect()
    }

    /// Whether failed timers are still to be retried or dropped by [`hostd_protocol::Command::Work`].
    pub fn sweeps_timers(&self) -> bool {
        let version = self.cluster_version();
        let exists = |number| self.catalogue.timer_owner(number, version).is_some();
        self.failed.next_to_sweep(exists).is_some()
    }

    /// At most `count` failed timers of a plugin, of one of its databases, or of all plugins. `from` is empty, or
    /// [`FailedTimerPage::next`] of the page before.
    ///
    /// # Errors
    /// When the state cannot be read.
    pub fn failed_timers(
        &self,
        plugin: Option<&str>,
        from: &[u8],
        count: usize,
    ) -> Result<Result<FailedTimerPage, Rejection>, Fault> {
        let names = match self.names_by_number(plugin) {
            Ok(names) => names,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let (first, first_id) = from.split_first_chunk().unwrap_or((&[0; 4], &[]));
        let first = u32::from_be_bytes(*first);
        let (mut page, mut id_bytes) = (FailedTimerPage::default(), 0);
        for (&number, name) in names
            .range(first..)
            .filter(|it| self.failed.count(*it.0) > 0)
        {
            let from = if number == first { first_id } else { &[] };
            for item in failed_timers::list(&self.layers, number, from)? {
                let (id, failure) = item?;
                if page.timers.len() == count.clamp(1, TIMERS_MAX) || id_bytes >= PAGE_ID_BYTES {
                    page.next = Some([&number.to_be_bytes()[..], &id].concat().into());
                    return Ok(Ok(page));
                }
                id_bytes += id.len();
                page.timers.push(FailedTimer {
                    plugin: name.clone(),
                    id: id.into(),
                    due: self.date(failure.due),
                    failed: self.date(failure.time),
                    attempts: failure.attempts,
                    version: failure.version,
                    code: failure.code,
                    message: failure.message,
                });
            }
        }
        Ok(Ok(page))
    }

    /// The names of the databases, by the numbers of their timers.
    fn names_by_number(&self, plugin: Option<&str>) -> Result<BTreeMap<u32, String>, Rejection> {
        let plugins = match plugin {
            Some(plugin) => vec![plugin],
            None => self.catalogue.installed().map(|one| &*one.name).collect(),
        };
        let mut names = BTreeMap::new();
        for plugin in plugins {
            for (index, number) in self.catalogue.timer_numbers(plugin)? {
                names.insert(number, database::name(database::split(plugin).0, index));
            }
        }
        Ok(names)
    }
}
