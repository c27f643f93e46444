//! Notices Unix times that are read in the wrong unit. A unit that is too large gives years beyond 9999, and one that is too small
//! gives dates around 1970.

use hostd_schema::calendar::spreadsheet::SECOND_NS;

const YEAR_NS: i128 = 366 * 86_400 * SECOND_NS;

/// What the Unix times of one column show.
#[derive(Clone, Copy, Default)]
pub(super) struct UnixTimes {
    /// The first line with a time within a year of 1970-01-01.
    first_early: Option<u64>,
    /// The first line with such a time that would be between 2001 and 2096 in a larger unit.
    first_misread: Option<u64>,
    /// The first line with 0, which many programs write for no time.
    first_zero: Option<u64>,
    has_other: bool,
}

impl UnixTimes {
    pub(super) fn add(&mut self, time_ns: i128, unit_ns: i128, line: u64) {
        if time_ns.abs() >= YEAR_NS {
            self.has_other = true;
        } else if time_ns == 0 {
            self.first_zero.get_or_insert(line);
        } else {
            self.first_early.get_or_insert(line);
            let is_recent = |factor: i128| {
                unit_ns * factor <= SECOND_NS
                    && (1_000_000_000..4_000_000_000).contains(&(time_ns * factor / SECOND_NS))
            };
            if [1_000, 1_000_000, 1_000_000_000].into_iter().any(is_recent) {
                self.first_misread.get_or_insert(line);
            }
        }
    }

    /// The line with a 0 that is probably a placeholder, because no other time is near it.
    pub(super) fn placeholder(self) -> Option<u64> {
        self.first_zero.filter(|_| self.first_early.is_none())
    }

    /// The line that makes the unit implausible. A few birthdays in 1970 among other times do not.
    pub(super) fn implausible(self) -> Option<u64> {
        self.first_misread
            .or(self.first_early.filter(|_| !self.has_other))
    }
}
