//! Proposes writes so that each takes effect once, also if the leader is lost meanwhile.
//!
//! Redis clients, and HTTP clients without a key, cannot repeat a write safely. So a follower gives their writes request ids
//! in one of its own [sessions](super::sessions). If no answer comes, it logs a *probe* for each write: a call with the
//! same number that no plugin has.
//!
//! - If the write has run, the cluster takes the probe for a retry, and returns the write's outcome.
//! - If not, the probe uses the number up. So the write never runs, also if the old leader logs it later.
//!
//! Writes that have not run are then tried again like those that wait for a migration. Repeating the writes themselves
//! would not do: a read between them would see later ones, a transaction would find its watched keys changed by itself,
//! and a write that was refused as `busy` would run after those behind it.

use hostd_machine::Views;
use hostd_protocol::{
    Command, Failure, FailureCode, Once, Outcome, Rejection, RejectionCode, Reply,
};
use hostd_replica::{Replica, Writer};
use tokio::time::{Duration, Instant, sleep};

use super::sessions::{Session, Sessions};

/// How long probes are repeated for an attempt of a blocking command, and the pause between them. Its client waits anyway,
/// and what the attempt has taken would be lost otherwise.
const ATTEMPT_KNOWN_WITHIN: Duration = Duration::from_mins(1);
const PROBE_PAUSE: Duration = Duration::from_millis(50);

/// The outcome of a proposed command, or why it is not known.
pub(super) type Proposed = Result<Outcome, Failure>;

/// The plugin and the command of a probe. No plugin can have this name.
const PROBE: &str = "(probe)";

/// What a command is within its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    /// The first command of a transaction.
    Begin,
    /// A call that is logged: a write, or any call of a transaction.
    Logged,
    /// A read before a later write. Only the leader that applies the batch has the state that it must see.
    ReadBetween,
    /// A read after the last write.
    ReadAfter,
}

/// Proposes writes, and gives them request ids if they need some.
pub(super) struct Deduplicator {
    replica: Replica,
    views: Views,
    sessions: Sessions,
}

impl Deduplicator {
    pub(super) fn new(replica: Replica) -> Self {
        Self {
            views: replica.views(),
            replica,
            sessions: Sessions::default(),
        }
    }

    /// Proposes commands, in this order and with nothing between them. Calls that a lost leader has not run are refused as
    /// `busy`. The leader needs request ids only for the attempts of blocking commands, which outlast its leadership.
    #[hostd_planted::site("split-transaction")]
    pub(super) async fn propose_once(
        &self,
        commands: &[Command],
        is_read: &[bool],
        writer: Option<&Writer>,
        is_attempt: bool,
        deadline: Instant,
    ) -> Vec<Proposed> {
        let has_ids = have_ids(commands);
        if !has_ids
            && (is_attempt || !self.replica.is_leader())
            && let Some((principal, parts)) = self.parts(commands, is_read)
            // Boxed because it is large, and the leader seldom needs it.
            && let Some(results) = Box::pin(self.propose_with_ids(principal, commands, &parts, writer, is_attempt, deadline)).await
        {
            return results;
        }
        self.replica
            .propose(commands, writer, has_ids, deadline)
            .await
    }

    /// The identity of the client of a batch, and what each command is. `None` if the batch cannot get request ids, or has some already.
    fn parts<'a>(&self, commands: &'a [Command], is_read: &[bool]) -> Option<(&'a str, Vec<Part>)> {
        let principal = match commands.first()? {
            Command::Call { principal, .. } => principal.identity(),
            other => other.begins_transaction()?.0,
        };
        let parts = commands.iter().zip(is_read).map(|part| match part {
            (Command::Call { once: None, .. }, true) => Some(Part::ReadBetween),
            (Command::Call { once: None, .. }, false) => Some(Part::Logged),
            (other, _) => other.begins_transaction().map(|_| Part::Begin),
        });
        let mut parts: Vec<_> = parts.collect::<Option<_>>()?;
        let view = self.views.latest();
        let last = parts.iter().rposition(|part| *part == Part::Logged)?;
        parts[last + 1..].fill(Part::ReadAfter);
        // An admin may narrow the window before the batch is applied. Then a transaction does not begin, and the rest of a
        // pipeline does not run. Both are tried again.
        let logged = parts.iter().filter(|part| **part == Part::Logged).count();
        let fits = view.cluster().is_some() && logged as u64 <= view.limits().session_window;
        fits.then_some((principal, parts))
    }

    /// `None` if there is no session for the batch. Then nothing has run.
    #[hostd_planted::site("repeat-run")]
    async fn propose_with_ids(
        &self,
        principal: &str,
        commands: &[Command],
        parts: &[Part],
        writer: Option<&Writer>,
        is_attempt: bool,
        deadline: Instant,
    ) -> Option<Vec<Proposed>> {
        let mut session = match self.session(principal, deadline).await {
            Ok(session) => session?,
            Err(failure) => return Some(vec![Err(failure); commands.len()]),
        };
        let numbered = number(commands, parts, session.begin_batch());
        let mut results = self
            .replica
            .propose(&numbered, writer, false, deadline)
            .await;
        if let Some(Err(lost)) = results.first()
            && lost.code == FailureCode::Timeout
        {
            // Probes are small, but may take what is left of the writes' time.
            let deadline = deadline + Replica::transfer_time(commands);
            let probes = probes(numbered, parts);
            // The cost of a probe is not that of the write.
            let prober = writer.map(Writer::again);
            let writer = prober.as_ref();
            let mut found = self.replica.propose(&probes, writer, true, deadline).await;
            let known_by = Instant::now() + ATTEMPT_KNOWN_WITHIN;
            while is_attempt && found.iter().any(Result::is_err) && Instant::now() < known_by {
                sleep(PROBE_PAUSE).await;
                found = self.replica.propose(&probes, writer, true, known_by).await;
            }
            results = conclude(parts, found, lost);
            let has_run = matches!(results.first(), Some(first @ Ok(_)) if !must_wait(first));
            tracing::debug!(has_run, "writes without an answer were probed");
        } else if results.iter().any(has_no_session) {
            return None;
        } else {
            for result in &mut results {
                if let Ok(Err(rejection)) = result
                    && rejection.code == RejectionCode::SessionFull
                {
                    rejection.code = RejectionCode::Busy;
                }
            }
        }
        self.sessions.put_back(principal, session);
        Some(results)
    }

    /// A session that no other batch uses; `None` if the client cannot have one more.
    async fn session(
        &self,
        principal: &str,
        deadline: Instant,
    ) -> Result<Option<Session>, Failure> {
        if let Some(session) = self.sessions.take(principal) {
            return Ok(Some(session));
        }
        let Some(permit) = self.sessions.permit(principal) else {
            return Ok(None);
        };
        let open = [Command::OpenSession {
            principal: principal.to_owned(),
        }];
        // A second session does no harm.
        match self
            .replica
            .propose(&open, None, true, deadline)
            .await
            .pop()
        {
            Some(Ok(Ok(Reply::Integer(number)))) => Ok(Some(Session::new(number as u64, permit))),
            Some(Err(failure)) if failure.code == FailureCode::Timeout => Err(Failure::new(
                FailureCode::NoLeader,
                "no leader has answered in time; nothing was started",
            )),
            Some(Err(failure)) => Err(failure),
            _ => Ok(None),
        }
    }
}

/// Whether each command has a request id from its client. Such calls can be repeated, and none depends on another.
pub(super) fn have_ids(commands: &[Command]) -> bool {
    commands
        .iter()
        .all(|command| matches!(command, Command::Call { once: Some(_), .. }))
}

/// Whether a command could not run now: it waits for a migration, for memory for its reply, or for the next leader.
pub(super) fn must_wait(proposed: &Proposed) -> bool {
    matches!(proposed, Ok(Err(rejection)) if rejection.code.is_for_now())
}

/// Whether the cluster has forgotten the session of a call. That holds for all calls of a batch or for none.
fn has_no_session(proposed: &Proposed) -> bool {
    matches!(proposed, Ok(Err(rejection)) if rejection.code == RejectionCode::SessionExpired)
}

/// The commands with a number for each call that is logged.
fn number(commands: &[Command], parts: &[Part], mut next: impl FnMut() -> Once) -> Vec<Command> {
    let mut commands = commands.to_vec();
    for (command, part) in commands.iter_mut().zip(parts) {
        if let (Command::Call { once, .. }, Part::Logged) = (command, part) {
            *once = Some(next());
        }
    }
    commands
}

/// A probe for each numbered call, and then the reads after the last one.
fn probes(numbered: Vec<Command>, parts: &[Part]) -> Vec<Command> {
    let commands = numbered.into_iter().zip(parts);
    let probes = commands.filter_map(|(command, part)| match (command, part) {
        (
            Command::Call {
                principal, once, ..
            },
            Part::Logged,
        ) => Some(Command::Call {
            principal,
            plugin: Some(PROBE.into()),
            command: PROBE.into(),
            arguments: Vec::new(),
            once,
        }),
        (read, Part::ReadAfter) => Some(read),
        _ => None,
    });
    probes.collect()
}

/// The results of a batch whose answer was `lost`, from what its [`probes`] have `found`.
fn conclude(parts: &[Part], found: Vec<Proposed>, lost: &Failure) -> Vec<Proposed> {
    let mut found = found.into_iter();
    let mut next = || found.next().unwrap_or_else(|| Err(lost.clone()));
    let results = parts.iter().map(|part| match part {
        Part::Begin => Ok(Ok(Reply::Ok)),
        Part::Logged => of_probe(next(), lost),
        Part::ReadBetween => Err(Failure::new(
            FailureCode::Overloaded,
            "the leader changed while this pipeline was under way; send the read again",
        )),
        Part::ReadAfter => next(),
    });
    let mut results: Vec<_> = results.collect();
    // A transaction has begun if any of its calls has run.
    if let ([Part::Begin, ..], [begin, calls @ ..]) = (parts, &mut results[..]) {
        let not_run = Ok(Err(not_run()));
        if calls.iter().all(|call| *call == not_run) {
            *begin = not_run;
        } else if calls.iter().all(|call| *call == not_run || call.is_err()) {
            *begin = Err(lost.clone());
        }
    }
    results
}

/// The result of a call, from that of its probe.
fn of_probe(probe: Proposed, lost: &Failure) -> Proposed {
    use RejectionCode::{ReplyForgotten, SessionExpired, SessionFull, UnknownCommand};
    match probe {
        // If this is the call's own outcome, it has had no effect either.
        Ok(Err(rejection)) if rejection.code == UnknownCommand => Ok(Err(not_run())),
        Ok(Err(Rejection {
            code: ReplyForgotten | SessionExpired | SessionFull,
            ..
        }))
        | Err(_) => Err(lost.clone()),
        outcome => outcome,
    }
}

fn not_run() -> Rejection {
    Rejection::new(
        RejectionCode::Busy,
        "the leader changed before the command ran; send it again",
    )
}

#[cfg(test)]
mod tests {
    use super::Part::{Begin, Logged, ReadAfter, ReadBetween};
    use super::*;

    /// Takes and returns a letter for each result: `r` a reply, `e` an error of the plugin, `u` unknown command, `f`
    /// reply forgotten, `x` session expired, `l` no leader, `b` busy, `o` overloaded, `t` timeout.
    fn concluded(parts: &[Part], found: &str) -> String {
        let rejected = |code| Ok(Err(Rejection::new(code, "")));
        let failed = |code| Err(Failure::new(code, ""));
        let found = found.chars().map(|letter| match letter {
            'r' => Ok(Ok(Reply::Integer(1))),
            'e' => rejected(RejectionCode::Trapped),
            'u' => rejected(RejectionCode::UnknownCommand),
            'f' => rejected(RejectionCode::ReplyForgotten),
            'x' => rejected(RejectionCode::SessionExpired),
            _ => failed(FailureCode::NoLeader),
        });
        let lost = Failure::new(FailureCode::Timeout, "");
        let results = conclude(parts, found.collect(), &lost).into_iter();
        let letters = results.map(|result| match result {
            Ok(Ok(_)) => 'r',
            Ok(Err(rejection)) if rejection.code == RejectionCode::Busy => 'b',
            Ok(Err(_)) => 'e',
            Err(failure) if failure.code == FailureCode::Timeout => 't',
            Err(failure) if failure.code == FailureCode::Overloaded => 'o',
            Err(_) => 'l',
        });
        letters.collect()
    }

    #[test]
    fn a_write_has_run_has_not_run_or_stays_unknown() {
        assert_eq!(concluded(&[Logged; 6], "reufxl"), "rebttt");
        assert_eq!(concluded(&[Logged], ""), "t");
    }

    #[test]
    fn only_reads_after_the_last_write_are_answered() {
        let parts = [Logged, ReadBetween, Logged, ReadAfter];
        assert_eq!(concluded(&parts, "rrr"), "rorr");
        assert_eq!(concluded(&parts, "lll"), "totl");
    }

    #[test]
    fn a_transaction_is_tried_again_only_if_none_of_its_calls_has_run() {
        let parts = [Begin, Logged, Logged];
        assert_eq!(concluded(&parts, "uu"), "bbb");
        assert_eq!(concluded(&parts, "re"), "rre");
        assert_eq!(concluded(&parts, "fr"), "rtr");
        assert_eq!(concluded(&parts, "xx"), "ttt");
        assert_eq!(concluded(&parts, "fu"), "ttb");
    }
}
