//! Tasks that run beside the requests, as long as the replica does. Each gets the parts that it looks at, and decides what is due.
//!
//! This module must not know what clients ask for.

pub(crate) mod acknowledged;
pub(crate) mod apply_lag;
pub(crate) mod checkpointer;
pub(crate) mod clock;
pub(crate) mod cluster_version;
pub(crate) mod disk_pressure;
pub(crate) mod divergence;
pub(crate) mod pacing;
pub(crate) mod purge;
pub(crate) mod round_trips;
pub(crate) mod saved_terms;
pub(crate) mod slow_commands;
pub(crate) mod slow_disk;
pub(crate) mod timekeeper;
mod turns;
mod verdicts;
