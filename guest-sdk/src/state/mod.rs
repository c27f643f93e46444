//! The plugin's state: typed collections over one ordered map from bytes to bytes.
//!
//! [`State`] is that map. [`Counter`], [`Cell`], [`Map`], [`List`] and [`Job`] use keys of the form *tag,
//! name, rest*: a byte for the kind of collection, its name, and the rest for its content. Names
//! are encoded so that none is a prefix of another (see [`EncodeKey`]), so two collections never
//! share keys. Tags are below [`PLAIN_KEYS_FROM`]. If a plugin also uses plain keys, they should
//! begin with that byte or a higher one. Then they never collide with collections.

mod borrowed;
mod cell;
mod counter;
mod declared;
mod job;
mod key;
mod list;
mod map;
mod plain;
pub(crate) mod read_cache;
mod scan;
#[cfg(any(feature = "serde", test))]
mod serde;
mod value;

pub use cell::Cell;
pub use counter::Counter;
pub use declared::{Declarable, Declared};
#[doc(hidden)]
pub use job::DueJob;
pub use job::{Job, JobKind, JobStatus};
pub use key::{EncodeKey, StateKey};
pub use list::{List, ListIter};
pub use map::{Map, MapIter};
pub use plain::State;
pub use scan::{KeyRange, Scan};
#[cfg(any(feature = "serde", test))]
pub use serde::{Json, Serde};
pub use value::{EncodeValue, StateValue};

/// The first byte that no collection's key starts with. Printable text is well above it.
pub const PLAIN_KEYS_FROM: u8 = 0x10;

/// What kind of collection a key belongs to: its first byte. Part of the layout of every
/// plugin's state, so the numbers never change.
#[derive(Clone, Copy)]
#[repr(u8)]
enum Tag {
    Counter = 1,
    Cell = 2,
    Map = 3,
    List = 4,
    Job = 5,
    // 6 to 8 are for the rows, index entries and sequences of tables, which the host writes.
}

/// The key under which a collection of this name begins.
fn collection_key(tag: Tag, name: &[u8]) -> Vec<u8> {
    // Reserves room for the key of an entry, so that adding it rarely allocates again.
    let mut key = Vec::with_capacity(1 + name.len() + 2);
    key.push(tag as u8);
    name.encode_key(&mut key);
    key
}

/// The prefix of all keys of the map with this name.
pub(crate) fn map_prefix(name: &[u8]) -> Vec<u8> {
    collection_key(Tag::Map, name)
}

/// Stops the command, because this code cannot read the state. It was written as another type, or
/// by a version of the plugin with another layout and without a migration.
#[cold]
#[track_caller]
fn unreadable(what: &str, key: &[u8]) -> ! {
    panic!(
        "the state at key {} is no {what}; was the layout changed without a migration?",
        key.escape_ascii()
    );
}
