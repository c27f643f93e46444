//! Dates, times of day and offsets as spreadsheets and databases write them, such as `Jan 2, 2025 1:02 PM`.

use ::time::{Date, Month, OffsetDateTime};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// Nanoseconds in a second.
pub const SECOND_NS: i128 = 1_000_000_000;

/// One of the three parts of a date.
#[derive(Clone, Copy, Debug)]
pub enum Part {
    /// One or two digits.
    Short(i64),
    /// Four digits.
    Year(i64),
    /// An English name.
    Month(i64),
}

/// A date, with a time of day and an offset if it has them.
#[derive(Debug)]
pub struct Written {
    /// In the order of the text.
    pub parts: [Part; 3],
    /// Since midnight.
    pub time_ns: i128,
    /// East of UTC.
    pub offset_seconds: Option<i64>,
}

/// Splits a date into its parts. The caller decides which is the day, and passes them to [`days`].
pub fn parse(mut text: &str) -> Option<Written> {
    let rest = &mut text;
    let mut parts = [part(rest)?; 3];
    for later in &mut parts[1..] {
        take(rest, |byte| b"-/., ".contains(byte));
        *later = part(rest)?;
    }
    take(rest, |byte| b"Tt, ".contains(byte));
    let time_ns = if rest.is_empty() {
        0
    } else {
        time_of_day(rest)?
    };
    let offset_seconds = if rest.is_empty() {
        None
    } else {
        Some(offset_seconds(rest)?)
    };
    Some(Written {
        parts,
        time_ns,
        offset_seconds,
    })
}

fn part(rest: &mut &str) -> Option<Part> {
    let name = take(rest, u8::is_ascii_alphabetic);
    if !name.is_empty() {
        return month(name).map(Part::Month);
    }
    let digits = take(rest, u8::is_ascii_digit);
    match digits.len() {
        1 | 2 => digits.parse().ok().map(Part::Short),
        4 => digits.parse().ok().map(Part::Year),
        _ => None,
    }
}

/// The number of the month whose name begins with these letters, of which there must be three or more.
pub(super) fn month(name: &str) -> Option<i64> {
    let mut starts = MONTHS.iter().map(|month| month.get(..name.len().max(3)));
    let index = starts.position(|start| start.is_some_and(|it| it.eq_ignore_ascii_case(name)))?;
    Some(index as i64 + 1)
}

fn time_of_day(rest: &mut &str) -> Option<i128> {
    const HOUR_NS: i128 = 3_600 * SECOND_NS;
    let time_ns = clock(rest)?;
    *rest = rest.trim_start();
    let is_half = |half: &&str| {
        rest.get(..2)
            .is_some_and(|it| it.eq_ignore_ascii_case(half))
    };
    let Some(half) = ["am", "pm"].iter().position(is_half) else {
        return (time_ns < 24 * HOUR_NS).then_some(time_ns);
    };
    *rest = rest[2..].trim_start();
    (HOUR_NS..13 * HOUR_NS)
        .contains(&time_ns)
        .then(|| time_ns % (12 * HOUR_NS) + half as i128 * 12 * HOUR_NS)
}

/// Takes `H:MM`, `H:MM:SS` or `H:MM:SS.FFF` off the front, in nanoseconds.
pub fn clock(rest: &mut &str) -> Option<i128> {
    let sixtieths = |rest: &mut &str| {
        *rest = rest.strip_prefix(':')?;
        two_digits(rest).filter(|it| *it < 60)
    };
    let hours: u32 = take(rest, u8::is_ascii_digit).parse().ok()?;
    let (mut seconds, mut nanos) = (i64::from(hours) * 3_600 + sixtieths(rest)? * 60, 0);
    if rest.starts_with(':') {
        seconds += sixtieths(rest)?;
        if let Some(after) = rest.strip_prefix(['.', ',']) {
            *rest = after;
            let digits = take(rest, u8::is_ascii_digit).trim_end_matches('0');
            let scale = 10i128.pow(9usize.checked_sub(digits.len())? as u32);
            nanos = digits.parse::<i128>().unwrap_or(0) * scale;
        }
    }
    Some(i128::from(seconds) * SECOND_NS + nanos)
}

/// Reads `Z`, `UTC`, `+01`, `+0100` or `+01:00`; also `+00:53:28`, which PostgreSQL writes for local mean time.
pub fn offset_seconds(text: &str) -> Option<i64> {
    if ["z", "utc", "gmt"]
        .iter()
        .any(|it| it.eq_ignore_ascii_case(text))
    {
        return Some(0);
    }
    let mut rest = text.strip_prefix(['+', '-'])?;
    let (hours, mut minutes) = (two_digits(&mut rest)?, 0);
    if !rest.is_empty() {
        rest = rest.strip_prefix(':').unwrap_or(rest);
        minutes = two_digits(&mut rest)?;
    }
    let mut seconds = 0;
    if let Some(after) = rest.strip_prefix(':') {
        rest = after;
        seconds = two_digits(&mut rest).filter(|it| *it < 60)?;
    }
    let sign = if text.starts_with('-') { -1 } else { 1 };
    (rest.is_empty() && hours < 24 && minutes < 60)
        .then_some(sign * (hours * 3_600 + minutes * 60 + seconds))
}

/// Days since 1970-01-01, if the Gregorian calendar has this day.
pub fn days(year: i64, month: i64, day: i64) -> Option<i64> {
    // The calendar repeats after 400 years, and `--years-from` can name later years than `Date` has.
    let month = Month::try_from(month as u8).ok()?;
    let date = Date::from_calendar_date((year % 400) as i32, month, day as u8).ok()?;
    let days = (date - OffsetDateTime::UNIX_EPOCH.date()).whole_days();
    (year > 0).then_some(days + year / 400 * 146_097)
}

fn two_digits(rest: &mut &str) -> Option<i64> {
    let [tens @ b'0'..=b'9', ones @ b'0'..=b'9', ..] = *rest.as_bytes() else {
        return None;
    };
    *rest = &rest[2..];
    Some(i64::from((tens - b'0') * 10 + (ones - b'0')))
}

/// Takes ASCII characters off the front.
fn take<'t>(rest: &mut &'t str, is_wanted: impl Fn(&u8) -> bool) -> &'t str {
    let (taken, after) = rest.split_at(rest.bytes().take_while(is_wanted).count());
    *rest = after;
    taken
}
