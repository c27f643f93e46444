//! Lets operators change and read the settings of plugins.
//!
//! It must not know: how a plugin reads a setting, and who asks.

pub(crate) mod commands;
pub(crate) mod reads;
