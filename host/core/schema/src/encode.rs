//! From typed JSON to the value encoding.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hostd_protocol::float::F32_INTEGER_MAX;
use hostd_protocol::json::{self, JsonError};
use serde_json::{Map, Value};

use crate::route::is_same_name;
use crate::scalar::{self, Scalar, mismatch};
use crate::value::{Codec, UnknownFields, push_child, tag, take_child};
use crate::{Dates, Field, Invalid, Schema, Type, Variant, decimal, time};

/// Rust does not promise the bits of its own NaN, and all replicas must write the same ones.
pub(crate) const NAN: f64 = f64::from_bits(0x7ff8_0000_0000_0000);

impl Schema {
    /// Checks typed JSON, and returns its value encoding.
    pub fn encode_json(&self, ty: &Type, json: &Value, dates: Dates) -> Result<Vec<u8>, Invalid> {
        let mut out = Vec::new();
        Codec::new(self, dates).encode(ty, json, 0, &mut out)?;
        Ok(out)
    }
}

/// It has no position, because that would come from a library.
pub(crate) fn repeated_name() -> Invalid {
    Invalid::new("has an object that repeats a name; give each name once")
}

impl<'a> Codec<'a> {
    /// Parses JSON that a caller has given.
    pub(crate) fn parse(&self, text: &[u8]) -> Result<Value, Invalid> {
        let parsed = if self.is_strict {
            json::parse(text)
        } else {
            serde_json::from_slice(text).map_err(JsonError::Malformed)
        };
        parsed.map_err(|error| match error {
            JsonError::Malformed(_) => Invalid::must_be("valid JSON"),
            JsonError::RepeatedName { .. } => repeated_name(),
        })
    }

    pub(crate) fn encode(
        &mut self,
        ty: &'a Type,
        json: &Value,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        match (self.enter(ty, depth)?, json) {
            (Type::Unit | Type::Option(_), Value::Null) => Ok(()),
            (Type::Unit, _) => Err(Invalid::must_be("null")),
            (Type::Option(inner), _) => {
                out.push(1);
                self.encode(inner, json, depth + 1, out)
            }
            (Type::List(item), Value::Array(items)) => {
                self.encode_items(std::iter::repeat(&**item), items, depth, out)
            }
            (Type::List(_), _) => Err(Invalid::must_be("an array")),
            (Type::Tuple(types), Value::Array(items)) if types.len() == items.len() => {
                self.encode_items(types.iter(), items, depth, out)
            }
            (Type::Tuple(types), _) => Err(Invalid::must_be(format_args!(
                "an array of length {}",
                types.len()
            ))),
            (Type::Map(key, value), _) => self.encode_map([key, value], json, depth, out),
            (Type::Record(fields), Value::Object(object)) => {
                self.encode_record(fields, object, depth, out)
            }
            (Type::Record(_), _) => Err(Invalid::must_be("an object")),
            (ty @ Type::Enum(variants), Value::Object(object)) => {
                let (name, inner, json) =
                    variant_with_value(variants, object).ok_or_else(|| mismatch(ty))?;
                out.extend(tag(name));
                self.encode(inner, json, depth + 1, out)
                    .map_err(|error| error.within(name))
            }
            (ty @ (Type::Bytes | Type::FixedBytes(_)), _) => {
                scalar::parse(ty, &base64(json)?, self.dates)?.encode(out);
                Ok(())
            }
            (ty, _) => {
                if self.is_strict {
                    check_float(ty, json)?;
                }
                if self.refuses_nan && matches!(ty, Type::F32 | Type::F64) && json == "NaN" {
                    return Err(Invalid::must_be("a number, and not NaN"));
                }
                scalar_of(ty, json, self.dates)?.encode(out);
                self.check_exact(ty, json.as_str().unwrap_or_default().as_bytes())
            }
        }
    }

    fn encode_items(
        &mut self,
        types: impl Iterator<Item = &'a Type>,
        items: &[Value],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        for (index, (ty, item)) in types.zip(items).enumerate() {
            push_child(out, |out| self.encode(ty, item, depth + 1, out))
                .map_err(|error| error.at(index))?;
        }
        Ok(())
    }

    /// Errors name an entry by its position, because its key is a value.
    fn encode_map(
        &mut self,
        [key_type, value_type]: [&'a Type; 2],
        json: &Value,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        let (is_object, start) = (self.schema.is_object_key(key_type), out.len());
        let mut push = |index: usize, key: &Value, value: &Value| {
            for (part, ty, json) in [("key", key_type, key), ("value", value_type, value)] {
                push_child(out, |out| self.encode(ty, json, depth + 1, out))
                    .map_err(|error| error.within(part).at(index))?;
            }
            Ok(())
        };
        match json {
            Value::Object(object) if is_object => (object.iter().enumerate())
                .try_for_each(|(index, (key, value))| push(index, &key.as_str().into(), value)),
            Value::Array(pairs) => {
                pairs.iter().enumerate().try_for_each(|(index, pair)| {
                    match pair.as_array().map(Vec::as_slice) {
                        Some([key, value]) => push(index, key, value),
                        _ => Err(Invalid::must_be("a pair of a key and a value").at(index)),
                    }
                })
            }
            _ if is_object => Err(Invalid::must_be("an object")),
            _ => Err(Invalid::must_be("an array of pairs")),
        }?;
        // The names of an object differ, and each key has only one spelling as a name.
        if self.is_strict && json.is_array() {
            check_distinct_keys(&out[start..])?;
        }
        Ok(())
    }

    fn encode_record(
        &mut self,
        fields: &'a [Field],
        object: &Map<String, Value>,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        // Unknown names come first: a misspelt field is also a missing one.
        let known = fields
            .iter()
            .filter(|field| object.contains_key(&field.name));
        if self.unknown_fields == UnknownFields::Refuse
            && known.count() < object.len()
            && let Some(name) = object
                .keys()
                .find(|name| fields.iter().all(|field| field.name != **name))
        {
            return Err(Invalid::unknown(name, "field"));
        }
        for field in fields {
            let (ty, is_optional) = self.schema.without_option(&field.ty);
            let mut given = object.get(&field.name);
            if given.is_none() && self.unknown_fields == UnknownFields::MatchOrSkip {
                given = spelt_otherwise(&field.name, fields, object)?;
            }
            let is_nullable = matches!(ty, Type::Option(_));
            match given {
                None if is_nullable && field.required => return Err(Invalid::missing(&field.name)),
                Some(Value::Null) if is_nullable => {
                    out.extend(tag(&field.name));
                    out.push(0);
                }
                None | Some(Value::Null) if is_optional => {}
                None if field.default.is_some() => self.push_default(field, out)?,
                None => return Err(Invalid::missing(&field.name)),
                Some(json) => {
                    out.extend(tag(&field.name));
                    push_child(out, |out| self.encode(ty, json, depth + 1, out))
                        .map_err(|error| error.within(&field.name))?;
                }
            }
        }
        Ok(())
    }
}

/// Refuses an encoded map that has a key twice. Different JSON can be the same key, as `1` and `"1"` are.
fn check_distinct_keys(mut map: &[u8]) -> Result<(), Invalid> {
    let mut keys = BTreeSet::new();
    while !map.is_empty() {
        if !keys.insert(take_child(&mut map)?) {
            let error = Invalid::new("is that of an earlier pair; give each key once");
            return Err(error.within("key").at(keys.len()));
        }
        take_child(&mut map)?;
    }
    Ok(())
}

/// As [`scalar::check_digits`]. A string is checked too, because [`json::parse`] makes one of a number that no float holds.
fn check_float(ty: &Type, json: &Value) -> Result<(), Invalid> {
    match (ty, json) {
        (Type::F32 | Type::F64, Value::String(text)) => scalar::check_digits(ty, text.as_bytes()),
        (Type::F32 | Type::F64, Value::Number(number))
            if number
                .as_f64()
                .is_some_and(|it| it.abs() >= F32_INTEGER_MAX) =>
        {
            scalar::check_digits(ty, number.to_string().as_bytes())
        }
        _ => Ok(()),
    }
}

/// The value of a field that an object has in another spelling. A name that the record has stands only for its own field.
fn spelt_otherwise<'j>(
    name: &str,
    fields: &[Field],
    object: &'j Map<String, Value>,
) -> Result<Option<&'j Value>, Invalid> {
    let mut found = object.iter().filter(|(key, _)| {
        is_same_name(key, name) && fields.iter().all(|field| field.name != **key)
    });
    let Some((_, json)) = found.next() else {
        return Ok(None);
    };
    let alike = fields
        .iter()
        .filter(|field| is_same_name(&field.name, name));
    if found.next().is_some() || alike.count() > 1 {
        let problem = "is ambiguous: several names differ only in case, `-` or `_`; spell it as the sender does";
        return Err(Invalid::new(problem).within(name));
    }
    Ok(Some(json))
}

/// The name, the type and the value in `{"name": value}`.
fn variant_with_value<'t, 'j>(
    variants: &'t [Variant],
    object: &'j Map<String, Value>,
) -> Option<(&'t str, &'t Type, &'j Value)> {
    let (name, json) = object.iter().next().filter(|_| object.len() == 1)?;
    let variant = variants.iter().find(|variant| variant.name == *name)?;
    Some((&variant.name, variant.ty.as_ref()?, json))
}

pub(crate) fn base64(json: &Value) -> Result<Vec<u8>, Invalid> {
    let bytes = json.as_str().and_then(|text| STANDARD.decode(text).ok());
    bytes.ok_or_else(|| Invalid::must_be("bytes in base64"))
}

/// Reads a scalar other than bytes.
pub(crate) fn scalar_of<'j>(
    ty: &Type,
    json: &'j Value,
    dates: Dates,
) -> Result<Scalar<'j>, Invalid> {
    let scalar = match (ty, json) {
        (Type::Bool, _) => json.as_bool().map(Scalar::Bool),
        (Type::F32 | Type::F64, Value::String(text)) => match text.as_str() {
            "NaN" => Some(Scalar::Float(NAN)),
            "Infinity" => Some(Scalar::Float(f64::INFINITY)),
            "-Infinity" => Some(Scalar::Float(f64::NEG_INFINITY)),
            _ => None,
        },
        (Type::F32 | Type::F64, _) => {
            let number = json.as_f64().ok_or_else(|| mismatch(ty))?;
            Some(Scalar::Float(scalar::fit_float(ty, number)?))
        }
        (Type::Time, _) => {
            let date = json
                .as_str()
                .and_then(|text| time::exactly(text, time::parse_date));
            date.map(|date| Scalar::Integer(dates.time_of(date).into()))
        }
        (_, Value::String(text)) => return scalar::parse(ty, text.as_bytes(), dates),
        (Type::Text, _) => return Err(Invalid::must_be("text")),
        (Type::Decimal(scale), Value::Number(number)) => {
            let whole = number.as_i128().ok_or_else(scalar::inexact)?;
            decimal::parse(&whole.to_string(), *scale).map(Scalar::Integer)
        }
        (_, Value::Number(number)) => match number.as_i128() {
            Some(number) => Some(Scalar::Integer(scalar::fit_integer(ty, number)?)),
            None => None,
        },
        _ => None,
    };
    scalar.ok_or_else(|| mismatch(ty))
}
