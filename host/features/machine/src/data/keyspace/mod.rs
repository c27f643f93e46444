//! The key spaces of a plugin: its databases, what they hold against its quota, and the rows that a call will need.
//!
//! Except for `imports`, it must not know: how a plugin runs, and which plugins a cluster has.

pub(crate) mod databases;
pub(crate) mod imports;
pub(crate) mod placement;
pub(crate) mod prefetch;
pub(crate) mod usage;
