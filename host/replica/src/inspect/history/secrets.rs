//! Secret fields of a plugin's types: they are compared, but not shown.

use std::collections::BTreeSet;

use hostd_machine::Catalogue;
use hostd_protocol::{Outcome, Reply};
use hostd_schema::{Schema, Type};

/// An outcome without the secret fields of the records in its reply.
pub(super) fn without_secret_fields(
    plugins: &Catalogue,
    plugin: Option<&str>,
    command: &str,
    mut outcome: Outcome,
) -> Outcome {
    if let Ok(reply @ (Reply::Array(_) | Reply::Map(_))) = &mut outcome
        && let Some((plugin, described)) = plugins.described(plugin, command)
        && let Some(schema) = plugins.schema(plugin)
        && let Some(command) = schema.command(&described.name)
    {
        remove_fields(reply, &secret_names(schema, &command.reply));
    }
    outcome
}

/// The names of the secret fields that a value of this type can have, at any depth.
fn secret_names<'a>(schema: &'a Schema, ty: &'a Type) -> BTreeSet<&'a str> {
    let (mut names, mut visited) = (BTreeSet::new(), BTreeSet::new());
    let mut pending = vec![ty];
    while let Some(ty) = pending.pop() {
        match ty {
            Type::Option(inner) | Type::List(inner) => pending.push(inner),
            Type::Tuple(items) => pending.extend(items),
            Type::Map(key, value) => pending.extend([&**key, &**value]),
            Type::Record(fields) => {
                let secrets = fields.iter().filter(|field| field.secret);
                names.extend(secrets.map(|field| field.name.as_str()));
                pending.extend(fields.iter().map(|field| &field.ty));
            }
            Type::Enum(variants) => pending.extend(variants.iter().flat_map(|variant| &variant.ty)),
            Type::Ref(name) if visited.insert(name) => pending.extend(schema.types.get(name)),
            _ => {}
        }
    }
    names
}

/// Goes by names alone, so that a reply that does not fit its type loses its secrets too.
fn remove_fields(reply: &mut Reply, names: &BTreeSet<&str>) {
    match reply {
        Reply::Array(items) => {
            for item in items {
                remove_fields(item, names);
            }
        }
        Reply::Map(pairs) => {
            pairs.retain(|(key, _)| match key {
                Reply::Text(name) => !names.contains(name.as_str()),
                Reply::Bytes(name) => !str::from_utf8(name).is_ok_and(|name| names.contains(name)),
                _ => true,
            });
            for (key, value) in pairs {
                remove_fields(key, names);
                remove_fields(value, names);
            }
        }
        _ => {}
    }
}

/// The same schema in which no field of a row is secret.
pub(super) fn revealing(schema: &Schema) -> Schema {
    let mut schema = schema.clone();
    let rows = schema.tables.iter_mut().map(|table| &mut table.row);
    let mut pending: Vec<&mut Type> = rows.chain(schema.types.values_mut()).collect();
    while let Some(ty) = pending.pop() {
        match ty {
            Type::Option(inner) | Type::List(inner) => pending.push(inner),
            Type::Tuple(items) => pending.extend(items),
            Type::Map(key, value) => pending.extend([&mut **key, &mut **value]),
            Type::Record(fields) => {
                for field in fields {
                    field.secret = false;
                    pending.push(&mut field.ty);
                }
            }
            Type::Enum(variants) => {
                pending.extend(variants.iter_mut().flat_map(|variant| &mut variant.ty));
            }
            _ => {}
        }
    }
    schema
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secret_fields_are_removed_from_nested_replies() {
        let schema: Schema = serde_json::from_value(json!({"types": {"Order": {"record": [
            {"name": "card", "type": "text", "secret": true},
            {"name": "parts", "type": {"list": {"ref": "Order"}}},
        ]}}}))
        .unwrap();
        let text = |text: &str| Reply::Text(text.into());
        let parts = |parts| (text("parts"), Reply::Array(parts));
        let order = |inner| Reply::Map(vec![(text("card"), text("4242")), parts(inner)]);
        let mut reply = order(vec![order(vec![])]);
        let ty = Type::Ref("Order".into());
        remove_fields(&mut reply, &secret_names(&schema, &ty));
        let inner = Reply::Map(vec![parts(vec![])]);
        assert_eq!(reply, Reply::Map(vec![parts(vec![inner])]));
        assert!(secret_names(&revealing(&schema), &ty).is_empty());
    }
}
