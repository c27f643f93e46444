//! The value of one field as data tools see it. It must not know files, SQL or other databases.

use std::fmt;

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Number, Value};

use crate::{calendar, decimal, time, uuid};

/// The value of a [`Column`](crate::Column) in one row. It is displayed as in typed JSON, without quotes.
#[derive(Clone, Debug, PartialEq)]
pub enum Cell<'a> {
    /// An optional field without a value, or a secret one that was left out.
    Absent,
    /// True or false.
    Bool(bool),
    /// An integer of any width.
    Integer(i128),
    /// An `f32` has its shortest digits: 0.1, not 0.10000000149011612.
    Float(f64),
    /// Also the name of a variant, if the enum has no values.
    Text(&'a str),
    /// Bytes of any or of a fixed length.
    Bytes(&'a [u8]),
    /// Nanoseconds since the Unix epoch, in the years 1 to 9999. Also the date of a `time`.
    Timestamp(i128),
    /// Days since 1970-01-01, in the same years.
    Date(i32),
    /// Nanoseconds.
    Duration(u64),
    /// The units of a [decimal], and its scale.
    Decimal(i128, u8),
    /// A UUID.
    Uuid([u8; 16]),
    /// Any other value, as typed JSON.
    Json(Value),
}

impl Cell<'_> {
    /// Reads a [timestamp](Self::Timestamp) as people type it: `2026-01-31`, `2026-01-31 12:00`, `2026-01-31T12:00:00.5+01`.
    /// Without an offset it is in UTC.
    pub fn parse_instant(text: &str) -> Option<i128> {
        calendar::parse_instant(text)
    }

    /// A timestamp in RFC 3339 with nine decimals, which sorts as the instants do.
    pub fn sortable_instant(unix_ns: i128) -> [u8; 30] {
        calendar::digits(unix_ns)
    }
}

impl fmt::Display for Cell<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent => Ok(()),
            Self::Bool(value) => value.fmt(out),
            Self::Integer(number) => number.fmt(out),
            Self::Float(number) => match Number::from_f64(*number) {
                Some(finite) => finite.fmt(out),
                None if number.is_nan() => out.write_str("NaN"),
                None if *number < 0.0 => out.write_str("-Infinity"),
                None => out.write_str("Infinity"),
            },
            Self::Text(text) => out.write_str(text),
            Self::Bytes(bytes) => Base64Display::new(bytes, &STANDARD).fmt(out),
            Self::Timestamp(unix_ns) => out.write_str(&calendar::show_timestamp(*unix_ns)),
            Self::Date(days) => out.write_str(&calendar::show_date((*days).into())),
            Self::Duration(nanos) => out.write_str(&time::show_duration(*nanos)),
            Self::Decimal(units, scale) => out.write_str(&decimal::show(*units, *scale)),
            Self::Uuid(bytes) => out.write_str(&uuid::show(bytes)),
            Self::Json(json) => json.fmt(out),
        }
    }
}
