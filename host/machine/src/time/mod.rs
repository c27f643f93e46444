//! The cluster's time: the moment of a command, dates, and time zones.
//!
//! It must not know: clocks. Time arrives inside log entries.

pub(crate) mod dates;
pub(crate) mod moment;
mod reads;
pub(crate) mod zones;
