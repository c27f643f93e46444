//! Commands that decide who may do what: certificates, join tokens, users and access rules.

pub(crate) mod pki;
pub(crate) mod policy;
mod revocation;
pub(crate) mod token;
pub(crate) mod user;
