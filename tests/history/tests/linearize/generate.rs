//! Generates random histories that are correct, because they come from a register that runs one operation at a time.

use hostd_history::register::{Action, Input, Output, Value};
use hostd_history::{OperationId, Recorder};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};
use std::collections::BTreeMap;

use crate::notation::Registered;

/// Random choices. A seed always gives the same history.
pub(crate) struct Random(SplitMix64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0.next_u64() % bound
    }

    /// Returns `true` about once in so many calls.
    pub(crate) fn once_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    pub(crate) fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.below(of.len() as u64) as usize]
    }
}

/// The kind of history to generate.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) operations: usize,
    pub(crate) clients: usize,
    pub(crate) keys: u64,
    /// One in so many operations times out.
    pub(crate) gives_up_once_in: u64,
    /// Whether all values are different. Otherwise there are only a few.
    pub(crate) unique_values: bool,
    pub(crate) mix: Mix,
}

/// The commands of the clients.
#[derive(Clone, Copy)]
pub(crate) enum Mix {
    /// Gets and sets.
    Plain,
    /// Gets, sets, increments of one, compare-and-sets and deletes.
    Counting,
    /// All commands.
    All,
}

/// An operation that was sent and has not returned. It may have been executed.
struct Flight {
    id: OperationId,
    input: Input,
    done: Option<Output>,
}

struct World {
    random: Random,
    shape: Shape,
    recorder: Recorder<Input, Output>,
    values: BTreeMap<Vec<u8>, Value>,
    /// Operations that their clients wait for.
    clients: Vec<Option<Flight>>,
    /// Operations that timed out before they were executed. They may still be executed.
    lost: Vec<Flight>,
    sent: usize,
}

/// Generates a history of this kind. At its end, some operations have not returned.
pub(crate) fn generate(seed: u64, shape: Shape) -> Vec<Registered> {
    let mut world = World {
        random: Random::new(seed),
        shape,
        recorder: Recorder::new(),
        values: BTreeMap::new(),
        clients: (0..shape.clients).map(|_| None).collect(),
        lost: Vec::new(),
        sent: 0,
    };
    while world.sent < shape.operations {
        world.turn();
    }
    // Some of the operations that have not returned do so at the end.
    for _ in 0..shape.clients {
        world.turn();
    }
    world.recorder.into_history()
}

impl World {
    /// Simulates one event.
    fn turn(&mut self) {
        if !self.lost.is_empty() && self.random.once_in(20) {
            let which = self.random.below(self.lost.len() as u64) as usize;
            let flight = self.lost.swap_remove(which);
            self.run(&flight.input);
            return;
        }
        let client = self.random.below(self.shape.clients as u64) as usize;
        self.clients[client] = match self.clients[client].take() {
            None if self.sent == self.shape.operations => None,
            None => Some(self.send(client as u64)),
            Some(flight) if self.random.once_in(self.shape.gives_up_once_in * 2) => {
                if flight.done.is_none() {
                    self.lost.push(flight);
                }
                None
            }
            Some(Flight {
                id,
                done: Some(output),
                ..
            }) => {
                self.recorder.complete(id, output);
                None
            }
            Some(mut flight) => {
                flight.done = Some(self.run(&flight.input));
                Some(flight)
            }
        };
    }

    fn run(&mut self, input: &Input) -> Output {
        let value = self.values.entry(input.key.clone()).or_insert(Value(None));
        let (after, output) = input.action.run(value);
        *value = after;
        output
    }

    fn send(&mut self, client: u64) -> Flight {
        self.sent += 1;
        let key = format!("k{}", self.random.below(self.shape.keys)).into_bytes();
        let action = self.action(&key);
        let input = Input { key, action };
        Flight {
            id: self.recorder.invoke(client, input.clone()),
            input,
            done: None,
        }
    }

    fn action(&mut self, key: &[u8]) -> Action {
        let value = self.value();
        let choices = match self.shape.mix {
            Mix::Plain => 2,
            Mix::Counting => 5,
            Mix::All => 7,
        };
        match self.random.below(choices) {
            0 => Action::Get,
            1 => Action::Set(value),
            2 => Action::Increment(1),
            3 => Action::CompareAndSet {
                // Usually the present value, as if the client had read it before.
                expected: match self.values.get(key) {
                    Some(Value(Some(current))) if !self.random.once_in(4) => current.clone(),
                    _ => self.value(),
                },
                new: value,
            },
            4 => Action::Delete,
            5 => Action::SetIfAbsent(value),
            _ => Action::Append(value),
        }
    }

    fn value(&mut self) -> Vec<u8> {
        if self.shape.unique_values {
            format!("v{}", self.sent).into_bytes()
        } else {
            self.random.pick(&["a", "b", "1"]).into()
        }
    }
}
