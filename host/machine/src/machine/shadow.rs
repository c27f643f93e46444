//! Writes the real rows to the state of a shadow, the replay in which a dry run tries another version: as they are, or
//! converted by that version's migration.
//!
//! It must not know: how commands are replayed.

use std::sync::Arc;

use hostd_protocol::Revision;
use hostd_store::{Key, Layers, Row, Writes};

use super::Machine;
use crate::Fault;
use crate::data::tables::indexes::Indexes;
use crate::plugins::catalogue::Installed;
use crate::plugins::commands::convert::{Converter, Halt};
use crate::plugins::migrations::{self, Gate, Moving, Phase};
use crate::state::State;
use crate::time::Moment;

/// A migration that goes on after its version has taken over. The old key spaces keep the real rows, and the new ones get
/// them converted. So no command sees what the new version has written before.
pub(super) struct Conversion {
    old: Arc<Installed>,
    moving: Moving,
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
        let old = Arc::clone(state.catalogue.by_id(id)?);
        matches!(moving.row.phase, Phase::Keys | Phase::Rewrite).then_some(Self {
            old,
            moving,
            before: None,
        })
    }

    /// Undoes the writes of `own` keys, and takes the real rows with their conversions.
    #[hostd_planted::site("shadow-keeps-writes")]
    pub(super) fn replace(
        &mut self,
        machine: &mut Machine,
        own: Vec<Key>,
        real: Rows,
    ) -> Result<(), Halt> {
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
fn put(state: &mut State, rows: Rows) -> Result<(), Fault> {
    rows.into_iter().try_for_each(|(key, row)| {
        let revision = row.as_ref().map(|it| it.revision).unwrap_or_default();
        state.write(Writes::from([(key, row.map(|it| it.value))]), revision)
    })
}

/// Also maintains the indexes that only `own` has.
pub(super) fn put_with_entries(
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
