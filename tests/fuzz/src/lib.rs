//! Fuzz targets. hostd gets arbitrary bytes from the network, from a disk or from a plugin. It must
//! not crash or hang, its use of memory must be proportional to the input, and all replicas must do
//! the same.
//!
//! A target is a function that takes bytes, and panics if something is wrong. Two programs run it:
//!
//! - `cargo xtask fuzz [TARGET]` uses libFuzzer, which is guided by coverage, for any length of
//!   time.
//! - `cargo test` uses the files of `regressions/TARGET`, the inputs of the file `corpus/TARGET`, and
//!   a fixed number of inputs that [`mutate`] makes from a fixed seed.
//!
//! If the target tests a decoder, the bytes are its input. Otherwise they are a sequence of
//! choices, read with [`arbitrary::Unstructured`]. After the last byte, all choices are zero.

pub mod components;
pub mod corpus;
pub mod disk;
mod files;
pub mod machines;
pub mod memory;
pub mod mutate;
pub mod replicas;
pub mod shape;
pub mod targets;

// A source file of `hostd-replica` that is compiled into this crate uses these names.
pub(crate) use hostd_replica::types;
pub use targets::{TARGETS, Target, find};
