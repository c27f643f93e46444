//! One copy of the state is enough: under one leader, a broken snapshot resumes, and the log follows an installed one.
//! The exception is a leader that has reported that the log exceeds its limit.

use std::collections::BTreeMap;

use super::Invariant;
use crate::trace::Observation;

#[derive(Debug, Default)]
pub(super) struct Copies {
    /// By node: the snapshot after which it has got no entry yet.
    transfers: BTreeMap<u64, Transfer>,
    /// By leader and member: the index before which the log is not kept for the member.
    given_up: BTreeMap<(u64, u64), u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Transfer {
    term: u64,
    index: u64,
    bytes: u64,
}

impl Invariant for Copies {
    fn name(&self) -> &'static str {
        "one copy"
    }

    fn started(&mut self, node: u64) {
        self.transfers.remove(&node);
    }

    fn observe(&mut self, observation: &Observation) -> Result<(), String> {
        let node = observation.node;
        let number = |name| observation.number(name);
        match observation.what.as_str() {
            "appended" => {
                self.transfers.remove(&node);
            }
            "given up" => {
                let before = self.given_up.entry((node, number("member"))).or_default();
                *before = number("index").max(*before);
            }
            "copied" => {
                if let Some(transfer) = self.transfers.get_mut(&node) {
                    transfer.bytes = number("bytes");
                }
            }
            "copying" => {
                let new = Transfer {
                    term: number("term"),
                    index: number("index"),
                    bytes: number("bytes"),
                };
                let given_up = self.given_up.get(&(number("leader"), node));
                if let Some(old) = self.transfers.insert(node, new)
                    && old.term == new.term
                    && old != new
                    && given_up.is_none_or(|before| *before <= old.index + 1)
                {
                    return Err(format!(
                        "node {node} had {old:?}, and begins again with {new:?}"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
