//! Adds, promotes, demotes and removes members, as an administrator asks.

use std::{sync::Arc, time::Duration};

use hostd_machine::{
    Engine,
    policy::{Action, decide},
};
use hostd_protocol::{Failure, FailureCode, MemberChange, NodeId, text::check_address};
use openraft::ChangeMembers;
use tokio::time::{Instant, timeout_at};

use super::{
    members::{has_caught_up, invalid, is_voter, keep_a_majority, keep_a_voter, known},
    propose::{CHECK_INTERVAL, OWN_CHANGE_TIMEOUT, another_is_under_way, propose},
    replace::{number_in_use, remove_vote, replace},
    transfer::Handover,
};
use crate::{
    advice,
    cluster::{Cluster, remaining},
    messages::{Joiner, PeerRequest, Refusal},
    types::{Node, Standing},
    witness::Dispute,
};

/// Makes one change of the membership at a time.
pub(crate) struct MemberChanges {
    cluster: Arc<Cluster>,
    handover: Arc<Handover>,
    changing: tokio::sync::Mutex<()>,
}

impl MemberChanges {
    pub(crate) fn new(cluster: &Arc<Cluster>, handover: &Arc<Handover>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            handover: Arc::clone(handover),
            changing: tokio::sync::Mutex::default(),
        })
    }

    /// Changes the membership.
    pub(crate) async fn change_membership(
        &self,
        change: MemberChange,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let attempt = || async {
            let change = change.clone();
            let Some(leader) = self.cluster.other_leader()? else {
                return self.change(change, deadline).await;
            };
            let within = remaining(deadline);
            let request = PeerRequest::Change { change, within };
            self.cluster.ask_leader(leader, request, deadline).await?;
            Ok(())
        };
        // Changes are computed from the present members, so repeating one does no harm. The exception is a transfer
        // to any node: the new leader would hand leadership on.
        let repeatable = change != MemberChange::Transfer(None);
        let led_by = self.cluster.leadership().borrow().leader.clone();
        let changed = self.cluster.retry(deadline, repeatable).run(attempt).await;
        match changed {
            // This node may hear of the new leader before the old one answers.
            Err(failure)
                if !repeatable
                    && failure.code == FailureCode::Timeout
                    && led_by.is_some()
                    && failure.leader.is_some()
                    && failure.leader != led_by =>
            {
                Ok(())
            }
            other => other,
        }
    }

    /// Adds a node as a member, or saves its new address. Runs on the leader.
    pub(crate) async fn take_in(&self, joiner: Joiner) -> Result<(), Refusal> {
        let deadline = Instant::now() + OWN_CHANGE_TIMEOUT;
        let Joiner {
            id,
            node,
            replaces,
            honours,
        } = joiner;
        // The entry `Bootstrap` chooses the cluster version, which the node must support.
        timeout_at(deadline, self.cluster.state().bootstrapped())
            .await
            .map_err(|_| {
                Failure::new(
                    FailureCode::Overloaded,
                    "the cluster is still being bootstrapped",
                )
            })
            .map_err(Refusal::untouched)?;
        let view = self.cluster.state().latest();
        let mismatch = |runs| Engine::mismatch(runs, &honours, &format!("node {id}"));
        if let Some(why) = view.runs().and_then(mismatch) {
            return Err(invalid(why));
        }
        let name = format!("node-{id}");
        decide(view.policy(), &name, Action::Join(id))
            .map_err(|reason| Failure::new(FailureCode::PermissionDenied, reason))
            .map_err(Refusal::untouched)?;
        check_address(&node.address)
            .map_err(|why| invalid(format!("--advertise of node {id}: {why}")))?;
        let _turn = self.turn(deadline).await?;
        let change = match self.cluster.member(id) {
            None => {
                tracing::info!(node = id, address = node.address, "adding a new member");
                ChangeMembers::AddNodes([(id, node)].into())
            }
            Some(known) if known.incarnation != node.incarnation => {
                if !replaces {
                    return Err(invalid(number_in_use(id, &known.address)));
                }
                return replace(&self.cluster, id, known, node, deadline).await;
            }
            Some(known) if known.address != node.address => {
                tracing::info!(
                    node = id,
                    address = node.address,
                    "a member has a new address"
                );
                let moved = Node {
                    address: node.address,
                    ..known
                };
                ChangeMembers::SetNodes([(id, moved)].into())
            }
            Some(_) => return Ok(()),
        };
        propose(&self.cluster, change, deadline).await
    }

    /// Changes the membership, as the leader.
    pub(crate) async fn change(
        &self,
        change: MemberChange,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        match change {
            MemberChange::Add {
                node,
                address,
                learner,
            } => self.add(node, address, learner, deadline).await,
            MemberChange::Promote(id) => self.promote(id, deadline).await,
            MemberChange::Demote(id) => self.demote(id, deadline).await,
            MemberChange::Remove(id) if self.has_disputed_writes(id) => Err(invalid(format!(
                "{}. To give them up and remove it: `hostctl member remove {id} --force`",
                advice::disputed_member(id)
            ))),
            MemberChange::Remove(id) | MemberChange::ForceRemove(id) => {
                self.remove(id, deadline).await
            }
            MemberChange::Transfer(to) => self.handover.transfer(to, deadline).await,
        }
    }

    /// Whether a member's log contradicts the cluster's. Once it is removed, no node would report its writes.
    fn has_disputed_writes(&self, id: NodeId) -> bool {
        let all = self.cluster.witness().disputed(&self.cluster.other_nodes());
        all.get(&id).is_some_and(|it| *it != Dispute::OtherCluster)
    }

    async fn add(
        &self,
        id: NodeId,
        address: String,
        learner: bool,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        // Only the node itself knows its incarnation.
        let info = loop {
            let reason = match self.cluster.identify(&address).await {
                Ok(info) => break info,
                // A final refusal, for example because it belongs to another cluster.
                Err(failure) if failure.code == FailureCode::InvalidArgument => {
                    return Err(invalid(format!("{address}: {}", failure.message)));
                }
                Err(failure) => failure.message,
            };
            if Instant::now() + CHECK_INTERVAL >= deadline {
                return Err(Refusal::untouched(Failure::new(
                    FailureCode::Timeout,
                    format!(
                        "no node answers at {address} ({reason}); nothing was changed. Start it with --join"
                    ),
                )));
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        };
        if info.id != id {
            return Err(invalid(format!(
                "the node at {address} has the number {}, not {id}",
                info.id
            )));
        }
        let member = self.cluster.member(id);
        if info.joined && member.is_none() {
            return Err(invalid(format!(
                "the node at {address} belongs to another cluster, or was removed from this one; if it was \
             removed, start it with --recover to bring it back"
            )));
        }
        let standing = if learner {
            Standing::Learner
        } else {
            Standing::Voter
        };
        let node = Node {
            address,
            incarnation: info.node.incarnation,
            standing,
        };
        let joiner = Joiner {
            id,
            node,
            replaces: false,
            honours: info.honours,
        };
        self.take_in(joiner).await?;
        // The node may have joined by itself meanwhile, with another role.
        match self.cluster.member(id) {
            Some(known) if known.standing != standing => {
                if learner {
                    self.demote(id, deadline).await
                } else {
                    let _turn = self.turn(deadline).await?;
                    let meant = Node { standing, ..known };
                    let change = ChangeMembers::SetNodes([(id, meant)].into());
                    propose(&self.cluster, change, deadline).await
                }
            }
            _ => Ok(()),
        }
    }

    async fn promote(&self, id: NodeId, deadline: Instant) -> Result<(), Refusal> {
        let _turn = self.turn(deadline).await?;
        let node = known(&self.cluster, id)?;
        if is_voter(&self.cluster, id) {
            return Ok(());
        }
        if !has_caught_up(&self.cluster, id).await {
            return Err(invalid(format!(
                "node {id} lags behind; it can become a voter once it is in sync"
            )));
        }
        let voter = Node {
            standing: Standing::Voter,
            ..node
        };
        let changes = vec![
            ChangeMembers::SetNodes([(id, voter)].into()),
            ChangeMembers::AddVoterIds([id].into()),
        ];
        propose(&self.cluster, ChangeMembers::Batch(changes), deadline).await
    }

    async fn demote(&self, id: NodeId, deadline: Instant) -> Result<(), Refusal> {
        let turn = self.turn(deadline).await?;
        let node = known(&self.cluster, id)?;
        let learner = Node {
            standing: Standing::Learner,
            ..node
        };
        let mut changes = vec![ChangeMembers::SetNodes([(id, learner)].into())];
        if is_voter(&self.cluster, id) {
            keep_a_voter(&self.cluster, id)?;
            keep_a_majority(&self.cluster, id).await?;
            changes.push(ChangeMembers::RemoveVoters([id].into()));
        }
        let _hold = self.handover.drain_outbox(id, deadline).await;
        propose(&self.cluster, ChangeMembers::Batch(changes), deadline).await?;
        drop(turn);
        // openraft lets a learner lead; hostd does not.
        if id == self.cluster.id() {
            self.handover.transfer_drained(None, deadline).await?;
        }
        Ok(())
    }

    async fn remove(&self, id: NodeId, deadline: Instant) -> Result<(), Refusal> {
        let _turn = self.turn(deadline).await?;
        let Some(node) = self.cluster.member(id) else {
            return Ok(());
        };
        keep_a_majority(&self.cluster, id).await?;
        let _hold = self.handover.drain_outbox(id, deadline).await;
        // In two steps: first it loses its vote and is told so, then it is gone.
        remove_vote(&self.cluster, id, node, deadline).await?;
        propose(
            &self.cluster,
            ChangeMembers::RemoveNodes([id].into()),
            deadline,
        )
        .await
    }

    /// See [`Handover::hand_over`].
    pub(super) async fn hand_over(&self, within: Duration) {
        self.handover.hand_over(within).await;
    }

    /// Waits until no other change is under way.
    pub(crate) async fn turn(
        &self,
        deadline: Instant,
    ) -> Result<tokio::sync::MutexGuard<'_, ()>, Refusal> {
        timeout_at(deadline, self.changing.lock())
            .await
            .map_err(|_| another_is_under_way())
    }
}
