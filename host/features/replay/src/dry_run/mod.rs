//! Tries a new version of a plugin on past calls: the `recent` ones in a node's log, or `archived` ones.
//!
//! Both count with `tally`. `comparison` tells how two runs differ, in their `writes`, `requests` and other `effects`.
//!
//! This module must not know how a report is sent or shown.

pub(crate) mod archived;
pub(crate) mod breaches;
mod comparison;
mod disclosure;
mod effects;
pub(crate) mod recent;
mod request_ids;
mod requests;
pub(crate) mod tally;
mod writes;
