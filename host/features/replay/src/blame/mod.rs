//! Finds the commands in an archive that have broken `invariants` or `ownership` checks.
//!
//! This module must not know where the archive is.

pub(crate) mod invariants;
pub(crate) mod ownership;
