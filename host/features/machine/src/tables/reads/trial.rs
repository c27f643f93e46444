//! Prepares an admin's writes of rows: encodes an [`Edit`], and tries writes without any effect.

use std::collections::BTreeSet;

use hostd_protocol::rows::write::{
    Action, Changes, Checked, Edit, FieldChange, Input, Keep, Mark, Part, Preview, Purpose, Write,
};
use hostd_protocol::text::shortened;
use hostd_protocol::{Rejection, RejectionCode, database};
use hostd_schema::{Column, Fields, Invalid, Schema, StoredRow, Type, changed_fields};
use serde_json::Value;

use super::TablesReader;
use super::edits::{Edited, Marks, NamedTable};
use crate::Fault;

/// The most refused rows that a check lists.
const REFUSED_MAX: usize = 1000;

impl TablesReader<'_> {
    /// What a write would do to this state. Quotas are not checked.
    pub fn check_write(&self, write: &Write) -> Result<Result<Checked, Rejection>, Fault> {
        Ok(match NamedTable::all(&self.view.catalogue, write) {
            Ok(places) => Ok(Edited::new(
                &mut self.view.layers.snapshot(),
                write,
                &places,
                REFUSED_MAX,
            )?
            .checked),
            Err(rejection) => Err(rejection),
        })
    }

    /// How far an import into a plugin is.
    pub fn import_mark(&self, plugin: &str, id: [u8; 16]) -> Result<Option<Mark>, Fault> {
        let mut marks = Marks::load(&self.view.layers)?;
        Ok(self
            .view
            .catalogue
            .get(database::split(plugin).0)
            .and_then(|it| marks.take(it.id, id)))
    }

    /// The write for an edit. It depends on no stored row, so a retry makes the same one.
    pub fn write_of(&self, edit: &Edit) -> Result<Write, Rejection> {
        Ok(self.encode_edit(edit)?.2)
    }

    /// What an edit would change.
    pub fn preview(&self, edit: &Edit) -> Result<Result<Preview, Rejection>, Fault> {
        let (place, primary_key, write) = match self.encode_edit(edit) {
            Ok(encoded) => encoded,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let key = [&place.space, place.layout.prefix(), &primary_key].concat();
        let before = self.view.layers.get(&key)?;
        let mut edited = Edited::new(&mut self.view.layers.snapshot(), &write, &[place], 1)?;
        if let Some((_, mut refusal)) = edited.checked.refused.pop() {
            if before.is_none() && refusal.code == RejectionCode::InvalidArgument {
                refusal.message += "; no row has this key yet";
            }
            return Ok(Err(refusal));
        }
        let after = self.view.layers.get_with(&edited.writes, &key)?;
        let (schema, table, dates) = (
            place.installed.plugin.schema(),
            place.layout.table(),
            self.view.schema_dates(),
        );
        let rows = [before.as_ref().map(|it| &*it.value), after.as_deref()];
        let rows = rows.map(|row| {
            row.map(|value| StoredRow {
                schema,
                table,
                value,
            })
        });
        let [old, new] = rows.map(|row| row.map(|row| row.json(dates).to_string()));
        let (mut fields, counts) = (changed_fields(rows, dates), edited.checked.counts);
        let cascades = [
            ("deleted", counts.deleted.saturating_sub(1)),
            ("changed", counts.updated),
        ];
        for (what, count) in cascades
            .into_iter()
            .filter(|it| edit.action == Action::Delete && it.1 > 0)
        {
            fields.push(FieldChange {
                name: format!("(referring rows that are {what})"),
                old: Some(count.to_string()),
                new: None,
                is_secret: false,
            });
        }
        Ok(Ok(Preview {
            key: schema
                .key_words(table, &primary_key, dates)
                .unwrap_or_default(),
            before: before.as_ref().map(|it| it.revision).zip(old),
            after: new,
            fields,
        }))
    }

    /// The table of an edit, the primary key of its row, and its write.
    fn encode_edit(&self, edit: &Edit) -> Result<(NamedTable<'_>, Vec<u8>, Write), Rejection> {
        let place = NamedTable::find(&self.view.catalogue, &edit.plugin, &edit.table)?;
        let (schema, table) = (place.installed.plugin.schema(), place.layout.table());
        let (key, row, keep) = self
            .encode_row(place, edit)
            .map_err(|invalid| invalid.in_edit(&schema.name, &table.name))?;
        let (mut rows, mut purpose) = (Changes::default(), Purpose::Put);
        match edit.action {
            Action::Get => {}
            Action::Put => rows.put(&row, edit.expect),
            Action::Delete => {
                rows.delete(&key, edit.expect);
                purpose = Purpose::Delete;
            }
        }
        let parts = vec![Part {
            plugin: edit.plugin.clone(),
            table: edit.table.clone(),
            row_type: schema.row_type(table),
            keep: Some(keep),
            sequence: None,
            rows,
        }];
        Ok((
            place,
            key,
            Write {
                purpose,
                once: None,
                parts,
            },
        ))
    }

    /// The primary key, a row with the given fields, and what stays.
    fn encode_row(
        &self,
        place: NamedTable<'_>,
        edit: &Edit,
    ) -> Result<(Vec<u8>, Vec<u8>, Keep), Invalid> {
        let (schema, table, dates) = (
            place.installed.plugin.schema(),
            place.layout.table(),
            self.view.schema_dates(),
        );
        let columns = Column::all(schema, table, dates, true);
        let mut inputs = vec![None; columns.len()];
        for (name, input) in &edit.fields {
            let column = columns.iter().find(|it| it.name == *name);
            let column = column.ok_or_else(|| invalid(name, "is not a known field"))?;
            if inputs[column.number].replace(input).is_some() {
                return Err(invalid(name, "is given twice"));
            }
        }
        let (mut row, mut keep, mut fields) = (Vec::new(), Keep::default(), Fields::default());
        let mut is_in_key = columns
            .iter()
            .zip(&inputs)
            .filter(|(it, _)| table.key.contains(&it.name));
        let has_key_fields = is_in_key.all(|(_, input)| input.is_some());
        let named = schema.encode_key_parts(table, &table.key, &edit.key, dates);
        if !has_key_fields && !edit.key.is_empty() {
            if let Some(name) = table.key.get(edit.key.len()) {
                return Err(invalid(name, "is missing in the key"));
            }
            schema.push_key_fields(table, &named.clone()?, &mut row)?;
        }
        for (column, input) in columns.iter().zip(&inputs) {
            match input {
                None => keep.fields.push(column.number as u16),
                Some(input) => push_input(column, input, &mut row)?,
            }
        }
        // This puts the fields in their declared order, each once.
        let row = schema.keeping(table, &keep, [&[], &row])?;
        let mut key = Vec::new();
        place.layout.split(&row, &mut fields)?;
        if edit.action == Action::Put {
            place.layout.refuse_nan(&row)?;
        }
        place.layout.push_primary_key((&row, &fields), &mut key)?;
        let is_named = named.as_ref() == Ok(&key)
            || schema.key_words(table, &key, dates).as_ref() == Some(&edit.key);
        if !edit.key.is_empty() && !is_named {
            return Err(invalid(
                &table.key.join(", "),
                "is the primary key, which cannot change: put a new row, and delete this one",
            ));
        }
        let given = columns
            .iter()
            .zip(inputs)
            .filter_map(|(column, input)| Some((column, input?, fields.get(&row, column.number)?)));
        keep.nested_secrets = lacks_secrets(schema, given)?;
        Ok((key, row, keep))
    }
}

fn invalid(field: &str, problem: &str) -> Invalid {
    Invalid {
        path: shortened(field, 128).into(),
        problem: problem.into(),
    }
}

fn push_input(column: &Column, input: &Input, row: &mut Vec<u8>) -> Result<(), Invalid> {
    match input {
        Input::Json(json) if json == "null" && !column.is_optional && !column.is_json() => {
            Err(invalid(&column.name, "must have a value"))
        }
        Input::Json(json) => {
            let json = hostd_protocol::json::parse(json.as_bytes())
                .map_err(|error| invalid(&column.name, &format!("must be JSON: {error}")))?;
            column.push_json(&json, row)
        }
        Input::Text(text) => column.push_text(text, row).or_else(|error| {
            let is_absent = column.is_optional && column.ty != Type::Text && text == "null";
            is_absent.then_some(()).ok_or(error)
        }),
    }
}

/// Whether the given values leave out a nested secret. Its encoding is that of `null`, so an edit cannot have both.
fn lacks_secrets<'a>(
    schema: &Schema,
    given: impl Iterator<Item = (&'a Column, &'a Input, &'a [u8])>,
) -> Result<bool, Invalid> {
    let (mut lacks, mut erasing) = (false, None);
    for (column, Input::Json(text) | Input::Text(text), value) in given.filter(|it| it.0.has_secret)
    {
        let names = schema.secret_fields(&column.ty);
        let erased = nulls(&serde_json::from_str(text).unwrap_or_default(), &names);
        lacks |= nulls(&column.json(column.cell(Some(value))?), &names) != erased;
        erasing = erasing.or((erased > 0).then_some(column));
    }
    match erasing {
        Some(column) if lacks => Err(invalid(
            &column.name,
            "erases a secret, so all other secrets in the given values must be given too",
        )),
        _ => Ok(erasing.is_none()),
    }
}

/// The number of fields with these names that are `null`, at any depth.
fn nulls(json: &Value, names: &BTreeSet<&str>) -> usize {
    match json {
        Value::Array(items) => items.iter().map(|it| nulls(it, names)).sum(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, it)| {
                usize::from(it.is_null() && names.contains(&**name)) + nulls(it, names)
            })
            .sum(),
        _ => 0,
    }
}
