//! The cluster's time: the moment of a command, dates, time zones, and timers.
//!
//! It must not know: clocks. Time arrives inside log entries.

pub(crate) mod dates;
pub(crate) mod imports;
pub(crate) mod moment;
mod reads;
pub(crate) mod timers;
pub(crate) mod zones;
