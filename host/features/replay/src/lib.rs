//! Replays a log to answer what people ask about it. The log is a node's own, or that of an archive.
//!
//! ```text
//! log        commands and their outcomes as lines, without secrets
//! past       history: the state at a moment, the versions of a row, and the commands that changed it
//! dry_run    repeats past calls on another version of a plugin, and compares the results
//! blame      finds the commands that have broken an invariant or an ownership check
//! archive    offers all of these for an archive
//! ```
//!
//! Nothing here changes a node's state. This crate must not know how entries are proposed, replicated or stored: it gets them
//! from [`hostd_backup`]. Its callers check permissions.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod archive;
mod blame;
mod dry_run;
mod log;
mod past;

pub use self::archive::ArchivedPast;
pub use self::blame::invariants::{Blame, BlameQuery, Cause};
pub use self::blame::ownership::{OwnershipBlame, OwnershipQuery};
pub use self::dry_run::{archived::ArchivedTrial, recent::dry_run};
pub use self::log::secrets::{stores_secret, without_secrets};
pub use self::past::{cursor::Covered, node::NodePast};
