//! How a new node starts: it bootstraps a cluster alone or with others, or joins one.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use hostd_protocol::FailureCode;
use openraft::errors::{InitializeError, RaftError};
use thiserror::Error;
use tokio::time::Instant;

use super::propose::{CHECK_INTERVAL, OWN_CHANGE_TIMEOUT};
use crate::{
    cluster::{Cluster, REQUEST_TIMEOUT},
    messages::{Destination, Joiner, PeerRequest},
    observe,
    raft::log_store::{Fact, LogStore},
    types::{Node, Nodes, Standing},
};

/// Pause between two attempts to join.
pub(super) const JOIN_PAUSE: Duration = Duration::from_millis(500);
/// How long to wait before asking again, after the answer was that this node is a member.
const ASK_AGAIN: Duration = Duration::from_secs(5);

/// How a new node becomes a member of a cluster.
#[derive(Clone, Debug)]
pub enum Formation {
    /// It bootstraps a cluster alone.
    Alone,
    /// As a member of an existing cluster.
    Join {
        /// Addresses of members. One that answers is enough.
        through: Vec<String>,
        /// Stay a learner.
        learner: bool,
    },
    /// It bootstraps a cluster together with other new nodes.
    Expect {
        /// Addresses of the others; this node's own may be among them.
        through: Vec<String>,
        /// The number of nodes that found the cluster.
        count: usize,
    },
}

/// Why a node did not become a member.
#[derive(Debug, Error)]
pub enum FormError {
    /// The cluster refuses this node.
    #[error("{0}")]
    Refused(String),
    /// This node stops.
    #[error("this node has stopped")]
    Stopped,
}

/// Makes this node a member of a cluster, unless it is or was one.
pub(crate) async fn form(cluster: &Cluster, formation: Formation) -> Result<(), FormError> {
    let begun = match formation {
        // Its log does not tell: a leader may have sent entries to it, and then lost the one that made it a
        // member.
        Formation::Join { .. } => cluster.has_joined(),
        Formation::Expect { .. } if cluster.replaces() => cluster.has_joined(),
        Formation::Alone | Formation::Expect { .. } => cluster.is_initialized(),
    };
    if begun {
        return match formation {
            Formation::Alone => Ok(()),
            Formation::Join { through, .. } | Formation::Expect { through, .. } => {
                confirm(cluster, &through).await
            }
        };
    }
    match formation {
        Formation::Alone => {
            let own = (cluster.id(), cluster.node());
            initialize(cluster, Nodes::from([own])).await
        }
        Formation::Join { through, learner } => join(cluster, through, learner).await,
        Formation::Expect { through, count } => expect(cluster, through, count).await,
    }
}

/// Refuses if a node that is a cluster of its own is told to join another one. A node with other members stays with them,
/// whichever node answers at these addresses. If none answers, that is no error: all of them may be starting.
async fn confirm(cluster: &Cluster, through: &[String]) -> Result<(), FormError> {
    // The cluster's identity may still have to be read from the log.
    let mut applied = cluster.state().progress().applied_next.clone();
    let known = applied.wait_for(|_| cluster.state().cluster_id().is_some());
    drop(tokio::time::timeout(REQUEST_TIMEOUT, known).await);
    let mut answers: FuturesUnordered<_> = through
        .iter()
        .map(|address| async move { (address, cluster.identify(address).await) })
        .collect();
    while let Some((address, answer)) = answers.next().await {
        match answer {
            Ok(info) if info.id != cluster.id() => return Ok(()),
            Err(failure) if failure.code == FailureCode::InvalidArgument => {
                let reason = failure.message;
                if cluster.other_nodes().is_empty() {
                    let refusal = format!("this node cannot join through {address}: {reason}");
                    return Err(FormError::Refused(refusal));
                }
                tracing::warn!(
                    address,
                    reason,
                    "this node stays in its cluster, and ignores an address of --join"
                );
            }
            Ok(_) | Err(_) => {}
        }
    }
    Ok(())
}

pub(super) async fn initialize(cluster: &Cluster, nodes: Nodes) -> Result<(), FormError> {
    match cluster.raft().initialize(nodes).await {
        // Not allowed: another node has bootstrapped the cluster meanwhile.
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(RaftError::APIError(error)) => Err(FormError::Refused(error.to_string())),
        Err(RaftError::Fatal(_)) => Err(FormError::Stopped),
    }
}

async fn join(cluster: &Cluster, through: Vec<String>, learner: bool) -> Result<(), FormError> {
    let mut complaints = Complaints::new();
    while let Some(reason) = try_join(cluster, &through, learner).await? {
        complaints.complain("joining", &reason);
        tokio::time::sleep(JOIN_PAUSE).await;
    }
    Ok(())
}

/// Asks the nodes at these addresses, and the leaders that they name. Returns why this node is not a member yet.
pub(crate) async fn try_join(
    cluster: &Cluster,
    through: &[String],
    learner: bool,
) -> Result<Option<String>, FormError> {
    let joiner = Joiner {
        id: cluster.id(),
        node: Node {
            standing: if learner {
                Standing::Learner
            } else {
                Standing::Voter
            },
            ..cluster.node()
        },
        replaces: cluster.replaces(),
        honours: cluster.state().supported_versions(),
    };
    let mut addresses = VecDeque::from(through.to_vec());
    let mut leaders: Vec<String> = Vec::new();
    let mut reason = String::new();
    while let Some(address) = addresses.pop_front() {
        if cluster.has_joined() {
            return Ok(None);
        }
        let (whom, request) = (
            Destination::Address(address.clone()),
            PeerRequest::Join(joiner.clone()),
        );
        match cluster.ask(whom, request, OWN_CHANGE_TIMEOUT).await {
            Ok(_) => match tokio::time::timeout(ASK_AGAIN, until_joined(cluster)).await {
                Ok(joined) => return joined.map(|()| None),
                Err(_) => reason = "the log has not arrived yet".into(),
            },
            Err(refusal)
                if matches!(
                    refusal.failure.code,
                    FailureCode::InvalidArgument | FailureCode::PermissionDenied
                ) =>
            {
                return Err(FormError::Refused(refusal.failure.message));
            }
            Err(refusal) => {
                // A member that is not the leader knows the leader's address.
                if let Some((_, leader)) = refusal.failure.leader
                    && !leader.is_empty()
                    && !leaders.contains(&leader)
                {
                    leaders.push(leader.clone());
                    addresses.push_back(leader);
                }
                reason = format!("asking {address} gives \"{}\"", refusal.failure.message);
            }
        }
    }
    if cluster.committed_index() > cluster.state().applied_index() {
        reason += "; this node is catching up";
    } else if cluster.replaces() {
        reason += "; a node that comes back with an empty directory needs a majority of the voters without itself. If that is \
                   lost for good, see `hostd recover-cluster --help`";
    }
    Ok(Some(reason))
}

/// Waits until this node has applied a membership that names it.
pub(crate) async fn until_joined(cluster: &Cluster) -> Result<(), FormError> {
    let mut membership = cluster.state().membership();
    match membership.wait_for(|now| cluster.is_in(now)).await {
        Ok(_) => Ok(()),
        Err(_) => Err(FormError::Stopped),
    }
}

/// Of the nodes that meet, the one with the lowest number bootstraps the cluster, with all of them as members.
///
/// All must be new, and as many as `count`. If two groups of nodes bootstrapped a cluster, there would be two clusters,
/// or one with two histories.
async fn expect(cluster: &Cluster, through: Vec<String>, count: usize) -> Result<(), FormError> {
    let mut complaints = Complaints::new();
    cluster.offer_bootstrap(true);
    loop {
        let mut met = Nodes::from([(cluster.id(), cluster.node())]);
        let (mut begun, mut has_members) = (false, false);
        let mut reason = String::new();
        for address in &through {
            match cluster.identify(address).await {
                Ok(info) if info.initialized && info.id != cluster.id() => {
                    begun = true;
                    has_members |= info.joined || info.membership.is_some();
                }
                Ok(info) => {
                    let other = met.insert(info.id, info.node.clone());
                    if other.is_some_and(|other| other.incarnation != info.node.incarnation) {
                        return Err(FormError::Refused(format!(
                            "two of the nodes have the number {}; give each its own with --node-id",
                            info.id
                        )));
                    }
                }
                Err(failure) if failure.code == FailureCode::InvalidArgument => {
                    return Err(FormError::Refused(failure.message));
                }
                Err(failure) => reason = format!("{address}: {}", failure.message),
            }
        }
        // A new node with --recover also counts as begun, until it has looked at its archive.
        if has_members && cluster.replaces() {
            return join(cluster, through, false).await;
        }
        if cluster.is_initialized() {
            return Ok(());
        }
        if begun {
            // If this node is one of them, it will receive their log.
            reason =
                "the others have founded the cluster; if this node is not one of them, start it without \
                      --bootstrap-expect"
                    .into();
        } else if met.len() == count {
            let first = met.keys().next().copied();
            if first == Some(cluster.id()) {
                return initialize(cluster, met).await;
            }
            reason = format!("node {} founds the cluster", first.unwrap_or_default());
        } else if met.len() > count {
            return Err(FormError::Refused(format!(
                "{} nodes have met, but only {count} are expected",
                met.len()
            )));
        }
        let what = format!("{} of {count} nodes have met", met.len());
        complaints.complain(&what, &reason);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Saves that this node was a member, so that a removed node does not ask to join again at its next start. Runs until
/// that is done, or the replica stops.
pub(crate) async fn note_joined(cluster: Arc<Cluster>, log: LogStore) {
    if until_joined(&cluster).await.is_ok()
        && let Err(error) = log.note(Fact::Joined, true).await
    {
        tracing::error!(%error, "this node cannot save that it is a member of its cluster");
    }
}

/// Logs when this node becomes a voter. Runs until the replica stops.
pub(crate) async fn trace_votes(cluster: Arc<Cluster>) {
    let mut membership = cluster.state().membership();
    let mut logged = false;
    loop {
        let now = Arc::clone(&membership.borrow_and_update());
        let votes = cluster.is_in(&now) && cluster.state().counts(cluster.id());
        if votes && !logged {
            observe::votes();
        }
        logged = votes;
        if membership.changed().await.is_err() {
            return;
        }
    }
}

/// Logs why a node waits: at once, and then every few seconds at most.
pub(crate) struct Complaints {
    next: Instant,
    last: String,
}

impl Complaints {
    const PERIOD: Duration = Duration::from_secs(5);

    pub(crate) fn new() -> Self {
        Self {
            next: Instant::now(),
            last: String::new(),
        }
    }

    pub(crate) fn complain(&mut self, what: &str, reason: &str) {
        let text = format!("{what}; {reason}");
        let now = Instant::now();
        if text == self.last && now < self.next {
            return;
        }
        tracing::info!("still waiting: {text}");
        self.last = text;
        self.next = now + Self::PERIOD;
    }
}
