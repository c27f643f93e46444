//! Counts each plugin's keys, bytes and timers with every write, and compares them with its quota.

use std::collections::BTreeMap;
use std::ops::AddAssign;

use hostd_protocol::Limits;
use hostd_protocol::cause::OverLimit;
use hostd_store::{Old, Table, Writes};
use serde::{Deserialize, Serialize};

use crate::Fault;

/// Rows of one number: of a key space, or timers of a plugin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Rows in the key space.
    pub keys: u64,
    /// Their keys and values.
    pub bytes: u64,
    /// Timers of the plugin.
    pub timers: u64,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.keys += other.keys;
        self.bytes += other.bytes;
        self.timers += other.timers;
    }
}

/// Usage by number.
pub type Usages = BTreeMap<u32, Usage>;

/// Whether all writes are to rows of key spaces that have a usage, and leave the size of each row as it is.
pub(crate) fn keeps_sizes(before: &Usages, old: &[Old], writes: &Writes) -> bool {
    let mut last = None;
    writes.iter().zip(old).all(|((key, write), old)| {
        let Some(&[table, number @ ..]) = key.first_chunk::<5>() else {
            return false;
        };
        let number = u32::from_be_bytes(number);
        table == Table::Data as u8
            && old.value_bytes == write.as_ref().map(|value| value.len())
            && (last.replace(number) == Some(number) || before.contains_key(&number))
    })
}

/// Fills `changed` with the usages that a command's writes lead to. `old` has the rows from before these writes.
pub(crate) fn after(
    before: &Usages,
    old: &[Old],
    writes: &Writes,
    changed: &mut Vec<(u32, Usage)>,
) -> Result<(), Fault> {
    changed.clear();
    for ((key, write), old) in writes.iter().zip(old) {
        let table = key[0];
        if table != Table::Data as u8 && table != Table::TimerById as u8 {
            continue;
        }
        let Some((number, own_key)) = key[1..].split_first_chunk() else {
            return Err(Fault::Corrupt("a row without a number".into()));
        };
        let number = u32::from_be_bytes(*number);
        let position = changed.iter().position(|(known, _)| *known == number);
        let position = position.unwrap_or_else(|| {
            let usage = before.get(&number).copied().unwrap_or_default();
            changed.push((number, usage));
            changed.len() - 1
        });
        let usage = &mut changed[position].1;
        let size = |value_bytes: usize| (own_key.len() + value_bytes) as u64;
        let old = old.value_bytes;
        if table == Table::TimerById as u8 {
            usage.timers = (usage.timers + u64::from(write.is_some()))
                .saturating_sub(u64::from(old.is_some()));
            continue;
        }
        usage.keys =
            (usage.keys + u64::from(write.is_some())).saturating_sub(u64::from(old.is_some()));
        usage.bytes = (usage.bytes + write.as_ref().map_or(0, |value| size(value.len())))
            .saturating_sub(old.map_or(0, size));
    }
    Ok(())
}

/// Why a command's writes exceed the quota, if they do: they take more than before, and more than allowed. Writes
/// that take no more than before are always accepted. `shared` returns the part of a number's usage that has
/// one quota together with other numbers, before and after the writes.
pub(crate) fn over_quota(
    before: &Usages,
    after: &[(u32, Usage)],
    shared: Option<[impl Fn(u32, Usage) -> Option<Usage>; 2]>,
    limits: &Limits,
) -> Option<String> {
    after.iter().find_map(|(number, usage)| {
        let old = before.get(number).copied().unwrap_or_default();
        // Most writes replace a value by one of the same size.
        if usage.keys <= old.keys && usage.bytes <= old.bytes && usage.timers <= old.timers {
            return None;
        }
        let shared = shared
            .as_ref()
            .filter(|[_, is]| is(*number, *usage).is_some());
        let Some([was_shared, is_shared]) = shared else {
            return excess(old, *usage, limits);
        };
        let (mut old, mut new) = (Usage::default(), Usage::default());
        for (number, usage) in before {
            old += was_shared(*number, *usage).unwrap_or_default();
            if after.iter().all(|(changed, _)| changed != number) {
                new += is_shared(*number, *usage).unwrap_or_default();
            }
        }
        for (number, usage) in after {
            new += is_shared(*number, *usage).unwrap_or_default();
        }
        excess(old, new, limits)
    })
}

/// The limit that a usage exceeds by growing from `old` to `new`, if any.
pub fn excess(old: Usage, new: Usage, limits: &Limits) -> Option<String> {
    let exceeds = |old: u64, new: u64, max: u64| (new > old && new > max).then_some(max);
    let keys = exceeds(old.keys, new.keys, limits.keys_max).map(OverLimit::Keys);
    let bytes = exceeds(old.bytes, new.bytes, limits.data_bytes_max).map(OverLimit::DataBytes);
    let timers = exceeds(old.timers, new.timers, limits.timers_max).map(OverLimit::Timers);
    keys.or(bytes).or(timers).map(|over| over.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use hostd_store::{Layers, Revision, Store, Value};

    #[test]
    fn only_data_rows_of_the_same_size_need_no_counting() {
        let store = Store::in_memory();
        let mut layers = Layers::new(store.base());
        let usages = Usages::from([(1, Usage::default())]);
        let value = |bytes: Option<usize>| bytes.map(|bytes| Value::from(vec![0; bytes]));
        for (table, number, old, new, expected) in [
            (Table::Data, 1, Some(3), Some(3), true),
            (Table::Data, 1, Some(3), Some(4), false),
            (Table::Data, 1, None, Some(0), false),
            (Table::Data, 1, Some(0), None, false),
            (Table::Data, 2, Some(3), Some(3), false),
            (Table::OutboxVersion, 1, Some(3), Some(3), false),
        ] {
            let key = table.key(&[&[0, 0, 0, number]]);
            layers.set(key.clone(), value(old), Revision::default());
            let (writes, mut old) = (Writes::from([(key, value(new))]), Vec::new());
            layers.before(&writes, &mut old).unwrap();
            assert_eq!(keeps_sizes(&usages, &old, &writes), expected, "{writes:?}");
        }
    }
}
