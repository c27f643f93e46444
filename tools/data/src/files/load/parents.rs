//! Checks the references of rows whose table refers to itself. A node tries each batch alone, and would miss the rows of
//! earlier ones.

use std::collections::{BTreeMap, HashMap};
use std::io;

use hostd_protocol::rows::read::{KeyRange, Scan};
use hostd_schema::{Fields, Layout, Layouts, Link};

use super::spool::Batch;
use super::upload::Upload;
use crate::DataError;
use crate::files::read::Findings;
use crate::source::{Source, SourceTable};

/// Notes the rows from `from` on that refer to one that is neither stored nor written in time. Returns advice.
pub(super) async fn check(
    source: &Source,
    upload: &Upload<'_>,
    from: u64,
    findings: &mut Findings,
) -> Result<Option<String>, DataError> {
    let (table, mut advice) = (upload.table, None);
    let (layouts, mut batch_of) = (Layouts::new(&table.schema), HashMap::new());
    for (number, batch) in upload.spool.batches(from).enumerate() {
        for (_, row, _) in rows(&batch?) {
            batch_of.insert(primary_key(table.layout(), row)?, number);
        }
    }
    let links = layouts.links().iter();
    for link in links.filter(|it| it.child_name() == table.name) {
        let parent = source.table(&table.plugin, &link.declared.table)?;
        let in_file = |key: &Vec<u8>| batch_of.get(key).filter(|_| parent.name == table.name);
        for (number, batch) in upload.spool.batches(from).enumerate() {
            let mut wanted = parents(table, link, &batch?)?;
            wanted.retain(|key, _| in_file(key).is_none_or(|it| *it > number));
            remove_stored(source, &parent, &mut wanted).await?;
            for (key, line) in wanted {
                let why = in_file(&key).map_or("does not exist", |_| "comes in a later batch");
                findings.problem(line, || {
                    format!(
                        "{} {line}: the row refers by `{}` to {}/{}, which {why}",
                        upload.unit,
                        link.declared.fields.join(", "),
                        parent.name,
                        parent.layout().key_text(&key)
                    )
                });
                advice = advice.or(in_file(&key).map(|_| {
                    "put each row after the one that it refers to, or use --replace, which takes any order and deletes \
                     the stored rows"
                }));
            }
        }
    }
    Ok(advice.map(String::from))
}

/// Removes the primary keys of the rows that the table has.
pub(super) async fn remove_stored<T>(
    source: &Source,
    table: &SourceTable,
    keys: &mut BTreeMap<Vec<u8>, T>,
) -> Result<(), DataError> {
    let mut stored = source.read(Scan {
        ranges: keys.keys().map(|key| KeyRange::prefix(key)).collect(),
        fields: Some(Vec::new()),
        with_keys: true,
        ..table.scan()
    });
    while let Some(found) = stored.next().await? {
        for row in found.rows() {
            keys.remove(row.key);
        }
    }
    Ok(())
}

/// Each row of a batch, between its line and the fields that it omits.
pub(super) fn rows(batch: &Batch) -> impl Iterator<Item = (u64, &[u8], &[usize])> {
    let parts = batch.parts.iter();
    let rows = parts.flat_map(|it| it.1.each().flatten().map(|row| (row.bytes, &it.0[..])));
    (rows.zip(&batch.lines)).map(|((row, omitted), line)| (*line, row, omitted))
}

pub(super) fn primary_key(layout: &Layout, row: &[u8]) -> io::Result<Vec<u8>> {
    let (mut fields, mut key) = (Fields::default(), Vec::new());
    layout.split(row, &mut fields).map_err(io::Error::other)?;
    (layout.push_primary_key((row, &fields), &mut key)).map_err(io::Error::other)?;
    Ok(key)
}

/// The keys to which a batch refers, each with its first line.
fn parents(table: &SourceTable, link: &Link, batch: &Batch) -> io::Result<BTreeMap<Vec<u8>, u64>> {
    let mut parents = BTreeMap::new();
    let refers = |field: &usize| link.declared.fields.contains(&table.columns[*field].name);
    for (line, row, _) in rows(batch).filter(|it| !it.2.iter().any(refers)) {
        if let Some(key) = parent_key(table.layout(), link, row)? {
            parents.entry(key).or_insert(line);
        }
    }
    Ok(parents)
}

/// The primary key to which a row refers, unless a field of the reference is absent.
pub(super) fn parent_key(layout: &Layout, link: &Link, row: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let (order, mut parts) = (&layout.orders[link.order], primary_key(layout, row)?);
    if link.order > 0 {
        let entries = layout.index_keys(order, &parts, row).unwrap_or_default();
        let Some(entry) = entries.first() else {
            return Ok(None);
        };
        parts = entry[order.prefix.len()..].into();
    }
    let (key, is_whole) = link.parent_key(&parts);
    Ok(is_whole.then(|| key.into()))
}
