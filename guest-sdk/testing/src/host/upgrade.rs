//! Upgrades of the plugin, and their migrations.

use hostd_protocol::{Command, PluginChange, PluginInfo, UPLOAD_CHUNK_BYTES};
use serde_json::Value;

use super::Host;

impl Host {
    /// Upgrades the plugin to another version, with its whole migration if it needs one.
    ///
    /// # Errors
    /// The reason why the version was refused or its migration failed. The old version continues then.
    pub fn upgrade(&mut self, component: &[u8]) -> Result<(), String> {
        self.begin_upgrade(component)?;
        while self.migrate_some()? {}
        self.finish_retries();
        Ok(())
    }

    /// Begins an upgrade. If it needs a migration, the old version answers calls until [`Host::migrate_some`] has
    /// finished it.
    ///
    /// # Errors
    /// The reason why the version was refused.
    pub fn begin_upgrade(&mut self, component: &[u8]) -> Result<(), String> {
        let digest = self.prepare(component)?.digest();
        let pieces = component.chunks(UPLOAD_CHUNK_BYTES).enumerate();
        let uploads = pieces.map(|(number, piece)| PluginChange::Upload {
            digest,
            total: component.len() as u64,
            offset: (number * UPLOAD_CHUNK_BYTES) as u64,
            bytes: piece.to_vec(),
        });
        let replace = true;
        for change in uploads.chain([PluginChange::Activate { digest, replace }]) {
            let principal = "test".into();
            let outcome = self.apply(Command::Plugin { principal, change });
            outcome.map_err(|rejection| rejection.to_string())?;
        }
        Ok(())
    }

    /// Runs a named step of the plugin on rows in typed JSON, each with the name of its table, and returns all rows after it.
    /// It also checks that the step's `down` brings them back. The plugin's data stay as they are.
    ///
    /// # Errors
    /// The reason why the step fails, or why a row does not fit its table before the step.
    pub fn try_step(
        &mut self,
        step: &str,
        rows: &[(String, Value)],
    ) -> Result<Vec<(String, Value)>, String> {
        let plugin = self.plugin.clone();
        let tried = self.machine_mut().try_step(&plugin, step, rows);
        tried.map_err(|fault| fault.to_string())?
    }

    /// Runs one step of a migration, which passes at most 1 000 keys or checks the invariants on the result. Returns whether
    /// more steps are needed.
    ///
    /// # Errors
    /// The reason why the migration failed.
    pub fn migrate_some(&mut self) -> Result<bool, String> {
        let migrates = |plugin: &PluginInfo| plugin.migration.is_some();
        let work = self
            .view()
            .audits()
            .next_work()
            .map_err(|fault| fault.to_string())?;
        let outcome = self.apply(work.unwrap_or(Command::Work));
        outcome.map_err(|rejection| rejection.to_string())?;
        let plugins = self.view().plugins().list();
        if plugins.iter().any(migrates) {
            return Ok(true);
        }
        match plugins.into_iter().find_map(|plugin| plugin.failed) {
            Some(failed) => Err(failed.reason),
            None => Ok(false),
        }
    }
}
