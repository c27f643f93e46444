//! The plugin's commands.

use hostd_sdk::prelude::*;
use hostd_sdk::{Argument, ArgumentType};

use crate::{points, retention, summary};

pub(crate) struct Points;

/// How many points a query returns at most.
enum Limit {
    All,
    To(u32),
}

impl Argument for Limit {
    const TYPE: ArgumentType = ArgumentType::Text;

    fn parse(bytes: Vec<u8>) -> Result<Self, &'static str> {
        if bytes.eq_ignore_ascii_case(b"all") {
            return Ok(Self::All);
        }
        u32::parse(bytes)
            .map(Self::To)
            .map_err(|_| "a number, or `all`")
    }
}

/// The reply of RETAIN.
#[derive(IntoReply)]
enum Retained {
    Set,
    Is(Duration),
}

/// The reply of STATS.
#[derive(IntoReply)]
struct Stats {
    num_measurements: u64,
    num_points: u64,
    retain: Duration,
    total_dels: u64,
    total_sets: u64,
}

/// The end of a range, which is not included. `now` is later than a point that was written in this nanosecond.
struct End(Time);

impl Argument for End {
    const TYPE: ArgumentType = ArgumentType::Text;

    fn parse(bytes: Vec<u8>) -> Result<Self, &'static str> {
        let more = Duration::from_nanos((bytes == b"now").into());
        Time::parse(bytes).map(|end| Self(end + more))
    }
}

/// A point as callers see it.
fn line(measurement: &str, date: Duration, fields: impl core::fmt::Display) -> String {
    format!("{measurement} {} {fields}", date.as_nanos())
}

#[commands]
impl Points {
    /// Writes a point: the fields of a measurement at a time.
    ///
    /// The fields are one word, such as `usage=12.5,host=a`. The same fields at the same time are one point, even
    /// if they are written again. A time is `now`, a duration from now such as `-5m`, a date with a time in UTC, or
    /// nanoseconds since the Unix epoch. A point that is too old to be kept is refused.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(
        example = "write cpu now usage=12.5,host=a",
        example = "write cpu -5m usage=7"
    )]
    fn write(ctx: &Context, #[key] measurement: String, time: Time, fields: String) -> Result<()> {
        for (what, word) in [("measurement", &measurement), ("fields", &fields)] {
            if word.is_empty() || word.contains(char::is_whitespace) {
                let message = format!("`{what}` must be one word, without spaces");
                return Err(Rejection::invalid_argument(message));
            }
        }
        let retain = retention::retain(ctx);
        if time < ctx.now().saturating_sub(retain) {
            let message = format!(
                "the point is older than the {} seconds for which points are kept; keep them longer with RETAIN, and give \
                 a time since the Unix epoch in nanoseconds",
                retain.as_secs()
            );
            return Err(Rejection::invalid_argument(message));
        }
        points::write(ctx, &(measurement, time, fields));
        retention::plan(ctx, time);
        Ok(())
    }

    /// The points of a measurement from `start` to before `end`.
    ///
    /// Each point is a line with measurement, time in nanoseconds since the Unix epoch, and fields. At most `limit`
    /// lines; `all`, or no limit, returns all. Times are given as for WRITE.
    ///
    /// Cost grows with the length of the reply.
    #[read(example = "query cpu -5m now 1000", example = "query cpu 0 now all")]
    fn query(
        view: &View,
        #[key] measurement: &str,
        start: Time,
        end: End,
        limit: Option<Limit>,
    ) -> Vec<String> {
        let points = points::between(view, measurement, start, end.0);
        let points = match limit {
            Some(Limit::To(count)) => points.limit(count),
            Some(Limit::All) | None => points,
        };
        let lines = points
            .keys()
            .map(|(name, time, fields)| line(&name, view.date(time), fields));
        lines.collect()
    }

    /// Aggregates the numbers of a field over intervals of time.
    ///
    /// A line for each interval that has numbers, with their count, min, max and mean. The line has the form of a
    /// point at the start of the interval. Intervals of `1h` start at full hours, and so on.
    ///
    /// Same cost as a QUERY of these points.
    #[read(example = "summarize cpu usage -24h now 1h")]
    fn summarize(
        view: &View,
        #[key] measurement: &str,
        field: &str,
        start: Time,
        end: End,
        interval: Duration,
    ) -> Result<Vec<String>> {
        if interval.is_zero() {
            return Err(Rejection::invalid_argument(
                "`interval` must be longer than 0",
            ));
        }
        let points = points::between(view, measurement, start, end.0).keys();
        let values = points.filter_map(|(_, time, fields)| {
            let value = summary::value(&fields, field)?;
            Some((view.date(time), value))
        });
        let lines = summary::sum_up(values, interval)
            .into_iter()
            .map(|summary| line(measurement, summary.start, summary));
        Ok(lines.collect())
    }

    /// The measurements that have points, sorted.
    ///
    /// Cost grows with the length of the reply.
    #[read(example = "measurements")]
    fn measurements(view: &View) -> Vec<String> {
        points::measurements(view, "").keys().collect()
    }

    /// Sets how long points are kept.
    ///
    /// Without a duration, replies with the present one. The default is 168h. Older points are removed soon after,
    /// in small steps, which do not delay other commands.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "retain 30d", example = "retain")]
    fn retain(ctx: &Context, duration: Option<Duration>) -> Retained {
        match duration {
            Some(duration) => {
                retention::set(ctx, duration);
                Retained::Set
            }
            None => Retained::Is(retention::retain(ctx)),
        }
    }

    /// The number of points and measurements.
    ///
    /// Also the numbers of points that were ever written and removed, and how long points are kept.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "stats")]
    fn stats(view: &View) -> Stats {
        let totals = points::totals(view);
        Stats {
            num_measurements: totals.measurements,
            num_points: totals.written - totals.removed,
            retain: retention::retain(view),
            total_dels: totals.removed,
            total_sets: totals.written,
        }
    }
}
