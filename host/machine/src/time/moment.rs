//! When a command runs: its position in the log, and the cluster's time.
//!
//! It must not know: any clock. The time comes with the log entry.

use hostd_protocol::{Revision, TimeNs};

/// One command's position and time.
#[derive(Clone, Copy)]
pub(crate) struct Moment<'a> {
    pub(crate) revision: Revision,
    pub(crate) now: TimeNs,
    pub(crate) seed: &'a [u8; 16],
}
