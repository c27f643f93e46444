//! Runs the calls of one connection in the order in which they were sent.

use std::sync::Arc;

use hostd_gateway::{Caller, Service as _};
use hostd_protocol::{
    Access, Call, CallError, Command, Consistency, FailureCode, Outcome, RejectionCode, Reply,
    Request, Response,
};
use tokio::time::{Duration, Instant};

use super::between::call_of;
use super::calls::access;
use super::log::{Ended, still_migrating, waits};
use super::{Service, failure, patience};
use crate::audit::{self, Called};
use crate::metrics::{CommandCalls, Counters};

/// How long reads run before other tasks get the thread.
pub(super) const SLICE: Duration = Duration::from_micros(500);

/// Reads whose rows are fetched ahead. Large replies end a run early, and the work for the others is lost.
const PREFETCHED_MAX: usize = 64;

/// Calls that go through the log together: a write, and the reads and writes after it.
#[derive(Default)]
struct Run {
    calls: Vec<Call>,
    /// Whether each only reads.
    is_read: Vec<bool>,
}

impl Service {
    /// Calls commands. Writes are logged in this order, and a read sees the writes before it. Calls that are refused or not known
    /// are answered in their place.
    pub(super) async fn call_all(
        &self,
        caller: &Caller,
        calls: Vec<Call>,
        mut has_written: bool,
    ) -> Vec<Result<Reply, CallError>> {
        let mut answers = Vec::with_capacity(calls.len());
        let mut run = Run {
            calls: Vec::with_capacity(calls.len()),
            is_read: Vec::with_capacity(calls.len()),
        };
        for call in calls {
            let access = self.plain_access(&caller.identity, &call);
            let joins = match access {
                Some(Access::Write) => true,
                // `hostd dev` is told only of reads that run by themselves.
                Some(Access::Read) => !run.calls.is_empty() && self.reads.is_none(),
                None => false,
            };
            if joins {
                run.calls.push(call);
                run.is_read.push(access == Some(Access::Read));
                continue;
            }
            let before = std::mem::take(&mut run);
            has_written |= !before.calls.is_empty();
            answers.extend(self.run_all(caller, before, has_written).await);
            if access == Some(Access::Read) {
                let alone = [call];
                let read = self.read_all(caller, &alone, usize::MAX, has_written);
                answers.extend(read.await);
            } else {
                answers.push(self.call_alone(caller, call).await);
                has_written = true;
            }
        }
        answers.extend(self.run_all(caller, run, has_written).await);
        answers
    }

    /// Answers a call that needs a closer look.
    async fn call_alone(&self, caller: &Caller, call: Call) -> Result<Reply, CallError> {
        // Boxed because it is large, and most calls do not need it.
        reply(Box::pin(self.handle(caller, Request::Call(call))).await?)
    }

    /// Whether the call writes or reads; `None` if it must be looked at more closely.
    fn plain_access(&self, principal: &str, call: &Call) -> Option<Access> {
        let known = self
            .is_open()
            .then(|| access(&self.views.latest(), principal, call));
        known?.ok()
    }

    /// Calls commands that only read. Checks once that this node is up to date. Stops when the replies have `bytes_max`.
    pub(super) async fn read_all(
        &self,
        caller: &Caller,
        calls: &[Call],
        bytes_max: usize,
        has_written: bool,
    ) -> Vec<Result<Reply, CallError>> {
        let begun = Instant::now();
        let longest = calls.iter().map(|call| call.timeout_ms).max();
        let deadline = begun + patience(longest.unwrap_or(0));
        let fresh = match self.until_open().await {
            Ok(()) => {
                let fresh = self.freshen(deadline, has_written).await;
                fresh.map_err(CallError::from)
            }
            Err(founding) => Err(founding),
        };
        let mut answers = Vec::with_capacity(calls.len());
        let mut counters = Counters::new(&self.calls, &self.views);
        let mut now = Instant::now();
        let (mut bytes, mut resumed) = (0, now);
        if calls.len() > 1 {
            self.views
                .latest()
                .prefetch(&calls[..calls.len().min(PREFETCHED_MAX)]);
        }
        // All have the same time, so at most one entry is logged for it.
        let time = self.read_time(Consistency::Linearizable);
        for call in calls {
            if bytes >= bytes_max {
                break;
            }
            if now - resumed > SLICE {
                tokio::task::yield_now().await;
                resumed = Instant::now();
            }
            let found = match &fresh {
                Ok(()) => self.look(caller, call, time, deadline).await,
                Err(error) => Err(error.clone()),
            };
            let answer = found.and_then(|found| Ok(found.outcome?));
            now = Instant::now();
            let answer = if is_open_to_doubt(&answer) {
                self.call_alone(caller, call.clone()).await
            } else {
                let counted = counters.of(call);
                counted.ended(now - begun, answer.as_ref());
                answer
            };
            bytes += answer.as_ref().map_or(0, Reply::size_bytes);
            answers.push(answer);
        }
        answers
    }

    /// Sends writes through the log in their order, with the reads between them.
    async fn run_all(
        &self,
        caller: &Caller,
        Run { calls, is_read }: Run,
        has_written: bool,
    ) -> Vec<Result<Reply, CallError>> {
        let Some(longest) = calls.iter().map(|call| call.timeout_ms).max() else {
            return Vec::new();
        };
        let begun = Instant::now();
        let deadline = begun + patience(longest);
        if let Err(refused) = self.ensure_proved(caller, deadline).await {
            return calls.iter().map(|_| Err(refused.clone().into())).collect();
        }
        let counted = self.count(&calls);
        let calls = calls.into_iter();
        let commands: Vec<_> = calls.map(|call| command(caller, call)).collect();
        let mut answers = self.write_all(&commands, &is_read, deadline).await;
        let begun_count = answers.len() - last(&answers, &is_read, could_not_begin);
        let rest = commands.iter().zip(&mut answers).zip(&is_read);
        let reads = rest.skip(begun_count).filter(|(_, is_read)| **is_read);
        let reads: Vec<_> = reads.map(|(read, _)| read).collect();
        if !reads.is_empty() {
            let has_written = has_written || begun_count > 0;
            self.read_alone(caller, reads, has_written, deadline).await;
        }
        self.note_ended(caller, &commands, counted, &answers, begun.elapsed());
        answers
    }

    /// Answers the reads of a pipeline whose writes were not logged, such as on a full disk.
    async fn read_alone(
        &self,
        caller: &Caller,
        reads: Vec<(&Command, &mut Result<Reply, CallError>)>,
        has_written: bool,
        deadline: Instant,
    ) {
        let fresh = self.freshen(deadline, has_written).await;
        let time = self.read_time(Consistency::Linearizable);
        for (command, answer) in reads {
            let Some((_, call)) = call_of(command.clone()) else {
                continue;
            };
            *answer = match &fresh {
                Ok(()) => {
                    let found = self.look(caller, &call, time, deadline).await;
                    found.and_then(|found| Ok(found.outcome?))
                }
                Err(failure) => Err(failure.clone().into()),
            };
        }
    }

    /// Finds the counters of calls.
    pub(super) fn count(&self, calls: &[Call]) -> Vec<Arc<CommandCalls>> {
        let mut counters = Counters::new(&self.calls, &self.views);
        let calls = calls.iter();
        calls.map(|call| Arc::clone(counters.of(call))).collect()
    }

    /// Counts calls that went through the log, and notes refused ones in the audit log.
    pub(super) fn note_ended(
        &self,
        caller: &Caller,
        commands: &[Command],
        counted: Vec<Arc<CommandCalls>>,
        answers: &[Result<Reply, CallError>],
        took: Duration,
    ) {
        for ((command, counted), answer) in commands.iter().zip(counted).zip(answers) {
            counted.ended(took, answer.as_ref());
            // The access rules can change before the log applies a call.
            if let Err(error) = answer
                && audit::is_refusal(error)
                && let Some(called) = Called::of_command(command)
            {
                let what = called.name(&self.views.latest());
                self.audit.note(caller, &what, Err(error));
            }
        }
    }

    /// Runs commands that write, with reads between them, through the log.
    pub(super) async fn write_all(
        &self,
        commands: &[Command],
        is_read: &[bool],
        deadline: Instant,
    ) -> Vec<Result<Reply, CallError>> {
        let waiting = |ended: &[Ended]| last(ended, &is_read[is_read.len() - ended.len()..], waits);
        let ended = self.log(commands, deadline, waiting).await;
        self.answers(commands, ended)
    }

    /// The answers to commands that went through the log.
    pub(super) fn answers(
        &self,
        commands: &[Command],
        ended: impl IntoIterator<Item = Ended>,
    ) -> Vec<Result<Reply, CallError>> {
        let ended = commands.iter().zip(ended);
        let answers = ended.map(|(command, ended)| {
            answer(ended?.map_err(|refused| self.advised_logged(command, refused)))
        });
        answers.collect()
    }
}

/// Whether a failed read must be tried again as a single call. Once this node is up to date, the command may be known
/// or allowed. If it is not, the single call is noted in the audit log.
fn is_open_to_doubt(answer: &Result<Reply, CallError>) -> bool {
    use RejectionCode::{PermissionDenied, ReadOnly, UnknownCommand};
    matches!(answer, Err(CallError::Rejected(rejection))
        if matches!(rejection.code, PermissionDenied | ReadOnly | UnknownCommand))
}

fn reply(response: Response) -> Result<Reply, CallError> {
    match response {
        Response::Reply(reply) => Ok(reply),
        _ => Err(failure(
            FailureCode::Fault,
            "the node's answer does not fit the question",
        )),
    }
}

fn answer(outcome: Outcome) -> Result<Reply, CallError> {
    match outcome {
        Err(rejection) if rejection.code == RejectionCode::Migrating => {
            Err(still_migrating(rejection).into())
        }
        outcome => Ok(outcome?),
    }
}

pub(super) fn command(caller: &Caller, call: Call) -> Command {
    Command::Call {
        principal: caller.identity.to_string(),
        plugin: call.plugin,
        command: call.command,
        arguments: call.arguments,
        once: call.once,
    }
}

/// The length of the longest tail that starts with a write, and in which `such` is true of every write.
fn last<T>(ended: &[T], is_read: &[bool], such: impl Fn(&T) -> bool) -> usize {
    let mut count = 0;
    let from_the_end = ended.iter().zip(is_read).rev();
    for (place, (ended, is_read)) in from_the_end.enumerate() {
        match (*is_read, such(ended)) {
            (true, _) => {}
            (false, true) => count = place + 1,
            (false, false) => break,
        }
    }
    count
}

/// Whether it is certain that a write was not logged.
fn could_not_begin(answer: &Result<Reply, CallError>) -> bool {
    use FailureCode::{NoLeader, NoQuorum, NoSpace, Overloaded};
    matches!(answer, Err(CallError::Failed(failure))
        if matches!(failure.code, NoLeader | NoQuorum | NoSpace | Overloaded))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_tried_again_with_the_reads_after_them() {
        // W and R are calls that were done, w and r those that were not.
        let again = |ended: &str| {
            let ended: Vec<char> = ended.chars().collect();
            let is_read: Vec<_> = ended.iter().map(|one| "rR".contains(*one)).collect();
            last(&ended, &is_read, |one| *one == 'w')
        };
        assert_eq!(again("WRW"), 0);
        assert_eq!(again("WRWR"), 0);
        assert_eq!(again("WRwRw"), 3);
        assert_eq!(again("WRwrwR"), 4);
        assert_eq!(
            again("wRWrw"),
            1,
            "never past a write that has taken effect"
        );
        assert_eq!(again("wr"), 2);
    }
}
