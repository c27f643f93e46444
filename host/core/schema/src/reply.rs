//! From a reply to typed JSON.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hostd_protocol::{Reply, json};
use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::decode::{float_json, integer_json, plain_text};
use crate::scalar::parse_integer;
use crate::{Dates, Field, Schema, Style, Type};

/// The largest integer up to which JavaScript reads all integers exactly.
const EXACT_MAX: u64 = 1 << 53;

/// What JSON has for an optional field that a reply does not have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Absent {
    Null,
    /// Nothing, so that the JSON is not much larger than the reply.
    LeftOut,
}

impl Schema {
    /// The typed JSON of a reply. A part of it that does not fit its type is shown as `any`.
    pub fn reply_json(&self, ty: &Type, reply: &Reply, dates: Dates) -> Value {
        self.typed_json(ty, reply, dates, Absent::Null)
    }

    pub(crate) fn typed_json(
        &self,
        ty: &Type,
        reply: &Reply,
        dates: Dates,
        absent: Absent,
    ) -> Value {
        let writer = JsonWriter {
            schema: self,
            dates,
            absent,
            styles: &[],
        };
        serde_json::to_value(Typed(&writer, ty, reply)).expect("all keys are text")
    }

    /// The text of [`Self::reply_json`]. It makes no tree of values, which would take longer than the text.
    pub fn reply_json_text(&self, ty: &Type, reply: &Reply, dates: Dates) -> Vec<u8> {
        self.styled_json_text(ty, reply, dates, &[])
    }

    pub(crate) fn styled_json_text(
        &self,
        ty: &Type,
        reply: &Reply,
        dates: Dates,
        styles: &[Style],
    ) -> Vec<u8> {
        let writer = JsonWriter {
            schema: self,
            dates,
            absent: Absent::Null,
            styles,
        };
        let mut text = Vec::with_capacity(1 << 10);
        writer.write(ty, reply, &mut text);
        text
    }
}

/// What is the same for all parts of a reply.
pub(crate) struct JsonWriter<'a> {
    pub(crate) schema: &'a Schema,
    pub(crate) dates: Dates,
    pub(crate) absent: Absent,
    pub(crate) styles: &'a [Style],
}

/// A part of a reply, with its type. The reply's own depth, which is limited, bounds the recursion.
struct Typed<'a>(&'a JsonWriter<'a>, &'a Type, &'a Reply);

impl Serialize for Typed<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let Self(writer, ty, reply) = *self;
        let (schema, child) = (writer.schema, |ty, reply| Typed(writer, ty, reply));
        // A nullable field has two options.
        let (ty, _) = schema.without_option(schema.without_option(ty).0);
        match (ty, reply) {
            (Type::Text, Reply::Text(text)) => return out.serialize_str(text),
            (Type::List(ty), Reply::Array(items)) => {
                return out.collect_seq(items.iter().map(|item| child(ty, item)));
            }
            (Type::Tuple(types), Reply::Array(items)) if types.len() == items.len() => {
                return out.collect_seq(types.iter().zip(items).map(|(ty, item)| child(ty, item)));
            }
            (Type::Map(key, value), Reply::Map(pairs)) if schema.is_object_key(key) => {
                let name = |it| plain_text(schema.typed_json(key, it, writer.dates, writer.absent));
                let pairs = pairs.iter().map(|it| (name(&it.0), child(value, &it.1)));
                return pairs.collect::<BTreeMap<_, _>>().serialize(out);
            }
            (Type::Map(key, value), Reply::Map(pairs)) => {
                let pairs = pairs.iter();
                return out.collect_seq(pairs.map(|it| [child(key, &it.0), child(value, &it.1)]));
            }
            (Type::Record(fields), Reply::Map(pairs)) => {
                if let Some(members) = writer.members(fields, pairs) {
                    return out.collect_map(members);
                }
            }
            (Type::Enum(variants), Reply::Map(pairs)) => {
                if let [(name, value)] = pairs.as_slice()
                    && let Some(name) = text_of(name)
                    && let Some(variant) = variants.iter().find(|variant| variant.name == name)
                    && let Some(ty) = &variant.ty
                {
                    return out.collect_map([(name, child(ty, value))]);
                }
            }
            _ => {}
        }
        let mut json = scalar_json(ty, reply, writer.dates).unwrap_or_else(|| any_json(reply));
        restyle(writer.styles, ty, &mut json);
        json.serialize(out)
    }
}

impl<'a> JsonWriter<'a> {
    pub(crate) fn write(&self, ty: &Type, reply: &Reply, out: &mut Vec<u8>) {
        serde_json::to_writer(out, &Typed(self, ty, reply)).expect("all keys are text");
    }

    /// The members of a record's object, sorted by name. `None` if a name is not text.
    fn members(
        &'a self,
        fields: &'a [Field],
        pairs: &'a [(Reply, Reply)],
    ) -> Option<Vec<(&'a str, Typed<'a>)>> {
        let mut members = Vec::with_capacity(fields.len());
        let mut is_as_declared = pairs.len() == fields.len();
        // Backwards, because the last of two equal names counts, and `dedup` keeps the first.
        for (place, (name, reply)) in pairs.iter().enumerate().rev() {
            let name = text_of(name)?;
            let field = fields.get(place).filter(|field| field.name == name);
            is_as_declared &= field.is_some();
            let field = field.or_else(|| fields.iter().find(|field| field.name == name));
            let ty = field.map_or(&Type::Any, |field| &field.ty);
            members.push((name, Typed(self, ty, reply)));
        }
        if !is_as_declared && self.absent == Absent::Null {
            let optional = fields.iter().filter(|field| {
                self.schema.without_option(&field.ty).1 && !self.schema.is_nullable(field)
            });
            let null = |field: &'a Field| (&*field.name, Typed(self, &Type::Any, &Reply::Nil));
            members.extend(optional.map(null));
        }
        members.sort_by_key(|(name, _)| *name);
        members.dedup_by_key(|(name, _)| *name);
        Some(members)
    }
}

/// `None` if the reply does not fit the type, or looks the same as `any`.
fn scalar_json(ty: &Type, reply: &Reply, dates: Dates) -> Option<Value> {
    let integer = |number: i128| {
        ty.stored_integers()?
            .contains(&number)
            .then(|| integer_json(ty, number, dates))
    };
    Some(match (ty, reply) {
        (Type::Unit, Reply::Ok) => Value::Null,
        (Type::Bool, Reply::Integer(number @ (0 | 1))) => (*number == 1).into(),
        (Type::F32 | Type::F64, Reply::Double(number)) => float_json(ty, *number),
        (Type::Bytes | Type::FixedBytes(_), _) => STANDARD.encode(bytes_of(reply)?).into(),
        (Type::U64 | Type::Time, Reply::Text(digits)) => {
            integer(parse_integer(digits.as_bytes())?)?
        }
        // They are text. An integer, such as a caller's `time`, has another meaning than the stored one.
        (Type::Timestamp | Type::Date | Type::Decimal(_), _) => return None,
        (_, Reply::Integer(number)) => integer((*number).into())?,
        _ => return None,
    })
}

/// Changes a scalar of typed JSON to what a route with these styles sends.
pub(crate) fn restyle(styles: &[Style], ty: &Type, json: &mut Value) {
    let has = |style| styles.contains(&style);
    let styled = json.as_str().and_then(|text| match ty {
        Type::U64 if has(Style::Int64Numbers) => text.parse::<u64>().ok().map(Value::from),
        Type::I64 if has(Style::Int64Numbers) => text.parse::<i64>().ok().map(Value::from),
        Type::Timestamp | Type::Time if has(Style::Milliseconds) && !text.contains('.') => {
            Some(format!("{}.000Z", text.strip_suffix('Z')?).into())
        }
        _ => None,
    });
    if let Some(styled) = styled {
        *json = styled;
    }
}

pub(crate) fn bytes_of(reply: &Reply) -> Option<&[u8]> {
    match reply {
        Reply::Text(text) => Some(text.as_bytes()),
        Reply::Bytes(bytes) => Some(bytes),
        _ => None,
    }
}

pub(crate) fn text_of(reply: &Reply) -> Option<&str> {
    match reply {
        Reply::Text(text) => Some(text),
        _ => str::from_utf8(bytes_of(reply)?).ok(),
    }
}

fn any_json(reply: &Reply) -> Value {
    let mut json = json::of_reply(reply);
    quote_large_integers(&mut json);
    json
}

fn quote_large_integers(json: &mut Value) {
    match json {
        Value::Number(number)
            if number
                .as_i64()
                .is_some_and(|n| n.unsigned_abs() > EXACT_MAX) =>
        {
            *json = number.to_string().into();
        }
        Value::Array(items) => items.iter_mut().for_each(quote_large_integers),
        Value::Object(object) => object.values_mut().for_each(quote_large_integers),
        _ => {}
    }
}
