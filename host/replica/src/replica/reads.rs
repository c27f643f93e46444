//! Reads between the writes of a pipeline.
//!
//! The leader logs the writes together, and does not log the reads. When it applies the entry, it keeps a view after
//! every write that is followed by a read, and the read runs on that view. Such a view is correct for a linearizable
//! read:
//!
//! - The pipeline arrived before its entry was proposed. So everything that was answered before the read arrived is in
//!   the log before the entry, and in the view.
//! - The entry is committed and applied before the read is answered. So a later read sees a state that is
//!   not older.
//! - The view has the writes of its own connection before the read, and none after it. Another client may read the
//!   state after the whole entry meanwhile. That read happens at the same time as this one, and comes later in the log.
//! - The view has the time of the last command before it, which is in the log too. So a key that a read saw expired
//!   stays expired under every later leader, without another entry.

use std::{sync::Arc, time::Duration};

use hostd_machine::View;
use hostd_planted::{self as planted, Bug};
use hostd_protocol::{Command, Failure, FailureCode, Outcome};
use tokio::time::Instant;

use super::{handle::Replica, leader::remaining};
use crate::{messages::Refusal, propose::Ended, raft::apply::quarantined};

/// The results of commands, in their order.
pub(crate) type Outcomes = Vec<Result<Outcome, Refusal>>;

/// Commands, separated into writes and reads.
#[derive(Default)]
struct Sorted<'a> {
    writes: Vec<&'a Command>,
    /// Each with the number of the view that it needs.
    reads: Vec<(usize, Command)>,
    /// For each view, how many writes are before it.
    after: Vec<u32>,
    /// Whether each command is a read, in their order.
    is_read: Vec<bool>,
}

impl Replica {
    /// Runs commands as the leader, in their order and with nothing between them.
    pub(crate) async fn run_here(
        &self,
        commands: &[Command],
        deadline: Instant,
    ) -> Result<Outcomes, Refusal> {
        let reader = self.inner.hooks.reader.get();
        let Sorted {
            writes,
            reads,
            after,
            is_read,
        } = sort(&self.inner.views.latest(), commands, reader.is_some());
        let views_max = after.len();
        let Ended { outcomes, views } = self.write_observed(&writes, after, deadline).await?;
        let mut written = outcomes.into_iter().map(Ok);
        let Some(reader) = reader.filter(|_| !reads.is_empty()) else {
            return Ok(written.collect());
        };
        let read = if self.quarantined() {
            vec![Err(quarantined()); reads.len()]
        } else {
            let at = |view: usize| {
                let is_planted = planted::active(Bug::ReadPipelineEnd);
                views.get(if is_planted { views_max - 1 } else { view })
            };
            let count = reads.len();
            let seen = reads.into_iter();
            let seen = seen.map_while(|(view, read)| Some((Arc::clone(at(view)?), read)));
            let seen: Vec<_> = seen.collect();
            // The reader has its own references, and drops each view after its read.
            drop(views);
            let mut read = if seen.is_empty() {
                Vec::new()
            } else {
                reader(seen, before(deadline)).await
            };
            read.resize(count, Err(not_seen()));
            read
        };
        let mut read = read
            .into_iter()
            .map(|read| read.map_err(Refusal::untouched));
        let next = |is_read| if is_read { read.next() } else { written.next() };
        Ok(is_read.into_iter().filter_map(next).collect())
    }
}

/// Separates the reads after a write from the other commands. A transaction stays together, because it counts its
/// calls.
fn sort<'a>(view: &View, commands: &'a [Command], has_reader: bool) -> Sorted<'a> {
    let mut sorted = Sorted {
        writes: Vec::with_capacity(commands.len()),
        is_read: Vec::with_capacity(commands.len()),
        ..Sorted::default()
    };
    let is_transaction = commands
        .first()
        .and_then(Command::begins_transaction)
        .is_some();
    for command in commands {
        let before = sorted.writes.len() as u32;
        let is_read = before > 0 && has_reader && !is_transaction && view.only_reads(command);
        sorted.is_read.push(is_read);
        if !is_read {
            sorted.writes.push(command);
            continue;
        }
        if sorted.after.last() != Some(&before) {
            sorted.after.push(before);
        }
        sorted.reads.push((sorted.after.len() - 1, command.clone()));
    }
    sorted
}

/// The deadline for reads. The writes before them are done, and a follower that has forwarded the pipeline must learn
/// that in time.
fn before(deadline: Instant) -> Instant {
    deadline - (remaining(deadline) / 4).min(Duration::from_secs(1))
}

/// The error of a read without a view. Either keeping the old values would take too much memory, or this node received
/// the entry as part of a snapshot.
fn not_seen() -> Failure {
    Failure::new(
        FailureCode::Overloaded,
        "the writes before this read are done, but the state that it must see was not kept; send the read again",
    )
}
