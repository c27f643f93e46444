//! From the keys and states of jobs to typed JSON. All SDKs pack them as `guest-sdk/src/state/key.rs` and `value.rs` do.
//!
//! Only tools show the results, so no outcome of an entry depends on them.

use serde_json::{Map, Value};

use crate::decode::{float_json, integer_json, plain_text, variant_json};
use crate::value::{Codec, malformed, not_a_value, take_child, unknown_variant};
use crate::{Dates, Invalid, Job, Schema, Type};

impl Schema {
    /// The kind of jobs that are stored under this name.
    pub fn job_named(&self, name: &[u8]) -> Option<&Job> {
        self.jobs.iter().find(|job| job.name.as_bytes() == name)
    }

    /// The typed JSON of a job's key, and its parts as a caller would write them in arguments.
    pub fn job_key(
        &self,
        job: &Job,
        mut key: &[u8],
        dates: Dates,
    ) -> Result<(Value, Vec<Vec<u8>>), Invalid> {
        let mut parts = Vec::new();
        let mut codec = Codec::for_bytes(self, dates, key.len());
        let json = codec.unpack_key(&job.key, &mut key, &mut parts, 0)?;
        key.is_empty()
            .then_some((json, parts))
            .ok_or_else(malformed)
    }

    /// The typed JSON of a job's state, without its secret fields.
    pub fn job_state(&self, job: &Job, mut state: &[u8], dates: Dates) -> Result<Value, Invalid> {
        // Alone, these need no length.
        if matches!(self.resolve(&job.state), Type::Text | Type::Bytes) {
            return self.value_json(&job.state, state, dates);
        }
        let json = Codec::for_bytes(self, dates, state.len()).unpack(&job.state, &mut state, 0)?;
        state.is_empty().then_some(json).ok_or_else(malformed)
    }
}

impl<'a> Codec<'a> {
    fn unpack_key(
        &mut self,
        ty: &'a Type,
        input: &mut &[u8],
        parts: &mut Vec<Vec<u8>>,
        depth: usize,
    ) -> Result<Value, Invalid> {
        let ty = self.enter(ty, depth)?;
        let bytes = match ty {
            Type::Unit => return Ok(Value::Null),
            Type::Tuple(items) => {
                let item = |ty| self.unpack_key(ty, input, parts, depth + 1);
                return items.iter().map(item).collect();
            }
            Type::Text | Type::Bytes => take_escaped(input)?,
            Type::FixedBytes(length) => take(input, *length as usize)?.to_vec(),
            Type::Bool | Type::Uuid => {
                let json = self.unpack(ty, input, depth)?;
                parts.push(plain_text(json.clone()).into_bytes());
                return Ok(json);
            }
            _ => {
                // Keys sort as their bytes do: big-endian, with the sign flipped.
                let (width, is_signed) = integer_layout(ty)?;
                let mut digits = take(input, width)?.to_vec();
                digits[0] ^= if is_signed { 0x80 } else { 0 };
                digits.reverse();
                let json = self.unpack_integer(ty, &mut &digits[..])?;
                parts.push(plain_text(json.clone()).into_bytes());
                return Ok(json);
            }
        };
        let json = self.decode(ty, &bytes, depth)?;
        parts.push(bytes);
        Ok(json)
    }

    fn unpack(&mut self, ty: &'a Type, input: &mut &[u8], depth: usize) -> Result<Value, Invalid> {
        let (ty, inner) = (self.enter(ty, depth)?, depth + 1);
        match ty {
            Type::Unit => Ok(Value::Null),
            Type::Bool => self.decode(ty, take(input, 1)?, depth),
            Type::FixedBytes(length) => self.decode(ty, take(input, *length as usize)?, depth),
            Type::Uuid => self.decode(ty, take(input, 16)?, depth),
            Type::F64 => self.decode(ty, take(input, 8)?, depth),
            Type::F32 => {
                let bytes = take(input, 4)?.try_into().map_err(|_| malformed())?;
                Ok(float_json(ty, f32::from_le_bytes(bytes).into()))
            }
            Type::Option(item) => match take(input, 1)? {
                [0] => Ok(Value::Null),
                [1] => self.unpack(item, input, inner),
                _ => Err(malformed()),
            },
            Type::List(item) => (0..take_count(input)?)
                .map(|_| self.unpack(item, input, inner))
                .collect(),
            Type::Tuple(items) => (items.iter())
                .map(|item| self.unpack(item, input, inner))
                .collect(),
            Type::PackedRecord(fields) => {
                let mut object = Map::new();
                for field in fields {
                    let json = self.unpack(&field.ty, input, inner)?;
                    if !field.secret {
                        object.insert(field.name.clone(), json);
                    }
                }
                Ok(object.into())
            }
            Type::PackedEnum(variants) => {
                let variant = variants.get(usize::from(take(input, 1)?[0]));
                let variant = variant.ok_or_else(unknown_variant)?;
                Ok(match &variant.ty {
                    Some(ty) => variant_json(&variant.name, self.unpack(ty, input, inner)?),
                    None => variant.name.as_str().into(),
                })
            }
            // The Rust SDK declares a newtype so, and stores only what it holds.
            Type::Record(fields) if matches!(&fields[..], [it] if it.name == "0" && !it.secret) => {
                self.decode(&fields[0].ty, take_child(input)?, inner)
            }
            Type::Text | Type::Bytes | Type::Record(_) | Type::Enum(_) | Type::Map(..) => {
                self.decode(ty, take_child(input)?, depth)
            }
            _ => self.unpack_integer(ty, input),
        }
    }

    /// Little-endian, in the width of its type.
    fn unpack_integer(&self, ty: &Type, input: &mut &[u8]) -> Result<Value, Invalid> {
        let (width, is_signed) = integer_layout(ty)?;
        let digits = take(input, width)?;
        let is_negative = is_signed && digits[width - 1] >= 0x80;
        let mut wide = [if is_negative { 0xff } else { 0 }; 16];
        wide[..width].copy_from_slice(digits);
        let number = i128::from_le_bytes(wide);
        match ty.stored_integers() {
            Some(range) if range.contains(&number) => Ok(integer_json(ty, number, self.dates)),
            Some(_) => Err(malformed()),
            None if is_signed => Ok(number.to_string().into()),
            None => Ok(u128::from_le_bytes(wide).to_string().into()),
        }
    }
}

/// The width in bytes of a type that is packed as an integer, and whether it has a sign.
fn integer_layout(ty: &Type) -> Result<(usize, bool), Invalid> {
    Ok(match ty {
        Type::U8 => (1, false),
        Type::U16 => (2, false),
        Type::U32 => (4, false),
        Type::U64 | Type::Time | Type::Duration => (8, false),
        Type::U128 => (16, false),
        Type::I8 => (1, true),
        Type::I16 => (2, true),
        Type::I32 | Type::Date => (4, true),
        Type::I64 => (8, true),
        Type::I128 | Type::Timestamp | Type::Decimal(_) => (16, true),
        _ => return Err(not_a_value()),
    })
}

fn take<'b>(input: &mut &'b [u8], length: usize) -> Result<&'b [u8], Invalid> {
    input.split_off(..length).ok_or_else(malformed)
}

/// A number of items, in LEB128.
fn take_count(input: &mut &[u8]) -> Result<u64, Invalid> {
    let mut count = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = take(input, 1)?[0];
        count |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(count);
        }
    }
    Err(malformed())
}

/// Bytes that end with `00 00`, and have `00 FF` for each zero.
fn take_escaped(input: &mut &[u8]) -> Result<Vec<u8>, Invalid> {
    let mut bytes = Vec::new();
    loop {
        let byte = take(input, 1)?[0];
        if byte == 0 {
            match take(input, 1)? {
                [0] => return Ok(bytes),
                [0xff] => {}
                _ => return Err(malformed()),
            }
        }
        bytes.push(byte);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::value::tag;

    fn schema(key: &Value, state: &Value) -> Schema {
        let jobs = json!([{"name": "bill", "key": key, "state": state}]);
        serde_json::from_value(json!({ "jobs": jobs })).unwrap()
    }

    #[test]
    fn a_key_is_shown_by_its_type() {
        let ty = json!({"tuple": ["date", "text", "i16", "bool"]});
        let schema = schema(&ty, &json!("unit"));
        let key = |bytes: &[u8]| schema.job_key(&schema.jobs[0], bytes, Dates(0));
        let (json, parts) = key(b"\x80\0\x51\x53a\0\xffb\0\0\x7f\xfe\x01").unwrap();
        assert_eq!(json, json!(["2027-01-01", "a\0b", -2, true]));
        assert_eq!(parts, [&b"2027-01-01"[..], b"a\0b", b"-2", b"true"]);
        assert!(key(b"\x80\0\x51\x53a").is_err());
    }

    #[test]
    fn a_state_is_shown_without_its_secrets() {
        let card = json!({"record": [
            {"name": "last", "type": "u8"},
            {"name": "pin", "type": "text", "secret": true},
        ]});
        let ty = json!({"packed_record": [
            {"name": "cards", "type": {"list": card}},
            {"name": "token", "type": "text", "secret": true},
            {"name": "phase", "type": {"packed_enum": [{"name": "new"}, {"name": "at", "type": "i32"}]}},
            {"name": "rate", "type": {"option": "f32"}},
        ]});
        let schema = schema(&json!("unit"), &ty);
        let state = |bytes: &[u8]| schema.job_state(&schema.jobs[0], bytes, Dates(0));
        let card = [&tag("last")[..], &[1, 7], &tag("pin"), b"\x041234"].concat();
        let rest = b"\x02xy\x01\xff\xff\xff\xff\x01\0\0\0\x3f";
        let bytes = [&[1, card.len() as u8][..], &card, rest].concat();
        let expected = json!({"cards": [{"last": 7}], "phase": {"at": -1}, "rate": 0.5});
        assert_eq!(state(&bytes), Ok(expected));
        assert!(state(&bytes[..bytes.len() - 1]).is_err());
    }

    #[test]
    fn a_huge_list_of_nothing_is_refused() {
        let schema = schema(&json!("unit"), &json!({"list": "unit"}));
        let state = schema.job_state(&schema.jobs[0], b"\xff\xff\xff\xff\x0f", Dates(0));
        assert!(state.is_err());
    }
}
