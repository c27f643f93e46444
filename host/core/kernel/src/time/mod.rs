//! The cluster's time: the moment of a command, dates, time zones, and timers.
//!
//! It must not know: clocks. Time arrives inside log entries.

pub mod dates;
pub(crate) mod imports;
pub mod timers;
pub mod zones;

use hostd_protocol::{Revision, TimeNs};

/// One command's position and time.
#[derive(Clone, Copy)]
pub struct Moment<'a> {
    /// Its entry's index, and its position there.
    pub revision: Revision,
    /// The cluster's time. No two commands have the same.
    pub now: TimeNs,
    /// Its entry's random bytes.
    pub seed: &'a [u8; 16],
}
