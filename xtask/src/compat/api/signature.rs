//! Types, bounds and signatures of rustdoc's JSON as text. The text is equal if they are equal for callers.

use serde_json::Value;

use crate::compat::libraries::{list, text};

/// Fields on which callers do not depend, or that are compared apart.
const IGNORED: [&str; 5] = ["has_body", "is_const", "is_synthetic", "abi", "value"];

/// Fields whose names add nothing to their values.
const UNNAMED: [&str; 12] = [
    "angle_bracketed",
    "args",
    "generic",
    "generics",
    "header",
    "kind",
    "primitive",
    "resolved_path",
    "sig",
    "trait",
    "trait_bound",
    "type",
];

/// Renders a part of `library`, and adds the ids of the items that it mentions to `mentioned`. Fields that it does not
/// know are part of the text, so that a new version of the format hides no difference.
pub(super) fn render(library: &Value, value: &Value, mentioned: &mut Vec<Value>) -> String {
    let join = |mut parts: Vec<String>| {
        parts.retain(|part| !part.is_empty());
        parts.join(", ")
    };
    match value {
        Value::Null | Value::Bool(false) => String::new(),
        Value::String(text) => text.clone(),
        Value::Bool(true) | Value::Number(_) => value.to_string(),
        Value::Array(items) => join(
            items
                .iter()
                .map(|item| render(library, item, mentioned))
                .collect(),
        ),
        Value::Object(fields) if fields.contains_key("id") => {
            mentioned.push(value["id"].clone());
            // Only the name counts: an item can move to another private module.
            let path = list(&library["paths"][value["id"].to_string()]["path"]);
            let name = text(path.last().unwrap_or(&value["path"]));
            let name = name.rsplit("::").next().unwrap_or(name);
            match render(library, &value["args"], mentioned).as_str() {
                "" => name.to_owned(),
                arguments => format!("{name}<{arguments}>"),
            }
        }
        Value::Object(_) if value["tuple"].as_array().is_some_and(Vec::is_empty) => "()".into(),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .filter(|(name, _)| !IGNORED.contains(&name.as_str()));
            let parts = fields.map(|(name, field)| {
                let inner = if name == "inputs" && field[0].is_array() {
                    // Each parameter is a pair of its name and its type.
                    let types = list(field).iter().map(|pair| pair[1].clone()).collect();
                    render(library, &types, mentioned)
                } else {
                    render(library, field, mentioned)
                };
                if inner.is_empty() || UNNAMED.contains(&name.as_str()) {
                    inner
                } else {
                    format!("{name}({inner})")
                }
            });
            join(parts.collect())
        }
    }
}
