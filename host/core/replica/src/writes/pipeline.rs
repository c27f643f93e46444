//! Pipelined reads: the reads between the writes of a pipeline.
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

use futures_util::future::BoxFuture;
use hostd_machine::View;
use hostd_protocol::{Command, Failure, FailureCode, Outcome};
use tokio::time::Instant;

use crate::{
    messages::{Outcomes, Refusal},
    proposer::Completed,
    raft::apply::quarantined,
};

/// Answers reads in their order, each on its view, until a deadline. The node decides how queries share its threads.
pub type Reader = Arc<
    dyn Fn(Vec<(Arc<View>, Command)>, Instant) -> BoxFuture<'static, Vec<Result<Outcome, Failure>>>
        + Send
        + Sync,
>;

/// The commands of a pipeline that are logged.
pub(super) struct Writes<'a> {
    pub(super) commands: Vec<&'a Command>,
    /// After how many of them a view is needed, in rising order.
    pub(super) views_after: Vec<u32>,
}

/// The commands of a pipeline that are not logged.
pub(super) struct Reads {
    /// Each with the index of the view that it needs.
    commands: Vec<(usize, Command)>,
    /// For each command of the pipeline, whether it is one of these. Empty if none is.
    is_read: Vec<bool>,
}

/// Separates the reads after a write from the other commands. A transaction stays together, because it counts its
/// calls.
pub(super) fn split<'a>(
    view: &View,
    commands: &'a [Command],
    has_reader: bool,
) -> (Writes<'a>, Reads) {
    let mut writes = Writes {
        commands: Vec::with_capacity(commands.len()),
        views_after: Vec::new(),
    };
    let mut reads = Reads {
        commands: Vec::new(),
        is_read: Vec::new(),
    };
    let is_transaction = commands
        .first()
        .and_then(Command::begins_transaction)
        .is_some();
    let mut last = None;
    let mut only_reads = |command: &'a Command| {
        let name = name_of_possible_read(command);
        let known = last.filter(|(other, _)| *other == name);
        let is_read = known.map_or_else(|| view.only_reads(command), |(_, is_read)| is_read);
        last = Some((name, is_read));
        is_read
    };
    for (position, command) in commands.iter().enumerate() {
        let before = writes.commands.len() as u32;
        let is_read = before > 0 && has_reader && !is_transaction && only_reads(command);
        if !is_read {
            writes.commands.push(command);
            continue;
        }
        reads.is_read.resize(commands.len(), false);
        reads.is_read[position] = true;
        if writes.views_after.last() != Some(&before) {
            writes.views_after.push(before);
        }
        reads
            .commands
            .push((writes.views_after.len() - 1, command.clone()));
    }
    (writes, reads)
}

/// All that [`View::only_reads`] depends on, so that a run of like calls needs one look-up.
fn name_of_possible_read(command: &Command) -> Option<(Option<&str>, &str)> {
    match command {
        Command::Call {
            plugin,
            command,
            once: None,
            ..
        } => Some((plugin.as_deref(), command.as_str())),
        _ => None,
    }
}

impl Reads {
    pub(super) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Runs each read on its view. Returns the results of the whole pipeline, in its order.
    #[hostd_planted::site("read-pipeline-end")]
    pub(super) async fn run(
        self,
        reader: &Reader,
        Completed {
            outcomes, views, ..
        }: Completed,
        is_quarantined: bool,
        deadline: Instant,
    ) -> Outcomes {
        let count = self.commands.len();
        let read = if is_quarantined {
            vec![Err(quarantined()); count]
        } else {
            let reads = self.commands.into_iter();
            let reads = reads.map_while(|(view, read)| Some((Arc::clone(views.get(view)?), read)));
            let reads: Vec<_> = reads.collect();
            // The reader has its own references, and drops each view after its read.
            drop(views);
            let mut read = if reads.is_empty() {
                Vec::new()
            } else {
                reader(reads, before(deadline)).await
            };
            read.resize(count, Err(no_view()));
            read
        };
        let mut read = read
            .into_iter()
            .map(|read| read.map_err(Refusal::untouched));
        let mut written = outcomes.into_iter().map(Ok);
        let next = |is_read| if is_read { read.next() } else { written.next() };
        self.is_read.into_iter().filter_map(next).collect()
    }
}

/// The deadline for reads. The writes before them are done, and a follower that has forwarded the pipeline must learn
/// that in time.
fn before(deadline: Instant) -> Instant {
    let remaining = deadline.saturating_duration_since(Instant::now());
    deadline - (remaining / 4).min(Duration::from_secs(1))
}

/// The error of a read without a view. Either keeping the old values would take too much memory, or this node received
/// the entry as part of a snapshot.
fn no_view() -> Failure {
    Failure::new(
        FailureCode::Overloaded,
        "the writes before this read are done, but the state that it must see was not kept; send the read again",
    )
}
