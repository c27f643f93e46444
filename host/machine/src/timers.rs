//! Timers. Each has two rows: one finds timers that are due, the other finds a plugin's timer by its id.
//!
//! It must not know: what a timer does when it fires.

use hostd_protocol::TimeNs;

use crate::Fault;
use crate::failed_timers::{self, Failure};
use crate::store::{Key, Layers, Span, Table, Value, Writes, encode};

/// A timer that is set.
pub(crate) struct Timer {
    pub(crate) due: TimeNs,
    pub(crate) plugin: u32,
    pub(crate) id: Vec<u8>,
}

fn by_time(due: TimeNs, plugin: u32, id: &[u8]) -> Key {
    Table::TimerByTime.key(&[&due.to_be_bytes(), &plugin.to_be_bytes(), id])
}

fn by_id(plugin: u32, id: &[u8]) -> Key {
    Table::TimerById.key(&[&plugin.to_be_bytes(), id])
}

/// The row by id of a timer that has failed. That of any other has its time, and then its attempts if there were any.
const FAILED: &[u8] = &[0xFF];

fn time_in(row: &[u8]) -> Result<Option<TimeNs>, Fault> {
    match row.first_chunk() {
        Some(bytes) => Ok(Some(TimeNs::from_be_bytes(*bytes))),
        None if row == FAILED => Ok(None),
        None => Err(Fault::Corrupt("timer row".into())),
    }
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

/// How often the handler of a timer has failed since the plugin set it.
pub(crate) fn attempts(layers: &Layers, timer: &Timer) -> Result<u32, Fault> {
    let row = layers.get(&by_id(timer.plugin, &timer.id))?;
    let bytes = row.and_then(|row| row.value.get(size_of::<TimeNs>()..)?.try_into().ok());
    Ok(bytes.map_or(0, u32::from_be_bytes))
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
    insert(writes, plugin, id, at, 0);
    Ok(())
}

/// Sets a timer that is not set.
pub(crate) fn insert(writes: &mut Writes, plugin: u32, id: &[u8], at: TimeNs, attempts: u32) {
    let time = at.to_be_bytes();
    let row = match attempts {
        0 => time[..].into(),
        _ => [&time[..], &attempts.to_be_bytes()].concat().into(),
    };
    writes.insert(by_time(at, plugin, id), Some(Value::default()));
    writes.insert(by_id(plugin, id), Some(row));
}

/// Keeps a timer that is not set as one that has failed.
pub(crate) fn insert_failed(writes: &mut Writes, timer: &Timer, failure: &Failure) {
    let details = failed_timers::key(timer.plugin, &timer.id);
    writes.insert(details, Some(encode(failure).into()));
    writes.insert(by_id(timer.plugin, &timer.id), Some(FAILED.into()));
}

/// Removes a timer, if it is set or has failed.
pub(crate) fn cancel(
    layers: &Layers,
    writes: &mut Writes,
    plugin: u32,
    id: &[u8],
) -> Result<(), Fault> {
    let key = by_id(plugin, id);
    if let Some(row) = layers.get_with(writes, &key)? {
        let other = match time_in(&row)? {
            Some(at) => by_time(at, plugin, id),
            None => failed_timers::key(plugin, id),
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
        if let Self::From(start) = self {
            let (_, end) = Table::TimerByTime.bounds();
            let span = Span {
                keys_only: true,
                ..Span::new(start, &end)
            };
            let item = layers.rows(span)?.next().transpose()?;
            *self = Self::At(item.map(|(key, _)| key));
        }
        let Self::At(first) = self else {
            unreachable!("it was looked up above")
        };
        first.as_ref().map(decode).transpose()
    }
}

pub(crate) fn decode(key: &Key) -> Result<Timer, Fault> {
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
    use crate::store::{Revision, Store};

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
