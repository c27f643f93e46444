//! The types of a plugin as JSON Schema. `docs/reference/schema.md` specifies their JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hostd_schema::route::Source;
use hostd_schema::{Command, Field, Route, Schema, Style, Type, Variant};
use serde_json::{Map, Value, json};

use super::names::{Names, folded, pascal};
use super::scalars::{self, Place};

/// What a value is for. A named type has a component for each usage, because their schemas differ.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Usage {
    Output {
        has_int64_numbers: bool,
    },
    Input {
        ignores_unknown: bool,
        refuses_null: bool,
    },
}

impl Usage {
    /// Of replies and arguments, apart from routes.
    pub(super) const OUTPUT: Self = Self::Output {
        has_int64_numbers: false,
    };
    pub(super) const INPUT: Self = Self::Input {
        ignores_unknown: false,
        refuses_null: false,
    };

    pub(super) fn of_answer(route: &Route) -> Self {
        Self::Output {
            has_int64_numbers: route.has(Style::Int64Numbers),
        }
    }

    pub(super) fn of_body(command: &Command, route: &Route) -> Self {
        Self::Input {
            ignores_unknown: route.has(Style::IgnoreUnknown) || route.signature.is_some(),
            refuses_null: command.route_refuses_null(),
        }
    }

    /// The usage whose component stands for a named type. An enum without values looks the same everywhere.
    fn of_component(self, schema: &Schema, ty: &Type) -> Self {
        match schema.resolve(ty) {
            Type::Enum(_) if !schema.is_compound(ty) => Self::OUTPUT,
            _ => self,
        }
    }
}

/// Describes the types of one plugin.
pub(super) struct Types<'a> {
    schema: &'a Schema,
    /// The components of the named types that clients can see.
    components: BTreeMap<(&'a str, Usage), String>,
}

impl<'a> Types<'a> {
    /// Names the components of all plugins. A name begins with its plugin's only if another plugin or hostd has it too, and
    /// ends with `Input` if answers have the type too.
    pub(super) fn of_all(plugins: &'a [Arc<Schema>], names: &mut Names) -> Vec<Self> {
        let visible: Vec<_> = plugins.iter().map(|plugin| visible(plugin)).collect();
        let mut owners: BTreeMap<String, BTreeSet<usize>> = BTreeMap::new();
        for (plugin, types) in visible.iter().enumerate() {
            for (name, _) in types {
                owners.entry(folded(name)).or_default().insert(plugin);
            }
        }
        let all = plugins.iter().zip(visible).map(|(schema, types)| {
            let (mut components, mut firsts) = (BTreeMap::new(), BTreeMap::<_, String>::new());
            for (name, usage) in types {
                let wanted = match (firsts.get(name), usage) {
                    (Some(first), Usage::Input { .. }) => format!("{first}Input"),
                    (Some(first), Usage::Output { .. }) => format!("{first}Answer"),
                    _ if owners[&folded(name)].len() > 1 || names.has(name) => {
                        pascal(&[&schema.name, name])
                    }
                    _ => pascal(&[name]),
                };
                let taken = names.take(wanted);
                firsts.entry(name).or_insert_with(|| taken.clone());
                components.insert((name, usage), taken);
            }
            Self { schema, components }
        });
        all.collect()
    }

    /// The components with their names. Each variant with a value is one too, so that its class gets a telling name.
    pub(super) fn definitions(&self, names: &mut Names) -> Vec<(String, Value)> {
        let mut definitions = Vec::new();
        for (&(name, usage), component) in &self.components {
            let definition = match &self.schema.types[name] {
                Type::Enum(variants) => self.variants(variants, usage, |variant, form| {
                    let name = names.take(pascal(&[component, variant]));
                    let reference = reference(&name);
                    definitions.push((name, form));
                    reference
                }),
                other => self.of(other, usage),
            };
            definitions.push((component.clone(), definition));
        }
        definitions
    }

    /// A row or a payload as watches send it: without its secret fields.
    pub(super) fn watched(&self, ty: &Type) -> Value {
        match self.schema.resolve(ty) {
            Type::Record(fields) => {
                self.record(fields.iter().filter(|field| !field.secret), Usage::OUTPUT)
            }
            _ => self.of(ty, Usage::OUTPUT),
        }
    }

    /// A whole argument, in [`Place::Argument`] or [`Place::Parameter`].
    pub(super) fn word(&self, ty: &Type, place: Place) -> Value {
        match self.schema.resolve(ty) {
            resolved if matches!(resolved, Type::Enum(_)) || self.schema.is_compound(ty) => {
                self.of(ty, Usage::INPUT)
            }
            scalar => (self.schema.password(ty))
                .map_or_else(|| scalars::of(scalar, place), scalars::password),
        }
    }

    pub(super) fn of(&self, ty: &Type, usage: Usage) -> Value {
        match (ty, usage) {
            (Type::Option(inner), _) if matches!(self.schema.resolve(inner), Type::Option(_)) => {
                self.of(inner, usage)
            }
            (Type::Option(inner), _) => nullable(&self.of(inner, usage)),
            (Type::List(item), _) => json!({ "type": "array", "items": self.of(item, usage) }),
            (Type::Tuple(items), _) => self.tuple(items.iter(), usage),
            (Type::Map(key, value), _) => self.map(key, value, usage),
            (Type::Record(fields), _) => self.record(fields.iter(), usage),
            (Type::Enum(variants), _) => self.variants(variants, usage, |_, form| form),
            (Type::Ref(name), _) => {
                let component = self
                    .components
                    .get(&(name.as_str(), usage.of_component(self.schema, ty)));
                component.map_or_else(|| json!({}), |component| reference(component))
            }
            (_, Usage::Output { has_int64_numbers }) => {
                scalars::of(ty, Place::Output(has_int64_numbers))
            }
            (_, Usage::Input { .. }) => scalars::of(ty, Place::Input),
        }
    }

    fn tuple<'t>(&self, items: impl Iterator<Item = &'t Type>, usage: Usage) -> Value {
        let items: Vec<_> = items.map(|item| self.of(item, usage)).collect();
        let count = items.len();
        if count == 0 {
            return json!({ "type": "array", "items": {}, "maxItems": 0 });
        }
        // Many tools do not know `prefixItems`.
        if items.iter().all(|item| *item == items[0]) {
            return json!({ "type": "array", "items": items[0], "minItems": count, "maxItems": count });
        }
        json!({ "type": "array", "prefixItems": items, "minItems": count, "maxItems": count })
    }

    fn map(&self, key: &Type, value: &Type, usage: Usage) -> Value {
        let mut pairs =
            json!({ "type": "array", "items": self.tuple([key, value].into_iter(), usage) });
        if let Usage::Input { .. } = usage {
            (pairs["uniqueItems"], pairs["description"]) =
                (true.into(), "No key may repeat.".into());
        }
        if !self.schema.is_object_key(key) {
            return pairs;
        }
        let mut object = json!({ "type": "object", "additionalProperties": self.of(value, usage) });
        match self.schema.resolve(key) {
            Type::Text => {}
            Type::Enum(_) => object["propertyNames"] = self.of(key, usage),
            integer => {
                object["propertyNames"] = json!({ "pattern": scalars::integer_pattern(integer) });
            }
        }
        match usage {
            Usage::Input { .. } => json!({ "anyOf": [object, pairs] }),
            Usage::Output { .. } => object,
        }
    }

    /// An answer may have further members, so that a client can read the replies of a later version of the plugin.
    fn record<'t>(&self, fields: impl Iterator<Item = &'t Field>, usage: Usage) -> Value {
        let mut record = object(fields.map(|field| {
            let (ty, is_nullable) = (
                self.schema.resolve(&field.ty),
                self.schema.is_nullable(field),
            );
            let mut schema = match (ty, usage) {
                (
                    Type::Option(inner),
                    Usage::Input {
                        refuses_null: true, ..
                    },
                ) => self.of(inner, usage),
                _ => self.of(&field.ty, usage),
            };
            if !field.summary.is_empty() {
                schema["description"] = json!(field.summary);
            }
            let is_input = matches!(usage, Usage::Input { .. });
            if let Some(default) = self.schema.default_json(field).filter(|_| is_input) {
                schema["default"] = default;
            }
            let required = match ty {
                Type::Option(_) => is_nullable && field.required,
                _ => field.default.is_none() || !is_input,
            };
            (field.name.clone(), schema, required)
        }));
        if let Usage::Input {
            ignores_unknown: false,
            ..
        } = usage
        {
            record["additionalProperties"] = false.into();
        }
        record
    }

    /// `place` gets the name and the object of each variant with a value, and returns what stands for it.
    fn variants(
        &self,
        variants: &[Variant],
        usage: Usage,
        mut place: impl FnMut(&str, Value) -> Value,
    ) -> Value {
        let plain = variants.iter().filter(|variant| variant.ty.is_none());
        let plain: Vec<_> = plain.map(|variant| &variant.name).collect();
        let mut forms = Vec::new();
        if !plain.is_empty() {
            forms.push(json!({ "type": "string", "enum": plain }));
        }
        forms.extend(variants.iter().filter_map(|variant| {
            let value = self.of(variant.ty.as_ref()?, usage);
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
fn visible(schema: &Schema) -> BTreeSet<(&str, Usage)> {
    let mut roots: BTreeMap<Usage, Vec<&Type>> = BTreeMap::new();
    let mut add = |usage, ty| roots.entry(usage).or_default().push(ty);
    for command in &schema.commands {
        let route = command.route.as_ref();
        for argument in &command.arguments {
            let body_of = route.filter(|route| route.source(argument) == Source::Body);
            if let Some(route) = body_of {
                add(Usage::of_body(command, route), &argument.ty);
            }
            if command.is_for_callers() || body_of.is_none() {
                add(Usage::INPUT, &argument.ty);
            }
        }
        add(Usage::OUTPUT, &command.reply);
        if let Some(route) = route {
            let body = (!schema.replies_with_response(command)).then(|| schema.route_body(command));
            for ty in route.rejection_bodies().chain(body) {
                add(Usage::of_answer(route), ty);
            }
        }
    }
    let watchable = schema.tables.iter().filter(|table| table.watchable);
    let payloads = schema.topics.iter().map(|topic| &topic.payload);
    for ty in watchable.map(|table| &table.row).chain(payloads) {
        add(Usage::OUTPUT, ty);
    }
    let all = roots.into_iter().flat_map(|(usage, roots)| {
        schema
            .reachable(roots)
            .into_iter()
            .filter_map(move |ty| match ty {
                Type::Ref(name) if schema.types.contains_key(name) => {
                    Some((name.as_str(), usage.of_component(schema, ty)))
                }
                _ => None,
            })
    });
    all.collect()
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
