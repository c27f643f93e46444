//! Changes keys: their records, and the rows that belong to them.

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::copies::copy_rows;
use super::head::{Head, Kind};
use super::pieces::{WHOLE_BYTES_MAX, split};
use super::read::{READ_AT_ONCE, due_range, read_row, rows_at};
use super::record::{Marks, Record, fields_of, to_row};
use super::rows::{
    DISCARDED, EXPIRY, RECORD, TOTALS, discarded_key, element_key, expiry_key, key_in, number_from,
    number_key, record_key,
};
use crate::expiry::{self, Expiry};
use crate::notifications::{self, Event, Setting};

/// How many elements are removed together with their key. A timer removes the others, because they may need more fuel
/// than a command has.
const DISCARDED_AT_ONCE: u32 = 1_000;

/// How many rows one call of [`sweep`] removes.
const SWEPT_AT_ONCE: u32 = 10_000;

/// Once so many elements are removed, further expired keys are left for the next wake, which must not run out of fuel.
const ELEMENTS_OF_DUE_MAX: u64 = 10_000;

/// Removes every key. If there are many, a timer removes the rows that nobody sees any more, so that the fuel is enough.
pub(super) fn remove_all(ctx: &Context, last_number: u64) {
    for rows in [RECORD, EXPIRY, DISCARDED] {
        ctx.state().delete_range(KeyRange::prefix([rows]));
    }
    // Numbers are never reused, so that an iteration that began earlier stays correct.
    let cleared = Totals {
        last_number,
        cleared: last_number,
        ..Totals::default()
    };
    ctx.state().put(TOTALS, cleared.to_row());
    if sweep(ctx) {
        expiry::sweep_soon(ctx);
    }
}

/// Removes rows of keys and collections that were removed. Returns whether there are more.
pub(crate) fn sweep(ctx: &Context) -> bool {
    let mut limit = SWEPT_AT_ONCE;
    let end = totals(ctx).cleared + 1;
    for cleared in [
        number_key(0)..number_key(end),
        element_key(0)..element_key(end),
    ] {
        let cleared = KeyRange::within(cleared).limit(limit);
        limit -= ctx.state().delete_range(cleared) as u32;
        if limit == 0 {
            return true;
        }
    }
    let discarded = KeyRange::prefix([DISCARDED]).keys_only();
    for (row, _) in ctx.state().scan(discarded) {
        let elements = KeyRange::prefix(element_key(number_from(&row))).limit(limit);
        limit -= ctx.state().delete_range(elements) as u32;
        if limit == 0 {
            return true;
        }
        ctx.state().delete(row);
    }
    false
}

/// Replaces a key's string by a short one that `update` makes of it, and keeps its expiry and its media type. `update` must
/// refuse an empty string, which also stands for one in pieces.
#[inline]
pub(crate) fn update_string<T: AsRef<[u8]>>(
    ctx: &Context,
    key: &[u8],
    event: Event,
    update: impl FnOnce(Option<&[u8]>) -> Result<T>,
) -> Result<()> {
    let row_key = record_key(key);
    let mut row = ctx.state().get(&row_key);
    if let Some(row) = &mut row
        && let (marks, length, _) = fields_of(row)
        && marks.collection.is_none()
        && !marks.is_due(ctx)
    {
        // Only the beginning of one row changes.
        let value = update(Some(&row[..length]))?;
        match value.as_ref() {
            value if value.len() == length => row[..length].copy_from_slice(value),
            value => *row = [value, &row[length..]].concat(),
        }
        ctx.state().put(&row_key, row);
        notifications::notify(ctx, key, &[event]);
        return Ok(());
    }
    let mut changes = Changes::new(ctx);
    let (slot, old) = changes.open_row(row_key, row);
    let old = old.map(Record::string).transpose()?;
    let value = update(old.as_ref().map(|old| &old.value[..]))?;
    changes.set(slot, Record::new(value.as_ref().to_vec(), None), &[event]);
    changes.write();
    Ok(())
}

/// A key, ready to be changed.
pub(crate) struct Slot {
    /// The key of its record's row.
    row_key: Vec<u8>,
    /// The marks of the key's record, even if the key has expired, because its rows must be removed too.
    marks: Option<Marks>,
}

impl Slot {
    pub(crate) fn exists(&self, view: &View) -> bool {
        self.marks.is_some_and(|marks| !marks.is_due(view))
    }

    /// The expiry of a key that exists.
    pub(crate) fn expiry(&self) -> Option<Expiry> {
        self.marks?.expiry
    }

    #[cold]
    fn notify_written(&self, ctx: &Context, setting: Setting, events: &[Event]) {
        let before: &[Event] = match self.marks {
            None => &[Event::NEW],
            Some(marks) if marks.is_due(ctx) => &[Event::EXPIRED, Event::NEW],
            Some(_) => &[],
        };
        let events = [before, events].concat();
        notifications::publish(ctx, setting, key_in(&self.row_key), &events);
    }

    #[cold]
    fn notify_removed(&self, ctx: &Context, setting: Setting, events: &[Event]) {
        let events = if self.exists(ctx) {
            [events, &[Event::DEL]].concat()
        } else {
            vec![Event::EXPIRED]
        };
        notifications::publish(ctx, setting, key_in(&self.row_key), &events);
    }
}

/// Collects the changes of a command, and writes them in one call to the host.
///
/// Collected changes cannot be read, so a command opens each key once.
#[must_use = "nothing changes until `write`"]
pub(crate) struct Changes<'ctx> {
    pub(super) ctx: &'ctx Context,
    rows: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The changed totals. They are read when a key is created or removed.
    totals: Option<Totals>,
    /// The soonest expiry among the new ones.
    soonest: Option<Time>,
}

impl<'ctx> Changes<'ctx> {
    pub(crate) fn new(ctx: &'ctx Context) -> Self {
        Self {
            ctx,
            rows: Vec::with_capacity(1),
            totals: None,
            soonest: None,
        }
    }

    /// Reads a key in order to change it: its slot, and its record if it exists.
    #[inline(always)]
    pub(crate) fn open(&self, key: Key) -> (Slot, Option<Record>) {
        let row_key = record_key(&key);
        let row = self.ctx.state().get(&row_key);
        self.open_row(row_key, row)
    }

    #[inline(always)]
    fn open_row(&self, row_key: Vec<u8>, row: Option<Vec<u8>>) -> (Slot, Option<Record>) {
        let (marks, record) = match row {
            Some(row) => {
                let (marks, record) = read_row(self.ctx, row);
                (Some(marks), record)
            }
            None => (None, None),
        };
        (Slot { row_key, marks }, record)
    }

    /// As [`Changes::open`], for commands that do not need the old value.
    #[inline]
    pub(crate) fn slot(&self, key: &[u8]) -> Slot {
        let row_key = record_key(key);
        let row = self.ctx.state().get(&row_key);
        let marks = row.map(|row| fields_of(&row).0);
        Slot { row_key, marks }
    }

    /// As [`Changes::open`], for commands that need a string.
    #[inline(always)]
    pub(crate) fn open_string(&self, key: Key) -> Result<(Slot, Option<Record>)> {
        let (slot, record) = self.open(key);
        Ok((slot, record.map(Record::string).transpose()?))
    }

    /// Reads several different keys in order to change them. Their old values are not needed.
    pub(crate) fn open_many(&self, keys: Vec<Vec<u8>>) -> Vec<Slot> {
        let row_keys: Vec<_> = keys.into_iter().map(|key| record_key(&key)).collect();
        let mut marks = Vec::with_capacity(row_keys.len());
        for row_keys in row_keys.chunks(READ_AT_ONCE) {
            let rows = rows_at(self.ctx, row_keys).into_iter();
            marks.extend(rows.map(|row| row.map(|row| fields_of(&row).0)));
        }
        let slots = row_keys.into_iter().zip(marks);
        slots
            .map(|(row_key, marks)| Slot { row_key, marks })
            .collect()
    }

    /// Sets the key's record. An expiry in the past removes the key. `events` say what the command did.
    pub(crate) fn set(&mut self, slot: Slot, mut record: Record, events: &[Event]) {
        let expiry = record.expiry;
        if expiry.is_some_and(|expiry| expiry.is_past(self.ctx)) {
            return self.remove(slot, &[]);
        }
        if record.value.len() > WHOLE_BYTES_MAX {
            split(self, &mut record);
        }
        if let Some(setting) = Setting::present(self.ctx) {
            slot.notify_written(self.ctx, setting, events);
        }
        let Slot {
            row_key,
            marks: old,
        } = slot;
        let key = key_in(&row_key);
        let number = match old {
            Some(marks) => marks.number,
            None => self.add_key(key),
        };
        let new = Marks {
            expiry,
            number,
            collection: record.head.as_ref().map(|head| head.id),
        };
        if let Some(discarded) = old.and_then(|old| old.collection)
            && new.collection != Some(discarded)
        {
            self.discard(discarded);
        }
        self.move_expiry(key, old, Some(new));
        self.rows.push((row_key, Some(to_row(record, number))));
    }

    /// Removes the key and all its rows, if there are any. `events` come before its `del`.
    pub(crate) fn remove(&mut self, slot: Slot, events: &[Event]) {
        if let Some(collection) = slot.marks.and_then(|marks| marks.collection) {
            self.discard(collection);
        }
        if slot.marks.is_some()
            && let Some(setting) = Setting::present(self.ctx)
        {
            slot.notify_removed(self.ctx, setting, events);
        }
        self.remove_record(slot);
    }

    /// Removes the key, but not its elements: another key gets its record.
    pub(crate) fn take(&mut self, slot: Slot, events: &[Event]) {
        notifications::notify(self.ctx, key_in(&slot.row_key), events);
        self.remove_record(slot);
    }

    /// Removes the key and its elements, which were copied to another database.
    pub(crate) fn give_away(&mut self, slot: Slot, events: &[Event]) {
        if let Some(collection) = slot.marks.and_then(|marks| marks.collection) {
            self.discard(collection);
        }
        self.take(slot, events);
    }

    fn remove_record(&mut self, slot: Slot) {
        if let Some(marks) = slot.marks {
            self.move_expiry(key_in(&slot.row_key), Some(marks), None);
            self.remove_rows(slot.row_key, marks.number);
        }
    }

    /// Removes expired keys, at most `limit` of them.
    pub(crate) fn remove_due(&mut self, limit: u32) {
        let mut scan = self.ctx.state().scan(due_range(self.ctx).limit(limit));
        let mut elements = 0;
        while elements < ELEMENTS_OF_DUE_MAX
            && let Some((row, ids)) = scan.next_pair()
        {
            let (number, collection) = ids.split_first_chunk().expect("the row has a number");
            if let Some(collection) = collection.first_chunk() {
                elements += self.discard(u64::from_le_bytes(*collection));
            }
            self.rows.push((row.to_vec(), None));
            notifications::notify(self.ctx, &row[9..], &[Event::EXPIRED]);
            self.count_expiring(u64::from_le_bytes(*number), false);
            self.remove_rows(record_key(&row[9..]), u64::from_le_bytes(*number));
        }
    }

    fn remove_rows(&mut self, row_key: Vec<u8>, number: u64) {
        self.rows.push((number_key(number), None));
        self.rows.push((row_key, None));
        self.totals().keys -= 1;
    }

    /// Removes the elements of a collection, or leaves that to a timer if there are many. Returns how many it removed.
    fn discard(&mut self, collection: u64) -> u64 {
        let elements = KeyRange::prefix(element_key(collection)).limit(DISCARDED_AT_ONCE);
        let removed = self.ctx.state().delete_range(elements);
        if removed == u64::from(DISCARDED_AT_ONCE) {
            let row = discarded_key(collection);
            self.rows.push((row, Some(Vec::new())));
            expiry::sweep_soon(self.ctx);
        }
        removed
    }

    /// Writes the collected changes.
    pub(crate) fn write(mut self) {
        if let Some(totals) = self.totals.take() {
            self.rows.push((TOTALS.to_vec(), Some(totals.to_row())));
        }
        match self.rows.as_slice() {
            [] => {}
            // Most commands write a single row, for which a plain `put` is faster.
            [(key, Some(row))] => self.ctx.state().put(key, row),
            rows => {
                let rows: Vec<_> = rows
                    .iter()
                    .map(|(key, row)| (key.as_slice(), row.as_deref()))
                    .collect();
                self.ctx.state().write_batch(&rows);
            }
        }
        if let Some(soonest) = self.soonest {
            expiry::wake_by(self.ctx, soonest);
        }
    }

    /// Changes the row of the key's expiry, if it has one or had one. A date that never comes has none.
    fn move_expiry(&mut self, key: &[u8], old: Option<Marks>, new: Option<Marks>) {
        let noted = |marks: Option<Marks>| {
            let marks = marks?;
            match marks.expiry? {
                Expiry::Time(expiry) => Some((expiry, marks.collection)),
                Expiry::Date { .. } => None,
            }
        };
        if noted(old) == noted(new) {
            return;
        }
        if noted(old).is_some() != noted(new).is_some()
            && let Some(marks) = new.or(old)
        {
            self.count_expiring(marks.number, noted(new).is_some());
        }
        if let Some((old, _)) = noted(old) {
            self.rows.push((expiry_key(old, key), None));
        }
        if let (Some((expiry, collection)), Some(new)) = (noted(new), new) {
            let mut row = new.number.to_le_bytes().to_vec();
            row.extend(collection.into_iter().flat_map(u64::to_le_bytes));
            self.rows.push((expiry_key(expiry, key), Some(row)));
            let soonest = self.soonest.map_or(expiry, |other| other.min(expiry));
            self.soonest = Some(soonest);
        }
    }

    /// Counts that the key with this number has got a row for its expiry, or has lost it.
    fn count_expiring(&mut self, number: u64, expires: bool) {
        let totals = self.totals();
        match (number > totals.uncounted, expires) {
            (true, true) => totals.expiring += 1,
            (true, false) => totals.expiring -= 1,
            (false, _) => {}
        }
    }

    /// Counts a new key and gives it its number.
    fn add_key(&mut self, key: &[u8]) -> u64 {
        let number = self.next_number();
        self.totals().keys += 1;
        self.rows.push((number_key(number), Some(key.to_vec())));
        number
    }

    /// A new, empty collection.
    pub(super) fn new_head(&mut self, kind: Kind) -> Head {
        Head::new(kind, self.next_number())
    }

    /// A collection with copies of the elements of one in the database `from`. They are written at once.
    pub(crate) fn copy_elements(&mut self, from: u32, head: &Head) -> Head {
        let copy = Head {
            id: self.next_number(),
            ..head.clone()
        };
        copy_rows(self.ctx, from, &element_key(head.id), &element_key(copy.id));
        copy
    }

    fn next_number(&mut self) -> u64 {
        let totals = self.totals();
        totals.last_number += 1;
        totals.last_number
    }

    fn totals(&mut self) -> &mut Totals {
        self.totals.get_or_insert_with(|| totals(self.ctx))
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Totals {
    /// How many records there are.
    pub(super) keys: u64,
    /// The last number given to a key or a collection.
    pub(super) last_number: u64,
    /// Keys and collections with numbers up to this one were removed all at once. Some of their rows may be left.
    pub(super) cleared: u64,
    /// How many records have a row for their expiry, among those with numbers above `uncounted`.
    pub(super) expiring: u64,
    /// The last number that was given before state version 5, which began to count `expiring`.
    pub(super) uncounted: u64,
}

impl Totals {
    fn to_row(self) -> Vec<u8> {
        [
            self.keys,
            self.last_number,
            self.cleared,
            self.expiring,
            self.uncounted,
        ]
        .map(u64::to_le_bytes)
        .concat()
    }

    fn from_row(row: &[u8]) -> Self {
        let (numbers, _) = row.as_chunks();
        // Rows of older versions have two or three numbers.
        let number = |index| {
            numbers
                .get(index)
                .map_or(0, |bytes| u64::from_le_bytes(*bytes))
        };
        Self {
            keys: number(0),
            last_number: number(1),
            cleared: number(2),
            expiring: number(3),
            uncounted: number(if numbers.len() > 4 { 4 } else { 1 }),
        }
    }
}

pub(super) fn totals(view: &View) -> Totals {
    view.state()
        .get(TOTALS)
        .map_or_else(Totals::default, |row| Totals::from_row(&row))
}
