//! The key spaces of a plugin: its databases, what they hold against its quota, and the rows that a call will need.
//!
//! Except for `imports`, it must not know: how a plugin runs, and which plugins a cluster has.

pub mod databases;
pub(crate) mod imports;
pub mod placement;
pub mod prefetch;
pub mod usage;
