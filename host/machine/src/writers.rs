//! Remembers in which shapes a plugin's rows were written, so that a version that would misread any of them is refused.
//!
//! A shape gets a row with the first write in it. The row stays until its table is empty or migrated.
//!
//! It must not know: how a version is activated, and what happens to one that is refused.

use hostd_schema::{
    COUNTER_TAG, INDEX_TAG, JOB_TAG, ROW_TAG, Report, SEQUENCE_TAG, Schema, Upgrade,
};

use crate::Fault;
use crate::catalogue::{Catalogue, Record};
use crate::databases::Database;
use crate::outbox::endpoints;
use crate::outbox::rows::{Sender, sender_key};
use crate::sandbox::{Plugin, Shape};
use crate::store::{Key, Layers, Span, Table, Writes, prefix_end, space_prefix};

fn row_key(plugin: u32, shape: &Shape) -> Key {
    Table::Writer.key(&[&plugin.to_be_bytes(), &shape.prefix, &shape.digest])
}

/// Adds the rows for shapes in which a command is the first to write to these databases of a plugin.
pub(crate) fn note(
    layers: &Layers,
    (plugin, databases): (u32, &[Database]),
    shapes: &[Shape],
    writes: &mut Writes,
) -> Result<(), Fault> {
    let mut written: Vec<&Shape> = Vec::new();
    for (key, write) in &*writes {
        let Some((space, own)) = write.as_ref().and_then(|_| key.split_first_chunk()) else {
            continue;
        };
        let is_noted = written
            .last()
            .is_some_and(|last| own.starts_with(&last.prefix));
        let is_own = || {
            databases
                .iter()
                .any(|one| space_prefix(one.space) == *space)
        };
        if matches!(own, [ROW_TAG | JOB_TAG, ..]) && !is_noted && is_own() {
            written.extend(shapes.iter().find(|shape| own.starts_with(&shape.prefix)));
        }
    }
    for shape in written {
        let key = row_key(plugin, shape);
        if layers.revision(&key)?.is_none() {
            writes.insert(key, Some(shape.json.clone()));
        }
    }
    Ok(())
}

/// The shapes in which a plugin has written, with their rows' keys.
fn all(layers: &Layers, plugin: u32) -> Result<Vec<(Key, Schema)>, Fault> {
    let start = Table::Writer.key(&[&plugin.to_be_bytes()]);
    let mut shapes = Vec::new();
    for item in layers.rows(Span::new(&start, &prefix_end(&start)))? {
        let (key, row) = item?;
        shapes.push((key, decode(&row.value)?));
    }
    Ok(shapes)
}

fn decode(json: &[u8]) -> Result<Schema, Fault> {
    serde_json::from_slice(json).map_err(|_| Fault::Corrupt("schema row".into()))
}

/// The shapes of the running version that have rows without a known writer: jobs from before there were schemas. That
/// version reads them, so they count as its own.
fn unnoted<'a>(
    layers: &Layers,
    record: &Record,
    running: Option<&'a Plugin>,
) -> Result<Vec<&'a Shape>, Fault> {
    let mut shapes = Vec::new();
    for shape in running.into_iter().flat_map(Plugin::shapes) {
        let noted = Table::Writer.key(&[&record.id.to_be_bytes(), &shape.prefix]);
        if !layers.has_rows(&noted, &prefix_end(&noted))?
            && record.has_rows(layers, &shape.prefix)?
        {
            shapes.push(shape);
        }
    }
    Ok(shapes)
}

/// Whether rows of a shape's table, or its jobs, exist.
fn is_in_use(layers: &Layers, record: &Record, shape: &Schema) -> Result<bool, Fault> {
    Shape::prefix_of(shape).map_or(Ok(false), |prefix| record.has_rows(layers, &prefix))
}

/// Compares a version with the one that runs, and with all that have written rows that may still exist.
pub(crate) fn check(
    layers: &Layers,
    catalogue: &Catalogue,
    next: &Plugin,
    migrates: bool,
) -> Result<Report, Fault> {
    let name = &next.description().name;
    let Some(record) = catalogue.record(name) else {
        return Ok(Report::default());
    };
    let mut rows = all(layers, record.id)?;
    let running = catalogue.get(name).map(|running| &*running.plugin);
    for shape in unnoted(layers, record, running)? {
        rows.push((row_key(record.id, shape), decode(&shape.json)?));
    }
    let mut writers = Vec::new();
    for (_, shape) in rows {
        if is_in_use(layers, record, &shape)? {
            writers.push(shape);
        }
    }
    let (mut has_timers, mut has_other_rows) = (false, false);
    for database in record.databases() {
        let timers = Table::TimerById.key(&[&database.timers.to_be_bytes()]);
        has_timers |= has_outside(layers, &timers, &[JOB_TAG])?;
        let declared = [COUNTER_TAG, JOB_TAG, ROW_TAG, INDEX_TAG, SEQUENCE_TAG];
        has_other_rows |= has_outside(layers, &space_prefix(database.space), &declared)?;
    }
    let upgrade = Upgrade {
        running: catalogue.schema(name).map(|schema| &**schema),
        next: next.schema(),
        writers: &writers,
        state_version: record.state_version,
        migrates,
        has_timers,
        has_requests: has_requests(layers, name)?,
        has_other_rows: has_other_rows && !migrates,
    };
    Ok(upgrade.check())
}

/// Whether a plugin has requests in the outbox. Failed ones count, because a retry runs their handlers.
fn has_requests(layers: &Layers, plugin: &str) -> Result<bool, Fault> {
    for (endpoint, _) in endpoints::backlogs(layers)? {
        let sender: Option<Sender> = layers.value(&sender_key(&endpoint, plugin))?;
        if sender.is_some_and(|sender| sender.pending + sender.failed > 0) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a key under a prefix goes on with another byte than these, which rise.
fn has_outside(layers: &Layers, prefix: &[u8], tags: &[u8]) -> Result<bool, Fault> {
    let mut start = prefix.to_vec();
    for tag in tags {
        let end = [prefix, &[*tag]].concat();
        if start < end && layers.has_rows(&start, &end)? {
            return Ok(true);
        }
        start = prefix_end(&end);
    }
    layers.has_rows(&start, &prefix_end(prefix))
}

/// The changes of these rows when a version takes over. `record` has the key spaces on which it runs.
pub(crate) fn take_over(
    layers: &Layers,
    record: &Record,
    next: &Plugin,
    migrated_from: Option<u32>,
) -> Result<Writes, Fault> {
    let is_converted = |shape: &Schema| {
        let table = shape.tables.first().map(|table| &table.name);
        let job = shape.jobs.first().map(|job| &job.name);
        next.schema().conversions.iter().any(|one| {
            (one.table.as_ref(), one.job.as_ref()) == (table, job)
                && migrated_from.is_some_and(|version| one.converts(version))
        })
    };
    let mut writes = Writes::new();
    for (key, shape) in all(layers, record.id)? {
        if is_converted(&shape) || !is_in_use(layers, record, &shape)? {
            writes.insert(key, None);
        }
    }
    // A migration may have written to any of them.
    for shape in next.shapes().iter().filter(|_| migrated_from.is_some()) {
        if record.has_rows(layers, &shape.prefix)? {
            writes.insert(row_key(record.id, shape), Some(shape.json.clone()));
        }
    }
    Ok(writes)
}

/// Removes the rows of a plugin whose state is purged.
pub(crate) fn forget(layers: &Layers, plugin: u32, writes: &mut Writes) -> Result<(), Fault> {
    writes.extend(all(layers, plugin)?.into_iter().map(|(key, _)| (key, None)));
    Ok(())
}
