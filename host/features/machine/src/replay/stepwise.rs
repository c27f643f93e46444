//! Replays a batch command by command, and keeps a replay with another version of a plugin on the rows of the real one.
//!
//! It must not know: where the entries come from, and what is compared.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use hostd_kernel::apply::TurnEnds;
use hostd_kernel::data::tables::indexes::Indexes;
use hostd_protocol::{Batch, Revision};
use hostd_store::{Key, Table, WriteSet};

use super::Replay;
use super::shadow::{differing, put_with_entries};
use crate::machine::{Applied, CallRecord};
use crate::view::View;
use crate::{Fault, Position};

/// Tables that depend on the versions of plugins, or that the machine keeps in memory. Each replay has its own.
const OWN_TABLES: [Table; 10] = [
    Table::System,
    Table::Catalogue,
    Table::Component,
    Table::Migration,
    Table::MigrationReport,
    Table::Writer,
    Table::Sweep,
    Table::Setting,
    Table::Zone,
    Table::Site,
];

/// Tables that are also a replay's own if it cannot take a plugin's real rows. Timers belong to the rows of jobs.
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
    /// See [`Replay::end_turns_at`].
    pub turn_ends: TurnEnds,
}

impl Replay {
    /// Applies the next commands of a batch, which must not end inside a transaction. After the last ones,
    /// [`Input::Blank`](crate::machine::Input::Blank) ends the entry.
    pub fn apply_part(
        &mut self,
        position: Position,
        batch: &Batch,
        commands: Range<usize>,
    ) -> Result<AppliedPart, Fault> {
        let (machine, mut applied) = (&mut self.machine, Applied::default());
        let migrations = machine.kernel.state.migrations.len();
        if let Some(conversion) = &mut self.conversion {
            let revision = Revision {
                index: position.index,
                position: commands.start as u32,
            };
            conversion.before = Some((machine.kernel.state.layers.snapshot(), revision));
        }
        *machine.kernel.state.layers.written.get_mut() = WriteSet::empty();
        machine.apply_batch(position, batch, commands, &[], &mut applied)?;
        let views = machine.recorder.as_mut().and_then(|it| it.views.as_mut());
        let records = std::mem::take(&mut *self.calls.lock());
        Ok(AppliedPart {
            records,
            views: views.map(std::mem::take).unwrap_or_default(),
            written: std::mem::take(machine.kernel.state.layers.written.get_mut()),
            is_switch: !applied.switches.is_empty()
                || machine.kernel.state.migrations.len() != migrations,
            turn_ends: self.turn_ends(),
        })
    }

    /// Where the turns of the last entry have ended, as far as it is applied.
    pub fn turn_ends(&self) -> TurnEnds {
        self.machine.kernel.turns.ended()
    }

    /// Ends the next turns where another replay has. Otherwise a version that uses more or less fuel would run other timers
    /// and handlers, which a dry run would report as differences.
    pub fn end_turns_at(&mut self, ends: TurnEnds) {
        self.machine.kernel.turns.ends = Some(ends);
    }

    /// Fills [`AppliedPart::views`] from now on.
    pub fn keep_views(&mut self) {
        if let Some(recorder) = &mut self.machine.recorder {
            recorder.views = Some(Vec::new());
        }
    }

    /// Whether this replay's version of a plugin can run on the rows of the version that a view has.
    pub fn shares_rows(&self, real: &View, plugin: &str) -> bool {
        let both =
            (self.machine.kernel.state.catalogue.get(plugin)).zip(real.catalogue.get(plugin));
        both.is_some_and(|(own, real)| {
            let (one, other) = (&own.databases[0], &real.databases[0]);
            (one.space, &one.moved) == (other.space, &other.moved)
                && own.plugin.reads_rows_of(&real.plugin)
        })
    }

    /// Whether [`Self::follow`] gives a plugin the real rows, as they are or converted.
    pub fn follows_rows(&self, real: &View, plugin: &str) -> bool {
        self.conversion.is_some() || self.shares_rows(real, plugin)
    }

    /// Replaces what this replay has written by what the real one has. `written` has the keys of both since the last call.
    /// Unless it [follows the rows](Self::follows_rows), only the outbox and the deliveries of webhooks are replaced.
    ///
    /// # Errors
    /// The inner one says why the rows cannot be converted, or do not fit a new index. The replay is of no more use then.
    pub fn follow(
        &mut self,
        real: &View,
        plugin: &str,
        written: [&WriteSet; 2],
    ) -> Result<Result<(), String>, Fault> {
        let follows_rows = self.follows_rows(real, plugin);
        let state = &mut self.machine.kernel.state;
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
        let is_in = |tables: &[Table], key: &Key| tables.iter().any(|it| *it as u8 == key[0]);
        let is_entry = |key: &[u8]| unshared.iter().any(|it| key.starts_with(it));
        let mut keys: Vec<_> = keys
            .into_iter()
            .filter(|key| !is_in(&OWN_TABLES, key) && (follows_rows || !is_in(&PLUGIN_TABLES, key)))
            .collect();
        let is_shared = |key: &Key| !own.own_key(key).is_some_and(|it| is_entry(it.1));
        let followed = if let Some(conversion) = &mut self.conversion {
            let own_keys = keys
                .iter()
                .filter(|key| own.own_key(key).is_some())
                .cloned()
                .collect();
            keys.retain(|key| is_shared(key) && !conversion.has_made(key));
            conversion.replace(&mut self.machine, own_keys, &real.layers, keys)
        } else {
            keys.retain(is_shared);
            let rows = differing(state, &real.layers, keys)?;
            put_with_entries(&mut self.machine, &own, &added, rows)
        };
        match followed {
            Ok(()) => {}
            Err(halt) => return halt.into_reason().map(Err),
        }
        let state = &mut self.machine.kernel.state;
        if follows_rows {
            state.failed.clone_from(&real.failed);
            // Its key spaces for kept rows have other numbers than the real ones. It needs none: the rows of a revert
            // come with the next call of this, and a swap ends the replay.
            state.kept = Arc::default();
        }
        state.backoffs.clone_from(&real.backoffs);
        state.system.running.time = real.time;
        // It writes more than the real one, for which the checkpoints were made.
        let real_bytes = real.layers.overlay_bytes();
        if state.layers.overlay_bytes() > real_bytes.max(state.limits.overlay_bytes_max / 8)
            && self.has_migrated()
        {
            self.make_room();
        }
        Ok(Ok(()))
    }
}
