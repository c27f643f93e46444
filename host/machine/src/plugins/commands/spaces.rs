//! Points tables to other key spaces, and deletes what they leave behind.

use std::sync::Arc;

use hostd_schema::Layout;
use hostd_store::Writes;

use crate::Fault;
use crate::data::keyspace::databases::Moved;
use crate::data::tables::indexes;
use crate::machine::Machine;
use crate::plugins::catalogue::Installed;
use crate::plugins::writers;
use crate::time::Moment;

impl Machine {
    /// Gives tables the rows that other key spaces have in the running version's shapes. Watchers, the feed and live queries
    /// learn of it from the changed catalogue. The plugin must have no migration.
    pub(crate) fn move_tables(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        database: usize,
        tables: &[(&Layout, u32)],
    ) -> Result<(), Fault> {
        let (mut databases, mut shapes) = (installed.databases.to_vec(), Writes::new());
        for &(table, space) in tables {
            let index = moment.revision.index;
            for prefix in [table.prefix().to_vec(), table.table().sequence_key()] {
                databases[database]
                    .moved
                    .insert(prefix, Moved { space, index });
            }
            writers::note_table(installed, table.prefix(), &mut shapes);
        }
        self.state.write(shapes, moment.revision)?;
        let mut record = installed.record.clone();
        record.set_databases(databases);
        self.put_record(moment, record, Arc::clone(&installed.plugin));
        Ok(())
    }

    /// Deletes the keys with these prefixes in the background. Their table must not return to this key space.
    pub(crate) fn drop_table_rows(
        &mut self,
        moment: &Moment<'_>,
        space: u32,
        prefixes: &[Vec<u8>],
    ) -> Result<(), Fault> {
        let mut writes = Writes::new();
        indexes::sweep(
            &self.state.layers,
            [space].into_iter(),
            prefixes,
            &mut writes,
        )?;
        self.put_schema_rows(moment, writes)
    }
}
