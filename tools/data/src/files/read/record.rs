//! Splits lines of CSV, or of a database's text format, into cells. The crate `csv` does not say whether a cell had quotes, and accepts unclosed ones.

use std::io::{Read, Seek};
use std::ops::Range;

use super::findings::Stop;
use super::lines::{Lines, ROW_BYTES_MAX};

/// The columns of a spreadsheet.
const CELLS_MAX: usize = 16_384;

/// How cells are quoted and escaped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// Quotes, and no escapes with backslashes
    #[default]
    Csv,
    /// Neither quotes nor escapes, as from sqlite3 without options
    Plain,
    /// COPY in its text format
    Postgres,
    /// SELECT INTO OUTFILE
    Mysql,
    /// SELECT INTO OUTFILE with ENCLOSED BY '"'
    MysqlQuoted,
    /// mysql --batch
    MysqlBatch,
}

impl Dialect {
    pub(super) fn has_escapes(self) -> bool {
        !matches!(self, Self::Csv | Self::Plain)
    }

    /// Whether its program writes tabs between cells by default.
    pub(super) fn has_tabs(self) -> bool {
        self.has_escapes() && self != Self::MysqlQuoted
    }

    /// What a character means after a backslash.
    fn unescape(self, escaped: Option<char>) -> Result<char, &'static str> {
        Ok(match (escaped, self == Self::Postgres) {
            (Some('n'), _) => '\n',
            (Some('r'), _) => '\r',
            (Some('t'), _) => '\t',
            (Some('b'), _) => '\x08',
            (Some('v'), true) => '\x0b',
            (Some('f'), true) => '\x0c',
            (Some('0'), false) => '\0',
            (Some('Z'), false) => '\x1a',
            (Some(other), _) if !other.is_alphanumeric() => other,
            _ => return Err("this --dialect writes no such backslash; --dialect csv keeps it"),
        })
    }
}

/// One row of CSV. It keeps its memory for the next.
#[derive(Default)]
pub(super) struct Record {
    delimiter: u8,
    dialect: Dialect,
    /// With escapes: the lines of the row as they are written.
    escaped: String,
    /// With escapes: whether the first row has ended with CRLF. Otherwise a CR belongs to its value.
    has_crlf: Option<bool>,
    text: String,
    /// Where each cell is in `text`, and whether it had quotes.
    cells: Vec<(Range<usize>, bool)>,
    /// Whether the last line has ended between quotes.
    is_open: bool,
    /// The line in which it begins.
    pub(super) line: u64,
    pub(super) has_line_end: bool,
}

impl Record {
    pub(super) fn new(delimiter: u8, dialect: Dialect) -> Self {
        Self {
            delimiter,
            dialect,
            ..Self::default()
        }
    }

    /// The text of each cell, and whether it had quotes. With escapes, all cells but NULL count as quoted.
    pub(super) fn cells(&self) -> impl ExactSizeIterator<Item = (&str, bool)> {
        self.cells
            .iter()
            .map(|(range, is_quoted)| (&self.text[range.clone()], *is_quoted))
    }

    /// Returns false at the end of the file.
    pub(super) fn read(&mut self, lines: &mut Lines<impl Read + Seek>) -> Result<bool, Stop> {
        const UNCLOSED: &str = "its quote is never closed: one is missing, or the file is cut";
        self.text.clear();
        self.cells.clear();
        self.line = lines.number + 1;
        if self.dialect.has_escapes() {
            return self.read_escaped(lines);
        }
        let problem = loop {
            match lines.next()?.map(|line| self.add(line)) {
                Some(Ok(())) if !self.is_open => return Ok(true),
                None if !self.is_open => return Ok(false),
                Some(Ok(())) if self.text.len() <= ROW_BYTES_MAX => {}
                Some(Err(problem)) => break problem,
                _ => break UNCLOSED,
            }
        };
        Err(self.refusal(problem))
    }

    fn refusal(&self, problem: &str) -> Stop {
        Stop::Refused(format!(
            "line {}, column {}: {problem}",
            self.line,
            self.cells.len() + 1
        ))
    }

    /// MySQL writes a CR as it is, and an LF after a backslash.
    fn read_escaped(&mut self, lines: &mut Lines<impl Read + Seek>) -> Result<bool, Stop> {
        let mut escaped = std::mem::take(&mut self.escaped);
        escaped.clear();
        self.has_line_end = false;
        while !self.has_line_end
            && let Some(line) = lines.next()?
        {
            let content = line.trim_end_matches(['\r', '\n']);
            let backslashes = content.len() - content.trim_end_matches('\\').len();
            self.has_line_end = line.ends_with('\n') && backslashes.is_multiple_of(2);
            escaped.push_str(line);
            if escaped.len() > ROW_BYTES_MAX {
                return Err(self.refusal("the row does not end"));
            }
        }
        // `pg_dump` ends a table's data with this line.
        if self.dialect == Dialect::Postgres && escaped.trim_end_matches(['\r', '\n']) == "\\." {
            while let Some(line) = lines.next()? {
                if !line.trim().is_empty() {
                    return Err(self.refusal("\\. ends the data; remove the lines after it"));
                }
            }
            return Ok(false);
        }
        let has_crlf = *self.has_crlf.get_or_insert(escaped.ends_with("\r\n"));
        let end = match (self.has_line_end, has_crlf) {
            (false, _) => "",
            (true, false) => "\n",
            (true, true) => "\r\n",
        };
        let row = escaped
            .strip_suffix(end)
            .ok_or("it ends with LF and the first row with CRLF; write the file with LF");
        row.and_then(|row| self.add_escaped(row))
            .map_err(|problem| self.refusal(problem))?;
        self.escaped = escaped;
        Ok(!self.escaped.is_empty())
    }

    fn add_escaped(&mut self, row: &str) -> Result<(), &'static str> {
        let (mut rest, delimiter) = (row.chars(), char::from(self.delimiter));
        let null = if self.dialect == Dialect::MysqlBatch {
            "NULL"
        } else {
            "\\N"
        };
        while self.cells.len() < CELLS_MAX {
            let (start, mut is_open) = (self.text.len(), false);
            let after_null = rest
                .as_str()
                .strip_prefix(null)
                .filter(|it| it.is_empty() || it.starts_with(delimiter));
            if let Some(after) = after_null {
                self.text.push_str(null);
                rest = after.chars();
            }
            let is_last = loop {
                match rest.next() {
                    None if is_open => return Err("its quote is never closed"),
                    None => break true,
                    Some('\\') => self.text.push(self.dialect.unescape(rest.next())?),
                    Some('"') if self.dialect == Dialect::MysqlQuoted => is_open = !is_open,
                    Some(next) if next == delimiter && !is_open => break false,
                    Some(next) => self.text.push(next),
                }
            };
            self.cells
                .push((start..self.text.len(), after_null.is_none()));
            if is_last {
                return Ok(());
            }
        }
        Err("there are too many columns")
    }

    /// Adds the cells of one line.
    pub(super) fn add(&mut self, line: &str) -> Result<(), &'static str> {
        let mut rest = line.trim_end_matches(['\r', '\n']);
        let (line_end, delimiter) = (&line[rest.len()..], self.delimiter);
        let is_padding = |it: char| it == ' ' && delimiter != b' ';
        self.has_line_end = !line_end.is_empty();
        while self.cells.len() < CELLS_MAX {
            if !self.is_open
                && self.dialect != Dialect::Plain
                && let Some(inside) = rest.trim_start_matches(is_padding).strip_prefix('"')
            {
                (self.is_open, rest) = (true, inside);
            }
            let is_quoted = self.is_open;
            while self.is_open {
                let Some((text, after)) = rest.split_once('"') else {
                    self.text.extend([rest, line_end]);
                    return Ok(());
                };
                self.text.push_str(text);
                if let Some(after) = after.strip_prefix('"') {
                    self.text.push('"');
                    rest = after;
                } else {
                    (self.is_open, rest) = (false, after.trim_start_matches(is_padding));
                }
            }
            let end = rest
                .bytes()
                .position(|byte| byte == delimiter)
                .unwrap_or(rest.len());
            if is_quoted && end > 0 {
                return Err(
                    "text follows its closing quote: a quote is missing, or one inside is not written as \"\"",
                );
            }
            self.text.push_str(&rest[..end]);
            let start = self.cells.last().map_or(0, |(range, _)| range.end);
            self.cells.push((start..self.text.len(), is_quoted));
            if end == rest.len() {
                return Ok(());
            }
            rest = &rest[end + 1..];
        }
        Err("there are too many columns")
    }
}
