//! Streams: entries with IDs that rise, and groups of consumers that share them.
//!
//! | row of a stream | holds |
//! |---|---|
//! | `s` ID | an entry: its fields and values |
//! | `g` group | how far it has read, how many entries are pending, the first of them, and how many consumers it has |
//! | `k` | how many groups there are. It is missing if there are none, or if all are from version 4 or before |
//! | `c` group, consumer | when it was seen, and how many entries it has |
//! | `p` group, ID | a pending entry: who has it, since when, how often it was delivered |
//! | `o` group, consumer, ID | nothing: lists the pending entries of a consumer |
//! | `l` …, `n` group … | long names of groups and of consumers, as `names` says |
//!
//! The head has the last ID and what else the file `summary` says. Groups change without it, so that `WATCH` notices
//! only changes of entries, as in Redis.

mod claiming;
mod commands;
mod delivery;
mod entries;
mod errors;
mod group_commands;
mod groups;
mod ids;
mod info;
mod names;
mod options;
mod packing;
mod pending;
mod reading;
mod summary;
mod trimming;

use hostd_sdk::{Argument, Result};

pub(crate) use commands::Streams;
pub(crate) use group_commands::Groups;

/// Reads an integer that must be there.
fn integer(text: Option<Vec<u8>>) -> Result<i64> {
    i64::parse(text.unwrap_or_default()).map_err(|_| crate::errors::not_an_integer())
}

/// A positive count as the limit of a range.
fn limit(count: i64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
