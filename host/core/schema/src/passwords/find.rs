//! Finds the passwords in the arguments of a call, and replaces them.

use hostd_protocol::json;
use serde_bytes::ByteBuf;
use serde_json::{Map, Value, json};

use super::{Password, split_by};
use crate::decode::plain_text;
use crate::route::is_same_name;
use crate::{ABSENT, CommandSpec, Invalid, Kind, Schema, Type};

/// The longest password.
pub const PASSWORD_BYTES_MAX: usize = 1024;

/// The most passwords in one call.
const PASSWORDS_MAX: usize = 4;

/// A password in a call, or the word that a node has put in its place.
pub struct FoundPassword<'a> {
    /// Its type.
    pub declared: &'a Password,
    /// The password, or the word.
    pub text: String,
    /// For an attempt, the values of `by` that the call has.
    pub account: Vec<String>,
    /// The name of its argument.
    name: &'a str,
    /// The position of its argument in the call.
    position: usize,
    /// The names and indexes that lead to it in the argument's JSON. Empty if it is the whole argument.
    steps: Vec<String>,
}

impl FoundPassword<'_> {
    /// The error that it has this problem, such as `must not be empty`.
    pub fn invalid(&self, problem: String) -> Invalid {
        let steps = self.steps.iter().rev();
        let within = |error: Invalid, step: &String| match step.parse() {
            Ok(index) => error.at(index),
            Err(_) => error.within(step),
        };
        steps.fold(Invalid::new(problem), within).within(self.name)
    }

    /// Says where a call has which kinds of passwords. It is empty without any, and has no NUL. Fixed by the cluster version.
    pub fn places(all: &[Self]) -> String {
        let place = |found: &Self| {
            let kind = match found.declared {
                Password::New { lenient: true, .. } => "lenient".into(),
                Password::New { .. } | Password::Hash => "new".into(),
                Password::Attempt { table, .. } => format!("attempt {table}"),
            };
            json!([kind, found.position, found.steps]).to_string()
        };
        all.iter().map(place).collect()
    }

    /// The arguments in which these were found, with a word in the place of each.
    pub fn replace(
        all: &[Self],
        arguments: &[ByteBuf],
        mut word_for: impl FnMut(&Self) -> String,
    ) -> Vec<ByteBuf> {
        let mut arguments = arguments.to_vec();
        for found in all {
            let (argument, word) = (&mut arguments[found.position], word_for(found));
            if found.steps.is_empty() {
                *argument = word.into_bytes().into();
                continue;
            }
            let escaped =
                |step: &String| format!("/{}", step.replace('~', "~0").replace('/', "~1"));
            let pointer: String = found.steps.iter().map(escaped).collect();
            let mut json = json::parse(argument).expect("it was found in this JSON");
            *json.pointer_mut(&pointer).expect("it was found there") = word.into();
            *argument = json.to_string().into_bytes().into();
        }
        arguments
    }
}

impl CommandSpec {
    /// The passwords of a call. It passes over what does not have its type, which [`Schema::check_call`] refuses.
    pub fn find_passwords(&self, arguments: &[ByteBuf]) -> Result<Vec<FoundPassword<'_>>, Invalid> {
        if !self.takes_passwords() {
            return Ok(Vec::new());
        }
        let (schema, declared) = (&**self.schema(), &self.declared().arguments);
        let indexes = self.description().indexes(arguments);
        let is_keyword = |word: &ByteBuf| {
            declared.iter().any(|it| {
                matches!(&it.kind, Kind::Keyword(known) | Kind::Flag(known)
                    if known.as_bytes().eq_ignore_ascii_case(word))
            })
        };
        let mut given = Vec::new();
        for (position, (index, word)) in indexes.zip(arguments).enumerate() {
            match index.map(|index| &declared[index]) {
                // What follows a misspelt keyword may be a password.
                None if !is_keyword(word) => {
                    return Err(Invalid::new("has a word that is no argument"));
                }
                None => {}
                Some(argument) if argument.kind == Kind::Optional && word.as_slice() == ABSENT => {}
                Some(argument) if schema.is_compound(&argument.ty) => {
                    given.push((position, argument, json::parse(word).unwrap_or_default()));
                }
                Some(argument) => {
                    given.push((position, argument, String::from_utf8_lossy(word).into()));
                }
            }
        }
        let mut search = Search {
            schema,
            arguments: given.iter().map(|it| (&*it.1.name, &it.2)).collect(),
            argument: (0, ""),
            steps: Vec::new(),
            found: Vec::new(),
        };
        for (position, argument, json) in &given {
            search.argument = (*position, &argument.name);
            search.value(&argument.ty, json, None);
        }
        if search.found.len() > PASSWORDS_MAX {
            return Err(Invalid::new(format!(
                "has more than {PASSWORDS_MAX} passwords"
            )));
        }
        Ok(search.found)
    }
}

struct Search<'a, 'j> {
    schema: &'a Schema,
    /// All that the call has, by name.
    arguments: Vec<(&'a str, &'j Value)>,
    /// The position and the name of the one that is searched.
    argument: (usize, &'a str),
    steps: Vec<String>,
    found: Vec<FoundPassword<'a>>,
}

/// The record that is nearest around a value.
type Beside<'j> = Option<&'j Map<String, Value>>;

impl<'a> Search<'a, '_> {
    /// The parser of JSON bounds the depth.
    fn value(&mut self, ty: &'a Type, json: &Value, beside: Beside<'_>) {
        if let (Some(declared), Value::String(text)) = (self.schema.password(ty), json) {
            return self.add(declared, text, beside);
        }
        match (self.schema.resolve(ty), json) {
            (Type::Option(inner), _) => self.value(inner, json, beside),
            (Type::Record(fields), Value::Object(object)) => {
                for field in fields {
                    self.child(
                        &field.name,
                        &field.ty,
                        object.get(&field.name),
                        Some(object),
                    );
                }
            }
            (Type::Enum(variants), Value::Object(object)) => {
                for (name, ty) in variants
                    .iter()
                    .filter_map(|it| Some((&it.name, it.ty.as_ref()?)))
                {
                    self.child(name, ty, object.get(name), beside);
                }
            }
            (Type::List(item), Value::Array(items)) => {
                for (index, json) in items.iter().enumerate() {
                    self.child(index, item, Some(json), beside);
                }
            }
            (Type::Tuple(types), Value::Array(items)) => {
                for (index, ty) in types.iter().enumerate() {
                    self.child(index, ty, items.get(index), beside);
                }
            }
            (Type::Map(_, ty), Value::Object(object)) => {
                for (key, json) in object {
                    self.child(key, ty, Some(json), beside);
                }
            }
            (Type::Map(_, ty), Value::Array(pairs)) => {
                for (index, pair) in pairs.iter().enumerate() {
                    self.steps.push(index.to_string());
                    self.child(1, ty, pair.get(1), beside);
                    self.steps.pop();
                }
            }
            _ => {}
        }
    }

    fn child(
        &mut self,
        step: impl std::fmt::Display,
        ty: &'a Type,
        json: Option<&Value>,
        beside: Beside<'_>,
    ) {
        if let Some(json) = json {
            self.steps.push(step.to_string());
            self.value(ty, json, beside);
            self.steps.pop();
        }
    }

    fn add(&mut self, declared: &'a Password, text: &str, beside: Beside<'_>) {
        if self.found.len() > PASSWORDS_MAX {
            return;
        }
        let value_of = |item: &String| {
            let name = split_by(item).1;
            let argument = || Some(self.arguments.iter().find(|it| is_same_name(it.0, name))?.1);
            let json = beside.and_then(|it| it.get(name)).or_else(argument)?;
            (!json.is_null()).then(|| plain_text(json.clone()))
        };
        let account = match declared {
            Password::Attempt { by, .. } => by.iter().map_while(value_of).collect(),
            _ => Vec::new(),
        };
        self.found.push(FoundPassword {
            declared,
            text: text.to_owned(),
            account,
            name: self.argument.1,
            position: self.argument.0,
            steps: self.steps.clone(),
        });
    }
}
