//! Timers whose handlers have failed: why each failed, and how many there are.
//!
//! A failed timer keeps its row by id, so it counts towards the quota, and setting or cancelling it ends the failure. It
//! has no row by time, so it is never due. A third row has the details.
//!
//! Except for `commands`, it must not know: plugins, and who retries a timer.

pub(crate) mod commands;

use std::collections::BTreeMap;
use std::sync::Arc;

use hostd_protocol::text::shortened;
use hostd_protocol::{Rejection, RejectionCode, TimeNs, TimerAction};
use hostd_store::{Key, Layers, Old, Revision, Span, Table, Writes, decode, prefix_end};
use serde::{Deserialize, Serialize};

use crate::Fault;

/// Characters that are kept of each text that a plugin chooses. Fixed by the cluster version.
const TEXT_CHARS_MAX: usize = 200;

/// The name of the row with the [`Groups`]. It exists only while a timer has failed.
const GROUPS: &[u8] = b"failed timers";

/// Why a timer has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// When it was due.
    pub due: TimeNs,
    /// When it failed last.
    pub time: TimeNs,
    /// How often it has run.
    pub attempts: u32,
    /// The version of the plugin that ran it last.
    pub version: String,
    /// The code of the rejection.
    pub code: String,
    /// The message of the rejection, shortened.
    pub message: String,
}

impl Failure {
    /// Of a timer that was due at one time, and was rejected at another.
    pub fn new(
        due: TimeNs,
        time: TimeNs,
        attempts: u32,
        version: &str,
        rejection: &Rejection,
    ) -> Self {
        let code = match &rejection.code {
            RejectionCode::Rejected(own) => own,
            other => other.as_str(),
        };
        let short = |text| shortened(text, TEXT_CHARS_MAX).into_owned();
        Self {
            due,
            time,
            attempts,
            version: short(version),
            code: short(code),
            message: short(&rejection.message),
        }
    }
}

/// The key of a failure. `number` is that under which a database keeps its timers.
pub(crate) fn key(number: u32, id: &[u8]) -> Key {
    Table::FailedTimer.key(&[&number.to_be_bytes(), id])
}

/// The ids and failures of one number, from the id `from` on.
pub fn list<'a>(
    layers: &'a Layers,
    number: u32,
    from: &[u8],
) -> Result<impl Iterator<Item = Result<(Vec<u8>, Failure), Fault>> + use<'a>, Fault> {
    let prefix = key(number, &[]);
    let rows = layers.rows(Span::new(&key(number, from), &prefix_end(&prefix)))?;
    Ok(rows.map(move |item| {
        let (key, row) = item?;
        Ok((key[prefix.len()..].to_vec(), decode(&row.value)?))
    }))
}

/// A pass over the failed timers of one number, which takes several entries if they are many. It goes by the time of
/// each failure, so a timer that fails again meanwhile is not retried twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sweep {
    drop_before: TimeNs,
    retry_before: TimeNs,
    /// The id with which the next step begins.
    pub(crate) next: Vec<u8>,
}

impl Sweep {
    /// Begins again, and also does this to all timers that have failed so far.
    pub(crate) fn add(&mut self, action: TimerAction, now: TimeNs) {
        match action {
            TimerAction::Retry => self.retry_before = now,
            TimerAction::Drop => self.drop_before = now,
        }
        self.next.clear();
    }

    pub(crate) fn continued_at(self, next: Vec<u8>) -> Self {
        Self { next, ..self }
    }

    /// What happens to a timer. A dropped one never runs, even after a later retry.
    pub(crate) fn action(&self, failure: &Failure) -> Option<TimerAction> {
        if failure.time < self.drop_before {
            return Some(TimerAction::Drop);
        }
        (failure.time < self.retry_before).then_some(TimerAction::Retry)
    }
}

/// The failed timers of one number.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group {
    /// At least 1.
    pub(crate) count: u64,
    pub(crate) sweep: Option<Sweep>,
}

/// The numbers that have failed timers. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Groups(Arc<BTreeMap<u32, Group>>);

impl Groups {
    pub(crate) fn load(layers: &Layers) -> Result<Self, Fault> {
        let groups = layers.value(&Table::System.key(&[GROUPS]))?;
        Ok(Self(Arc::new(groups.unwrap_or_default())))
    }

    pub(crate) fn get(&self, number: u32) -> Option<&Group> {
        self.0.get(&number)
    }

    /// How many timers with this number have failed.
    pub fn count(&self, number: u32) -> u64 {
        self.get(number).map_or(0, |group| group.count)
    }

    /// The first number that has a sweep, or whose database is gone.
    pub fn next_to_sweep(&self, exists: impl Fn(u32) -> bool) -> Option<u32> {
        let mut groups = self.0.iter();
        let found = groups.find(|(number, group)| group.sweep.is_some() || !exists(**number));
        found.map(|(number, _)| *number)
    }

    /// Begins, continues or ends the sweep of a number, if it has failed timers.
    pub(crate) fn set_sweep(
        &mut self,
        number: u32,
        sweep: Option<Sweep>,
        layers: &mut Layers,
        revision: Revision,
    ) {
        if let Some(group) = Arc::make_mut(&mut self.0).get_mut(&number) {
            group.sweep = sweep;
            self.save(layers, revision);
        }
    }

    /// Counts the failures that writes add and remove. `old` has the rows from before them. Returns whether there were
    /// any; the groups must be saved then.
    pub(crate) fn note(&mut self, writes: &Writes, old: &[Old]) -> bool {
        let table = Table::FailedTimer as u8;
        let rows = writes.iter().rev().zip(old.iter().rev());
        let mut is_changed = false;
        // Nearly all commands end here with their last key.
        for ((key, write), old) in rows.take_while(|((key, _), _)| key[0] >= table) {
            let Some(number) = key[1..].first_chunk().filter(|_| key[0] == table) else {
                continue;
            };
            let groups = Arc::make_mut(&mut self.0);
            let group = groups.entry(u32::from_be_bytes(*number)).or_default();
            group.count = (group.count + u64::from(write.is_some()))
                .saturating_sub(u64::from(old.value_bytes.is_some()));
            is_changed = true;
        }
        if is_changed {
            Arc::make_mut(&mut self.0).retain(|_, group| group.count > 0);
        }
        is_changed
    }

    pub(crate) fn save(&self, layers: &mut Layers, revision: Revision) {
        let key = Table::System.key(&[GROUPS]);
        if self.0.is_empty() {
            layers.set(key, None, revision);
        } else {
            layers.set_value(key, &*self.0, revision);
        }
    }
}
