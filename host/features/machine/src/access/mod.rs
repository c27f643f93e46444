//! Who may do what: access rules, calls between plugins, revoked certificates and join tokens.
//!
//! It must not know: frontends, and how a client has proved who it is.

pub(crate) mod callees;
mod commands;
pub(crate) mod guards;
pub mod policy;
pub(crate) mod restored;
pub(crate) mod revoked;
pub(crate) mod rows;
pub(crate) mod tokens;
