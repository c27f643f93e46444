//! The types of a plugin as JSON Schema. `docs/reference/schema.md` specifies their JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hostd_schema::{Field, Schema, Type, Variant};
use serde_json::{Map, Value, json};

use super::names::{Names, folded, pascal};

/// Describes the types of one plugin.
pub(super) struct Types<'a> {
    schema: &'a Schema,
    /// The component of each named type that clients can see.
    components: BTreeMap<&'a str, String>,
}

impl<'a> Types<'a> {
    /// Names the components of all plugins. A name begins with its plugin's only if another plugin or hostd has it too.
    pub(super) fn of_all(plugins: &'a [Arc<Schema>], names: &mut Names) -> Vec<Self> {
        let visible: Vec<_> = plugins.iter().map(|plugin| visible(plugin)).collect();
        let mut owners: BTreeMap<String, BTreeSet<usize>> = BTreeMap::new();
        for (plugin, types) in visible.iter().enumerate() {
            for name in types {
                owners.entry(folded(name)).or_default().insert(plugin);
            }
        }
        let all = plugins.iter().zip(visible).map(|(schema, types)| {
            let components = types.into_iter().map(|name| {
                let wanted = if owners[&folded(name)].len() > 1 || names.has(name) {
                    pascal(&[&schema.name, name])
                } else {
                    pascal(&[name])
                };
                (name, names.take(wanted))
            });
            Self {
                schema,
                components: components.collect(),
            }
        });
        all.collect()
    }

    /// The components with their names. Each variant with a value is one too, so that its class gets a telling name.
    pub(super) fn definitions(&self, names: &mut Names) -> Vec<(String, Value)> {
        let mut definitions = Vec::new();
        for (name, component) in &self.components {
            let definition = match &self.schema.types[*name] {
                Type::Enum(variants) => self.variants(variants, |variant, form| {
                    let name = names.take(pascal(&[component, variant]));
                    let reference = reference(&name);
                    definitions.push((name, form));
                    reference
                }),
                other => self.of(other),
            };
            definitions.push((component.clone(), definition));
        }
        definitions
    }

    pub(super) fn resolve<'t>(&'t self, ty: &'t Type) -> &'t Type {
        self.schema.resolve(ty)
    }

    /// A row or a payload as watches send it: without its secret fields.
    pub(super) fn watched(&self, ty: &Type) -> Value {
        match self.resolve(ty) {
            Type::Record(fields) => self.record(fields.iter().filter(|field| !field.secret)),
            _ => self.of(ty),
        }
    }

    pub(super) fn of(&self, ty: &Type) -> Value {
        match ty {
            // Packed types occur only in jobs, which clients do not see.
            Type::Any | Type::PackedRecord(_) | Type::PackedEnum(_) => json!({}),
            Type::Unit => json!({ "type": "null" }),
            Type::Bool => json!({ "type": "boolean" }),
            Type::U8 => integer(u8::MIN, u8::MAX),
            Type::U16 => integer(u16::MIN, u16::MAX),
            Type::U32 => integer(u32::MIN, u32::MAX),
            Type::I8 => integer(i8::MIN, i8::MAX),
            Type::I16 => integer(i16::MIN, i16::MAX),
            Type::I32 => integer(i32::MIN, i32::MAX),
            Type::U64 => digits("uint64", "^[0-9]+$"),
            Type::U128 => digits("uint128", "^[0-9]+$"),
            Type::I64 => digits("int64", "^-?[0-9]+$"),
            Type::I128 => digits("int128", "^-?[0-9]+$"),
            Type::F32 | Type::F64 => json!({
                "anyOf": [{ "type": "number", "format": "double" }, reference("NonFiniteNumber")],
            }),
            Type::Text => json!({ "type": "string" }),
            Type::Bytes | Type::FixedBytes(_) => {
                json!({ "type": "string", "format": "byte", "contentEncoding": "base64" })
            }
            Type::Time | Type::Timestamp => json!({ "type": "string", "format": "date-time" }),
            Type::Date => json!({ "type": "string", "format": "date" }),
            Type::Uuid => json!({ "type": "string", "format": "uuid" }),
            Type::Decimal(0) => digits("decimal", "^-?[0-9]+$"),
            Type::Decimal(scale) => {
                digits("decimal", &format!(r"^-?[0-9]+(\.[0-9]{{1,{scale}}})?$"))
            }
            // The format `duration` would mean ISO 8601.
            Type::Duration => json!({ "type": "string", "examples": ["1h30m"] }),
            Type::Option(inner) => nullable(&self.of(inner)),
            Type::List(item) => json!({ "type": "array", "items": self.of(item) }),
            Type::Tuple(items) => self.tuple(items.iter()),
            Type::Map(key, value) if self.schema.is_object_key(key) => {
                json!({ "type": "object", "additionalProperties": self.of(value) })
            }
            Type::Map(key, value) => {
                json!({ "type": "array", "items": self.tuple([&**key, &**value].into_iter()) })
            }
            Type::Record(fields) => self.record(fields.iter()),
            Type::Enum(variants) => self.variants(variants, |_, form| form),
            Type::Ref(name) => {
                let component = self.components.get(name.as_str());
                component.map_or_else(|| json!({}), |component| reference(component))
            }
        }
    }

    fn tuple<'t>(&self, items: impl Iterator<Item = &'t Type>) -> Value {
        let items: Vec<_> = items.map(|item| self.of(item)).collect();
        let count = items.len();
        if count == 0 {
            return json!({ "type": "array", "items": {}, "maxItems": 0 });
        }
        json!({ "type": "array", "prefixItems": items, "minItems": count, "maxItems": count })
    }

    /// Further members are allowed, so that a client can read the replies of a later version of the plugin.
    fn record<'t>(&self, fields: impl Iterator<Item = &'t Field>) -> Value {
        object(fields.map(|field| {
            let mut schema = self.of(&field.ty);
            if !field.summary.is_empty() {
                schema["description"] = json!(field.summary);
            }
            if let Some(default) = self.schema.default_json(field) {
                schema["default"] = default;
            }
            let required =
                field.default.is_none() && !matches!(self.resolve(&field.ty), Type::Option(_));
            (field.name.clone(), schema, required)
        }))
    }

    /// `place` gets the name and the object of each variant with a value, and returns what stands for it.
    fn variants(&self, variants: &[Variant], mut place: impl FnMut(&str, Value) -> Value) -> Value {
        let plain = variants.iter().filter(|variant| variant.ty.is_none());
        let plain: Vec<_> = plain.map(|variant| &variant.name).collect();
        let mut forms = Vec::new();
        if !plain.is_empty() {
            forms.push(json!({ "type": "string", "enum": plain }));
        }
        forms.extend(variants.iter().filter_map(|variant| {
            let value = self.of(variant.ty.as_ref()?);
            let mut form = object([(variant.name.clone(), value, true)]);
            form["additionalProperties"] = false.into();
            Some(place(&variant.name, form))
        }));
        match forms.len() {
            0 => json!({ "not": {} }),
            1 => forms.remove(0),
            _ => json!({ "oneOf": forms }),
        }
    }
}

/// The named types that commands, watchable tables and topics use.
fn visible(schema: &Schema) -> BTreeSet<&str> {
    let mut pending: Vec<&Type> = Vec::new();
    for command in &schema.commands {
        pending.extend(command.arguments.iter().map(|argument| &argument.ty));
        pending.push(&command.reply);
    }
    let watchable = schema.tables.iter().filter(|table| table.watchable);
    pending.extend(watchable.map(|table| &table.row));
    pending.extend(schema.topics.iter().map(|topic| &topic.payload));
    let mut found = BTreeSet::new();
    while let Some(ty) = pending.pop() {
        match ty {
            Type::Ref(name) => {
                let named = schema.types.get(name);
                pending.extend(named.filter(|_| found.insert(name.as_str())));
            }
            Type::PackedRecord(_) | Type::PackedEnum(_) => {}
            _ => pending.extend(ty.children()),
        }
    }
    found
}

/// An object with these members: name, schema, and whether it is required.
pub(super) fn object(members: impl IntoIterator<Item = (String, Value, bool)>) -> Value {
    let mut properties = Map::new();
    let mut required = Vec::new();
    for (name, schema, is_required) in members {
        if is_required && !required.contains(&name) {
            required.push(name.clone());
        }
        properties.insert(name, schema);
    }
    let mut object = json!({ "type": "object", "properties": properties });
    if !required.is_empty() {
        object["required"] = required.into();
    }
    object
}

pub(super) fn nullable(schema: &Value) -> Value {
    json!({ "anyOf": [schema, { "type": "null" }] })
}

pub(super) fn reference(component: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{component}") })
}

fn integer<T: Into<i64>>(least: T, most: T) -> Value {
    json!({ "type": "integer", "minimum": least.into(), "maximum": most.into() })
}

/// A number as a string, because JavaScript rounds numbers to 53 bits.
fn digits(format: &str, pattern: &str) -> Value {
    json!({ "type": "string", "format": format, "pattern": pattern })
}
