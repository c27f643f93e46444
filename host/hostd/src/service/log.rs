//! Sends commands through the log. While a plugin's state is migrated, writes to it wait here and are tried again.

use std::time::Duration;

use hostd_protocol::{Command, Failure, FailureCode, Outcome, Rejection, Reply};
use tokio::time::{Instant, sleep};

use super::Service;

/// The pause between two attempts of a write that waits for a migration.
const MIGRATION_LOOK: Duration = Duration::from_millis(20);

/// Commands of one request are not tried again once their replies have this size. The client repeats them.
const REPLIES_BYTES_MAX: usize = 64 << 20;

/// The outcome of a command, or why it is not known.
pub(crate) type Ended = Result<Outcome, Failure>;

impl Service {
    /// Runs commands through the log, in this order and with nothing between them. `waiting` returns how many at the end
    /// cannot run now; these are tried again until the deadline.
    pub(crate) async fn log(
        &self,
        mut commands: &[Command],
        deadline: Instant,
        waiting: impl Fn(&[Ended]) -> usize,
    ) -> Vec<Ended> {
        let mut all = Vec::with_capacity(commands.len());
        let mut bytes = 0;
        // Why the remaining commands have waited.
        let mut reason: Option<Rejection> = None;
        loop {
            let mut ended = self.log_once(commands, deadline).await;
            if let Some(reason) = &reason {
                for (command, ended) in commands.iter().zip(&mut ended) {
                    // No session remembers a call that waited, so an earlier copy of it may still run, even if the last
                    // one has failed.
                    if ended.is_err() && matches!(command, Command::Call { once: Some(_), .. }) {
                        *ended = Err(still_migrating(reason.clone()));
                    }
                }
            }
            let replies = ended.iter().flatten().flatten();
            bytes += replies.map(Reply::size_bytes).sum::<usize>();
            let is_late = Instant::now() + MIGRATION_LOOK >= deadline;
            let again = if is_late || bytes > REPLIES_BYTES_MAX {
                0
            } else {
                waiting(&ended)
            };
            let left = ended.split_off(ended.len() - again);
            all.append(&mut ended);
            if left.is_empty() {
                return all;
            }
            reason = left.into_iter().find_map(|ended| ended.ok()?.err());
            commands = &commands[commands.len() - again..];
            sleep(MIGRATION_LOOK).await;
        }
    }
}

/// Whether a command cannot run now: it waits for a migration, for memory for its reply, or for the next leader.
pub(crate) fn waits(ended: &Ended) -> bool {
    matches!(ended, Ok(Err(rejection)) if rejection.code.is_for_now())
}

/// The error for a write that has waited too long for a migration.
pub(crate) fn still_migrating(rejection: Rejection) -> Failure {
    Failure::new(FailureCode::Timeout, rejection.message)
}
