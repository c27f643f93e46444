//! Stores keys with their values and expiry times.
//!
//! | row | holds |
//! |---|---|
//! | `r` key | the record: a string with its media type, or what is known of a collection; number, expiry |
//! | `e` ID, … | the elements of the collection with this ID, or the pieces of a large string |
//! | `n` number | the key, for `SCAN` |
//! | `x` expiry, key | the number, and the ID of a collection: the keys that expire, soonest first |
//! | `d` ID | a collection that was removed, but not all of its elements yet |
//! | `t` | how many records there are and how many expire, the last number given, and the last number when all keys were removed |
//! | `k` | the selected keyspace notifications, as `notifications` keeps them |
//! | `s` … | scripts and functions, as `scripts` keeps them |
//!
//! Numbers and expiry times in keys are big-endian, so that rows sort by them.
//!
//! Up to 64 KiB, a record has everything that `GET` and a plain `SET` need. `GET` is one read. `SET` is one read, for the key's
//! number and its old expiry, and one write. The other rows change only when a key is created or removed, or when its
//! expiry changes.
//!
//! Every key has a number as long as it exists. New keys get larger numbers than all keys before. `SCAN` goes from the
//! largest number down, and its cursor is a number. So it ends even if keys are added quickly, and returns every key
//! that exists the whole time exactly once. IDs of collections are such numbers, too.
//!
//! `rows` has the keys of these rows, `record` and `head` their values. `read` answers questions. `changes` changes keys.
//! `pieces` reads strings and splits large ones, which are then handled like collections. `editor` changes parts of strings.
//! `collection` is a key with elements: `members` keeps those of hashes and sets, `list` those of lists. `fields`
//! keeps the order of small hashes. `order` sorts the members of sorted sets, and `ranks` counts them with `counts`.
//! `long` stores members that do not fit into the key of a row, and `ties` sorts them.
//! `ends` and `pile` keep the cost even while a sorted set or a set is emptied.
//! Each of the `databases` has such rows of its own, except for `k` and `s`.

mod changes;
mod collection;
mod copies;
mod count_node;
mod counts;
mod databases;
mod draws;
mod editor;
mod ends;
mod fields;
mod head;
mod list;
mod long;
mod members;
mod order;
mod pieces;
mod pile;
mod ranks;
mod read;
mod record;
mod rows;
mod ties;

pub(crate) use changes::{Changes, Slot, sweep, update_string};
pub(crate) use collection::{Collection, Elements};
pub(crate) use databases::{DATABASES, clear, common, database, swap};
pub(crate) use editor::Editor;
pub(crate) use head::{Head, Kind};
pub(crate) use list::End;
pub(crate) use long::{LongTexts, STAND_IN_BYTES, is_long};
pub(crate) use members::{Member, unique};
pub(crate) use order::{Entry, Found, Span, score_at, sort_key, sort_key_after, stored_score};
pub(crate) use pieces::{leading, readable};
pub(crate) use read::{
    count, count_existing, count_expiring, draw, find, get, get_many, kinds, size_bytes,
    soonest_expiry, value, values, visit_below, visit_prefix,
};
pub(crate) use record::{MEDIA_BYTES_MAX, Record, WATCHED};
pub(crate) use rows::{EVENTS, SCRIPT};
