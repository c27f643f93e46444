//! The imports that say who calls.

pub(crate) mod caller;
pub(crate) mod claims;
