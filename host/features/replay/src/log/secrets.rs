//! Secret replies and fields: they are compared, but not shown.

use std::collections::BTreeSet;

use hostd_machine::{Called, Catalogue};
use hostd_protocol::{Outcome, Reply};
use hostd_schema::{COUNTER_TAG, SEQUENCE_TAG, Schema, Table, Type};

/// Stands for a value or a message.
pub(crate) const HIDDEN: &str = "(not shown: it may contain a secret)";

/// The field of a page that has its cursor.
const CURSOR: &str = "next";

/// An outcome without its reply if that is secret, and otherwise without the secret fields of its records.
pub fn without_secrets(
    plugins: &Catalogue,
    plugin: Option<&str>,
    command: &str,
    outcome: Outcome,
) -> Outcome {
    let mut reply = outcome?;
    // A retry gets its first reply also after the plugin was removed. Then nothing says what is secret.
    let described = plugins.described(plugin, command);
    let Some((plugin, described)) = described.filter(|_| !replies_secret(plugins, plugin, command))
    else {
        return Ok(Reply::Text(HIDDEN.into()));
    };
    if matches!(reply, Reply::Array(_) | Reply::Map(_))
        && let Some(schema) = plugins.schema(plugin)
        && let Some(command) = schema.command(&described.name)
    {
        remove_fields(&mut reply, &secret_names(schema, &command.reply));
    }
    Ok(reply)
}

/// Whether the whole reply of a command is secret.
pub(crate) fn replies_secret(plugins: &Catalogue, plugin: Option<&str>, command: &str) -> bool {
    plugins
        .described(plugin, command)
        .is_some_and(|(plugin, described)| {
            plugins
                .secrets(plugin)
                .is_some_and(|secrets| secrets.has_reply(&described.name))
        })
}

/// Whether the context of a response's handler, or the state of a job, can have a secret field.
pub(crate) fn handles_secret(schema: &Schema, called: &Called) -> bool {
    let given = match called {
        Called::Command { .. } | Called::Schedule { .. } | Called::Rows { .. } => None,
        Called::Timer(id) => job_state(schema, id),
        Called::Handler { name, .. } => {
            let handler = schema.handlers.iter().find(|handler| handler.name == *name);
            handler.map(|handler| &handler.context)
        }
    };
    given.is_some_and(|ty| schema.has_secret(ty))
}

/// Whether the value at a key outside of the tables can have a secret field. hostd cannot decode it to leave that out.
pub fn stores_secret(schema: &Schema, key: &[u8]) -> bool {
    !matches!(key, [COUNTER_TAG | SEQUENCE_TAG, ..])
        && schema.has_secret(job_state(schema, key).unwrap_or(&Type::Any))
}

/// Whether a field of a table's primary key is secret.
pub(crate) fn has_secret_key(schema: &Schema, table: &Table) -> bool {
    let secrets = schema.secret_fields(&table.row);
    table.key.iter().any(|it| secrets.contains(it.as_str()))
}

/// The type of the state of the job with this key or timer.
fn job_state<'a>(schema: &'a Schema, key: &[u8]) -> Option<&'a Type> {
    let job = schema
        .jobs
        .iter()
        .find(|job| key.starts_with(&job.prefix()));
    job.map(|job| &job.state)
}

/// The fields to leave out of a reply of this type. The cursor of an index contains the indexed fields.
fn secret_names<'a>(schema: &'a Schema, ty: &'a Type) -> BTreeSet<&'a str> {
    let mut names = schema.secret_fields(ty);
    let has_secret_index = schema.tables.iter().any(|table| {
        let secrets = schema.secret_fields(&table.row);
        let mut indexed = table.indexes.iter().flat_map(|index| &index.fields);
        indexed.any(|field| secrets.contains(field.as_str()))
    });
    names.extend(has_secret_index.then_some(CURSOR));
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secret_fields_are_found_in_jobs_contexts_cursors_and_untyped_values() {
        let card = json!({"ref": "Card"});
        let schema: Schema = serde_json::from_value(json!({
            "types": {"Card": {"record": [{"name": "pin", "type": "text", "secret": true}]}},
            "tables": [{"name": "cards", "row": card, "indexes": [{"fields": ["pin"]}]}],
            "jobs": [
                {"name": "charge", "state": {"packed_record": [{"name": "card", "type": card}]}},
                {"name": "sweep", "state": "u64"},
            ],
            "handlers": [{"name": "charge", "context": card}, {"name": "sweep", "context": "u64"}],
        }))
        .unwrap();
        for (job, is_secret) in schema.jobs.iter().zip([true, false]) {
            let handler = Called::Handler {
                name: job.name.clone(),
                endpoint: String::new(),
                id: 1,
                status: None,
            };
            assert_eq!(handles_secret(&schema, &handler), is_secret);
            assert_eq!(
                handles_secret(&schema, &Called::Timer(job.prefix())),
                is_secret
            );
            assert_eq!(stores_secret(&schema, &job.prefix()), is_secret);
        }
        assert!(stores_secret(&schema, b"any") && !stores_secret(&schema, &[COUNTER_TAG]));
        assert!(!stores_secret(&Schema::default(), b"any"));
        assert_eq!(secret_names(&schema, &Type::Any), ["next", "pin"].into());
    }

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
        assert!(secret_names(&schema.revealing(), &ty).is_empty());
    }
}
