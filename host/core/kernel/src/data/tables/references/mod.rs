//! Keeps references whole. A command's write set is completed by its cascades and then checked, so the order of its writes
//! does not matter. Stored rows are checked in steps, when an upgrade adds a reference or a table is replaced.

mod cascade;
mod check;

pub use check::{Check, Progress};
