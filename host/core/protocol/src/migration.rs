//! What an operator decides about a plugin's migration, and the report in which it accounts for the data.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::TimeNs;
use crate::codec::Retired;

/// The code with which an upgrade is rejected if the new version can neither read the state nor migrate it.
pub const UNREADABLE_STATE: &str = "state_version";

/// What an upgrade may do to stored data. By default it neither loses values nor brings removed ones back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UpgradeOptions {
    /// The migration may lose rows and values. What is left of a removed field or table is erased if its name is used again.
    pub allow_data_loss: bool,
    /// A field or table with the name of a removed one gets what is left of that.
    pub keep_old_values: bool,
    /// The migration also fails if a conversion removes a field and leaves a new one empty, as a rename does that does not
    /// copy the value.
    pub check_renames: bool,
    /// The migration takes over without a check of the new version's invariants.
    // The encoding of the options is released, so messages have variants for this.
    #[serde(skip)]
    pub skip_invariants: bool,
    /// The version is an earlier one, and the steps that it lacks are taken back.
    #[serde(skip)]
    pub reverts: bool,
    /// The version may have breaking changes. Only the client library checks that, so no node is told.
    #[serde(skip)]
    pub allow_breaking: bool,
    /// The files of steps that have run may be edited. Only the client library checks that.
    #[serde(skip)]
    pub allow_edited_steps: bool,
}

impl UpgradeOptions {
    /// The same options with this value of [`UpgradeOptions::skip_invariants`].
    #[must_use]
    pub fn skipping_invariants(mut self, skips: bool) -> Self {
        self.skip_invariants = skips;
        self
    }

    /// The flags of `hostctl` with which an operator has consented, each after a space.
    pub fn flags(self) -> String {
        let flags = [
            (self.allow_data_loss, " --allow-data-loss"),
            (self.keep_old_values, " --keep-old-values"),
            (self.skip_invariants, " --skip-invariants"),
        ];
        flags
            .into_iter()
            .filter_map(|(is_set, flag)| is_set.then_some(flag))
            .collect()
    }
}

/// A log entry about an upgrade. Repeating one has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigrationChange {
    /// [`PluginChange::Activate`](crate::PluginChange::Activate) with options.
    Activate {
        /// BLAKE3 of the component.
        digest: [u8; 32],
        /// Whether it may take the place of another version.
        replace: bool,
        /// What it may do to stored data.
        options: UpgradeOptions,
    },
    /// Ends a migration or an index build. Its outcome is the version that does not take over.
    Cancel {
        /// The plugin's name.
        plugin: String,
    },
    /// [`MigrationChange::Activate`] with [`UpgradeOptions::skip_invariants`], from cluster version 14 on.
    ActivateUnchecked {
        /// BLAKE3 of the component.
        digest: [u8; 32],
        /// Whether it may take the place of another version.
        replace: bool,
        /// The other options.
        options: UpgradeOptions,
    },
    /// [`MigrationChange::Activate`] with [`UpgradeOptions::reverts`], from cluster version 16 on.
    Revert {
        /// BLAKE3 of the component.
        digest: [u8; 32],
        /// The other options.
        options: UpgradeOptions,
        /// [`UpgradeOptions::skip_invariants`].
        skip_invariants: bool,
    },
}

impl MigrationChange {
    /// The activation that can carry these options.
    pub fn activate(digest: [u8; 32], replace: bool, options: UpgradeOptions) -> Self {
        if options.reverts {
            Self::Revert {
                digest,
                options,
                skip_invariants: options.skip_invariants,
            }
        } else if options.skip_invariants {
            Self::ActivateUnchecked {
                digest,
                replace,
                options,
            }
        } else {
            Self::Activate {
                digest,
                replace,
                options,
            }
        }
    }
}

/// What the new version's invariants say about the result of a migration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MigrationVerdict {
    /// The plugin's name.
    pub plugin: String,
    /// The cluster's time at which the migration began. No other migration of the plugin has the same.
    pub since: TimeNs,
    /// Why it must not take over; `None` if all invariants hold.
    pub failure: Option<String>,
}

/// A step that a cluster has run on a plugin's data. The state keeps it, so its encoding is part of the cluster version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RanStep {
    /// The name of its file without `.json`.
    pub name: String,
    /// The hash of its files in the version that runs. It is empty for a squashed step.
    pub checksum: String,
    /// The log entry with which it took effect.
    pub index: u64,
    /// The time of that entry.
    pub time: TimeNs,
}

/// A request about an upgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigrationRequest {
    /// Answered by [`Response::Reply`](crate::Response::Reply).
    Change(MigrationChange),
    /// Answered by [`Response::MigrationReport`](crate::Response::MigrationReport).
    Report {
        /// The plugin's name.
        plugin: String,
    },
    #[doc(hidden)]
    Retired2(Retired),
    /// A dry run that is answered by [`Response::DryRunReport`](crate::Response::DryRunReport).
    Trial {
        /// The component.
        #[serde(with = "serde_bytes")]
        component: Vec<u8>,
        /// How many calls are repeated at most.
        last: u32,
        /// What the upgrade may do to stored data.
        options: UpgradeOptions,
        /// [`UpgradeOptions::skip_invariants`].
        skip_invariants: bool,
    },
    /// Whether a migration waits for its [verdict](MigrationVerdict). Answered by
    /// [`Response::Reply`](crate::Response::Reply): 1 or 0.
    AwaitsVerdict {
        /// The plugin's name.
        plugin: String,
    },
    /// The steps that have run. Answered by [`Response::Steps`](crate::Response::Steps).
    Steps {
        /// The plugin's name.
        plugin: String,
    },
    /// A dry run of the rollback to a kept version. It repeats no calls, and is answered as
    /// [`MigrationRequest::Trial`] is.
    RollbackTrial {
        /// BLAKE3 of the component.
        digest: [u8; 32],
        /// What the rollback may do to stored data.
        options: UpgradeOptions,
        /// [`UpgradeOptions::skip_invariants`].
        skip_invariants: bool,
    },
}

/// What a migration has done to the data. The state keeps it, so its encoding is part of the cluster version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MigrationReport {
    /// The version that ran.
    pub from: String,
    /// The version that was to take over.
    pub to: String,
    /// Whether all rows are counted.
    pub complete: bool,
    /// The tables of both versions, by name.
    pub tables: BTreeMap<String, TableCounts>,
    /// Keys outside of tables: those of maps, cells, lists, counters and jobs, and plain ones.
    pub other_keys: Counts,
    /// What was added to each `time` that became a `timestamp`, in nanoseconds.
    pub time_correction_ns: Option<i64>,
    /// Some rows before and after. Only a dry run has them.
    pub samples: Vec<Sample>,
}

/// What a migration has done to one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TableCounts {
    /// Its rows. A changed one has another primary key.
    pub rows: Counts,
    /// The values of its fields, by a path such as `address.zip`.
    pub fields: BTreeMap<String, Counts>,
    /// The tables that its rows went to.
    pub into: BTreeSet<String>,
    /// Erased rows and values that were left of an earlier removal.
    pub erased: i64,
}

/// Numbers of rows, values or keys. They are signed, because a write during the migration takes back its old row's share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Counts {
    /// In the old version.
    pub before: i64,
    /// In the new version.
    pub after: i64,
    /// Those that the new version has with another content.
    pub changed: i64,
    /// Those that are gone with their field or table.
    pub removed: i64,
    /// Those that are gone although the new version has their field or table.
    pub lost: i64,
    /// Whether the plugin declares this loss.
    pub declared: bool,
    /// Changed values that have become zero, false or empty.
    pub zeroed: i64,
    /// Values that were not zero, false or empty, and still are not.
    pub nonzero: i64,
    /// Values of the old version that are not zero, false or empty.
    pub nonzero_before: i64,
    /// Such values of the new version.
    pub nonzero_after: i64,
}

/// A row and what a migration makes of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// The old row, and those that are joined to it.
    pub before: Vec<SampleRow>,
    /// The new rows.
    pub after: Vec<SampleRow>,
    /// Whether it is an example of a loss.
    pub loses: bool,
}

/// One row of a [`Sample`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SampleRow {
    /// Its table.
    pub table: String,
    /// A JSON object without what is secret in either version. Long values are cut.
    pub json: String,
}
