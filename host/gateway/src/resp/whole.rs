//! Reads of all keys or all members, such as `KEYS *`, whose answers are too much for one call of a plugin. They are put
//! together from the steps of an iteration, which all see the same state.

use std::sync::Arc;

use hostd_protocol::{Call, CallError, Failure, FailureCode, RejectionCode, Reply};
use serde_bytes::ByteBuf;

use crate::share::{Seat, Taken};
use crate::{Caller, Service};

/// Elements of a step. It is halved while their answer is too large.
const COUNT_MAX: u32 = 16_384;

const NO_MEMORY: &str =
    "the node has no memory for this large answer; iterate with SCAN, SSCAN or HSCAN";

/// What a command wants of the items of the iteration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Keys,
    Members,
    Fields,
    Values,
    Pairs,
}

/// Each command, the one that iterates for it, and what it wants.
const COMMANDS: [(&str, &str, Wanted); 5] = [
    ("hgetall", "hscan", Wanted::Pairs),
    ("hkeys", "hscan", Wanted::Fields),
    ("hvals", "hscan", Wanted::Values),
    ("keys", "scan", Wanted::Keys),
    ("smembers", "sscan", Wanted::Members),
];

/// A read that can be done in steps.
pub(crate) struct Whole {
    /// The iteration, with the read's only argument: a pattern or a key.
    iteration: Call,
    wanted: Wanted,
}

impl Whole {
    /// `None` unless this is such a read, it was refused for its size, and its plugin can iterate.
    pub(crate) fn of<S: Service>(
        service: &S,
        call: &Call,
        ended: &Result<Reply, CallError>,
    ) -> Option<Self> {
        ended.as_ref().err().filter(|error| is_too_much(error))?;
        let is_it = |(name, ..): &(&str, _, _)| call.command.eq_ignore_ascii_case(name);
        let (name, iteration, wanted) = COMMANDS.into_iter().find(is_it)?;
        let plugin = |name| service.describe(name, |found| Some(found?.0.to_owned()));
        (call.arguments.len() == 1 && plugin(name)? == plugin(iteration)?).then(|| Self {
            iteration: Call {
                command: iteration.into(),
                ..call.clone()
            },
            wanted,
        })
    }

    /// The answer, as far as the client has memory for it.
    pub(crate) async fn read<S: Service>(
        &self,
        service: &S,
        caller: &Caller,
        seat: &Arc<Seat>,
    ) -> Result<Reply, CallError> {
        let (mut items, mut taken) = (Vec::new(), Taken::new(seat));
        let (mut cursor, mut count) = (b"0".to_vec(), COUNT_MAX);
        let first = self.step(&cursor, count);
        let next = |ended: Result<Reply, CallError>| {
            match ended {
                Err(error) if is_too_much(&error) && count > 1 => count /= 2,
                Err(error) => return Err(error),
                Ok(reply) if !taken.add(reply.size_bytes()) => {
                    return Err(Failure::new(FailureCode::Overloaded, NO_MEMORY).into());
                }
                Ok(reply) => {
                    let (next, mut more) = parts(reply).ok_or_else(crate::answer::unexpected)?;
                    items.append(&mut more);
                    if next == b"0" {
                        return Ok(None);
                    }
                    cursor = next;
                }
            }
            Ok(Some(self.step(&cursor, count)))
        };
        service.read_in_steps(caller, first, next).await?;
        let mut items = items.into_iter();
        Ok(match self.wanted {
            Wanted::Keys | Wanted::Members => Reply::Array(items.collect()),
            Wanted::Fields => Reply::Array(items.step_by(2).collect()),
            Wanted::Values => Reply::Array(items.skip(1).step_by(2).collect()),
            Wanted::Pairs => {
                Reply::Map(std::iter::from_fn(|| Some((items.next()?, items.next()?))).collect())
            }
        })
    }

    fn step(&self, cursor: &[u8], count: u32) -> Call {
        let (own, count) = (&self.iteration.arguments[0][..], count.to_string());
        let words: &[&[u8]] = match self.wanted {
            Wanted::Keys => &[cursor, b"MATCH", own, b"COUNT", count.as_bytes()],
            _ => &[own, cursor, b"COUNT", count.as_bytes()],
        };
        Call {
            arguments: words.iter().copied().map(ByteBuf::from).collect(),
            ..self.iteration.clone()
        }
    }
}

fn is_too_much(error: &CallError) -> bool {
    use RejectionCode::{FuelExhausted, MemoryExceeded, TooLarge};
    matches!(error, CallError::Rejected(rejection)
        if matches!(rejection.code, FuelExhausted | MemoryExceeded | TooLarge))
}

/// The next cursor and the items in the reply of a step.
fn parts(reply: Reply) -> Option<(Vec<u8>, Vec<Reply>)> {
    let Reply::Array(both) = reply else {
        return None;
    };
    match <[Reply; 2]>::try_from(both).ok()? {
        [Reply::Bytes(cursor), Reply::Array(items)] => Some((cursor, items)),
        _ => None,
    }
}
