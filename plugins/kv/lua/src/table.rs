//! Tables: an array for the keys from 1 on, and entries in the order in which they were added for all others.

use crate::value::{StringId, TableId, Value};

/// Tables with more entries than this find them through an index.
const SCANNED_MAX: usize = 8;

#[derive(Default)]
pub(crate) struct Table {
    /// The values of the keys 1, 2, 3 and so on. Some may be `nil`.
    pub(crate) array: Vec<Value>,
    /// All other keys, in the order in which they were added. An entry whose value is `nil` is free, but stays in its
    /// place while others are not moved, so that `next` finds its way.
    entries: Vec<(Value, Value)>,
    /// Places in `entries`, plus one, by the hashes of their keys; 0 is free. The length is 0 or a power of two.
    index: Vec<u32>,
    pub(crate) metatable: Option<TableId>,
    pub(crate) readonly: bool,
}

impl Table {
    /// Removes all keys and the metatable, and keeps the memory of a small array.
    pub(crate) fn clear(&mut self) {
        const KEPT: usize = 16;
        // `next` can tell how much room an array has, so that is always the same.
        if self.has_entries() || self.array.capacity() != KEPT {
            *self = Self::default();
            self.array.reserve_exact(KEPT);
        }
        self.array.clear();
        self.metatable = None;
    }

    /// Whether it has, or has had, keys outside of its array.
    pub(crate) fn has_entries(&self) -> bool {
        !self.entries.is_empty()
    }

    #[inline(always)]
    pub(crate) fn get(&self, key: Value) -> Value {
        if let Value::String(id) = key {
            return self.value_at(self.find_string(id));
        }
        if let Some(item) = self.array.get(array_place(key)) {
            return *item;
        }
        self.value_at(self.find_other(key))
    }

    #[inline(always)]
    fn value_at(&self, place: Option<usize>) -> Value {
        place.map_or(Value::Nil, |place| self.entries[place].1)
    }

    /// The value of a key that is in the array. Tables that scripts may not change have none.
    #[inline]
    pub(crate) fn item_mut(&mut self, key: Value) -> Option<&mut Value> {
        self.array.get_mut(array_place(key))
    }

    /// Sets a value. The key is neither `nil` nor NaN. Returns whether the table has grown.
    pub(crate) fn set(&mut self, key: Value, value: Value) -> bool {
        if let Some(item) = self.item_mut(key) {
            *item = value;
            return false;
        }
        if array_place(key) == self.array.len() && !value.is_nil() {
            self.push(value);
            return true;
        }
        if let Some(place) = self.find(key) {
            self.entries[place].1 = value;
            return false;
        }
        if value.is_nil() {
            return false;
        }
        self.add(key, value);
        true
    }

    /// Adds a value to the end of the array, with the entries that follow it.
    fn push(&mut self, value: Value) {
        self.array.push(value);
        while !self.entries.is_empty() {
            let Some(value) = self.take_entry(self.array.len() + 1) else {
                break;
            };
            self.array.push(value);
        }
    }

    fn take_entry(&mut self, key: usize) -> Option<Value> {
        let place = self.find(Value::Number(key as f64))?;
        let value = std::mem::take(&mut self.entries[place].1);
        (!value.is_nil()).then_some(value)
    }

    fn add(&mut self, key: Value, value: Value) {
        if self.entries.len() == self.entries.capacity() || self.entries.len() == SCANNED_MAX {
            self.make_room();
        }
        self.entries.push((without_sign(key), value));
        if !self.index.is_empty() {
            self.link(self.entries.len() - 1);
        } else if self.entries.len() > SCANNED_MAX {
            self.build_index();
        }
    }

    /// Removes free entries, and keeps the index at most half full.
    fn make_room(&mut self) {
        self.entries.retain(|(_, value)| !value.is_nil());
        let count = (self.entries.len() * 2).max(4);
        self.entries.reserve_exact(count - self.entries.len());
        self.build_index();
    }

    fn build_index(&mut self) {
        self.index.clear();
        if self.entries.len() >= SCANNED_MAX {
            let length = (self.entries.capacity() * 2).next_power_of_two();
            self.index.resize(length, 0);
            for place in 0..self.entries.len() {
                self.link(place);
            }
        }
    }

    fn link(&mut self, place: usize) {
        let mask = self.index.len() - 1;
        let mut slot = hash(self.entries[place].0) & mask;
        while self.index[slot] != 0 {
            slot = (slot + 1) & mask;
        }
        self.index[slot] = place as u32 + 1;
    }

    #[inline]
    fn find(&self, key: Value) -> Option<usize> {
        match key {
            // Most keys are strings, which are compared faster alone.
            Value::String(id) => self.find_string(id),
            _ => self.find_other(key),
        }
    }

    #[inline(always)]
    fn find_string(&self, id: StringId) -> Option<usize> {
        let is_key = |other: &Value| matches!(other, Value::String(other) if *other == id);
        self.search(Value::String(id), is_key)
    }

    #[inline(never)]
    fn find_other(&self, key: Value) -> Option<usize> {
        self.search(without_sign(key), |other| *other == key)
    }

    #[inline(always)]
    fn search(&self, key: Value, is_key: impl Fn(&Value) -> bool) -> Option<usize> {
        if self.index.is_empty() {
            return self.entries.iter().position(|(other, _)| is_key(other));
        }
        let mask = self.index.len() - 1;
        let mut slot = hash(key) & mask;
        loop {
            let place = (self.index[slot] as usize).checked_sub(1)?;
            if is_key(&self.entries[place].0) {
                return Some(place);
            }
            slot = (slot + 1) & mask;
        }
    }

    /// The pair behind `key`; the first one behind `nil`. `Err` if there is no such key.
    pub(crate) fn next(&self, key: Value) -> Result<Option<(Value, Value)>, ()> {
        let place = match key {
            Value::Nil => 0,
            Value::Number(number)
                if number >= 1.0 && number <= self.array.len() as f64 && number.fract() == 0.0 =>
            {
                number as usize
            }
            key => match self.find(key) {
                Some(place) => self.array.len() + place + 1,
                // A script may remove elements from the end while it goes through them.
                None if matches!(key, Value::Number(number)
                    if number >= 1.0 && number <= self.array.capacity() as f64) =>
                {
                    self.array.len()
                }
                None => return Err(()),
            },
        };
        let rest = self.array.iter().enumerate().skip(place);
        for (place, value) in rest {
            if !value.is_nil() {
                return Ok(Some((Value::Number(place as f64 + 1.0), *value)));
            }
        }
        let rest = &self.entries[place.saturating_sub(self.array.len())..];
        Ok(rest.iter().find(|(_, value)| !value.is_nil()).copied())
    }

    /// Gives the array the entries that belong to it, after values were added to it behind this length.
    pub(crate) fn absorb(&mut self, length: usize) {
        if self.entries.is_empty() {
            return;
        }
        for key in length + 1..=self.array.len() {
            self.take_entry(key);
        }
        while let Some(value) = self.take_entry(self.array.len() + 1) {
            self.array.push(value);
        }
    }

    /// What `#` returns: a key with a value, whose successor has none.
    pub(crate) fn length(&self) -> usize {
        let Some(last) = self.array.last() else {
            return 0;
        };
        if !last.is_nil() {
            return self.array.len();
        }
        let (mut full, mut empty) = (0, self.array.len());
        while empty - full > 1 {
            let middle = usize::midpoint(full, empty);
            if self.array[middle - 1].is_nil() {
                empty = middle;
            } else {
                full = middle;
            }
        }
        full
    }

    /// All keys and values.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (Value, Value)> + '_ {
        let array = self.array.iter().enumerate();
        let array = array.map(|(place, value)| (Value::Number(place as f64 + 1.0), *value));
        let all = array.chain(self.entries.iter().copied());
        all.filter(|(_, value)| !value.is_nil())
    }

    /// About how many bytes it takes.
    pub(crate) fn bytes(&self) -> usize {
        100 + self.array.capacity() * 16 + self.entries.capacity() * 32 + self.index.len() * 4
    }
}

/// Where a key is in an array that is long enough; behind every array if it is no whole number from 1 on.
#[inline]
pub(crate) fn array_place(key: Value) -> usize {
    match key {
        Value::Number(number) if f64::from(number as u32) == number => {
            (number as u32 as usize).wrapping_sub(1)
        }
        _ => usize::MAX,
    }
}

/// 0 and -0 are the same key.
fn without_sign(key: Value) -> Value {
    match key {
        Value::Number(number) => Value::Number(number + 0.0),
        key => key,
    }
}

#[inline]
fn hash(key: Value) -> usize {
    let bits = match key {
        Value::Number(number) => {
            // Whole numbers differ only in their high bits.
            let bits = number.to_bits();
            ((bits ^ (bits >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32
        }
        Value::String(id) => id.0 as u32,
        Value::Table(id) => id.0 as u32 ^ 0x5555_0000,
        Value::Function(id) => id.0 as u32 ^ 0x3333_0000,
        Value::Coroutine(id) => id.0 as u32 ^ 0x1111_0000,
        Value::Native(id) => id.0 as u32 ^ 0x7777_0000,
        Value::Boolean(value) => u32::from(value),
        Value::Nil | Value::Null => 2,
    };
    let mixed = bits.wrapping_mul(0x9e37_79b9);
    (mixed ^ (mixed >> 16)) as usize
}
