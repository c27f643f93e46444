//! A property of a schema counts only if the plugin has the import that came with it. An older plugin may use the name for
//! something else, and must stay what it was.

use crate::sandbox::PluginError;
use crate::sandbox::imports::{self, Imports};

/// An exported schema without the properties that do not count.
pub(in crate::sandbox) fn without_ignored(
    mut text: String,
    imports: &Imports,
    plugin: &str,
) -> String {
    if !imports.has("triggers")
        && let Some(rest) = without_triggers(&text)
    {
        let import = imports::full_name("triggers");
        tracing::warn!(
            plugin,
            "routes and schedules are ignored without the import {import}"
        );
        text = rest;
    }
    if !imports.has("relations")
        && let Some(rest) = without_relations(&text)
    {
        let import = imports::full_name("relations");
        tracing::warn!(
            plugin,
            "references, totals, defaults and ranks are ignored without the import {import}"
        );
        text = rest;
    }
    if !imports.has("indexes")
        && let Some(rest) = without_refinements(&text)
    {
        text = rest;
    }
    text
}

/// A schema without `route` and `schedule`, if it has any.
fn without_triggers(exported: &str) -> Option<String> {
    if exported.len() > hostd_schema::SCHEMA_BYTES_MAX {
        return None;
    }
    let mut document: serde_json::Value = serde_json::from_str(exported).ok()?;
    let commands = document.get_mut("commands")?.as_array_mut()?.iter_mut();
    let removed = commands
        .filter_map(serde_json::Value::as_object_mut)
        .flat_map(|command| ["route", "schedule"].map(|name| command.remove(name)));
    (removed.flatten().count() > 0).then(|| document.to_string())
}

/// As [`without_triggers`], for the properties that need `relations`.
fn without_relations(exported: &str) -> Option<String> {
    use serde_json::Value;
    if exported.len() > hostd_schema::SCHEMA_BYTES_MAX {
        return None;
    }
    let mut document: Value = serde_json::from_str(exported).ok()?;
    // Each value, with the name of the array that has it.
    let (mut pending, mut has_any) = (vec![("", &mut document)], false);
    while let Some((array, value)) = pending.pop() {
        let Value::Object(object) = value else {
            continue;
        };
        let property = match array {
            "tables" => Some("references"),
            "indexes" => Some("totals"),
            "record" | "packed_record" => Some("default"),
            "enum" | "packed_enum" => Some("rank"),
            _ => None,
        };
        has_any |= property.and_then(|name| object.remove(name)).is_some();
        for (name, value) in object {
            match value {
                Value::Array(items) => {
                    pending.extend(items.iter_mut().map(|it| (name.as_str(), it)));
                }
                value => pending.push(("", value)),
            }
        }
    }
    has_any.then(|| document.to_string())
}

/// As [`without_triggers`], for the properties that need `indexes`.
fn without_refinements(exported: &str) -> Option<String> {
    if exported.len() > hostd_schema::SCHEMA_BYTES_MAX {
        return None;
    }
    let mut document: serde_json::Value = serde_json::from_str(exported).ok()?;
    let tables = document.get_mut("tables")?.as_array_mut()?.iter_mut();
    let removed = tables
        .filter_map(|table| table.get_mut("indexes")?.as_array_mut())
        .flatten()
        .filter_map(serde_json::Value::as_object_mut)
        .flat_map(|index| ["where", "ignore_case"].map(|name| index.remove(name)));
    (removed.flatten().count() > 0).then(|| document.to_string())
}

/// Why a plugin with this schema must import `indexes`, if it must.
pub(in crate::sandbox) fn index_problem(exported: &str) -> Option<PluginError> {
    without_refinements(exported)?;
    Some(PluginError::Schema(format!(
        "an index has `where` or `ignore_case`, so the component must import {}",
        imports::full_name("indexes")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_of_an_older_plugin_are_no_triggers() {
        let own = r#"{"commands":[{"name":"a","route":7},{"schedule":"daily"}]}"#;
        let rest = super::without_triggers(own).unwrap();
        assert_eq!(rest, r#"{"commands":[{"name":"a"},{}]}"#);
        assert_eq!(super::without_triggers(&rest), None);
    }

    #[test]
    fn properties_of_an_older_plugin_are_no_relations() {
        let own = r#"{"settings":[{"default":""}],"tables":[{"indexes":[{"totals":1}],
            "row":{"record":[{"default":0,"type":{"enum":[{"rank":"a"}]}}]},"references":2}]}"#;
        let rest = without_relations(own).unwrap();
        let expected = r#"{"settings":[{"default":""}],"tables":[{"indexes":[{}],"row":{"record":[{"type":{"enum":[{}]}}]}}]}"#;
        assert_eq!(rest, expected);
        assert_eq!(without_relations(&rest), None);
    }
}
