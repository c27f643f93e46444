//! The error for a value that does not have its type.

use std::fmt;

/// A value that does not have its type. It never quotes the value, which may be a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid {
    /// Where the problem is, such as `order.seats[2]`. Empty for the value as a whole.
    pub path: String,
    /// The rest of the sentence, such as `must be text`.
    pub problem: String,
}

impl Invalid {
    pub(crate) fn new(problem: impl Into<String>) -> Self {
        Self {
            path: String::new(),
            problem: problem.into(),
        }
    }

    pub(crate) fn must_be(wanted: impl fmt::Display) -> Self {
        Self::new(format!("must be {wanted}"))
    }

    pub(crate) fn missing(name: &str) -> Self {
        Self::new("is missing").within(name)
    }

    /// A name that the caller made up. It is shortened and escaped, because it ends up in replies and logs.
    pub(crate) fn unknown(name: &str, what: &str) -> Self {
        let name: String = name
            .chars()
            .take(64)
            .flat_map(char::escape_default)
            .collect();
        Self::new(format!("is not a known {what}")).within(&name)
    }

    /// Puts the name of the enclosing field before the path. Paths are built only when something has failed.
    pub(crate) fn within(mut self, name: &str) -> Self {
        let is_joined = self.path.is_empty() || self.path.starts_with('[');
        let dot = if is_joined { "" } else { "." };
        self.path = format!("{name}{dot}{}", self.path);
        self
    }

    /// Puts the index of the enclosing item before the path.
    pub(crate) fn at(self, index: usize) -> Self {
        self.within(&format!("[{index}]"))
    }
}

impl fmt::Display for Invalid {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() {
            write!(formatter, "the value {}", self.problem)
        } else {
            write!(formatter, "`{}` {}", self.path, self.problem)
        }
    }
}

impl std::error::Error for Invalid {}
