//! What a client's write has cost, for the trace of its request. It must not know where traces are kept.

use std::net::IpAddr;
use std::time::Duration;

use hostd_protocol::Revision;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The client of a proposal.
#[derive(Debug)]
pub struct Writer {
    /// All visitors have one identity, so this address takes its place for their share of the log.
    pub(crate) visitor: Option<IpAddr>,
    pub(crate) cost: Mutex<Cost>,
}

/// The cost of a proposal. Times are those of all its attempts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Cost {
    /// The revision of its first command, if it was applied.
    pub first: Revision,
    /// The fuel of each command that was logged; empty if it was not applied.
    pub fuel: Vec<u64>,
    /// Waiting at the leader for an entry, and for the machine to apply other commands.
    pub queue: Duration,
    /// Its share of the time in which the leader applied its entry, by fuel.
    pub plugin: Duration,
}

impl Writer {
    /// `visitor` is the address of a client that has not logged in.
    pub fn new(visitor: Option<IpAddr>) -> Self {
        let cost = Mutex::default();
        Self { visitor, cost }
    }

    /// The same client, without a cost so far.
    pub fn again(&self) -> Self {
        Self::new(self.visitor)
    }

    /// The cost of what was proposed for it.
    pub fn into_cost(self) -> Cost {
        self.cost.into_inner()
    }

    /// Notes an attempt.
    pub(crate) fn add(&self, last: Cost) {
        let mut cost = self.cost.lock();
        *cost = Cost {
            queue: cost.queue + last.queue,
            plugin: cost.plugin + last.plugin,
            ..last
        };
    }
}
