//! Where an import moves its table's sequence.

use std::io;

use hostd_client::Client;
use hostd_client::write::{Part, Purpose};
use hostd_schema::{Fields, IdField};

use super::spool::Spool;
use crate::DataError;
use crate::source::{Source, SourceTable};

/// The highest of the file's ids, and of what `--sequence` names.
pub(super) fn last_id(
    option: Option<&str>,
    table: &SourceTable,
    spool: &Spool,
) -> Result<Option<i64>, DataError> {
    let is_id = |name: &&str| IdField::named(&table.schema, table.table(), name).is_some();
    let key = table.table().key.last().map(String::as_str).filter(is_id);
    // The key of a table that was partitioned has its id first, and then a date.
    let first = table.table().key.first().map(String::as_str).filter(is_id);
    let first =
        first.filter(|name| table.sequence.is_some() && name.rsplit('_').next() == Some("id"));
    let mut words = key.or(first).into_iter().chain(option);
    words.try_fold(None, |highest, word| {
        Ok(wanted(word, table, spool)?.max(highest))
    })
}

/// The id that a word names: a number, or the highest value of a field in the file.
fn wanted(word: &str, table: &SourceTable, spool: &Spool) -> Result<Option<i64>, DataError> {
    let named = |name: &str| IdField::named(&table.schema, table.table(), name);
    let Some(field) = named(word) else {
        let key = table.table().key.iter().filter_map(|name| named(name));
        let end = key.map(|it| it.id_max).max().unwrap_or(i64::MAX);
        return match word.parse() {
            Ok(id) if (0..end).contains(&id) => Ok(Some(id)),
            _ => Err(DataError::Sequence(format!(
                "--sequence takes an integer field that is not secret, or a number below {end}, so that a further id fits"
            ))),
        };
    };
    let (layout, mut fields, mut highest) = (table.layout(), Fields::default(), None);
    for batch in spool.batches(0) {
        for row in batch?.parts.iter().flat_map(|it| it.1.each()).flatten() {
            layout
                .split(row.bytes, &mut fields)
                .map_err(io::Error::other)?;
            highest = highest.max(field.id(row.bytes, &fields));
        }
    }
    Ok(highest)
}

pub(super) async fn advance(
    client: &Client,
    table: &SourceTable,
    id: Option<i64>,
) -> Result<(), DataError> {
    if id > table.sequence {
        let part = Part {
            plugin: table.plugin.clone(),
            table: table.name.clone(),
            row_type: table.schema.row_type(table.table()),
            sequence: id,
            ..Part::default()
        };
        client.write_rows(Purpose::Put, vec![part]).await?;
    }
    Ok(())
}

/// Where it stands now.
pub(super) async fn read(client: &Client, table: &SourceTable) -> Result<Option<i64>, DataError> {
    let SourceTable { plugin, name, .. } = table;
    let purpose = format!("table import {plugin} {name} (sequence)");
    let source = Source::live(client, &purpose, false).await?;
    source.close().await;
    Ok(source.table(plugin, name)?.sequence)
}
