//! The plugins of a cluster: uploads, the catalogue, upgrades with their migrations, and what plugins log.
//!
//! It must not know: the log, and who may change what.

pub(crate) mod catalogue;
pub(crate) mod history;
pub(crate) mod logs;
pub(crate) mod migrations;
pub(crate) mod uploads;
pub(crate) mod writers;
