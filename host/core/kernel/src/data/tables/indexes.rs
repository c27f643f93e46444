//! Indexes that the running version of a plugin does not maintain. The host fills one that a new version adds, and deletes
//! the entries of one that no version has any more: a *sweep*. Entries are ordinary rows.
//!
//! So an index is complete, or is being filled, or has a sweep, or is empty.
//!
//! It must not know: migrations, and when a version takes over.

use hostd_schema::{Dates, Fields, INDEX_TAG, Index, Layouts, Schema};
use hostd_store::{
    Key, Layers, Span, Table, Value, Writes, decode, encode, prefix_end, space_prefix,
};

use super::totals::{self, Deltas};
use crate::Fault;

/// Where index entries go, and how long their keys may be.
#[derive(Clone, Copy)]
pub struct Bounds {
    /// The key space of their rows.
    pub space: u32,
    /// The plugin's limit for keys, in bytes.
    pub key_bytes_max: u64,
}

/// Entries that one step of a sweep deletes. Fixed by the cluster version.
const SWEEP_ROWS: usize = 2_000;

/// Size of the rows with an indexed list that one step of an upgrade takes. Fixed by the cluster version.
const LIST_STEP_BYTES: usize = 32 << 10;

/// The prefix of an index's entries. It depends on the index's definition.
pub(crate) type Prefix = [u8; 5];

/// Some of the indexes of a schema.
pub struct Indexes<'a> {
    schema: &'a Schema,
    all: Vec<(&'a hostd_schema::Table, &'a Index)>,
    /// The layouts of another version, which has made the entries of the stored rows.
    stored_layouts: Option<&'a Layouts>,
}

impl<'a> Indexes<'a> {
    /// All indexes of a schema.
    pub fn of(schema: &'a Schema) -> Self {
        let of_table =
            |table: &'a hostd_schema::Table| table.indexes.iter().map(move |index| (table, index));
        let all = schema.tables.iter().flat_map(of_table).collect();
        Self {
            schema,
            all,
            stored_layouts: None,
        }
    }

    /// The same indexes, for writes to stored rows that only another version can read.
    pub(crate) fn reading_stored_rows_with(mut self, layouts: &'a Layouts) -> Self {
        self.stored_layouts = Some(layouts);
        self
    }

    /// Those that have other prefixes.
    pub fn without(mut self, others: &[Prefix]) -> Self {
        self.all
            .retain(|(table, index)| !others.contains(&table.index_prefix(index)));
        self
    }

    /// Those of some tables.
    pub(crate) fn of_tables(mut self, is_wanted: impl Fn(&hostd_schema::Table) -> bool) -> Self {
        self.all.retain(|(table, _)| is_wanted(table));
        self
    }

    /// What the keys of each index begin with.
    pub fn prefixes(&self) -> Vec<Prefix> {
        let all = self.all.iter();
        all.map(|(table, index)| table.index_prefix(index))
            .collect()
    }

    /// The prefixes of their tables, sorted.
    pub fn tables(&self) -> Vec<Vec<u8>> {
        let mut tables: Vec<_> = self.all.iter().map(|(table, _)| table.prefix()).collect();
        tables.sort_unstable();
        tables.dedup();
        tables
    }

    /// The changes of entries that go with writes to a key space. The inner error says why there can be none: a row cannot
    /// be read, or a unique index would have two.
    pub fn entries(
        &self,
        layers: &Layers,
        layouts: &Layouts,
        bounds: Bounds,
        writes: &Writes,
    ) -> Result<Result<Writes, String>, Fault> {
        let entries = self.entries_and_duplicates(layers, layouts, bounds, writes)?;
        Ok(entries.and_then(Entries::without_duplicates))
    }

    /// As [`Self::entries`], but a duplicate is no error.
    pub(crate) fn entries_and_duplicates(
        &self,
        layers: &Layers,
        layouts: &Layouts,
        bounds: Bounds,
        writes: &Writes,
    ) -> Result<Result<Entries, String>, Fault> {
        self.changes(layers, layouts, bounds, writes, |key| {
            Ok(layers.get(key)?.map(|row| row.value))
        })
    }

    /// The entries of stored rows that a scan has just read. The result is that of [`Self::entries`], with fewer look-ups.
    pub(crate) fn entries_of_stored(
        &self,
        layers: &Layers,
        layouts: &Layouts,
        bounds: Bounds,
        rows: &Writes,
    ) -> Result<Result<Entries, String>, Fault> {
        // A row's old entry is its new one. Removing it first only decides in which order an error names two duplicates,
        // and keeps a row that was written meanwhile from counting twice.
        let removes = (self.all.iter()).any(|(_, index)| index.unique || index.totals.is_some());
        self.changes(layers, layouts, bounds, rows, |key| {
            Ok(removes.then(|| rows.get(key)?.clone()).flatten())
        })
    }

    fn changes(
        &self,
        layers: &Layers,
        layouts: &Layouts,
        Bounds {
            space,
            key_bytes_max,
        }: Bounds,
        writes: &Writes,
        old_value: impl Fn(&Key) -> Result<Option<Value>, Fault>,
    ) -> Result<Result<Entries, String>, Fault> {
        let (mut entries, mut duplicates) = (Writes::new(), Vec::new());
        if self.all.is_empty() {
            return Ok(Ok(Entries::default()));
        }
        let space = space_prefix(space);
        // Added last, because one command can exchange the unique values of two rows.
        let mut added = Vec::new();
        let (mut deltas, mut fields) = (Deltas::default(), Fields::default());
        for (key, write) in writes {
            let own = key.strip_prefix(&space);
            let Some((table, primary)) = own.and_then(|own| self.schema.table_of(own)) else {
                continue;
            };
            let before = old_value(key)?;
            let layout = layouts.named(&table.name).expect("they are of one schema");
            for (index, order) in table.indexes.iter().zip(&layout.orders[1..]) {
                if !self.all.iter().any(|(_, own)| std::ptr::eq(*own, index)) {
                    continue;
                }
                let keys = |row: &[u8]| layout.index_keys(order, primary, row);
                let in_space = |entry: &[u8]| Key::from(&[&space, entry].concat()[..]);
                // An entry may be missing or another row's while the index is filled.
                let mut counted = None;
                let stored = self.stored_layouts.and_then(|it| it.of_key(&order.prefix));
                let stored = stored.unwrap_or((layout, order));
                let old_keys = |row| stored.0.index_keys(stored.1, primary, row);
                for old in before.as_deref().into_iter().flat_map(old_keys).flatten() {
                    let old = in_space(&old);
                    if layers.get(&old)?.is_some_and(|row| *row.value == *primary) {
                        entries.insert(old, None);
                        counted = before.as_deref();
                    }
                }
                let rows = [
                    (counted, stored, -1),
                    (write.as_deref(), (layout, order), 1),
                ];
                for (row, (layout, order), times) in rows {
                    if let Some(row) = row.filter(|row| {
                        order.depth.is_some() && layout.split(row, &mut fields).is_ok()
                    }) {
                        deltas.add(layout, order, &space, (row, &fields), times);
                    }
                }
                let problem = match write.as_deref().map(keys) {
                    None => continue,
                    Some(Ok(new)) if new.iter().all(|key| key.len() as u64 <= key_bytes_max) => {
                        added.extend(
                            new.iter()
                                .map(|key| (in_space(key), table, index, order, primary)),
                        );
                        continue;
                    }
                    Some(Ok(_)) => {
                        format!("its fields are longer than a key may be ({key_bytes_max} bytes)")
                    }
                    Some(Err(invalid)) => invalid.to_string(),
                };
                let (row, index) = (row_name(self.schema, table, primary), &index.name);
                return Ok(Err(format!(
                    "the row {row} does not fit the index {index}: {problem}"
                )));
            }
        }
        for (key, table, index, order, primary) in added {
            // Nearly all entries are new. Asking for a revision does not fill the cache with that.
            if (entries.contains_key(&key) || layers.revision(&key)?.is_some())
                && let Some(other) = layers
                    .get_with(&entries, &key)?
                    .filter(|other| **other != *primary)
            {
                duplicates.push(format!(
                    "the unique index {} has duplicates: the rows {} and {} have the same {}",
                    index.name,
                    row_name(self.schema, table, &other),
                    row_name(self.schema, table, primary),
                    order
                        .refined
                        .clone()
                        .unwrap_or_else(|| index.fields.join(" and ")),
                ));
                continue;
            }
            entries.insert(key, Some(primary.into()));
        }
        for (key, delta) in deltas.into_changes() {
            let stored = layers.get(&key)?.map(|row| row.value);
            entries.insert(key, totals::changed(stored.as_deref(), &delta));
        }
        Ok(Ok(Entries {
            writes: entries,
            duplicates,
        }))
    }
}

/// The changes of index entries that go with some rows.
#[derive(Default)]
pub(crate) struct Entries {
    pub(crate) writes: Writes,
    /// A sentence for each row that has no entry in a unique index, because another row has it.
    pub(crate) duplicates: Vec<String>,
}

impl Entries {
    /// The writes, or the error for the first duplicate.
    pub(crate) fn without_duplicates(self) -> Result<Writes, String> {
        match self.duplicates.first() {
            Some(first) => Err(format!("{first}; change one of them, and upgrade again")),
            None => Ok(self.writes),
        }
    }
}

/// How many of these rows one step takes: fewer than all if each can have hundreds of entries.
pub(crate) fn rows_of_step(layouts: &Layouts, rows: &[(Key, Value)]) -> usize {
    let mut bytes = 0;
    let last = rows.iter().position(|(key, row)| {
        let orders = layouts
            .of_key(key)
            .map_or(&[][..], |(table, _)| &table.orders);
        if orders.iter().any(hostd_schema::Order::has_list) {
            bytes += row.len();
        }
        bytes >= LIST_STEP_BYTES
    });
    last.map_or(rows.len(), |last| last + 1)
}

/// A row as watchers and `hostctl data` name it.
pub(crate) fn row_name(schema: &Schema, table: &hostd_schema::Table, primary: &[u8]) -> String {
    let key = schema.key_text(table, primary, Dates::default());
    let key = key.unwrap_or_else(|| primary.escape_ascii().to_string());
    format!("{}/{key}", table.name)
}

/// The row of a sweep has the last key that it has deleted, so that the next step need not pass the deleted rows again.
pub fn sweep_key(space: u32, prefix: &[u8]) -> Key {
    Table::Sweep.key(&[&space.to_be_bytes(), prefix])
}

/// Begins to delete the entries of indexes, or what a table has left behind, in the key spaces that have any.
pub(crate) fn sweep(
    layers: &Layers,
    spaces: impl Iterator<Item = u32>,
    prefixes: &[impl AsRef<[u8]>],
    writes: &mut Writes,
) -> Result<(), Fault> {
    for space in spaces {
        for prefix in prefixes.iter().map(AsRef::as_ref) {
            let first = [&space_prefix(space)[..], prefix].concat();
            if layers.has_rows(&first, &prefix_end(&first))? {
                writes.insert(sweep_key(space, prefix), Some(first.into()));
            }
        }
    }
    Ok(())
}

/// Whether any of these indexes still has entries that are to be deleted.
pub(crate) fn is_swept(
    layers: &Layers,
    spaces: impl Iterator<Item = u32>,
    prefixes: &[Prefix],
) -> Result<bool, Fault> {
    for space in spaces {
        for prefix in prefixes {
            if layers.revision(&sweep_key(space, prefix))?.is_some() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Whether a plugin's row is an entry of an index: of one of `maintained`, or of one that is being swept.
pub(crate) fn is_entry(
    layers: &Layers,
    space: u32,
    maintained: &[Prefix],
    key: &[u8],
) -> Result<bool, Fault> {
    let Some(prefix @ [INDEX_TAG, ..]) = key.first_chunk::<5>() else {
        return Ok(false);
    };
    Ok(maintained.contains(prefix) || is_swept(layers, [space].into_iter(), &[*prefix])?)
}

/// Whether any dropped index or table still has rows to be deleted.
pub fn has_sweeps(layers: &Layers) -> Result<bool, Fault> {
    let (start, end) = Table::Sweep.bounds();
    layers.has_rows(&start, &end)
}

/// The next step of the first sweep.
pub(crate) fn sweep_some(layers: &Layers) -> Result<Writes, Fault> {
    let mut writes = Writes::new();
    let Some((key, passed)) = layers.table(Table::Sweep)?.next().transpose()? else {
        return Ok(writes);
    };
    let end = prefix_end(&Table::Data.key(&[&key[1..]]));
    let span = Span {
        keys_only: true,
        ..Span::new(&passed.value, &end)
    };
    for item in layers.rows(span)?.take(SWEEP_ROWS) {
        writes.insert(item?.0, None);
    }
    let last = writes
        .last_key_value()
        .filter(|_| writes.len() == SWEEP_ROWS);
    let last = last.map(|(last, _)| Value::from(&last[..]));
    writes.insert(key, last);
    Ok(writes)
}

/// A plugin that was removed has no schema that says which indexes are complete, so this row lists them.
fn kept_key(plugin: u32) -> Key {
    Table::KeptIndexes.key(&[&plugin.to_be_bytes()])
}

/// The complete indexes of a plugin that does not run.
pub(crate) fn kept(layers: &Layers, plugin: u32) -> Result<Vec<Prefix>, Fault> {
    let row = layers.get(&kept_key(plugin))?;
    row.map_or(Ok(Vec::new()), |row| decode(&row.value))
}

/// Sets what [`kept`] returns.
pub(crate) fn keep(
    layers: &Layers,
    plugin: u32,
    prefixes: &[Prefix],
    writes: &mut Writes,
) -> Result<(), Fault> {
    if kept(layers, plugin)? != prefixes {
        let row = (!prefixes.is_empty()).then(|| encode(&prefixes).into());
        writes.insert(kept_key(plugin), row);
    }
    Ok(())
}
