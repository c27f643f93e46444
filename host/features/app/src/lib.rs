//! Reads `app.toml`, which declares an application's plugins, access rules, endpoints, users and site. `hostctl deploy`, `hostd dev`,
//! script tests and the fuzzer all get their [`App`] here. `docs/reference/app-file.md` describes the file.
//!
//! An [`App`] holds no secret, only where to find it. A secret is read when it is asked for, and no error quotes it.
//!
//! This crate must not know clusters, the network or the terminal.

#![forbid(unsafe_code)]

pub mod access;
mod app;
pub mod endpoint;
mod error;
mod file;
mod plugin;
mod secret;
mod site;
#[cfg(test)]
mod tests;
mod tree;

pub use app::{App, Rule, User};
pub use endpoint::Endpoint;
pub use error::{Error, Place};
pub use file::{AppFile, FILE};
pub use plugin::{Plugin, Setting, Value};
pub use secret::Secret;
pub use site::Site;
