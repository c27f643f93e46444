//! Proposes writes again that could not run yet, as during a migration. It must not know what they
//! do.

use hostd_gateway::Mode;
use hostd_protocol::{Command, Failure, FailureCode, Rejection, RejectionCode, Reply};
use hostd_replica::Writer;
use tokio::time::{Duration, Instant, sleep};

use super::Core;
use super::deduplicate::{Proposed, have_ids, must_wait};

/// The pause before a write that could not run, as during a migration, is proposed again.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Writes of a pipeline are not proposed again once its replies have this size. The client repeats them.
const RETRIED_BYTES_MAX: usize = 64 << 20;

/// Replaces the results in `proposed` that say "not now" by those of further proposals.
pub(super) async fn retry(
    core: &Core,
    commands: &[Command],
    is_read: &[bool],
    mode: &Mode,
    proposed: &mut Vec<Proposed>,
    writer: Option<&Writer>,
    deadline: Instant,
) {
    if have_ids(commands) {
        return retry_each(core, commands, proposed, writer, deadline).await;
    }
    // Only a whole transaction or the end of a pipeline, so that no write runs after a later one.
    let is_attempt = matches!(mode, Mode::Attempt);
    loop {
        let again = match mode {
            Mode::Transaction(_) if proposed.first().is_some_and(must_wait) => proposed.len(),
            Mode::Transaction(_) => 0,
            _ => tail_length(proposed, is_read, must_wait),
        };
        if again == 0 || !may_retry(proposed, deadline) {
            return;
        }
        let first = proposed.len() - again;
        proposed.truncate(first);
        sleep(RETRY_PAUSE).await;
        let (commands, is_read) = (&commands[first..], &is_read[first..]);
        let round = core
            .deduplicator
            .propose_once(commands, is_read, writer, is_attempt, deadline);
        proposed.extend(round.await);
    }
}

/// Proposes calls with request ids again while they must wait, wherever they are in their batch. The size of the other
/// replies does not end that, because the client has sent each call by itcore.
async fn retry_each(
    core: &Core,
    commands: &[Command],
    proposed: &mut [Proposed],
    writer: Option<&Writer>,
    deadline: Instant,
) {
    while is_retried_here(proposed) && Instant::now() + RETRY_PAUSE < deadline {
        sleep(RETRY_PAUSE).await;
        let again: Vec<_> = commands
            .iter()
            .zip(&*proposed)
            .filter(|(_, result)| must_wait(result))
            .map(|(command, _)| command.clone())
            .collect();
        let round = core.replica.propose(&again, writer, true, deadline).await;
        replace_waiting(proposed, round);
    }
}

/// Whether this node retries the calls with request ids that must wait. Answers that are ready do not wait for a migration,
/// which may outlast their deadline: the other calls end with `timeout`, and their client repeats them.
fn is_retried_here(proposed: &[Proposed]) -> bool {
    let is_busy =
        |result: &Proposed| matches!(result, Ok(Err(it)) if it.code == RejectionCode::Busy);
    proposed.iter().all(must_wait) || proposed.iter().any(is_busy)
}

/// Replaces the results of the calls with request ids that had to wait by those of their next `round`.
fn replace_waiting(proposed: &mut [Proposed], round: Vec<Proposed>) {
    let waiting = proposed.iter_mut().filter(|result| must_wait(result));
    for (result, next) in waiting.zip(round) {
        *result = match (&*result, next) {
            // No session remembers a call that had to wait, so an earlier copy of it may still run.
            (Ok(Err(reason)), Err(_)) => Err(waited_too_long(reason.clone())),
            (_, next) => next,
        };
    }
}

fn may_retry(proposed: &[Proposed], deadline: Instant) -> bool {
    let replies = proposed.iter().flatten().flatten();
    Instant::now() + RETRY_PAUSE < deadline
        && replies.map(Reply::size_bytes).sum::<usize>() <= RETRIED_BYTES_MAX
}

/// The error for a write that has waited for a migration until its deadline.
pub(super) fn waited_too_long(rejection: Rejection) -> Failure {
    Failure::new(FailureCode::Timeout, rejection.message)
}

/// The length of the longest tail that starts with a write, and in which `such` is true of every write.
pub(super) fn tail_length<T>(results: &[T], is_read: &[bool], such: impl Fn(&T) -> bool) -> usize {
    let mut length = 0;
    let from_the_end = results.iter().zip(is_read).rev();
    for (behind, (result, is_read)) in from_the_end.enumerate() {
        match (*is_read, such(result)) {
            (true, _) => {}
            (false, true) => length = behind + 1,
            (false, false) => break,
        }
    }
    length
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
            tail_length(&ended, &is_read, |one| *one == 'w')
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

    #[test]
    fn an_answer_does_not_wait_for_the_migration_that_another_call_needs() {
        let refused = |code| -> Proposed { Ok(Err(Rejection::new(code, "later"))) };
        let migrating = || refused(RejectionCode::Migrating);
        assert!(is_retried_here(&[migrating(), migrating()]));
        assert!(!is_retried_here(&[Ok(Ok(Reply::Ok)), migrating()]));
        assert!(is_retried_here(&[
            Ok(Ok(Reply::Ok)),
            refused(RejectionCode::Busy)
        ]));
    }

    #[test]
    fn only_calls_that_had_to_wait_get_new_results_and_a_failed_retry_is_uncertain() {
        let busy = Rejection::new(RejectionCode::Busy, "busy");
        let done = |number| -> Proposed { Ok(Ok(Reply::Integer(number))) };
        let mut proposed = [Ok(Err(busy.clone())), done(1), Ok(Err(busy.clone()))];
        let no_leader = Err(Failure::new(FailureCode::NoLeader, ""));
        replace_waiting(&mut proposed, vec![done(2), no_leader]);
        assert_eq!(proposed, [done(2), done(1), Err(waited_too_long(busy))]);
    }
}
