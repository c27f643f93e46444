//! What a check of a plugin's invariants has found.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::text::one_line;

/// How many failures of one invariant are kept, for each verdict.
pub const FAILURES_MAX: usize = 5;

/// Asks a node to work on an audit for a moment. The same request again continues it, and another one begins anew.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditStep {
    /// The number of the [read snapshot](crate::rows::read) whose state is checked.
    pub snapshot: u64,
    /// The plugin's name.
    pub plugin: String,
    /// The only invariant to check; `None` for all.
    pub invariant: Option<String>,
}

/// The result of a check. The worse one is the greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// It has run to its end without failing.
    Holds,
    /// It could not run to its end, as without enough fuel or memory.
    Unknown,
    /// It has failed with a message, or trapped.
    Broken,
}

/// One invariant in one state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checked {
    /// Its name.
    pub name: String,
    /// The table of which it checks each row, if it has that form.
    pub table: Option<String>,
    /// How often it has run: once for each row, or else once for each database.
    pub runs: u64,
    /// How many of the runs are broken.
    pub broken: u64,
    /// How many are unknown.
    pub unknown: u64,
    /// The first of these, the broken ones before the unknown ones.
    pub failures: Vec<Failure>,
}

/// A run of an invariant that is broken or unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Never [`Verdict::Holds`].
    pub verdict: Verdict,
    /// The key of the row, such as `row-a/7`. It is missing if it is secret.
    pub key: Option<String>,
    /// The plugin's message, or why it did not end.
    pub message: String,
}

impl Failure {
    /// The message of a run that has used all of its fuel.
    pub const OUT_OF_FUEL: &str =
        "it used all of its fuel; let it check each row of a table, or raise fuel_per_command";

    /// Whether the run has used all of its fuel. A plugin's own message has the verdict [`Verdict::Broken`].
    pub fn is_out_of_fuel(&self) -> bool {
        self.verdict == Verdict::Unknown && self.message.starts_with(Self::OUT_OF_FUEL)
    }
}

impl Checked {
    /// The name of the invariant in a line that `Display` has written.
    pub fn name_in(line: &str) -> Option<&str> {
        line.strip_prefix("invariant ")?.split(' ').next()
    }

    /// Whether such a line says that a run has used all of its fuel.
    pub(crate) fn is_out_of_fuel(line: &str) -> bool {
        let verdict = line.split([' ', ':']).nth(3);
        verdict == Some(&Verdict::Unknown.to_string()) && line.contains(Failure::OUT_OF_FUEL)
    }

    /// The worst verdict of its runs.
    pub fn verdict(&self) -> Verdict {
        match (self.broken, self.unknown) {
            (0, 0) => Verdict::Holds,
            (0, _) => Verdict::Unknown,
            _ => Verdict::Broken,
        }
    }

    /// Counts a run that has failed.
    pub fn add(&mut self, failure: Failure) {
        let count = match failure.verdict {
            Verdict::Broken => &mut self.broken,
            _ => &mut self.unknown,
        };
        *count += 1;
        if *count <= FAILURES_MAX as u64 {
            let at = (self.failures).partition_point(|it| it.verdict >= failure.verdict);
            self.failures.insert(at, failure);
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(match self {
            Self::Holds => "holds",
            Self::Unknown => "unknown",
            Self::Broken => "broken",
        })
    }
}

/// One line, such as `invariant paid_once is broken for orders/7 and 2 more: it was paid twice`.
impl fmt::Display for Checked {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, verdict) = (one_line(&self.name), self.verdict());
        let count = match verdict {
            Verdict::Holds => return write!(formatter, "invariant {name} holds"),
            Verdict::Unknown => self.unknown,
            Verdict::Broken => self.broken,
        };
        write!(formatter, "invariant {name} is {verdict}")?;
        let Some(first) = self.failures.first() else {
            return Ok(());
        };
        if let (Some(table), Some(key)) = (&self.table, &first.key) {
            write!(formatter, " for {}/{}", one_line(table), one_line(key))?;
            if count > 1 {
                write!(formatter, " and {} more", count - 1)?;
            }
        }
        write!(formatter, ": {}", one_line(&first.message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_of_an_invariant_is_not_taken_for_hostds() {
        let failure = |verdict, message: &str| Failure {
            verdict,
            key: None,
            message: message.into(),
        };
        assert!(failure(Verdict::Unknown, Failure::OUT_OF_FUEL).is_out_of_fuel());
        assert!(!failure(Verdict::Broken, Failure::OUT_OF_FUEL).is_out_of_fuel());

        let mut checked = Checked {
            name: "paid".into(),
            ..Checked::default()
        };
        checked.add(failure(Verdict::Broken, "invariant other is broken"));
        let line = checked.to_string();
        assert_eq!(line, "invariant paid is broken: invariant other is broken");
        assert_eq!(Checked::name_in(&line), Some("paid"));

        for verdict in [Verdict::Unknown, Verdict::Broken] {
            let mut checked = Checked {
                name: "paid".into(),
                ..Checked::default()
            };
            checked.add(failure(verdict, Failure::OUT_OF_FUEL));
            assert_eq!(
                Checked::is_out_of_fuel(&checked.to_string()),
                verdict == Verdict::Unknown
            );
        }
    }
}
