//! Decides which values a dry run shows where no schema marks the secrets: in requests, topics, and the ids of timers.

use std::collections::{BTreeMap, BTreeSet};

use hostd_machine::{Called, Catalogue, ChangedKind};
use hostd_protocol::Logged;
use hostd_schema::{Dates, Schema, Type};
use percent_encoding::percent_decode;
use serde_json::Value;

use crate::log::inner;
use crate::log::run::Run;

/// Stands for a value, or for a part of a name.
pub(crate) const MASK: &str = "(may be secret)";

/// The values in a body, by paths such as `items[0].price`.
pub(crate) type Members = BTreeMap<String, Value>;

pub(crate) fn flatten(path: String, json: Value, members: &mut Members) {
    match json {
        Value::Object(fields) if !fields.is_empty() => {
            let dot = if path.is_empty() { "" } else { "." };
            for (name, value) in fields {
                flatten(format!("{path}{dot}{name}"), value, members);
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for (position, item) in items.into_iter().enumerate() {
                flatten(format!("{path}[{position}]"), item, members);
            }
        }
        value => drop(members.insert(path, value)),
    }
}

/// Which values can be shown. A plugin can pass a secret on under any name and in any form.
#[derive(Default)]
pub(crate) struct Disclosure {
    /// Whether the call itself has a secret, such as an argument or its reply. All that it writes can contain that.
    pub(crate) has_secret: bool,
    /// The names of secret fields and settings, as [`letters`].
    pub(crate) secret_names: BTreeSet<String>,
    /// Whether the call can know a secret that is a text.
    pub(crate) hides_texts: bool,
    /// Whether it can know a secret of another type.
    pub(crate) hides_numbers: bool,
    /// The values that a dry run shows anyway: arguments, and the fields of changed rows that are not secret.
    pub(crate) public: BTreeSet<String>,
}

impl Disclosure {
    pub(crate) fn of(runs: [Option<&Run>; 2], dates: Dates) -> Self {
        let has_secret = runs.iter().flatten().any(|it| it.has_secret());
        let mut own = Self {
            has_secret,
            hides_texts: has_secret,
            hides_numbers: has_secret,
            ..Self::default()
        };
        for run @ Run {
            record, plugins, ..
        } in runs.into_iter().flatten()
        {
            // A response can have an access token.
            own.hides_texts |=
                record.effects.has_drawn_secret || matches!(record.called, Called::Handler { .. });
            own.hides_numbers |= record.effects.has_drawn_secret;
            let callees = record.nested.iter().map(inner::callee);
            for plugin in callees.chain(record.plugin.as_deref()) {
                if let Some((secrets, schema)) = plugins.secrets(plugin).zip(plugins.schema(plugin))
                {
                    let names = secrets.names(schema).fields.into_values().flatten();
                    own.secret_names.extend(names.map(|it| letters(&it)));
                    own.hides_numbers |=
                        has_secret_number(schema) || has_secret_number_setting(plugins, plugin);
                }
            }
            if let Logged::Call { arguments, .. } = inner::logged(plugins, record) {
                let shown = arguments.iter().flatten();
                own.public
                    .extend(shown.map(|it| String::from_utf8_lossy(it).into_owned()));
            }
            let changes = record.effects.changes.iter();
            for (place, values) in changes.filter(|it| it.0.kind == ChangedKind::Key && !has_secret)
            {
                let Some(schema) = run.schema_of(&place.plugin) else {
                    continue;
                };
                let row = schema.table_of(&place.key).zip(values[1].as_ref());
                let row = row
                    .and_then(|((table, _), row)| schema.value_json(&table.row, row, dates).ok());
                let mut fields = Members::new();
                flatten(String::new(), row.unwrap_or_default(), &mut fields);
                own.public.extend(fields.values().map(plain));
            }
        }
        own.hides_texts |= !own.secret_names.is_empty();
        own
    }

    /// A path, a topic or a key with only those of its parts that cannot be secret.
    pub(crate) fn parts(&self, text: &str, separator: &str) -> String {
        if !self.hides_texts || self.public.contains(text) {
            return text.into();
        }
        let is_public = |part: &str| {
            part.is_empty()
                || self
                    .public
                    .contains(&*percent_decode(part.as_bytes()).decode_utf8_lossy())
        };
        let parts = text
            .split(separator)
            .map(|it| if is_public(it) { it } else { MASK });
        let mut parts: Vec<_> = parts.collect();
        parts.dedup_by(|one, other| [*one, *other] == [MASK; 2]);
        parts.join(separator)
    }

    /// Whether a value can be shown as a whole.
    pub(crate) fn allows(&self, value: &Value) -> bool {
        let is_suspect = match value {
            Value::String(_) => self.hides_texts,
            Value::Number(_) | Value::Bool(_) => self.hides_numbers,
            Value::Null => false,
            Value::Array(items) => return items.iter().all(|it| self.allows(it)),
            // The keys of a map are texts too.
            Value::Object(fields) => self.hides_texts && !fields.is_empty(),
        };
        !is_suspect || self.public.contains(&plain(value))
    }

    /// A member of a body or a context.
    pub(crate) fn shown(&self, path: &str, value: Option<&Value>) -> String {
        let Some(value) = value else {
            return "(absent)".into();
        };
        let mut names = path.split(['.', '[', ']']).map(letters);
        if names.any(|it| self.secret_names.contains(&it)) || !self.allows(value) {
            return MASK.into();
        }
        value.to_string()
    }
}

/// A name without its style, so that `apiKey` is `api_key`.
fn letters(name: &str) -> String {
    name.replace(['_', '-'], "").to_lowercase()
}

fn plain(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// Whether a secret setting is something else than text or bytes.
fn has_secret_number_setting(plugins: &Catalogue, plugin: &str) -> bool {
    let all = plugins
        .plugin(plugin)
        .into_iter()
        .flat_map(|it| it.settings().all());
    all.filter(|it| !plugins.shows_setting(plugin, &it.name))
        .any(|it| !["text", "bytes", "option<text>", "option<bytes>"].contains(&&*it.ty.name()))
}

/// Whether a secret field is something else than text or bytes.
pub(crate) fn has_secret_number(schema: &Schema) -> bool {
    let rows = schema.tables.iter().map(|it| &it.row);
    let mut pending: Vec<_> = schema.types.values().chain(rows).collect();
    while let Some(ty) = pending.pop() {
        pending.extend(ty.children());
        let (Type::Record(fields) | Type::PackedRecord(fields)) = ty else {
            continue;
        };
        for field in fields.iter().filter(|it| it.secret) {
            let ty = match schema.resolve(&field.ty) {
                Type::Option(inner) => schema.resolve(inner),
                ty => ty,
            };
            if !matches!(
                ty,
                Type::Text | Type::Bytes | Type::FixedBytes(_) | Type::Uuid
            ) {
                return true;
            }
        }
    }
    false
}
