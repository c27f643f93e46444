//! The options that say how a file is written.

use encoding_rs::Encoding;
use hostd_schema::calendar::spreadsheet;

use super::bytes::Spelling;
use super::notation::{DateOrder, Decimal, QuotedNull};
use super::record::Dialect;
use super::zone::Zone;

/// The values of `date-order`.
pub const DATE_ORDERS: [(&str, DateOrder); 3] = [
    ("dmy", DateOrder::Dmy),
    ("mdy", DateOrder::Mdy),
    ("ymd", DateOrder::Ymd),
];

/// The values of `quoted-null`.
pub const QUOTED_NULLS: [(&str, QuotedNull); 2] =
    [("text", QuotedNull::Text), ("absent", QuotedNull::Absent)];

/// The values of `bytes`.
pub const SPELLINGS: [(&str, Spelling); 3] = [
    ("base64", Spelling::Base64),
    ("hex", Spelling::Hex),
    ("text", Spelling::Text),
];

/// What becomes of a value that points to content elsewhere in PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pointer {
    /// The field gets the content of the large object.
    Follow,
    /// The field gets the number or name itself.
    Keep,
}

/// An option that holds for one column, in place of that for all columns.
#[derive(Clone, Debug)]
pub struct ColumnOption {
    /// A column or field; in a database, `TABLE.COLUMN`.
    pub column: String,
    pub(crate) name: &'static str,
    pub(super) value: Option<String>,
}

/// What is `None` is inferred from the file, or refused if the file does not show it.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// How cells are quoted and escaped.
    pub dialect: Option<Dialect>,
    /// The names of the columns, for a file without a header.
    pub columns: Vec<String>,
    /// Columns, each with the field that it is read into.
    pub rename: Vec<(String, String)>,
    /// Names or numbers of columns that are left out.
    pub ignore: Vec<String>,
    /// Numbers of lines that are left out.
    pub ignore_line: Vec<u64>,
    /// The encoding, unless it is UTF-8 or a byte order mark names it.
    pub encoding: Option<&'static Encoding>,
    /// The character between cells.
    pub delimiter: Option<u8>,
    /// The decimal mark.
    pub decimal: Option<Decimal>,
    /// The order of day, month and year.
    pub date_order: Option<DateOrder>,
    /// The first of the hundred years that two digits stand for.
    pub years_from: Option<u16>,
    /// The zone of timestamps that have no offset.
    pub timezone: Option<Zone>,
    /// Nanoseconds in the unit of numbers that stand for times since 1970.
    pub unix_time: Option<i128>,
    /// Nanoseconds in the unit of a column's numbers that stand for durations.
    pub duration: Option<i128>,
    /// Whether the rows lack their primary key, and get ids.
    pub new_ids: bool,
    /// Texts that stand for an absent value, unless they are in quotes.
    pub null: Vec<String>,
    /// What they, and empty text, mean in quotes.
    pub quoted_null: Option<QuotedNull>,
    /// How bytes are written.
    pub bytes: Option<Spelling>,
    /// Whether spaces around text without quotes are removed.
    pub trim: bool,
    /// Whether the apostrophe that an export adds against formulas stays.
    pub keep_apostrophes: bool,
    /// Whether it is removed, also if another program has saved the export.
    pub remove_apostrophes: bool,
    /// The number of decimals to which a column is rounded.
    pub round: Option<u8>,
    /// What becomes of a column that points to content elsewhere in its database.
    pub pointer: Option<Pointer>,
    /// Options that hold for one column each.
    pub per_column: Vec<ColumnOption>,
    /// In the import of a whole database: each field, with the `TABLE.COLUMN` by which options name it.
    pub places: Vec<(String, String)>,
}

impl Options {
    pub(crate) fn need_csv(&self) -> bool {
        self.dialect.is_some()
            || !self.columns.is_empty()
            || self.quoted_null.is_some()
            || self.remove_apostrophes
    }
}

/// Parses `COLUMN=FIELD`.
pub fn renaming(text: &str) -> Result<(String, String), &'static str> {
    let (column, field) = text.rsplit_once('=').ok_or("expected COLUMN=FIELD")?;
    Ok((column.into(), field.into()))
}

/// Parses the name of an encoding.
pub fn encoding(text: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(text.as_bytes())
        .ok_or("expected a name such as utf-8, windows-1252 or shift_jis")
}

/// Parses one character, or `tab`.
pub fn delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected one ASCII character, or tab"),
    }
}

/// Parses `UTC`, an offset, or the name of a zone that comes with this build.
pub fn zone(text: &str) -> Result<Zone, &'static str> {
    let named = || {
        let mut zones = hostd_schema::bundled_zones().zones.into_iter();
        // People who write `EST` or `CET` may or may not mean daylight saving time.
        let (_, rules) = zones.find(|it| it.0.eq_ignore_ascii_case(text) && text.contains('/'))?;
        hostd_schema::Zone::parse(&rules).map(Zone::Named)
    };
    spreadsheet::offset_seconds(text)
        .map(Zone::Fixed)
        .or_else(named)
        .ok_or(if text.contains('/') {
            "no time zone has this name; names are those of the IANA database, such as America/New_York"
        } else {
            "expected UTC, a name such as Europe/Berlin, or an offset such as +01:00"
        })
}

/// Parses a unit of time, into nanoseconds.
pub fn time_unit(text: &str) -> Result<i128, &'static str> {
    let step = ["ns", "us", "ms", "s"].iter().position(|it| *it == text);
    Ok(1000i128.pow(step.ok_or("expected s, ms, us or ns")? as u32))
}
