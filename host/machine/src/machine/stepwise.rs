//! Replays a batch command by command, and keeps a replay with another version of a plugin on the rows of the real one.
//!
//! It must not know: where the entries come from, and what is compared.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use hostd_protocol::{Batch, Revision};
use hostd_store::{Key, Table, WriteSet, Writes};

use super::{Applied, CallRecord, Replay};
use crate::data::tables::indexes::Indexes;
use crate::view::View;
use crate::{Fault, Position};

/// Tables that depend on the versions of plugins, or that the machine keeps in memory. Each replay has its own.
const OWN_TABLES: [Table; 9] = [
    Table::System,
    Table::Catalogue,
    Table::Component,
    Table::Migration,
    Table::MigrationReport,
    Table::Writer,
    Table::Sweep,
    Table::Setting,
    Table::Zone,
];

/// Tables that are also a replay's own if it stores a plugin's state differently. Timers belong to the rows of jobs.
const PLUGIN_TABLES: [Table; 5] = [
    Table::Data,
    Table::TimerByTime,
    Table::TimerById,
    Table::FailedTimer,
    Table::Schedule,
];

/// What some commands of a batch did.
pub struct AppliedPart {
    /// Their calls.
    pub records: Vec<CallRecord>,
    /// The state after each of these, once [`Replay::keep_views`] was called.
    pub views: Vec<Arc<View>>,
    /// The keys that they wrote.
    pub written: WriteSet,
    /// Whether they changed the plugins or their databases, or began or ended a migration.
    pub is_switch: bool,
}

impl Replay {
    /// Applies the next commands of a batch, which must not end inside a transaction. After the last ones,
    /// [`Input::Blank`](super::Input::Blank) ends the entry.
    pub fn apply_part(
        &mut self,
        position: Position,
        batch: &Batch,
        commands: Range<usize>,
    ) -> Result<AppliedPart, Fault> {
        let (machine, mut applied) = (&mut self.machine, Applied::default());
        let migrations = machine.state.migrations.len();
        *machine.state.layers.written.get_mut() = WriteSet::empty();
        machine.apply_batch(position, batch, commands, &[], &mut applied)?;
        let views = machine.recorder.as_mut().and_then(|it| it.views.as_mut());
        Ok(AppliedPart {
            records: std::mem::take(&mut *self.calls.lock()),
            views: views.map(std::mem::take).unwrap_or_default(),
            written: std::mem::take(machine.state.layers.written.get_mut()),
            is_switch: !applied.switches.is_empty() || machine.state.migrations.len() != migrations,
        })
    }

    /// Fills [`AppliedPart::views`] from now on.
    pub fn keep_views(&mut self) {
        if let Some(recorder) = &mut self.machine.recorder {
            recorder.views = Some(Vec::new());
        }
    }

    /// Whether this replay's version of a plugin can run on the rows of the version that a view has.
    pub fn shares_rows(&self, real: &View, plugin: &str) -> bool {
        let both = (self.machine.state.catalogue.get(plugin)).zip(real.catalogue.get(plugin));
        both.is_some_and(|(own, real)| {
            own.record.space == real.record.space && own.plugin.reads_rows_of(&real.plugin)
        })
    }

    /// Replaces what this replay has written by what the real one has. Both have begun at the same checkpoint, and
    /// `written` has the keys of both since the last call. Unless they [share rows](Self::shares_rows), only the outbox
    /// and the deliveries of webhooks are replaced.
    ///
    /// # Errors
    /// The inner one says why the rows do not fit a new index. The replay is of no more use then.
    pub fn follow(
        &mut self,
        real: &View,
        plugin: &str,
        written: [&WriteSet; 2],
    ) -> Result<Result<(), String>, Fault> {
        let shares_rows = self.shares_rows(real, plugin);
        let state = &mut self.machine.state;
        let both = (state.catalogue.get(plugin).cloned()).zip(real.catalogue.get(plugin));
        let Some((own, other)) = both else {
            return Ok(Err(format!("{plugin} does not run")));
        };
        let keys: BTreeSet<Key> = if let [WriteSet::Keys(one), WriteSet::Keys(two)] = written {
            one.0.iter().chain(&two.0).cloned().collect()
        } else {
            let both = [&*state.layers, &real.layers].into_iter();
            let changes = both.flat_map(|it| it.frozen.iter().chain([&it.active]));
            let mut keys = BTreeSet::new();
            for changes in changes {
                keys.extend(changes.all().into_iter().map(|(key, _)| key));
            }
            keys
        };
        let [added, dropped] = [[&own, other], [other, &own]].map(|[one, two]| {
            Indexes::of(one.plugin.schema()).without(&Indexes::of(two.plugin.schema()).prefixes())
        });
        let unshared = [added.prefixes(), dropped.prefixes()].concat();
        let is_own = |key: &Key| {
            let is_in = |tables: &[Table]| tables.iter().any(|table| *table as u8 == key[0]);
            let is_entry = |(_, key): (_, &[u8])| unshared.iter().any(|it| key.starts_with(it));
            is_in(&OWN_TABLES)
                || (!shares_rows && is_in(&PLUGIN_TABLES))
                || own.own_key(key).is_some_and(is_entry)
        };
        let mut rows = Vec::new();
        for key in keys.into_iter().filter(|key| !is_own(key)) {
            let row = real.layers.get(&key)?;
            if row != state.layers.get(&key)? {
                let revision = row.as_ref().map(|it| it.revision).unwrap_or_default();
                rows.push(((key, row.map(|it| it.value)), revision));
            }
        }
        let writes: Writes = rows.iter().map(|(write, _)| write.clone()).collect();
        let now = Revision::start_of(state.position.map_or(0, |it| it.index + 1));
        for database in own.databases.iter().filter(|_| !writes.is_empty()) {
            let bounds = (database.space, own.limits.key_bytes_max);
            match added.entries((&state.layers, own.plugin.layouts()), bounds, &writes)? {
                Ok(entries) => state.write(entries, now)?,
                Err(reason) => return Ok(Err(reason)),
            }
        }
        // Each row keeps its revision, on which transactions depend.
        for (write, revision) in rows {
            state.write(Writes::from([write]), revision)?;
        }
        if shares_rows {
            state.failed.clone_from(&real.failed);
        }
        state.backoffs.clone_from(&real.backoffs);
        state.system.running.time = real.time;
        Ok(Ok(()))
    }
}
