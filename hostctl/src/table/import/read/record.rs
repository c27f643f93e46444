//! Splits lines of CSV into cells. The crate `csv` does not say whether a cell had quotes, and accepts unclosed ones.

use std::io::{Read, Seek};
use std::ops::Range;

use super::findings::Stop;
use super::lines::{Lines, ROW_BYTES_MAX};

/// The columns of a spreadsheet.
const CELLS_MAX: usize = 16_384;

/// One row of CSV. It keeps its memory for the next.
#[derive(Default)]
pub(super) struct Record {
    delimiter: u8,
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
    pub(super) fn new(delimiter: u8) -> Self {
        Self {
            delimiter,
            ..Self::default()
        }
    }

    /// The text of each cell, and whether it had quotes.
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
        let problem = loop {
            match lines.next()?.map(|line| self.add(line)) {
                Some(Ok(())) if !self.is_open => return Ok(true),
                None if !self.is_open => return Ok(false),
                Some(Ok(())) if self.text.len() <= ROW_BYTES_MAX => {}
                Some(Err(problem)) => break problem,
                _ => break UNCLOSED,
            }
        };
        Err(Stop::Refused(format!(
            "line {}, column {}: {problem}",
            self.line,
            self.cells.len() + 1
        )))
    }

    /// Adds the cells of one line.
    pub(super) fn add(&mut self, line: &str) -> Result<(), &'static str> {
        let mut rest = line.trim_end_matches(['\r', '\n']);
        let (line_end, delimiter) = (&line[rest.len()..], self.delimiter);
        let is_padding = |it: char| it == ' ' && delimiter != b' ';
        self.has_line_end = !line_end.is_empty();
        while self.cells.len() < CELLS_MAX {
            if !self.is_open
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
