//! Runs timers, jobs and schedules, and shows them to operators.
//!
//! It must not know: clocks, and when the leader asks for timers to be fired.

mod commands;
pub(crate) mod reads;
