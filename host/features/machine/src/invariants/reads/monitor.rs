//! Checks one invariant in a sequence of states, and repeats only the runs whose rows, reads or time have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hostd_kernel::plugins::catalogue::Installed;
use hostd_protocol::TimeNs;
use hostd_protocol::invariants::Checked;
use hostd_schema::{Invariant, Layout};
use hostd_store::{Key, ReadIndex, Span, Table, WriteSet, WrittenKeys, prefix_end, space_prefix};
use serde_bytes::ByteBuf;

use super::{Audit, UNKNOWN_MAX};
use crate::Fault;
use crate::view::{Dependencies, View};

/// The most ranges and runs that are remembered. With more, any command makes all runs stale.
const TRACKED_MAX: usize = 500_000;

/// What the host's part of a run counts, in fuel.
const RUN_FUEL: u64 = 5_000;

/// One invariant of one version. It serves only states with the same plugins and databases as its first.
///
/// A run is named by the stored key of its row, or else by the prefix of its database.
#[derive(Clone)]
pub struct Monitor {
    installed: Arc<Installed>,
    invariant: Invariant,
    /// The runs that may have another result than at the last [`Self::settle`]; `None` for all.
    stale: Option<BTreeSet<Key>>,
    readers: Readers,
    /// Checks only the row with this key, as a failure shows it.
    pub only_row: Option<String>,
}

/// The runs that depend on more than their own row. What they read earlier stays, which only costs needless runs.
#[derive(Clone, Default)]
struct Readers {
    runs: Vec<Key>,
    numbers: BTreeMap<Key, u64>,
    reads: ReadIndex,
    deadlines: BTreeSet<(TimeNs, u64)>,
}

impl Readers {
    fn is_full(&self) -> bool {
        self.reads.range_count() + self.runs.len() + self.deadlines.len() > TRACKED_MAX
    }

    fn add(&mut self, run: &Key, on: &Dependencies) {
        let deadline = on.has_read_clock.then_some(0).or(on.deadline);
        if self.is_full() || (on.reads.is_empty() && deadline.is_none()) {
            return;
        }
        let number = *self.numbers.entry(run.clone()).or_insert_with(|| {
            self.runs.push(run.clone());
            self.runs.len() as u64 - 1
        });
        self.reads.insert(number, &on.reads);
        self.deadlines.extend(deadline.map(|time| (time, number)));
    }

    /// The runs of one check share the pending requests, so only the first has them in its read set.
    fn have_read_requests(&self, written: &WrittenKeys) -> bool {
        let tables = Table::Endpoint as u8..=Table::OutboxVersion as u8;
        let requests = written.0.iter().filter(|key| tables.contains(&key[0]));
        let requests = WrittenKeys(requests.cloned().collect());
        !self.reads.touched_by(&requests).is_empty()
    }
}

impl Audit {
    /// A monitor for each of its invariants. All their runs are stale.
    pub fn monitors(self) -> Vec<Monitor> {
        let monitor = |invariant| Monitor {
            installed: Arc::clone(&self.installed),
            invariant,
            stale: None,
            readers: Readers::default(),
            only_row: None,
        };
        self.invariants.into_iter().map(monitor).collect()
    }
}

impl Monitor {
    /// Takes for granted that the invariant holds after all writes that were noted.
    pub fn settle(&mut self) {
        self.stale = Some(BTreeSet::new());
    }

    /// Notes the writes and the time of a command. Returns whether any run is stale.
    #[hostd_planted::site("blame-misses-rows")]
    pub fn note(&mut self, written: &WriteSet, time: TimeNs) -> bool {
        let (Some(mut stale), WriteSet::Keys(keys)) = (self.stale.take(), written) else {
            return true;
        };
        let readers = &mut self.readers;
        if readers.is_full() || stale.len() > TRACKED_MAX || readers.have_read_requests(keys) {
            return true;
        }
        let later = readers.deadlines.split_off(&(time, u64::MAX));
        let due = std::mem::replace(&mut readers.deadlines, later);
        let touched = readers.reads.touched_by(keys).into_iter();
        let numbers = touched.chain(due.into_iter().map(|(_, number)| number));
        stale.extend(numbers.map(|number| readers.runs[number as usize].clone()));
        if let Some(layout) = layout(&self.installed, &self.invariant) {
            let is_row = |(_, key): (_, &[u8])| key.starts_with(layout.prefix());
            let rows =
                (keys.0.iter()).filter(|key| self.installed.own_key(key).is_some_and(is_row));
            stale.extend(rows.cloned());
        }
        !self.stale.insert(stale).is_empty()
    }

    /// Repeats the stale runs, which stay stale. Returns their result, and their cost in fuel.
    pub fn check(&mut self, view: &Arc<View>) -> Result<(Checked, u64), Fault> {
        self.check_at(view, view.time())
    }

    /// As [`Self::check`], but the invariant sees a later time than that of the view's last command.
    pub fn check_at(&mut self, view: &Arc<View>, time: TimeNs) -> Result<(Checked, u64), Fault> {
        let (installed, name) = (&self.installed, &self.invariant.name);
        let audit = Audit::new(view, Arc::clone(installed)).only(name);
        let mut audit = audit.expect("the invariant is of this version").at(time);
        let (layout, command) = (layout(installed, &self.invariant), self.invariant.command());
        if self.stale.is_none() {
            self.readers = Readers::default();
        }
        let (mut instance, mut cost) = (None, 0);
        let mut run = |run: &Key, row: Option<&[u8]>| {
            let own = installed.own_key(run);
            let Some((database, key)) = own.filter(|_| audit.checked[0].unknown < UNKNOWN_MAX)
            else {
                return Ok(());
            };
            audit.next.1 = database;
            (audit.has_read_clock, audit.deadline) = (false, None);
            if let Some(layers) = &mut audit.layers {
                layers.reads = Some(Box::default());
            }
            let key = || {
                let layout = layout.filter(|it| !super::has_secret_key(installed, it))?;
                Some(layout.key_text(&key[layout.prefix().len()..]))
            };
            if self.only_row.is_some() && key() != self.only_row {
                return Ok(());
            }
            let row = row.map(ByteBuf::from);
            cost += RUN_FUEL + audit.run(&mut instance, &command, row.as_slice(), key)?;
            self.readers.add(run, &audit.dependencies());
            Ok::<_, Fault>(())
        };
        let databases = installed.databases[..installed.database_count() as usize].iter();
        let mut spaces =
            databases.map(|it| space_prefix(it.space_of(layout.map_or(&[], Layout::prefix))));
        match (layout, &self.stale) {
            (None, _) => spaces.try_for_each(|space| run(&space[..].into(), None))?,
            (Some(_), Some(stale)) => {
                for key in stale {
                    if let Some(row) = view.layers.get(key)? {
                        run(key, Some(&row.value))?;
                    }
                }
            }
            (Some(layout), None) => {
                for start in spaces.map(|space| [&space[..], layout.prefix()].concat()) {
                    for item in view.layers.rows(Span::new(&start, &prefix_end(&start)))? {
                        let (key, row) = item?;
                        run(&key, Some(&row.value))?;
                    }
                }
            }
        }
        if let Some(instance) = instance {
            audit.pool.put(instance, view.pool_checkpoint());
        }
        Ok((audit.checked.swap_remove(0), cost))
    }
}

fn layout<'a>(installed: &'a Installed, invariant: &Invariant) -> Option<&'a Layout> {
    installed.plugin.layouts().named(invariant.table.as_ref()?)
}
