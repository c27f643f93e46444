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

/// The fuel that background work has used in the entry that is being applied.
pub(super) type Turns = BTreeMap<Work, u64>;

/// The refusal of a response whose entry has no fuel left for its handler. The next entry can take it.
pub fn turn_is_over() -> Rejection {
    let message = "the plugin's handlers have used the fuel of this log entry";
    Rejection::new(RejectionCode::Busy, message)
}

impl Machine {
    /// Whether another step of this work may begin in this entry.
    #[hostd_planted::site("endless-turn")]
    pub(crate) fn has_turn(&self, work: Work) -> bool {
        self.cluster_version() < VERSION_TURNS
            || self.turns.get(&work).is_none_or(|used| *used < TURN_FUEL)
    }

    pub(crate) fn charge_turn(&mut self, work: Work, fuel: u64) {
        *self.turns.entry(work).or_default() += fuel;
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
