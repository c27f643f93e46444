//! Does and bounds the background work of one log entry, and counts the failures from which the kernel backs off.

use std::collections::BTreeMap;

use hostd_protocol::Outcome;
use hostd_protocol::cluster_version::VERSION_TURNS;

use super::Kernel;
use crate::Fault;
use crate::state::State;
use crate::state::backoffs::{Kind, TURN_FUEL};
use crate::time::Moment;

/// What a migration's step takes of its turn beside the plugin's fuel: hostd copies rows and fills indexes without any.
/// Fixed by the cluster version.
const STEP_FUEL: u64 = TURN_FUEL / 10;

/// Background work that shares the fuel of a turn. Work that comes first in each entry cannot starve another sort.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// With jobs and schedules.
    Timers,
    /// With the filling of indexes.
    Migrations,
    /// Of the plugin with this id.
    Handlers(u32),
}

/// What background work has used in the entry that is being applied.
#[derive(Default)]
pub struct Turns {
    used: BTreeMap<Work, Turn>,
    /// Makes turns end where those of another run have, whatever fuel they use. Only a dry run sets
    /// it.
    pub ends: Option<TurnEnds>,
}

#[derive(Clone, Copy, Default)]
struct Turn {
    fuel: u64,
    steps: u64,
}

/// After how many steps the turns of an entry have run out of fuel.
#[derive(Clone, Default, PartialEq)]
pub struct TurnEnds(BTreeMap<Work, u64>);

impl Turns {
    /// Begins the turns of another entry.
    pub fn clear(&mut self) {
        self.used.clear();
    }

    /// Where the turns of this entry have ended so far.
    pub fn ended(&self) -> TurnEnds {
        let ended = self.used.iter().filter(|it| it.1.fuel >= TURN_FUEL);
        TurnEnds(ended.map(|(work, turn)| (*work, turn.steps)).collect())
    }
}

impl Kernel {
    /// Does a bounded piece of the background work. A step of a migration can activate a version,
    /// so `follow_versions` takes [`State::version_changes`] after each. The rows that it writes
    /// count towards the limits of the further work.
    pub fn work(
        &mut self,
        moment: &Moment<'_>,
        follow_versions: fn(&mut State, &Moment<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let mut ids: Vec<u32> = self.state.migrations.keys().copied().collect();
        ids.retain(|id| !self.state.migrations[id].row.awaits_verdict());
        if self.cluster_version() >= VERSION_TURNS {
            // The first may use the whole turn, so it must not always be the same.
            let first = usize::from(moment.seed[0]).checked_rem(ids.len());
            ids.rotate_left(first.unwrap_or(0));
        }
        for id in ids {
            // What a step writes is in memory until the next checkpoint.
            if self.state.layers.overlay_bytes() <= self.state.limits.overlay_bytes_max / 2
                && self.has_turn(Work::Migrations)
            {
                let fuel_before = self.fuel();
                self.migrator(moment).migrate_some(id)?;
                follow_versions(&mut self.state, moment)?;
                let fuel = self.fuel() - fuel_before;
                self.charge_turn(Work::Migrations, fuel + STEP_FUEL);
            }
        }
        if self.state.layers.overlay_bytes() <= self.state.limits.overlay_bytes_max / 2 {
            let (mut cx, _) = self.lend(moment);
            cx.sweep_indexes()?;
            cx.drop_some()?;
        }
        let (mut cx, parts) = self.lend(moment);
        parts.kept.expire(&mut cx, parts.catalogue)?;
        self.failed_timers(moment).sweep_timers()
    }

    /// Whether another step of this work may begin in this entry.
    #[hostd_planted::site("endless-turn")]
    pub fn has_turn(&self, work: Work) -> bool {
        let used = self.turns.used.get(&work).copied().unwrap_or_default();
        match &self.turns.ends {
            _ if self.cluster_version() < VERSION_TURNS => true,
            Some(ends) => ends.0.get(&work).is_none_or(|steps| used.steps < *steps),
            None => used.fuel < TURN_FUEL,
        }
    }

    fn charge_turn(&mut self, work: Work, fuel: u64) {
        let turn = self.turns.used.entry(work).or_default();
        turn.fuel += fuel;
        turn.steps += 1;
    }

    /// Counts a step of a plugin that has used this fuel, for its turn and for its backoff.
    pub fn count_run(
        &mut self,
        moment: &Moment<'_>,
        work: Work,
        plugin: u32,
        kind: Kind<'_>,
        outcome: &Outcome,
        fuel: u64,
    ) {
        if self.cluster_version() < VERSION_TURNS {
            return;
        }
        self.charge_turn(work, fuel);
        let backoffs = &mut self.state.backoffs;
        let is_changed = match outcome {
            Ok(_) => backoffs.add_success(plugin, kind, moment.now),
            Err(rejection) if rejection.code.is_for_now() => false,
            Err(_) => {
                backoffs.add_failure(plugin, kind, fuel, moment.now);
                true
            }
        };
        if is_changed {
            backoffs.save(&mut self.state.layers, moment.revision);
        }
    }
}
