//! Places in the file, and errors that name them.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use hostd_protocol::text::{one_line, shortened};

/// Characters of a wrong name that an error repeats.
const SHOWN_CHARS_MAX: usize = 64;

/// The most names that an error lists.
const LISTED_MAX: usize = 30;

/// Where something is declared. It is shown as `FILE:LINE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The file, as it was named.
    pub file: Arc<Path>,
    /// Counted from 1; `None` for the whole file.
    pub line: Option<usize>,
}

/// An error or a warning about the file. It is shown as `FILE:LINE: MESSAGE`, on one line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// Where the cause is.
    pub place: Place,
    /// What is wrong, and what to do.
    pub message: String,
}

impl Place {
    /// An error at this place.
    pub fn error(&self, message: impl Into<String>) -> Error {
        Error {
            place: self.clone(),
            message: message.into(),
        }
    }

    /// An error about a name that is not among the `known` ones, with the nearest of them. `what` is a noun, such as `setting`.
    pub fn unknown<'a>(
        &self,
        what: &str,
        name: &str,
        known: impl IntoIterator<Item = &'a str>,
    ) -> Error {
        let name = shortened(name, SHOWN_CHARS_MAX);
        let known: Vec<&str> = known.into_iter().collect();
        let advice = match nearest(&name, &known) {
            Some(meant) => format!("; did you mean `{meant}`?"),
            None if known.is_empty() => "; there are none".to_owned(),
            None if known.len() > LISTED_MAX => String::new(),
            None => format!("; there are: {}", known.join(", ")),
        };
        self.error(format!("unknown {what} `{name}`{advice}"))
    }

    /// The directory from which relative paths start.
    pub(crate) fn directory(&self) -> &Path {
        self.file.parent().unwrap_or(Path::new(""))
    }
}

fn nearest<'a>(typed: &str, known: &[&'a str]) -> Option<&'a str> {
    let plain = |name: &str| name.to_ascii_lowercase().replace('_', "-");
    let typed = plain(typed);
    // One mistake in three characters, as in cargo.
    let mistakes_max = typed.len().max(3) / 3;
    let mistakes = |name: &&'a str| (strsim::damerau_levenshtein(&typed, &plain(name)), *name);
    let (mistakes, name) = known.iter().map(mistakes).min()?;
    (mistakes <= mistakes_max).then_some(name)
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.file.display())?;
        self.line
            .map_or(Ok(()), |line| write!(formatter, ":{line}"))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.place, one_line(&self.message))
    }
}

impl std::error::Error for Error {}
