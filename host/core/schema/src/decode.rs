//! From the value encoding to typed JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};

use crate::value::{self, Codec, malformed, tag, take_child, take_field};
use crate::{Dates, Field, Invalid, Schema, Type, calendar, decimal, time, uuid};

impl Schema {
    /// The typed JSON of an encoded value, without its secret fields.
    pub fn value_json(&self, ty: &Type, bytes: &[u8], dates: Dates) -> Result<Value, Invalid> {
        Codec::for_bytes(self, dates, bytes.len()).decode(ty, bytes, 0)
    }
}

impl<'a> Codec<'a> {
    pub(crate) fn decode(
        &mut self,
        ty: &'a Type,
        mut bytes: &[u8],
        depth: usize,
    ) -> Result<Value, Invalid> {
        Ok(match self.enter(ty, depth)? {
            Type::Unit | Type::Option(_) if bytes.is_empty() => Value::Null,
            Type::Option(inner) if bytes[0] == 1 => self.decode(inner, &bytes[1..], depth + 1)?,
            Type::Unit | Type::Option(_) => return Err(malformed()),
            Type::Bool => value::boolean(bytes)?.into(),
            ty @ (Type::F32 | Type::F64) => float_json(ty, value::float(bytes)?),
            Type::Text => str::from_utf8(bytes).map_err(|_| malformed())?.into(),
            Type::FixedBytes(length) if bytes.len() != *length as usize => return Err(malformed()),
            Type::Bytes | Type::FixedBytes(_) => STANDARD.encode(bytes).into(),
            Type::Uuid => uuid::show(&value::uuid(bytes)?).into(),
            Type::List(item) => {
                let mut items = Vec::new();
                while !bytes.is_empty() {
                    items.push(self.decode_child(item, &mut bytes, depth, items.len())?);
                }
                items.into()
            }
            Type::Tuple(types) => {
                let items = (types.iter().enumerate())
                    .map(|(index, ty)| self.decode_child(ty, &mut bytes, depth, index))
                    .collect::<Result<_, _>>()?;
                if !bytes.is_empty() {
                    return Err(malformed());
                }
                Value::Array(items)
            }
            Type::Map(key, value) => {
                let mut pairs = Vec::new();
                while !bytes.is_empty() {
                    let key = self.decode_child(key, &mut bytes, depth, pairs.len())?;
                    pairs.push((
                        key,
                        self.decode_child(value, &mut bytes, depth, pairs.len())?,
                    ));
                }
                map_json(pairs, self.schema.is_object_key(key))
            }
            Type::Record(fields) => self.decode_record(fields, bytes, depth)?,
            Type::Enum(variants) => {
                let (variant, bytes) = value::variant(variants, bytes)?;
                let name = variant.name.as_str();
                let Some(ty) = &variant.ty else {
                    return Ok(name.into());
                };
                let json = self.decode(ty, bytes, depth + 1);
                variant_json(name, json.map_err(|error| error.within(name))?)
            }
            ty @ (Type::I64 | Type::U64) if self.has_json_numbers => {
                let number = value::integer(ty, bytes)?;
                i64::try_from(number).map_or_else(|_| number.to_string().into(), Value::from)
            }
            ty => integer_json(ty, value::integer(ty, bytes)?, self.dates),
        })
    }

    fn decode_child(
        &mut self,
        ty: &'a Type,
        bytes: &mut &[u8],
        depth: usize,
        index: usize,
    ) -> Result<Value, Invalid> {
        take_child(bytes)
            .and_then(|child| self.decode(ty, child, depth + 1))
            .map_err(|error| error.at(index))
    }

    fn decode_record(
        &mut self,
        fields: &'a [Field],
        mut bytes: &[u8],
        depth: usize,
    ) -> Result<Value, Invalid> {
        let mut slots: Vec<_> = fields
            .iter()
            .map(|field| (tag(&field.name), None))
            .collect();
        while !bytes.is_empty() {
            let (stored, value) = take_field(&mut bytes)?;
            self.spend(slots.len())?;
            if let Some((_, slot)) = slots.iter_mut().find(|(tag, _)| *tag == stored) {
                *slot = Some(value);
            }
        }
        let mut object = Map::new();
        for (field, (_, slot)) in fields.iter().zip(slots) {
            let (ty, is_optional) = self.schema.without_option(&field.ty);
            let default = if slot.is_none() {
                self.default_of(field)?
            } else {
                None
            };
            let json = match slot.or(default.as_deref()) {
                None if !is_optional => return Err(Invalid::missing(&field.name)),
                _ if field.secret && !self.shows_secrets => continue,
                // Null would be a value of this nullable field.
                None if matches!(ty, Type::Option(_)) => continue,
                None => {
                    let bytes = field.name.len() + r#""":null,"#.len();
                    let Some(left) = self.absent_bytes_left.checked_sub(bytes) else {
                        continue;
                    };
                    self.absent_bytes_left = left;
                    Value::Null
                }
                Some(bytes) => self
                    .decode(ty, bytes, depth + 1)
                    .map_err(|error| error.within(&field.name))?,
            };
            object.insert(field.name.clone(), json);
        }
        Ok(object.into())
    }
}

/// A value that is stored as an integer, and is in the range of its type.
pub(crate) fn integer_json(ty: &Type, number: i128, dates: Dates) -> Value {
    match ty {
        Type::Time => dates.show(number as u64).into(),
        Type::Duration => time::show_duration(number as u64).into(),
        Type::Timestamp => calendar::show_timestamp(number).into(),
        Type::Date => calendar::show_date(number).into(),
        Type::Decimal(scale) => decimal::show(number, *scale).into(),
        Type::I64 | Type::U64 => number.to_string().into(),
        _ => (number as i64).into(),
    }
}

pub(crate) fn float_json(ty: &Type, number: f64) -> Value {
    match number {
        f64::INFINITY => "Infinity".into(),
        f64::NEG_INFINITY => "-Infinity".into(),
        _ if number.is_nan() => "NaN".into(),
        // The shortest digits of the `f32`: 0.1, not 0.10000000149011612.
        _ if *ty == Type::F32 && (number as f32).is_finite() => {
            (number as f32).to_string().parse().unwrap_or(number).into()
        }
        _ => number.into(),
    }
}

pub(crate) fn variant_json(name: &str, value: Value) -> Value {
    Map::from_iter([(name.to_owned(), value)]).into()
}

pub(crate) fn map_json(pairs: Vec<(Value, Value)>, is_object: bool) -> Value {
    let pairs = pairs.into_iter();
    if is_object {
        Value::Object(pairs.map(|(key, value)| (plain_text(key), value)).collect())
    } else {
        pairs
            .map(|(key, value)| Value::Array(vec![key, value]))
            .collect()
    }
}

/// A scalar of JSON without quotes.
pub(crate) fn plain_text(json: Value) -> String {
    match json {
        Value::String(text) => text,
        other => other.to_string(),
    }
}
