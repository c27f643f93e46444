//! Sends commands through the log and waits for their outcomes.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use futures_util::future::BoxFuture;
use hostd_planted::{self as planted, Bug};
use hostd_protocol::{Command, Failure, FailureCode, Outcome, PluginChange, RejectionCode};
use hostd_quic::transfer_time;
use tokio::time::{Instant, timeout_at};

use super::{
    handle::Replica,
    leader::{Leader, misunderstood, remaining},
    reads::Outcomes,
};
use crate::{
    messages::{Ask, Refusal, Tell},
    propose::{Ended, Proposed, no_quorum, stopped},
};

/// How often a call that is under way checks whether the leader still has its majority.
const LEASE_LOOK: Duration = Duration::from_millis(250);

impl Replica {
    /// Runs a command through the log and returns its outcome.
    ///
    /// Any node accepts it, and passes it on if it does not lead. A command is proposed a second time only if it is
    /// certain that it was not proposed before, or if it can be recognised as a retry.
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
            let ended = self.write_in_order(&[command], deadline).await.pop();
            ended.unwrap_or_else(|| Err(stopped().failure))
        })
    }

    /// Runs commands through the log, in this order and with nothing between them, and returns the result of each. A
    /// pipeline needs this. Otherwise it is like [`Replica::write`]. A command may fail, and a later one still
    /// succeeds. Commands that only read may follow the first one. They see the writes before them and none after them,
    /// and are not logged.
    pub fn write_in_order<'a>(
        &'a self,
        commands: &'a [Command],
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<Result<Outcome, Failure>>> {
        let repeatable = matches!(
            commands,
            [Command::Call { once: Some(_), .. } | Command::Plugin { .. } | Command::Wake]
        );
        self.write_run(commands, repeatable, deadline)
    }

    /// The same, but the caller decides whether the commands are `repeatable`: proposed again after an attempt whose
    /// outcome is unknown. Large commands get the time that their bytes need, beyond the deadline.
    #[inline(never)]
    pub fn write_run<'a>(
        &'a self,
        commands: &'a [Command],
        repeatable: bool,
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<Result<Outcome, Failure>>> {
        Box::pin(async move {
            let shuffled;
            let commands = match commands {
                [first, rest @ ..] if planted::active(Bug::ShuffleRun) => {
                    shuffled = [rest, std::slice::from_ref(first)].concat();
                    &shuffled
                }
                _ => commands,
            };
            let deadline = deadline + Self::transfer_time(commands);
            let may_have_run = AtomicBool::new(false);
            let attempt = || async {
                let ended = match self.other_leader()? {
                    None => self.run_here(commands, deadline).await,
                    // Boxed because it is large, and most calls do not need it.
                    Some(leader) => Box::pin(self.pass_on(leader, commands, deadline)).await,
                };
                if ended.as_ref().is_err_and(|refusal| !refusal.untouched) {
                    may_have_run.store(true, Ordering::Relaxed);
                }
                ended
            };
            match self.attempts(deadline, repeatable, attempt).await {
                Ok(outcomes) => {
                    let failed = |refusal: Refusal| self.with_leader(refusal.failure);
                    let outcomes = outcomes.into_iter();
                    let outcomes = outcomes.map(|outcome| outcome.map_err(failed));
                    if may_have_run.load(Ordering::Relaxed) && !planted::active(Bug::HideRepeat) {
                        return outcomes.map(|outcome| of_repeat(outcome?)).collect();
                    }
                    outcomes.collect()
                }
                Err(failure) => vec![Err(failure); commands.len()],
            }
        })
    }

    /// The time that [`Replica::write_run`] adds to the deadline of these commands.
    pub fn transfer_time(commands: &[Command]) -> Duration {
        transfer_time(commands.iter().map(payload_bytes).sum())
    }

    /// Has the leader run commands.
    async fn pass_on(
        &self,
        leader: Leader,
        commands: &[Command],
        deadline: Instant,
    ) -> Result<Outcomes, Refusal> {
        let within = remaining(deadline);
        let ask = match commands {
            [command] => Ask::Write {
                command: Box::new(command.clone()),
                within,
            },
            _ => Ask::Writes {
                commands: commands.to_vec(),
                within,
            },
        };
        match self.ask_leader(leader, ask, deadline).await? {
            Tell::Outcome(outcome) if commands.len() == 1 => Ok(vec![Ok(outcome)]),
            Tell::Outcomes(outcomes) if outcomes.len() == commands.len() => Ok(outcomes),
            _ => Err(misunderstood()),
        }
    }

    /// Logs commands together as the leader. Returns their outcomes, and the views `after` so many of them, in rising
    /// order.
    pub(super) async fn write_observed(
        &self,
        commands: &[&Command],
        after: Vec<u32>,
        deadline: Instant,
    ) -> Result<Ended, Refusal> {
        if commands.is_empty() {
            return Ok(Ended::default());
        }
        if self.inner.shortage.is_on() {
            return Box::pin(self.write_frugally(commands, after, deadline)).await;
        }
        self.log_observed(commands, after, deadline).await
    }

    /// The same, even if the disk has little room.
    pub(super) async fn log_observed(
        &self,
        commands: &[&Command],
        after: Vec<u32>,
        deadline: Instant,
    ) -> Result<Ended, Refusal> {
        let proposed = self.inner.proposer.propose_all(commands, after)?;
        self.settle(proposed, deadline).await
    }

    /// Waits for the result of a proposal, as long as there can be one.
    async fn settle(&self, mut proposed: Proposed, deadline: Instant) -> Result<Ended, Refusal> {
        loop {
            let look = deadline.min(Instant::now() + LEASE_LOOK);
            if let Ok(answer) = timeout_at(look, proposed.answer()).await {
                return answer;
            }
            let late = Instant::now() >= deadline;
            if !late && self.has_quorum() {
                continue;
            }
            // A command that is under way may still take effect. One that waits in the queue has not begun.
            if proposed.is_waiting() {
                if proposed.withdraw() {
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
        _ => 0,
    }
}

/// The result of a command that was proposed again after an attempt of unknown outcome. If its session refuses it, that
/// says nothing of the earlier attempt. A caller that has sent it once would take the refusal as proof that it has not run.
fn of_repeat(outcome: Outcome) -> Result<Outcome, Failure> {
    use RejectionCode::{SessionExpired, SessionFull};
    match outcome {
        Err(rejection) if matches!(rejection.code, SessionExpired | SessionFull) => {
            Err(Failure::new(
                FailureCode::Timeout,
                "the leader was lost, and the command's session has expired or is full; its outcome is unknown",
            ))
        }
        outcome => Ok(outcome),
    }
}
