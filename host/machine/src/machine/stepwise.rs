//! Replays a batch command by command, and keeps a replay with another version of a plugin on the rows of the real one.
//!
//! It must not know: where the entries come from, and what is compared.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use hostd_protocol::{Batch, Revision};
use hostd_store::{Key, Layers, Row, Table, WriteSet, Writes};

use super::{Applied, CallRecord, Machine, Replay, TurnEnds};
use crate::data::tables::indexes::Indexes;
use crate::plugins::catalogue::Installed;
use crate::plugins::commands::convert::{Converter, Halt};
use crate::plugins::migrations::{self, Gate, Moving, Phase};
use crate::state::State;
use crate::time::Moment;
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

/// A migration that goes on after its version has taken over. The old key spaces keep the real rows, and the new ones get
/// them converted. So no command sees what the new version has written before.
pub(super) struct Conversion {
    old: Arc<Installed>,
    moving: Moving,
    /// The rows before the commands that [`Replay::follow`] has to undo, and their revision; `None` if there are none.
    before: Option<(Layers, Revision)>,
}

/// Keys with the rows that they are to get.
type Rows = Vec<(Key, Option<Row>)>;

impl Conversion {
    /// That of a plugin's migration, if it converts rows one by one.
    pub(super) fn of(state: &State, id: u32) -> Option<Self> {
        let mut moving = state.migrations.get(&id)?.clone();
        moving.row.gate = Some(Gate::Reached);
        let old = Arc::clone(state.catalogue.by_id(id)?);
        matches!(moving.row.phase, Phase::Keys | Phase::Rewrite).then_some(Self {
            old,
            moving,
            before: None,
        })
    }

    /// Undoes the writes of `own` keys, and takes the real rows with their conversions.
    #[hostd_planted::site("shadow-keeps-writes")]
    fn replace(&mut self, machine: &mut Machine, own: Vec<Key>, real: Rows) -> Result<(), Halt> {
        let now = machine.time();
        if let Some(accounting) = &mut self.moving.row.accounting {
            accounting.time = now;
        }
        let (old, moving, state) = (&*self.old, &self.moving, &mut machine.state);
        let Some((before, revision)) = self.before.take() else {
            // The migration has just ended, and has begun to delete the old rows.
            let dropping = &mut state.system.running.dropping;
            dropping.retain(|it| old.record.spaces().all(|space| space != it.space));
            return Ok(put(state, real)?);
        };
        let undone = differing(state, &before, own)?;
        put(state, undone)?;
        if real.iter().all(|(key, _)| old.own_key(key).is_none()) {
            return Ok(put(state, real)?);
        }
        let moment = Moment {
            revision,
            now,
            seed: &[0; 16],
        };
        let mut converter = Converter::new(machine, &moment, old, moving)?;
        converter.is_shadow = true;
        let converted = converter.mirror(&writes(&real))?;
        machine.state.write(converted, revision)?;
        put(&mut machine.state, real)?;
        match migrations::report(&machine.state.layers, old.id)? {
            Some(ledger) => machine.convert_sequences(&moment, old, moving, &ledger.report),
            None => Ok(()),
        }
    }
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
        if let Some(conversion) = &mut self.conversion {
            let revision = Revision {
                index: position.index,
                position: commands.start as u32,
            };
            conversion.before = Some((machine.state.layers.snapshot(), revision));
        }
        *machine.state.layers.written.get_mut() = WriteSet::empty();
        machine.apply_batch(position, batch, commands, &[], &mut applied)?;
        let views = machine.recorder.as_mut().and_then(|it| it.views.as_mut());
        let records = std::mem::take(&mut *self.calls.lock());
        Ok(AppliedPart {
            records,
            views: views.map(std::mem::take).unwrap_or_default(),
            written: std::mem::take(machine.state.layers.written.get_mut()),
            is_switch: !applied.switches.is_empty() || machine.state.migrations.len() != migrations,
            turn_ends: self.turn_ends(),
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
        let is_converted = self.conversion.is_some();
        let is_in = |tables: &[Table], key: &Key| tables.iter().any(|it| *it as u8 == key[0]);
        let is_entry = |key: &[u8]| unshared.iter().any(|it| key.starts_with(it));
        let (own_keys, real_keys) = keys
            .into_iter()
            .filter(|key| !is_in(&OWN_TABLES, key) && (follows_rows || !is_in(&PLUGIN_TABLES, key)))
            .partition(|key| {
                own.own_key(key)
                    .is_some_and(|it| is_converted || is_entry(it.1))
            });
        let rows = differing(state, &real.layers, real_keys)?;
        let followed = match &mut self.conversion {
            Some(conversion) => conversion.replace(&mut self.machine, own_keys, rows),
            None => put_with_entries(state, &own, &added, rows),
        };
        match followed {
            Ok(()) => {}
            Err(Halt::Failed(reason)) => return Ok(Err(reason)),
            Err(Halt::Fault(fault)) => return Err(fault),
        }
        let state = &mut self.machine.state;
        if follows_rows {
            state.failed.clone_from(&real.failed);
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

/// The rows that `source` has at those of these keys at which the state has others.
fn differing(state: &State, source: &Layers, keys: Vec<Key>) -> Result<Rows, Fault> {
    let mut rows = Vec::new();
    for key in keys {
        let row = source.get(&key)?;
        if row != state.layers.get(&key)? {
            rows.push((key, row));
        }
    }
    Ok(rows)
}

fn writes(rows: &Rows) -> Writes {
    let all = rows.iter().cloned();
    all.map(|(key, row)| (key, row.map(|it| it.value)))
        .collect()
}

/// Each row keeps its revision, on which transactions depend.
fn put(state: &mut State, rows: Rows) -> Result<(), Fault> {
    rows.into_iter().try_for_each(|(key, row)| {
        let revision = row.as_ref().map(|it| it.revision).unwrap_or_default();
        state.write(Writes::from([(key, row.map(|it| it.value))]), revision)
    })
}

/// Also maintains the indexes that only `own` has.
fn put_with_entries(
    state: &mut State,
    own: &Installed,
    added: &Indexes<'_>,
    rows: Rows,
) -> Result<(), Halt> {
    let writes = writes(&rows);
    let now = Revision::start_of(state.position.map_or(0, |it| it.index + 1));
    for database in own.databases.iter().filter(|_| !writes.is_empty()) {
        let bounds = (database.space, own.limits.key_bytes_max);
        let entries = added.entries((&state.layers, own.plugin.layouts()), bounds, &writes)??;
        state.write(entries, now)?;
    }
    Ok(put(state, rows)?)
}
