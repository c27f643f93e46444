//! The cluster's time: the moment of a command, dates, time zones, and timers.
//!
//! It must not know: clocks. Time arrives inside log entries.

pub(crate) mod dates;
pub(crate) mod imports;
pub(crate) mod timers;
pub(crate) mod zones;

use hostd_protocol::{Revision, TimeNs};

/// One command's position and time.
#[derive(Clone, Copy)]
pub(crate) struct Moment<'a> {
    pub(crate) revision: Revision,
    pub(crate) now: TimeNs,
    pub(crate) seed: &'a [u8; 16],
}
