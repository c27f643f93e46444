//! What commands wrote, as rows with their changed fields. Index entries follow from the rows, and are left out.

use std::{collections::BTreeMap, sync::Arc};

use hostd_machine::{CallRecord, Catalogue, Subject, View};
use hostd_protocol::{
    database, hex,
    json::of_bytes,
    past::{ChangeKind, FieldChange, RowChange},
    show_bytes,
};
use hostd_schema::{Dates, Schema, StoredRow, changed_fields};

use super::inquiry::{Inquiry, Step};
use super::source::Result;
use crate::log::words::SHOWN_BYTES;
use crate::log::{inner, of_command};

/// A write that took effect.
pub(crate) struct Write<'a> {
    plugin: &'a str,
    /// Such as `@3 `; empty for database 0.
    database: &'a [u8],
    pub(crate) key: &'a [u8],
    pub(crate) value: Option<&'a [u8]>,
    /// The position of the nested call that made it.
    pub(crate) nested: Option<usize>,
}

impl Write<'_> {
    /// The plugin with its database.
    pub(crate) fn owner(&self) -> String {
        let database = String::from_utf8_lossy(self.database);
        format!("{}{}", self.plugin, database.trim_end())
    }
}

/// The writes of a call and of its nested calls. Of those with the same key, the last counts.
pub(crate) fn writes(record: &CallRecord) -> impl Iterator<Item = Write<'_>> {
    let own = (
        record.plugin.as_deref().unwrap_or_default(),
        &record.writes,
        None,
    );
    let nested = record
        .nested
        .iter()
        .enumerate()
        .filter(|it| it.1.took_effect);
    let nested = nested.map(|(position, call)| (inner::callee(call), &call.writes, Some(position)));
    nested.chain([own]).flat_map(|(plugin, changes, nested)| {
        let keys = changes.iter().filter(|it| it.subject == Subject::Key);
        keys.map(move |change| {
            let (database, key) = match split_database(&change.key) {
                split @ ([_, digits @ .., _], _) if digits.iter().all(u8::is_ascii_digit) => split,
                _ => (&[][..], &change.key[..]),
            };
            Write {
                plugin,
                database,
                key,
                value: change.value.as_deref(),
                nested,
            }
        })
    })
}

pub(crate) fn kind_of<T>(versions: &[Option<T>; 2]) -> ChangeKind {
    match versions {
        [None, _] => ChangeKind::Inserted,
        [_, None] => ChangeKind::Deleted,
        _ => ChangeKind::Updated,
    }
}

pub(crate) fn change_bytes(change: &RowChange) -> usize {
    let fields = change.fields.iter();
    let texts = fields.flat_map(|it| it.old.iter().chain(&it.new).chain([&it.name]));
    let texts = texts
        .chain(&change.key)
        .chain([&change.plugin, &change.table]);
    texts.map(|text| text.len() + 8).sum()
}

impl Inquiry<'_> {
    /// The rows that each of the `wanted` commands of an entry has changed. `view` has the state before the entry.
    pub(crate) fn changed_rows(
        &mut self,
        view: Arc<View>,
        step: &Step,
        wanted: &[u32],
    ) -> Result<BTreeMap<u32, Vec<RowChange>>> {
        let mut changed = BTreeMap::<u32, Vec<RowChange>>::new();
        let (dates, mut secrets) = (self.dates(), BTreeMap::new());
        self.each_write(view, step, wanted, |offset, plugins, owner, key, values| {
            let has_secret = *secrets.entry(offset).or_insert_with(|| {
                of_command(&step.records, offset)
                    .iter()
                    .any(|it| inner::has_secret(plugins, it))
            });
            let change = change(plugins, owner, key, values, has_secret, dates);
            changed.entry(offset).or_default().extend(change);
        })?;
        Ok(changed)
    }

    /// Visits the keys that the `wanted` commands have written, each with the command's offset, its plugins, the key's
    /// owner, and the values before and after.
    pub(crate) fn each_write(
        &mut self,
        mut view: Arc<View>,
        step: &Step,
        wanted: &[u32],
        mut visit: impl FnMut(u32, &Catalogue, String, &[u8], [Option<&[u8]>; 2]),
    ) -> Result<()> {
        // What the commands since `view` have written.
        let mut earlier = BTreeMap::new();
        for offset in 0..wanted.last().map_or(0, |last| last + 1) {
            let is_wanted = wanted.binary_search(&offset).is_ok();
            let plugins = self.hiding(view.shared_catalogue());
            let records = of_command(&step.records, offset);
            let own = records.iter().flat_map(writes);
            let own: BTreeMap<_, _> = own.map(|it| ((it.owner(), it.key), it.value)).collect();
            for ((owner, key), new) in own {
                let Some(stored_key) = plugins.stored_key(&owner, key) else {
                    continue;
                };
                if is_wanted {
                    let stored = view.stored(&stored_key)?.map(|(_, value)| value);
                    let old = earlier
                        .get(&stored_key)
                        .copied()
                        .unwrap_or(stored.as_deref());
                    visit(offset, &plugins, owner, key, [old, new]);
                }
                earlier.insert(stored_key, new);
            }
            if let Some(after) = step.switch(offset) {
                for plugin in plugins.replaced_in(after.catalogue()).filter(|_| is_wanted) {
                    self.note(&format!(
                        "{}-{offset} migrated, exchanged or removed tables or a whole database of {plugin}; those rows are not listed",
                        step.entry.log_id.index()
                    ));
                }
                view = Arc::clone(after);
                earlier.clear();
            }
        }
        Ok(())
    }
}

/// `None` for index entries and last ids, and if the key had no value before and has none afterwards.
fn change(
    plugins: &Catalogue,
    plugin: String,
    key: &[u8],
    values: [Option<&[u8]>; 2],
    call_has_secret: bool,
    dates: Dates,
) -> Option<RowChange> {
    let schema: &Schema = plugins.schema(&plugin).filter(|_| values != [None, None])?;
    let (table, key, fields) = if let Some((table, key)) = schema.table_of(key) {
        let rows = values.map(|value| {
            value.map(|value| StoredRow {
                schema,
                table,
                value,
            })
        });
        let words = schema.key_words(table, key, dates);
        let words = words.unwrap_or_else(|| vec![hex(key)]);
        (table.name.clone(), words, changed_fields(rows, dates))
    } else if is_index_entry(schema, key) || schema.is_sequence(key) {
        return None;
    } else {
        let name = database::split(&plugin).0;
        let (key, field) = plain_change(plugins, name, key, values, call_has_secret);
        (String::new(), vec![key], vec![field])
    };
    Some(RowChange {
        plugin,
        table,
        key,
        kind: kind_of(&values),
        fields,
    })
}

/// A key outside of tables, and its value. Nothing says which of their bytes are secret, so any secret hides them all.
fn plain_change(
    plugins: &Catalogue,
    plugin: &str,
    key: &[u8],
    values: [Option<&[u8]>; 2],
    call_has_secret: bool,
) -> (String, FieldChange) {
    let is_secret = call_has_secret || plugins.has_secrets(plugin);
    let [old, new] = values.map(|value| {
        let value = value.filter(|_| !is_secret)?;
        let watched = plugins.as_watched(plugin, key, value);
        let value = watched.as_ref().map_or(value, |it| &it[1][..]);
        let json = match value.len() {
            ..=SHOWN_BYTES => of_bytes(value),
            length => format!("({length} bytes)").into(),
        };
        Some(json.to_string())
    });
    let key = match plugins.as_watched(plugin, key, &[]) {
        Some([key, _]) if !call_has_secret => {
            String::from_utf8(key).unwrap_or_else(|error| show_bytes(error.as_bytes()))
        }
        _ if is_secret => "(secret)".into(),
        _ => show_bytes(key),
    };
    let name = "value".into();
    (
        key,
        FieldChange {
            name,
            old,
            new,
            is_secret,
        },
    )
}

pub(crate) fn is_index_entry(schema: &Schema, key: &[u8]) -> bool {
    schema.tables.iter().any(|table| {
        let mut indexes = table.indexes.iter();
        indexes.any(|index| key.starts_with(&table.index_prefix(index)))
    })
}

/// Separates the `@3 ` with which [`hostd_machine::Change::key`] names a database.
pub(crate) fn split_database(key: &[u8]) -> (&[u8], &[u8]) {
    let space = key.iter().position(|byte| *byte == b' ');
    let length = space.filter(|_| key.starts_with(b"@"));
    key.split_at(length.map_or(0, |space| space + 1))
}
