//! Dates as `SystemTime`, which `chrono`, `time` and `uuid` convert from and to.

use std::time::SystemTime;

use crate::clock::OUT_OF_RANGE;
use crate::{Time, View};

impl View {
    /// The date of a time. `ctx.system_time(ctx.now())` replaces `SystemTime::now()`, which panics in a plugin. With
    /// `.into()` it replaces `chrono::Utc::now()` and `time::OffsetDateTime::now_utc()`.
    pub fn system_time(&self, time: Time) -> SystemTime {
        SystemTime::UNIX_EPOCH + self.date(time)
    }

    /// The time that has a date: a `SystemTime`, a `chrono::DateTime` or a `time::OffsetDateTime`. Use it to set a timer
    /// for a date.
    ///
    /// # Panics
    /// Outside the clock's range, which is the years 1970 to 2554. [`View::to_time`] returns an error instead.
    pub fn time_at(&self, date: impl Into<SystemTime>) -> Time {
        let date = date.into().duration_since(SystemTime::UNIX_EPOCH);
        self.time_of(date.expect(OUT_OF_RANGE))
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    #[test]
    fn a_time_comes_back_from_its_date() {
        let (view, time) = (View::new(), Time::from_nanos(1_700_000_000_000_000_001));
        let date = view.system_time(time);
        assert_eq!(
            date,
            SystemTime::UNIX_EPOCH + Duration::new(1_700_000_000, 1)
        );
        assert_eq!(view.time_at(date), time);
    }
}
