//! Dates in UTC.
//!
//! The cluster's clock measures elapsed time. It also shows UTC, unless the wall clocks were wrong when the cluster was
//! bootstrapped. Then a logged correction says what to add to it for the date. A new correction comes into force gradually, so
//! dates do not jump. Expiry times do not depend on it.
//!
//! It must not know: any clock, and who corrects.

use hostd_protocol::TimeNs;
use serde::{Deserialize, Serialize};

/// How long it takes until a new correction is fully in force, however large it is. Fixed by the cluster version.
pub const CORRECTION_NS: TimeNs = 60_000_000_000;

/// What to add to the cluster's clock for the date, in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dates {
    from: i64,
    to: i64,
    /// When it began to change from one to the other.
    since: TimeNs,
}

impl Dates {
    /// The same correction at all times.
    pub fn fixed(correction: i64) -> Self {
        Self {
            from: correction,
            to: correction,
            since: 0,
        }
    }

    /// The correction that is fully in force in the end.
    pub fn correction(&self) -> i64 {
        self.to
    }

    /// The correction at a time of the cluster's clock.
    pub fn correction_at(&self, time: TimeNs) -> i64 {
        let passed = time.saturating_sub(self.since).min(CORRECTION_NS);
        // Each command comes here, and the division takes long.
        if passed == CORRECTION_NS || self.from == self.to {
            return self.to;
        }
        let way = i128::from(self.to) - i128::from(self.from);
        let done = way * i128::from(passed) / i128::from(CORRECTION_NS);
        // The sum lies between `from` and `to`, so it fits.
        (i128::from(self.from) + done) as i64
    }

    /// From then on the correction does not change.
    pub fn settled_at(&self) -> TimeNs {
        if self.from == self.to {
            return self.since;
        }
        self.since.saturating_add(CORRECTION_NS)
    }

    /// The date at a time, or the corrected one if that is earlier.
    pub fn reached_by(&self, time: TimeNs) -> TimeNs {
        time.saturating_add_signed(self.correction_at(time).min(self.to))
    }

    /// A time from which on [`Self::reached_by`] is at least this date. It is the first one, unless the correction is growing.
    pub fn reached_at(&self, date: TimeNs) -> TimeNs {
        let corrected = date.saturating_sub_signed(self.to);
        let meanwhile = date.saturating_sub_signed(self.correction_at(corrected));
        corrected.max(meanwhile.min(self.settled_at()))
    }

    pub(crate) fn correct(&mut self, to: i64, now: TimeNs) {
        *self = Self {
            from: self.correction_at(now),
            to,
            since: now,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000_000_000;

    #[test]
    fn a_date_is_never_reached_early_while_it_is_corrected() {
        const SECOND: u64 = 1_000_000_000;
        for seconds in [-500, -2, 2, 500] {
            let mut dates = Dates::default();
            dates.correct(seconds * SECOND as i64, 1_000 * SECOND);
            for date in (1_000..1_600).map(|second| second * SECOND) {
                let late = dates.reached_by(dates.reached_at(date)).checked_sub(date);
                assert!(late.unwrap() <= seconds.max(0) as u64 * SECOND);
            }
        }
    }

    #[test]
    fn a_correction_comes_into_force_evenly_and_stays() {
        let mut dates = Dates::default();
        let begun = 50 * HOUR as u64;
        dates.correct(-30 * HOUR, begun);
        let at = |part: u64| dates.correction_at(begun + CORRECTION_NS * part / 10);
        assert_eq!(
            [at(0), at(1), at(5), at(10)],
            [0, -3 * HOUR, -15 * HOUR, -30 * HOUR]
        );
        assert_eq!(at(1_000), -30 * HOUR);
        assert_eq!(dates.settled_at(), begun + CORRECTION_NS);
        // Another correction starts from the current value of this one.
        let half = begun + CORRECTION_NS / 2;
        dates.correct(0, half);
        assert_eq!(dates.correction_at(half), -15 * HOUR);
        assert_eq!(dates.correction_at(half + CORRECTION_NS), 0);
    }

    #[test]
    fn corrections_of_any_size_do_not_wrap() {
        let mut dates = Dates::default();
        dates.correct(i64::MAX, 0);
        dates.correct(i64::MIN, CORRECTION_NS);
        assert_eq!(dates.correction_at(CORRECTION_NS), i64::MAX);
        assert_eq!(dates.correction_at(u64::MAX), i64::MIN);
    }
}
