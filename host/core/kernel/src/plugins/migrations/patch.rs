//! A *patch* changes a few rows of a table that stays where it is. The migration collects them in its new key space, where an
//! empty value stands for a deleted row, and the entry in which the new version takes over writes them all.
//!
//! It must not know: how rows are converted.

use hostd_schema::steps::{Chain, Work};
use hostd_store::{Layers, Span, Value, Writes, prefix_end, space_prefix};

use super::{Moving, in_space};
use crate::Fault;
use crate::data::keyspace::databases::Database;
use crate::data::tables::indexes::Bounds;
use crate::data::tables::indexes::Indexes;
use crate::data::tables::references::Check;
use crate::plugins::catalogue::Installed;
use crate::sandbox::Plugin;

/// With more rows or bytes, the tables are copied instead. Fixed by the cluster version.
pub(super) const ROWS_MAX: u64 = 5_000;
pub(super) const BYTES_MAX: u64 = 4 << 20;

/// Whether a chain can patch its tables. New indexes and references are checked on stored rows, which do not have the patch.
pub(crate) fn is_possible(chain: &Chain, next: &Plugin) -> bool {
    let (old, new) = (chain.old(), next.schema());
    let added = Indexes::of(new).without(&Indexes::of(old).prefixes());
    let added = added
        .of_tables(|it| chain.work_of(&it.name) == Work::Patch && old.table(&it.name).is_some());
    chain.work.values().all(|it| *it != Work::Copy)
        && !chain.reads_plain_keys()
        && added.prefixes().is_empty()
        && next.layouts().links().iter().all(|link| {
            let child = link.child_name();
            old.table(child).is_none() || old.ensures(new, child, &link.declared)
        })
}

/// The writes of a migration's patch. The inner error says why the new version cannot have these rows.
pub fn writes(
    layers: &Layers,
    installed: &Installed,
    moving: &Moving,
) -> Result<Result<Writes, String>, Fault> {
    let mut all = Writes::new();
    let spaces = moving.row.spaces().filter(|_| moving.row.patches());
    for (database, space) in installed.databases.iter().zip(spaces) {
        let start = space_prefix(space);
        let mut rows = Vec::new();
        for item in layers.rows(Span::new(&start, &prefix_end(&start)))? {
            let (key, row) = item?;
            rows.push((key[start.len()..].to_vec(), row.value));
        }
        match complete(layers, installed, database, &moving.plugin, rows)? {
            Ok(writes) => all.extend(writes),
            refused => return Ok(refused),
        }
    }
    Ok(Ok(all))
}

/// The writes that give a database these rows of the version `next`, with their index entries and id sequences.
pub(super) fn complete(
    layers: &Layers,
    installed: &Installed,
    database: &Database,
    next: &Plugin,
    rows: Vec<(Vec<u8>, Value)>,
) -> Result<Result<Writes, String>, Fault> {
    let mut writes = Writes::new();
    for (key, row) in rows {
        let stored = |key: &[u8]| in_space(database.space_of(key), key);
        if let Some((table, id)) = next.schema().id_of(&key)
            && layers.revision(&stored(&key))?.is_none()
        {
            let sequence = stored(&table.sequence_key());
            if last_id(layers.get_with(&writes, &sequence)?.as_ref()) < id {
                writes.insert(sequence, Some(id.to_le_bytes()[..].into()));
            }
        }
        writes.insert(stored(&key), Some(row).filter(|it| !it.is_empty()));
    }
    let indexes = Indexes::of(next.schema()).reading_stored_rows_with(installed.plugin.layouts());
    let mut entries = Writes::new();
    for space in database.spaces() {
        let bounds = Bounds {
            space,
            key_bytes_max: installed.limits.key_bytes_max,
        };
        match indexes.entries(layers, next.layouts(), bounds, &writes)? {
            Ok(more) => entries.extend(more),
            refused => return Ok(refused),
        }
    }
    writes.extend(entries);
    let check = Check {
        layers,
        layouts: next.layouts(),
        space_of: &|table| database.table_space(table),
        is_wanted: &|_| true,
    };
    Ok(check.written(&writes)?.map(|()| writes))
}

/// The value of an id sequence.
pub(super) fn last_id(sequence: Option<&Value>) -> i64 {
    let bytes = sequence.and_then(|it| it.first_chunk());
    bytes.copied().map_or(0, i64::from_le_bytes)
}
