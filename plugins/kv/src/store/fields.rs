//! The fields of a hash, in the order in which they were added.
//!
//! Redis has this order while a hash is small, and programs rely on it. So each value of a hash that began small is
//! followed by the number of its field, and the head has the next number. Hashes that began large, and those of version 3,
//! have neither.
//!
//! A long value has its length in a second row, so that a command that needs only the length or the existence of a field
//! does not read the value. Values of state versions 3 and 4 have no such row until they are set again.

use hostd_sdk::prelude::*;

use super::collection::Elements;
use super::head::Kind;
use super::members::{HASHES, Member};
use super::read::READ_AT_ONCE;
use super::rows::{PART_KEY_AT, element_row_key};

/// Size of the number after a value.
const NUMBER_BYTES: usize = 8;

/// Redis encodes a hash differently if it has more fields than this, or a longer field or value.
const SMALL_FIELDS_MAX: u64 = 512;
const SMALL_BYTES_MAX: usize = 64;

/// The part of a collection's rows that has the lengths of long values.
const LENGTHS: u8 = b's';

/// Reading a longer value costs more than reading another row.
const SHORT_VALUE_BYTES_MAX: usize = 4 << 10;

/// Where an existing field is in the order. It stays there when its value changes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position(u64);

impl Elements {
    /// How many bytes follow the value in each member's row.
    pub(super) fn number_bytes(&self) -> usize {
        let is_numbered = self.head.kind == Kind::Hash && !self.head.rest.is_empty();
        if is_numbered { NUMBER_BYTES } else { 0 }
    }

    /// The value and the position of a field.
    pub(crate) fn field(&self, view: &View, name: &[u8]) -> Option<(Vec<u8>, Position)> {
        if self.head.count == 0 {
            return None;
        }
        let mut row = view.state().get(self.members().row_key(view, name))?;
        let position = self.position_in(&row);
        row.truncate(row.len() - self.number_bytes());
        Some((row, position))
    }

    /// The length of a field's value.
    pub(crate) fn value_length(&self, view: &View, name: &[u8]) -> Option<usize> {
        let key = self.members().row_key(view, name);
        self.look_up(view, &key).map(|(length, _)| length)
    }

    /// The positions of those of these fields that exist.
    pub(crate) fn positions(&self, view: &View, fields: &[Member]) -> Vec<Option<Position>> {
        if self.head.count == 0 {
            return vec![None; fields.len()];
        }
        let members = self.members();
        if fields.len() == 1 || self.head.has_lengths {
            let look_up = |(name, _): &Member| self.look_up(view, &members.row_key(view, name));
            return fields.iter().map(|field| Some(look_up(field)?.1)).collect();
        }
        let rows = fields
            .chunks(READ_AT_ONCE)
            .flat_map(|fields| members.rows(view, fields.iter().map(|(name, _)| name)));
        rows.map(|row| Some(self.position_in(&row?))).collect()
    }

    /// Sets different fields, given with the positions of those that exist. Returns how many are new.
    pub(crate) fn put_fields(
        &mut self,
        ctx: &Context,
        mut fields: Vec<Member>,
        positions: &[Option<Position>],
    ) -> u64 {
        let is_new = self.head.count == 0;
        let added = positions.iter().filter(|old| old.is_none()).count() as u64;
        self.head.count += added;
        let is_long = |(name, value): &Member| name.len().max(value.len()) > SMALL_BYTES_MAX;
        self.head.is_large |= self.head.count > SMALL_FIELDS_MAX || fields.iter().any(is_long);
        if is_new && !self.head.is_large {
            self.head.rest = vec![0; NUMBER_BYTES];
        }
        if let Some(stored) = self.head.rest.first_chunk_mut() {
            let mut next = u64::from_le_bytes(*stored);
            for ((_, value), old) in fields.iter_mut().zip(positions) {
                let Position(number) = old.unwrap_or(Position(next));
                next += u64::from(old.is_none());
                value.reserve_exact(NUMBER_BYTES);
                value.extend_from_slice(&number.to_le_bytes());
            }
            *stored = next.to_le_bytes();
        }
        let members = self.members();
        let rows = fields.iter();
        let rows = rows.map(|(name, row)| (members.row_key(ctx, name), &name[..], &row[..]));
        let mut rows: Vec<_> = rows.collect();
        members.put_rows(ctx, &mut rows);
        // A small hash has only short values.
        if self.head.is_large {
            for ((key, _, row), old) in rows.iter().zip(positions) {
                self.note_length(ctx, key, row.len() - self.number_bytes(), old.is_some());
            }
        }
        added
    }

    /// Removes different fields. Returns how many of them there were.
    pub(crate) fn remove_fields(&mut self, ctx: &Context, names: &[Vec<u8>]) -> u64 {
        let members = self.members();
        let keys = if self.head.has_lengths {
            let mut keys = members.row_keys(ctx, names);
            keys.retain(|key| self.look_up(ctx, key).is_some());
            for key in &keys {
                ctx.state().delete(self.length_key(key));
            }
            keys
        } else {
            members.present(ctx, names, READ_AT_ONCE)
        };
        if !keys.is_empty() {
            members.remove_rows(ctx, &keys);
            self.head.count -= keys.len() as u64;
        }
        keys.len() as u64
    }

    /// All fields with their values; those of a small hash in the order in which they were added.
    pub(crate) fn fields(&self, view: &View) -> Vec<Member> {
        let members = self.members();
        // With the limit, the scan needs no further call to find its end.
        let count = u32::try_from(self.head.count).unwrap_or(u32::MAX);
        let mut scan = view.state().scan(members.hashed(0, HASHES).limit(count));
        let mut fields = Vec::new();
        let mut order = Vec::new();
        while let Some((key, row)) = scan.next_pair() {
            if !self.head.is_large {
                order.push((self.position_in(row), fields.len()));
            }
            let value = row[..row.len() - self.number_bytes()].to_vec();
            fields.push((members.member_in(view, key).into_owned(), value));
        }
        if self.head.is_large {
            return fields;
        }
        order.sort_unstable();
        let order = order.into_iter();
        order
            .map(|(_, index)| core::mem::take(&mut fields[index]))
            .collect()
    }

    /// The length of the value and the position of the field whose row has this key.
    fn look_up(&self, view: &View, key: &[u8]) -> Option<(usize, Position)> {
        if self.head.has_lengths
            && let Some(row) = view.state().get(self.length_key(key))
        {
            let length = u32::from_le_bytes(*row.first_chunk().expect("the row has a length"));
            // A hash with a long value is large, so its fields have no order.
            return Some((length as usize, Position(0)));
        }
        let row = view.state().get(key)?;
        Some((row.len() - self.number_bytes(), self.position_in(&row)))
    }

    /// Keeps the row of a value's length in step with the value.
    fn note_length(&mut self, ctx: &Context, key: &[u8], length: usize, is_replaced: bool) {
        if length > SHORT_VALUE_BYTES_MAX {
            self.head.has_lengths = true;
            let length = u32::try_from(length).expect("a value fits into the memory");
            ctx.state().put(self.length_key(key), length.to_le_bytes());
        } else if is_replaced && self.head.has_lengths {
            ctx.state().delete(self.length_key(key));
        }
    }

    /// The key of a field's row, in another part.
    fn length_key(&self, key: &[u8]) -> Vec<u8> {
        element_row_key(self.head.id, LENGTHS, &[&key[PART_KEY_AT..]])
    }

    fn position_in(&self, row: &[u8]) -> Position {
        let number = row.last_chunk().filter(|_| self.number_bytes() > 0);
        Position(number.map_or(0, |number| u64::from_le_bytes(*number)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::head::Head;
    use super::*;

    #[test]
    fn values_of_a_hash_of_version_3_have_no_numbers() {
        let head = [&[1, 0][..], &7u64.to_le_bytes(), &2u64.to_le_bytes()].concat();
        let head = Head::from_bytes(&head);
        assert_eq!((head.kind, head.is_large), (Kind::Hash, false));
        assert_eq!(Elements::new(head).number_bytes(), 0);
    }
}
