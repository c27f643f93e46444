//! Gives the tables the rows of a read snapshot, in one transaction.
//!
//! A table that exists is never replaced: the rows are copied beside it, and their difference is merged into it. So its views,
//! grants and indexes stay, and readers see the old rows until the commit. After a `TRUNCATE` or a rename, some would see none.

use std::pin::pin;

use bytes::Bytes;
use futures_util::SinkExt as _;
use tokio_postgres::Client;

use super::alter;
use super::stop::Stop;
use super::table::{Table, list, path};
use super::target::{Kept, Target};
use crate::Observer;
use crate::quoted;
use crate::source::Source;

/// Returns the loaded tables with their numbers of rows. If some are kept, the transaction stays open until the feed has brought
/// those at least as far.
pub(super) async fn load<'t>(
    target: &mut Target,
    source: &Source,
    tables: &'t [Table],
    kept: &Kept,
    observer: &dyn Observer,
) -> Result<Vec<(&'t Table, u64)>, Stop> {
    let client = &target.client;
    let mut owned = target.owned(tables).await?;
    target.prepare(tables).await?;
    client.batch_execute("BEGIN").await?;
    for name in &kept.names {
        let row = owned
            .remove(name)
            .ok_or_else(|| Stop::Reload(format!("{name} was dropped in PostgreSQL")))?;
        let columns: Vec<_> = row.try_get("columns")?;
        target
            .note_loaded(name, row.try_get("shape")?, &columns, source)
            .await?;
    }

    let progress = source.progress(observer, "copying to PostgreSQL");
    let (mut counts, mut new, mut old) = (Vec::new(), Vec::new(), Vec::new());
    for table in tables.iter().filter(|it| !kept.names.contains(&it.name)) {
        let into = if let Some(row) = owned.remove(&table.name) {
            old.push((table, row.try_get::<_, Vec<String>>("columns")?));
            staging(old.len() - 1)
        } else {
            new.push(table);
            table.path.clone()
        };
        counts.push((table, copy(client, source, table, &into).await?));
    }
    // The rest may take long, and a read snapshot keeps disk space of its node.
    source.close().await;
    drop(progress);

    let _progress = observer.start("PostgreSQL indexes and merges the rows");
    for table in new {
        let key = format!(
            "ALTER TABLE {} ADD PRIMARY KEY ({})",
            table.path,
            list("", table.key())
        );
        client.batch_execute(&key).await?;
        let columns: Vec<_> = table.columns.iter().map(|it| it.name.clone()).collect();
        target
            .note_loaded(&table.name, &table.shape, &columns, source)
            .await?;
    }
    let mut later = alter::adapt(client, &mut old).await?;
    for (name, row) in owned {
        let columns: Vec<_> = row.try_get("columns")?;
        remove(target, source, &name, &columns, &mut later, observer).await?;
    }
    client.batch_execute(&later.writes.join("; ")).await?;
    for (number, (table, columns)) in old.iter().enumerate() {
        client
            .batch_execute(&merge(table, &staging(number)))
            .await?;
        target
            .note_loaded(&table.name, &table.shape, columns, source)
            .await?;
    }
    target.constraints = later.constraints;
    if kept.names.is_empty() {
        target.constrain_and_commit().await?;
    }
    Ok(counts)
}

fn staging(number: usize) -> String {
    format!("pg_temp.hostd_{number}")
}

/// Makes a table without indexes, and fills it.
async fn copy(client: &Client, source: &Source, table: &Table, into: &str) -> Result<u64, Stop> {
    let columns: Vec<_> = table.columns.iter().collect();
    let definitions = columns.iter().map(|it| {
        let null = if it.is_optional { "" } else { " NOT NULL" };
        format!("{} {}{null}", quoted(&it.name), it.ty)
    });
    let create = format!(
        "CREATE TABLE {into} ({})",
        definitions.collect::<Vec<_>>().join(", ")
    );
    client.batch_execute(&create).await?;
    let mut sink = pin!(client.copy_in(&format!("COPY {into} FROM STDIN")).await?);
    let mut batches = source.read(table.source.scan());
    while let Some(batch) = batches.next().await? {
        let mut lines = Vec::new();
        for row in batch.rows() {
            for value in table.values(&columns, row.value)? {
                push_value(&mut lines, value.as_deref());
                lines.push(b'\t');
            }
            lines.pop();
            lines.push(b'\n');
        }
        sink.send(Bytes::from(lines)).await?;
    }
    let count = sink.finish().await;
    let count =
        count.map_err(|error| Stop::of(&format!("PostgreSQL, table {}", table.name), &error))?;
    client.batch_execute(&format!("ANALYZE {into}")).await?;
    Ok(count)
}

/// Appends a value in the text format of `COPY`.
fn push_value(line: &mut Vec<u8>, value: Option<&str>) {
    let Some(text) = value else {
        return line.extend(br"\N");
    };
    for byte in text.bytes() {
        match byte {
            b'\\' => line.extend(br"\\"),
            b'\t' => line.extend(br"\t"),
            b'\n' => line.extend(br"\n"),
            b'\r' => line.extend(br"\r"),
            _ => line.push(byte),
        }
    }
}

/// The statements that write the rows that differ. They compare text, in which NULL equals NULL and -0 is not 0.
fn merge(table: &Table, staging: &str) -> String {
    let path = &table.path;
    let same_key = format!(
        "({}) = ({})",
        list("old.", table.key()),
        list("new.", table.key())
    );
    let [old, new] = ["old.", "new."].map(|prefix| list(prefix, &table.columns));
    let upsert = table.upsert(&format!(
        "SELECT {new} FROM {staging} new WHERE NOT EXISTS (SELECT FROM {path} old WHERE {same_key} AND ROW({old})::text = ROW({new})::text)"
    ));
    format!(
        "DELETE FROM {path} old WHERE NOT EXISTS (SELECT FROM {staging} new WHERE {same_key}); {upsert}; DROP TABLE {staging}"
    )
}

/// Drops a table that the plugin no longer has, or empties it if something depends on it.
async fn remove(
    target: &Target,
    source: &Source,
    name: &str,
    columns: &[String],
    later: &mut alter::Later,
    observer: &dyn Observer,
) -> Result<(), Stop> {
    let path = path(&target.schema, name);
    if alter::try_drop(&target.client, &format!("DROP TABLE {path}")).await? {
        observer.note(&format!(
            "the plugin no longer has the table {name}: it is dropped"
        ));
        return target.forget(name).await;
    }
    observer.warn(&format!(
        "the plugin no longer has the table {name}: it stays empty while a view or another object uses it"
    ));
    later.writes.push(format!("DELETE FROM {path}"));
    target.note_loaded(name, "", columns, source).await
}
