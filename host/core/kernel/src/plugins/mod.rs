//! The plugins of a cluster: uploads, the catalogue, upgrades with their migrations, and what plugins log.
//!
//! It must not know: the log, and who may change what.

pub mod catalogue;
pub mod history;
pub mod logs;
pub mod migrations;
pub mod uploads;
pub mod writers;
