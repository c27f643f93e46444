//! Rows that are kept beside a plugin's tables for a limited time: staged tables, the tables that a swap has replaced, and
//! the journal of an ordinary import. A truncation is a swap with empty tables, and so is the revert of a swap with the
//! replaced ones.
//!
//! It must not know: who asks.

pub(crate) mod commands;
pub(crate) mod reads;

use hostd_kernel::data::kept::{Entry, Form, Journal, KeptRows, KeptTable};
