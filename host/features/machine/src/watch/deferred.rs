//! Values in pieces that a command reports without writing them, as a new TTL or name does. They are joined from a snapshot
//! of the state when a watcher reads them.
//!
//! They count towards the history with their full size. So the next checkpoint, which saves the history and thereby releases
//! the snapshots, joins no more than the history holds.

use std::fmt;
use std::sync::Arc;

use hostd_protocol::{ChangeEvent, Changed, database};
use hostd_store::{Layers, Writes};
use parking_lot::Mutex;

use super::pieces::Location;

/// A value that is not joined yet.
pub(super) struct DeferredValue {
    /// Position of its change among those of the command.
    pub(super) change: usize,
    pub(super) location: Location,
    pub(super) state: Layers,
}

/// The deferred values of one command.
pub(super) struct Deferred(Mutex<Stage>);

enum Stage {
    Pending(Vec<DeferredValue>),
    Joined(Arc<Changed>),
}

impl Deferred {
    /// `None` if there are no values.
    pub(super) fn of(values: Vec<DeferredValue>) -> Option<Arc<Self>> {
        (!values.is_empty()).then(|| Arc::new(Self(Mutex::new(Stage::Pending(values)))))
    }

    /// The command's changes with all values. In `outline` the deferred ones are empty.
    pub(super) fn join(&self, outline: &Changed) -> Arc<Changed> {
        let mut stage = self.0.lock();
        let values = match &*stage {
            Stage::Joined(changed) => return Arc::clone(changed),
            Stage::Pending(values) => values,
        };
        let mut changed = outline.clone();
        for deferred in values {
            let change = &mut changed.changes[deferred.change];
            let ChangeEvent::Put { value, .. } = &mut change.event else {
                unreachable!("only a put has a value");
            };
            match deferred.location.join(&deferred.state, &Writes::new()) {
                Ok(joined) => *value = Some(joined.into()),
                Err(fault) => {
                    tracing::error!(%fault, "cannot read a value for watchers; they must begin again");
                    change.plugin = database::split(&change.plugin).0.into();
                    change.event = ChangeEvent::Renewed;
                }
            }
        }
        let changed = Arc::new(changed);
        *stage = Stage::Joined(Arc::clone(&changed));
        changed
    }
}

impl fmt::Debug for Deferred {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Deferred").finish_non_exhaustive()
    }
}
