//! Aggregates a field over intervals of time.

use core::fmt;

use hostd_sdk::prelude::*;

/// 2^64: more than any count, and a division by it changes no digit of a large number.
const SCALE: f64 = 18_446_744_073_709_551_616.0;

/// The numbers that a field had within an interval.
pub(crate) struct Summary {
    /// The date at which the interval begins, since the Unix epoch.
    pub(crate) start: Duration,
    count: u64,
    min: f64,
    max: f64,
    sum: f64,
    /// The sum divided by [`SCALE`], for numbers whose sum is too large for a double.
    scaled_sum: f64,
}

impl Summary {
    fn begin(start: Duration, value: f64) -> Self {
        Self {
            start,
            count: 1,
            min: value,
            max: value,
            sum: value,
            scaled_sum: value / SCALE,
        }
    }

    fn add(&mut self, value: f64) {
        self.count += 1;
        self.min = self.min.min(value);
        self.max = self.max.max(value);
        self.sum += value;
        self.scaled_sum += value / SCALE;
    }
}

/// The same form as the fields of a point, so that a summary can be written as one.
impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            count,
            min,
            max,
            sum,
            scaled_sum,
            ..
        } = self;
        let mean = if sum.is_finite() {
            sum / *count as f64
        } else {
            (scaled_sum / *count as f64 * SCALE).clamp(*min, *max)
        };
        write!(f, "count={count},min={min},max={max},mean={mean}")
    }
}

/// Aggregates values that are sorted by date. Intervals begin at multiples of their length since the Unix epoch.
/// Intervals without values are left out.
pub(crate) fn sum_up(
    values: impl Iterator<Item = (Duration, f64)>,
    interval: Duration,
) -> Vec<Summary> {
    let nanos = |duration: Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
    let length = nanos(interval);
    let mut summaries: Vec<Summary> = Vec::new();
    for (date, value) in values {
        let start = Duration::from_nanos(nanos(date) / length * length);
        match summaries.last_mut() {
            Some(last) if last.start == start => last.add(value),
            _ => summaries.push(Summary::begin(start, value)),
        }
    }
    summaries
}

/// The numeric value of a field; `None` if the point does not have this field, or if it is not a number.
pub(crate) fn value(fields: &str, field: &str) -> Option<f64> {
    let mut fields = fields.split(',').filter_map(|one| one.split_once('='));
    let (_, value) = fields.find(|(name, _)| *name == field)?;
    value.parse().ok().filter(|value: &f64| value.is_finite())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mean_of_the_largest_numbers_is_finite() {
        let values = [f64::MAX, f64::MAX, 0.0, 0.0].map(|value| (Duration::ZERO, value));
        let summary = sum_up(values.into_iter(), Duration::from_secs(1))[0].to_string();
        assert_eq!(value(&summary, "mean"), Some(f64::MAX / 2.0));
    }
}
