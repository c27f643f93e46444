//! The options that say how a file is written.

use encoding_rs::Encoding;

use super::bytes::Spelling;
use super::dates;
use super::notation::{DateOrder, Decimal, QuotedNull};
use super::record::Dialect;

#[derive(Debug, Default, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "How the file is written")]
pub(crate) struct Options {
    /// How cells are quoted and escaped [default: csv, unless a value suggests another]
    #[arg(long, value_name = "NAME")]
    pub(super) dialect: Option<Dialect>,
    /// The names of the columns, for a file without a header
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub(super) columns: Vec<String>,
    /// Read this column into that field
    #[arg(long, value_name = "COLUMN=FIELD", value_parser = renaming)]
    pub(super) rename: Vec<(String, String)>,
    /// Leave out the column with this name or number
    #[arg(long, value_name = "COLUMN")]
    pub(super) ignore: Vec<String>,
    /// Leave out the lines with these numbers, such as totals
    #[arg(long, value_name = "LINE", value_delimiter = ',')]
    pub(super) ignore_line: Vec<u64>,
    /// Such as windows-1252 or shift_jis [default: UTF-8 or UTF-16]
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub(super) encoding: Option<&'static Encoding>,
    /// The character between cells, or tab [default: as in the header]
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    pub(super) delimiter: Option<u8>,
    /// The decimal mark [default: as the file's numbers show]
    #[arg(long, value_name = "MARK")]
    pub(super) decimal: Option<Decimal>,
    /// The order in dates such as 01/02/2025 [default: as the column's dates show]
    #[arg(long, value_name = "ORDER")]
    pub(super) date_order: Option<DateOrder>,
    /// Years with two digits are among the hundred that begin with this one
    #[arg(long, value_name = "YEAR")]
    pub(super) years_from: Option<u16>,
    /// The zone of timestamps that have none: UTC, or an offset such as +01:00
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true, value_parser = zone)]
    pub(super) timezone: Option<i64>,
    /// A cell with this text and no quotes is absent, such as NULL or n/a
    #[arg(long, value_name = "TEXT")]
    pub(super) null: Vec<String>,
    /// What "" means, and the text of --null in quotes [default: as the file's absent values show]
    #[arg(long, value_name = "MEANING")]
    pub(super) quoted_null: Option<QuotedNull>,
    /// How bytes are written [default: as the column's values show]
    #[arg(long, value_name = "FORM")]
    pub(super) bytes: Option<Spelling>,
    /// Remove spaces around text that has no quotes
    #[arg(long)]
    pub(super) trim: bool,
    /// Keep the apostrophe in '=, '+, '- and '@, which an export adds against formulas
    #[arg(long)]
    pub(super) keep_apostrophes: bool,
    /// Remove that apostrophe, also if another program has saved the export
    #[arg(long, conflicts_with = "keep_apostrophes")]
    pub(super) remove_apostrophes: bool,
}

impl Options {
    pub(crate) fn need_csv(&self) -> bool {
        self.dialect.is_some()
            || !self.columns.is_empty()
            || self.quoted_null.is_some()
            || self.remove_apostrophes
    }
}

fn renaming(text: &str) -> Result<(String, String), &'static str> {
    let (column, field) = text.rsplit_once('=').ok_or("expected COLUMN=FIELD")?;
    Ok((column.into(), field.into()))
}

fn encoding(text: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(text.as_bytes())
        .ok_or("expected a name such as utf-8, windows-1252 or shift_jis")
}

pub(super) fn delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected one ASCII character, or tab"),
    }
}

fn zone(text: &str) -> Result<i64, &'static str> {
    dates::offset_seconds(text).ok_or("expected UTC, or an offset such as +01:00")
}
