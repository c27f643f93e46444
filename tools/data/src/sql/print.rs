//! Prints the rows of a result as they come.

use std::borrow::Cow;
use std::io::{self, Write as _};

use hostd_protocol::text;
use hostd_schema::Cell;
use serde_json::Value;

use super::query::distinct;
use crate::Cuts;
use crate::files::csv;

/// Output is written in pieces of this size.
const PIECE_BYTES: usize = 64 << 10;

/// A table takes the widths of its columns from so many bytes of its first rows. Later rows can widen them.
const MEASURED_BYTES: usize = 1 << 20;

/// One long value does not widen its column beyond this.
const WIDTH_MAX: usize = 80;

/// The format of a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Aligned columns for people.
    Table,
    /// A table in which no value is shortened.
    FullTable,
    /// CSV that is safe to open in a spreadsheet.
    Csv,
    /// CSV without apostrophes against formulas.
    PlainCsv,
    /// One document with the revision, the columns and the rows.
    Json,
    /// One object on a line for each row.
    JsonLines,
}

/// Writes the rows of a result to a function, in pieces.
pub struct Printer<W> {
    style: Style,
    revision: String,
    write: W,
    /// The names of the columns, as JSON.
    names: Vec<String>,
    has_rows: bool,
    out: Vec<u8>,
    /// Lines of a table that are not laid out yet, and their size.
    lines: Vec<Vec<String>>,
    line_bytes: usize,
    /// For each column of a table, its width and whether it has numbers.
    layout: Vec<(usize, bool)>,
    cuts: Cuts,
}

impl<W: FnMut(&[u8]) -> io::Result<()>> Printer<W> {
    /// `revision` is that of the source, which the JSON names.
    pub fn new(style: Style, revision: String, write: W) -> Self {
        Self {
            style,
            revision,
            write,
            names: Vec::new(),
            has_rows: false,
            out: Vec::new(),
            lines: Vec::new(),
            line_bytes: 0,
            layout: Vec::new(),
            cuts: Cuts::unless(style == Style::FullTable),
        }
    }

    pub(super) fn begin<'a>(&mut self, names: impl IntoIterator<Item = &'a str>) {
        let names = distinct(names);
        let header: Vec<_> = names.iter().map(|it| Cell::Text(it)).collect();
        self.names = header.iter().map(json).collect();
        self.layout = vec![(0, false); names.len()];
        match self.style {
            Style::Table | Style::FullTable => self.add_line(&header),
            Style::Csv => csv::push_row(&mut self.out, &header, true),
            Style::PlainCsv => csv::push_row(&mut self.out, &header, false),
            Style::Json => {
                let (revision, columns) = (&self.revision, self.names.join(","));
                self.out =
                    format!(r#"{{"revision":"{revision}","columns":[{columns}],"rows":["#).into();
            }
            Style::JsonLines => {}
        }
    }

    pub(super) fn row(&mut self, cells: &[Cell<'_>]) -> io::Result<()> {
        match self.style {
            Style::Table | Style::FullTable => self.add_line(cells),
            Style::Csv => csv::push_row(&mut self.out, cells, true),
            Style::PlainCsv => csv::push_row(&mut self.out, cells, false),
            Style::Json | Style::JsonLines => {
                let is_line = self.style == Style::JsonLines;
                let mut before = if self.has_rows && !is_line { ",{" } else { "{" };
                for (name, cell) in self.names.iter().zip(cells) {
                    write!(self.out, "{before}{name}:{}", json(cell))?;
                    before = ",";
                }
                self.out.extend(if is_line { "}\n" } else { "}" }.bytes());
            }
        }
        self.has_rows = true;
        if self.out.len() >= PIECE_BYTES || self.line_bytes >= MEASURED_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    /// Writes the rest, and returns notes for the user.
    pub fn finish(mut self) -> io::Result<Vec<String>> {
        if self.style == Style::Json {
            self.out.extend(b"]}\n");
        }
        self.flush()?;
        let is_empty = matches!(self.style, Style::Table | Style::FullTable) && !self.has_rows;
        let notes = is_empty.then(|| "no rows".to_owned()).into_iter();
        Ok(notes.chain(self.cuts.note()).collect())
    }

    fn add_line(&mut self, cells: &[Cell<'_>]) {
        let line = cells
            .iter()
            .zip(&mut self.layout)
            .map(|(cell, (most, has_numbers))| {
                let text = text::cell(&self.cuts.shorten(&plain(cell))).into_owned();
                *most = width(&text).clamp(*most, WIDTH_MAX);
                *has_numbers |=
                    matches!(cell, Cell::Integer(_) | Cell::Float(_) | Cell::Decimal(..));
                self.line_bytes += text.len() + size_of::<String>();
                text
            });
        self.lines.push(line.collect());
    }

    fn flush(&mut self) -> io::Result<()> {
        for line in self.lines.drain(..) {
            let mut spaces = 0;
            for (text, (most, has_numbers)) in line.iter().zip(&self.layout) {
                let free = most.saturating_sub(width(text));
                let before = if *has_numbers { free } else { 0 };
                spaces += before;
                if !text.is_empty() {
                    self.out
                        .extend(std::iter::repeat_n(b' ', std::mem::take(&mut spaces)));
                    self.out.extend_from_slice(text.as_bytes());
                }
                spaces += free - before + 2;
            }
            self.out.push(b'\n');
        }
        self.line_bytes = 0;
        (self.write)(&std::mem::take(&mut self.out))
    }
}

/// The columns that a terminal needs for a text.
fn width(text: &str) -> usize {
    if text.is_ascii() {
        return text.len();
    }
    comfy_table::Table::new()
        .add_row([text])
        .column_max_content_widths()[0]
        .into()
}

fn plain<'a>(cell: &Cell<'a>) -> Cow<'a, str> {
    match cell {
        Cell::Absent => "-".into(),
        Cell::Text(text) => (*text).into(),
        _ => cell.to_string().into(),
    }
}

/// Integers that many readers of JSON would round are strings.
fn json(cell: &Cell<'_>) -> String {
    match cell {
        Cell::Absent => "null".into(),
        Cell::Bool(value) => value.to_string(),
        Cell::Integer(number) if number.abs() <= 1 << 53 => number.to_string(),
        Cell::Float(number) if number.is_finite() => cell.to_string(),
        Cell::Json(value) => text::json(&value.to_string()).into(),
        _ => text::json(&Value::from(plain(cell)).to_string()).into(),
    }
}
