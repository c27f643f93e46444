//! What one operation on tables works on, and its reads by key.

use std::collections::BTreeSet;

use hostd_protocol::cluster_version::VERSION_STRICT;
use hostd_protocol::{Limits, Rejection};
use hostd_schema::{Fields, Layout};
use hostd_store::{Key, KeyHashes, Layers, Value, Writes};

use super::loops::Loops;
use super::premature::Premature;
use super::refusals;
use crate::Fault;

/// Fuel of finding or writing one key, on top of the bytes of key and value. Fixed by the cluster version.
pub(super) const KEY_FUEL: usize = 300;
/// Fuel of each key of a range, on top of its bytes, and of stepping over a removed one.
pub(super) const STEP_FUEL: usize = 64;
pub(super) const REMOVED_FUEL: usize = 16;
/// Fuel of computing an entry, on top of its bytes.
pub(super) const ENTRY_FUEL: usize = 32;

/// More rows would push each other out of the processor's cache.
const PREFETCHED_MAX: usize = 256;

/// The tables of one key space, as a command sees them.
pub struct Tables<'a> {
    /// The state's rows.
    pub layers: &'a mut Layers,
    /// What the command has written so far.
    pub writes: &'a mut Writes,
    /// The prefix of the key space.
    pub space: [u8; 5],
    /// The plugin's limits.
    pub limits: &'a Limits,
    /// What is left.
    pub fuel: u64,
    /// Memory that is reused between operations.
    pub scratch: &'a mut Scratch,
}

/// Memory that one operation leaves for the next.
#[derive(Default)]
pub struct Scratch {
    pub(super) key: Vec<u8>,
    pub(super) old: Fields,
    pub(super) new: Fields,
    pub(super) removed: Vec<Key>,
    /// Each with the number of its index, if no other row may have it.
    pub(super) added: Vec<(Key, Option<usize>)>,
    /// The former keys of the rows that the running command has given new ones.
    pub(super) moved: BTreeSet<Key>,
    /// The first rows of the running query.
    pub(super) scanned: Vec<(Key, Value)>,
    /// Rows that were asked for by key or passed by queries, for the usage metrics.
    pub(crate) rows_read: u64,
    pub(super) rules: Rules,
    /// Whether an index cannot stand in for its rows, because the caller must see them.
    pub(super) must_read_rows: bool,
    /// Those of the running command's pages, if it must read rows.
    pub(crate) cursors: Vec<hostd_query::MadeCursor>,
    pub(super) loops: Loops,
    pub(super) premature: Premature,
    /// Whether one of these two must know the writes of the running operation.
    pub(super) notes_writes: bool,
    /// What the running operation has found for [`Scope::mistake`](crate::sandbox::host::Scope::mistake).
    pub(super) mistake: Option<String>,
    /// The same for [`Scope::danger`](crate::sandbox::host::Scope::danger).
    pub(super) danger: Option<String>,
    /// Whether errors leave out the keys of rows that the command has not named.
    pub(crate) hides_keys: bool,
}

/// How the tables treat the running command.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Rules {
    /// Before cluster version 16, and for the writes of hostd itself.
    #[default]
    Unguarded,
    Lenient,
    Strict,
}

impl Scratch {
    #[inline]
    pub(crate) fn begin(&mut self, cluster_version: u32, is_strict: bool) {
        self.rules = match is_strict {
            true => Rules::Strict,
            false if cluster_version >= VERSION_STRICT => Rules::Lenient,
            false => Rules::Unguarded,
        };
    }

    /// Frees what the command has left.
    #[inline]
    pub(crate) fn end(&mut self) {
        if !self.moved.is_empty() {
            self.moved.clear();
        }
        self.loops.clear();
        self.premature.clear();
        (self.mistake, self.danger) = (None, None);
    }
}

/// Why an operation has failed.
#[derive(Debug)]
pub enum Stop {
    /// Another row has the key, or the values of a unique index. Nothing was changed.
    Duplicate(String),
    /// The change is not allowed.
    Refused(Rejection),
    /// The fuel is used up.
    OutOfFuel,
    /// This node has failed.
    Fault(Fault),
}

impl From<Rejection> for Stop {
    fn from(rejection: Rejection) -> Self {
        Self::Refused(rejection)
    }
}

impl From<hostd_query::Stop> for Stop {
    fn from(stop: hostd_query::Stop) -> Self {
        match stop {
            hostd_query::Stop::Refused(rejection) => Self::Refused(rejection),
            hostd_query::Stop::OutOfFuel => Self::OutOfFuel,
            hostd_query::Stop::Fault(fault) => Self::Fault(fault),
        }
    }
}

impl From<Fault> for Stop {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

pub(super) fn spend(fuel: &mut u64, units: usize) -> Result<(), Stop> {
    let Some(left) = fuel.checked_sub(units as u64) else {
        *fuel = 0;
        return Err(Stop::OutOfFuel);
    };
    *fuel = left;
    Ok(())
}

impl Tables<'_> {
    /// Where the row with a primary key is. That is in the key encoding, or as in `wit/tables.wit`.
    #[inline]
    pub fn key(&mut self, table: &Layout, primary_key: &[u8]) -> Result<Key, Stop> {
        self.begin_key(table.prefix());
        let pushed = table.push_given_key(primary_key, &mut self.scratch.key);
        pushed.map_err(|invalid| refusals::misuse(table, "a key", &invalid))?;
        Ok(Key::from_buffer(&mut self.scratch.key))
    }

    #[inline]
    pub(super) fn begin_key(&mut self, prefix: &[u8]) {
        self.scratch.key.clear();
        self.scratch.key.extend_from_slice(&self.space);
        self.scratch.key.extend_from_slice(prefix);
    }

    /// The primary key in a [`Self::key`].
    pub(crate) fn primary_key<'k>(&self, table: &Layout, key: &'k Key) -> &'k [u8] {
        &key[self.space.len() + table.prefix().len()..]
    }

    /// Brings the rows with these primary keys into the processor's cache, so that their cache misses overlap.
    pub(crate) fn prefetch<'k>(&mut self, table: &Layout, keys: impl Iterator<Item = &'k [u8]>) {
        let mut hashes = KeyHashes::with_capacity(PREFETCHED_MAX);
        self.begin_key(table.prefix());
        let (shared, key) = (self.scratch.key.len(), &mut self.scratch.key);
        for primary_key in keys.take(PREFETCHED_MAX) {
            key.truncate(shared);
            if table.push_given_key(primary_key, key).is_err() {
                break;
            }
            hashes.push(key);
        }
        self.layers.prefetch(hashes);
    }

    /// The row at a [`Self::key`].
    #[inline]
    pub fn get(&mut self, key: &Key) -> Result<Option<Value>, Stop> {
        self.scratch.rows_read += 1;
        self.scratch.premature.note_lookup(key);
        self.read(key, true)
    }

    #[inline]
    pub(super) fn read(&mut self, key: &Key, is_likely: bool) -> Result<Option<Value>, Stop> {
        let value = self.layers.get_for_update(self.writes, key, is_likely)?;
        let bytes = key.len() + value.as_ref().map_or(0, |value| value.len());
        spend(&mut self.fuel, KEY_FUEL + bytes)?;
        Ok(value)
    }
}
