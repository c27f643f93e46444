//! Adds and removes kept rows, and protects them from clearings and migrations.

use std::sync::Arc;

use hostd_protocol::Rejection;
use hostd_protocol::cluster_version::VERSION_PROTECTED_ROWS;
use hostd_protocol::rows::bulk::{KEPT_HOURS, Kind};
use hostd_protocol::rows::write::rejection;
use hostd_schema::Layout;

use super::{Entry, KeptRows, KeptTable};
use crate::Fault;
use crate::data::keyspace::databases::Database;
use crate::plugins::catalogue::{Catalogue, Installed};
use crate::plugins::migrations::Moving;
use crate::state::context::Context;

impl KeptRows {
    /// Adds or replaces an entry, with its row.
    pub fn put(self: &mut Arc<Self>, cx: &mut Context<'_>, entry: Entry) {
        cx.layers.set_value(entry.key(), &entry, cx.moment.revision);
        Arc::make_mut(self).insert(entry);
    }

    /// Removes an entry with its row. The rows of its tables stay.
    pub fn delete(self: &mut Arc<Self>, cx: &mut Context<'_>, entry: &Entry) {
        cx.layers.set(entry.key(), None, cx.moment.revision);
        Arc::make_mut(self).remove(entry);
    }

    /// Removes an entry, and its rows in the background.
    pub fn discard(
        self: &mut Arc<Self>,
        cx: &mut Context<'_>,
        catalogue: &Catalogue,
        entry: &Entry,
    ) -> Result<(), Fault> {
        self.delete(cx, entry);
        for &KeptTable {
            space, ref form, ..
        } in &entry.tables
        {
            let mut in_use = catalogue.records().flat_map(|it| it.1.spaces());
            if in_use.any(|it| it == space) || self.tables_in(space) > 0 {
                cx.drop_table_rows(space, &form.1)?;
            } else if !cx.is_dropped(space) {
                cx.drop_spaces([space]);
            }
        }
        Ok(())
    }

    /// Discards the entries whose time is over.
    pub(crate) fn expire(
        self: &mut Arc<Self>,
        cx: &mut Context<'_>,
        catalogue: &Catalogue,
    ) -> Result<(), Fault> {
        while let Some(entry) = self.find(|it| it.expires <= cx.moment.now) {
            self.discard(cx, catalogue, &entry)?;
        }
        Ok(())
    }

    /// Lets the kept rows of tables that a migration leaves alone go on in the new version of the state.
    pub(crate) fn migrate(
        self: &mut Arc<Self>,
        cx: &mut Context<'_>,
        catalogue: &Catalogue,
        installed: &Installed,
        moving: &Moving,
    ) -> Result<(), Fault> {
        let is_converted = |it: &KeptTable| moving.changes(it.layout(installed).table());
        let kept = Arc::clone(self);
        for entry in kept.entries.values().filter(|it| it.plugin == installed.id) {
            if entry.tables.iter().any(is_converted) {
                self.discard(cx, catalogue, entry)?;
            } else {
                let mut entry = Entry::clone(entry);
                entry.origin.1 = moving.plugin.description().state_version;
                self.put(cx, entry);
            }
        }
        Ok(())
    }

    /// Refuses a command that has cleared a database with replaced tables. These share key spaces with the cleared rows, which
    /// are deleted as a whole.
    pub(crate) fn check_clearing(
        &self,
        cx: &Context<'_>,
        installed: &Installed,
        after: &[Database],
    ) -> Result<Result<(), Rejection>, Fault> {
        if cx.cluster_version < VERSION_PROTECTED_ROWS {
            return Ok(Ok(()));
        }
        let endangered = self.entries.values().filter(|entry| {
            (entry.plugin, entry.kind) == (installed.id, Kind::Replaced)
                && entry.position_in(after).is_none()
        });
        for entry in endangered {
            for table in &entry.tables {
                if table.has_rows(cx.layers)? {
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
}

impl KeptTable {
    /// Where the running version has its rows.
    pub fn layout<'a>(&self, installed: &'a Installed) -> &'a Layout {
        let layout = installed.plugin.layouts().named(&self.name);
        layout.expect("an entry is discarded with its table")
    }
}
