//! The SDK as a plugin uses it, compiled for this machine.

mod bindings;
mod conversion;
mod expansion;
mod handlers;
mod invariants;
mod ownership;
mod relations;
mod schema;
mod table_conversion;
mod table_types;
mod triggers;
