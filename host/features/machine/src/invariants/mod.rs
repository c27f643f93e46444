//! The invariants of plugins. They only read a view, so they have no rows and no commands.
//!
//! It must not know: the log, threads, and who asks.

pub(crate) mod gate;
pub(crate) mod reads;
