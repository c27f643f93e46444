//! Cron expressions, on local times. Their meaning is fixed by the cluster version, so it does not come from a library.

use jiff::civil::Date;

use crate::zone::civil;

const DAY: i64 = 86_400;

/// February 29 falls on each day of the week within 40 years.
const SEARCHED_DAYS: i64 = 40 * 366;

/// Stands for `L` among the days of a month.
const LAST_DAY: u64 = 1;

/// Each field has one bit for each of its values.
#[derive(Clone, Copy, Debug)]
pub struct Cron {
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    weekdays: u64,
    /// Whether a date needs only one of `days` and `weekdays`.
    either_day: bool,
}

struct Field {
    name: &'static str,
    first: u8,
    last: u8,
    /// The names of its values, from `first` on.
    words: &'static str,
}

const MINUTE: Field = Field::new("minute", 0, 59, "");
const HOUR: Field = Field::new("hour", 0, 23, "");
const MONTH_DAY: Field = Field::new("day of the month", 1, 31, "");
const MONTH: Field = Field::new(
    "month",
    1,
    12,
    "jan feb mar apr may jun jul aug sep oct nov dec",
);
const WEEKDAY: Field = Field::new("day of the week", 0, 7, "sun mon tue wed thu fri sat");

impl Cron {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let text = text.to_ascii_lowercase();
        let text = match text.trim_ascii() {
            "@hourly" => "0 * * * *",
            "@daily" | "@midnight" => "0 0 * * *",
            "@weekly" => "0 0 * * 0",
            "@monthly" => "0 0 1 * *",
            "@yearly" | "@annually" => "0 0 1 1 *",
            fields => fields,
        };
        let fields: Vec<_> = text.split_ascii_whitespace().collect();
        let [minutes, hours, days, months, weekdays] = fields[..] else {
            return Err("`cron` has five fields, as in `0 9 * * *`: minute, hour, day of the month, month and day of \
                the week. For seconds use `every`, and for a time zone `zone`".into());
        };
        let week = WEEKDAY.parse(weekdays)?;
        Ok(Self {
            minutes: MINUTE.parse(minutes)?,
            hours: HOUR.parse(hours)?,
            days: MONTH_DAY.parse(days)?,
            months: MONTH.parse(months)?,
            // Sunday is 0 and 7.
            weekdays: week | week >> 7,
            either_day: !days.starts_with('*') && !weekdays.starts_with('*'),
        })
    }

    /// Whether it is due in all hours of a day.
    pub(super) fn is_hourly(&self) -> bool {
        self.hours.count_ones() == 24
    }

    /// The first local time that matches, from this one on.
    pub(super) fn first_from(&self, local: i64) -> Option<i64> {
        let today = local.div_euclid(DAY);
        let midnights = (today..=today + SEARCHED_DAYS).map(|day| day * DAY);
        midnights
            .filter(|midnight| self.has_date(civil(*midnight).date()))
            .flat_map(|midnight| values(self.hours).map(move |hour| midnight + hour * 3600))
            .filter(|hour| hour + 3600 > local)
            .flat_map(|hour| values(self.minutes).map(move |minute| hour + minute * 60))
            .find(|time| *time >= local)
    }

    fn has_date(&self, date: Date) -> bool {
        let has = |bits: u64, value: i8| (bits >> value) & 1 == 1;
        let is_last = self.days & LAST_DAY != 0 && date.day() == date.days_in_month();
        let day = is_last || has(self.days, date.day());
        let weekday = has(self.weekdays, date.weekday().to_sunday_zero_offset());
        let is_day = if self.either_day {
            day || weekday
        } else {
            day && weekday
        };
        is_day && has(self.months, date.month())
    }
}

fn values(bits: u64) -> impl Iterator<Item = i64> {
    (0..60).filter(move |value| (bits >> value) & 1 == 1)
}

impl Field {
    const fn new(name: &'static str, first: u8, last: u8, words: &'static str) -> Self {
        Self {
            name,
            first,
            last,
            words,
        }
    }

    fn parse(&self, text: &str) -> Result<u64, String> {
        let mut items = text.split(',');
        let bits = items.try_fold(0, |bits, item| Some(bits | self.item(item)?));
        bits.ok_or_else(|| {
            let Self { name, first, last, .. } = self;
            format!(
                "the {name} in `cron` must be `*`, or a list of values from {first} to {last} and rising ranges such \
                as `1-5`. `*` and ranges can have a step of at most {last}, as in `*/2`"
            )
        })
    }

    fn item(&self, text: &str) -> Option<u64> {
        if text == "l" && self.name == MONTH_DAY.name {
            return Some(LAST_DAY);
        }
        let (range, step) = text.split_once('/').unwrap_or((text, "1"));
        let step = step
            .parse()
            .ok()
            .filter(|it| (1..=self.last).contains(it))?;
        let (from, to) = match range.split_once('-') {
            Some((from, "sun")) if self.name == WEEKDAY.name && self.value(from)? > 0 => {
                (self.value(from)?, 7)
            }
            Some((from, to)) => (self.value(from)?, self.value(to)?),
            None if range == "*" => (self.first, self.last),
            // Other programs disagree on what `5/2` means, so that is refused.
            None => (self.value(text)?, self.value(text)?),
        };
        let values = (from..=to).step_by(usize::from(step));
        (from <= to).then(|| values.fold(0, |bits, value| bits | 1 << value))
    }

    fn value(&self, text: &str) -> Option<u8> {
        let named = self
            .words
            .split_ascii_whitespace()
            .position(|it| it == text);
        let value = named.map(|at| self.first + at as u8).or(text.parse().ok());
        value.filter(|value| (self.first..=self.last).contains(value))
    }
}
