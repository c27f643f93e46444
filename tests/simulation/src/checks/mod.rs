//! Checks of hostd's guarantees, one file for each.
//!
//! These are invariants: they read the events of nodes during the run, and fail at the first violation. The answers
//! that clients got are checked at the end, in `workloads`.

mod agreement;
mod checkpoints;
mod clock;
mod cluster_version;
mod copies;
mod divergence;
mod durability;
mod elections;
mod log_matching;
mod members;
mod old_version;
mod purges;

use std::collections::{BTreeMap, BTreeSet};

use crate::clock::WorldTime;
use crate::trace::Observation;
use crate::world::Violation;

/// A check of the events of nodes.
trait Invariant {
    /// Its name in reports.
    fn name(&self) -> &'static str;

    /// Called when a process of a node starts. The memory of the previous one is lost, but the disk is still there.
    fn started(&mut self, _node: u64) {}

    /// Called when a node is removed permanently, with its disk.
    fn discarded(&mut self, _node: u64) {}

    /// Called when a node returns under its number with an empty disk.
    fn reseeded(&mut self, node: u64) {
        self.discarded(node);
    }

    /// Called when all nodes of the first cluster are members.
    fn formed(&mut self) {}

    /// Called when an operator has rewritten the entries from this index on, which gives them other terms.
    fn rewritten(&mut self, _from: u64) {}

    /// Called when a node will write a wrong row at its next checkpoint.
    fn computed_wrongly(&mut self, _node: u64) {}

    /// Returns a node whose digest shows that its state is wrong.
    fn unsettled(&self) -> Option<u64> {
        None
    }

    /// Whether a node has reported that its state is wrong.
    fn is_quarantined(&self, _node: u64) -> bool {
        false
    }

    /// Checks an event of a node.
    fn observe(&mut self, observation: &Observation) -> Result<(), String>;
}

/// All invariants.
pub(crate) struct Invariants {
    all: Vec<Box<dyn Invariant>>,
    /// The last known leader and its term.
    pub(crate) leader: Option<(u64, u64)>,
    /// By node: the last index applied, and the last checkpoint.
    pub(crate) progress: BTreeMap<u64, (u64, u64)>,
    /// By node: the range of entries that its log may contain.
    logs: BTreeMap<u64, Extent>,
    /// Nodes that know that they are voters with their present data directory.
    voting: BTreeSet<u64>,
    /// By checkpoint and node: the beginning of the node's last digest.
    digests: BTreeMap<(u64, u64), u64>,
}

/// The number of digests that are kept.
const DIGESTS: usize = 1_000;

/// The entries that a node's log may contain.
#[derive(Clone, Copy, Debug, Default)]
struct Extent {
    /// The log is purged up to this index.
    purged: u64,
    /// The newest entry that was ever on the node's disk or in a snapshot that it got.
    last: u64,
}

impl std::fmt::Debug for Invariants {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Invariants").finish_non_exhaustive()
    }
}

impl Invariants {
    /// All invariants, for a world with this time.
    pub(crate) fn new(time: WorldTime) -> Self {
        Self {
            all: vec![
                Box::new(elections::Elections::default()),
                Box::new(log_matching::LogMatching::default()),
                Box::new(agreement::Agreement::default()),
                Box::new(durability::Durability::default()),
                Box::new(clock::Clock::new(time)),
                Box::new(checkpoints::Checkpoints::default()),
                Box::new(purges::Purges::default()),
                Box::new(divergence::Divergence::default()),
                Box::new(copies::Copies::default()),
                Box::new(members::Members::default()),
                Box::new(cluster_version::ClusterVersion::default()),
            ],
            leader: None,
            progress: BTreeMap::new(),
            logs: BTreeMap::new(),
            voting: BTreeSet::new(),
            digests: BTreeMap::new(),
        }
    }

    /// A process of a node starts.
    pub(crate) fn started(&mut self, node: u64) {
        for invariant in &mut self.all {
            invariant.started(node);
        }
    }

    /// Called when a node is removed permanently.
    pub(crate) fn discarded(&mut self, node: u64) {
        self.progress.remove(&node);
        self.logs.remove(&node);
        self.voting.remove(&node);
        for invariant in &mut self.all {
            invariant.discarded(node);
        }
    }

    /// Called when a node begins again under its number.
    pub(crate) fn reseeded(&mut self, node: u64) {
        self.progress.remove(&node);
        self.logs.remove(&node);
        self.voting.remove(&node);
        for invariant in &mut self.all {
            invariant.reseeded(node);
        }
    }

    /// An operator has rewritten the entries from this index on.
    pub(crate) fn rewritten(&mut self, from: u64) {
        for invariant in &mut self.all {
            invariant.rewritten(from);
        }
    }

    /// All nodes of a release before the oldest served cluster version have ended, and only newer ones start.
    pub(crate) fn left_old_release(&mut self) {
        let term = self.leader.map_or(0, |(_, term)| term);
        self.all
            .push(Box::new(old_version::OldVersion::after(term)));
    }

    /// Ends a check whose guarantee a script breaks on purpose.
    pub(crate) fn end(&mut self, name: &str) {
        self.all.retain(|invariant| invariant.name() != name);
    }

    /// Ends all checks, because a script starts a second cluster.
    pub(crate) fn end_all(&mut self) {
        self.all.clear();
    }

    /// A node writes a wrong row at its next checkpoint.
    pub(crate) fn computed_wrongly(&mut self, node: u64) {
        for invariant in &mut self.all {
            invariant.computed_wrongly(node);
        }
    }

    /// A node whose digest shows that its state is wrong.
    pub(crate) fn unsettled(&self) -> Option<u64> {
        self.all.iter().find_map(|invariant| invariant.unsettled())
    }

    /// A node that is not quarantined, although a majority of the voters has written its last checkpoint with another
    /// digest.
    pub(crate) fn outvoted(&self, voters: usize) -> Option<u64> {
        let node = self.unsettled().filter(|id| !self.is_quarantined(*id))?;
        let index = self.progress.get(&node)?.1;
        let own = self.digest(node, index)?;
        let digests = self.voting.iter().filter_map(|id| self.digest(*id, index));
        (digests.filter(|digest| *digest != own).count() > voters / 2).then_some(node)
    }

    /// Whether a node has reported that its state is wrong.
    pub(crate) fn is_quarantined(&self, node: u64) -> bool {
        self.all
            .iter()
            .any(|invariant| invariant.is_quarantined(node))
    }

    /// Whether a node knows that it is a voter with its present data directory.
    pub(crate) fn votes(&self, node: u64) -> bool {
        self.voting.contains(&node)
    }

    /// All nodes of the first cluster are members.
    pub(crate) fn formed(&mut self) {
        for invariant in &mut self.all {
            invariant.formed();
        }
    }

    /// The index up to which a node has purged its log.
    pub(crate) fn purged(&self, node: u64) -> u64 {
        self.logs.get(&node).map_or(0, |log| log.purged)
    }

    /// The last index that a node's log may contain.
    pub(crate) fn last_log(&self, node: u64) -> u64 {
        self.logs.get(&node).map_or(0, |log| log.last)
    }

    /// The beginning of a node's digest at a checkpoint.
    pub(crate) fn digest(&self, node: u64, checkpoint: u64) -> Option<u64> {
        self.digests.get(&(checkpoint, node)).copied()
    }

    /// Checks an event of a node.
    pub(crate) fn observe(&mut self, observation: &Observation) -> Result<(), Violation> {
        if observation.what == "leads" {
            self.leader = Some((observation.node, observation.number("term")));
        }
        if observation.what == "votes" {
            self.voting.insert(observation.node);
        }
        let index = observation.number("index");
        let progress = self.progress.entry(observation.node).or_default();
        match observation.what.as_str() {
            "applied" => progress.0 = index,
            "checkpoint" => progress.1 = index,
            "installed" => *progress = (index, index),
            _ => {}
        }
        if let "checkpoint" | "installed" = observation.what.as_str() {
            let digest = observation.number("digest");
            self.digests.insert((index, observation.node), digest);
            while self.digests.len() > DIGESTS {
                self.digests.pop_first();
            }
        }
        let log = self.logs.entry(observation.node).or_default();
        match observation.what.as_str() {
            "purged" => log.purged = log.purged.max(index),
            "durable" | "installed" => log.last = log.last.max(index),
            _ => {}
        }
        for invariant in &mut self.all {
            if let Err(text) = invariant.observe(observation) {
                return Err(Violation::new(invariant.name(), text));
            }
        }
        Ok(())
    }
}
