//! Chooses the type of a column. SQLite stores any value in any column, so the declared type counts only if the values agree.

use hostd_schema::calendar::spreadsheet::{self, Part};
use hostd_schema::{Type, decimal, uuid};
use rusqlite::types::ValueRef;

use crate::database::catalog::{Column, SCALE_OF_VALUES};
use crate::files::load::decimals_without_noise;
use crate::files::read::Options;

const INTEGER: u8 = 1;
const REAL: u8 = 2;
const NUMBERS: u8 = INTEGER | REAL;
const TEXT: u8 = 4;
const BLOB: u8 = 8;

/// What the values of a column show.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Seen {
    /// `None` if the declaration names no known type. The scale of a decimal is chosen last.
    declared: Option<Type>,
    /// The storage classes that occur.
    classes: u8,
    /// Whether a value does not fit the declared type.
    has_misfit: bool,
    /// The most digits before the point, and the most after it.
    digits: (usize, usize),
    /// Whether an integer has more digits than a float keeps.
    has_long_integer: bool,
    has_time_of_day: bool,
    /// Whether a decimal has the error of a calculation with floats. Its digits count without that error.
    pub(super) has_noise: bool,
    pub(super) has_null: bool,
    /// Whether a decimal or a time is text that no option makes readable.
    pub(super) has_word: bool,
    pub(super) lacks_zone: bool,
}

impl Seen {
    pub(super) fn new(column: &Column) -> Self {
        let has = |parts: &[&str]| parts.iter().any(|it| column.declared.contains(it));
        let declared = match &*column.declared {
            "bool" | "boolean" => Some(Type::Bool),
            "date" => Some(Type::Date),
            "uuid" | "guid" => Some(Type::Uuid),
            "decimal" | "numeric" | "money" => Some(Type::Decimal(0)),
            _ if has(&["datetime", "timestamp"]) => Some(Type::Timestamp),
            // SQLite's own rules: "Determination of Column Affinity".
            _ if has(&["int"]) => Some(Type::I64),
            _ if has(&["char", "clob", "text"]) => Some(Type::Text),
            _ if has(&["blob"]) => Some(Type::Bytes),
            _ if has(&["real", "floa", "doub"]) => Some(Type::F64),
            _ => None,
        };
        Self {
            declared: column.requested_type().or(declared),
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, value: ValueRef<'_>, reading: &Options) {
        use ValueRef::{Blob, Integer, Null, Real, Text};
        let is_placeholder = reading.has_own("null")
            && match value {
                Integer(number) => reading.is_own_null(&number.to_string()),
                Real(number) => reading.is_own_null(&number.to_string()),
                _ => value.as_str().is_ok_and(|it| reading.is_own_null(it)),
            };
        let value = if is_placeholder { Null } else { value };
        self.classes |= match value {
            Null => return self.has_null = true,
            Integer(_) => INTEGER,
            Real(_) => REAL,
            Text(bytes) if str::from_utf8(bytes).is_ok() => TEXT,
            Text(_) | Blob(_) => BLOB,
        };
        if let Integer(number) = value {
            self.has_long_integer |= number as f64 as i128 != i128::from(number);
        }
        let Some(declared) = &self.declared else {
            return;
        };
        if let Text(text) = value {
            let mut letters = text.iter().filter(|it| it.is_ascii_alphabetic());
            self.has_word |= match declared {
                Type::Decimal(_) | Type::Duration => {
                    letters.any(|it| !it.eq_ignore_ascii_case(&b'e'))
                }
                Type::Date | Type::Timestamp => {
                    letters.next().is_some() && !text.iter().any(u8::is_ascii_digit)
                }
                _ => false,
            };
        }
        let fits = match (declared, value) {
            (Type::Bool, Integer(0 | 1) | Text(b"t" | b"f" | b"true" | b"false"))
            | (Type::I64, Integer(_))
            | (Type::Bytes, Blob(_)) => true,
            (Type::Date | Type::Timestamp, Integer(_) | Real(_)) => reading.unix_time.is_some(),
            (Type::Text, _) => value.as_str().is_ok(),
            (Type::Uuid, Blob(bytes)) => bytes.len() == 16,
            (Type::Uuid, Text(text)) => {
                (text.len() == 32 && text.iter().all(u8::is_ascii_hexdigit))
                    || value.as_str().ok().and_then(uuid::parse).is_some()
            }
            (Type::Decimal(_), Real(number)) if !number.is_finite() => false,
            (Type::Decimal(_), Real(number))
                if let Some(decimals) = decimals_without_noise(number) =>
            {
                self.has_noise = true;
                return self.add_digits(&format!("{:.decimals$}", number.abs()));
            }
            (Type::Decimal(_) | Type::F64, Real(number)) => {
                return self.add_digits(&number.abs().to_string());
            }
            (Type::Decimal(_), Integer(number)) => {
                return self.add_digits(&number.unsigned_abs().to_string());
            }
            (Type::Date | Type::Timestamp, _) => value.as_str().is_ok_and(|it| self.add_date(it)),
            _ => false,
        };
        self.has_misfit |= !fits;
    }

    fn add_digits(&mut self, number: &str) {
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        self.digits = (
            self.digits.0.max(whole.len()),
            self.digits.1.max(fraction.len()),
        );
    }

    /// Returns whether the text begins with a day as SQLite's functions write it.
    fn add_date(&mut self, text: &str) -> bool {
        let Some(written) = spreadsheet::parse(text) else {
            return false;
        };
        // Midnight with an offset is another time of day in UTC.
        self.has_time_of_day |= written.time_ns != 0 || written.offset_seconds.unwrap_or(0) != 0;
        self.lacks_zone |= written.offset_seconds.is_none();
        matches!(written.parts, [Part::Year(year), Part::Short(month), Part::Short(day)] if spreadsheet::days(year, month, day).is_some())
    }

    /// The type, and what the user must know about it.
    pub(super) fn choose(&self, column: &Column) -> (Type, Option<&'static str>) {
        if let Some(ty) = column.requested_type() {
            return (ty, None);
        }
        match self.closest(column) {
            (Type::F64, _) if self.has_long_integer => (
                Type::Text,
                Some("a float would round some integers, so the numbers are kept as text"),
            ),
            chosen => chosen,
        }
    }

    fn closest(&self, column: &Column) -> (Type, Option<&'static str>) {
        const STORED: &str = "the values do not fit the declared type, so the field has their type";
        const MIXED: &str = "the import refuses values of mixed types; correct them first, or name a placeholder with null=TEXT";
        let stored = match self.classes {
            INTEGER => Some(Type::I64),
            REAL | NUMBERS => Some(Type::F64),
            0 | TEXT => Some(Type::Text),
            BLOB => Some(Type::Bytes),
            _ => None,
        };
        let (declared, difference) = match &self.declared {
            None if stored.is_none() && self.classes & BLOB == 0 => {
                return (Type::Text, Some("numbers among text are kept as text"));
            }
            None => return stored.map_or((Type::Text, Some(MIXED)), |ty| (ty, None)),
            Some(Type::Decimal(_)) => self.decimal(column),
            Some(Type::Date) if self.has_time_of_day => (Type::Timestamp, Some(STORED)),
            Some(Type::F64) if self.digits.1 == 2 => (
                Type::F64,
                Some("floats stay floats; for money, round=2 makes them decimals"),
            ),
            Some(ty) => (ty.clone(), None),
        };
        match stored {
            _ if !self.has_misfit => (declared, difference),
            Some(Type::I64) if declared == Type::Timestamp => (
                Type::I64,
                Some(
                    "times stay integers; --unix-time, or unix-time=UNIT for one column, makes them timestamps",
                ),
            ),
            Some(ty) => (ty, Some(STORED)),
            None => (declared, Some(MIXED)),
        }
    }

    fn decimal(&self, column: &Column) -> (Type, Option<&'static str>) {
        let (whole, fraction) = self.digits;
        let (scale, difference) = match column
            .digits
            .and_then(|(_, scale)| usize::try_from(scale).ok())
        {
            Some(scale) if fraction <= scale => (scale, None),
            Some(scale) => (
                scale,
                Some(
                    "the import refuses values with more decimals than declared; round them with round=N, or raise the scale",
                ),
            ),
            None => (fraction, Some(SCALE_OF_VALUES)),
        };
        if whole + scale > usize::from(decimal::DIGITS_MAX) {
            return (
                Type::F64,
                Some("a decimal has too few digits, so floats stay floats"),
            );
        }
        (Type::Decimal(scale as u8), difference)
    }
}
