//! Timestamps and calendar dates: the types for dates that are stored.
//!
//! Their values must not know the cluster's clock. Only the methods of [`View`] here convert from and to it.

mod date;
mod encodings;
mod timestamp;
mod zone;

use core::time::Duration;

pub use date::{Date, Weekday};
pub use timestamp::Timestamp;
pub use zone::{LocalTime, Zone};

use crate::{Rejection, Result, Time, View};

impl View {
    /// The date and time of the command, equal on every replica. It reads the clock as [`View::now`] does.
    ///
    /// It can be earlier than that of a command before it, if the clock was corrected. Measure elapsed time with
    /// [`View::now`].
    pub fn timestamp(&self) -> Timestamp {
        self.to_timestamp(self.now())
    }

    /// The date of a time of the cluster's clock, with the present correction.
    pub fn to_timestamp(&self, time: Time) -> Timestamp {
        Timestamp::of_time(time, self.date_offset())
    }

    /// The time of the cluster's clock that has this date, with the present correction: for a timer, a job or
    /// [`View::has_passed`]. A later correction does not move a timer that is set.
    ///
    /// ```no_run
    /// # use hostd_sdk::prelude::*;
    /// fn remind(ctx: &Context, at: hostd_sdk::Timestamp) -> Result<()> {
    ///     ctx.timer("reminder").set(ctx.to_time(at)?);
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// `invalid_argument` outside the clock's range, which is the years 1970 to 2554.
    pub fn to_time(&self, timestamp: Timestamp) -> Result<Time> {
        let date = u64::try_from(timestamp.unix_nanos()).ok();
        date.and_then(|nanos| self.checked_time_of(Duration::from_nanos(nanos)))
            .ok_or_else(|| {
                Rejection::invalid_argument("a deadline must be in the years 1970 to 2554")
            })
    }
}

/// Takes exactly `count` decimal digits off the front, at most nine.
fn take_number(text: &mut &[u8], count: usize) -> Option<u32> {
    let shift_in = |number: u32, digit: &u8| Some(number * 10 + char::from(*digit).to_digit(10)?);
    text.split_off(..count)?.iter().try_fold(0, shift_in)
}

/// Takes a separator and two digits off the front.
fn take_field(text: &mut &[u8], separators: &[u8]) -> Option<u8> {
    text.split_off_first()
        .filter(|first| separators.contains(first))?;
    Some(take_number(text, 2)? as u8)
}

/// Fills `out` with the last decimal digits of a number. This takes a fraction of the fuel of `write!`.
fn put_digits(mut number: u32, out: &mut [u8]) {
    for digit in out.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}
