//! What the analysis knows about the value of an expression.

use sqlite3_parser::ast::{Expr, Literal};

use crate::sql::exact::Exact;

/// The error says what to write instead.
pub(super) type Checked<T = Meaning> = Result<T, String>;

/// What a value means.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Meaning {
    #[default]
    Other,
    /// Text in quotes that is no time.
    Label,
    Number,
    /// A number from a column or a cast. SQLite converts text that is compared with it.
    Declared,
    /// A number as text, from `strftime('%Y', …)`.
    Digits,
    /// Seconds or days, from `unixepoch` or `julianday`.
    Epoch,
    /// Nanoseconds.
    Duration,
    /// Text such as `12:30:00` or `2026-01`.
    Formatted,
    /// A timestamp or a date, as text.
    Instant,
    /// A time in some rows and a placeholder in others, as from `coalesce(paid, 'never')`.
    Mixed,
    /// A list of such values, as JSON.
    Items(Exact),
    Exact(Exact),
}

impl Meaning {
    pub(super) fn decimal(scale: u8) -> Self {
        Self::Exact(Exact::Decimal(scale))
    }

    pub(super) fn exact(self) -> Option<Exact> {
        if let Self::Exact(exact) = self {
            Some(exact)
        } else {
            None
        }
    }

    /// `None` unless it is a decimal.
    pub(super) fn scale(self) -> Option<u8> {
        if let Self::Exact(Exact::Decimal(scale)) = self {
            Some(scale)
        } else {
            None
        }
    }

    /// Whether SQLite can compare values of the two as they are.
    pub(super) fn is_like(self, other: Self) -> bool {
        self.exact() == other.exact() || self.scale().and(other.scale()).is_some()
    }

    /// The meaning of a value that is one of two alternatives, as in `CASE`.
    pub(super) fn or(self, other: Self) -> Self {
        match (self.max(other), self.min(other)) {
            (Self::Instant, Self::Label | Self::Number) => Self::Mixed,
            (greatest, _) => greatest,
        }
    }
}

/// A name without quotes, and in lower case.
pub(super) fn plain(name: &str) -> String {
    rusqlite::vtab::dequote(name).to_ascii_lowercase()
}

/// What is between the quotes of a literal.
pub(super) fn text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Literal(Literal::String(text)) => text.strip_prefix('\'')?.strip_suffix('\''),
        _ => None,
    }
}

pub(super) fn integer(expr: &Expr) -> Option<u64> {
    match expr {
        Expr::Literal(Literal::Numeric(digits)) => digits.parse().ok(),
        _ => None,
    }
}
