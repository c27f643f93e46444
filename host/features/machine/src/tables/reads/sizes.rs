//! The rows and bytes of a plugin's tables and indexes.

use hostd_kernel::data::keyspace::databases::Database;
use hostd_protocol::rows::sizes::TableSize;
use hostd_protocol::{Rejection, RejectionCode, database};
use hostd_store::{RangeCount, space_prefix};

use super::TablesReader;
use crate::Fault;

impl<'a> TablesReader<'a> {
    /// The sizes that this node knows. It reads no rows.
    ///
    /// # Errors
    /// No such plugin runs, or it has no such database.
    pub fn table_sizes(&self, plugin: &str) -> Result<Vec<TableSize>, Rejection> {
        let schema = self.schema_named(plugin)?;
        let found = self
            .view
            .catalogue
            .get(&schema.name)
            .zip(self.database_named(plugin));
        let (installed, database) = found.ok_or_else(|| {
            let name = &schema.name;
            let message =
                format!("{name} has no such database; `hostctl data {name}` reads its first one");
            Rejection::new(RejectionCode::NotFound, message)
        })?;
        let layouts = installed.plugin.layouts();
        let tables = schema.tables.iter().filter_map(|table| {
            let (rows, indexes) = layouts.named(&table.name)?.orders.split_first()?;
            let space = space_prefix(database.space_of(&rows.prefix));
            let size = |prefix: &[u8]| self.view.sizes.get(&[&space[..], prefix].concat());
            let names = table.indexes.iter().map(|index| index.name.clone());
            let entries = indexes.iter().map(|index| size(&index.prefix));
            Some(TableSize {
                table: table.name.clone(),
                rows: size(&rows.prefix),
                indexes: names.zip(entries).collect(),
            })
        });
        Ok(tables.collect())
    }

    /// Begins to count a table or an index of this plugin, unless all sizes are known.
    pub fn begin_count(&self, plugin: &str) -> Option<RangeCount> {
        let mut spaces = self.database_named(plugin)?.spaces();
        spaces.find_map(|space| self.view.sizes.uncounted(&space_prefix(space)))
    }

    /// Goes on for some milliseconds with a count that this view has begun. Returns it unless it is complete.
    pub fn continue_count(&self, count: RangeCount) -> Result<Option<RangeCount>, Fault> {
        self.view.sizes.count(&self.view.layers, count)
    }

    fn database_named(&self, plugin: &str) -> Option<&'a Database> {
        let installed = self
            .view
            .catalogue
            .get(&self.view.catalogue.schema(plugin)?.name)?;
        let number = database::split(plugin).1.unwrap_or(0);
        installed.databases.get(number as usize)
    }
}
