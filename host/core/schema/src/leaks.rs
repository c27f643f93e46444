//! Finds the replies that would give a stored secret to their caller.
//!
//! It must not know who calls, and what becomes of such a call.

use std::collections::BTreeMap;

use hostd_protocol::Reply;
use serde_json::Value;

use crate::{Command, Field, Language, Schema, Secrets, Type};

/// What one version of a plugin could leak. A reply that is declared secret is no leak.
#[derive(Clone, Debug, Default)]
pub struct Leaks {
    /// For each command whose reply has a stored record with a secret field, what is wrong.
    pub declared: BTreeMap<String, String>,
    /// The routes that answer with bytes of their own, which may be JSON.
    raw: Vec<String>,
    stored: Vec<Record>,
    advice: &'static str,
}

/// A stored record with a secret field. Each language spells fields in its own way, so the names
/// have only lowercase letters and digits.
#[derive(Clone, Debug)]
struct Record {
    required: Vec<String>,
    /// Each with its declared name.
    secrets: Vec<(String, String)>,
    /// The names of those among them that are hashes of passwords.
    hashes: Vec<String>,
}

pub(crate) fn spelling(name: &str) -> String {
    let kept = name.chars().filter(char::is_ascii_alphanumeric);
    kept.map(|it| it.to_ascii_lowercase()).collect()
}

impl Leaks {
    /// Those of a plugin.
    pub fn new(schema: &Schema, secrets: &Secrets, language: Language) -> Self {
        let stored = schema.records_with_secrets(schema.tables.iter().map(|it| &it.row).collect());
        let advice = language.secret_reply();
        let open = schema
            .commands
            .iter()
            .filter(|it| !stored.is_empty() && !secrets.has_reply(&it.name));
        let declared = open.clone().filter_map(|Command { name, reply, .. }| {
            let replied = schema.records_with_secrets(vec![reply]);
            let record = replied.into_iter().find(|it| stored.contains(it))?;
            let problem = format!(
                "`{name}` replies with the secret field `{}` of a stored record, so its callers get it. Reply with a record that \
                 lacks the field, or say that you mean it with {advice}",
                record.iter().find(|field| field.secret)?.name,
            );
            Some((name.clone(), problem))
        });
        let has_bytes = |it: &Command| {
            schema
                .reached(&it.reply, true)
                .iter()
                .any(|it| *it.0 == Type::Bytes)
        };
        let record = |fields: &&[Field]| {
            let required = fields
                .iter()
                .filter(|it| !it.secret && !schema.without_option(&it.ty).1);
            let secrets = fields.iter().filter(|it| it.secret);
            Record {
                required: required.map(|it| spelling(&it.name)).collect(),
                hashes: (secrets.clone())
                    .filter(|it| schema.passwords_in(&it.ty, false).next().is_some())
                    .map(|it| it.name.clone())
                    .collect(),
                secrets: secrets
                    .map(|it| (spelling(&it.name), it.name.clone()))
                    .collect(),
            }
        };
        Self {
            declared: declared.collect(),
            raw: open
                .filter(|it| it.route.is_some() && has_bytes(it))
                .map(|it| it.name.clone())
                .collect(),
            stored: stored.iter().map(record).collect(),
            advice,
        }
    }

    /// The problems of [`Self::declared`], in the order of the commands.
    pub fn problems(&self, schema: &Schema) -> Vec<String> {
        let all = schema.commands.iter();
        all.filter_map(|it| self.declared.get(&it.name).cloned())
            .collect()
    }

    /// Whether [`Self::in_reply`] can find anything for a command.
    #[inline]
    pub fn checks(&self, command: &str) -> bool {
        self.raw.iter().any(|it| it == command)
    }

    /// What is wrong, if a route answers with JSON that has all fields of a stored record, with a
    /// secret among them. The plugin has made that JSON itself, so only the names tell.
    pub fn in_reply(&self, command: &str, reply: &Reply) -> Option<String> {
        let field = self.checks(command).then(|| self.find(reply))??;
        Some(format!(
            "`{command}` answers with the JSON of a stored record that has the secret field `{field}`. Leave the field out, or \
             say that you mean it with {}",
            self.advice
        ))
    }

    fn find(&self, reply: &Reply) -> Option<&str> {
        match reply {
            Reply::Array(items) => items.iter().find_map(|it| self.find(it)),
            Reply::Map(pairs) => pairs.iter().find_map(|it| self.find(&it.1)),
            Reply::Bytes(body) if self.may_name_secret(body) => {
                self.find_in(&serde_json::from_slice(body).ok()?)
            }
            _ => None,
        }
    }

    /// Spares most answers the parser: each spelling of a name has its first word.
    fn may_name_secret(&self, body: &[u8]) -> bool {
        let mut names = self.stored.iter().flat_map(|it| &it.secrets);
        matches!(body.trim_ascii_start(), [b'{' | b'[', ..])
            && names.any(|(_, name)| {
                let letters = name.bytes().take_while(u8::is_ascii_lowercase).count();
                let word = &name.as_bytes()[..letters.max(1)];
                body.windows(word.len())
                    .any(|it| it.eq_ignore_ascii_case(word))
            })
    }

    fn find_in(&self, json: &Value) -> Option<&str> {
        let members = match json {
            Value::Array(items) => return items.iter().find_map(|it| self.find_in(it)),
            Value::Object(members) => members,
            _ => return None,
        };
        let values: BTreeMap<_, _> = members.iter().map(|it| (spelling(it.0), it.1)).collect();
        let is_empty = |it: &Value| {
            it.is_null() || it == "" || it.as_object().is_some_and(serde_json::Map::is_empty)
        };
        let mut alike = (self.stored.iter())
            .filter(|it| it.required.iter().all(|name| values.contains_key(name)));
        let sent = alike.find_map(|record| {
            record
                .secrets
                .iter()
                .find(|(spelled, name)| match values.get(spelled) {
                    // Each scheme has this sign. A form's errors have the same names, and other texts.
                    Some(Value::String(text)) if record.hashes.contains(name) => text.contains('$'),
                    value => value.is_some_and(|it| !is_empty(it)),
                })
        });
        (sent.map(|it| &*it.1)).or_else(|| members.values().find_map(|it| self.find_in(it)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn leaks() -> Leaks {
        let field =
            |name: &str, secret: bool| json!({"name": name, "type": "text", "secret": secret});
        let (route, response) = (
            json!({"method": "GET"}),
            json!({"record": [{"name": "body", "type": "bytes"}]}),
        );
        let exported = json!({
            "types": {"User": {"record": [field("user_name", false), field("api_key", true)]}},
            "tables": [{"name": "users", "row": {"ref": "User"}}],
            "commands": [
                {"name": "list", "reply": {"list": {"ref": "User"}}},
                {"name": "mine", "reply": {"ref": "User"}, "secret_reply": true},
                {"name": "invite", "reply": {"record": [field("token", true)]}},
                {"name": "page", "reply": response, "route": route},
                {"name": "own-page", "reply": response, "route": route, "secret_reply": true},
            ],
        });
        let secrets = Secrets::new(&exported.to_string()).unwrap();
        Leaks::new(
            &serde_json::from_value(exported).unwrap(),
            &secrets,
            Language::Go,
        )
    }

    #[test]
    fn a_reply_with_a_stored_secret_must_be_declared_secret() {
        let declared = leaks().declared;
        assert_eq!(Vec::from_iter(declared.keys()), ["list"]);
        assert!(declared["list"].starts_with("`list` replies with the secret field `api_key`"));
    }

    #[test]
    fn the_json_of_a_row_with_a_secret_is_found_in_each_spelling() {
        for (body, is_leak) in [
            (json!({"user_name": "ada", "api_key": "k"}), true),
            (
                json!({"all": [{"UserName": "ada", "APIKey": "k", "more": 1}]}),
                true,
            ),
            (json!({"userName": "ada", "apiKey": null}), false),
            (json!({"user_name": "ada", "note": "api_key"}), false),
            (json!({"api_key": "k"}), false),
        ] {
            let reply = Reply::Map(vec![(
                Reply::Text("body".into()),
                Reply::Bytes(body.to_string().into()),
            )]);
            assert_eq!(
                leaks().in_reply("page", &reply).is_some(),
                is_leak,
                "{body}"
            );
            assert_eq!(leaks().in_reply("own-page", &reply), None);
        }
    }
}
