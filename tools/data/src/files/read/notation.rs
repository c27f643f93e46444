//! How a file writes numbers, dates and absent values: an option says so, or a value that can be read in only one way.

use std::fmt::Debug;

/// The decimal mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decimal {
    /// `1,234.5`
    Point,
    /// `1.234,5`
    Comma,
}

/// The order of the parts of a date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateOrder {
    /// Day, month, year.
    Dmy,
    /// Month, day, year.
    Mdy,
    /// Year, month, day.
    Ymd,
}

/// What `""`, or the text of `--null` in quotes, means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotedNull {
    /// The text between the quotes.
    Text,
    /// An absent value.
    Absent,
}

/// What values have shown so far. It outlives one reading of the file.
#[derive(Debug, Default)]
pub(crate) struct Notation {
    pub(super) decimal: Evidence<Decimal>,
    pub(super) quoted_null: Evidence<QuotedNull>,
    /// For each field: a spreadsheet has a date format for each column.
    pub(super) dates: Vec<Evidence<DateOrder>>,
}

#[derive(Debug)]
pub(super) struct Evidence<T> {
    /// The choice, and the line that has shown it.
    shown: Option<(T, u64)>,
    /// Whether any value depends on it.
    is_needed: bool,
    /// Whether such a value was refused in this reading.
    was_missed: bool,
}

impl<T> Default for Evidence<T> {
    fn default() -> Self {
        Self {
            shown: None,
            is_needed: false,
            was_missed: false,
        }
    }
}

impl<T: Copy + PartialEq + Debug> Evidence<T> {
    /// Records a value with one meaning. The error is the line that contradicts it.
    pub(super) fn show(&mut self, choice: T, line: u64) -> Result<T, u64> {
        let (first, at) = *self.shown.get_or_insert((choice, line));
        if first == choice { Ok(choice) } else { Err(at) }
    }

    pub(super) fn is(&self, choice: T) -> bool {
        self.shown.is_some_and(|(shown, _)| shown == choice)
    }

    /// The choice for a value with two meanings.
    pub(super) fn ask(&mut self) -> Option<T> {
        self.is_needed = true;
        self.was_missed |= self.shown.is_none();
        self.shown.map(|(choice, _)| choice)
    }

    /// True once, when values that were refused have become readable.
    pub(super) fn take_settled(&mut self) -> bool {
        self.shown.is_some() && std::mem::take(&mut self.was_missed)
    }

    /// The option's value that was inferred for ambiguous values, and from which line.
    pub(super) fn inferred(&self) -> Option<(String, u64)> {
        let (choice, line) = self.shown.filter(|_| self.is_needed)?;
        // Each option names its values as the variants, in lower case.
        Some((format!("{choice:?}").to_ascii_lowercase(), line))
    }
}
