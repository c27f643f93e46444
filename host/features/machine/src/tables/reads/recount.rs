//! Computes the totals of all indexes anew from the rows, and looks for orphans: for `hostctl verify`.

use hostd_kernel::data::tables::references::{Check, Progress};
use hostd_kernel::data::tables::totals;
use hostd_protocol::database;
use hostd_schema::{Fields, Layout, Order, TOTALS_TAG, Total};
use hostd_store::prefix_end;

use super::TablesReader;
use crate::Fault;

/// Gets the number of further rows that were read, and returns whether to go on.
type OnRows<'a> = &'a dyn Fn(u64) -> bool;

impl TablesReader<'_> {
    /// What is wrong with totals and references, each with the name of its plugin.
    pub fn recount(&self, on_rows: OnRows<'_>) -> Result<Vec<(String, String)>, Fault> {
        let mut found = Vec::new();
        for installed in self.view.catalogue.installed() {
            let layouts = installed.plugin.layouts();
            for (number, database) in (0..).zip(installed.databases.iter()) {
                let mut add =
                    |problem| found.push((database::name(&installed.name, number), problem));
                for table in layouts.all() {
                    for (order, index) in table.orders[1..].iter().zip(&table.table().indexes) {
                        if order.depth.is_some()
                            && !self.adds_up(database.table_space(table), table, order, on_rows)?
                        {
                            add(format!(
                                "the totals of the index {} do not match the rows of {}; to rebuild them, upgrade to a version \
                                 without them, and back",
                                index.name,
                                table.table().name
                            ));
                        }
                    }
                }
                let check = Check {
                    layers: &self.view.layers,
                    layouts,
                    space_of: &|table| database.table_space(table),
                    is_wanted: &|_| true,
                };
                let mut progress = Progress::default();
                while !check
                    .stored(&mut progress)?
                    .map_err(&mut add)
                    .unwrap_or(true)
                {
                    if !on_rows(std::mem::take(&mut progress.rows)) {
                        return Err(cancelled());
                    }
                }
            }
        }
        Ok(found)
    }

    /// Whether each total of an index is that of its rows. Weighting each group with a hash of its key makes that one
    /// comparison, which needs no memory for the groups.
    fn adds_up(
        &self,
        space: [u8; 5],
        table: &Layout,
        order: &Order,
        on_rows: OnRows<'_>,
    ) -> Result<bool, Fault> {
        let weight =
            |key: &[u8]| i128::from_le_bytes(blake3::hash(key).as_bytes().as_chunks().0[0]) | 1;
        let (mut difference, mut fields) = (Total::default(), Fields::default());
        self.each_pair(&[&space, table.prefix()].concat(), on_rows, |_, row| {
            let groups = table
                .split(row, &mut fields)
                .and_then(|()| table.groups(order, (row, &fields), &space));
            let (keys, total) = groups.unwrap_or_default();
            for key in keys {
                difference.add(&total, weight(&key));
            }
        })?;
        let stored = [&space[..], &order.prefix, &[TOTALS_TAG]].concat();
        self.each_pair(&stored, on_rows, |key, total| {
            difference.add(&totals::decode(total), -weight(key));
        })?;
        Ok(difference.is_zero())
    }

    fn each_pair(
        &self,
        prefix: &[u8],
        on_rows: OnRows<'_>,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), Fault> {
        let mut goes_on = true;
        self.view.layers.visit(
            [prefix, &prefix_end(prefix)],
            false,
            true,
            |key, _, value| {
                visit(key, value);
                goes_on = on_rows(1);
                goes_on
            },
        )?;
        goes_on.then_some(()).ok_or_else(cancelled)
    }
}

fn cancelled() -> Fault {
    Fault::Storage("cancelled".into())
}
