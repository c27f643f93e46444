//! Every node applies an entry by the same rules, and the version of the rules never falls.

use std::collections::BTreeMap;

use super::Invariant;
use crate::trace::Observation;

/// The entries for which a version of the rules was in force.
#[derive(Debug)]
struct Seen {
    first: u64,
    last: u64,
}

#[derive(Debug, Default)]
pub(super) struct ClusterVersion {
    /// By version.
    seen: BTreeMap<u64, Seen>,
}

impl Invariant for ClusterVersion {
    fn name(&self) -> &'static str {
        "rules"
    }

    fn observe(&mut self, observation: &Observation) -> Result<(), String> {
        if observation.what != "applied" {
            return Ok(());
        }
        let (index, cluster_version) = (observation.number("index"), observation.number("rules"));
        let seen = self.seen.entry(cluster_version).or_insert(Seen {
            first: index,
            last: index,
        });
        seen.first = seen.first.min(index);
        seen.last = seen.last.max(index);
        let older = self.seen.range(..cluster_version).next_back();
        let newer = self.seen.range(cluster_version + 1..).next();
        let apart = older.is_none_or(|(_, older)| older.last < index)
            && newer.is_none_or(|(_, newer)| index < newer.first);
        if apart {
            Ok(())
        } else {
            Err(format!(
                "node {} has cluster version {cluster_version} in force after entry {index}, but another node differs: \
                 {:?}",
                observation.node, self.seen
            ))
        }
    }
}
