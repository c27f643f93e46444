//! Checks the references that a swap of tables would leave, for a dry run. A node checks only rows that are staged.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use hostd_client::write::{MISSING_REFERENCE, rejection};
use hostd_schema::Layouts;

use super::parents::{parent_key, primary_key, remove_stored, rows};
use super::spool::Spool;
use crate::DataError;
use crate::source::{Source, SourceTable};

/// Missing rows that are named for each reference. The others are counted.
const NAMED_MAX: usize = 5;

/// The new rows of each replaced table, by its name; `None` for a table that is emptied.
pub(super) type NewRows<'a> = BTreeMap<&'a str, Option<&'a Spool>>;

/// Fails if a new or a stored row would refer to a missing one. `tables` are all tables of the plugin.
pub(super) async fn check(
    source: &Source,
    tables: &[Arc<SourceTable>],
    new: &NewRows<'_>,
) -> Result<(), DataError> {
    let Some(first) = tables.first() else {
        return Ok(());
    };
    let (layouts, mut problems) = (Layouts::new(&first.schema), Vec::new());
    for link in layouts.links() {
        let names = [link.child_name(), &link.declared.table];
        if !names.iter().any(|it| new.contains_key(it)) {
            continue;
        }
        let (child, parent) = (
            source.table(&first.plugin, names[0])?,
            source.table(&first.plugin, names[1])?,
        );
        // The key of each parent, with that of its first child.
        let mut wanted = BTreeMap::new();
        let mut add = |row: &[u8]| {
            if let Some(key) = parent_key(child.layout(), link, row)? {
                wanted
                    .entry(key)
                    .or_insert(primary_key(child.layout(), row)?);
            }
            Ok(())
        };
        if let Some(spool) = new.get(names[0]) {
            each_row(*spool, &mut add)?;
        } else {
            let mut stored = source.read(child.scan());
            while let Some(batch) = stored.next().await? {
                batch.rows().try_for_each(|row| add(row.value))?;
            }
        }
        if let Some(spool) = new.get(names[1]) {
            each_row(*spool, |row| {
                primary_key(parent.layout(), row).map(|key| drop(wanted.remove(&key)))
            })?;
        } else {
            remove_stored(source, &parent, &mut wanted).await?;
        }
        let name = |table: &SourceTable, key: &[u8]| {
            format!("{}/{}", table.name, table.layout().key_text(key))
        };
        let named = wanted
            .iter()
            .take(NAMED_MAX)
            .map(|(key, own)| format!("{} -> {}", name(&child, own), name(&parent, key)));
        if !wanted.is_empty() {
            problems.push(format!(
                "{} would lack {} of the rows to which {} refers by `{}`, such as {}",
                parent.name,
                wanted.len(),
                child.name,
                link.declared.fields.join(", "),
                named.collect::<Vec<_>>().join(", ")
            ));
        }
    }
    if problems.is_empty() {
        return Ok(());
    }
    let message = format!("{}; repair or delete these rows first", problems.join("; "));
    Err(DataError::Call(
        rejection(MISSING_REFERENCE, message).into(),
    ))
}

fn each_row(
    spool: Option<&Spool>,
    mut visit: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    for batch in spool.iter().flat_map(|it| it.batches(0)) {
        rows(&batch?).try_for_each(|(_, row, _)| visit(row))?;
    }
    Ok(())
}
