//! Matches a file's columns with a table's fields, and encodes rows. All formats use it.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

use hostd_schema::{Cell, Column, Invalid, Type};
use serde_json::Value;

use super::cells::Cells;
use super::findings::{Findings, Stop, excerpt};
use super::notation::Notation;
use super::options::Options;
use crate::table::csv::without_apostrophe;

/// What becomes of a column of the file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Field(usize),
    Ignored,
    Unknown,
}

/// A value as the file has it.
#[derive(Clone, Copy)]
pub(crate) enum Given<'a> {
    Absent,
    Text(&'a str),
    Bytes(&'a [u8]),
    Json(&'a Value),
}

/// A row in the value encoding.
pub(crate) struct Row<'a> {
    pub(crate) line: u64,
    pub(crate) value: &'a [u8],
    /// The fields about which the file says nothing, not even that they are absent.
    pub(crate) omitted: &'a [usize],
}

type Sink<'a> = &'a mut dyn FnMut(Row<'_>, &mut Findings) -> io::Result<()>;

pub(crate) struct Rows<'a> {
    pub(crate) columns: &'a [Column],
    /// What messages count: lines, or rows of a database.
    pub(crate) unit: &'static str,
    pub(super) options: &'a Options,
    pub(super) cells: Cells<'a>,
    pub(super) findings: Findings,
    pub(super) key: &'a [String],
    sink: Sink<'a>,
    /// The fields of the current row in the file's order, and where each field of the table is among them.
    encoded: Vec<u8>,
    places: Vec<Option<Range<usize>>>,
    value: Vec<u8>,
    omitted: Vec<usize>,
    is_valid: bool,
}

impl<'a> Rows<'a> {
    /// `sink` gets each row whose values are valid.
    pub(crate) fn new(
        columns: &'a [Column],
        key: &'a [String],
        options: &'a Options,
        notation: &'a mut Notation,
        sink: Sink<'a>,
    ) -> Self {
        notation.dates.resize_with(columns.len(), Default::default);
        Self {
            columns,
            unit: "line",
            options,
            cells: Cells::new(options, notation),
            findings: Findings::default(),
            key,
            sink,
            encoded: Vec::new(),
            places: vec![None; columns.len()],
            value: Vec::new(),
            omitted: Vec::new(),
            is_valid: true,
        }
    }

    pub(super) fn field_names(&self) -> String {
        let names: Vec<_> = self.columns.iter().map(|it| it.name.as_str()).collect();
        names.join(", ")
    }

    /// `Unit Price` is the field `unit_price`, unless another field is as similar.
    pub(super) fn target(&self, name: &str) -> Target {
        fn letters(name: &str) -> impl Iterator<Item = char> {
            let counts = |it: &char| !it.is_whitespace() && !"_-\u{feff}".contains(*it);
            name.chars().filter(counts).flat_map(char::to_lowercase)
        }
        let is_like = |one: &str, other: &str| letters(one).eq(letters(other));
        if self.options.ignore.iter().any(|it| is_like(it, name)) {
            return Target::Ignored;
        }
        let renamed = self
            .options
            .rename
            .iter()
            .find(|(column, _)| is_like(column, name));
        let name = renamed.map_or(name, |(_, field)| field);
        let mut similar = self.columns.iter().filter(|it| is_like(&it.name, name));
        let exact = self.columns.iter().find(|it| it.name == name);
        let found = exact.or_else(|| similar.next().filter(|_| similar.next().is_none()));
        found.map_or(Target::Unknown, |column| Target::Field(column.number))
    }

    pub(super) fn knows(&self, name: &str) -> bool {
        self.target(without_apostrophe(name)) != Target::Unknown
    }

    pub(super) fn has_key(&self, names: &BTreeSet<&str>) -> bool {
        self.missing_key(|field| {
            names
                .iter()
                .any(|it| self.target(it) == Target::Field(field))
        })
        .is_none()
    }

    fn missing_key(&self, has: impl Fn(usize) -> bool) -> Option<&'a str> {
        let missing = self
            .columns
            .iter()
            .find(|it| !has(it.number) && self.key.contains(&it.name));
        missing.map(|column| column.name.as_str())
    }

    /// Only columns without a name remain [`Target::Unknown`].
    pub(crate) fn header(&mut self, names: &[&str]) -> Result<Vec<Target>, Stop> {
        let mut targets = Vec::new();
        for (position, name) in names.iter().enumerate() {
            let number = (position + 1).to_string();
            let target = if self.options.ignore.contains(&number) {
                Target::Ignored
            } else {
                self.target(name)
            };
            match target {
                Target::Unknown if !name.trim().is_empty() => self.unknown(position, name),
                Target::Field(_) if targets.contains(&target) => {
                    self.problem(
                        position,
                        name,
                        &format!("the field comes twice; --ignore {number} leaves this one out"),
                    );
                }
                _ => {}
            }
            targets.push(target);
        }
        match self.missing_key(|field| targets.contains(&Target::Field(field))) {
            Some(name) => Err(Stop::Refused(format!(
                "no column has the primary key `{name}`; add one, or use --rename COLUMN={name}"
            ))),
            None if self.is_valid => Ok(targets),
            None => Err(Stop::Refused(format!(
                "the header must name fields of the table: {}",
                self.field_names()
            ))),
        }
    }

    /// Begins a row. Returns false if the user wants it left out.
    pub(crate) fn begin(&mut self, line: u64) -> bool {
        (self.cells.line, self.is_valid) = (line, true);
        self.encoded.clear();
        self.places.fill(None);
        !self.options.ignore_line.contains(&line)
    }

    /// Sets a field from the cell at this position in the file's row.
    pub(crate) fn set(
        &mut self,
        position: usize,
        field: usize,
        given: Given<'_>,
    ) -> Result<(), Stop> {
        let (column, start) = (&self.columns[field], self.encoded.len());
        if let Err(problem) = self.encode(column, given) {
            let value = match given {
                Given::Text(text) if !column.is_secret && !column.has_secret => excerpt(text),
                _ => "the value".into(),
            };
            let advice = match given {
                Given::Text(
                    text @ ("NULL" | "null" | "\\N" | "NA" | "N/A" | "n/a" | "#N/A" | "-"),
                ) if column.is_optional => {
                    format!("; if it means no value, use --null '{text}'")
                }
                _ if problem == "must be JSON" => match column.ty {
                    Type::List(_) | Type::Tuple(_) => r#", such as ["a", "b"] or [1, 2]"#.into(),
                    _ => r#", such as {"name": "value"}"#.into(),
                },
                _ => String::new(),
            };
            self.problem(
                position,
                &column.name,
                &format!("{value} {problem}{advice}"),
            );
        }
        if self.places[field]
            .replace(start..self.encoded.len())
            .is_some()
        {
            self.problem(position, &column.name, "the field comes twice");
        }
        let notation = &mut *self.cells.notation;
        if notation.decimal.take_settled() || notation.dates[field].take_settled() {
            return Err(Stop::Settled);
        }
        Ok(())
    }

    fn encode(&mut self, column: &Column, given: Given<'_>) -> Result<(), String> {
        let out = &mut self.encoded;
        let pushed = match given {
            Given::Absent => column.push(&Cell::Absent, out),
            // Quotes protect only what can be text.
            Given::Text(text)
                if column.ty != Type::Text && self.options.null.iter().any(|it| it == text) =>
            {
                column.push(&Cell::Absent, out)
            }
            Given::Bytes(bytes) => column.push(&Cell::Bytes(bytes), out),
            Given::Json(json) => column.push_json(json, out),
            Given::Text(text) => match self.cells.read(column, text)? {
                Some(cell) => column.push(&cell, out),
                None => column.push_text(text, out),
            },
        };
        pushed.map_err(|Invalid { path, problem }| {
            if path == column.name {
                problem
            } else {
                format!("is wrong: `{path}` {problem}")
            }
        })
    }

    /// Ends the row, whose fields get their declared order.
    pub(crate) fn end(&mut self) -> Result<(), Stop> {
        if !self.is_valid {
            return Ok(());
        }
        self.value.clear();
        self.omitted.clear();
        for (field, place) in self.places.iter().enumerate() {
            match place {
                Some(range) => self.value.extend_from_slice(&self.encoded[range.clone()]),
                None => self.omitted.push(field),
            }
        }
        let row = Row {
            line: self.cells.line,
            value: &self.value,
            omitted: &self.omitted,
        };
        Ok((self.sink)(row, &mut self.findings)?)
    }

    pub(super) fn unknown(&mut self, position: usize, name: &str) {
        let name = excerpt(name.trim());
        self.problem(
            position,
            "",
            &format!("the table has no field {name}; use --rename {name}=FIELD or --ignore {name}"),
        );
    }

    pub(super) fn empty_key(&mut self, position: usize, name: &str) {
        let text = format!(
            "the primary key is empty; if this is no row, use --ignore-line {}, and for an empty key write \"\"",
            self.cells.line
        );
        self.problem(position, name, &text);
    }

    pub(crate) fn problem(&mut self, position: usize, name: &str, text: &str) {
        let (unit, line) = (self.unit, self.cells.line);
        self.is_valid = false;
        self.findings
            .problem(line, || located(unit, line, position, name, text));
    }

    pub(super) fn warn(&mut self, position: usize, field: usize, text: &'static str) {
        let name = &self.columns[field].name;
        self.findings.warn(text, || {
            located(self.unit, self.cells.line, position, name, text)
        });
    }

    pub(crate) fn finish(mut self) -> Findings {
        let (unit, notation) = (self.unit, &*self.cells.notation);
        let dates = notation
            .dates
            .iter()
            .zip(self.columns)
            .filter_map(|(evidence, column)| {
                let (order, line) = evidence.inferred()?;
                Some(format!(
                    "`{}` is read with --date-order {order}, as {unit} {line} shows",
                    column.name
                ))
            });
        let numbers = notation.decimal.inferred().map(|(mark, line)| {
            format!("numbers are read with --decimal {mark}, as {unit} {line} shows")
        });
        let inferred: Vec<_> = dates.chain(numbers).collect();
        if !inferred.is_empty() {
            self.findings.warn("notation", || inferred.join("; "));
        }
        self.findings
    }
}

/// The names of a database's columns are in no row, and have the number 0.
fn located(unit: &str, line: u64, position: usize, name: &str, text: &str) -> String {
    let line = if line == 0 {
        String::new()
    } else {
        format!("{unit} {line}, ")
    };
    let name = if name.is_empty() {
        String::new()
    } else {
        format!(" ({name})")
    };
    format!("{line}column {}{name}: {text}", position + 1)
}
