//! Lets operators write and read the rows of tables, without running a plugin.
//!
//! It must not know: files, and how a plugin reaches its rows.

mod commands;
pub(crate) mod reads;
