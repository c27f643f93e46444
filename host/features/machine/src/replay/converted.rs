//! Converts the effects of a call as another version's migration would, so that a dry run can compare them with that version's.
//!
//! It must not know: how effects are compared or shown.

use std::sync::Arc;

use hostd_kernel::observer::Trace;
use hostd_kernel::plugins::catalogue::{Catalogue, Installed};
use hostd_kernel::plugins::migrations::commands::convert::Converter;
use hostd_kernel::plugins::migrations::halt::Halt;
use hostd_kernel::plugins::migrations::{Accounting, Moving, chains, in_space};
use hostd_kernel::sandbox::Plugin;
use hostd_kernel::time::Moment;
use hostd_protocol::Revision;
use hostd_protocol::migration::UpgradeOptions;
use hostd_schema::Transition;
use hostd_store::Writes;

use super::Replay;
use crate::Fault;
use crate::machine::CallRecord;
use crate::machine::effects::{Changed, ChangedKind, Changes, Effects, transition};

impl Replay {
    /// Fills [`CallRecord::effects`] from now on, so that they can be [converted](Self::convert) for the version `next`.
    pub fn record_effects(&mut self, next: &Arc<Plugin>) {
        if let Some(recorder) = &mut self.machine.recorder {
            // What a migration has drawn before is no effect of the next call.
            self.machine.kernel.observer.trace = Some(Trace::default());
            recorder.effects = Some((Arc::clone(next), Effects::default()));
        }
    }

    /// Converts the keys that a call has changed as the migration of `next` would, at the time of that call. `plugins` are those
    /// that ran it. Returns `false` if `next` reads the keys as they are. It changes no row of this replay.
    ///
    /// # Errors
    /// The inner one says why the keys cannot be converted. The record stays as it is then.
    pub fn convert(
        &mut self,
        record: &mut CallRecord,
        plugins: &Catalogue,
        next: &Arc<Plugin>,
    ) -> Result<Result<bool, String>, Fault> {
        let described = next.description();
        let old = plugins.get(&described.name);
        let Some(old) = old.filter(|it| !next.reads_rows_of(&it.plugin)) else {
            return Ok(Ok(false));
        };
        let chain = (!next.has_steps_of(&old.plugin))
            .then(|| chains::chain_between(&old.plugin, next, false));
        let chain = match chain {
            Some(None) => return Ok(Err("the version lacks a step that had run then".into())),
            Some(Some(chain)) if !chain.is_idle() => Some(Arc::new(chain)),
            _ => None,
        };
        let by_steps = chain.as_ref().map(|it| Transition {
            old: old.plugin.schema(),
            new: &it.schema,
            from: Some(old.record.state_version),
        });
        let Some(transition) = by_steps.or_else(|| transition(&old.plugin, next)) else {
            let from = old.plugin.description().state_version;
            return Ok(Err(if described.migrates_state_versions.contains(&from) {
                "the version migrates as a whole, so single rows cannot be converted".into()
            } else {
                format!("the version has no migration from schema version {from}")
            }));
        };
        // As in `take_over`, so that a conversion draws the same random numbers for a key.
        let moment = Moment {
            revision: Revision {
                index: record.index,
                position: u32::MAX,
            },
            now: record.time,
            seed: &[0; 16],
        };
        let mut options = UpgradeOptions::default();
        options.keep_old_values = true;
        let tables = transition.old.tables.iter().map(|it| it.name.clone());
        let rewritten = tables.filter(|it| transition.converts_times(it)).collect();
        let accounting = Accounting::new(
            &moment,
            self.machine.kernel.state.system.dates,
            options,
            rewritten,
        );
        let moving = Moving::detached(old, next, accounting, chain);
        let mut migrator = self.machine.kernel.migrator(&moment);
        let mut converter = Converter::new(&mut migrator, old, &moving)?;
        match converted(&mut converter, old, &moving, &record.effects) {
            Ok(changes) => record.effects.changes = changes,
            Err(halt) => {
                return Ok(Err(format!(
                    "its conversion fails: {}",
                    halt.into_reason()?
                )));
            }
        }
        Ok(Ok(true))
    }
}

/// The changes after the rows before and the rows after were converted.
fn converted(
    converter: &mut Converter<'_, '_>,
    old: &Installed,
    moving: &Moving,
    effects: &Effects,
) -> Result<Changes, Halt> {
    let (own, mut changes): (Changes, Changes) = (effects.changes.clone().into_iter())
        .partition(|(it, _)| it.plugin == old.name && it.kind == ChangedKind::Key);
    let stays = |key: &[u8]| !moving.row.passes(key) || old.plugin.schema().is_sequence(key);
    for side in 0..2 {
        let stored = own.iter().map(|(it, values)| {
            let key = in_space(old.databases[it.database].space_of(&it.key), &it.key);
            (key, values[side].as_deref().map(Into::into))
        });
        let stored: Writes = stored.collect();
        for (place, values) in &own {
            let Some(value) = values[side].as_deref() else {
                continue;
            };
            let pair = (place.key.as_slice().into(), value.into());
            let pairs = if stays(&place.key) {
                vec![pair]
            } else {
                let mut pairs = converter.alone(place.database, &pair, &stored)?;
                pairs.extend((!moving.row.replaces(&place.key)).then_some(pair));
                pairs
            };
            for (key, value) in pairs {
                let place = Changed {
                    key: key.to_vec(),
                    ..place.clone()
                };
                changes.entry(place).or_default()[side] = Some(value.to_vec());
            }
        }
    }
    Ok(changes)
}
