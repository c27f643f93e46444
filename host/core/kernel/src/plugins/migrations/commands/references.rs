//! Checks the references of a new version before it takes over: those that are new, and those of migrated tables.
//!
//! The check begins when rows and indexes are complete. From then on, each write of the running version is checked too.

use hostd_schema::{Link, table_prefix};
use hostd_store::Writes;

use super::Migrator;
use crate::Fault;
use crate::data::keyspace::databases::Database;
use crate::data::tables::references::{Check, Progress};
use crate::plugins::catalogue::Installed;
use crate::plugins::migrations::Moving;

impl Migrator<'_> {
    /// Checks the next rows, and returns whether those were the last. The inner error says why the upgrade fails.
    pub(super) fn check_references(
        &self,
        installed: &Installed,
        moving: &mut Moving,
    ) -> Result<Result<bool, String>, Fault> {
        if moving.plugin.layouts().links().is_empty() {
            return Ok(Ok(true));
        }
        let databases = moving.row.databases_after(&installed.databases, 0);
        let (mut number, mut progress) = moving.row.references.take().unwrap_or_default();
        match self.with_check(installed, moving, &databases[number], |it| {
            it.stored(&mut progress)
        })? {
            Ok(true) => (number, progress) = (number + 1, Progress::default()),
            Ok(false) => moving.row.keys += std::mem::take(&mut progress.rows),
            Err(orphans) => {
                return Ok(Err(format!(
                    "{orphans}; add the missing rows, or change or delete these, and upgrade again"
                )));
            }
        }
        moving.row.references = Some((number, progress));
        Ok(Ok(number == databases.len()))
    }

    /// Why a command of the running version fails the upgrade, if it does. Its writes include those for the migration.
    pub(crate) fn breaks_references(
        &self,
        installed: &Installed,
        writes: &Writes,
    ) -> Result<Option<String>, Fault> {
        let moving = self.migrations.get(&installed.id);
        let Some(moving) = moving.filter(|it| it.row.references.is_some()) else {
            return Ok(None);
        };
        for database in moving.row.databases_after(&installed.databases, 0) {
            if let Err(problem) =
                self.with_check(installed, moving, &database, |it| it.written(writes))?
            {
                return Ok(Some(format!(
                    "a write has just broken a reference of the new version: {problem}; correct that, and upgrade again"
                )));
            }
        }
        Ok(None)
    }

    fn with_check<T>(
        &self,
        installed: &Installed,
        moving: &Moving,
        database: &Database,
        run: impl FnOnce(&Check<'_>) -> T,
    ) -> T {
        let is_wanted = |link: &Link| {
            let tables = [link.child_name(), &link.declared.table];
            !installed
                .plugin
                .schema()
                .ensures(moving.plugin.schema(), tables[0], &link.declared)
                || tables
                    .iter()
                    .any(|it| moving.row.replaces(&table_prefix(it)))
        };
        run(&Check {
            layers: self.cx.layers,
            layouts: moving.plugin.layouts(),
            space_of: &|table| database.table_space(table),
            is_wanted: &is_wanted,
        })
    }
}
