//! An endpoint's rate limit, and how it is written.

use std::time::Duration;

const ATTEMPTS_MAX: u32 = 1_000_000;

/// At most so many attempts begin within any period of this length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rate {
    /// Their number, with the retries. It is at least 1.
    pub attempts: u32,
    /// Between a second and a day.
    pub period: Duration,
}

impl Rate {
    /// What [`Rate::parse`] takes.
    pub(super) const USAGE: &str = "write 1 to 1000000 requests per period of up to a day, such as 100/s, 600/m, 40/10s, \
                                    5000/h or 20000/d; for no limit, leave the option out";

    /// Reads a text such as `100/s` or `40/10s`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let number = |digits: &str| {
            digits
                .parse::<u32>()
                .ok()
                .filter(|_| !digits.starts_with('+'))
        };
        let (attempts, period) = text.split_once('/')?;
        let (count, unit) = period.split_at(period.find(|it: char| !it.is_ascii_digit())?);
        let count = if count.is_empty() { 1 } else { number(count)? };
        let unit_seconds = match unit {
            "s" => 1,
            "m" | "min" => 60,
            "h" => 3_600,
            "d" => 86_400,
            _ => return None,
        };
        let (attempts, seconds) = (number(attempts)?, u64::from(count) * unit_seconds);
        let is_valid = (1..=ATTEMPTS_MAX).contains(&attempts) && (1..=86_400).contains(&seconds);
        is_valid.then(|| Self {
            attempts,
            period: Duration::from_secs(seconds),
        })
    }
}
