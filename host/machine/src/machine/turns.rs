//! Bounds the background work of one log entry, and counts the failures from which the machine backs off.

use std::collections::BTreeMap;

use hostd_protocol::cluster_version::VERSION_TURNS;
use hostd_protocol::{Outcome, Rejection, RejectionCode};

use super::Machine;
use crate::state::backoffs::{Kind, TURN_FUEL};
use crate::time::Moment;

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
pub(super) type Turns = BTreeMap<Work, Turn>;

#[derive(Clone, Copy, Default)]
pub(super) struct Turn {
    fuel: u64,
    steps: u64,
}

/// After how many steps the turns of an entry have run out of fuel.
#[derive(Clone, Default, PartialEq)]
pub struct TurnEnds(BTreeMap<Work, u64>);

impl TurnEnds {
    pub(super) fn of(turns: &Turns) -> Self {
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

    /// Lets all steps of a plugin run again, because it may have been fixed.
    pub(crate) fn end_backoffs(&mut self, moment: &Moment<'_>, plugin: u32) {
        if self.state.backoffs.forget(plugin) {
            let state = &mut self.state;
            state.backoffs.save(&mut state.layers, moment.revision);
        }
    }
}
