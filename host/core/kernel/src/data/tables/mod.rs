//! Reads and writes the rows of tables, with their indexes and sequences: for plugins, and for operators.
//!
//! Its fuel follows from the rows alone, never from where a node has them.
//!
//! Except for `imports`, it must not know: WebAssembly, the log, who asks.

mod access;
pub(crate) mod imports;
pub mod indexes;
mod loops;
mod premature;
mod query;
pub mod references;
pub(crate) mod refusals;
#[cfg(test)]
mod tests;
pub mod totals;
mod write;

pub use access::{Scratch, Stop, Tables};
pub use write::Mode;
