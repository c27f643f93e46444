//! What the check of a file has to tell the user.

use std::collections::BTreeMap;
use std::io;

/// Problems that are listed. The others are counted.
const LISTED_MAX: usize = 20;

/// Why a file is not read to its end.
#[derive(Debug)]
pub(crate) enum Stop {
    /// The rest cannot be understood.
    Refused(String),
    /// A value has settled how earlier ones are meant, so the file must be read again.
    Settled,
    Io(io::Error),
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// The first problems, each with its line.
    pub(crate) listed: Vec<(u64, String)>,
    pub(crate) problems: u64,
    /// The first warning of each kind.
    pub(crate) warnings: BTreeMap<&'static str, String>,
}

impl Findings {
    pub(crate) fn problem(&mut self, line: u64, text: impl FnOnce() -> String) {
        self.problems += 1;
        let at = self.listed.partition_point(|(other, _)| *other <= line);
        if at < LISTED_MAX {
            self.listed.insert(at, (line, text()));
            self.listed.truncate(LISTED_MAX);
        }
    }

    pub(crate) fn warn(&mut self, kind: &'static str, text: impl FnOnce() -> String) {
        self.warnings.entry(kind).or_insert_with(text);
    }
}

/// The beginning of a file's text, in quotes.
pub(super) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(60) {
        Some((end, _)) => format!("'{}...'", &text[..end]),
        None => format!("'{text}'"),
    }
}
