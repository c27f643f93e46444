//! The error for a value that does not have its type.

use std::fmt;

use hostd_protocol::{Rejection, RejectionCode};

const MISSING: &str = "is missing";

/// How the advice after an invalid edit begins. The dashboard leaves it out.
const SEE_SCHEMA: &str = "; `hostctl plugin schema ";

/// A value that does not have its type. It never quotes the value, which may be a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid {
    /// Where the problem is, such as `order.seats[2]`. Empty for the value as a whole.
    pub path: String,
    /// The rest of the sentence, such as `must be text`.
    pub problem: String,
}

impl Invalid {
    /// The problem of a text for a list, a record or the like that cannot be parsed.
    pub const NOT_JSON: &str = "must be JSON";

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
        Self::new(MISSING).within(name)
    }

    /// Whether a required field has no value.
    pub fn is_missing(&self) -> bool {
        self.problem == MISSING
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

/// A rejection has only a message. These functions put an `Invalid` into one, and read it back.
impl Invalid {
    /// The rejection of an encoded row.
    pub fn in_row(&self, table: &str) -> Rejection {
        let message = format!("the table '{table}' cannot store this row: {self}");
        Rejection::new(RejectionCode::InvalidArgument, message)
    }

    /// The rejection of a row whose fields a person has written.
    pub fn in_edit(&self, plugin: &str, table: &str) -> Rejection {
        let message = format!("{self}{SEE_SCHEMA}{plugin}` shows the fields of {table}");
        Rejection::new(RejectionCode::InvalidArgument, message)
    }

    /// The invalid field in a message of [`Invalid::in_row`] or [`Invalid::in_edit`].
    pub fn of_write(message: &str) -> Option<Self> {
        let own = match message.strip_prefix("the table '") {
            Some(rest) => (rest.split_once("' ")?.1).strip_prefix("cannot store this row: ")?,
            None => message.rsplit_once(SEE_SCHEMA)?.0,
        };
        let (path, problem) = own.strip_prefix('`')?.split_once("` ")?;
        Some(Self::new(problem).within(path))
    }

    /// The path with which a message begins, as that of an `Invalid` does. The SDKs name an invalid argument in the same way.
    pub fn path_in(message: &str) -> Option<&str> {
        Some(message.strip_prefix('`')?.split_once('`')?.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejections_of_rows_keep_their_wording_and_are_read_back() {
        let invalid = Invalid::missing("name").at(2).within("keepers");
        let (row, edit) = (invalid.in_row("pets"), invalid.in_edit("zoo", "pets"));
        assert_eq!(
            row.to_string(),
            "invalid_argument: the table 'pets' cannot store this row: `keepers[2].name` is missing"
        );
        assert_eq!(
            edit.to_string(),
            "invalid_argument: `keepers[2].name` is missing; `hostctl plugin schema zoo` shows the fields of pets"
        );
        assert_eq!(Invalid::of_write(&row.message).as_ref(), Some(&invalid));
        assert_eq!(Invalid::of_write(&edit.message).as_ref(), Some(&invalid));
        assert_eq!(Invalid::path_in(&edit.message), Some("keepers[2].name"));
    }

    #[test]
    fn a_quoted_name_or_key_is_not_taken_for_a_field() {
        for message in [
            "the plugin keeps the index 'by_name' with its own code, and has another entry for the row '`name` is missing'",
            "the table 'pets' has a row with the key '' cannot store this row: `name` is missing' already",
            &Invalid::must_be("text").in_edit("zoo", "pets").message,
        ] {
            assert_eq!(Invalid::of_write(message), None, "{message}");
        }
    }

    #[test]
    fn the_dashboard_leaves_out_the_path_and_the_advice() {
        let file = "/../../features/gateway/src/http/dashboard/places.js";
        let script = std::fs::read_to_string(env!("CARGO_MANIFEST_DIR").to_owned() + file).unwrap();
        let path = Invalid::new("").within("${path}").to_string();
        let path = path.replace('`', "\\`");
        assert!(script.contains(&format!(
            r#".replace(`{path}`, "").replace(/{SEE_SCHEMA}.*/, "")"#
        )));
    }
}
