//! Lets a migration wait for the verdict on its result, and ends it with that verdict.

use hostd_protocol::migration::MigrationVerdict;
use hostd_protocol::{Outcome, Reply};

use super::Migrator;
use crate::Fault;
use crate::plugins::catalogue::Installed;
use crate::plugins::migrations::halt::Halt;
use crate::plugins::migrations::{Gate, Moving};

impl Migrator<'_> {
    /// All rows are converted: the new version takes over, unless its references or invariants must be checked first.
    pub(super) fn reach_gate(
        &mut self,
        installed: &Installed,
        mut moving: Moving,
    ) -> Result<(), Halt> {
        if let Some(reason) = self.obstacles(installed.id)?.list_duplicates() {
            return Err(reason.into());
        }
        if !self.check_references(installed, &mut moving)?? {
            self.put_migration(installed.id, moving);
            return Ok(());
        }
        if moving.row.gate.is_none() {
            return self.finish_migration(installed, None);
        }
        moving.row.gate = Some(Gate::Reached);
        self.put_migration(installed.id, moving);
        Ok(())
    }

    /// Ends the migration that a verdict is about. Replies nil if that one does not wait any more.
    #[hostd_planted::site("ignore-verdict")]
    pub fn apply_verdict(&mut self, verdict: &MigrationVerdict) -> Result<Outcome, Fault> {
        let installed = self.catalogue.get(&verdict.plugin).filter(|it| {
            let moving = self.migrations.get(&it.id);
            moving.is_some_and(|it| it.row.awaits_verdict() && it.row.since == verdict.since)
        });
        let Some(installed) = installed.cloned() else {
            return Ok(Ok(Reply::Nil));
        };
        let finished = self.finish_migration(&installed, verdict.failure.clone());
        self.fail_if_halted(installed.id, finished)?;
        Ok(Ok(Reply::Ok))
    }

    /// Lets a migration that has begun take over without a verdict.
    pub(crate) fn skip_gate(&mut self, id: u32) -> Result<(), Fault> {
        let (mut moving, installed) = self.migration_of(id)?;
        if moving.row.gate.take() == Some(Gate::Reached) {
            let finished = self.finish_migration(&installed, None);
            return self.fail_if_halted(id, finished);
        }
        self.put_migration(id, moving);
        Ok(())
    }
}
