//! Knows which command is being applied, so that a node can name the one that stops it, and rejects the commands that an
//! operator has skipped.
//!
//! It must not know: how a failure is noticed, or how a skip gets into the log.

use std::sync::Arc;

use hostd_protocol::{Batch, Command, Rejection, RejectionCode, Revision, Skipped};

use super::Kernel;
use crate::observer::WorkItem;

/// Where the kernel is in the log.
#[derive(Default)]
pub struct Cursor {
    /// What is being applied, or was applied last. After a fault or a panic, that is its cause.
    pub item: WorkItem,
    /// The parts of the current command that are skipped.
    skipped: Vec<Skipped>,
    /// The plugin of the current timer, once it is known.
    pub timer_owner: Option<Arc<str>>,
}

impl Cursor {
    pub(super) fn begin_entry(&mut self, index: u64) {
        self.item.revision = Revision::start_of(index);
        self.skipped.clear();
    }

    #[hostd_planted::site("skip-whole-batch")]
    pub(super) fn begin_command(&mut self, revision: Revision, batch: &Batch) {
        self.skipped.clear();
        for command in batch.commands.iter().rev() {
            let Command::Skip { position, part } = command else {
                break;
            };
            if *position == revision.position {
                self.skipped.push(*part);
            }
        }
        self.item.revision = revision;
    }

    /// The outcome of the current command, if that is skipped with all its timers.
    #[inline]
    pub fn rejection_of_all(&self) -> Option<Rejection> {
        self.skipped.contains(&Skipped::All).then(rejection)
    }

    /// The outcome of the current work, if that is skipped.
    #[inline]
    pub fn rejection(&self) -> Option<Rejection> {
        let part = match self.item.timer {
            0 => Skipped::Work,
            number => Skipped::Timer(number),
        };
        self.skipped.contains(&part).then(rejection)
    }
}

impl Kernel {
    /// Moves on to a timer of the current command, or with 0 back to the command itself.
    #[inline]
    pub fn set_timer(&mut self, timer: u32) {
        self.cursor.item.timer = timer;
        self.cursor.timer_owner = None;
        self.observer.begins(self.cursor.item);
    }
}

/// Fixed by the cluster version.
fn rejection() -> Rejection {
    let message = "an operator has skipped this command, because it met a bug in hostd. It had no effect. Do not repeat it \
                   before hostd is fixed";
    Rejection::new(RejectionCode::Rejected("skipped".into()), message)
}
