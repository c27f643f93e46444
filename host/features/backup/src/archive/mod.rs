//! Reads an archive, without a cluster. Everything here blocks.
//!
//! `timelines` chooses one, in which `reader` finds a moment and reads objects. `recovery` builds the state of a moment from
//! them, and `verify` all states. A damaged object counts as missing from then on, and both look for a way without it.
//!
//! This module must not know which node has uploaded an object, or what a restored state is for.

mod error;
mod reader;
mod recovery;
mod timelines;
mod verify;

pub use self::{
    error::ArchiveError,
    reader::{ArchiveProgress, ArchiveReader, ArchiveSource, Part},
    recovery::Recovery,
    verify::{Depth, Verified},
};
