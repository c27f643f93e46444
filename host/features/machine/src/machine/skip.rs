//! Names the command that stops a node, and rejects the commands that an operator has skipped.

use hostd_kernel::observer::{WorkItem, WorkListener};
use hostd_kernel::sessions::Admission;
use hostd_kernel::time::Moment;
use hostd_protocol::{Command, Once, Rejection};

use super::Machine;
use crate::Fault;

impl Machine {
    /// What is being applied, or was applied last. After a fault or a panic, that is its cause.
    pub fn work_item(&self) -> WorkItem {
        self.kernel.cursor.item
    }

    /// The plugin whose timer that is, if it is one.
    pub fn timer_owner(&self) -> Option<&str> {
        self.kernel.cursor.timer_owner.as_deref()
    }

    /// Sets or removes the listener to [`Machine::work_item`].
    pub fn observe_work(&mut self, listener: Option<WorkListener>) {
        self.kernel.observer.listener = listener;
    }

    /// The outcome of a skipped command that must not even begin.
    #[hostd_planted::site("skip-forgets-request-id")]
    pub(super) fn reject_skipped(
        &mut self,
        moment: &Moment<'_>,
        command: &Command,
    ) -> Result<Option<Rejection>, Fault> {
        if let Some(rejection) = self.kernel.cursor.rejection_of_all() {
            return Ok(Some(rejection));
        }
        let Some(rejection) = self.kernel.cursor.rejection() else {
            return Ok(None);
        };
        match command {
            // These ask the cursor where their work begins, and then record the rejection like any other.
            Command::Call { .. } | Command::Rows { .. } | Command::Respond(_) => return Ok(None),
            // The leader would log the same step again.
            Command::Work | Command::MigrationVerdict(_) => {
                let ids: Vec<u32> = self.kernel.state.migrations.keys().copied().collect();
                for id in ids {
                    self.kernel
                        .migrator(moment)
                        .fail_migration(id, rejection.message.clone())?;
                }
            }
            Command::Bulk { principal, change } => {
                let (once, now) = (
                    Once::Key(change.once.clone()),
                    self.kernel.state.system.running.steady,
                );
                let (sessions, limits) =
                    (&mut self.kernel.state.sessions, &self.kernel.state.limits);
                if let Ok(Admission::Run) = sessions.admit(&once, None, principal, now, limits) {
                    sessions.record(&once, None, principal, &Err(rejection.clone()), now, limits);
                }
            }
            _ => {}
        }
        Ok(Some(rejection))
    }
}
