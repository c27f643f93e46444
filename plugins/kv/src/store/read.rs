//! Reads keys, and iterates over them.

use std::collections::BTreeSet;

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::changes::{Totals, totals};
use super::head::Kind;
use super::list::list_bytes;
use super::pieces::{PIECE_BYTES, readable};
use super::record::{Marks, Record, fields_of, from_row};
use super::rows::{EXPIRY, element_key, expiry_key, key_in, number_from, number_key, record_key};

/// The record of a key, if the key exists.
pub(crate) fn find(view: &View, key: &[u8]) -> Option<Record> {
    let row = view.state().get(record_key(key))?;
    read_row(view, row).1
}

/// A key's string, if the key exists.
pub(crate) fn get(view: &View, key: &[u8]) -> Result<Option<Record>> {
    find(view, key).map(Record::string).transpose()
}

/// A key's whole string, if the key exists.
#[inline]
pub(crate) fn value(view: &View, key: &[u8]) -> Result<Option<Vec<u8>>> {
    let Some(mut row) = view.state().get(record_key(key)) else {
        return Ok(None);
    };
    let (marks, length, _) = fields_of(&row);
    if marks.is_due(view) {
        return Ok(None);
    }
    if marks.collection.is_some() {
        return from_row(row).1.string()?.into_value(view).map(Some);
    }
    row.truncate(length);
    Ok(Some(row))
}

/// The whole strings of several keys; `None` for those that have none.
pub(crate) fn values(view: &View, keys: &[Key]) -> Result<Vec<Option<Vec<u8>>>> {
    let row_keys: Vec<_> = keys.iter().map(|key| record_key(key)).collect();
    let mut values = rows_at(view, &row_keys);
    let mut bytes = 0;
    for value in &mut values {
        let Some(mut row) = value.take() else {
            continue;
        };
        let (marks, length, _) = fields_of(&row);
        if marks.is_due(view) {
            continue;
        }
        if marks.collection.is_none() {
            row.truncate(length);
            *value = Some(row);
        } else if let Ok(string) = from_row(row).1.string() {
            bytes += string.length();
            readable(bytes)?;
            *value = Some(string.into_value(view)?);
        }
    }
    Ok(values)
}

/// A row as a command sees it, and its marks.
#[inline(always)]
pub(super) fn read_row(view: &View, row: Vec<u8>) -> (Marks, Option<Record>) {
    let (marks, record) = from_row(row);
    (marks, (!marks.is_due(view)).then_some(record))
}

/// The records of several keys, in one call to the host.
pub(crate) fn get_many(view: &View, keys: &[Key]) -> Vec<Option<Record>> {
    let row_keys: Vec<_> = keys.iter().map(|key| record_key(key)).collect();
    let rows = rows_at(view, &row_keys).into_iter();
    rows.map(|row| read_row(view, row?).1).collect()
}

/// How many of the keys exist.
pub(crate) fn count_existing(view: &View, keys: &[Key]) -> usize {
    keys.chunks(READ_AT_ONCE)
        .map(|keys| get_many(view, keys).iter().flatten().count())
        .sum()
}

/// The types of keys; `None` for those that do not exist.
pub(crate) fn kinds(view: &View, keys: &[Key]) -> Vec<Option<Kind>> {
    let read = |keys| get_many(view, keys).into_iter();
    let records = keys.chunks(READ_AT_ONCE).flat_map(read);
    records
        .map(|record| record.as_ref().map(Record::kind))
        .collect()
}

/// How many rows are read together when their values do not matter. Few, so that large values do not fill the
/// instance's memory.
pub(super) const READ_AT_ONCE: usize = 4;

pub(super) fn rows_at(view: &View, row_keys: &[Vec<u8>]) -> Vec<Option<Vec<u8>>> {
    let row_keys: Vec<&[u8]> = row_keys.iter().map(Vec::as_slice).collect();
    view.state().get_many(&row_keys)
}

/// The size of a key's record and of its elements' rows, if the key exists. Of these it reads `rows_max`, and estimates the
/// others.
pub(crate) fn size_bytes(view: &View, key: &[u8], rows_max: u64) -> Option<u64> {
    let row = view.state().get(record_key(key))?;
    let own = (key.len() + row.len()) as u64;
    let Some(head) = read_row(view, row).1?.head else {
        return Some(own);
    };
    if head.kind == Kind::List {
        return Some(own + list_bytes(view, &head, rows_max));
    }
    let limit = u32::try_from(rows_max).unwrap_or(u32::MAX);
    let mut scan = view
        .state()
        .scan(KeyRange::prefix(element_key(head.id)).limit(limit));
    let (mut rows, mut bytes) = (0, 0);
    while let Some((row, value)) = scan.next_pair() {
        rows += 1;
        bytes += (row.len() + value.len()) as u64;
    }
    if rows == rows_max {
        let all = match head.kind {
            Kind::String => head.count.div_ceil(PIECE_BYTES as u64),
            // A member has a second row for its sort key in the order.
            Kind::SortedSet => 2 * head.count,
            _ => head.count,
        };
        bytes = bytes.max(bytes / rows * all);
    }
    Some(own + bytes)
}

/// How many keys exist.
pub(crate) fn count(view: &View) -> u64 {
    // Expired keys are included in the total until the timer removes them.
    let mut count = totals(view).keys;
    if has_due_keys(view) {
        let mut scan = view.state().scan(due_range(view).keys_only());
        while scan.next_pair().is_some() {
            count -= 1;
        }
    }
    count
}

/// How many keys exist that have an expiry, without those that were created before state version 5.
pub(crate) fn count_expiring(view: &View) -> u64 {
    let totals = totals(view);
    let mut count = totals.expiring;
    if has_due_keys(view) {
        let mut scan = view.state().scan(due_range(view));
        while let Some((_, ids)) = scan.next_pair() {
            let number = ids.first_chunk().expect("the row has a number");
            count -= u64::from(u64::from_le_bytes(*number) > totals.uncounted);
        }
    }
    count
}

/// Visits the keys that begin with `prefix`, in their order.
pub(crate) fn visit_prefix(view: &View, prefix: &[u8], mut visit: impl FnMut(&[u8])) {
    let due = Due::at(view);
    let range = KeyRange::prefix(record_key(prefix)).keys_only();
    let mut scan = view.state().scan(range);
    while let Some((row, _)) = scan.next_pair() {
        let key = key_in(row);
        if !due.has(view, key) {
            visit(key);
        }
    }
}

/// One step of an iteration from the newest key to the oldest. Visits at most `limit` keys with numbers below `cursor`.
/// Returns the next cursor; `None` at the end.
pub(crate) fn visit_below(
    view: &View,
    cursor: u64,
    limit: u32,
    mut visit: impl FnMut(&[u8]),
) -> Option<u64> {
    let due = Due::at(view);
    let first = totals(view).cleared + 1;
    let range = KeyRange::within(number_key(first)..number_key(cursor.max(first)));
    let mut scan = view.state().scan(range.reverse().limit(limit));
    let mut visited = 0;
    let mut last = 0;
    while let Some((row, key)) = scan.next_pair() {
        visited += 1;
        last = number_from(row);
        if !due.has(view, key) {
            visit(key);
        }
    }
    (visited == limit).then_some(last)
}

/// How many neighbours a key is drawn from.
const DRAWN_FROM: usize = 64;

/// A key drawn at random; `None` if there are no keys. Among few keys, each has the same chance. Among many, those that
/// were created after many removed ones have a slightly larger one.
pub(crate) fn draw(view: &View) -> Option<Vec<u8>> {
    let due = Due::at(view);
    let neighbours = |range: KeyRange| {
        let keys = view.state().scan(match &due {
            Due::Few(due) => range.limit((DRAWN_FROM + due.len()) as u32),
            Due::Many => range,
        });
        let keys = keys.map(|(_, key)| key).filter(|key| !due.has(view, key));
        keys.take(DRAWN_FROM).collect::<Vec<_>>()
    };
    let Totals {
        cleared,
        last_number,
        ..
    } = totals(view);
    // Reads between two writes draw the same random numbers, but have different times.
    let time = view.now().as_nanos().wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let below = |bound: u64| {
        let number = u128::from(view.random().next() ^ time);
        ((number * u128::from(bound)) >> 64) as u64
    };
    let start = cleared + 1 + below(last_number - cleared + 1);
    let all = number_key(cleared + 1)..number_key(u64::MAX);
    let mut keys = neighbours(KeyRange::within(number_key(start)..all.end.clone()));
    if keys.len() < DRAWN_FROM {
        keys = neighbours(KeyRange::within(all).reverse());
    }
    if keys.is_empty() {
        return None;
    }
    Some(keys.swap_remove(below(keys.len() as u64) as usize))
}

/// Expired keys whose rows were not removed yet. Usually there are none.
enum Due {
    Few(BTreeSet<Vec<u8>>),
    /// Too many to read them all, so each key's record is asked.
    Many,
}

/// How many expired keys are read together. A wake removes more.
const DUE_MAX: usize = 256;

impl Due {
    fn at(view: &View) -> Self {
        let mut due = BTreeSet::new();
        if has_due_keys(view) {
            let range = due_range(view).keys_only().limit(DUE_MAX as u32);
            let mut scan = view.state().scan(range);
            while let Some((row, _)) = scan.next_pair() {
                due.insert(row[9..].to_vec());
            }
        }
        if due.len() < DUE_MAX {
            Self::Few(due)
        } else {
            Self::Many
        }
    }

    fn has(&self, view: &View, key: &[u8]) -> bool {
        match self {
            Self::Few(due) => due.contains(key),
            Self::Many => find(view, key).is_none(),
        }
    }
}

fn has_due_keys(view: &View) -> bool {
    // In most reads there are none, so the exact time is not needed.
    soonest_expiry(view).is_some_and(|soonest| view.is_past(soonest))
}

pub(super) fn due_range(view: &View) -> KeyRange {
    let after_now = view.now() + Duration::from_nanos(1);
    KeyRange::within(vec![EXPIRY]..expiry_key(after_now, &[]))
}

/// The soonest expiry of all keys.
pub(crate) fn soonest_expiry(view: &View) -> Option<Time> {
    let range = KeyRange::prefix([EXPIRY]).keys_only().limit(1);
    let mut scan = view.state().scan(range);
    let (row, _) = scan.next_pair()?;
    Some(Time::from_nanos(number_from(row)))
}
