//! Converts the rows of one collection with a typed function, for `#[migrate_key(map = "…")]` and its relatives.

use core::any::type_name;
use core::fmt;

use super::job::TOKEN_BYTES;
use super::{EncodeKey, EncodeValue, StateKey, StateValue, Tag, collection_key};
use crate::plugin::Pair;
use crate::schema::{Type, Types};
use crate::table::{Declared, Row as _, state_pair};
use crate::{Rejection, Result, Value};

/// What becomes of an old value, as the result of a function with [`#[migrate_key]`](macro@crate::migrate_key).
///
/// A function that keeps every value in its place can return the new value itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<V, K = SameKey> {
    /// This value replaces the old one.
    Keep(V),
    /// The entry of a map gets this key and this value. Two entries must not get the same key.
    Move(K, V),
    /// The value is removed. Items of a list and jobs cannot be removed: that fails the migration.
    Remove,
}

/// The key type of a [`Change`] that never moves an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SameKey {}

impl EncodeKey for SameKey {
    fn encode_key(&self, _: &mut Vec<u8>) {
        match *self {}
    }
}

/// The return types of a typed function with `#[migrate_key]`.
#[diagnostic::on_unimplemented(
    message = "a function with #[migrate_key] cannot return `{Self}`",
    note = "return a value that can be stored, such as a type with #[derive(StateValue)], or a `Change` of it"
)]
pub trait Converted {
    /// The type of the new key.
    type Key: EncodeKey;
    /// The type of the new value.
    type Value: EncodeValue;

    /// Its outcome.
    fn into_change(self) -> Result<Change<Self::Value, Self::Key>>;
}

#[diagnostic::do_not_recommend]
impl<V: StateValue> Converted for V {
    type Key = SameKey;
    type Value = V;

    fn into_change(self) -> Result<Change<V>> {
        Ok(Change::Keep(self))
    }
}

impl<V: StateValue, K: EncodeKey> Converted for Change<V, K> {
    type Key = K;
    type Value = V;

    fn into_change(self) -> Result<Self> {
        Ok(self)
    }
}

impl<T: Converted, E: Into<Rejection>> Converted for Result<T, E> {
    type Key = T::Key;
    type Value = T::Value;

    fn into_change(self) -> Result<Change<T::Value, T::Key>> {
        self.map_err(Into::into)?.into_change()
    }
}

/// What the schema says about a function that converts the rows of a table or the states of jobs.
#[derive(Clone, Copy, Debug)]
pub struct ConversionInfo {
    /// The state versions that it converts; empty for all.
    pub from: &'static [u32],
    /// What it converts.
    pub subject: ConversionSubject,
    /// The old tables and fields whose data it may lose.
    pub drops: &'static [&'static str],
    /// The type as which it reads the old rows or states.
    pub old: fn(&mut Types) -> Type,
}

/// What a function with `#[migrate_key]` converts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConversionSubject {
    /// The rows of a table.
    Table {
        /// The old table.
        name: &'static str,
        /// The old tables whose rows hostd adds to each row.
        join: &'static [&'static str],
        /// The new table.
        into: &'static str,
    },
    /// The states of this kind of jobs.
    Job(&'static str),
}

/// The name of the table whose rows a function returns.
pub const fn target_table<V, R: Converted<Value: Declared>>(_: fn(V) -> R) -> &'static str {
    R::Value::TABLE.name
}

/// The name in `#[migrate_key]`, which can be text or bytes. A constant cannot call the methods of a trait.
#[derive(Clone, Copy, Debug)]
pub struct ConversionName<T>(pub T);

impl ConversionName<&'static str> {
    /// The name.
    pub const fn text(self) -> &'static str {
        self.0
    }
}

impl ConversionName<&'static [u8]> {
    /// The name as text.
    pub const fn text(self) -> &'static str {
        match str::from_utf8(self.0) {
            Ok(text) => text,
            Err(_) => panic!("the names of tables and jobs are text"),
        }
    }
}

impl<const N: usize> ConversionName<&'static [u8; N]> {
    /// The name as text.
    pub const fn text(self) -> &'static str {
        ConversionName(self.0.as_slice()).text()
    }
}

/// A collection of an older layout. Each `convert_…` method takes a row that the collection [has](Self::has).
#[derive(Debug)]
pub struct Collection<'name> {
    kind: &'static str,
    name: &'name [u8],
    prefix: Vec<u8>,
}

impl fmt::Display for Collection<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} '{}'", self.kind, self.name.escape_ascii())
    }
}

impl<'name> Collection<'name> {
    fn new(tag: Tag, kind: &'static str, name: &'name [u8]) -> Self {
        let prefix = collection_key(tag, name);
        Self { kind, name, prefix }
    }

    /// The map with this name.
    pub fn map(name: &'name [u8]) -> Self {
        Self::new(Tag::Map, "map", name)
    }

    /// The cell with this name.
    pub fn cell(name: &'name [u8]) -> Self {
        Self::new(Tag::Cell, "cell", name)
    }

    /// The counter with this name.
    pub fn counter(name: &'name [u8]) -> Self {
        Self::new(Tag::Counter, "counter", name)
    }

    /// The list with this name.
    pub fn list(name: &'name [u8]) -> Self {
        Self::new(Tag::List, "list", name)
    }

    /// The jobs of the step with this name.
    pub fn job(name: &'name [u8]) -> Self {
        Self::new(Tag::Job, "job", name)
    }

    /// The table with this name, with its sequence.
    pub fn table(name: &'name [u8]) -> Self {
        Self::new(Tag::Row, "table", name)
    }

    /// Whether the row with this key belongs to the collection.
    pub fn has(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix) || self.is_sequence(key)
    }

    fn is_sequence(&self, key: &[u8]) -> bool {
        self.prefix[0] == Tag::Row as u8
            && key.split_first() == Some((&(Tag::Sequence as u8), &self.prefix[1..]))
    }

    /// Adds the rows of one function to those that earlier functions have made of the same old row.
    pub fn combine(&self, earlier: Option<Vec<Pair>>, mut rows: Vec<Pair>) -> Result<Vec<Pair>> {
        let Some(mut all) = earlier else {
            return Ok(rows);
        };
        // The macro refuses this, unless different constants have the same name as their value.
        if self.prefix[0] != Tag::Row as u8 {
            let message = format!("two functions with #[migrate_key] convert {self}; remove one");
            return Err(Rejection::new("converted_twice", message));
        }
        // Two functions can fill one table, which has one sequence.
        rows.retain(|row| row.0[0] != Tag::Sequence as u8 || !all.contains(row));
        all.append(&mut rows);
        Ok(all)
    }

    /// Converts a row of a table.
    pub fn convert_table<V: Value, R: Converted<Key = SameKey, Value: Declared>>(
        &self,
        (key, value): Pair,
        convert: impl FnOnce(V) -> R,
    ) -> Result<Vec<Pair>> {
        if self.is_sequence(&key) {
            // Otherwise a renamed table would give out the ids of its rows again.
            let name = R::Value::TABLE.name.as_bytes();
            return Ok(vec![(collection_key(Tag::Sequence, name), value)]);
        }
        let old = V::decode(&value).ok_or_else(|| self.unreadable::<V>("row"))?;
        Ok(match convert(old).into_change()? {
            Change::Keep(new) if cfg!(target_arch = "wasm32") => vec![state_pair(&new)],
            // A unit test has no host.
            Change::Keep(new) => {
                let mut key = collection_key(Tag::Row, R::Value::TABLE.name.as_bytes());
                new.__write_primary_key(&mut key);
                vec![(key, new.to_bytes())]
            }
            Change::Remove => Vec::new(),
        })
    }

    /// Converts an entry of a map by its key and its value.
    pub fn convert_entry<K: StateKey, V: StateValue, R: Converted>(
        &self,
        (key, value): Pair,
        convert: impl FnOnce(K, V) -> R,
    ) -> Result<Vec<Pair>> {
        let mut input = &key[self.prefix.len()..];
        let old_key = K::decode_key(&mut input).filter(|_| input.is_empty());
        let old_key = old_key.ok_or_else(|| self.unreadable::<K>("key"))?;
        self.convert_map((key, value), |old| convert(old_key, old))
    }

    /// Converts an entry of a map by its value alone.
    pub fn convert_map<V: StateValue, R: Converted>(
        &self,
        (key, value): Pair,
        convert: impl FnOnce(V) -> R,
    ) -> Result<Vec<Pair>> {
        Ok(match convert(self.decode(value)?).into_change()? {
            Change::Keep(new) => vec![(key, new.to_stored().into_owned())],
            Change::Move(new_key, new) => {
                let mut key = self.prefix.clone();
                new_key.encode_key(&mut key);
                vec![(key, new.to_stored().into_owned())]
            }
            Change::Remove => Vec::new(),
        })
    }

    /// Converts the value of a cell.
    pub fn convert_cell<V: StateValue, R: Converted<Key = SameKey>>(
        &self,
        row: Pair,
        convert: impl FnOnce(V) -> R,
    ) -> Result<Vec<Pair>> {
        self.convert_map(row, convert)
    }

    /// Converts a counter.
    pub fn convert_counter<R: Converted<Key = SameKey, Value = i64>>(
        &self,
        row: Pair,
        convert: impl FnOnce(i64) -> R,
    ) -> Result<Vec<Pair>> {
        let mut rows = self.convert_map(row, convert)?;
        // A counter at 0 takes no space.
        rows.retain(|(_, value)| *value != 0i64.to_le_bytes());
        Ok(rows)
    }

    /// Converts an item of a list.
    pub fn convert_list<V: StateValue, R: Converted<Key = SameKey>>(
        &self,
        row: Pair,
        convert: impl FnOnce(V) -> R,
    ) -> Result<Vec<Pair>> {
        // This row has the ends of the list. They count on an item at every place between them.
        if row.0 == self.prefix {
            return Ok(vec![row]);
        }
        let rows = self.convert_map(row, convert)?;
        if rows.is_empty() {
            let message = format!("#[migrate_key] cannot remove an item of {self}; use #[migrate]");
            return Err(Rejection::new("cannot_remove", message));
        }
        Ok(rows)
    }

    /// Converts the state of a job.
    pub fn convert_job<V: StateValue, R: Converted<Key = SameKey>>(
        &self,
        (key, value): Pair,
        convert: impl FnOnce(V) -> R,
    ) -> Result<Vec<Pair>> {
        let parts = value.split_at_checked(TOKEN_BYTES);
        let (token, state) = parts.ok_or_else(|| self.unreadable::<V>("value"))?;
        // A migration cannot change timers, so the job's timer would stay without its row.
        let Some((key, state)) = self.convert_map((key, state.to_vec()), convert)?.pop() else {
            let message =
                format!("#[migrate_key] cannot remove {self}; cancel it before the upgrade");
            return Err(Rejection::new("cannot_remove", message));
        };
        Ok(vec![(key, [token, &state].concat())])
    }

    fn decode<V: StateValue>(&self, value: Vec<u8>) -> Result<V> {
        V::from_stored(value).ok_or_else(|| self.unreadable::<V>("value"))
    }

    #[cold]
    fn unreadable<T>(&self, part: &str) -> Rejection {
        let message = format!(
            "{self} has a {part} that is not of the type {}; the function with #[migrate_key] must take the type \
             that the old version wrote",
            type_name::<T>()
        );
        Rejection::new("unreadable", message)
    }
}
