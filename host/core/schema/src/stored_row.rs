//! A stored row for people, and how two differ, without secrets. It must not know where rows come from.

use hostd_protocol::past::FieldChange;
use serde_json::{Value, json};

use crate::{Dates, Field, Schema, Table};

/// A row with the schema of its time.
#[derive(Clone, Copy, Debug)]
pub struct StoredRow<'a> {
    /// The schema.
    pub schema: &'a Schema,
    /// Its table in that schema.
    pub table: &'a Table,
    /// Its bytes.
    pub value: &'a [u8],
}

/// The only field of a row that does not fit its schema. Its bytes may hold secrets.
const UNREADABLE: &str = "(unreadable)";

impl<'a> StoredRow<'a> {
    /// Without secret fields.
    pub fn json(self, dates: Dates) -> Value {
        let json = self.schema.value_json(&self.table.row, self.value, dates);
        json.unwrap_or_else(|error| json!({UNREADABLE: error.to_string()}))
    }

    /// With its secret fields, if it has any.
    fn revealed(self, dates: Dates) -> Option<Value> {
        let has_secret = self.schema.has_secret(&self.table.row);
        let schema = has_secret.then(|| self.schema.revealing())?;
        let row = &schema.table(&self.table.name)?.row;
        schema.value_json(row, self.value, dates).ok()
    }

    fn fields(self) -> &'a [Field] {
        self.schema.row_fields(self.table)
    }
}

/// The fields that differ between an old and a new row, in their declared order.
pub fn changed_fields(rows: [Option<StoredRow<'_>>; 2], dates: Dates) -> Vec<FieldChange> {
    let shown = rows.map(|row| row.map_or(Value::Null, |row| row.json(dates)));
    let revealed = rows.map(|row| row?.revealed(dates));
    let whole = [0, 1].map(|side| revealed[side].as_ref().unwrap_or(&shown[side]));
    let declared = || rows.into_iter().rev().flatten().flat_map(StoredRow::fields);
    let mut changes: Vec<FieldChange> = Vec::new();
    for name in declared().map(|it| it.name.as_str()).chain([UNREADABLE]) {
        if whole[0][name] == whole[1][name] || changes.iter().any(|it| it.name == name) {
            continue;
        }
        let is_secret =
            shown[0][name] == shown[1][name] || declared().any(|it| it.secret && it.name == name);
        let value = |row: &Value| row.get(name).filter(|_| !is_secret).map(Value::to_string);
        changes.push(FieldChange {
            name: name.into(),
            old: value(&shown[0]),
            new: value(&shown[1]),
            is_secret,
        });
    }
    changes
}
