//! Messages and their checks, with hostile input.

mod hostile_bytes;
mod outbox_checks;
