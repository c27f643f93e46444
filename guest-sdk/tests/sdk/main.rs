//! The SDK as a plugin uses it, compiled for this machine.

mod bindings;
mod expansion;
mod handlers;
mod invariants;
mod ownership;
mod relations;
mod schema;
mod table_types;
mod triggers;
