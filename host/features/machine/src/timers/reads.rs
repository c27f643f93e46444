//! Lists pending and failed timers with their jobs, counts the failed ones, and lists backoffs.

use std::collections::BTreeMap;

use hostd_kernel::state::backoffs::Kind;
use hostd_kernel::time::timers::jobs::name_and_key;
use hostd_kernel::time::timers::schedules::Scheduled;
use hostd_kernel::time::timers::{self, failed};
use hostd_protocol::cluster_version::VERSION_TURNS;
use hostd_protocol::timers::{
    Backoff, Job, ListedTimer, PendingSchedule, PendingTimer, PendingTimerPage, TIMERS_MAX,
    TimerPage, TimerQuery, TimerStatus, is_named, job_of, job_row, parse_run,
};
use hostd_protocol::{FailedTimer, FailedTimerPage, Rejection, TimeNs, database};
use hostd_store::{Span, Table, space_prefix};

use crate::Fault;
use crate::view::View;

/// Bytes of ids and states after which a page ends.
const PAGE_BYTES: usize = 1 << 20;

/// Timers, of any plugin, after which a page ends.
const PAGE_SCANNED: usize = 100_000;

/// A larger state of a job is listed only by its size.
const STATE_BYTES_MAX: usize = 64 << 10;

/// A page that is being filled.
struct Listing<'a> {
    view: &'a View,
    query: &'a TimerQuery,
    /// The cluster's time, by which backoffs end.
    now: TimeNs,
    /// The names of the listed databases, by the numbers of their timers.
    databases: &'a BTreeMap<u32, String>,
    page: TimerPage,
    scanned: usize,
    bytes: usize,
}

impl Listing<'_> {
    fn pending(&mut self) -> Result<(), Fault> {
        let view = self.view;
        // A scan from the table's start would pass every timer that has fired since the last checkpoint.
        let first = view.first_timer.unwrap_or(u64::MAX).to_be_bytes();
        let start = Table::TimerByTime.key(&[self.query.from.as_slice().max(&first[..])]);
        let (_, end) = Table::TimerByTime.bounds();
        for row in view.layers.rows(Span::new(&start, &end))? {
            let (key, _) = row?;
            let timer = timers::decode(&key)?;
            let status = |plugin: &str, name: &str| view.timers().pending(plugin, name, &timer);
            if !self.add(timer.plugin, &timer.id, status)? {
                self.page.next = Some(key[1..].to_vec().into());
                break;
            }
        }
        Ok(())
    }

    fn failed(&mut self) -> Result<(), Fault> {
        let (view, query, databases) = (self.view, self.query, self.databases);
        let (first, first_id) = query.from.split_first_chunk().unwrap_or((&[0; 4], &[]));
        let first = u32::from_be_bytes(*first);
        let numbers = databases.range(first..).map(|(number, _)| *number);
        for number in numbers.filter(|number| view.failed.count(*number) > 0) {
            let from = if number == first { first_id } else { &[] };
            for item in failed::list(&view.layers, number, from)? {
                let (id, failure) = item?;
                let status = |plugin: &str, _: &str| {
                    Ok(TimerStatus::Failed(FailedTimer {
                        plugin: plugin.to_owned(),
                        id: id.clone().into(),
                        due: view.date(failure.due),
                        failed: view.date(failure.time),
                        attempts: failure.attempts,
                        version: failure.version,
                        code: failure.code,
                        message: failure.message,
                    }))
                };
                if !self.add(number, &id, status)? {
                    self.page.next = Some([&number.to_be_bytes()[..], &id].concat().into());
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Adds a timer if the query asks for it. `status` gets the names of its database and of itself. Returns `false` if the
    /// next page must begin with it.
    fn add(
        &mut self,
        number: u32,
        id: &[u8],
        status: impl FnOnce(&str, &str) -> Result<TimerStatus, Fault>,
    ) -> Result<bool, Fault> {
        let (view, query) = (self.view, self.query);
        self.scanned += 1;
        if self.scanned > PAGE_SCANNED {
            return Ok(false);
        }
        let Some(plugin) = self.databases.get(&number) else {
            return Ok(true);
        };
        let Some((installed, database)) = view.catalogue.by_timers(number) else {
            return Ok(true);
        };
        let (schema, dates) = (&**installed.plugin.schema(), view.schema_dates());
        let (name, key) = name_and_key(Some(schema), id, dates);
        if !query.names.is_empty() && !query.names.iter().any(|it| is_named(it, &name, id)) {
            return Ok(true);
        }
        let count = (query.count as usize).clamp(1, TIMERS_MAX);
        if self.page.timers.len() == count || self.bytes >= PAGE_BYTES {
            return Ok(false);
        }
        let mut job = None;
        if let Some(((kind, _), (row, token))) = job_of(id).zip(job_row(id))
            && view.cluster_version() >= VERSION_TURNS
        {
            let space = space_prefix(installed.databases[database as usize].space_of(row));
            let row = view.layers.get(&[&space[..], row].concat())?;
            if let Some(state) = row.as_ref().and_then(|it| it.value.strip_prefix(token)) {
                let declared = schema
                    .job_named(kind)
                    .filter(|_| state.len() <= STATE_BYTES_MAX);
                let json = declared.and_then(|it| schema.job_state(it, state, dates).ok());
                let json = json.map(|json| json.to_string());
                self.bytes += json.as_ref().map_or(0, String::len);
                job = Some(Job {
                    name: String::from_utf8_lossy(kind).into_owned(),
                    key: key.map(|key| key.to_string()),
                    steps: timers::runs(&view.layers, number, id)?.steps,
                    state: json,
                    state_bytes: state.len() as u64,
                });
            }
        }
        let until = view
            .backoffs
            .until(installed.id, Kind::of_timer(schema, id), self.now);
        self.bytes += id.len() + name.len();
        self.page.timers.push(ListedTimer {
            status: status(plugin, &name)?,
            name,
            id: id.to_vec().into(),
            job,
            backoff_until: until.map(|until| view.date(until)),
        });
        Ok(true)
    }
}

/// Reads the timers, jobs and schedules.
pub struct TimersReader<'a> {
    pub(crate) view: &'a View,
}

impl TimersReader<'_> {
    /// A page of the pending or the failed timers. `now` is the cluster's time.
    ///
    /// # Errors
    /// When the state cannot be read.
    pub fn page(
        &self,
        query: &TimerQuery,
        now: TimeNs,
    ) -> Result<Result<TimerPage, Rejection>, Fault> {
        let databases = match self.names_by_number(query.plugin.as_deref()) {
            Ok(names) => names,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let mut listing = Listing {
            view: self.view,
            query,
            now,
            databases: &databases,
            page: TimerPage::default(),
            scanned: 0,
            bytes: 0,
        };
        if query.failed {
            listing.failed()?;
        } else {
            listing.pending()?;
        }
        Ok(Ok(listing.page))
    }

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
        let page = self.page(&page_query(plugin, false, from, count), self.view.time)?;
        Ok(page.map(|page| {
            let timers = page.timers.into_iter().filter_map(|it| match it.status {
                TimerStatus::Pending(timer) => Some(timer),
                TimerStatus::Failed(_) => None,
            });
            PendingTimerPage {
                timers: timers.collect(),
                next: page.next,
            }
        }))
    }

    fn pending(
        &self,
        plugin: &str,
        name: &str,
        timer: &timers::Timer,
    ) -> Result<TimerStatus, Fault> {
        let mut pending = PendingTimer {
            plugin: plugin.to_owned(),
            name: name.to_owned(),
            due: self.view.date(timer.due),
            schedule: None,
        };
        if let Some(schema) = self.view.catalogue.schema(database::split(plugin).0)
            && let Some((command, due)) = parse_run(&timer.id)
            && let Some(run) = Scheduled::find(&self.view.layers, schema, timer.plugin, command)?
        {
            pending.name = command.into();
            pending.due = due.unsigned_abs().saturating_mul(1_000_000_000);
            pending.schedule = Some(PendingSchedule {
                rule: run.declared.to_string(),
                local: run.zone.show(due),
            });
        }
        Ok(TimerStatus::Pending(pending))
    }

    /// The steps of installed plugins that are delayed at this time of the cluster's clock. It reads no rows.
    pub fn backoffs(&self, now: TimeNs) -> Vec<Backoff> {
        let listed = self
            .view
            .backoffs
            .in_force(now)
            .filter_map(|(plugin, backoff)| {
                Some(Backoff {
                    plugin: self.view.catalogue.by_id(plugin)?.name.to_string(),
                    steps: backoff.steps(),
                    failures: backoff.failures,
                    until: self.view.date(backoff.until),
                })
            });
        listed.collect()
    }

    /// The name under which a plugin's timer is listed.
    pub fn timer_name(&self, plugin: &str, id: &[u8]) -> String {
        let schema = self.view.catalogue.schema(plugin).map(|schema| &**schema);
        name_and_key(schema, id, self.view.schema_dates()).0
    }

    /// The number of failed timers of each installed plugin. It reads no rows.
    pub fn failed_timer_counts(&self) -> BTreeMap<String, u64> {
        let counts = self.view.catalogue.installed().map(|installed| {
            let databases = installed.databases.iter();
            let count = databases
                .map(|one| self.view.failed.count(one.timers))
                .sum();
            (installed.name.to_string(), count)
        });
        counts.collect()
    }

    /// Whether failed timers are still to be retried or dropped by [`hostd_protocol::Command::Work`].
    pub fn sweeps_timers(&self) -> bool {
        let version = self.view.cluster_version();
        let exists = |number| self.view.catalogue.timer_owner(number, version).is_some();
        self.view.failed.next_to_sweep(exists).is_some()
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
        let page = self.page(&page_query(plugin, true, from, count), self.view.time)?;
        Ok(page.map(|page| {
            let timers = page.timers.into_iter().filter_map(|it| match it.status {
                TimerStatus::Failed(timer) => Some(timer),
                TimerStatus::Pending(_) => None,
            });
            FailedTimerPage {
                timers: timers.collect(),
                next: page.next,
            }
        }))
    }

    /// The names of the databases, by the numbers of their timers.
    fn names_by_number(&self, plugin: Option<&str>) -> Result<BTreeMap<u32, String>, Rejection> {
        let plugins = match plugin {
            Some(plugin) => vec![plugin],
            None => self
                .view
                .catalogue
                .installed()
                .map(|one| &*one.name)
                .collect(),
        };
        let mut names = BTreeMap::new();
        for plugin in plugins {
            for (index, number) in self.view.catalogue.timer_numbers(plugin)? {
                names.insert(number, database::name(database::split(plugin).0, index));
            }
        }
        Ok(names)
    }
}

fn page_query(plugin: Option<&str>, failed: bool, from: &[u8], count: usize) -> TimerQuery {
    let mut query = TimerQuery::new(plugin, failed);
    (query.from, query.count) = (from.to_vec().into(), count.min(TIMERS_MAX) as u32);
    query
}
