//! The rounds of erasure. Each drops the replies that were kept before the round before it, and can make a [`Cut`], up to
//! which the nodes and the archive erase their files. So all erased data are at least one round old.
//!
//! Except for `commands` and `reads`, it must not know: where copies are, and who decides that a round is due.

mod commands;
pub(crate) mod reads;

use std::sync::Arc;

use hostd_protocol::TimeNs;
use hostd_store::{Layers, Revision, Table};
use serde::{Deserialize, Serialize};

use crate::Fault;

const ROW: &[u8] = b"erasure";

/// An archive lags by at most 32 cuts, or by one for each day of its retention period.
const CUTS_MAX: usize = 1024;

/// A place in the log at which a round was applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// Log index of the round's entry.
    pub index: u64,
    /// The cluster's time there.
    pub time: TimeNs,
}

/// What has to go, and what is erased once it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// The entries up to this one go, with their changes and their output.
    pub entries: Mark,
    /// The states before this entry go.
    pub states: Mark,
    /// Then nothing is left that was deleted before this time. It is `TimeNs::MAX` until another command follows a round that
    /// has left nothing at all.
    pub clean: TimeNs,
}

/// The last round, and the newest cuts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rounds {
    last: Option<Mark>,
    /// The steady clock at the last round.
    steady: TimeNs,
    /// Whether other commands ran between the last round and the one before, and since the last round.
    was_written: bool,
    is_written: bool,
    /// The oldest first.
    cuts: Vec<Cut>,
}

impl Rounds {
    pub(crate) fn load(layers: &Layers) -> Result<Self, Fault> {
        let rounds = layers.value(&Table::System.key(&[ROW]))?;
        Ok(rounds.unwrap_or_default())
    }

    fn save(&self, layers: &mut Layers, revision: Revision) {
        layers.set_value(Table::System.key(&[ROW]), self, revision);
    }

    /// Notes a command that is no round. Even a rejected one leaves its arguments in the log.
    #[inline]
    pub(crate) fn note_write(
        self: &mut Arc<Self>,
        layers: &mut Layers,
        revision: Revision,
        now: TimeNs,
    ) {
        if self.last.is_some() && !self.is_written {
            let rounds = Arc::make_mut(self);
            rounds.is_written = true;
            if let Some(cut) = rounds.cuts.last_mut() {
                cut.clean = cut.clean.min(now);
            }
            rounds.save(layers, revision);
        }
    }

    /// The cut that a round would make here. `None` if it would erase nothing new.
    fn next_cut(&self, states: Mark, held_since: TimeNs) -> Option<Cut> {
        let entries = self.last?;
        let known = self.cuts.last().map_or(0, |cut| cut.clean);
        let clean = if self.is_written || held_since < TimeNs::MAX {
            entries.time.min(held_since).max(known)
        } else {
            TimeNs::MAX
        };
        (self.was_written || clean > known).then_some(Cut {
            entries,
            states,
            clean,
        })
    }

    fn add(&mut self, mark: Mark, steady: TimeNs, held_since: TimeNs) {
        self.cuts.extend(self.next_cut(mark, held_since));
        self.cuts.drain(..self.cuts.len().saturating_sub(CUTS_MAX));
        self.was_written = std::mem::take(&mut self.is_written) || self.last.is_none();
        (self.last, self.steady) = (Some(mark), steady);
    }

    /// The last round; `None` if erasure was never on.
    pub fn last(&self) -> Option<Mark> {
        self.last
    }

    /// Whether another round would lead to any erasure.
    pub fn has_work(&self, held_since: TimeNs) -> bool {
        let next = self.next_cut(Mark::default(), held_since);
        self.last.is_none() || self.is_written || next.is_some()
    }

    /// The newest cuts, the oldest first.
    pub fn cuts(&self) -> &[Cut] {
        &self.cuts
    }

    /// The newest cut that the state after the entry at `index` has.
    pub fn cut_at(&self, index: u64) -> Option<Cut> {
        let mut cuts = self.cuts.iter();
        cuts.rfind(|cut| cut.states.index <= index).copied()
    }

    /// A time that is not after that of the entry at `index`.
    fn time_before(&self, index: u64) -> TimeNs {
        let marks = self.cuts.iter().flat_map(|cut| [cut.entries, cut.states]);
        let mark = marks.chain(self.last).rfind(|mark| mark.index < index);
        mark.map_or(0, |mark| mark.time)
    }
}

#[cfg(test)]
mod tests {
    use hostd_store::Store;

    use super::*;

    const NONE: TimeNs = TimeNs::MAX;

    /// Makes a round whose index is also its time, and returns the newest cut's `clean`.
    fn round(rounds: &mut Arc<Rounds>, time: TimeNs, held_since: TimeNs) -> Option<TimeNs> {
        assert!(rounds.has_work(held_since));
        Arc::make_mut(rounds).add(Mark { index: time, time }, time, held_since);
        rounds.cuts.last().map(|cut| cut.clean)
    }

    fn write(rounds: &mut Arc<Rounds>, time: TimeNs) {
        let mut layers = Layers::new(Store::in_memory().base());
        rounds.note_write(&mut layers, Revision::start_of(time), time);
    }

    #[test]
    fn a_write_costs_two_rounds_and_one_cut() {
        let rounds = &mut Arc::default();
        assert_eq!(round(rounds, 10, NONE), None);
        assert_eq!(round(rounds, 20, NONE), Some(NONE));
        assert!(!rounds.has_work(NONE));
        write(rounds, 95);
        assert_eq!(round(rounds, 100, NONE), Some(95));
        assert_eq!(round(rounds, 110, NONE), Some(NONE));
        assert_eq!((rounds.cuts.len(), rounds.has_work(NONE)), (2, false));
    }

    #[test]
    fn a_hold_stops_the_moment_but_not_the_erasure_of_other_data() {
        let rounds = &mut Arc::default();
        round(rounds, 10, NONE);
        write(rounds, 15);
        assert_eq!(round(rounds, 20, NONE), Some(10));
        assert_eq!(round(rounds, 30, 15), Some(15));
        assert!(!rounds.has_work(15));
        write(rounds, 35);
        round(rounds, 40, 15);
        assert_eq!(round(rounds, 50, 15), Some(15));
        assert_eq!(rounds.cut_at(50).map(|cut| cut.entries.index), Some(40));
        assert_eq!(round(rounds, 60, NONE), Some(NONE));
    }
}
