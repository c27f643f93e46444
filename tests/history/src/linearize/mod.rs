//! Checks linearizability: whether every answer is possible in some order of the operations.
//!
//! See Maurice Herlihy and Jeannette Wing, "Linearizability: a correctness condition for concurrent objects", 1990. If
//! one operation returned before another was invoked, it must come first in the order. Operations of unknown outcome
//! may come at any place after their invocation, or may be left out.
//!
//! The problem is NP-complete, so each search has a limit of steps. A long history is no problem. Searches take long if
//! many changes of one key overlap, or if many different operations of unknown outcome can influence each other.

mod bits;
mod part;
mod search;
mod states;
mod violation;

pub use violation::{Failure, Furthest, Undecided, Violation};

use std::collections::BTreeMap;

use self::part::Part;
use self::search::{Ending, Search};
use crate::model::Model;
use crate::operation::Operation;

/// A limit that is enough for the histories of tests. A search with so many steps takes at most ten seconds for each
/// key.
pub const STEPS_DEFAULT: u64 = 20_000_000;

/// The largest number of consecutive operations of unknown outcome, in the first search, the second, and so on. Long
/// chains are rarely needed and there are many, so the first searches leave them out.
const CHAIN_MAX: [usize; 4] = [1, 2, 4, usize::MAX];

/// Checks that a history is linearizable.
///
/// Each key is searched separately, with at most `steps_max` steps of the model. If any key has a violation, that is
/// returned. So [`Failure::Undecided`] means that no violation was found, but that there may be one.
///
/// # Panics
/// When an operation returns before it was invoked: such a history was not recorded well.
pub fn check<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    steps_max: u64,
) -> Result<(), Failure<M>> {
    let mut by_key: BTreeMap<M::Key, Vec<_>> = BTreeMap::new();
    for operation in history {
        let key = model.key(&operation.input);
        by_key.entry(key).or_default().push(operation);
    }
    let mut first_undecided: Option<Box<Undecided<M>>> = None;
    for (key, operations) in by_key {
        match check_key(model, key, operations, steps_max) {
            Ok(()) => {}
            Err(Failure::Undecided(undecided)) => match &mut first_undecided {
                Some(first) => first.keys += 1,
                None => first_undecided = Some(undecided),
            },
            Err(violation) => return Err(violation),
        }
    }
    match first_undecided {
        Some(undecided) => Err(Failure::Undecided(undecided)),
        None => Ok(()),
    }
}

fn check_key<M: Model>(
    model: &M,
    key: M::Key,
    operations: Vec<&Operation<M::Input, M::Output>>,
    steps_max: u64,
) -> Result<(), Failure<M>> {
    let count = operations.len();
    let part = Part::new(model, operations);
    let mut steps = 0;
    for chain_max in CHAIN_MAX {
        let mut search = Search::new(model, &part, steps_max - steps);
        let ending = search.run(model.initial(&key), chain_max);
        steps = steps_max.min(steps + search.steps);
        match ending {
            Ending::Found => return Ok(()),
            Ending::Cut => {}
            Ending::None => {
                return Err(Failure::Violation(Box::new(Violation {
                    key,
                    operations: count,
                    furthest: Furthest::of(&search),
                })));
            }
            Ending::OutOfSteps => {
                return Err(Failure::Undecided(Box::new(Undecided {
                    key,
                    keys: 1,
                    operations: count,
                    pending: part.pending.len(),
                    configurations: search.configurations(),
                    steps,
                    furthest: Furthest::of(&search),
                })));
            }
        }
    }
    unreachable!("the last search is not cut")
}
