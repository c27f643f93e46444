//! Places operations of unknown outcome only where they are needed.
//!
//! Such an operation may be left out, or may take effect as late as possible. So the search considers only orders in
//! which each of them, `p` in state `s`, is directly followed by an operation `x` that needs it there:
//!
//! - `p` changes `s`. Without `p`, `x` would not give the same answer and leave the same state. Otherwise the order
//!   without `p` is possible too, and it is shorter.
//! - If `x` is completed, then `x` before `p` does not give the same answer and the same state. Otherwise they can be
//!   swapped, because real time never forbids that `p` comes later or `x` earlier: only completed operations must come
//!   before others.
//! - If `x` has an unknown outcome too, and both orders give the same result, only one of them is considered.
//! - Of several equal requests, the one that was sent first is used first, because it is possible wherever a later one
//!   is.
//!
//! Any possible order can be changed into such an order by leaving out and swapping operations. This ends, because
//! leaving out makes the order shorter, each swap with a completed operation moves that one forward, and each other
//! swap brings two operations into the fixed order. The result is a chain of operations of unknown outcome, a completed
//! one, another chain, and so on.

use super::{Candidate, Search};
use crate::linearize::states::StateId;
use crate::model::{Effect, Model};
use crate::operation::Stamp;

/// Consecutive operations of unknown outcome, each needed by the next.
#[derive(Clone)]
pub(super) struct Chain {
    taken: Vec<usize>,
    /// The state before the last operation of the chain.
    before: StateId,
    state: StateId,
}

impl Chain {
    pub(super) fn empty(state: StateId) -> Self {
        Chain {
            taken: Vec::new(),
            before: state,
            state,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.taken.len()
    }

    pub(super) fn taken(&self) -> impl Iterator<Item = usize> {
        self.taken.iter().copied()
    }
}

impl<M: Model> Search<'_, M> {
    /// The state after a chain and a completed operation. `None` if that is not possible, or if the operation does not
    /// need the chain.
    pub(super) fn after_chain(&mut self, chain: &Chain, next: Candidate) -> Option<StateId> {
        let part = self.part;
        let Some(&last) = chain.taken.last() else {
            return next.after;
        };
        let completed = &part.completed[next.index];
        if completed.effect == Effect::Overwrites {
            return None;
        }
        let (input, output) = (&completed.operation.input, Some(completed.output));
        let after = self.step(chain.state, input, output)?;
        let without = if chain.len() == 1 {
            next.after
        } else {
            self.step(chain.before, input, output)
        };
        let Some(without) = without else {
            return Some(after);
        };
        let is_needed = without != after && self.after_pending(without, last) != Some(after);
        is_needed.then_some(after)
    }

    /// All chains that are one operation longer. Only operations that were invoked before the barrier may come now. The
    /// result is incomplete if the search has reached its limit.
    pub(super) fn lengthen(&mut self, chains: &[Chain], barrier: Stamp) -> Vec<Chain> {
        let part = self.part;
        let mut longer = Vec::new();
        for chain in chains {
            for (next, pending) in part.pending.iter().enumerate() {
                if pending.operation.invoked > barrier || self.is_out_of_steps() {
                    break;
                }
                let is_taken = |index| self.pending.contains(index) || chain.taken.contains(&index);
                let is_turn = !is_taken(next) && pending.twin.is_none_or(is_taken);
                if is_turn && let Some(state) = self.after_link(chain, next) {
                    let mut taken = chain.taken.clone();
                    taken.push(next);
                    longer.push(Chain {
                        taken,
                        before: chain.state,
                        state,
                    });
                }
            }
        }
        longer
    }

    /// The state after a chain and one more operation of unknown outcome. `None` if that is not possible, changes
    /// nothing, or does not need the chain.
    fn after_link(&mut self, chain: &Chain, next: usize) -> Option<StateId> {
        let part = self.part;
        let last = chain.taken.last().copied();
        if last.is_some() && part.pending[next].effect == Effect::Overwrites {
            return None;
        }
        let after = self.after_pending(chain.state, next)?;
        if after == chain.state {
            return None;
        }
        let Some(last) = last else { return Some(after) };
        let Some(without) = self.after_pending(chain.before, next) else {
            return Some(after);
        };
        let is_other_order_used = part.pending[next].class < part.pending[last].class
            && self.after_pending(without, last) == Some(after);
        (without != after && !is_other_order_used).then_some(after)
    }

    fn after_pending(&mut self, state: StateId, index: usize) -> Option<StateId> {
        let part = self.part;
        self.step(state, &part.pending[index].operation.input, None)
    }
}
