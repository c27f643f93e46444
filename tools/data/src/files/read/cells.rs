//! Reads the text of a cell as a value of its field. Scalars allocate only for an error, which is the rest of a sentence about
//! the value.

use std::rc::Rc;

use hostd_schema::calendar::spreadsheet::{self, Part, SECOND_NS};
use hostd_schema::{Cell, Column, Type, decimal, uuid};

use super::notation::{DateOrder, Decimal, Notation};
use super::options::Options;
use super::unix_times::UnixTimes;
use super::{bytes, numbers};

/// As databases write them, and spreadsheets in several languages.
const TRUE: [&str; 11] = [
    "true",
    "1",
    "t",
    "yes",
    "y",
    "wahr",
    "vrai",
    "verdadero",
    "verdadeiro",
    "vero",
    "waar",
];
const FALSE: [&str; 9] = [
    "false", "0", "f", "no", "n", "falsch", "faux", "falso", "onwaar",
];

/// The years 1 to 9999, in days since 1970.
const DAYS: std::ops::Range<i128> = -719_162..2_932_897;

pub(super) struct Cells<'a> {
    /// The options of each field.
    pub(super) options: Rc<[Options]>,
    /// What the Unix times of each field show.
    pub(super) unix_times: Vec<UnixTimes>,
    /// The number of values of each field that rounding has changed.
    pub(super) rounded: Vec<u64>,
    pub(super) notation: &'a mut Notation,
    /// Whether the format suggests a decimal point. Spreadsheets with decimal commas put semicolons between cells.
    pub(super) expects_point: bool,
    /// Whether PostgreSQL has written the text, so that a point is the decimal mark whatever the options say.
    pub(super) is_postgres: bool,
    pub(super) line: u64,
    number: String,
}

impl<'a> Cells<'a> {
    pub(super) fn new(options: Rc<[Options]>, notation: &'a mut Notation) -> Self {
        Self {
            unix_times: vec![UnixTimes::default(); options.len()],
            rounded: vec![0; options.len()],
            options,
            notation,
            expects_point: true,
            is_postgres: false,
            line: 0,
            number: String::new(),
        }
    }

    /// `None` leaves the text to the strict syntax of typed JSON.
    pub(super) fn read<'c>(
        &mut self,
        column: &'c Column,
        text: &str,
    ) -> Result<Option<Cell<'c>>, String> {
        let is = |word: &&str| word.eq_ignore_ascii_case(text);
        Ok(match &column.ty {
            Type::Bool if TRUE.iter().any(is) => Some(Cell::Bool(true)),
            Type::Bool if FALSE.iter().any(is) => Some(Cell::Bool(false)),
            Type::U8
            | Type::U16
            | Type::U32
            | Type::U64
            | Type::I8
            | Type::I16
            | Type::I32
            | Type::I64 => Some(Cell::Integer(match text.parse::<i64>() {
                Ok(number) => number.into(),
                Err(_) => numbers::integer(self.number(column, text, false)?)?,
            })),
            // NaN and infinity.
            Type::F32 | Type::F64 if !text.bytes().any(|it| it.is_ascii_digit()) => {
                text.parse().ok().map(Cell::Float)
            }
            ty @ (Type::F32 | Type::F64) => Some(Cell::Float(numbers::float(
                self.number(column, text, true)?,
                *ty == Type::F32,
            )?)),
            Type::Uuid => read_uuid(text).map(Cell::Uuid),
            _ if self.needs_digits(column)
                && (matches!(column.ty, Type::Decimal(_))
                    || spreadsheet::parse(text).is_none()) =>
            {
                // PostgreSQL writes an exponent only for a float, and leaves no digit out.
                let is_postgres = self.is_postgres;
                let number = self.number(column, text, true)?;
                if !is_postgres {
                    numbers::without_exponent(number)?;
                }
                let number = std::mem::take(&mut self.number);
                let cell = self.digits(column, &number);
                self.number = number;
                Some(cell?)
            }
            Type::Date | Type::Timestamp | Type::Time => Some(self.moment(column, text)?),
            Type::Duration if text.contains(" year") || text.contains(" mon") => {
                return Err(
                    "has months or years, which have no fixed length; declare the field as text"
                        .into(),
                );
            }
            // With one colon, it could be hours or minutes.
            Type::Duration if text.matches(':').count() == 2 => {
                // PostgreSQL writes `2 days 01:30:00`, and Python `2 days, 1:30:00`.
                let split = [" days ", " day ", " days, ", " day, "]
                    .into_iter()
                    .find_map(|unit| text.split_once(unit));
                let (days, mut rest) = split.unwrap_or(("0", text));
                let nanos = spreadsheet::clock(&mut rest).filter(|_| rest.is_empty());
                let nanos = nanos
                    .zip(days.parse::<u32>().ok())
                    .map(|(nanos, days)| nanos + i128::from(days) * 86_400 * SECOND_NS);
                nanos.and_then(|it| it.try_into().ok()).map(Cell::Duration)
            }
            Type::Enum(variants) if !column.is_json() => {
                let mut names = variants.iter().map(|it| it.name.as_str()).filter(is);
                names
                    .next()
                    .filter(|_| names.next().is_none())
                    .map(Cell::Text)
            }
            _ => None,
        })
    }

    /// The option for this column alone that may make a refused value readable, as `OPTION=VALUE`.
    pub(super) fn remedy(&self, column: &Column, text: &str) -> Option<String> {
        let (options, is_number) = (
            &self.options[column.number],
            text.parse::<f64>().is_ok_and(f64::is_finite),
        );
        match column.ty {
            Type::Decimal(scale)
                if is_number
                    && numbers::rounded(text, scale).is_some_and(|it| {
                        numbers::units(&it, scale) != numbers::units(text, scale)
                    }) =>
            {
                Some(format!("round={scale}"))
            }
            Type::Date | Type::Timestamp | Type::Time if is_number => Some("unix-time=UNIT".into()),
            Type::Date | Type::Timestamp | Type::Time if options.date_order.is_some() => {
                Some("date-order=ORDER".into())
            }
            Type::Decimal(_) | Type::F32 | Type::F64 if options.decimal.is_some() => {
                Some("decimal=MARK".into())
            }
            _ => None,
        }
    }

    /// Whether a number for this field must not pass through a float.
    pub(super) fn needs_digits(&self, column: &Column) -> bool {
        match column.ty {
            Type::Decimal(_) => true,
            Type::Duration => self.options[column.number].duration.is_some(),
            Type::Date | Type::Timestamp | Type::Time => {
                self.options[column.number].unix_time.is_some()
            }
            _ => false,
        }
    }

    /// Reads a number as a decimal, a duration or a Unix time.
    pub(super) fn digits(
        &mut self,
        column: &Column,
        number: &str,
    ) -> Result<Cell<'static>, String> {
        const DAY_NS: i128 = 86_400 * SECOND_NS;
        let options = &self.options[column.number];
        if let Type::Decimal(scale) = column.ty {
            let exact = numbers::units(number, scale);
            let units = options.round.map_or(exact, |decimals| {
                numbers::units(&numbers::rounded(number, decimals)?, scale)
            });
            self.rounded[column.number] += u64::from(units.is_some() && units != exact);
            return units.map(|it| Cell::Decimal(it, scale)).ok_or_else(|| {
                let whole = decimal::DIGITS_MAX - scale;
                format!("must have at most {whole} digits before the point and {scale} after it; an import rounds nothing unasked")
            });
        }
        if let Some(unit) = options.duration {
            let nanos =
                numbers::units(number, unit.ilog10() as u8).and_then(|it| it.try_into().ok());
            return Ok(Cell::Duration(
                nanos.ok_or("is no duration of 0 to 584 years in whole nanoseconds")?,
            ));
        }
        let unit = options.unix_time.ok_or(
            "is a number; for a time since 1970, name its unit with --unix-time s, ms, us or ns",
        )?;
        let nanos = numbers::units(number, unit.ilog10() as u8)
            .filter(|it| DAYS.contains(&it.div_euclid(DAY_NS)));
        let nanos = nanos.ok_or("is no time of the years 1 to 9999 in the unit of --unix-time")?;
        self.unix_times[column.number].add(nanos, unit, self.line);
        match column.ty {
            Type::Date if nanos % DAY_NS == 0 => Ok(Cell::Date((nanos / DAY_NS) as i32)),
            Type::Date => Err("is not midnight in UTC, so a date cannot hold it".into()),
            _ => Ok(Cell::Timestamp(nanos)),
        }
    }

    fn number(&mut self, column: &Column, text: &str, is_float: bool) -> Result<&str, String> {
        let (evidence, out) = (&mut self.notation.decimal, &mut self.number);
        let with_comma = numbers::rewrite(text, Decimal::Comma, out);
        let with_point = numbers::rewrite(text, Decimal::Point, out);
        let is_usual =
            is_float && self.expects_point && text.contains('.') && !evidence.is(Decimal::Comma);
        let decimal = match (self.options[column.number].decimal, with_point, with_comma) {
            (_, true, _) if self.is_postgres => Decimal::Point,
            (_, false, false) if text.contains(['$', '€', '£', '¥']) => {
                return Err("must be a number without a currency; in PostgreSQL, select COLUMN::numeric, and in a spreadsheet, format the column as a number".into());
            }
            (_, false, false) if is_float => return Err("must be a number such as -12.5".into()),
            (_, false, false) => return Err("must be an integer".into()),
            (Some(Decimal::Point), false, _) | (Some(Decimal::Comma), _, false) => {
                return Err("does not have the decimal mark that --decimal names".into());
            }
            (Some(given), ..) => given,
            _ if !text.contains(['.', ',']) => Decimal::Point,
            (_, true, true) if !is_usual => evidence.ask().ok_or(
                "is ambiguous: its mark may separate decimals or thousands; name the file's decimal mark with --decimal point or --decimal comma",
            )?,
            _ => {
                let shown = if with_point { Decimal::Point } else { Decimal::Comma };
                evidence.show(shown, self.line).map_err(|line| {
                    format!("has another decimal mark than line {line}; correct one of them, or name the mark with --decimal")
                })?
            }
        };
        if decimal == Decimal::Comma {
            numbers::rewrite(text, decimal, out);
        }
        Ok(out)
    }

    fn moment(&mut self, column: &Column, text: &str) -> Result<Cell<'static>, String> {
        let is_date = column.ty == Type::Date;
        let Some(written) = spreadsheet::parse(text) else {
            let wanted = if is_date {
                "a date such as 2025-01-31"
            } else {
                "a timestamp such as 2025-01-31T12:00:00Z"
            };
            let is_number = text.replace(',', ".").parse().is_ok_and(f64::is_finite);
            let advice = if is_number {
                ", not a serial number; in a spreadsheet, format the column as a date, and for times since 1970 use --unix-time"
            } else {
                ""
            };
            return Err(format!("must be {wanted}{advice}"));
        };
        let days = self.days(column.number, written.parts)?;
        if is_date {
            let date = (written.time_ns == 0).then_some(Cell::Date(days as i32));
            return Ok(date.ok_or("has a time of day, which a date cannot hold")?);
        }
        let offset = match (
            written.offset_seconds,
            &self.options[column.number].timezone,
        ) {
            (Some(offset), _) => offset,
            (None, Some(zone)) => {
                zone.offset(days * 86_400 + (written.time_ns / SECOND_NS) as i64)?
            }
            (None, None) => {
                return Err(
                    "has no time zone; name it with --timezone UTC, Europe/Berlin or +01:00".into(),
                );
            }
        };
        Ok(Cell::Timestamp(
            i128::from(days * 86_400 - offset) * SECOND_NS + written.time_ns,
        ))
    }

    fn days(&mut self, field: usize, parts: [Part; 3]) -> Result<i64, String> {
        use DateOrder::{Dmy, Mdy, Ymd};
        use Part::{Month, Short, Year};
        let given = self.options[field].date_order;
        let order = match (parts, given) {
            ([Year(_), ..], _) => Ymd,
            ([Month(_), ..], _) => Mdy,
            ([_, Month(_), Year(_)], _) => Dmy,
            (_, Some(given)) => given,
            ([Short(first), Short(second), Year(_)], _) if first == second || first.min(second) > 12 => Dmy,
            ([Short(..=12), Short(..=12), Year(_)], _) => self.notation.dates[field].ask().ok_or(
                "is ambiguous; use --date-order dmy if the day comes first, or --date-order mdy if the month does",
            )?,
            ([Short(first), _, Year(_)], _) => {
                let shown = self.notation.dates[field].show(if first > 12 { Dmy } else { Mdy }, self.line);
                shown.map_err(|line| format!("has day and month in another order than line {line}; correct one of them"))?
            }
            _ => return Err("is ambiguous; use --date-order dmy, mdy or ymd, and for the century --years-from 1950".into()),
        };
        let ((Ymd, [year, month, day]) | (Dmy, [day, month, year]) | (Mdy, [month, day, year])) =
            (order, parts);
        let days = match (year, month, day) {
            (Year(year), Short(month) | Month(month), Short(day)) => {
                spreadsheet::days(year, month, day)
            }
            (Short(year), Short(month) | Month(month), Short(day)) => {
                let first = self.options[field]
                    .years_from
                    .ok_or("has no century; name the earliest year, such as --years-from 1950")?;
                spreadsheet::days(
                    i64::from(first) + (year - i64::from(first)).rem_euclid(100),
                    month,
                    day,
                )
            }
            _ => None,
        };
        Ok(days.ok_or(if given == Some(order) {
            "is no day of the calendar with this --date-order"
        } else {
            "is no day of the calendar"
        })?)
    }
}

/// Also in braces, as Windows writes it, or without hyphens.
fn read_uuid(text: &str) -> Option<[u8; 16]> {
    let inside = text.strip_prefix('{').and_then(|it| it.strip_suffix('}'));
    uuid::parse(inside.unwrap_or(text)).or_else(|| bytes::hex(text)?.try_into().ok())
}
