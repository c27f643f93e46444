//! Reads CSV and the text formats of databases: finds the header and the delimiter, and decides what empty and padded cells mean.

use std::collections::BTreeSet;
use std::io::{Read, Seek};
use std::rc::Rc;

use hostd_schema::Type;

use super::bytes::Spelling;
use super::findings::Stop;
use super::lines::Lines;
use super::notation::QuotedNull;
use super::options;
use super::record::{Dialect, Record};
use super::rows::{Doubt, Given, Origin, Rows, Target};
use crate::files::csv::{is_as_exported, without_apostrophe};

/// The header is among so many lines.
const TOP_LINES: u64 = 100;

const DELIMITERS: &[u8] = b",;\t|";

const DIALECTS: &str = "say what has written the file with --dialect: postgres for COPY as text, mysql or mysql-quoted for INTO OUTFILE, \
                        mysql-batch for mysql --batch, or csv if backslashes and NULL are ordinary text";

const APOSTROPHE: Doubt = (
    "the apostrophe may be part of the text, or guard against a formula; use --keep-apostrophes or --remove-apostrophes",
    "it is removed",
);
const NULL_WORD: Doubt = (
    "NULL or \\N may be text or no value; use --null NULL or --null '\\N' for no value, or --dialect csv for text",
    "it is text",
);

struct Header {
    delimiter: u8,
    targets: Vec<Target>,
    /// Cells up to the last one with a name.
    width: usize,
    /// Whether spaces follow the delimiters, so that they belong to no value.
    is_padded: bool,
    /// Whether it has needless quotes, as from a program that may also put them around absent values.
    is_quoted: bool,
}

pub(crate) fn read(mut file: impl Read + Seek, rows: &mut Rows<'_>) -> Result<(), Stop> {
    let options = rows.options;
    rows.has_quotes = true;
    let (start, delimiter) = if options.columns.is_empty() {
        find_header(Lines::new(&mut file, options.encoding)?, rows)?
    } else {
        (0, find_delimiter(&mut file, rows)?)
    };
    let mut lines = Lines::new(file, options.encoding)?;
    let mut record = Record::new(delimiter, options.dialect.unwrap_or_default());
    for line in 1..start {
        lines.next()?;
        rows.begin(line);
    }
    if start > 1 {
        rows.findings.warn("title", || {
            format!("line {start} is the header; what is above it is left out")
        });
    }
    let has_escapes = options.dialect.is_some_and(Dialect::has_escapes);
    rows.cells.expects_point = delimiter == b',' || has_escapes;
    let names: Vec<_> = if options.columns.is_empty() {
        record.read(&mut lines)?;
        record.cells().map(|it| without_apostrophe(it.0)).collect()
    } else {
        options.columns.iter().map(String::as_str).collect()
    };
    let is_field = |(name, is_quoted): (&str, bool)| {
        is_as_exported(&Type::Text, name, is_quoted) && rows.knows(name)
    };
    if (start, delimiter) != (1, b',') || has_escapes || !record.cells().all(is_field) {
        rows.origin = Origin::Other;
    }
    let width = names
        .iter()
        .rposition(|it| !it.trim().is_empty())
        .map_or(0, |last| last + 1);
    // Otherwise the quotes of a CSV file from that database would become part of its values.
    if width > 1
        && options.dialect.is_some_and(Dialect::has_tabs)
        && delimiter != options.delimiter.unwrap_or(b'\t')
    {
        return Err(Stop::Refused(format!(
            "line {start}: this --dialect has tabs between cells; use --dialect csv for CSV from any database, or give --delimiter"
        )));
    }
    rows.begin(start);
    let header = Header {
        delimiter,
        targets: rows.header(&names)?,
        width,
        is_padded: start > 0 && width > 1 && names[1..width].iter().all(|it| it.starts_with(' ')),
        is_quoted: start > 0
            && !has_escapes
            && record.cells().all(|(_, is_quoted)| is_quoted)
            && names.iter().any(|it| {
                it.chars()
                    .all(|it| it.is_alphanumeric() || " _".contains(it))
            }),
    };
    while record.read(&mut lines)? {
        if rows.begin(record.line) {
            read_row(&header, &record, rows)?;
        }
    }
    Ok(())
}

/// For a file without a header: the delimiter that gives its first row the cells of `--columns`.
fn find_delimiter(mut file: impl Read + Seek, rows: &Rows<'_>) -> Result<u8, Stop> {
    let (options, mut fitting) = (rows.options, Vec::new());
    let dialect = options.dialect.unwrap_or_default();
    let given = options.delimiter.or(dialect.has_tabs().then_some(b'\t'));
    for &delimiter in given.as_ref().map_or(DELIMITERS, std::slice::from_ref) {
        let mut record = Record::new(delimiter, dialect);
        // The reading proper reports what is wrong with the row.
        let is_read = record
            .read(&mut Lines::new(&mut file, options.encoding)?)
            .unwrap_or(false);
        if is_read && record.cells().len() == options.columns.len() {
            if record.cells().all(|it| rows.knows(it.0)) && !options.ignore_line.contains(&1) {
                return Err(Stop::Refused(
                    "line 1 is a header; leave out --columns, or use --ignore-line 1".into(),
                ));
            }
            fitting.push(delimiter);
        }
    }
    match (given.or(fitting.first().copied()), options.dialect) {
        _ if fitting.len() > 1 && options.columns.len() > 1 => Err(Stop::Refused(
            "line 1: several delimiters fit; name one with --delimiter".into(),
        )),
        (Some(b'\t'), None) => Err(Stop::Refused(DIALECTS.into())),
        (delimiter, _) => Ok(delimiter.unwrap_or(b',')),
    }
}

/// The first line and delimiter that give the most known names.
fn find_header(mut lines: Lines<impl Read + Seek>, rows: &Rows<'_>) -> Result<(u64, u8), Stop> {
    let (mut given, mut best, mut most, mut is_empty) = (rows.options.delimiter, None, 0, true);
    for number in 1..=TOP_LINES {
        let Some(line) = lines.next()? else { break };
        if is_empty
            && let Some(declared) = line.trim_matches(['"', '\r', '\n']).strip_prefix("sep=")
        {
            given = given.or(options::delimiter(declared).ok());
        }
        is_empty &= line.trim().is_empty();
        for &delimiter in given.as_ref().map_or(DELIMITERS, std::slice::from_ref) {
            let mut record = Record::new(delimiter, Dialect::Csv);
            // A title need not be CSV.
            let _ = record.add(line);
            let names = record.cells().map(|(name, _)| name);
            let known: BTreeSet<_> = names.filter(|name| rows.knows(name)).collect();
            // With only known names, it is the header whatever the rows below it contain.
            if known.len() == record.cells().len()
                && rows.has_key(&known)
                && known.len() > most.max(1)
            {
                return Ok((number, delimiter));
            }
            if known.len() > most {
                (most, best) = (known.len(), Some((number, delimiter)));
            }
        }
    }
    best.ok_or_else(|| {
        Stop::Refused(if is_empty {
            "it is empty, without even a header".into()
        } else {
            format!(
                "line 1: no header names any of the fields {}; name the columns with --columns, or use --rename COLUMN=FIELD or --delimiter",
                rows.field_names()
            )
        })
    })
}

fn read_row(header: &Header, record: &Record, rows: &mut Rows<'_>) -> Result<(), Stop> {
    let quotes_count = !header.is_quoted || rows.options.quoted_null == Some(QuotedNull::Text);
    let is_blank =
        |(text, is_quoted): (&str, bool)| text.trim().is_empty() && !(is_quoted && quotes_count);
    let (count, width, line, options) = (
        record.cells().len(),
        header.width,
        record.line,
        rows.options,
    );
    if record.cells().all(is_blank) {
        // Without a key, a database writes a row of NULLs just as a spreadsheet fills its empty lines.
        if !options.new_ids || count < width {
            return Ok(());
        }
        if options.dialect.is_none() {
            rows.findings.warn("blank", || {
                format!("empty rows are left out, first in line {line}; --dialect csv imports them without values")
            });
            return Ok(());
        }
    }
    let may_be_dump = header.delimiter == b'\t' || !options.columns.is_empty();
    let is_dumped =
        |(text, _): (&str, bool)| has_escape(text) || (text == "NULL" && options.null.is_empty());
    if may_be_dump && options.dialect.is_none() && record.cells().any(is_dumped) {
        return Err(Stop::Refused(format!(
            "line {line} has NULL or a backslash; {DIALECTS}"
        )));
    }
    // Even an empty cell too many can mean that a delimiter in a value has shifted the others.
    if count < width || count > header.targets.len() {
        let cause = if !options.columns.is_empty() {
            "check --columns, --dialect and --delimiter".into()
        } else if count > width {
            "put quotes around a value that contains the delimiter".into()
        } else if record.has_line_end {
            format!("if this is no row, use --ignore-line {line}")
        } else {
            "the file seems to be cut".into()
        };
        rows.problem(
            count.min(width),
            "",
            &format!("the header has {width} cells and this line has {count}; {cause}"),
        );
        return Ok(());
    }
    if !record.has_line_end {
        rows.findings.warn("cut", || {
            format!("line {line} has no line end; make sure that the file is not cut")
        });
    }
    rows.totals = None;
    for (position, ((text, is_quoted), target)) in record.cells().zip(&header.targets).enumerate() {
        let trimmed = text.trim();
        if position == 0
            && ["total", "totals", "grand total", "sum"]
                .iter()
                .any(|it| it.eq_ignore_ascii_case(trimmed))
        {
            rows.totals = Some(line);
            rows.findings.warn("totals", || {
                format!("line {line} looks like totals; --ignore-line {line} leaves it out")
            });
        }
        let &Target::Field(field) = target else {
            if *target == Target::Unknown && !trimmed.is_empty() {
                rows.problem(
                    position,
                    "",
                    &format!(
                        "the column has no name; give it one, or use --ignore {}",
                        position + 1
                    ),
                );
            }
            continue;
        };
        if rows.origin == Origin::Export
            && !is_as_exported(&rows.columns[field].ty, text, is_quoted)
        {
            rows.origin = Origin::Other;
        }
        let cell = Cell {
            position,
            field,
            text,
            is_quoted,
        };
        let given = if options.dialect.is_some_and(Dialect::has_escapes) {
            Some(cell.of_dump(rows))
        } else {
            cell.of_csv(header, rows)
        };
        if let Some(given) = given {
            rows.set(position, field, given)?;
        }
    }
    rows.end()
}

#[derive(Clone, Copy)]
struct Cell<'a> {
    position: usize,
    field: usize,
    text: &'a str,
    is_quoted: bool,
}

impl<'a> Cell<'a> {
    fn warn(self, rows: &mut Rows<'_>, text: &'static str) {
        rows.warn(self.position, self.field, text);
    }

    /// A database adds neither spaces nor apostrophes, and marks NULL.
    fn of_dump(self, rows: &mut Rows<'_>) -> Given<'a> {
        let all = Rc::clone(&rows.cells.options);
        let options = &all[self.field];
        let text = if options.trim {
            self.text.trim()
        } else {
            self.text
        };
        if !self.is_quoted && text == "NULL" && rows.columns[self.field].ty == Type::Text {
            self.warn(rows, "NULL is no value, but mysql --batch writes the text NULL alike; INTO OUTFILE tells them apart");
        }
        if !self.is_quoted || options.null.iter().any(|it| it == text) {
            Given::Absent
        } else if text == "NULL" && options.dialect == Some(Dialect::Mysql) {
            self.warn(rows, "NULL is kept as text; if the mysql client has written the file, use --dialect mysql-batch");
            Given::Text(text)
        } else if options.remove_apostrophes {
            Given::Text(without_apostrophe(text))
        } else {
            Given::Text(text)
        }
    }

    /// `None` if the cell says nothing about its field, or is refused.
    fn of_csv(self, header: &Header, rows: &mut Rows<'_>) -> Option<Given<'a>> {
        let Self {
            position,
            field,
            mut text,
            is_quoted,
        } = self;
        let all = Rc::clone(&rows.cells.options);
        let (column, options, trimmed) = (&rows.columns[field], &all[field], text.trim());
        let is_text = match column.ty {
            Type::Bytes | Type::FixedBytes(_) => options.bytes == Some(Spelling::Text),
            _ => column.ty == Type::Text,
        };
        if !is_text || (!is_quoted && (header.is_padded || options.trim)) {
            text = trimmed;
        } else if !is_quoted && trimmed.len() < text.len() {
            self.warn(rows, "spaces around text are kept; --trim removes them");
        }
        let can_be_empty = matches!(column.ty, Type::Text | Type::Bytes);
        let is_null = options.null.iter().any(|null| null == trimmed);
        let may_be_absent = is_null
            || (text.is_empty() && (column.is_optional || column.is_secret || !can_be_empty));
        if is_text {
            self.question_text(header, may_be_absent, rows);
        }
        if may_be_absent && self.is_absent(header, can_be_empty, rows)? {
            // Nobody means to erase a secret by leaving its cell empty.
            return (is_null || !column.is_secret).then_some(Given::Absent);
        }
        if text.is_empty() && !is_quoted && rows.key.contains(&column.name) {
            rows.empty_key(position, &column.name);
            return None;
        }
        let unguarded = if options.keep_apostrophes {
            text
        } else {
            without_apostrophe(text)
        };
        if is_text && unguarded.len() < text.len() && !options.remove_apostrophes {
            rows.doubt(position, field, APOSTROPHE);
        }
        Some(Given::Text(unguarded))
    }

    /// Whether an empty cell, or one with the text of `--null`, is absent. `None` if it is refused.
    ///
    /// Of the programs that quote all values, some also quote absent ones. The other cells of the file show which it was.
    fn is_absent(self, header: &Header, can_be_text: bool, rows: &mut Rows<'_>) -> Option<bool> {
        let is_certain = !(self.is_quoted && can_be_text);
        let (line, evidence) = (rows.cells.line, &mut rows.cells.notation.quoted_null);
        let meaning = match rows.cells.options[self.field].quoted_null {
            Some(given) => Some(given),
            None if !header.is_quoted => Some(QuotedNull::Text),
            None if !self.is_quoted => evidence.show(QuotedNull::Text, line).ok(),
            None if is_certain => evidence.show(QuotedNull::Absent, line).ok(),
            None => evidence.ask(),
        };
        if meaning.is_none() {
            let text = "the file does not show whether absent values have quotes; say what \"\" means with --quoted-null text or --quoted-null absent";
            rows.problem(self.position, &rows.columns[self.field].name, text);
        }
        meaning.map(|it| is_certain || it == QuotedNull::Absent)
    }

    /// Reports text that its writer may have meant differently.
    fn question_text(self, header: &Header, may_be_absent: bool, rows: &mut Rows<'_>) {
        let (is_bare, has_dialect) = (
            !self.is_quoted || header.is_quoted,
            rows.options.dialect.is_some(),
        );
        let is_optional = rows.columns[self.field].is_optional;
        match (self.text, header.delimiter) {
            (text, _) if is_bare && looks_rounded(text) => self.warn(rows, "a spreadsheet seems to have rounded this text, as in 1.23E+15"),
            _ if has_dialect => {}
            ("NULL" | "\\N", _) if is_bare && is_optional && !may_be_absent => rows.doubt(self.position, self.field, NULL_WORD),
            ("", b'\t') if is_bare && is_optional => self.warn(rows, "an empty cell is no value; with --dialect postgres or mysql-batch, it is empty text"),
            (_, b'\t' | b'|') if !is_bare => self.warn(rows, "quotes around text are removed; --dialect plain, postgres or mysql-batch keeps them"),
            _ => {}
        }
    }
}

/// Whether a backslash is followed by what PostgreSQL or MySQL escape.
fn has_escape(text: &str) -> bool {
    let mut escaped = text.split('\\').skip(1);
    escaped.any(|it| {
        it.chars()
            .next()
            .is_none_or(|next| "Nnrtbvf0\r\n".contains(next))
    })
}

/// Excel writes `1.23E+15`, and Calc `1.23E+015`.
fn looks_rounded(text: &str) -> bool {
    matches!(text.as_bytes(), [b'1'..=b'9', b'.' | b',', ..])
        && text
            .split_once("E+")
            .is_some_and(|(_, exponent)| exponent.parse::<u8>().is_ok_and(|it| it >= 10))
}
