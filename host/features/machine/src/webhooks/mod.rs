//! Runs each delivery of a webhook once, as sessions do for the calls of clients.
//!
//! It must not know: signatures and HTTP. A node has verified a delivery before it is logged.

mod commands;
pub(crate) mod deliveries;
