//! Runs the commands of a batch one after another.

use std::sync::Arc;

use hostd_protocol::{Batch, Command, Limits, Reply, Revision};

use super::{Applied, Machine, transaction};
use crate::moment::Moment;
use crate::sandbox::ReplyRoom;
use crate::{Fault, Position};

/// Limit for all replies of one batch together, and the size up to which a reply is always accepted. Part of the
/// rules.
const BATCH_REPLY_BYTES_MAX: usize = 64 << 20;
const SMALL_REPLY_BYTES: usize = 4 << 10;

/// Limit for replaced values that views keep. Over it, no view is made in the middle of a batch: each append to a
/// large value writes the whole value again.
const KEPT_BYTES_MAX: usize = 64 << 20;

/// Commands whose rows are fetched from memory together.
const FETCHED_TOGETHER: usize = 32;

impl Machine {
    /// Runs the commands of a batch, and makes a view of the state after as many of them as `observed` says.
    pub(super) fn apply_batch(
        &mut self,
        position: Position,
        batch: Batch,
        mut observed: &[u32],
        applied: &mut Applied,
    ) -> Result<(), Fault> {
        self.batch_reply_bytes = 0;
        applied.outcomes.reserve(batch.commands.len());
        applied.fuel.reserve(batch.commands.len());
        let mut commands = batch.commands.into_iter();
        // The plugins as watchers know them.
        let mut plugins = Arc::clone(&self.state.catalogue);
        // The number of calls left of a transaction that did not begin, and of one that did.
        let (mut held_back, mut together) = (0, 0);
        let mut offset = 0;
        while let Some(command) = commands.next() {
            if (offset as usize).is_multiple_of(FETCHED_TOGETHER) {
                self.fetch_rows(commands.as_slice());
            }
            let moment = Moment {
                revision: Revision {
                    index: position.index,
                    position: offset,
                },
                now: self.state.advance(batch.time + u64::from(offset)),
                seed: &batch.seed,
            };
            let fuel_before = self.state.system.running.fuel;
            let outcome = if held_back > 0 {
                held_back -= 1;
                transaction::not_begun()
            } else {
                if together == 0 {
                    self.fuel_together = None;
                } else {
                    together -= 1;
                }
                let begins = transaction::calls(&command);
                let behind = commands.as_slice();
                let outcome = self.command(&moment, command, behind, &mut applied.events)?;
                match begins {
                    0 => {}
                    calls if outcome == Ok(Reply::Ok) => together = calls,
                    calls => held_back = calls,
                }
                outcome
            };
            if !Arc::ptr_eq(&plugins, &self.state.catalogue) {
                let before = std::mem::replace(&mut plugins, Arc::clone(&self.state.catalogue));
                if self.collector.note_plugins(&before, &plugins) {
                    self.state.system.removals.note_all(position.index);
                }
            }
            self.collector.end_command(moment.revision);
            self.batch_reply_bytes += outcome.as_ref().map_or(0, Reply::size_bytes);
            applied.outcomes.push(outcome);
            applied
                .fuel
                .push(self.state.system.running.fuel - fuel_before);
            offset += 1;
            if let [after, rest @ ..] = observed
                && *after == offset
            {
                let has_room = self.state.layers.kept_bytes() < KEPT_BYTES_MAX;
                if has_room {
                    applied.views.push(Arc::new(self.view()));
                }
                observed = if has_room { rest } else { &[] };
            }
        }
        applied.changed = self.collector.end_entry();
        Ok(())
    }

    /// Brings the rows that the next commands probably need into the processor's cache.
    fn fetch_rows(&self, next: &[Command]) {
        let next = next.iter().take(FETCHED_TOGETHER);
        let keys = next.filter_map(|command| match command {
            Command::Call {
                plugin,
                command,
                arguments,
                ..
            } => Some((plugin.as_deref(), command.as_str(), &arguments.first()?[..])),
            _ => None,
        });
        self.state
            .layers
            .prefetch(&self.state.catalogue.likely_rows(keys));
    }

    /// The size that the next reply may have. All replies of a batch are in memory at the same
    /// time, so once they are large, only small ones are taken.
    pub(super) fn reply_room(&self, limits: &Limits) -> ReplyRoom {
        let left = BATCH_REPLY_BYTES_MAX.saturating_sub(self.batch_reply_bytes);
        let alone = limits.reply_bytes_max as usize;
        let bytes_max = alone.min(left.max(SMALL_REPLY_BYTES));
        // A call of a transaction cannot be retried alone.
        let may_come_again = self.fuel_together.is_none();
        ReplyRoom {
            bytes_max,
            grows: may_come_again && bytes_max < alone,
        }
    }

    /// Whether the replies of the running batch leave a transaction less than half of what they may have.
    pub(super) fn has_large_replies(&self) -> bool {
        self.batch_reply_bytes > BATCH_REPLY_BYTES_MAX / 2
    }
}
