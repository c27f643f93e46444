//! What the state has for each plugin: its key spaces, the tables in them, and its settings.
//!
//! Except for `commands` and `imports`, it must not know: how a plugin runs, and which plugins a cluster has.

pub mod kept;
pub mod keyspace;
pub mod settings;
pub mod tables;
