//! Answers the requests of other replicas.

use std::{sync::Arc, time::Duration};

use hostd_protocol::{EnrollRequest, Failure, FailureCode, Outcome, Reply};
use tokio::time::Instant;

use crate::{
    cluster::misunderstood,
    cost::Writer,
    messages::{Hello, NodeInfo, Outcomes, PeerRequest, PeerResponse, RESPONSE_BYTES_MAX, Refusal},
    refusal::stopped,
    replica::{Replica, ReplicaInner},
};

/// Replies that are sent together, by their approximate size in memory.
const OUTCOMES_BYTES_MAX: usize = RESPONSE_BYTES_MAX - (16 << 20);

/// The longest that a peer may ask this node to try.
const ASKED_MAX: Duration = Duration::from_mins(10);

impl ReplicaInner {
    /// Answers another replica. `sender` is how it introduced itself.
    pub(super) async fn serve(
        self: &Arc<Self>,
        sender: &Hello,
        request: PeerRequest,
    ) -> Result<PeerResponse, Refusal> {
        let (cluster, surveys, writes) = (&self.cluster, &self.surveys, &self.writes);
        let from = sender.node;
        let is_member = || {
            cluster
                .member(from)
                .is_some_and(|it| it.incarnation == sender.identity.incarnation)
        };
        Ok(match request {
            PeerRequest::Retired1(never) => match never {},
            PeerRequest::Identify => PeerResponse::Identity(self.info()),
            PeerRequest::Status => PeerResponse::Status(Box::new(self.status.own_status())),
            PeerRequest::Report => PeerResponse::Report(self.status.own_report().into()),
            PeerRequest::Prepare { digest, within } => {
                self.compiler.prepare_here(digest, until(within)).await?;
                PeerResponse::Done
            }
            PeerRequest::Rows { .. }
            | PeerRequest::RowsWhilePolled { .. }
            | PeerRequest::RowsRead { .. } => self.rows.answer(request, ASKED_MAX).await?,
            PeerRequest::Enroll(request) => self.enroll_here(*request).await?,
            PeerRequest::Certificates => {
                let failure = Failure::new(FailureCode::Unsupported, "upgrade the client");
                return Err(Refusal::untouched(failure));
            }
            PeerRequest::Backup => {
                PeerResponse::Backup(self.archiver.backup_report().map(Box::new))
            }
            PeerRequest::PluginLogs(question) => {
                PeerResponse::PluginLogs(Box::new(self.output.logs_report(&question)))
            }
            PeerRequest::Traces(query) => {
                PeerResponse::Traces(self.eraser.traces.search(*query.0).await.map(Into::into))
            }
            PeerRequest::Profile => PeerResponse::Profile(Box::new(surveys.own_profile())),
            PeerRequest::Erasure => PeerResponse::Erasure(Box::new(self.eraser.report().await)),
            PeerRequest::Issuers => PeerResponse::Issuers(surveys.own_issuers()),
            PeerRequest::Testify(_) => return Err(misunderstood()),
            // The following requests are for the leader. If they were passed on again, they could go round in circles.
            _ if !cluster.is_leader() => {
                let failure = Failure::new(FailureCode::NoLeader, "this node is not the leader");
                return Err(Refusal::untouched(cluster.with_leader(failure)));
            }
            PeerRequest::Join(joiner) => {
                self.changes.take_in(joiner).await?;
                PeerResponse::Done
            }
            // A removed node does not learn of changed access rules, so requests of its clients cannot be trusted. A directory
            // that is not the member's does not get this log, so a read index would mean nothing there.
            _ if !is_member() => {
                return Err(Refusal::untouched(Failure::new(
                    FailureCode::NoLeader,
                    format!(
                        "node {from} was removed from its cluster: ask another node. \
                         To bring it back, start it with --recover, or again with --peers"
                    ),
                )));
            }
            PeerRequest::Write { command, within } => {
                let commands = [*command];
                let outcomes = writes.propose_as_leader(&commands, None, until(within));
                PeerResponse::Outcome(outcomes.await?.into_iter().next().ok_or_else(stopped)??)
            }
            PeerRequest::Writes { commands, within } => {
                let outcomes = writes.propose_as_leader(&commands, None, until(within));
                PeerResponse::Outcomes(fitting(outcomes.await?, OUTCOMES_BYTES_MAX))
            }
            PeerRequest::ClientWrites {
                commands,
                visitor,
                within,
            } => {
                let writer = Writer::new(visitor);
                let outcomes = writes.propose_as_leader(&commands, Some(&writer), until(within));
                let outcomes = fitting(outcomes.await?, OUTCOMES_BYTES_MAX);
                PeerResponse::ClientOutcomes(outcomes, writer.into_cost())
            }
            PeerRequest::ReadIndex => {
                let deadline = Instant::now() + cluster.config().timing.election_max * 2;
                let index = self.reads.read_index_once(deadline).await?;
                self.followers.reads_at(from, index);
                PeerResponse::ReadIndex(index)
            }
            PeerRequest::Change { change, within } => {
                self.changes.change(change, until(within)).await?;
                PeerResponse::Done
            }
            PeerRequest::Clock { wall, time } => {
                let trips = cluster.peers().round_trips();
                let trip = trips.into_iter().find(|(member, _)| *member == from);
                // The sender's clock has continued while the request was on its way.
                let way = trip.map_or(0, |(_, took)| took.as_nanos() as u64 / 2);
                let clock = self.state.clock();
                clock.answer(from, wall.saturating_add(way), time)
            }
            PeerRequest::Outbox(question) => {
                PeerResponse::Outbox(self.outbox.own_outbox_answer(question).await)
            }
            PeerRequest::Checkpoint => {
                PeerResponse::Checkpoint(self.checkpoints.checkpoint_here().await?)
            }
        })
    }

    async fn enroll_here(
        self: &Arc<Self>,
        request: EnrollRequest,
    ) -> Result<PeerResponse, Refusal> {
        let Some(enroller) = self.enroller.get() else {
            return Err(Refusal::untouched(Failure::new(
                FailureCode::Unsupported,
                "this node does not accept new nodes",
            )));
        };
        match enroller(Replica::from_inner(Arc::clone(self)), request).await {
            Ok(enrolled) => Ok(PeerResponse::Enrolled(Box::new(enrolled))),
            Err(failure) => Err(Refusal::unknown(failure)),
        }
    }

    fn info(&self) -> NodeInfo {
        let applied = self.state.applied_membership();
        let nodes = applied.membership().nodes();
        NodeInfo {
            id: self.cluster.id(),
            node: self.cluster.node(),
            initialized: self.cluster.forbids_bootstrap(),
            joined: self.cluster.has_joined(),
            members: nodes.map(|(id, node)| (*id, node.clone())).collect(),
            membership: applied.log_id().as_ref().map(openraft::LogId::index),
            honours: self.state.supported_versions(),
        }
    }
}

/// Keeps replies up to `bytes_max` together. Each further one is replaced by an error, because a frame that is too
/// large would be lost with all answers in it.
fn fitting(outcomes: Outcomes, bytes_max: usize) -> Outcomes {
    let mut bytes = 0;
    let fit = |outcome: Result<Outcome, Refusal>| {
        let reply = outcome
            .as_ref()
            .ok()
            .and_then(|outcome| outcome.as_ref().ok());
        bytes += reply.map_or(0, Reply::size_bytes);
        if bytes <= bytes_max {
            return outcome;
        }
        Err(Refusal::unknown(Failure::new(
            FailureCode::TooLarge,
            format!(
                "the write was done, but the replies of its pipeline are too large to be passed on: they have {bytes} bytes so \
                 far, and may have {bytes_max}; send fewer commands at once, or send them to the leader"
            ),
        )))
    };
    outcomes.into_iter().map(fit).collect()
}

/// The deadline that a peer asks for, limited to [`ASKED_MAX`].
fn until(within: Duration) -> Instant {
    Instant::now() + within.min(ASKED_MAX)
}
