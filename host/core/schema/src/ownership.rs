//! The ownership checks that a plugin declares. They are not part of [`Schema`]: no client can call them, and no node refuses them.

use std::fmt;

use hostd_protocol::text::shortened;
use serde::{Deserialize, Serialize};

use crate::{SCHEMA_BYTES_MAX, Schema};

/// A read that says whether a caller may see, or may change, a row of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Ownership {
    /// The table.
    pub table: String,
    /// What it decides.
    pub action: OwnershipAction,
    /// The fields that everybody may see, or may change.
    #[serde(default)]
    pub fields: Vec<String>,
    /// The commands that it does not check.
    #[serde(default)]
    pub except: Vec<String>,
}

/// What a caller does with a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OwnershipAction {
    /// It gets one of its values.
    See,
    /// It inserts, updates or deletes it.
    Change,
}

impl fmt::Display for OwnershipAction {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::See => "see",
            Self::Change => "change",
        })
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Document {
    ownership: Vec<Ownership>,
}

impl Ownership {
    /// Those in a plugin's export `schema`, with fields and commands spelled as in the schema.
    pub fn all_in(exported: &str, schema: &Schema) -> Result<Vec<Self>, String> {
        if exported.len() > SCHEMA_BYTES_MAX || !exported.contains("\"ownership\"") {
            return Ok(Vec::new());
        }
        let Document { ownership } = serde_json::from_str(exported)
            .map_err(|error| format!("the ownership checks are malformed: {error}"))?;
        let mut all: Vec<Self> = Vec::new();
        for mut check in ownership {
            let (action, name) = (check.action, shortened(&check.table, 64));
            let subject = format!("who may {action} the table {name}");
            let Some(table) = schema.table(&check.table) else {
                return Err(format!(
                    "the plugin declares {subject}, but lacks that table; add it to the plugin's tables"
                ));
            };
            if (all.iter()).any(|it| it.table == check.table && it.action == action) {
                return Err(format!(
                    "the plugin declares twice {subject}; join the two functions"
                ));
            }
            let fields: Vec<_> = schema
                .row_fields(table)
                .iter()
                .map(|it| &*it.name)
                .collect();
            let commands: Vec<_> = schema.commands.iter().map(|it| &*it.name).collect();
            respell(&mut check.fields, &fields, "field")
                .and_then(|()| respell(&mut check.except, &commands, "command"))
                .map_err(|problem| format!("the check of {subject} names {problem}"))?;
            all.push(check);
        }
        Ok(all)
    }

    /// What the plugin gets in place of a command's name. No command can have this name.
    pub fn command(&self) -> String {
        format!("may-{}:{}", self.action, self.table)
    }
}

/// Replaces each name by the known one that is equal, or else differs only in case, `-` and `_`.
fn respell(names: &mut [String], known: &[&str], noun: &str) -> Result<(), String> {
    let plain = |name: &str| name.replace(['-', '_'], "").to_ascii_lowercase();
    for name in names.iter_mut().filter(|it| !known.contains(&it.as_str())) {
        let wanted = plain(name);
        let similar: Vec<_> = known.iter().filter(|it| plain(it) == wanted).collect();
        let [found] = similar[..] else {
            let (name, known) = (shortened(name, 64), known.join(", "));
            let known = shortened(&known, 400);
            return Err(format!("the unknown {noun} {name}; write one of {known}"));
        };
        (*found).clone_into(name);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(checks: &str) -> Result<Vec<Ownership>, String> {
        let schema = r#"{"commands": [{"name": "reset-password"}],
            "tables": [{"name": "users", "row": {"record": [{"name": "full_name", "type": "text"}]}}]}"#;
        let schema = serde_json::from_str(schema).unwrap();
        Ownership::all_in(&format!(r#"{{"ownership": [{checks}]}}"#), &schema)
    }

    #[test]
    fn names_get_the_spelling_of_the_schema() {
        let check = r#"{"table": "users", "action": "see", "fields": ["fullName"],
            "except": ["resetPassword", "reset_password", "reset-password"]}"#;
        let all = declared(check).unwrap();
        assert_eq!(all[0].fields, ["full_name"]);
        assert_eq!(all[0].except, ["reset-password"; 3]);
        assert_eq!(all[0].command(), "may-see:users");
    }

    #[test]
    fn a_wrong_declaration_says_what_to_do() {
        let see = r#"{"table": "users", "action": "see"}"#;
        let with = |more: &str| see.replace('}', &format!(", {more}}}"));
        for (checks, advice) in [
            (
                see.replace("users", "teams"),
                "add it to the plugin's tables",
            ),
            (see.replace("see", "own"), "malformed"),
            (format!("{see}, {see}"), "join the two functions"),
            (with(r#""fields": ["name"]"#), "write one of full_name"),
            (with(r#""except": ["reset"]"#), "one of reset-password"),
        ] {
            let problem = declared(&checks).unwrap_err();
            assert!(problem.contains(advice), "{problem}");
        }
        declared(&format!("{see}, {}", see.replace("see", "change"))).unwrap();
    }
}
