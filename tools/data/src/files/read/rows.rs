//! Matches a file's columns with a table's fields, and encodes rows. All formats use it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::rc::Rc;

use hostd_schema::{Cell, Column, Invalid, Type};
use serde_json::Value;

use super::array;
use super::bytes::{self, Base64, Spelling};
use super::cells::Cells;
use super::findings::{Findings, Stop, excerpt};
use super::notation::Notation;
use super::options::Options;
use crate::files::csv::without_apostrophe;

const LISTED_PER_COLUMN: u64 = 2;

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
    /// The digits of a number in JSON or in a database, for a field that [takes them](Rows::takes_number).
    Number(&'a str),
}

/// A row in the value encoding.
pub(crate) struct Row<'a> {
    pub(crate) line: u64,
    pub(crate) value: &'a [u8],
    /// The fields about which the file says nothing, not even that they are absent.
    pub(crate) omitted: &'a [usize],
}

/// Who has written the file. An export must come back without options, so it may have values that are ambiguous elsewhere.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// So far, all is written as an export writes it.
    Export,
    Other,
    /// A database file, which needs no text for bytes.
    Database,
    /// A running PostgreSQL, which gives each value as text.
    Postgres,
}

/// What is ambiguous and which options settle it, and then what is done if the file looks like an export.
pub(super) type Doubt = (&'static str, &'static str);

type Sink<'a> = &'a mut dyn FnMut(Row<'_>, &mut Findings) -> io::Result<()>;

pub(crate) struct Rows<'a> {
    pub(crate) columns: &'a [Column],
    /// What messages count: lines, or rows of a database.
    pub(crate) unit: &'static str,
    pub(super) options: &'a Options,
    pub(super) cells: Cells<'a>,
    pub(super) findings: Findings,
    pub(super) key: &'a [String],
    pub(crate) origin: Origin,
    /// Whether characters beyond ASCII may stand for other bytes than their UTF-8.
    pub(super) is_transcoded: bool,
    /// Whether the format tells text in quotes from an absent value by itself.
    pub(super) has_quotes: bool,
    /// The position of each field's column in the file.
    positions: Vec<Option<usize>>,
    /// Each ambiguity, with the line, position and field of its first value.
    doubts: BTreeMap<Doubt, (u64, usize, usize)>,
    /// For each field.
    base64: Vec<Base64>,
    /// The columns and lines that options name, and that the file has not had so far.
    unused_columns: Vec<(&'static str, &'a str)>,
    unused_lines: BTreeSet<u64>,
    /// The line of the last row so far, if it begins with a word for totals.
    pub(super) totals: Option<u64>,
    sink: Sink<'a>,
    /// The fields of the current row in the file's order, and where each field of the table is among them.
    encoded: Vec<u8>,
    places: Vec<Option<Range<usize>>>,
    value: Vec<u8>,
    omitted: Vec<usize>,
    is_valid: bool,
    /// In the import of a whole database: the number of problems at each position. Few are listed, so that no column hides another.
    pub(crate) column_problems: Option<BTreeMap<usize, u64>>,
    /// The rows that have got a number in place of an id.
    numbered: u64,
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
        let ignored = options.ignore.iter().map(|it| ("--ignore", it.as_str()));
        let renamed = options.rename.iter().map(|it| ("--rename", it.0.as_str()));
        let is_field = |name: &str, field: &Column| {
            target(columns, options, name) == Target::Field(field.number)
        };
        let of_fields = columns
            .iter()
            .map(|field| options.of_column(|name| is_field(name, field)));
        let mut findings = Findings::default();
        for option in &options.per_column {
            let checked = match target(columns, options, &option.column) {
                Target::Field(field) => option.check(&columns[field].ty),
                _ => Err(format!("--read '{option}' names no column of the import")),
            };
            if let Err(problem) = checked {
                findings.problem(0, || problem);
            }
        }
        Self {
            columns,
            has_quotes: false,
            positions: vec![None; columns.len()],
            unit: "line",
            options,
            cells: Cells::new(of_fields.collect(), notation),
            findings,
            key,
            origin: Origin::Export,
            is_transcoded: options.encoding.is_some_and(|it| it != encoding_rs::UTF_8),
            doubts: BTreeMap::new(),
            base64: vec![Base64::default(); columns.len()],
            unused_columns: ignored.chain(renamed).collect(),
            totals: None,
            unused_lines: options.ignore_line.iter().copied().collect(),
            sink,
            encoded: Vec::new(),
            places: vec![None; columns.len()],
            value: Vec::new(),
            omitted: Vec::new(),
            is_valid: true,
            column_problems: None,
            numbered: 0,
        }
    }

    pub(super) fn field_names(&self) -> String {
        let names: Vec<_> = self.columns.iter().map(|it| it.name.as_str()).collect();
        names.join(", ")
    }

    pub(super) fn target(&self, name: &str) -> Target {
        target(self.columns, self.options, name)
    }

    /// The options for all columns, with those for this field's column in their place.
    pub(crate) fn options_of(&self, field: usize) -> &Options {
        &self.cells.options[field]
    }

    /// The words that give one column an option.
    pub(crate) fn option_for(&self, field: usize, option: &str) -> String {
        let name = &self.columns[field].name;
        let place = self.options.places.iter().find(|it| it.0 == *name);
        format!("--read '{}:{option}'", place.map_or(name, |it| &it.1))
    }

    /// Notes that the file has this column.
    pub(super) fn note_column(&mut self, name: &str) {
        self.unused_columns.retain(|it| !is_like(it.1, name));
    }

    fn refuse_unused_columns(&mut self) {
        for (option, name) in self.unused_columns.drain(..) {
            self.findings.problem(0, || {
                format!("{option} names the column '{name}', which the file does not have")
            });
        }
    }

    /// At the end of the file: a misspelt or missing option would let in what the user wants left out.
    pub(crate) fn refuse_unused_options(&mut self) {
        // An empty JSONL file names no columns.
        if self.cells.line > 0 {
            self.refuse_unused_columns();
        }
        if let Some(line) = self.totals {
            self.findings.problem(line, || {
                format!("line {line} is the last and looks like totals; use --ignore-line {line}, or move it up if it is a row")
            });
        }
        for line in &self.unused_lines {
            self.findings.problem(0, || {
                format!(
                    "--ignore-line names {} {line}, where no row begins",
                    self.unit
                )
            });
        }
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
        missing
            .filter(|_| !self.options.new_ids)
            .map(|column| column.name.as_str())
    }

    /// Only columns without a name remain [`Target::Unknown`].
    pub(crate) fn header(&mut self, names: &[&str]) -> Result<Vec<Target>, Stop> {
        let mut targets = Vec::new();
        for (position, name) in names.iter().enumerate() {
            let number = (position + 1).to_string();
            self.note_column(name);
            self.unused_columns
                .retain(|it| *it != ("--ignore", &*number));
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
        self.refuse_unused_columns();
        match self.missing_key(|field| targets.contains(&Target::Field(field))) {
            Some(name) => Err(Stop::Refused(format!(
                "no column has the primary key `{name}`; add one, or use --rename COLUMN={name}, or --new-ids for ids from the sequence"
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
        self.cells.is_postgres = self.origin == Origin::Postgres;
        self.encoded.clear();
        self.places.fill(None);
        !self.unused_lines.remove(&line)
    }

    /// Whether a number for this field is a decimal, has a given unit, or can only be a Unix time.
    pub(crate) fn takes_number(&self, field: usize) -> bool {
        let column = &self.columns[field];
        self.cells.needs_digits(column) || matches!(column.ty, Type::Timestamp | Type::Date)
    }

    /// Sets a field from the cell at this position in the file's row.
    pub(crate) fn set(
        &mut self,
        position: usize,
        field: usize,
        given: Given<'_>,
    ) -> Result<(), Stop> {
        let (column, start) = (&self.columns[field], self.encoded.len());
        self.positions[field] = Some(position);
        if let Err(problem) = self.encode(position, column, given) {
            let value = match given {
                Given::Text(text) | Given::Number(text)
                    if !column.is_secret && !column.has_secret =>
                {
                    excerpt(text)
                }
                _ => "the value".into(),
            };
            let advice = match given {
                Given::Text(
                    text @ ("NULL"
                    | "null"
                    | "\\N"
                    | "NA"
                    | "N/A"
                    | "n/a"
                    | "#N/A"
                    | "-"
                    | ""
                    | "0000-00-00"
                    | "0000-00-00 00:00:00"),
                ) if column.is_optional => {
                    format!("; if it means no value, use --null '{text}'")
                }
                _ if problem == Invalid::NOT_JSON => match column.ty {
                    Type::List(_) | Type::Tuple(_) => {
                        r#", such as ["a", "b"] or [1, 2]; in PostgreSQL, select to_json(COLUMN)"#
                            .into()
                    }
                    _ => r#", such as {"name": "value"}"#.into(),
                },
                Given::Text(_) if is_bytes(column) && self.options_of(field).bytes.is_none() => {
                    format!("; {}", bytes::ADVICE)
                }
                Given::Text(text) | Given::Number(text)
                    if let Some(option) = self.cells.remedy(column, text) =>
                {
                    format!("; for this column, use {}", self.option_for(field, &option))
                }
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
        if notation.decimal.take_settled()
            || notation.quoted_null.take_settled()
            || notation.dates[field].take_settled()
        {
            return Err(Stop::Settled);
        }
        Ok(())
    }

    fn encode(&mut self, position: usize, column: &Column, given: Given<'_>) -> Result<(), String> {
        let all = Rc::clone(&self.cells.options);
        let (out, options) = (&mut self.encoded, &all[column.number]);
        let pushed = match given {
            Given::Text(text) | Given::Number(text)
                if !self.has_quotes && options.is_own_null(text) =>
            {
                column.push(&Cell::Absent, out)
            }
            Given::Json(Value::Number(number))
                if options.has_own("null") && options.is_own_null(&number.to_string()) =>
            {
                column.push(&Cell::Absent, out)
            }
            Given::Absent => column.push(&Cell::Absent, out),
            // Quotes protect only what can be text.
            Given::Text(text)
                if column.ty != Type::Text && options.null.iter().any(|it| it == text) =>
            {
                column.push(&Cell::Absent, out)
            }
            Given::Text(text) if is_bytes(column) && !text.is_empty() => {
                let shown = text.starts_with("\\x").then_some(Spelling::Hex);
                match options
                    .bytes
                    .or(shown.filter(|_| self.origin != Origin::Database))
                {
                    Some(Spelling::Base64) => column.push_text(text, out),
                    Some(Spelling::Hex) => column.push(
                        &Cell::Bytes(&bytes::hex(text).ok_or("must be bytes in hex")?),
                        out,
                    ),
                    Some(Spelling::Text) if self.is_transcoded && !text.is_ascii() => {
                        return Err("is not ASCII, so its bytes are not known; select hex(COLUMN) instead, and use --bytes hex".into());
                    }
                    Some(Spelling::Text) => column.push(&Cell::Bytes(text.as_bytes()), out),
                    None if self.origin == Origin::Database => {
                        return Err("is text, and no blob".into());
                    }
                    None => column.push_text(text, out).inspect(|()| {
                        // A fixed length tells base64 from the other forms.
                        if column.ty == Type::Bytes {
                            self.base64[column.number].add(text, self.cells.line, position);
                        }
                    }),
                }
            }
            Given::Text(text) if matches!(column.ty, Type::List(_)) && text.starts_with('{') => {
                column.push_json(&array::read(&mut self.cells, column, text)?, out)
            }
            // Many applications store 0 for no time, which `--unix-time` would read as 1970.
            Given::Number(number)
                if matches!(column.ty, Type::Timestamp | Type::Date)
                    && options.null.iter().any(|it| it == number) =>
            {
                column.push(&Cell::Absent, out)
            }
            Given::Number(number) => column.push(&self.cells.digits(column, number)?, out),
            Given::Bytes(bytes) if column.ty == Type::Uuid => column.push(
                &Cell::Uuid(bytes.try_into().map_err(|_| "must be a UUID of 16 bytes")?),
                out,
            ),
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

    /// Gives the row its number as its primary key.
    fn number(&mut self) -> Result<(), Stop> {
        let is_id =
            |it: &&Column| self.key == std::slice::from_ref(&it.name) && it.ty.integers().is_some();
        let Some(Column { name, number, .. }) = self.columns.iter().find(is_id) else {
            return Err(Stop::Refused(
                "--new-ids needs a table whose primary key is one integer".into(),
            ));
        };
        if self.places[*number].is_some() {
            return Err(Stop::Refused(format!(
                "the rows have ids; leave out --new-ids, or use --ignore {name}"
            )));
        }
        self.numbered += 1;
        self.set(*number, *number, Given::Json(&self.numbered.into()))
    }

    /// Ends the row, whose fields get their declared order.
    pub(crate) fn end(&mut self) -> Result<(), Stop> {
        if self.options.new_ids {
            self.number()?;
        }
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
        if let Some((_, field)) = self.options.rename.iter().find(|it| is_like(&it.0, name)) {
            return self.problem(
                position,
                name,
                &format!("--rename names the field '{field}', which the table does not have"),
            );
        }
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
        if let Some(counts) = &mut self.column_problems {
            let count = counts.entry(position).or_default();
            *count += 1;
            if *count > LISTED_PER_COLUMN {
                self.findings.problems += 1;
                return;
            }
        }
        self.findings
            .problem(line, || located(unit, line, position, name, text));
    }

    /// Adds the primary key to the current row's problems, because a database has no line numbers. `show` gets a position.
    pub(crate) fn name_key(&mut self, targets: &[Target], show: impl Fn(usize) -> String) {
        if self.is_valid || self.column_problems.is_none() {
            return;
        }
        let part =
            |(position, target): (usize, &Target)| match *target {
                Target::Field(field) if self.key.contains(&self.columns[field].name) => Some(
                    format!("{} {}", self.columns[field].name, excerpt(&show(position))),
                ),
                _ => None,
            };
        let key: Vec<_> = targets.iter().enumerate().filter_map(part).collect();
        for (_, text) in self
            .findings
            .listed
            .iter_mut()
            .filter(|it| it.0 == self.cells.line)
        {
            *text = text.replacen(',', &format!(" ({}),", key.join(", ")), 1);
        }
    }

    pub(crate) fn warn(&mut self, position: usize, field: usize, text: &'static str) {
        let name = &self.columns[field].name;
        self.findings.warn(text, || {
            located(self.unit, self.cells.line, position, name, text)
        });
    }

    pub(super) fn doubt(&mut self, position: usize, field: usize, doubt: Doubt) {
        self.doubts
            .entry(doubt)
            .or_insert((self.cells.line, position, field));
    }

    /// Only the whole file shows whether it can be an export.
    fn report_doubts(&mut self) {
        let is_export = self.origin == Origin::Export;
        let mut report = |(question, choice): Doubt,
                          (line, position, field): (u64, usize, usize),
                          is_likely: bool| {
            let text = located(
                self.unit,
                line,
                position,
                &self.columns[field].name,
                question,
            );
            if is_likely {
                self.findings.warn(question, || {
                    format!("{text}. The file looks like an export, so {choice}")
                });
            } else {
                self.findings.problem(line, || text);
            }
        };
        for (doubt, place) in &self.doubts {
            report(*doubt, *place, is_export);
        }
        for (field, seen) in self.base64.iter().enumerate() {
            if let Some((line, position)) = seen.first
                && !seen.has_padding
            {
                report(
                    (bytes::ADVICE, "they are read as base64"),
                    (line, position, field),
                    is_export && !seen.looks_like_hex(),
                );
            }
        }
    }

    /// Refuses a unit for all columns that does not suit one of them, and says what was rounded.
    fn report_numbers(&mut self) {
        let (mut early, mut rounded) = (Vec::new(), Vec::new());
        for (field, column) in self.columns.iter().enumerate() {
            let times = self.cells.unix_times[field];
            match times.implausible().or(times.placeholder()) {
                Some(_) if self.options_of(field).has_own("unix-time") => early.push(&*column.name),
                Some(line) => {
                    let own_unit = self.option_for(field, "unix-time=UNIT");
                    let text = if times.placeholder().is_some() {
                        let absent = self.option_for(field, "null=0");
                        format!(
                            "--unix-time makes this 1970-01-01; use {absent} if it stands for no time, and otherwise {own_unit}"
                        )
                    } else {
                        format!(
                            "--unix-time makes this a time around 1970; name the unit of this column with {own_unit}, \
                             also if it is the same"
                        )
                    };
                    let position = self.positions[field].unwrap_or(field);
                    self.findings.problem(line, || {
                        located(self.unit, line, position, &column.name, &text)
                    });
                }
                None => {}
            }
            if let count @ 1.. = self.cells.rounded[field] {
                rounded.push(format!("{count} of `{}`", column.name));
            }
        }
        if !early.is_empty() {
            self.findings.warn("early", || {
                format!("these columns have times around 1970: {}", early.join(", "))
            });
        }
        if !rounded.is_empty() {
            self.findings.warn("rounded", || {
                format!("rounding changes values: {}", rounded.join(", "))
            });
        }
    }

    pub(crate) fn finish(mut self) -> Findings {
        self.report_doubts();
        self.report_numbers();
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
        let nulls = notation.quoted_null.inferred().map(|(meaning, line)| {
            format!("the file is read with --quoted-null {meaning}, as {unit} {line} shows")
        });
        let inferred: Vec<_> = dates.chain(numbers).chain(nulls).collect();
        if !inferred.is_empty() {
            self.findings.warn("notation", || inferred.join("; "));
        }
        self.findings
    }
}

/// `Unit Price` is the field `unit_price`, unless another field is as similar.
fn target(columns: &[Column], options: &Options, name: &str) -> Target {
    if options.ignore.iter().any(|it| is_like(it, name)) {
        return Target::Ignored;
    }
    let renamed = options
        .rename
        .iter()
        .find(|(column, _)| is_like(column, name));
    let name = renamed.map_or(name, |(_, field)| field);
    let mut similar = columns.iter().filter(|it| is_like(&it.name, name));
    let exact = columns.iter().find(|it| it.name == name);
    let found = exact.or_else(|| similar.next().filter(|_| similar.next().is_none()));
    found.map_or(Target::Unknown, |column| Target::Field(column.number))
}

fn is_bytes(column: &Column) -> bool {
    matches!(column.ty, Type::Bytes | Type::FixedBytes(_))
}

pub(crate) fn is_like(one: &str, other: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = char> {
        let counts = |it: &char| !it.is_whitespace() && !"_-\u{feff}".contains(*it);
        name.chars().filter(counts).flat_map(char::to_lowercase)
    }
    letters(one).eq(letters(other))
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
