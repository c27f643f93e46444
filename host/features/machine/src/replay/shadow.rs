//! Writes the real rows to the state of a shadow, the replay in which a dry run tries another version: as they are, or
//! converted by that version's migration.
//!
//! It must not know: how commands are replayed.

use std::sync::Arc;

use hostd_kernel::data::tables::indexes::Bounds;
use hostd_kernel::data::tables::indexes::{self, Indexes};
use hostd_kernel::plugins::catalogue::Installed;
use hostd_kernel::plugins::migrations::commands::convert::Converter;
use hostd_kernel::plugins::migrations::halt::Halt;
use hostd_kernel::plugins::migrations::{self, Gate, Moving, Phase};
use hostd_kernel::state::State;
use hostd_kernel::time::Moment;
use hostd_protocol::Revision;
use hostd_store::{Key, Layers, Row, Writes, space_prefix};

use crate::Fault;
use crate::machine::Machine;

/// A migration that goes on after its version has taken over. The old key spaces keep the real rows, and the new ones get
/// them converted. So no command sees what the new version has written before.
pub(crate) struct Conversion {
    pub(super) old: Arc<Installed>,
    pub(super) moving: Moving,
    /// The rows before the commands that [`Self::replace`] has to undo, and their revision; `None` if there are none.
    pub(super) before: Option<(Layers, Revision)>,
}

/// Keys with the rows that they are to get.
type Rows = Vec<(Key, Option<Row>)>;

impl Conversion {
    /// That of a plugin's migration, if it converts rows one by one.
    pub(super) fn of(state: &State, id: u32) -> Option<Self> {
        let mut moving = state.migrations.get(&id)?.clone();
        moving.row.gate = Some(Gate::Reached);
        moving
            .row
            .accounting
            .iter_mut()
            .for_each(|it| it.takes_samples = false);
        if let Some(partial) = &mut moving.row.partial {
            partial.is_filling = false;
        }
        let old = Arc::clone(state.catalogue.by_id(id)?);
        matches!(moving.row.phase, Phase::Keys | Phase::Rewrite).then_some(Self {
            old,
            moving,
            before: None,
        })
    }

    /// Whether a stored key is in one of the new key spaces.
    pub(super) fn has_made(&self, key: &[u8]) -> bool {
        self.moving
            .row
            .spaces()
            .any(|it| key.starts_with(&space_prefix(it)))
    }

    /// Undoes the writes of `own` keys, and takes the rows that `source` has at the `real` ones, with their conversions. The
    /// keys of a table that is not converted are among both.
    #[hostd_planted::site("shadow-keeps-writes")]
    pub(super) fn replace(
        &mut self,
        machine: &mut Machine,
        own: Vec<Key>,
        source: &Layers,
        real: Vec<Key>,
    ) -> Result<(), Halt> {
        let now = machine.time();
        if let Some(accounting) = &mut self.moving.row.accounting {
            accounting.time = now;
        }
        let (old, moving) = (&*self.old, &self.moving);
        let Some((before, revision)) = self.before.take() else {
            // The migration has just ended, and has begun to delete the old rows.
            let dropping = &mut machine.kernel.state.system.running.dropping;
            dropping.retain(|it| old.record.spaces().all(|space| space != it.space));
            for (space, prefixes) in moving.row.partial.iter().flat_map(|it| it.left_behind(old)) {
                let sweeps = prefixes
                    .iter()
                    .map(|it| (indexes::sweep_key(space, it), None));
                machine.write(sweeps.collect(), Revision::default())?;
            }
            machine.kernel.state.has_sweeps = indexes::has_sweeps(&machine.kernel.state.layers)?;
            let real = differing(&machine.kernel.state, source, real)?;
            return Ok(put(machine, real)?);
        };
        let undone = differing(&machine.kernel.state, &before, own)?;
        put(machine, undone)?;
        let real = differing(&machine.kernel.state, source, real)?;
        if real.iter().all(|(key, _)| old.own_key(key).is_none()) {
            return Ok(put(machine, real)?);
        }
        let moment = Moment {
            revision,
            now,
            seed: &[0; 16],
        };
        let mut migrator = machine.kernel.migrator(&moment);
        let mut converter = Converter::new(&mut migrator, old, moving)?;
        converter.is_shadow = true;
        let converted = converter.mirror(&writes(&real))?;
        machine.write(converted, revision)?;
        put(machine, real)?;
        match migrations::report(&machine.kernel.state.layers, old.id)? {
            Some(ledger) => {
                machine
                    .kernel
                    .migrator(&moment)
                    .convert_sequences(old, moving, &ledger.report)
            }
            None => Ok(()),
        }
    }
}

/// The rows that `source` has at those of these keys at which the state has others.
pub(super) fn differing(state: &State, source: &Layers, keys: Vec<Key>) -> Result<Rows, Fault> {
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
fn put(machine: &mut Machine, rows: Rows) -> Result<(), Fault> {
    rows.into_iter().try_for_each(|(key, row)| {
        let revision = row.as_ref().map(|it| it.revision).unwrap_or_default();
        machine.write(Writes::from([(key, row.map(|it| it.value))]), revision)
    })
}

/// Also maintains the indexes that only `own` has.
pub(super) fn put_with_entries(
    machine: &mut Machine,
    own: &Installed,
    added: &Indexes<'_>,
    rows: Rows,
) -> Result<(), Halt> {
    let writes = writes(&rows);
    let now = Revision::start_of(machine.kernel.state.position.map_or(0, |it| it.index + 1));
    for space in own.record.spaces().filter(|_| !writes.is_empty()) {
        let bounds = Bounds {
            space,
            key_bytes_max: own.limits.key_bytes_max,
        };
        let entries = added.entries(
            &machine.kernel.state.layers,
            own.plugin.layouts(),
            bounds,
            &writes,
        )??;
        machine.write(entries, now)?;
    }
    Ok(put(machine, rows)?)
}
