//! What a plugin declares secret. It decides only what tools show, never the outcome of an entry.

use std::collections::BTreeSet;

use serde::Deserialize;

use crate::{Schema, Type};

/// The marks of an exported schema that belong to no argument or field.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Secrets {
    commands: Vec<CommandMarks>,
    secret_calls: BTreeSet<String>,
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

    /// Whether the whole reply of one of its commands is secret.
    pub fn has_reply(&self, command: &str) -> bool {
        self.commands.iter().any(|marks| marks.name == command)
    }

    /// Whether it passes a secret to this command of another plugin, or gets one from it.
    pub fn has_call(&self, plugin: &str, command: &str) -> bool {
        let mut calls = self.secret_calls.iter();
        calls.any(|call| call.split_once('.') == Some((plugin, command)))
    }
}

impl Schema {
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

    /// Whether a value of this type can have a secret field.
    pub fn has_secret(&self, ty: &Type) -> bool {
        !self.secret_fields(ty).is_empty()
    }
}
