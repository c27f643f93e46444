//! Random core modules, with which tests compare engines.

/// Each has at most one memory and one table, and exports all that it has. Some use `externref`, which plugins cannot.
pub const MODULES: &[&[u8]] = include!(concat!(env!("OUT_DIR"), "/list.rs"));
