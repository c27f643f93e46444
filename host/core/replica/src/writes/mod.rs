//! The way of a write through this node, from top to bottom.
//!
//! [`WritePath::propose`] forwards commands to the leader, or runs them here if this node leads. Either way they reach
//! [`WritePath::propose_as_leader`], which queues them at the [`proposer`](crate::proposer) and waits until they are
//! committed and applied.
//!
//! This module must not know how messages travel, or which tasks write.

mod low_disk;
mod pipeline;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::BoxFuture;
use hostd_protocol::{
    Command, Failure, FailureCode, Once, Outcome, PluginChange, RejectionCode, operation::Retry,
};
use hostd_quic::transfer_time;
use tokio::time::{Instant, timeout_at};

use crate::{
    cluster::{Cluster, Leader, misunderstood, remaining},
    cost::{Cost, Writer},
    messages::{Outcomes, PeerRequest, PeerResponse, Refusal},
    proposer::{Completed, Proposal, Proposer},
    raft::apply_groups::ApplyGroups,
    refusal::{no_quorum, stopped},
    state::State,
};

pub(crate) use self::low_disk::{LowDisk, no_space};
pub use self::pipeline::Reader;

/// How often a waiting proposal checks whether the leader still has its quorum.
const QUORUM_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Forwards or proposes writes.
pub(crate) struct WritePath {
    cluster: Arc<Cluster>,
    state: Arc<State>,
    proposer: Proposer,
    low_disk: Arc<LowDisk>,
    apply_groups: Arc<ApplyGroups>,
    reader: OnceLock<Reader>,
}

impl WritePath {
    pub(crate) fn new(
        cluster: &Arc<Cluster>,
        proposer: Proposer,
        low_disk: &Arc<LowDisk>,
        apply_groups: &Arc<ApplyGroups>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            state: Arc::clone(cluster.state()),
            proposer,
            low_disk: Arc::clone(low_disk),
            apply_groups: Arc::clone(apply_groups),
            reader: OnceLock::new(),
        })
    }

    /// Runs commands through the log, in this order and with nothing between them, and returns the result of each.
    #[inline(never)]
    #[hostd_planted::site("shuffle-run", "hide-repeat")]
    pub(crate) fn propose<'a>(
        &'a self,
        commands: &'a [Command],
        writer: Option<&'a Writer>,
        repeatable: bool,
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<Result<Outcome, Failure>>> {
        Box::pin(async move {
            let deadline = deadline + Self::transfer_time(commands);
            let mut retry = self.cluster.retry(deadline, repeatable);
            let mut may_have_run = false;
            let outcomes = loop {
                let attempt = match self.cluster.other_leader() {
                    Ok(None) => self.propose_as_leader(commands, writer, deadline).await,
                    // Boxed because it is large, and the leader does not need it.
                    Ok(Some(leader)) => {
                        Box::pin(self.forward(leader, commands, writer, deadline)).await
                    }
                    Err(no_leader) => Err(no_leader),
                };
                let refusal = match attempt {
                    Ok(outcomes) => break outcomes,
                    Err(refusal) => refusal,
                };
                may_have_run |= !refusal.untouched;
                if let Err(failure) = Box::pin(retry.back_off(refusal)).await {
                    return vec![Err(failure); commands.len()];
                }
            };
            let results = outcomes.into_iter().map(|outcome| match outcome {
                Ok(outcome) if may_have_run => of_repeat(commands, outcome),
                Ok(outcome) => Ok(outcome),
                Err(refusal) => Err(self.cluster.with_leader(refusal.failure)),
            });
            results.collect()
        })
    }

    /// One attempt at a follower: sends the commands to the leader.
    async fn forward(
        &self,
        leader: Leader,
        commands: &[Command],
        writer: Option<&Writer>,
        deadline: Instant,
    ) -> Result<Outcomes, Refusal> {
        self.apply_groups.note_client();
        let within = remaining(deadline);
        let request = match writer {
            Some(writer) => PeerRequest::ClientWrites {
                commands: commands.to_vec(),
                visitor: writer.visitor,
                within,
            },
            None => PeerRequest::Writes {
                commands: commands.to_vec(),
                within,
            },
        };
        let asked = Instant::now();
        let response = self.cluster.ask_leader(leader, request, deadline).await;
        let response = response.inspect_err(|refusal| note_refusal(writer, refusal, asked))?;
        match response {
            PeerResponse::Outcomes(outcomes) if outcomes.len() == commands.len() => Ok(outcomes),
            PeerResponse::ClientOutcomes(outcomes, cost) if outcomes.len() == commands.len() => {
                writer.ok_or_else(misunderstood)?.add(cost);
                Ok(outcomes)
            }
            _ => Err(misunderstood()),
        }
    }

    /// One attempt at the leader, for the commands of its own clients and for forwarded ones.
    pub(crate) async fn propose_as_leader(
        &self,
        commands: &[Command],
        writer: Option<&Writer>,
        deadline: Instant,
    ) -> Result<Outcomes, Refusal> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        self.state.check_served().map_err(Refusal::untouched)?;
        let reader = self.reader.get();
        let (mut writes, reads) = pipeline::split(&self.state.latest(), commands, reader.is_some());
        let growth_check = if self.low_disk.is_on() {
            let admitted = self.low_disk.admit(&self.state.latest(), &mut writes);
            Some(admitted.ok_or_else(|| Refusal::untouched(no_space(self.cluster.config())))?)
        } else {
            None
        };

        let (visitor, queued) = (writer.and_then(|it| it.visitor), Instant::now());
        let proposal = self
            .proposer
            .enqueue(&writes.commands, writes.views_after, visitor)?;
        let applied = self.wait_until_applied(proposal, deadline).await;
        let mut applied = applied.inspect_err(|refusal| note_refusal(writer, refusal, queued))?;
        if let Some(writer) = writer {
            writer.add(Cost {
                first: applied.first,
                fuel: std::mem::take(&mut applied.fuel),
                queue: (queued.elapsed()).saturating_sub(applied.commit + applied.plugin),
                plugin: applied.plugin,
            });
        }

        if let Some(check) = growth_check {
            self.low_disk.record_growth(check, &mut applied);
        }
        Ok(match reader.filter(|_| !reads.is_empty()) {
            Some(reader) => {
                Box::pin(reads.run(reader, applied, self.state.quarantined(), deadline)).await
            }
            None => applied.outcomes.into_iter().map(Ok).collect(),
        })
    }

    /// Waits for the result of a proposal. One that is still queued is withdrawn at the deadline, or as soon as the
    /// quorum is lost.
    async fn wait_until_applied(
        &self,
        mut proposal: Proposal,
        deadline: Instant,
    ) -> Result<Completed, Refusal> {
        loop {
            let check_at = deadline.min(Instant::now() + QUORUM_CHECK_INTERVAL);
            if let Ok(result) = timeout_at(check_at, proposal.applied()).await {
                return result;
            }
            let late = Instant::now() >= deadline;
            if !late && self.cluster.has_quorum() {
                continue;
            }
            // A command that is under way may still take effect. One that waits in the queue has not begun.
            if proposal.is_waiting() {
                if proposal.withdraw() {
                    return Err(Refusal::untouched(if self.cluster.has_quorum() {
                        hostd_protocol::cause::Unavailable::QueuedTooLong.into()
                    } else {
                        no_quorum()
                    }));
                }
            } else if late {
                let is_applying = self.cluster.committed_index() > self.state.applied_index();
                let message = if is_applying && self.cluster.has_quorum() {
                    "the leader has not applied the command in time; its outcome is unknown"
                } else {
                    "no majority has confirmed the command in time; its outcome is unknown"
                };
                return Err(Refusal::unknown(Failure::new(
                    FailureCode::Timeout,
                    message,
                )));
            }
        }
    }

    /// Proposes one command of the node itself.
    #[inline(never)]
    pub(crate) fn write(
        &self,
        command: Command,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Outcome, Failure>> {
        Box::pin(async move {
            let repeatable = command.operation().1.retry == Retry::Idempotent;
            let result = self
                .propose(&[command], None, repeatable, deadline)
                .await
                .pop();
            result.unwrap_or_else(|| Err(stopped().failure))
        })
    }

    /// The time that these commands need on the network, which [`crate::Replica::propose`] adds to their deadline.
    pub(crate) fn transfer_time(commands: &[Command]) -> Duration {
        transfer_time(commands.iter().map(payload_bytes).sum())
    }

    /// Commands that wait to be proposed, or are under way.
    pub(crate) fn proposals_pending(&self) -> usize {
        self.proposer.pending()
    }

    /// Answers pipelined reads with this function, from now on; without one they are logged.
    pub(crate) fn answer_reads(&self, reader: Reader) {
        let _ = self.reader.set(reader);
    }
}

/// Counts the time of a write that never left the leader's queue.
fn note_refusal(writer: Option<&Writer>, refusal: &Refusal, since: Instant) {
    if let Some(writer) = writer.filter(|_| refusal.failure.code == FailureCode::Overloaded) {
        writer.cost.lock().queue += since.elapsed();
    }
}

/// The size of those parts of a command that can be large.
fn payload_bytes(command: &Command) -> usize {
    match command {
        Command::Call { arguments, .. } => arguments.iter().map(|argument| argument.len()).sum(),
        Command::Install {
            component: bytes, ..
        }
        | Command::Plugin {
            change: PluginChange::Upload { bytes, .. },
            ..
        } => bytes.len(),
        Command::Rows { write, .. } => write.size_bytes(),
        Command::Settings { change, .. } => change.size_bytes(),
        Command::Site { change, .. } => change.size_bytes(),
        Command::Zones { data, .. } => data.size_bytes(),
        Command::Respond(delivery) => delivery.outcome.as_ref().map_or(0, |it| it.body.len()),
        _ => 0,
    }
}

/// The result of a command that was proposed again after an attempt of unknown outcome. If its session refuses it, that
/// says nothing of the earlier attempt. A caller that has sent it once would take the refusal as proof that it has not run.
fn of_repeat(commands: &[Command], outcome: Outcome) -> Result<Outcome, Failure> {
    use RejectionCode::{NoSpace, SessionExpired, SessionFull};
    let has_key = matches!(
        commands,
        [Command::Call {
            once: Some(Once::Key(_) | Once::KeyAttempt(_)),
            ..
        }]
    );
    match outcome {
        // A key does not keep this refusal, so the earlier attempt may still run.
        Err(rejection) if has_key && rejection.code == NoSpace => Err(Failure::new(
            FailureCode::Timeout,
            format!(
                "the leader was lost, so the outcome is unknown; if you gave the call a key, repeat it with the same key. The last attempt got {rejection}"
            ),
        )),
        Err(rejection) if matches!(rejection.code, SessionExpired | SessionFull) => {
            Err(Failure::new(
                FailureCode::Timeout,
                "the leader was lost, and the command's session has expired or is full; its outcome is unknown",
            ))
        }
        outcome => Ok(outcome),
    }
}
