//! Does and bounds the background work of one log entry, and counts the failures from which the machine backs off.

use std::collections::BTreeMap;

use hostd_protocol::cluster_version::VERSION_TURNS;
use hostd_protocol::{Outcome, Rejection, RejectionCode, Reply};

use super::Machine;
use crate::Fault;
use crate::state::backoffs::{Kind, TURN_FUEL};
use crate::time::Moment;

/// What a migration's step takes of its turn beside the plugin's fuel: hostd copies rows and fills indexes without any.
/// Fixed by the cluster version.
const STEP_FUEL: u64 = TURN_FUEL / 10;

/// Background work that shares the fuel of a turn. Work that comes first in each entry cannot starve another sort.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Work {
    /// With jobs and schedules.
    Timers,
    /// With the filling of indexes.
    Migrations,
    /// Of the plugin with this id.
    Handlers(u32),
}

/// What background work has used in the entry that is being applied.
pub(crate) type Turns = BTreeMap<Work, Turn>;

#[derive(Clone, Copy, Default)]
pub(crate) struct Turn {
    fuel: u64,
    steps: u64,
}

/// After how many steps the turns of an entry have run out of fuel.
#[derive(Clone, Default, PartialEq)]
pub struct TurnEnds(BTreeMap<Work, u64>);

impl TurnEnds {
    pub(crate) fn of(turns: &Turns) -> Self {
        let ended = turns.iter().filter(|it| it.1.fuel >= TURN_FUEL);
        Self(ended.map(|(work, turn)| (*work, turn.steps)).collect())
    }
}

/// The refusal of a response whose entry has no fuel left for its handler. The next entry can take it.
pub fn turn_is_over() -> Rejection {
    let message = "the plugin's handlers have used the fuel of this log entry";
    Rejection::new(RejectionCode::Busy, message)
}

impl Machine {
    /// Does a bounded piece of the background work.
    pub(crate) fn work(&mut self, moment: &Moment<'_>) -> Result<Outcome, Fault> {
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
                let fuel_before = self.state.system.running.fuel;
                self.migrator(moment).migrate_some(id)?;
                let fuel = self.state.system.running.fuel - fuel_before;
                self.charge_turn(Work::Migrations, fuel + STEP_FUEL);
            }
        }
        if self.state.layers.overlay_bytes() <= self.state.limits.overlay_bytes_max / 2 {
            let (_, mut cx, _) = self.split(moment);
            cx.sweep_indexes()?;
            cx.drop_some()?;
        }
        self.bulk(moment).expire_kept()?;
        self.failed_timers(moment).sweep_timers()?;
        Ok(Ok(Reply::Ok))
    }

    /// Whether another step of this work may begin in this entry.
    #[hostd_planted::site("endless-turn")]
    pub(crate) fn has_turn(&self, work: Work) -> bool {
        let used = self.turns.get(&work).copied().unwrap_or_default();
        match &self.turn_ends {
            _ if self.cluster_version() < VERSION_TURNS => true,
            Some(ends) => ends.0.get(&work).is_none_or(|steps| used.steps < *steps),
            None => used.fuel < TURN_FUEL,
        }
    }

    pub(crate) fn charge_turn(&mut self, work: Work, fuel: u64) {
        let turn = self.turns.entry(work).or_default();
        turn.fuel += fuel;
        turn.steps += 1;
    }

    /// Counts a step of a plugin that has used this fuel, for its turn and for its backoff.
    pub(crate) fn count_run(
        &mut self,
        moment: &Moment<'_>,
        (work, plugin, kind): (Work, u32, Kind<'_>),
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
