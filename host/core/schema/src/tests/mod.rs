//! Tests through the public API, and the schemas that they share.

mod arguments;
mod encodings;
mod nested;
mod replies;
mod types;
mod validation;

use hostd_protocol::{Access, ArgumentKind, ArgumentType, CommandDescription, PluginDescription};
use serde_json::{Value, json};

use crate::{Dates, Schema, Type};

const UTC: Dates = Dates(0);

/// A plugin with the command `run`. An argument named `key` is a key.
pub(crate) fn description(arguments: &[(&str, ArgumentKind)]) -> PluginDescription {
    let argument = |(name, kind): &(&str, ArgumentKind)| hostd_protocol::Argument {
        name: (*name).into(),
        kind: kind.clone(),
        value: ArgumentType::Bytes,
        is_key: *name == "key",
        secret: false,
    };
    PluginDescription {
        name: "shop".into(),
        version: "1.0".into(),
        summary: String::new(),
        state_version: 1,
        reads_state_versions: Vec::new(),
        migrates_state_versions: Vec::new(),
        migrates_by_key: false,
        commands: vec![CommandDescription {
            name: "run".into(),
            access: Access::Write,
            arguments: arguments.iter().map(argument).collect(),
            summary: String::new(),
            details: String::new(),
            examples: Vec::new(),
        }],
    }
}

fn load(document: Value) -> Result<Schema, String> {
    Schema::new(&description(&[]), Some(&document.to_string()))
}

fn ty(json: Value) -> Type {
    serde_json::from_value(json).unwrap()
}

fn record(fields: &[(&str, Value)]) -> Value {
    let field = |(name, ty): &(&str, Value)| json!({"name": name, "type": ty});
    json!({"record": fields.iter().map(field).collect::<Vec<_>>()})
}
