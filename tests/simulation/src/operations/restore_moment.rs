//! Copies the archive as it is now, as if all nodes were lost. Moments are restored from the copy at the end of the run.

use crate::chance::Chance;
use crate::faults::Fault;
use crate::world::World;

/// The most copies of a run, because restores take long.
const COPIES_MAX: usize = 3;

pub(crate) struct RestoreMoment;

impl Fault for RestoreMoment {
    fn name(&self) -> &'static str {
        "restore-moment"
    }

    fn needs_backup(&self) -> bool {
        true
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, _for_ms: u64) {
        if let Some(backup) = &mut world.backup {
            backup.copies.push(backup.store.objects());
            if backup.copies.len() > COPIES_MAX {
                backup
                    .copies
                    .remove(chance.below(backup.copies.len() as u64) as usize);
            }
        }
    }
}
