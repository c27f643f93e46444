//! Adds, promotes, demotes and removes members, as an administrator asks.

use futures_util::future::BoxFuture;
use hostd_machine::Engine;
use hostd_machine::policy::{Action, decide};
use hostd_protocol::text::check_address;
use hostd_protocol::{Failure, FailureCode, MemberChange, NodeId};
use openraft::ChangeMembers;
use tokio::time::Instant;

use super::{
    members::{has_caught_up, invalid, is_voter, keep_a_voter, known},
    propose::{CHECK_INTERVAL, OWN_CHANGE_TIMEOUT, propose, turn},
    replace::{number_in_use, remove_vote, replace},
    transfer::{drain_outbox, transfer, transfer_drained},
};
use crate::{
    messages::{Joiner, PeerRequest, Refusal},
    replica::{Replica, remaining},
    types::{Node, Standing},
};

/// Adds a node as a member, or saves its new address. Runs on the leader.
pub(crate) async fn take_in(replica: &Replica, joiner: Joiner) -> Result<(), Refusal> {
    let deadline = Instant::now() + OWN_CHANGE_TIMEOUT;
    let Joiner {
        id,
        node,
        replaces,
        honours,
    } = joiner;
    let view = replica.views().latest();
    let mismatch = |runs| Engine::mismatch(runs, &honours, &format!("node {id}"));
    if let Some(why) = view.runs().and_then(mismatch) {
        return Err(invalid(why));
    }
    let name = format!("node-{id}");
    decide(view.policy(), &name, Action::Join(id))
        .map_err(|reason| Failure::new(FailureCode::PermissionDenied, reason))
        .map_err(Refusal::untouched)?;
    // Nodes of older versions do not check their own address.
    check_address(&node.address)
        .map_err(|why| invalid(format!("--advertise of node {id}: {why}")))?;
    let _turn = turn(replica, deadline).await?;
    match replica.member(id) {
        None => {
            tracing::info!(node = id, address = node.address, "adding a new member");
            propose(
                replica,
                ChangeMembers::AddNodes([(id, node)].into()),
                deadline,
            )
            .await
        }
        Some(known) if known.incarnation != node.incarnation => {
            if replaces {
                replace(replica, id, known, node, deadline).await
            } else {
                Err(invalid(number_in_use(id, &known.address)))
            }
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
            propose(
                replica,
                ChangeMembers::SetNodes([(id, moved)].into()),
                deadline,
            )
            .await
        }
        Some(_) => Ok(()),
    }
}

impl Replica {
    /// Changes the membership.
    ///
    /// # Errors
    /// `invalid_argument` when the change makes no sense now; the message says why.
    #[inline(never)]
    pub fn change_membership(
        &self,
        change: MemberChange,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let attempt = || {
                let change = change.clone();
                async move {
                    match self.other_leader()? {
                        None => self::change(self, change, deadline).await,
                        Some(leader) => {
                            let request = PeerRequest::Change {
                                change,
                                within: remaining(deadline),
                            };
                            self.ask_leader(leader, request, deadline).await.map(drop)
                        }
                    }
                }
            };
            // Changes are computed from the present members, so repeating one does no harm. The exception is a transfer
            // to any node: the new leader would hand leadership on.
            let repeatable = change != MemberChange::Transfer(None);
            let led_by = self.inner().leadership.borrow().leader.clone();
            let changed = self.retry(deadline, repeatable).run(attempt).await;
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
        })
    }
}

/// Changes the membership, as the leader.
pub(crate) async fn change(
    replica: &Replica,
    change: MemberChange,
    deadline: Instant,
) -> Result<(), Refusal> {
    match change {
        MemberChange::Add {
            node,
            address,
            learner,
        } => add(replica, node, address, learner, deadline).await,
        MemberChange::Promote(id) => promote(replica, id, deadline).await,
        MemberChange::Demote(id) => demote(replica, id, deadline).await,
        MemberChange::Remove(id) => remove(replica, id, deadline).await,
        MemberChange::Transfer(to) => transfer(replica, to, deadline).await,
    }
}

async fn add(
    replica: &Replica,
    id: NodeId,
    address: String,
    learner: bool,
    deadline: Instant,
) -> Result<(), Refusal> {
    // Only the node itself knows its incarnation.
    let info = loop {
        let reason = match replica.identify(&address).await {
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
    let member = replica.member(id);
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
    take_in(replica, joiner).await?;
    // The node may have joined by itself meanwhile, with another role.
    match replica.member(id) {
        Some(known) if known.standing != standing => {
            if learner {
                demote(replica, id, deadline).await
            } else {
                let _turn = turn(replica, deadline).await?;
                let meant = Node { standing, ..known };
                let change = ChangeMembers::SetNodes([(id, meant)].into());
                propose(replica, change, deadline).await
            }
        }
        _ => Ok(()),
    }
}

async fn promote(replica: &Replica, id: NodeId, deadline: Instant) -> Result<(), Refusal> {
    let _turn = turn(replica, deadline).await?;
    let node = known(replica, id)?;
    if is_voter(replica, id) {
        return Ok(());
    }
    if !has_caught_up(replica, id).await {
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
    propose(replica, ChangeMembers::Batch(changes), deadline).await
}

async fn demote(replica: &Replica, id: NodeId, deadline: Instant) -> Result<(), Refusal> {
    let turn = turn(replica, deadline).await?;
    let node = known(replica, id)?;
    let learner = Node {
        standing: Standing::Learner,
        ..node
    };
    let mut changes = vec![ChangeMembers::SetNodes([(id, learner)].into())];
    if is_voter(replica, id) {
        keep_a_voter(replica, id)?;
        changes.push(ChangeMembers::RemoveVoters([id].into()));
    }
    let _hold = drain_outbox(replica, id, deadline).await;
    propose(replica, ChangeMembers::Batch(changes), deadline).await?;
    drop(turn);
    // openraft lets a learner lead; hostd does not.
    if id == replica.id() {
        transfer_drained(replica, None, deadline).await?;
    }
    Ok(())
}

async fn remove(replica: &Replica, id: NodeId, deadline: Instant) -> Result<(), Refusal> {
    let _turn = turn(replica, deadline).await?;
    let Some(node) = replica.member(id) else {
        return Ok(());
    };
    let _hold = drain_outbox(replica, id, deadline).await;
    // In two steps: first it loses its vote and is told so, then it is gone.
    remove_vote(replica, id, node, deadline).await?;
    propose(replica, ChangeMembers::RemoveNodes([id].into()), deadline).await
}
