//! Compares what two versions of a plugin wrote in one call. Rows of declared tables are compared after each version's own
//! schema has decoded them. Index entries follow from the rows, and are left out.

use std::collections::{BTreeMap, BTreeSet};

use hostd_machine::{Change, Subject};
use hostd_protocol::text::excerpts;
use hostd_protocol::{WriteDifference, Written};
use hostd_schema::{Dates, Schema, Table};
use serde_bytes::ByteBuf;
use serde_json::Value;

use super::secrets::{HIDDEN, stores_secret};

/// The most changes that are reported for one call.
pub(super) const WRITES_MAX: usize = 20;
/// Bytes that are reported of a value that is too long.
const EXCERPT_BYTES: usize = 256;
/// The JSON of a row is reported whole up to this size.
const ROW_BYTES: usize = 2 << 10;

/// The changes of a call, and the schema of the version that made them.
#[derive(Clone, Copy, Default)]
pub(super) struct Writes<'a> {
    pub(super) changes: &'a [Change],
    pub(super) schema: Option<&'a Schema>,
}

/// One change.
struct Write<'a> {
    value: Option<&'a [u8]>,
    /// For a row of a table.
    row: Option<(&'a Schema, &'a Table)>,
    /// Whether it is no row, and may contain a secret field.
    is_secret: bool,
}

/// The first keys and timers that the versions wrote differently.
pub(super) fn differences(
    present: Writes<'_>,
    candidate: Writes<'_>,
    dates: Dates,
) -> Vec<WriteDifference> {
    let (present, candidate) = (present.by_key(dates), candidate.by_key(dates));
    let keys: BTreeSet<_> = present.keys().chain(candidate.keys()).collect();
    let differing = keys.into_iter().filter_map(|key| {
        let writes = [present.get(key), candidate.get(key)];
        if matches!(writes, [Some(one), Some(other)] if one.is_like(other, dates)) {
            return None;
        }
        let [present, candidate] = written(writes, dates);
        Some(WriteDifference {
            key: ByteBuf::from(key.1.clone()),
            timer: key.0 == Subject::Timer,
            present,
            candidate,
        })
    });
    differing.take(WRITES_MAX).collect()
}

impl<'a> Writes<'a> {
    /// The changes by their keys as people see them.
    fn by_key(self, dates: Dates) -> BTreeMap<(Subject, Vec<u8>), Write<'a>> {
        let changes = self.changes.iter().filter_map(|change| {
            let schema = self.schema.filter(|_| change.subject == Subject::Key);
            let (database, key) = split_database(&change.key);
            if schema.is_some_and(|schema| is_index_entry(schema, key)) {
                return None;
            }
            let row = schema.and_then(|schema| Some((schema, schema.table_of(key)?)));
            let name = row.and_then(|(schema, (table, key))| {
                let name = format!("{}/{}", table.name, schema.key_text(table, key, dates)?);
                Some([database, name.as_bytes()].concat())
            });
            let write = Write {
                value: change.value.as_deref(),
                row: row.map(|(schema, (table, _))| (schema, table)),
                is_secret: row.is_none() && schema.is_some_and(|schema| stores_secret(schema, key)),
            };
            Some((
                (change.subject, name.unwrap_or_else(|| change.key.clone())),
                write,
            ))
        });
        changes.collect()
    }
}

/// Separates the `@3 ` with which [`Change::key`] names a database.
pub(super) fn split_database(key: &[u8]) -> (&[u8], &[u8]) {
    let space = key.iter().position(|byte| *byte == b' ');
    let length = space.filter(|_| key.starts_with(b"@"));
    key.split_at(length.map_or(0, |space| space + 1))
}

pub(super) fn is_index_entry(schema: &Schema, key: &[u8]) -> bool {
    schema.tables.iter().any(|table| {
        let mut indexes = table.indexes.iter();
        indexes.any(|index| key.starts_with(&table.index_prefix(index)))
    })
}

impl Write<'_> {
    fn is_like(&self, other: &Self, dates: Dates) -> bool {
        self.value == other.value
            || self
                .compared(dates)
                .is_some_and(|row| Some(row) == other.compared(dates))
    }

    /// A row with its secret fields. A field that is none is like one that the version does not have.
    fn compared(&self, dates: Dates) -> Option<Value> {
        let (schema, table) = self.row?;
        let schema = schema.revealing();
        let row = &schema.table(&table.name)?.row;
        let mut json = schema.value_json(row, self.value?, dates).ok()?;
        remove_nulls(&mut json);
        Some(json)
    }

    /// The value for people. The bytes of a row are never shown, because they contain its secret fields.
    fn shown(&self, dates: Dates, with_nulls: bool) -> Option<Vec<u8>> {
        let value = self.value?;
        let Some((schema, table)) = self.row else {
            return Some(value.to_vec());
        };
        let text = match schema.value_json(&table.row, value, dates) {
            Ok(mut json) => {
                if !with_nulls {
                    remove_nulls(&mut json);
                }
                json.to_string()
            }
            Err(error) => format!("(does not fit the schema: {error})"),
        };
        Some(text.into_bytes())
    }
}

fn remove_nulls(json: &mut Value) {
    match json {
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        _ => {}
    }
}

fn written(writes: [Option<&Write<'_>>; 2], dates: Dates) -> [Written; 2] {
    let is_secret = writes.iter().flatten().any(|write| write.is_secret);
    let hide = |value| {
        if is_secret {
            HIDDEN.as_bytes().to_vec()
        } else {
            value
        }
    };
    let shown = |with_nulls| writes.map(|write| write?.shown(dates, with_nulls).map(hide));
    let is_row = writes.iter().flatten().all(|write| write.row.is_some());
    let mut values = shown(true);
    let is_whole = is_row
        && values
            .iter()
            .flatten()
            .all(|value| value.len() <= ROW_BYTES);
    if is_row && !is_whole {
        // Otherwise a new optional field would be taken for the first difference.
        values = shown(false);
    }
    let whole = [0, 1].map(|side| values[side].as_deref().unwrap_or_default());
    let parts = if is_whole {
        whole.map(<[u8]>::to_vec)
    } else {
        around_difference(whole)
    };
    [0, 1].map(|side| match (writes[side], &values[side]) {
        (None, _) => Written::Nothing,
        (_, None) => Written::Removed,
        (_, Some(value)) => Written::Value {
            start: ByteBuf::from(parts[side].clone()),
            bytes: value.len() as u64,
        },
    })
}

/// The parts of two values around their first difference. Three dots stand for a beginning that is left out.
pub(super) fn around_difference(values: [&[u8]; 2]) -> [Vec<u8>; 2] {
    let ranges = excerpts(values, EXCERPT_BYTES);
    let dots: &[u8] = if ranges[0].start == 0 { b"" } else { b"..." };
    [0, 1].map(|side| [dots, &values[side][ranges[side].clone()]].concat())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn put(key: &[u8], value: &[u8]) -> Change {
        Change {
            subject: Subject::Key,
            key: key.to_vec(),
            value: Some(value.into()),
        }
    }

    fn text(written: &Written) -> &str {
        let Written::Value { start, .. } = written else {
            panic!("{written:?}");
        };
        str::from_utf8(start).unwrap()
    }

    #[test]
    fn long_values_are_shown_where_they_differ() {
        let value = |middle| format!("{0}{middle}{0}", "x".repeat(1_000));
        let changes = ["old", "new"].map(|middle| [put(b"k", value(middle).as_bytes())]);
        let [one, other] = [0, 1].map(|side| Writes {
            changes: &changes[side],
            schema: None,
        });
        let found = differences(one, other, Dates::default());
        let [present, candidate] = [&found[0].present, &found[0].candidate].map(text);
        assert!(present.starts_with("...x") && present.contains("xoldx"));
        assert!(candidate.contains("xnewx") && candidate.len() < 300);
    }

    #[test]
    fn the_state_of_a_job_with_a_secret_field_is_compared_but_not_shown() {
        let state = json!({"record": [{"name": "pin", "type": "text", "secret": true}]});
        let schema = json!({"jobs": [{"name": "charge", "state": state}]});
        let schema: Schema = serde_json::from_value(schema).unwrap();
        let changes = [b"1111", b"2222"].map(|pin| [put(&schema.jobs[0].prefix(), pin)]);
        let [one, other] = [0, 1].map(|side| Writes {
            changes: &changes[side],
            schema: Some(&schema),
        });
        let found = differences(one, other, Dates::default());
        assert_eq!(
            [&found[0].present, &found[0].candidate].map(text),
            [HIDDEN; 2]
        );
    }

    /// How a row differs from `{"id": 1, "total": 5, "card": "4242"}`, if the version that writes it has the fields in
    /// another order, an optional field and an index more.
    fn row_differences(row: &Value) -> Vec<WriteDifference> {
        let id = json!({"name": "id", "type": "u32"});
        let total = json!({"name": "total", "type": "u32"});
        let card = json!({"name": "card", "type": "text", "secret": true});
        let note = json!({"name": "note", "type": {"option": "text"}});
        let version = |fields: Value, indexes: Value, row: &Value| {
            let table = json!({"name": "orders", "key": ["id"], "row": {"record": fields}, "indexes": indexes});
            let schema: Schema = serde_json::from_value(json!({"tables": [table]})).unwrap();
            let table = &schema.tables[0];
            let value = schema
                .encode_json(&table.row, row, Dates::default())
                .unwrap();
            let key = [0x15, 1];
            let mut changes = vec![put(&[&table.prefix()[..], &key].concat(), &value)];
            let layouts = hostd_schema::Layouts::new(&schema.clone().into());
            let layout = layouts.named("orders").unwrap();
            for index in &layout.orders[1..] {
                changes.push(put(
                    &layout.index_keys(index, &key, &value).unwrap()[0],
                    &key,
                ));
            }
            (schema, changes)
        };
        let first = json!({"id": 1, "total": 5, "card": "4242"});
        let indexes = json!([{"name": "by_card", "fields": ["card"]}]);
        let versions = [
            version(json!([id, total, card]), json!([]), &first),
            version(json!([id, note, card, total]), indexes, row),
        ];
        let [one, other] = versions.each_ref().map(|(schema, changes)| Writes {
            changes,
            schema: Some(schema),
        });
        differences(one, other, Dates::default())
    }

    #[test]
    fn rows_are_compared_after_decoding_and_shown_without_secrets() {
        assert_eq!(
            row_differences(&json!({"id": 1, "total": 5, "card": "4242"})),
            []
        );

        let found = row_differences(&json!({"id": 1, "total": 6, "card": "4242"}));
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].key.as_slice(), b"orders/1");
        let shown: Value = serde_json::from_str(text(&found[0].candidate)).unwrap();
        assert_eq!(shown, json!({"id": 1, "note": null, "total": 6}));

        let found = row_differences(&json!({"id": 1, "total": 5, "card": "1111"}));
        assert_eq!(found.len(), 1);
        assert!(!text(&found[0].present).contains("4242"));
        assert!(!text(&found[0].candidate).contains("1111"));
    }
}
