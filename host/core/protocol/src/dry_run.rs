//! All that a dry run of an upgrade has found.

use serde::{Deserialize, Serialize};

use crate::invariants::Checked;
use crate::migration::MigrationReport;
use crate::{DryRun, Failure, Revision};

/// The result of a dry run, with what it has covered.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DryRunReport {
    /// `None` if there is no migration, or it has failed before its last row.
    pub migration: Option<MigrationReport>,
    /// Why the version cannot take over. No call is repeated then.
    pub refusal: Option<Failure>,
    /// The repeated calls and their differences.
    pub calls: DryRun,
    /// The same calls by command or handler, sorted by name.
    pub groups: Vec<CallGroup>,
    /// The new version's write commands and handlers that no call has reached.
    pub never_replayed: Vec<String>,
    /// The new version's invariants.
    pub invariants: Vec<TriedInvariant>,
    /// What was not compared.
    pub omissions: Vec<Omission>,
    /// How many of the wanted calls are left out because an earlier version ran them.
    pub before_upgrade: u64,
    /// `None` if the new version has no ownership checks.
    pub ownership: Option<Breaches>,
}

impl DryRunReport {
    /// Counts calls of which something is not compared. The first reason stands for all.
    pub fn omit(&mut self, what: &str, calls: u64, reason: &str) {
        match self.omissions.iter_mut().find(|it| it.what == what) {
            Some(known) => known.calls += calls,
            None if calls == 0 => {}
            None => self.omissions.push(Omission::new(what, calls, reason)),
        }
    }
}

/// Something that a dry run could not compare.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Omission {
    /// `calls`, or `rows` if the other effects of the calls were compared.
    pub what: String,
    /// How many calls this concerns; 0 if that is not known.
    pub calls: u64,
    /// Why, for people.
    pub reason: String,
}

impl Omission {
    /// An omission with these fields.
    pub fn new(what: &str, calls: u64, reason: &str) -> Self {
        let (what, reason) = (what.into(), reason.into());
        Self {
            what,
            calls,
            reason,
        }
    }
}

/// What ownership checks have found in replayed calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Breaches {
    /// How many calls of end users and visitors were checked.
    pub calls: u64,
    /// How many of them broke a check.
    pub broken: u64,
    /// How many of the broken ones do the same with both versions of a dry run.
    pub shared: u64,
    /// For how many of the others a row could not be checked.
    pub unchecked: u64,
    /// Sorted by command and table.
    pub groups: Vec<BreachGroup>,
}

/// The calls of one command that break the checks of one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct BreachGroup {
    /// The command's name.
    pub command: String,
    /// The table's name.
    pub table: String,
    /// How many calls changed or showed a row that their caller may not.
    pub broken: u64,
    /// For how many other calls a row could not be checked.
    pub unchecked: u64,
    /// The first broken call, or else the first unchecked one.
    pub first: Revision,
    /// What that call did, for people.
    pub example: String,
}

/// The calls of one command or handler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallGroup {
    /// Such as `order`, `response charged`, `job expire` or `timer`. Those of another plugin begin with its name and a dot.
    pub name: String,
    /// How many were replayed.
    pub calls: u64,
    /// How many of them differ.
    pub differing: u64,
    /// The first that differs.
    pub first: Option<Revision>,
}

/// An invariant of the new version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriedInvariant {
    /// Its result on the newest state, once the new version has taken that over.
    pub checked: Checked,
    /// Whether that state is known to break it without the upgrade too.
    pub was_broken: bool,
    /// A failure on the rows that the new version has written in the replay, with the last call before the check.
    pub replayed: Option<(Revision, Checked)>,
}
