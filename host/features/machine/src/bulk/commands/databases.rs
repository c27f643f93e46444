//! Protects kept rows when a plugin clears or swaps its databases. They may be the only copy of what an admin has replaced.

use std::sync::Arc;

use hostd_kernel::plugins::catalogue::Installed;
use hostd_protocol::cluster_version::VERSION_PROTECTED_ROWS;
use hostd_protocol::rows::bulk::Kind;

use super::{Bulk, origin};
use crate::bulk::Entry;

impl Bulk<'_> {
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
