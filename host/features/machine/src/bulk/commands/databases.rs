//! Protects kept rows when a plugin clears or swaps its databases. They may be the only copy of what an admin has replaced.

use std::sync::Arc;

use hostd_protocol::Rejection;
use hostd_protocol::cluster_version::VERSION_PROTECTED_ROWS;
use hostd_protocol::rows::bulk::{KEPT_HOURS, Kind};
use hostd_protocol::rows::write::rejection;

use super::{Bulk, origin};
use crate::Fault;
use crate::bulk::Entry;
use crate::data::keyspace::databases::Database;
use crate::plugins::catalogue::Installed;

impl Bulk<'_> {
    /// Refuses a command that has cleared a database with replaced tables. These share key spaces with the cleared rows, which
    /// are deleted as a whole.
    pub(crate) fn check_clearing(
        &self,
        installed: &Installed,
        after: &[Database],
    ) -> Result<Result<(), Rejection>, Fault> {
        if self.cx.cluster_version < VERSION_PROTECTED_ROWS {
            return Ok(Ok(()));
        }
        let endangered = self.kept.entries.values().filter(|entry| {
            (entry.plugin, entry.kind) == (installed.id, Kind::Replaced)
                && entry.position_in(after).is_none()
        });
        for entry in endangered {
            for table in &entry.tables {
                if table.has_rows(self.cx.layers)? {
                    let (plugin, id, table) = (&installed.name, entry.id, &table.name);
                    let message = format!(
                        "clearing the database would delete the rows of the table '{table}' that are kept for {KEPT_HOURS} \
                         hours from before {id}; if they are not needed, run `hostctl table discard {plugin} {id}` first"
                    );
                    return Ok(Err(rejection("kept_rows", message)));
                }
            }
        }
        Ok(Ok(()))
    }

    /// Lets kept rows follow their database to its new number, and lets the journals of imports outlast a clearing. A staging
    /// is meant for the database that its import has named, so it is discarded, and that import fails.
    pub(crate) fn follow_databases(&mut self, installed: &Installed) {
        if self.cx.cluster_version < VERSION_PROTECTED_ROWS {
            return;
        }
        let kept = Arc::clone(self.kept);
        for entry in kept.entries.values().filter(|it| it.plugin == installed.id) {
            let database = match (entry.kind, entry.position_in(&installed.databases)) {
                (Kind::Staged, _) | (Kind::Replaced, None) => continue,
                (_, found) => found.unwrap_or(entry.database),
            };
            let origin = origin(installed, database);
            if (database, origin) != (entry.database, entry.origin) {
                let moved = Entry {
                    database,
                    origin,
                    ..Entry::clone(entry)
                };
                self.put_entry(moved);
            }
        }
    }
}

impl Entry {
    /// The number of its database, unless that was replaced by an empty one.
    fn position_in(&self, databases: &[Database]) -> Option<usize> {
        databases.iter().position(|it| it.space == self.origin.0)
    }
}
