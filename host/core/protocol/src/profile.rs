//! What the commands of plugins have used on each node, as `hostctl plugin profile` shows it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// The counters of all members; `None` for one that did not answer.
pub type Profiles = BTreeMap<NodeId, Option<NodeProfile>>;

/// The counters of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProfile {
    /// A random number that identifies the node's process.
    pub boot: u64,
    /// Whether the node is the leader.
    pub is_leader: bool,
    /// By the plugin's name.
    pub plugins: BTreeMap<String, PluginProfile>,
}

/// The counters of one plugin on one node, by the name of the command or handler. Those that have not run are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PluginProfile {
    /// Changes when the process resets these counters: it has loaded a snapshot, or the plugin was installed again.
    pub epoch: u64,
    /// Runs for log entries, which every node repeats.
    pub applied: BTreeMap<String, Usage>,
    /// Runs for the reads of this node.
    pub queried: BTreeMap<String, Usage>,
}

/// Sums over the runs of one command, including the plugins that it has called.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Calls that have reached the plugin.
    pub calls: u64,
    /// Calls that have ended with an error.
    pub failures: u64,
    /// Runs of the plugin's code. A read can take several for one call.
    pub runs: u64,
    /// Fuel of all runs.
    pub fuel: u64,
    /// Keys that were looked up, and rows that scans have visited.
    pub rows_read: u64,
    /// Keys that were written or deleted, including index entries and timers.
    pub rows_written: u64,
    /// The number of runs that the timed ones represent.
    pub sampled_runs: u64,
    /// The estimated duration of these runs together.
    pub sampled_ns: u64,
}
