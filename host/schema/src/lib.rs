//! A plugin's schema: the types of its commands, tables, topics and jobs. `docs/schema.md` specifies the document and
//! the encodings.
//!
//! This crate must not know: WebAssembly, storage, sockets, clocks. The machine uses it while it applies entries, so its
//! results and the texts of its errors are the same on every node, and none of these texts comes from a library.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod compare;
mod document;

pub use compare::{Finding, Report, Severity, Upgrade};
pub use document::{
    Argument, Blocking, Command, Conversion, Field, Index, Job, Keys, Kind, RedisReply, Schema,
    Table, Topic, Type, Variant,
};
