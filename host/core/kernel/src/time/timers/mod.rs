//! Timers, and the jobs and schedules that are made of them. Each timer has two rows: one finds timers that are due, the
//! other finds a plugin's timer by its id.
//!
//! Except for `commands`, `reads` and `imports`, it must not know: what a timer does when it fires.

pub mod failed;
pub(crate) mod imports;
pub mod jobs;
pub mod schedules;

use hostd_protocol::TimeNs;
use hostd_store::{Key, Layers, Span, Table, Value, Writes, encode};

use crate::Fault;
use failed::Failure;

/// A timer that is set.
pub struct Timer {
    /// When it is due.
    pub due: TimeNs,
    /// The number under which its database keeps timers.
    pub plugin: u32,
    /// The id that the plugin has given it.
    pub id: Vec<u8>,
}

fn by_time(due: TimeNs, plugin: u32, id: &[u8]) -> Key {
    Table::TimerByTime.key(&[&due.to_be_bytes(), &plugin.to_be_bytes(), id])
}

fn by_id(plugin: u32, id: &[u8]) -> Key {
    Table::TimerById.key(&[&plugin.to_be_bytes(), id])
}

/// How often the handler of a timer has run since the plugin set it from elsewhere.
#[derive(Clone, Copy, Debug, Default)]
pub struct Runs {
    /// Failures since the last success.
    pub attempts: u32,
    /// Steps of a job that have succeeded.
    pub steps: u32,
}

/// How the row by id of a failed timer begins; its steps follow. That of any other has its time, its attempts and its
/// steps. Counts of zero at the end are left out.
const FAILED: u8 = 0xFF;

/// The due time in a row by id; `None` if the timer has failed.
pub fn time_in(row: &[u8]) -> Result<Option<TimeNs>, Fault> {
    match row.first_chunk() {
        Some(bytes) => Ok(Some(TimeNs::from_be_bytes(*bytes))),
        None if row.first() == Some(&FAILED) => Ok(None),
        None => Err(Fault::Corrupt("timer row".into())),
    }
}

fn row_by_id(start: &[u8], counts: &[u32]) -> Value {
    let kept = counts.iter().rposition(|count| *count > 0);
    let Some(last) = kept else {
        return start.into();
    };
    let counts = counts[..=last].iter().flat_map(|count| count.to_be_bytes());
    let row: Vec<u8> = start.iter().copied().chain(counts).collect();
    row.into()
}

/// When a timer is due, if it is set and has not failed.
pub(crate) fn due(
    layers: &Layers,
    writes: &Writes,
    plugin: u32,
    id: &[u8],
) -> Result<Option<TimeNs>, Fault> {
    let row = layers.get_with(writes, &by_id(plugin, id))?;
    row.map_or(Ok(None), |row| time_in(&row))
}

/// The runs of a timer. The attempts of a failed one are in its [`Failure`] instead.
pub fn runs(layers: &Layers, plugin: u32, id: &[u8]) -> Result<Runs, Fault> {
    let Some(row) = layers.get(&by_id(plugin, id))? else {
        return Ok(Runs::default());
    };
    let count_at = |at: usize| {
        let bytes = row.value.get(at..).and_then(<[u8]>::first_chunk);
        bytes.map_or(0, |bytes| u32::from_be_bytes(*bytes))
    };
    let (attempts, steps) = match time_in(&row.value)? {
        Some(_) => (count_at(8), count_at(12)),
        None => (0, count_at(1)),
    };
    Ok(Runs { attempts, steps })
}

/// The write that gives a timer its number of steps; none unless it is set.
pub fn with_steps(layers: &Layers, timer: &Timer, steps: u32) -> Result<Writes, Fault> {
    let mut writes = Writes::new();
    if let Some(at) = due(layers, &writes, timer.plugin, &timer.id)? {
        let row = row_by_id(&at.to_be_bytes(), &[0, steps]);
        writes.insert(by_id(timer.plugin, &timer.id), Some(row));
    }
    Ok(writes)
}

/// Sets or moves a timer.
#[hostd_planted::site("timers-stay")]
pub(crate) fn set(
    layers: &Layers,
    writes: &mut Writes,
    plugin: u32,
    id: &[u8],
    at: TimeNs,
) -> Result<(), Fault> {
    cancel(layers, writes, plugin, id)?;
    insert(writes, plugin, id, at, Runs::default());
    Ok(())
}

/// Sets a timer that is not set.
pub fn insert(writes: &mut Writes, plugin: u32, id: &[u8], at: TimeNs, runs: Runs) {
    let row = row_by_id(&at.to_be_bytes(), &[runs.attempts, runs.steps]);
    writes.insert(by_time(at, plugin, id), Some(Value::default()));
    writes.insert(by_id(plugin, id), Some(row));
}

/// Keeps a timer that is not set as one that has failed.
pub fn insert_failed(writes: &mut Writes, timer: &Timer, failure: &Failure, steps: u32) {
    let details = failed::key(timer.plugin, &timer.id);
    writes.insert(details, Some(encode(failure).into()));
    let row = row_by_id(&[FAILED], &[steps]);
    writes.insert(by_id(timer.plugin, &timer.id), Some(row));
}

/// Removes a timer, if it is set or has failed.
pub fn cancel(layers: &Layers, writes: &mut Writes, plugin: u32, id: &[u8]) -> Result<(), Fault> {
    let key = by_id(plugin, id);
    if let Some(row) = layers.get_with(writes, &key)? {
        let other = match time_in(&row)? {
            Some(at) => by_time(at, plugin, id),
            None => failed::key(plugin, id),
        };
        writes.insert(other, None);
        writes.insert(key, None);
    }
    Ok(())
}

/// The first timer, if it is known. Finding it again is slow: removed rows stay in the layers until the next
/// checkpoint, so a search from the start passes every timer that has fired since the last one.
#[derive(Clone, Debug)]
pub(crate) enum Front {
    /// No timer lies before this key.
    From(Key),
    /// This is the first timer; `None` when no timer is set.
    At(Option<Key>),
}

impl Default for Front {
    fn default() -> Self {
        Self::From(Table::TimerByTime.bounds().0)
    }
}

impl Front {
    /// Updates the first timer after a command's writes.
    pub(crate) fn note(&mut self, writes: &Writes) {
        let table = Table::TimerByTime as u8;
        // Nearly all commands end here with their first key.
        let first = writes.iter().take_while(|(key, _)| key[0] <= table);
        for (key, write) in first.filter(|(key, _)| key[0] == table) {
            let earlier = match self {
                Self::From(first) | Self::At(Some(first)) => key < first,
                Self::At(None) => true,
            };
            match write {
                Some(_) if earlier => *self = Self::At(Some(Key::clone(key))),
                None if matches!(self, Self::At(Some(first)) if first == key) => {
                    *self = Self::From(Key::clone(key));
                }
                _ => {}
            }
        }
    }

    /// The timer that is due first.
    pub(crate) fn first(&mut self, layers: &Layers) -> Result<Option<Timer>, Fault> {
        self.first_except(layers, |_| false)
    }

    /// The first timer that is not passed over. What one call passes over, later ones do not look at again.
    pub(crate) fn first_except(
        &mut self,
        layers: &Layers,
        is_passed: impl Fn(&Timer) -> bool,
    ) -> Result<Option<Timer>, Fault> {
        let start = match &*self {
            Self::At(None) => return Ok(None),
            Self::At(Some(key)) => {
                let timer = decode(key)?;
                if !is_passed(&timer) {
                    return Ok(Some(timer));
                }
                key.clone()
            }
            Self::From(start) => start.clone(),
        };
        let (_, end) = Table::TimerByTime.bounds();
        let span = Span {
            keys_only: true,
            ..Span::new(&start, &end)
        };
        for item in layers.rows(span)? {
            let (key, _) = item?;
            let timer = decode(&key)?;
            if !is_passed(&timer) {
                *self = Self::At(Some(key));
                return Ok(Some(timer));
            }
        }
        *self = Self::At(None);
        Ok(None)
    }
}

/// The timer with this key in the table by time.
pub fn decode(key: &Key) -> Result<Timer, Fault> {
    let damaged = || Fault::Corrupt("timer row".into());
    let (due, rest) = key[1..].split_first_chunk().ok_or_else(damaged)?;
    let (plugin, id) = rest.split_first_chunk().ok_or_else(damaged)?;
    Ok(Timer {
        due: TimeNs::from_be_bytes(*due),
        plugin: u32::from_be_bytes(*plugin),
        id: id.to_vec(),
    })
}

#[cfg(test)]
mod tests {
    use rand_core::{Rng as _, SeedableRng as _};
    use rand_pcg::Pcg64;

    use super::*;
    use hostd_store::{Revision, Store};

    #[test]
    fn the_first_timer_is_known_after_timers_are_set_and_cancelled() {
        let store = Store::in_memory();
        let mut layers = Layers::new(store.base());
        let mut random = Pcg64::seed_from_u64(7);
        let mut front = Front::default();
        for step in 0..5_000 {
            let mut writes = Writes::new();
            for _ in 0..=random.next_u32() % 3 {
                let id = [random.next_u32() as u8 % 12];
                if random.next_u32() % 2 == 0 {
                    let at = TimeNs::from(random.next_u32() % 30);
                    set(&layers, &mut writes, 1, &id, at).unwrap();
                } else {
                    cancel(&layers, &mut writes, 1, &id).unwrap();
                }
            }
            front.note(&writes);
            layers.merge(writes, Revision::default()).unwrap();
            if step % 97 == 0 {
                // As after a checkpoint: removed rows must stay removed.
                layers.unfreeze();
                layers.freeze();
            }
            let key = |timer: Option<Timer>| timer.map(|timer| (timer.due, timer.id));
            let scanned = key(Front::default().first(&layers).unwrap());
            if random.next_u32() % 3 == 0 {
                assert_eq!(key(front.first(&layers).unwrap()), scanned, "step {step}");
            }
        }
        assert!(layers.active.all().len() <= 48, "removed rows pile up");
    }
}
