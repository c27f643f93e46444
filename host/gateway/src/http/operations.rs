//! What operators look at and repair: rows of tables, the log, failed timers and the outbox. Each answer has the JSON
//! that `hostctl -o json` prints.

pub(super) mod data;
pub(super) mod log;
pub(super) mod outbox;
mod parameters;
pub(super) mod timers;
