//! What a plugin declares secret. It decides what tools show.

use std::collections::BTreeSet;

use hostd_protocol::past::SecretNames;
use serde::Deserialize;

use crate::steps::Step;
use crate::{Field, Schema, Settings, Type};

/// The owner of secret settings in [`SecretNames::fields`].
const SETTINGS: &str = "settings";

/// The empty entry of [`SecretNames::fields`] that says that a field exists and is not secret. Older programs ignore it.
fn open_field(owner: &str, field: &str) -> String {
    format!("{owner}/{field}")
}

/// The marks of an exported schema that belong to no argument or field.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Secrets {
    commands: Vec<CommandMarks>,
    secret_calls: BTreeSet<String>,
    #[serde(skip)]
    settings: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct CommandMarks {
    name: String,
    secret_reply: bool,
}

impl Secrets {
    /// Reads them from a plugin's export `schema`, which is empty if it has none.
    pub fn new(exported: &str) -> Result<Self, String> {
        if exported.is_empty() {
            return Ok(Self::default());
        }
        let mut secrets: Self =
            serde_json::from_str(exported).map_err(|error| error.to_string())?;
        secrets.commands.retain(|command| command.secret_reply);
        Ok(secrets)
    }

    /// Adds the plugin's secret settings.
    #[must_use]
    pub fn with_settings(mut self, settings: &Settings) -> Self {
        let secret = settings.all().iter().filter(|it| it.secret);
        self.settings.extend(secret.map(|it| it.name.clone()));
        self
    }

    /// Whether a setting is secret.
    pub fn has_setting(&self, name: &str) -> bool {
        self.settings.contains(name)
    }

    /// Whether the whole reply of one of its commands is secret.
    pub fn has_reply(&self, command: &str) -> bool {
        self.commands.iter().any(|marks| marks.name == command)
    }

    /// Whether it passes a secret to this command of another plugin, or gets one from it.
    pub fn has_call(&self, plugin: &str, command: &str) -> bool {
        let mut calls = self.secret_calls.iter();
        calls.any(|call| call.split_once('.') == Some((plugin, command)))
    }

    /// Whether its plugin, which has this schema, declares anything secret.
    pub fn has_any(&self, schema: &Schema) -> bool {
        let mut arguments = schema.commands.iter().flat_map(|it| &it.arguments);
        let replies = schema.commands.iter().map(|it| &it.reply);
        let mut types = replies.chain(schema.tables.iter().map(|it| &it.row));
        !(self.commands.is_empty() && self.secret_calls.is_empty() && self.settings.is_empty())
            || arguments.any(|it| it.secret)
            || schema.has_secret(&Type::Any)
            || types.any(|ty| schema.has_secret(ty))
    }

    /// The names of what its plugin, which has this schema, declares secret.
    pub fn names(&self, schema: &Schema) -> SecretNames {
        let mut names = SecretNames::default();
        schema.clone().visit_fields(|owner, field| {
            let fields = names.fields.entry(owner.into()).or_default();
            if field.secret {
                fields.insert(field.name.clone());
            } else {
                let open = open_field(owner, &field.name);
                names.fields.entry(open).or_default();
            }
        });
        for command in &schema.commands {
            let secret = command.arguments.iter().filter(|it| it.secret);
            let secret = secret.map(|it| it.name.clone()).collect();
            names.arguments.insert(command.name.clone(), secret);
        }
        names.replies = self.commands.iter().map(|it| it.name.clone()).collect();
        names.calls.clone_from(&self.secret_calls);
        if !self.settings.is_empty() {
            let fields = names.fields.entry(SETTINGS.into()).or_default();
            fields.extend(self.settings.iter().cloned());
        }
        names
    }

    /// Adds the names that secret fields had before these steps renamed them. A later field can have such a name again.
    pub fn add_former_names(names: &mut SecretNames, steps: &[Step]) {
        let changes = steps.iter().rev().flat_map(|it| &it.tables);
        for (path, new) in changes.flat_map(|it| &it.rename) {
            let old = path.rsplit('.').next().unwrap_or(path);
            for fields in names.fields.values_mut().filter(|it| it.contains(new)) {
                fields.insert(old.to_owned());
            }
        }
    }

    /// Also marks what another version declares secret. A table, type or command which that version lacks may have been
    /// renamed, so all secret names count for it.
    pub fn add(&mut self, schema: &mut Schema, other: &SecretNames) {
        mark_renamed(schema, other);
        let is_field = |name: &String| other.fields.values().any(|it| it.contains(name));
        schema.visit_fields(|owner, field| {
            let own = other.fields.get(owner);
            field.secret |=
                own.map_or_else(|| is_field(&field.name), |it| it.contains(&field.name));
        });
        let mut commands = std::mem::take(&mut schema.commands);
        for command in &mut commands {
            let own = other.arguments.get(&command.name);
            let is_unknown = |name: &String| command.arguments.iter().all(|it| it.name != *name);
            // A secret argument with a new name can be any of the old ones.
            let is_renamed = own.is_some_and(|own| own.iter().any(is_unknown));
            for argument in &mut command.arguments {
                let name = &argument.name;
                argument.secret |= match own {
                    Some(own) => is_renamed || own.contains(name),
                    None => {
                        is_field(name)
                            || other.arguments.values().any(|it| it.contains(name))
                            || schema.has_secret(&argument.ty)
                    }
                };
            }
        }
        schema.commands = commands;
        self.secret_calls.extend(other.calls.iter().cloned());
        let settings = other.fields.get(SETTINGS).into_iter().flatten();
        self.settings.extend(settings.cloned());
        self.commands
            .extend(other.replies.iter().map(|name| CommandMarks {
                name: name.clone(),
                secret_reply: true,
            }));
    }
}

/// If another version has a secret field that is new or newly secret, marks the fields that it lacks: any of them may have become that.
fn mark_renamed(schema: &mut Schema, other: &SecretNames) {
    let own = Secrets::default().names(schema).fields;
    let mut secret = other.fields.iter().filter(|it| it.0 != SETTINGS);
    if secret.all(|(owner, names)| names.is_subset(own.get(owner).unwrap_or(&BTreeSet::new()))) {
        return;
    }
    // One of these may be the new name of a table or type that the other version lacks.
    let open = other.fields.keys().filter_map(|it| it.split_once('/'));
    let in_new_owners = open.filter(|it| !own.contains_key(it.0));
    let in_new_owners: BTreeSet<_> = in_new_owners.map(|it| it.1).collect();
    schema.visit_fields(|owner, field| {
        field.secret |= if other.fields.contains_key(owner) {
            !other.fields.contains_key(&open_field(owner, &field.name))
        } else {
            !in_new_owners.contains(&*field.name)
        };
    });
}

impl Schema {
    /// Its tables and types, in which no field is secret: to compare rows, never to show them.
    pub fn revealing(&self) -> Self {
        let mut schema = Self {
            tables: self.tables.clone(),
            types: self.types.clone(),
            ..Self::default()
        };
        schema.visit_fields(|_, field| field.secret = false);
        schema
    }

    /// Visits the fields of rows, named types and replies, each with its owner as [`SecretNames::fields`] names it.
    pub(crate) fn visit_fields(&mut self, mut visit: impl FnMut(&str, &mut Field)) {
        let mut walk =
            |owner: String, ty: &mut Type| visit_fields_of(ty, &mut |it| visit(&owner, it));
        for table in &mut self.tables {
            let named = match &table.row {
                Type::Ref(name) => self.types.get_mut(name),
                _ => None,
            };
            walk(
                format!("table {}", table.name),
                named.unwrap_or(&mut table.row),
            );
        }
        for (name, ty) in &mut self.types {
            walk(format!("type {name}"), ty);
        }
        for command in &mut self.commands {
            walk(format!("reply {}", command.name), &mut command.reply);
        }
    }

    /// The names of the secret fields that a value of this type can have, at any depth. A value whose type is not declared
    /// can hold any of the named types.
    pub fn secret_fields<'a>(&'a self, ty: &'a Type) -> BTreeSet<&'a str> {
        let (mut names, mut visited) = (BTreeSet::new(), BTreeSet::new());
        let mut pending = vec![ty];
        while let Some(ty) = pending.pop() {
            pending.extend(ty.children());
            match ty {
                Type::Record(fields) | Type::PackedRecord(fields) => {
                    let secrets = fields.iter().filter(|field| field.secret);
                    names.extend(secrets.map(|field| field.name.as_str()));
                }
                Type::Ref(name) if visited.insert(Some(name)) => {
                    pending.extend(self.types.get(name));
                }
                Type::Any if visited.insert(None) => pending.extend(self.types.values()),
                _ => {}
            }
        }
        names
    }

    /// The records with a secret field among these types, at any depth.
    pub(crate) fn records_with_secrets<'a>(
        &'a self,
        mut pending: Vec<&'a Type>,
    ) -> Vec<&'a [Field]> {
        let (mut records, mut visited) = (Vec::new(), BTreeSet::new());
        while let Some(ty) = pending.pop() {
            pending.extend(ty.children());
            match ty {
                Type::Record(fields) if fields.iter().any(|it| it.secret) => {
                    records.push(&fields[..]);
                }
                Type::Ref(name) if visited.insert(name) => pending.extend(self.types.get(name)),
                _ => {}
            }
        }
        records
    }

    /// Whether a value of this type can have a secret field.
    pub fn has_secret(&self, ty: &Type) -> bool {
        !self.secret_fields(ty).is_empty()
    }
}

/// Visits the fields that are written in a type. It does not follow references.
pub(crate) fn visit_fields_of(ty: &mut Type, visit: &mut impl FnMut(&mut Field)) {
    let mut pending = vec![ty];
    while let Some(ty) = pending.pop() {
        match ty {
            Type::Option(inner) | Type::List(inner) => pending.push(inner),
            Type::Tuple(items) => pending.extend(items),
            Type::Map(key, value) => pending.extend([&mut **key, &mut **value]),
            Type::Record(fields) | Type::PackedRecord(fields) => {
                for field in fields {
                    visit(field);
                    pending.push(&mut field.ty);
                }
            }
            Type::Enum(variants) | Type::PackedEnum(variants) => {
                pending.extend(variants.iter_mut().flat_map(|variant| &mut variant.ty));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn version(table: &str, command: &str, secret: bool) -> Schema {
        let pin = json!({"name": "pin", "type": "text", "secret": secret});
        let id = json!({"name": "id", "type": "u32"});
        let schema = json!({
            "types": {table: {"record": [id, pin]}},
            "tables": [
                {"name": table, "row": {"ref": table}},
                {"name": "maps", "row": {"record": [{"name": "pin", "type": "text"}]}},
            ],
            "commands": [{"name": command, "arguments": [id, pin]}],
        });
        serde_json::from_value(schema).unwrap()
    }

    /// A table with fields of text. Those that end with `!` are secret.
    fn with_fields(table: &str, fields: &str) -> Schema {
        let field = |it: &str| json!({"name": it.trim_end_matches('!'), "type": "text", "secret": it.ends_with('!')});
        let fields: Vec<_> = fields.split(' ').map(field).collect();
        serde_json::from_value(json!({"tables": [{"name": table, "row": {"record": fields}}]}))
            .unwrap()
    }

    #[test]
    fn a_field_that_may_have_been_renamed_and_made_secret_is_marked() {
        let step =
            json!({"name": "1_code", "tables": [{"table": "cards", "rename": {"pin": "code"}}]});
        let renaming: [Step; 1] = [serde_json::from_value(step).unwrap()];
        for (then, (table, now), steps, marked) in [
            ("id pin", ("cards", "id code!"), &[][..], "id pin!"),
            ("id pin", ("wallets", "id code!"), &[], "id pin!"),
            ("id pin", ("cards", "id code! pin"), &renaming, "id pin!"),
            // A new secret hides no field that stays, and an old one none that goes.
            ("id pin", ("cards", "id pin code!"), &[], "id pin"),
            ("id note code!", ("cards", "id code!"), &[], "id note code!"),
        ] {
            let mut names = Secrets::default().names(&with_fields(table, now));
            Secrets::add_former_names(&mut names, steps);
            let mut schema = with_fields("cards", then);
            Secrets::default().add(&mut schema, &names);
            assert_eq!(schema, with_fields("cards", marked), "{then} to {now}");
        }
    }

    #[test]
    fn secrets_of_a_later_version_are_marked_also_after_a_rename() {
        let later = Secrets::new(
            r#"{"commands": [{"name": "get", "secret_reply": true}], "secret_calls": ["kv.set"]}"#,
        );
        let names = later.unwrap().names(&version("cards", "add", true));
        for (table, command) in [("cards", "add"), ("old_cards", "old_add")] {
            let (mut secrets, mut schema) = (Secrets::default(), version(table, command, false));
            assert!(!secrets.has_any(&schema));
            secrets.add(&mut schema, &names);
            assert_eq!(schema, version(table, command, true));
            assert!(secrets.has_call("kv", "set"));
            assert!(secrets.has_reply("get") && secrets.has_any(&schema));
        }
    }
}
