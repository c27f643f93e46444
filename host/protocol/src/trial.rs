//! All that a dry run has found. The encoding of [`MigrationDryRun`] is released, so the rest is beside it.

use serde::{Deserialize, Serialize};

use crate::Revision;
use crate::invariants::Checked;
use crate::migration::MigrationDryRun;

/// A dry run, with what it has covered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The migration and the differences.
    pub run: MigrationDryRun,
    /// The replayed calls, sorted by name.
    pub groups: Vec<CallGroup>,
    /// The new version's write commands and handlers that no call has reached.
    pub never_replayed: Vec<String>,
    /// The new version's invariants.
    pub invariants: Vec<TriedInvariant>,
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
