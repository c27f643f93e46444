//! Caches of the newest checkpoint: single rows, and short ranges. The cache of blocks is part of `lsm`, and `memory`
//! says how large each may be.

pub(crate) mod ranges;
pub(crate) mod rows;
