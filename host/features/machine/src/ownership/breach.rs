//! What an ownership check has found, and its text.

use std::fmt;

use hostd_protocol::text::one_line;

/// The identity of a client that has not logged in.
pub(super) const VISITOR: &str = "default";

/// A call has changed or shown a row that is not its caller's, or a row could not be checked.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Breach {
    /// The command, as the schema names it.
    pub command: String,
    /// The caller's identity.
    pub caller: String,
    /// The table.
    pub table: String,
    /// The row's primary key; `None` if that is secret, or if the breach is about no single row.
    pub key: Option<String>,
    /// What has happened.
    pub kind: BreachKind,
}

/// What a call has done with a row.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BreachKind {
    /// It has inserted it.
    Inserted,
    /// It has updated it.
    Changed {
        /// The changed fields that are not shared.
        fields: Vec<String>,
    },
    /// It has deleted it.
    Deleted,
    /// It has shown one of its values.
    Shown {
        /// The row's field that has the value.
        field: String,
        /// `the reply`, `the rejection`, `an event`, `an event of TOPIC` or `a row of TABLE`.
        place: String,
    },
    /// That is not known.
    Unchecked {
        /// Why not. A message of the plugin follows a colon.
        reason: String,
    },
}

impl Breach {
    /// The same for all calls with the same fault, such as `revoke deletes invitations`.
    pub fn name(&self) -> String {
        format!("{} {} {}", self.command, self.verb(), self.table)
    }

    /// Whether it only says that something could not be checked.
    pub fn is_unchecked(&self) -> bool {
        matches!(self.kind, BreachKind::Unchecked { .. })
    }

    /// The same without data: no key, no caller, and no message of the plugin.
    #[must_use]
    pub fn without_values(&self) -> Self {
        let mut bare = self.clone();
        (bare.caller, bare.key) = (String::new(), None);
        if let BreachKind::Unchecked { reason } = &mut bare.kind {
            reason.truncate(reason.find(':').unwrap_or(reason.len()));
        }
        bare
    }

    /// The texts of some breaches. Those that show fields of one row in one place share a line.
    pub fn lines(all: &[Self]) -> Vec<String> {
        let shown = |it: &Self| match &it.kind {
            BreachKind::Shown { field, place } => Some((field.clone(), place.clone())),
            _ => None,
        };
        let is_same_row = |one: &Self, next: &Self| {
            (one.name(), &one.caller, &one.key) == (next.name(), &next.caller, &next.key)
                && (shown(one).zip(shown(next)))
                    .is_some_and(|(one, next)| one.0 != next.0 && one.1 == next.1)
        };
        let line = |same: &[Self]| {
            let mut first = same[0].clone();
            if let BreachKind::Shown { field, .. } = &mut first.kind {
                let fields: Vec<_> = same.iter().filter_map(shown).map(|it| it.0).collect();
                *field = fields.join("`, `");
            }
            first.to_string()
        };
        all.chunk_by(is_same_row).map(line).collect()
    }

    fn verb(&self) -> &'static str {
        match self.kind {
            BreachKind::Inserted => "inserts",
            BreachKind::Changed { .. } => "changes",
            BreachKind::Deleted => "deletes",
            BreachKind::Shown { .. } => "shows",
            BreachKind::Unchecked { .. } => "is unchecked for",
        }
    }
}

impl fmt::Display for Breach {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (command, verb, table) = (&self.command, self.verb(), &self.table);
        let caller = match &*self.caller {
            "" => "the caller",
            VISITOR => "a visitor",
            identity => identity,
        };
        let row = match &self.key {
            Some(key) => format!("{table}/{key}"),
            None if self.is_unchecked() => table.clone(),
            None => format!("a row of {table}"),
        };
        let what = match &self.kind {
            BreachKind::Inserted | BreachKind::Deleted => {
                format!("{row}, but {caller} may not change that row")
            }
            BreachKind::Changed { fields } => {
                let fields = fields.join("`, `");
                format!("`{fields}` of {row}, but {caller} may not change that row")
            }
            BreachKind::Shown { field, place } => {
                format!("`{field}` of {row} in {place}, but {caller} may not see that row")
            }
            BreachKind::Unchecked { reason } => format!("{row} and {caller}: {reason}"),
        };
        write!(out, "{command} {verb} {}", one_line(&what))
    }
}
