//! Tables: an array for the keys from 1 on, and entries in the order in which they were added for all others.

use crate::value::{TableId, Value};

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
    /// Built-in functions that this table has, but that were not used so far.
    pub(crate) unused: Unused,
}

/// Built-in functions of a library become entries of its table when a script asks for them: most scripts use two or
/// three of 150.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Unused {
    #[default]
    None,
    Globals,
    Library(u8),
}

impl Table {
    /// A table of built-in functions, which scripts cannot change.
    pub(crate) fn of_library(unused: Unused) -> Self {
        Self {
            readonly: true,
            unused,
            ..Self::default()
        }
    }

    pub(crate) fn get(&self, key: Value) -> Value {
        if let Value::Number(number) = key {
            let place = number as usize;
            if place as f64 == number && place.wrapping_sub(1) < self.array.len() {
                return self.array[place - 1];
            }
        }
        self.find(key)
            .map_or(Value::Nil, |place| self.entries[place].1)
    }

    /// Sets a value. The key is neither `nil` nor NaN. Returns whether the table has grown.
    pub(crate) fn set(&mut self, key: Value, value: Value) -> bool {
        if let Value::Number(number) = key {
            let place = number as usize;
            if place as f64 == number && place > 0 {
                if place <= self.array.len() {
                    self.array[place - 1] = value;
                    return false;
                }
                if place == self.array.len() + 1 && !value.is_nil() {
                    self.push(value);
                    return true;
                }
            }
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

    fn find(&self, key: Value) -> Option<usize> {
        if self.index.is_empty() {
            let mut entries = self.entries.iter();
            // Most keys are strings, which are compared faster alone.
            return match key {
                Value::String(id) => entries
                    .position(|(other, _)| matches!(other, Value::String(other) if *other == id)),
                _ => entries.position(|(other, _)| *other == key),
            };
        }
        let mask = self.index.len() - 1;
        let mut slot = hash(without_sign(key)) & mask;
        loop {
            let place = (self.index[slot] as usize).checked_sub(1)?;
            if self.entries[place].0 == key {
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

/// 0 and -0 are the same key.
fn without_sign(key: Value) -> Value {
    match key {
        Value::Number(number) => Value::Number(number + 0.0),
        key => key,
    }
}

fn hash(key: Value) -> usize {
    let bits = match key {
        Value::Number(number) => {
            let bits = number.to_bits();
            (bits ^ (bits >> 32)) as u32
        }
        Value::String(id) => id.0,
        Value::Table(id) => id.0 ^ 0x5555_0000,
        Value::Function(id) => id.0 ^ 0x3333_0000,
        Value::Coroutine(id) => id.0 ^ 0x1111_0000,
        Value::Native(id) => 0x7777_0000 | u32::from(id.library) << 8 | u32::from(id.item),
        Value::Boolean(value) => u32::from(value),
        Value::Nil | Value::Null => 2,
    };
    let mixed = bits.wrapping_mul(0x9e37_79b9);
    (mixed ^ (mixed >> 16)) as usize
}
