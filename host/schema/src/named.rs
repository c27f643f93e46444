//! From arguments by name, in typed JSON, to arguments by position.

use serde_bytes::ByteBuf;
use serde_json::{Map, Value};

use crate::encode::{base64, scalar_of};
use crate::scalar::{self, Scalar};
use crate::{ABSENT, Argument, Command, Dates, Invalid, Kind, Schema, Type};

/// An argument of a command, and what the caller gave for it.
struct Given<'a> {
    argument: &'a Argument,
    /// `None` if it is missing or null.
    json: Option<&'a Value>,
}

impl Schema {
    /// The arguments of a call, from an object that has them by name. `_` and `-` are the same in names.
    pub fn positional(
        &self,
        command: &Command,
        named: &Map<String, Value>,
    ) -> Result<Vec<ByteBuf>, Invalid> {
        let given = match_names(command, named)?;
        let mut words: Vec<Vec<u8>> = Vec::new();
        // Optional arguments that were left out since the last positional one.
        let mut skipped: Vec<&Argument> = Vec::new();
        let both_repeat = |a: &Given, b: &Given| {
            a.argument.kind == Kind::Repeated && b.argument.kind == Kind::Repeated
        };
        for group in given.chunk_by(both_repeat) {
            let Given { argument, json } = group[0];
            let within = |error: Invalid| error.within(&argument.json_name());
            let word = |json| self.word(argument, json).map_err(within);
            let positional = match (&argument.kind, json) {
                (Kind::Repeated, _) => self.alternating(group)?,
                (Kind::Required, None) => return Err(Invalid::missing(&argument.json_name())),
                (Kind::Required, Some(json)) => vec![word(json)?],
                (Kind::Optional, Some(json)) => {
                    vec![unambiguous(command, word(json)?).map_err(within)?]
                }
                (Kind::Optional, None) => {
                    skipped.push(argument);
                    continue;
                }
                (Kind::Keyword(keyword), Some(json)) => {
                    words.extend([keyword.clone().into(), word(json)?]);
                    continue;
                }
                (Kind::Flag(keyword), Some(json)) => {
                    if is_set(json).map_err(within)? {
                        words.push(keyword.clone().into());
                    }
                    continue;
                }
                (Kind::Keyword(_) | Kind::Flag(_), None) => continue,
            };
            for earlier in skipped.drain(..) {
                // A plugin without a schema would take the marker for a value.
                if !self.declared {
                    let problem =
                        format!("can only be given together with `{}`", earlier.json_name());
                    return Err(within(Invalid::new(problem)));
                }
                words.push(ABSENT.into());
            }
            words.extend(positional);
        }
        Ok(words.into_iter().map(ByteBuf::from).collect())
    }

    /// The items of repeated arguments, one of each in turn.
    fn alternating(&self, group: &[Given]) -> Result<Vec<Vec<u8>>, Invalid> {
        let mut columns: Vec<&[Value]> = Vec::new();
        for Given { argument, json } in group {
            let name = argument.json_name();
            let items = json.ok_or_else(|| Invalid::missing(&name))?.as_array();
            let Some(items) = items.filter(|items| !items.is_empty()) else {
                return Err(Invalid::must_be("an array with at least one item").within(&name));
            };
            if columns
                .first()
                .is_some_and(|first| first.len() != items.len())
            {
                let first = group[0].argument.json_name();
                return Err(
                    Invalid::new(format!("must have as many items as `{first}`")).within(&name),
                );
            }
            columns.push(items);
        }
        let mut words = Vec::new();
        for index in 0..columns[0].len() {
            for (Given { argument, .. }, items) in group.iter().zip(&columns) {
                let word = self.word(argument, &items[index]);
                words.push(word.map_err(|error| error.at(index).within(&argument.json_name()))?);
            }
        }
        Ok(words)
    }

    /// One value as it is sent.
    fn word(&self, argument: &Argument, json: &Value) -> Result<Vec<u8>, Invalid> {
        let ty = self.resolve(&argument.ty);
        if argument.unchecked {
            return lenient_word(json);
        }
        // The machine converts dates when it checks the call.
        let dates = Dates::default();
        if self.is_compound(ty) {
            self.encode_json(ty, json, dates)?;
            return Ok(json.to_string().into());
        }
        let word = match (ty, json) {
            (Type::Bytes | Type::FixedBytes(_), _) if argument.key || json.is_object() => {
                lenient_word(json)?
            }
            (Type::Bytes | Type::FixedBytes(_), _) => base64(json)?,
            (_, Value::String(text)) => text.clone().into(),
            _ => {
                scalar_of(ty, json, dates)?;
                json.to_string().into()
            }
        };
        scalar::check_argument(ty, &word)?;
        Ok(word)
    }
}

impl Argument {
    /// Its name in JSON, which has `_` for `-`.
    pub fn json_name(&self) -> String {
        self.name.replace('-', "_")
    }
}

fn match_names<'a>(
    command: &'a Command,
    named: &'a Map<String, Value>,
) -> Result<Vec<Given<'a>>, Invalid> {
    let arguments = command.arguments.iter();
    let names: Vec<_> = arguments.clone().map(Argument::json_name).collect();
    let mut given: Vec<_> = arguments
        .map(|argument| Given {
            argument,
            json: None,
        })
        .collect();
    for (name, json) in named {
        let normal = name.replace('-', "_");
        let index = names.iter().position(|known| *known == normal);
        let index = index.ok_or_else(|| Invalid::unknown(name, "argument"))?;
        if !json.is_null() && given[index].json.replace(json).is_some() {
            return Err(Invalid::new("is given twice").within(&normal));
        }
    }
    Ok(given)
}

/// Refuses a value of an optional positional argument that the guest would take for something else.
fn unambiguous(command: &Command, word: Vec<u8>) -> Result<Vec<u8>, Invalid> {
    let is_keyword = command.arguments.iter().any(|argument| {
        matches!(&argument.kind, Kind::Keyword(keyword) | Kind::Flag(keyword)
            if keyword.as_bytes().eq_ignore_ascii_case(&word))
    });
    if is_keyword {
        return Err(Invalid::new("cannot be one of the command's keywords"));
    }
    if word == ABSENT {
        return Err(Invalid::new("cannot be the marker for an absent argument"));
    }
    Ok(word)
}

fn is_set(json: &Value) -> Result<bool, Invalid> {
    let dates = Dates::default();
    let scalar = match json {
        Value::String(text) => scalar::parse(&Type::Bool, text.as_bytes(), dates)?,
        _ => scalar_of(&Type::Bool, json, dates)?,
    };
    Ok(matches!(scalar, Scalar::Bool(true)))
}

/// A value whose syntax only the plugin knows.
fn lenient_word(json: &Value) -> Result<Vec<u8>, Invalid> {
    match json {
        Value::String(text) => Ok(text.clone().into()),
        Value::Number(_) | Value::Bool(_) => Ok(json.to_string().into()),
        Value::Object(object) if object.len() == 1 && object.contains_key("base64") => {
            base64(&object["base64"])
        }
        _ => Err(Invalid::must_be(r#"text, a number or {"base64": ...}"#)),
    }
}
