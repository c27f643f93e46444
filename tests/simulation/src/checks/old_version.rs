//! Under a cluster version that is not served, today's hostd logs no command but the change of the version.

use hostd_protocol::cluster_version::VERSION_OLDEST_SERVED;
use hostd_protocol::{Command, Entry, codec};

use super::Invariant;
use crate::trace::Observation;

#[derive(Debug)]
pub(super) struct OldVersion {
    /// The last term that a node of the old release has led.
    old_term: u64,
    /// The term of the entry that is being applied.
    term: u64,
    /// The last index after which an old version was in force.
    old_until: u64,
    /// The first entry of a later term that begins with another command.
    first_served: Option<u64>,
}

impl OldVersion {
    pub(super) fn after(old_term: u64) -> Self {
        Self {
            old_term,
            term: 0,
            old_until: 0,
            first_served: None,
        }
    }
}

impl Invariant for OldVersion {
    fn name(&self) -> &'static str {
        "old version"
    }

    fn observe(&mut self, observation: &Observation) -> Result<(), String> {
        let index = observation.number("index");
        match observation.what.as_str() {
            "applying" => self.term = observation.number("term"),
            "payload" if self.term > self.old_term => {
                if let Ok(Entry::Batch(batch)) = codec::decode(&observation.bytes)
                    && !matches!(batch.commands[0], Command::Engine { .. })
                {
                    self.first_served = Some(self.first_served.map_or(index, |it| it.min(index)));
                }
            }
            "applied" if observation.number("rules") < VERSION_OLDEST_SERVED.into() => {
                self.old_until = self.old_until.max(index);
            }
            _ => {}
        }
        match self.first_served {
            Some(first) if first <= self.old_until + 1 => Err(format!(
                "an upgraded leader has logged entry {first} under the old cluster version"
            )),
            _ => Ok(()),
        }
    }
}
