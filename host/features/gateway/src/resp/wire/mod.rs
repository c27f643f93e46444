//! The bytes of a connection: commands that arrive, and the values and errors that answer them.

pub(super) mod decode;
pub(super) mod encode;
pub(super) mod errors;
pub(super) mod shape;
pub(super) mod socket;
