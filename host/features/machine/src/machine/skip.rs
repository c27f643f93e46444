//! Knows which command is being applied, so that a node can name the one that stops it, and rejects the commands that an
//! operator has skipped.
//!
//! It must not know: how a failure is noticed, or how a skip gets into the log.

use std::sync::Arc;

use hostd_protocol::{Batch, Command, Once, Rejection, RejectionCode, Revision, Skipped};

use super::Machine;
use crate::Fault;
use crate::sessions::Admission;
use crate::time::Moment;

/// A command of the log, or one of the timers that it fires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// The command. An entry without commands has position 0.
    pub revision: Revision,
    /// The timer, counted from 1; 0 for the command itself.
    pub timer: u32,
}

/// Is called before the machine works on a place.
pub type PlaceObserver = Arc<dyn Fn(Place) + Send + Sync>;

/// Where the machine is in the log.
#[derive(Default)]
pub(crate) struct Cursor {
    place: Place,
    /// The parts of the current command that are skipped.
    skipped: Vec<Skipped>,
    /// The plugin of the current timer, once it is known.
    pub(crate) timer_owner: Option<Arc<str>>,
    observer: Option<PlaceObserver>,
}

impl Cursor {
    pub(super) fn begin_entry(&mut self, index: u64) {
        self.place.revision = Revision::start_of(index);
        self.skipped.clear();
        self.set_timer(0);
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
        self.place.revision = revision;
        self.set_timer(0);
    }

    /// Moves on to a timer of the current command, or with 0 back to the command itself.
    pub(crate) fn set_timer(&mut self, timer: u32) {
        self.place.timer = timer;
        self.timer_owner = None;
        if let Some(observer) = &self.observer {
            observer(self.place);
        }
    }

    /// The outcome of the current work, if that is skipped.
    pub(crate) fn rejection(&self) -> Option<Rejection> {
        let part = match self.place.timer {
            0 => Skipped::Work,
            number => Skipped::Timer(number),
        };
        self.skipped.contains(&part).then(rejection)
    }
}

impl Machine {
    /// What is being applied, or was applied last. After a fault or a panic, that is its cause.
    pub fn place(&self) -> Place {
        self.cursor.place
    }

    /// The plugin whose timer that is, if it is one.
    pub fn timer_owner(&self) -> Option<&str> {
        self.cursor.timer_owner.as_deref()
    }

    /// Sets or removes the observer of [`Machine::place`].
    pub fn observe_places(&mut self, observer: Option<PlaceObserver>) {
        self.cursor.observer = observer;
    }

    /// The outcome of a skipped command that must not even begin.
    #[hostd_planted::site("skip-forgets-request-id")]
    pub(super) fn reject_skipped(
        &mut self,
        moment: &Moment<'_>,
        command: &Command,
    ) -> Result<Option<Rejection>, Fault> {
        if self.cursor.skipped.contains(&Skipped::All) {
            return Ok(Some(rejection()));
        }
        let Some(rejection) = self.cursor.rejection() else {
            return Ok(None);
        };
        match command {
            // These ask the cursor where their work begins, and then record the rejection like any other.
            Command::Call { .. } | Command::Rows { .. } | Command::Respond(_) => return Ok(None),
            // The leader would log the same step again.
            Command::Work | Command::MigrationVerdict(_) => {
                let ids: Vec<u32> = self.state.migrations.keys().copied().collect();
                for id in ids {
                    self.migrator(moment)
                        .fail_migration(id, rejection.message.clone())?;
                }
            }
            Command::Bulk { principal, change } => {
                let (once, now) = (
                    Once::Key(change.once.clone()),
                    self.state.system.running.steady,
                );
                let (sessions, limits) = (&mut self.state.sessions, &self.state.limits);
                if let Ok(Admission::Run) = sessions.admit(&once, None, principal, now, limits) {
                    sessions.record(&once, None, principal, &Err(rejection.clone()), now, limits);
                }
            }
            _ => {}
        }
        Ok(Some(rejection))
    }
}

/// Fixed by the cluster version.
fn rejection() -> Rejection {
    let message = "an operator has skipped this command, because it met a bug in hostd. It had no effect. Do not repeat it \
                   before hostd is fixed";
    Rejection::new(RejectionCode::Rejected("skipped".into()), message)
}
