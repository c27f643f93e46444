//! Looks into states and logs: backups, the history of the log, dry runs of plugins, and comparisons of the members.
//!
//! Everything here only reads what a node has, and writes to files of its own. This module must not know how entries are
//! proposed or applied.

pub(crate) mod archive;
pub(crate) mod backup;
mod entry;
pub(crate) mod history;
mod verify;
