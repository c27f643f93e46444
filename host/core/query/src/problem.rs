//! What is wrong with a declared query, and where.

use std::fmt;
use std::ops::Range;

use hostd_protocol::text::shortened;

/// A part of a query's text, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) start: usize,
    pub(crate) end: usize,
}

impl Place {
    pub(crate) fn through(self, last: Self) -> Self {
        Self {
            start: self.start,
            end: last.end,
        }
    }

    /// Its text, on one line.
    pub(crate) fn text(self, sql: &str) -> String {
        let words: Vec<_> = sql[self.start..self.end].split_ascii_whitespace().collect();
        shortened(&words.join(" "), 120).into_owned()
    }

    pub(crate) fn fail<T>(self, message: impl Into<String>) -> Result<T, Problem> {
        Err(Problem {
            at: self,
            message: message.into(),
        })
    }
}

#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) at: Place,
    pub(crate) message: String,
}

/// Limits the work of checking and planning all queries of a plugin, which holds up every node.
pub(crate) struct Budget(usize);

/// The least that checking one node of an expression takes. A plan's copy of it takes one step.
pub(crate) const NODE_STEPS: usize = 16;

impl Budget {
    pub(crate) fn new() -> Self {
        Self(5_000_000)
    }

    pub(crate) fn spend(&mut self, steps: usize, at: Place) -> Result<(), Problem> {
        self.0 = self.0.saturating_sub(steps);
        if self.is_spent() {
            return at.fail("the plugin's queries take too long to plan; use fewer joins and optional filters in one query");
        }
        Ok(())
    }

    pub(crate) fn left(&self) -> usize {
        self.0
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.0 == 0
    }
}

/// The end of a message about an unknown name: the most similar one, or else all of them.
pub(crate) fn alternatives<'a>(wanted: &str, known: impl Iterator<Item = &'a str>) -> String {
    let known: Vec<_> = known.collect();
    let letters = |name: &str| {
        let mut letters: Vec<_> = name
            .to_ascii_lowercase()
            .bytes()
            .filter(|it| !b"_-".contains(it))
            .collect();
        letters.sort_unstable();
        letters
    };
    let own = letters(wanted);
    match known.iter().find(|name| letters(name) == own) {
        Some(similar) => format!("did you mean `{similar}`?"),
        None if known.is_empty() => "there are none".into(),
        None => format!("write one of {}", shortened(&known.join(", "), 400)),
    }
}

/// Why a declared query is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueryProblem {
    /// The query's name; empty if the declarations cannot be read.
    pub query: String,
    /// Its text.
    pub sql: String,
    /// The bytes of the text that the message is about.
    pub place: Range<usize>,
    /// What is wrong, and what to do.
    pub message: String,
    /// The first problem of each later query that has one.
    pub further: Vec<Self>,
}

impl QueryProblem {
    /// The line of the text that has the place, and the place's bytes in it.
    pub fn line(&self) -> (&str, Range<usize>) {
        let Range { start, end } = self.place;
        let first = self.sql[..start].rfind('\n').map_or(0, |at| at + 1);
        let line = self.sql[first..].lines().next().unwrap_or_default();
        (
            line,
            (start - first).min(line.len())..(end - first).min(line.len()),
        )
    }
}

impl fmt::Display for QueryProblem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.query.is_empty() {
            return out.write_str(&self.message);
        }
        let line = 1 + self.sql[..self.place.start].matches('\n').count();
        write!(
            out,
            "the query `{}`, line {line} of its SQL: {}",
            self.query, self.message
        )
    }
}

impl std::error::Error for QueryProblem {}
