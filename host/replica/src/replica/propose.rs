//! The way of a write through this node, from top to bottom.
//!
//! [`Replica::propose`] forwards commands to the leader, or runs them here if this node leads. Either way they reach
//! [`Replica::propose_as_leader`], which queues them at the [`proposer`](crate::proposer) and waits until they are
//! committed and applied.

use std::{net::IpAddr, time::Duration};

use futures_util::future::BoxFuture;
use hostd_machine::VERSION_VISITOR_WRITES;
use hostd_protocol::operation::Retry;
use hostd_protocol::{Command, Failure, FailureCode, Once, Outcome, PluginChange, RejectionCode};
use hostd_quic::transfer_time;
use tokio::time::{Instant, timeout_at};

use super::{
    handle::Replica,
    leader::{Leader, misunderstood, remaining},
    pipeline,
};
use crate::{
    messages::{Outcomes, PeerRequest, PeerResponse, Refusal},
    proposer::{Completed, Proposal},
    refusal::{no_quorum, stopped},
};

/// How often a waiting proposal checks whether the leader still has its quorum.
const QUORUM_CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Replica {
    /// Runs commands through the log, in this order and with nothing between them, and returns the result of each. One
    /// may fail and a later one still succeed. Reads that follow the first command are not logged: they see the writes
    /// before them and none after them.
    ///
    /// Any node accepts commands. They are proposed again if an attempt certainly had no effect, and, if they are
    /// `repeatable`, also after an attempt whose outcome is unknown. A result of `timeout` means that it is unknown.
    ///
    /// Identities are admitted to the log fairly. All visitors have one identity, so the address of a `visitor` takes its place.
    ///
    /// The deadline is extended by [`Replica::transfer_time`].
    #[inline(never)]
    #[hostd_planted::site("shuffle-run", "hide-repeat")]
    pub fn propose<'a>(
        &'a self,
        commands: &'a [Command],
        visitor: Option<IpAddr>,
        repeatable: bool,
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<Result<Outcome, Failure>>> {
        Box::pin(async move {
            let deadline = deadline + Self::transfer_time(commands);
            let mut retry = self.retry(deadline, repeatable);
            let mut may_have_run = false;
            let outcomes = loop {
                let attempt = match self.other_leader() {
                    Ok(None) => self.propose_as_leader(commands, visitor, deadline).await,
                    // Boxed because it is large, and the leader does not need it.
                    Ok(Some(leader)) => {
                        Box::pin(self.forward(leader, commands, visitor, deadline)).await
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
                Err(refusal) => Err(self.with_leader(refusal.failure)),
            });
            results.collect()
        })
    }

    /// One attempt at a follower: sends the commands to the leader.
    async fn forward(
        &self,
        leader: Leader,
        commands: &[Command],
        visitor: Option<IpAddr>,
        deadline: Instant,
    ) -> Result<Outcomes, Refusal> {
        self.inner.apply_groups.note_client();
        let within = remaining(deadline);
        let visitor = visitor
            .filter(|_| self.inner.views.latest().cluster_version() >= VERSION_VISITOR_WRITES);
        let request = match (commands, visitor) {
            (_, Some(visitor)) => PeerRequest::VisitorWrites {
                commands: commands.to_vec(),
                visitor,
                within,
            },
            ([command], None) => PeerRequest::Write {
                command: Box::new(command.clone()),
                within,
            },
            _ => PeerRequest::Writes {
                commands: commands.to_vec(),
                within,
            },
        };
        match self.ask_leader(leader, request, deadline).await? {
            PeerResponse::Outcome(outcome) if commands.len() == 1 => Ok(vec![Ok(outcome)]),
            PeerResponse::Outcomes(outcomes) if outcomes.len() == commands.len() => Ok(outcomes),
            _ => Err(misunderstood()),
        }
    }

    /// One attempt at the leader, for the commands of its own clients and for forwarded ones.
    pub(crate) async fn propose_as_leader(
        &self,
        commands: &[Command],
        visitor: Option<IpAddr>,
        deadline: Instant,
    ) -> Result<Outcomes, Refusal> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        let inner = &*self.inner;
        let reader = inner.hooks.reader.get();
        let (mut writes, reads) =
            pipeline::split(&inner.views.latest(), commands, reader.is_some());
        let growth_check = if inner.low_disk.is_on() {
            let admitted = inner.low_disk.admit(&inner.views.latest(), &mut writes);
            Some(admitted.ok_or_else(|| Refusal::untouched(self.no_space()))?)
        } else {
            None
        };

        let proposal = inner
            .proposer
            .enqueue(&writes.commands, writes.views_after, visitor)?;
        let mut applied = self.wait_until_applied(proposal, deadline).await?;

        if let Some(check) = growth_check {
            inner.low_disk.record_growth(check, &mut applied);
        }
        Ok(match reader.filter(|_| !reads.is_empty()) {
            Some(reader) => {
                Box::pin(reads.run(reader, applied, self.quarantined(), deadline)).await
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
            if !late && self.has_quorum() {
                continue;
            }
            // A command that is under way may still take effect. One that waits in the queue has not begun.
            if proposal.is_waiting() {
                if proposal.withdraw() {
                    return Err(Refusal::untouched(if self.has_quorum() {
                        Failure::new(
                            FailureCode::Overloaded,
                            "the command waited for its turn until its deadline; nothing was started",
                        )
                    } else {
                        no_quorum()
                    }));
                }
            } else if late {
                return Err(Refusal::unknown(Failure::new(
                    FailureCode::Timeout,
                    "no majority has confirmed the command in time; its outcome is unknown",
                )));
            }
        }
    }

    /// Proposes one command of the node itself. It is repeatable if running it twice does no harm, or if the machine
    /// recognises the retry.
    ///
    /// # Errors
    /// `timeout` when the outcome is unknown.
    #[inline(never)]
    pub fn write(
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

    /// The time that these commands need on the network, which [`Replica::propose`] adds to their deadline.
    pub fn transfer_time(commands: &[Command]) -> Duration {
        transfer_time(commands.iter().map(payload_bytes).sum())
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
                "the leader was lost, so the outcome is unknown; repeat the call with the same key. The last attempt got {rejection}"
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
