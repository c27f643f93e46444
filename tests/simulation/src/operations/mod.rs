//! Operations during faults, one file for each.

pub(crate) mod broken_copy;
mod checkpoint;
mod demote;
mod dry_run;
mod failed_timer;
mod free_space;
mod histories;
mod hostd_upgrade;
mod join;
mod large_write;
mod plugin_limits;
mod plugin_migrate;
mod plugin_rollback;
mod plugin_upgrade;
pub(crate) mod plugins;
pub(crate) mod policy;
mod policy_file;
mod remove;
mod renew;
mod replace;
mod reseed;
mod restart;
mod restore_moment;
mod revoke;
mod schema_change;
pub(crate) mod session_limits;
mod snapshot;
mod snapshot_restore;
mod snapshot_save;
mod survive;
mod transfer;
mod verify;

pub(crate) use broken_copy::BrokenCopy;
pub(crate) use checkpoint::Checkpoint;
pub(crate) use dry_run::DryRun;
pub(crate) use failed_timer::FailedTimer;
pub(crate) use free_space::FreeSpace;
pub(crate) use hostd_upgrade::{HostdUpgrade, begins_old};
pub(crate) use large_write::LargeWrite;
pub(crate) use plugin_limits::Limits;
pub(crate) use plugin_migrate::Migrate;
pub(crate) use plugin_rollback::Rollback;
pub(crate) use plugin_upgrade::Upgrade;
pub(crate) use policy::Policy;
pub(crate) use policy_file::{PolicyFile, begins_guarded, founding_rules, try_to_take_over};
pub(crate) use remove::remove;
pub(crate) use renew::Renew;
pub(crate) use replace::replace;
pub(crate) use reseed::{Reseed, mend, watch};
pub(crate) use restore_moment::RestoreMoment;
pub(crate) use revoke::Revoke;
pub(crate) use schema_change::{LossyMigration, SchemaChange};
pub(crate) use session_limits::SessionLimits;
pub(crate) use snapshot::Snapshot;
pub(crate) use snapshot_restore::Restore;
pub(crate) use snapshot_save::{Save, Saved};
pub(crate) use survive::Survive;
pub(crate) use verify::Verify;

use crate::faults::Fault;

/// The first kinds of operations. Later ones are in `plan::LATER`. Replacing a node is not planned, because it follows from
/// damage.
pub(crate) const ALL: &[&dyn Fault] = &[
    &join::Join,
    &remove::Remove,
    &demote::Demote,
    &transfer::Transfer,
    &restart::Graceful,
    &restart::Rolling,
];
