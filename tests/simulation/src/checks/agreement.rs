//! State machine safety (Raft, figure 3): every node applies the same entry at an index, in order and without gaps.

use std::collections::BTreeMap;

use super::Invariant;
use crate::trace::Observation;

#[derive(Debug, Default)]
pub(super) struct Agreement {
    /// By index: term and a hash of the entry.
    applied: BTreeMap<u64, (u64, u64)>,
    /// By node: the last index that its present process has applied.
    last: BTreeMap<u64, u64>,
}

impl Invariant for Agreement {
    fn name(&self) -> &'static str {
        "agreement"
    }

    fn started(&mut self, node: u64) {
        self.last.remove(&node);
    }

    fn discarded(&mut self, node: u64) {
        self.last.remove(&node);
    }

    fn rewritten(&mut self, from: u64) {
        self.applied.split_off(&from);
    }

    fn observe(&mut self, observation: &Observation) -> Result<(), String> {
        let (node, index) = (observation.node, observation.number("index"));
        match observation.what.as_str() {
            "installed" => {
                let before = self.last.insert(node, index);
                if before.is_some_and(|before| before > index) {
                    return Err(format!(
                        "node {node} installed a snapshot up to {index} over a newer state"
                    ));
                }
            }
            "applying" => {
                let entry = (observation.number("term"), observation.number("content"));
                let known = *self.applied.entry(index).or_insert(entry);
                if known != entry {
                    return Err(format!(
                        "node {node} applies another entry {index} (term {}) than others (term {})",
                        entry.0, known.0
                    ));
                }
                let before = self.last.insert(node, index);
                if let Some(before) = before.filter(|before| before + 1 != index) {
                    return Err(format!("node {node} applies {index} after {before}"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
