//! An entry is applied, and so a write is acknowledged, only after a majority has it on disk.
//!
//! This check does not know the number of voters. A simulated cluster never has fewer than three once it has formed, so at
//! least two nodes must have each entry.

use std::collections::{BTreeMap, BTreeSet};

use super::Invariant;
use crate::trace::Observation;

#[derive(Debug, Default)]
pub(super) struct Durability {
    logs: BTreeMap<u64, Log>,
    /// Logs of lost disks. Their entries count as durable, because they were durable when they were acknowledged. When
    /// the node's return is committed, the other nodes have all of them.
    lost: Vec<Log>,
    /// Nodes that know that they are voters.
    voters: BTreeSet<u64>,
    formed: bool,
    /// The entries whose terms an operator has changed on the disks.
    rewritten: BTreeSet<u64>,
}

/// The log of a node on its disk.
#[derive(Debug, Default)]
struct Log {
    /// The terms of the entries that were written to the log, by index.
    appended: BTreeMap<u64, u64>,
    /// The entries that are durable.
    durable: BTreeMap<u64, u64>,
    /// Entries that an earlier process wrote, but had not reported as durable when it died. They may be on disk.
    found: BTreeMap<u64, u64>,
    /// A durable snapshot has all entries up to this index.
    snapshot: u64,
}

/// The number of copies that an entry must have. There are at least three voters.
const COPIES: usize = 2;

impl Invariant for Durability {
    fn name(&self) -> &'static str {
        "durability"
    }

    fn started(&mut self, node: u64) {
        let log = self.logs.entry(node).or_default();
        log.found.append(&mut log.appended);
        log.appended = log.durable.clone();
    }

    fn formed(&mut self) {
        self.formed = true;
    }

    fn rewritten(&mut self, from: u64) {
        let logs = self.logs.values();
        let known = logs.flat_map(|log| log.appended.keys().chain(log.found.keys()));
        self.rewritten.extend(known.filter(|index| **index >= from));
    }

    fn discarded(&mut self, node: u64) {
        self.logs.remove(&node);
    }

    fn reseeded(&mut self, node: u64) {
        self.lost.extend(self.logs.remove(&node));
    }

    fn observe(&mut self, observation: &Observation) -> Result<(), String> {
        if observation.what == "votes" {
            self.voters.insert(observation.node);
        }
        let (index, term) = (observation.number("index"), observation.number("term"));
        let log = self.logs.entry(observation.node).or_default();
        match observation.what.as_str() {
            "appended" => {
                log.appended.insert(index, term);
            }
            "durable" => {
                if let Some(term) = log.appended.get(&index) {
                    log.durable.insert(index, *term);
                }
            }
            "truncated" => {
                log.found.split_off(&index);
                log.durable.split_off(&index);
            }
            "installed" => log.snapshot = log.snapshot.max(index),
            // Nodes that joined one by one may still be learners.
            "applying" if self.formed && self.voters.len() > COPIES => {
                let has = |log: &Log| {
                    log.snapshot >= index
                        || log.durable.get(&index) == Some(&term)
                        || log.found.get(&index) == Some(&term)
                };
                let copies = self
                    .logs
                    .values()
                    .chain(&self.lost)
                    .filter(|log| has(log))
                    .count();
                if copies < COPIES && !self.rewritten.contains(&index) {
                    return Err(format!(
                        "node {} applies entry {index}, which only {copies} nodes have on disk",
                        observation.node
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
