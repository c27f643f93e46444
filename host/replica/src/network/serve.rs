//! Answers the requests of other replicas.

use std::time::Duration;

use hostd_protocol::{EnrollRequest, Failure, FailureCode, NodeId, Outcome, Reply};
use tokio::time::Instant;

use crate::{
    messages::{NodeInfo, Outcomes, PeerRequest, PeerResponse, RESPONSE_BYTES_MAX, Refusal},
    refusal::stopped,
    replica::Replica,
};

/// Replies that are sent together, by their approximate size in memory.
const OUTCOMES_BYTES_MAX: usize = RESPONSE_BYTES_MAX - (16 << 20);

/// The longest that a peer may ask this node to try.
const ASKED_MAX: Duration = Duration::from_mins(10);

impl Replica {
    /// Answers another replica. `from` is the number in its certificate.
    pub(super) async fn serve(
        &self,
        from: NodeId,
        request: PeerRequest,
    ) -> Result<PeerResponse, Refusal> {
        let parts = self.inner();
        match request {
            PeerRequest::Identify => Ok(PeerResponse::Identity(self.info())),
            PeerRequest::Status => Ok(PeerResponse::Status(Box::new(parts.status.own_status()))),
            PeerRequest::Prepare { digest, within } => {
                parts.compiler.prepare_here(digest, until(within)).await?;
                Ok(PeerResponse::Done)
            }
            PeerRequest::Rows {
                checkpoint,
                question,
                within,
            } => {
                parts
                    .rows
                    .rows_here(checkpoint, question, until(within))
                    .await
            }
            PeerRequest::RowsWhilePolled {
                checkpoint,
                question,
                reach_within,
            } => {
                parts
                    .rows
                    .rows_while_polled(checkpoint, question, until(reach_within))
                    .await
            }
            PeerRequest::RowsRead { checkpoint } => Ok(parts.rows.rows_read(checkpoint)),
            PeerRequest::Enroll(request) => self.enroll_here(*request).await,
            PeerRequest::Certificates => Ok(PeerResponse::Certificates(
                parts.surveys.own_certificate_warnings(),
            )),
            PeerRequest::Backup => Ok(PeerResponse::Backup(
                parts.archiver.backup_report().map(Box::new),
            )),
            PeerRequest::PluginLogs(question) => Ok(PeerResponse::PluginLogs(Box::new(
                parts.output.logs_report(&question),
            ))),
            PeerRequest::Profile => {
                Ok(PeerResponse::Profile(Box::new(parts.surveys.own_profile())))
            }
            PeerRequest::Issuers => Ok(PeerResponse::Issuers(parts.surveys.own_issuers())),
            // The following requests are for the leader. If they were passed on again, they could go round in circles.
            leaders if !parts.cluster.is_leader() => {
                drop(leaders);
                Err(Refusal::untouched(parts.cluster.with_leader(Failure::new(
                    FailureCode::NoLeader,
                    "this node is not the leader",
                ))))
            }
            PeerRequest::Join(joiner) => {
                parts.changes.take_in(joiner).await?;
                Ok(PeerResponse::Done)
            }
            // A removed node does not learn of changed access rules, so requests of its clients cannot be trusted.
            from_non_member if parts.cluster.member(from).is_none() => {
                drop(from_non_member);
                Err(Refusal::untouched(Failure::new(
                    FailureCode::NoLeader,
                    format!(
                        "node {from} was removed from its cluster: ask another node. \
                         To bring it back, start it with --recover"
                    ),
                )))
            }
            PeerRequest::Write { command, within } => {
                let outcomes = parts
                    .writes
                    .propose_as_leader(&[*command], None, until(within))
                    .await?;
                let outcome = outcomes.into_iter().next().ok_or_else(stopped)??;
                Ok(PeerResponse::Outcome(outcome))
            }
            PeerRequest::Writes { commands, within } => {
                let outcomes = parts
                    .writes
                    .propose_as_leader(&commands, None, until(within))
                    .await?;
                Ok(PeerResponse::Outcomes(fitting(
                    outcomes,
                    OUTCOMES_BYTES_MAX,
                )))
            }
            PeerRequest::VisitorWrites {
                commands,
                visitor,
                within,
            } => {
                let outcomes =
                    parts
                        .writes
                        .propose_as_leader(&commands, Some(visitor), until(within));
                let outcomes = fitting(outcomes.await?, OUTCOMES_BYTES_MAX);
                Ok(PeerResponse::Outcomes(outcomes))
            }
            PeerRequest::ReadIndex => {
                parts.followers.reads_at(from);
                let deadline = Instant::now() + parts.cluster.config().timing.election_max * 2;
                parts
                    .reads
                    .read_index_once(deadline)
                    .await
                    .map(PeerResponse::ReadIndex)
            }
            PeerRequest::Change { change, within } => {
                parts.changes.change(change, until(within)).await?;
                Ok(PeerResponse::Done)
            }
            PeerRequest::Clock { wall, time } => {
                let trips = parts.cluster.peers().round_trips();
                let trip = trips.into_iter().find(|(member, _)| *member == from);
                // The sender's clock has continued while the request was on its way.
                let way = trip.map_or(0, |(_, took)| took.as_nanos() as u64 / 2);
                Ok(parts
                    .state
                    .clock()
                    .answer(from, wall.saturating_add(way), time))
            }
            PeerRequest::Outbox(question) => Ok(PeerResponse::Outbox(
                parts.outbox.own_outbox_answer(question).await,
            )),
            PeerRequest::Checkpoint => parts
                .checkpoints
                .checkpoint_here()
                .await
                .map(PeerResponse::Checkpoint),
        }
    }

    async fn enroll_here(&self, request: EnrollRequest) -> Result<PeerResponse, Refusal> {
        let Some(enroller) = self.inner().enroller.get() else {
            return Err(Refusal::untouched(Failure::new(
                FailureCode::Unsupported,
                "this node does not accept new nodes",
            )));
        };
        match enroller(self.clone(), request).await {
            Ok(enrolled) => Ok(PeerResponse::Enrolled(Box::new(enrolled))),
            Err(failure) => Err(Refusal::unknown(failure)),
        }
    }

    fn info(&self) -> NodeInfo {
        let parts = self.inner();
        let applied = parts.state.applied_membership();
        let nodes = applied.membership().nodes();
        NodeInfo {
            id: parts.cluster.id(),
            node: parts.cluster.node().clone(),
            initialized: parts.cluster.is_initialized(),
            joined: parts.cluster.has_joined(),
            members: nodes.map(|(id, node)| (*id, node.clone())).collect(),
            membership: applied.log_id().as_ref().map(openraft::LogId::index),
            honours: parts.state.supported_versions(),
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
