//! From arguments by name, in typed JSON, to arguments by position.

use serde_bytes::ByteBuf;
use serde_json::{Map, Value};

use crate::encode::{base64, scalar_of};
use crate::scalar::{self, Scalar};
use crate::{ABSENT, Argument, Command, Dates, Invalid, Kind, Schema, Type};

/// A value that is given for an argument's name.
pub(crate) trait Named: Sized {
    /// Whether it means the same as no value.
    fn is_absent(&self) -> bool;
    /// Its items, if it is an array.
    fn items(&self) -> Option<&[Self]>;
    /// Its meaning for a flag.
    fn is_set(&self) -> Result<bool, Invalid>;
}

/// Converts one value of an argument to what is sent.
type Word<'a, V> = &'a dyn Fn(&Argument, &V) -> Result<Vec<u8>, Invalid>;

/// An argument of a command, and what the caller gave for it.
struct Given<'a, V> {
    argument: &'a Argument,
    /// `None` if it is missing or null.
    value: Option<&'a V>,
}

impl Schema {
    /// The arguments of a call, from an object that has them by name. `_` and `-` are the same in names.
    pub fn positional(
        &self,
        command: &Command,
        named: &Map<String, Value>,
    ) -> Result<Vec<ByteBuf>, Invalid> {
        let given = named.iter().map(|(name, json)| (name.as_str(), json));
        let words = self.in_order(command, given, &|argument, json| self.word(argument, json))?;
        // Two spellings of one name have passed if one of them is null.
        let spellings = |name| named.keys().filter(|it| is_same_name(it, name)).count();
        let mut nulls = named.iter().filter(|(_, json)| json.is_null());
        match nulls.find(|(name, _)| spellings(name.as_str()) > 1) {
            Some((name, _)) => Err(Invalid::new("is given twice").within(&name.replace('-', "_"))),
            None => Ok(words),
        }
    }

    /// Puts values that are given by name in the order of the command's arguments, with their keywords.
    pub(crate) fn in_order<'a, V: Named + 'a>(
        &self,
        command: &'a Command,
        named: impl Iterator<Item = (&'a str, &'a V)>,
        word_of: Word<'_, V>,
    ) -> Result<Vec<ByteBuf>, Invalid> {
        let given = match_names(command, named)?;
        let mut words: Vec<Vec<u8>> = Vec::with_capacity(given.len());
        // Optional arguments that were left out since the last positional one.
        let mut skipped: Vec<&Argument> = Vec::new();
        let both_repeat = |a: &Given<V>, b: &Given<V>| {
            a.argument.kind == Kind::Repeated && b.argument.kind == Kind::Repeated
        };
        for group in given.chunk_by(both_repeat) {
            let Given { argument, value } = group[0];
            let within = |error: Invalid| error.within(&argument.json_name());
            let word = |value| word_of(argument, value).map_err(within);
            let positional = match (&argument.kind, value) {
                (Kind::Repeated, _) if argument.optional && value.is_none_or(is_empty) => continue,
                (Kind::Repeated, _) => alternating(group, word_of)?,
                (Kind::Required, None) => return Err(Invalid::missing(&argument.json_name())),
                (Kind::Required, Some(value)) if skipped.is_empty() => {
                    words.push(word(value)?);
                    continue;
                }
                (Kind::Required, Some(value)) => vec![word(value)?],
                (Kind::Optional, Some(value)) => {
                    vec![unambiguous(command, word(value)?).map_err(within)?]
                }
                (Kind::Optional, None) => {
                    skipped.push(argument);
                    continue;
                }
                (Kind::Keyword(keyword), Some(value)) => {
                    words.extend([keyword.clone().into(), word(value)?]);
                    continue;
                }
                (Kind::Flag(keyword), Some(value)) => {
                    if value.is_set().map_err(within)? {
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

fn is_empty<V: Named>(value: &V) -> bool {
    value.items().is_some_and(<[V]>::is_empty)
}

/// The items of repeated arguments, one of each in turn.
fn alternating<V: Named>(
    group: &[Given<V>],
    word_of: Word<'_, V>,
) -> Result<Vec<Vec<u8>>, Invalid> {
    let mut columns: Vec<&[V]> = Vec::new();
    for Given { argument, value } in group {
        let name = argument.json_name();
        let items = value.ok_or_else(|| Invalid::missing(&name))?.items();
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
            let word = word_of(argument, &items[index]);
            words.push(word.map_err(|error| error.at(index).within(&argument.json_name()))?);
        }
    }
    Ok(words)
}

fn match_names<'a, V: Named>(
    command: &'a Command,
    named: impl Iterator<Item = (&'a str, &'a V)>,
) -> Result<Vec<Given<'a, V>>, Invalid> {
    let arguments = command.arguments.iter();
    let mut given: Vec<_> = arguments
        .map(|argument| Given {
            argument,
            value: None,
        })
        .collect();
    for (name, value) in named {
        let index = given
            .iter()
            .position(|it| is_same_name(&it.argument.name, name));
        let index = index.ok_or_else(|| Invalid::unknown(name, "argument"))?;
        if !value.is_absent() && given[index].value.replace(value).is_some() {
            return Err(Invalid::new("is given twice").within(&given[index].argument.json_name()));
        }
    }
    Ok(given)
}

fn is_same_name(one: &str, other: &str) -> bool {
    let normal = |byte| if byte == b'-' { b'_' } else { byte };
    one.len() == other.len() && one.bytes().map(normal).eq(other.bytes().map(normal))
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

impl Named for Value {
    fn is_absent(&self) -> bool {
        self.is_null()
    }

    fn items(&self) -> Option<&[Self]> {
        self.as_array().map(Vec::as_slice)
    }

    fn is_set(&self) -> Result<bool, Invalid> {
        let dates = Dates::default();
        let scalar = match self {
            Value::String(text) => scalar::parse(&Type::Bool, text.as_bytes(), dates)?,
            _ => scalar_of(&Type::Bool, self, dates)?,
        };
        Ok(matches!(scalar, Scalar::Bool(true)))
    }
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
