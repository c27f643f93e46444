//! Replaces the first steps of a project by one that creates their tables.

use std::collections::BTreeMap;

use serde_json::Value;

use super::fields::{as_fields, join};
use super::{check_seed, frozen};
use crate::steps::{Step, TableAction, TableChange};
use crate::{Dates, Field, Schema, Table, Type};

/// The step that replaces all of `steps`. Its file gets the name of the last.
///
/// # Errors
/// The steps do not fit each other, or their seed rows cannot be converted.
pub fn squash(steps: &[Step]) -> Result<Step, String> {
    let (mut schema, mut seeds) = (Schema::default(), BTreeMap::<String, Vec<Value>>::new());
    for (number, step) in steps.iter().enumerate() {
        let before = schema.clone();
        schema.record(step, number)?;
        let refusal = |table: &str, problem: &str| {
            format!(
                "the step {} changes the seed rows of {table} ({problem}). Squash only the steps before it; or delete `seed` \
                 of {table} from the earlier steps, squash, and add the rows again with `hostctl migration new NAME --seed {table}=FILE`",
                step.name
            )
        };
        let earlier = seeds.clone();
        seeds.retain(|name, _| step.tables.iter().all(|it| it.old_name() != name));
        for change in &step.tables {
            let source = change.fill_from.as_deref().unwrap_or(change.old_name());
            let mut rows = earlier.get(source).cloned().unwrap_or_default();
            if change.has_code() && !rows.is_empty() {
                return Err(refusal(source, "its code reads them"));
            }
            let is_kept = matches!(change.action, TableAction::Change | TableAction::Create);
            let Some(table) = schema.table(&change.table).filter(|_| is_kept) else {
                continue;
            };
            if let Some(old) = before.table(source) {
                for row in &mut rows {
                    carry(&schema, change, "", [&old.row, &table.row], row);
                }
            }
            check_seed(&schema, table, &rows).map_err(|problem| refusal(source, &problem))?;
            for row in &change.seed {
                let key = key_of(&schema, table, row);
                if rows.iter().all(|it| key_of(&schema, table, it) != key) {
                    rows.push(row.clone());
                }
            }
            seeds.insert(change.table.clone(), rows);
        }
    }
    let create = |table: &Table| TableChange {
        table: table.name.clone(),
        action: TableAction::Create,
        key: table.key.clone(),
        seed: seeds.remove(&table.name).unwrap_or_default(),
        after: schema.row_fields(table).to_vec(),
        ..TableChange::default()
    };
    let names = steps
        .iter()
        .flat_map(|it| it.replaces.iter().chain([&it.name]));
    let mut replaces: Vec<_> = names.cloned().collect();
    replaces.pop();
    Ok(Step {
        replaces,
        ..frozen::step(&schema, schema.tables.iter().map(create).collect())
    })
}

/// The encoded fields of a row's key, since different JSON can be one value.
pub(super) fn key_of(schema: &Schema, table: &Table, row: &Value) -> Vec<Option<Vec<u8>>> {
    let fields = table
        .key
        .iter()
        .filter_map(|name| schema.field(table, name));
    let encode = |it: &Field| {
        schema
            .encode_json(&it.ty, &row[&it.name], Dates::default())
            .ok()
    };
    fields
        .map(|it| encode(it).or_else(|| it.default_value()))
        .collect()
}

/// Makes typed JSON of an old type into that of the new one, as a step without code does.
fn carry(schema: &Schema, change: &TableChange, path: &str, types: [&Type; 2], json: &mut Value) {
    let inner =
        |path: &str, types: [&Type; 2], json: &mut Value| carry(schema, change, path, types, json);
    let renamed = |name: &str| {
        change
            .rename
            .get(&join(path, name))
            .map_or(name, |it| it)
            .to_owned()
    };
    let members = |old: &[Field], new: &[Field], object: &mut serde_json::Map<String, Value>| {
        let mut given = std::mem::take(object);
        for before in old {
            let name = renamed(&before.name);
            let is_displaced = name == before.name
                && old
                    .iter()
                    .any(|it| it.name != name && renamed(&it.name) == name);
            let after = new.iter().find(|it| it.name == name && !is_displaced);
            let has_other_default = after.is_some_and(|it| it.default != before.default);
            let default = || schema.default_json(before).filter(|_| has_other_default);
            if let Some((after, mut value)) = after.zip(given.remove(&before.name).or_else(default))
            {
                inner(
                    &join(path, &before.name),
                    [&before.ty, &after.ty],
                    &mut value,
                );
                object.insert(name, value);
            }
        }
        // A null that has become required gets its default.
        object.retain(|name, value| {
            !value.is_null()
                || new
                    .iter()
                    .any(|it| it.name == *name && it.default.is_none())
        });
    };
    match (types.map(|it| schema.without_option(it).0), json) {
        ([Type::Record(old), Type::Record(new)], Value::Object(object)) => {
            members(old, new, object);
        }
        ([Type::Enum(old), Type::Enum(new)], Value::Object(object)) => {
            members(&as_fields(old), &as_fields(new), object);
        }
        ([Type::Enum(_), _], Value::String(name)) => *name = renamed(name),
        ([Type::List(old), Type::List(new)], Value::Array(items)) => {
            for item in items {
                inner(path, [old, new], item);
            }
        }
        ([Type::Tuple(old), Type::Tuple(new)], Value::Array(items)) => {
            for (number, (item, (old, new))) in
                items.iter_mut().zip(old.iter().zip(new)).enumerate()
            {
                inner(&join(path, &number.to_string()), [old, new], item);
            }
        }
        ([Type::Map(old_key, old), Type::Map(new_key, new)], json) => {
            let entry = |key: &mut Value, value: &mut Value| {
                inner(&join(path, "(key)"), [old_key, new_key], key);
                inner(path, [old, new], value);
            };
            if let Value::Object(object) = json {
                for (key, mut value) in std::mem::take(object) {
                    let mut key = Value::from(key);
                    entry(&mut key, &mut value);
                    object.insert(crate::decode::plain_text(key), value);
                }
            }
            for pair in json.as_array_mut().into_iter().flatten() {
                if let Some([key, value]) = pair.as_array_mut().map(Vec::as_mut_slice) {
                    entry(key, value);
                }
            }
        }
        _ => {}
    }
}
