//! Converts between the value encoding and the *packed* one, in which the SDKs store jobs, cells,
//! maps and lists. `guest-sdk/src/state/key.rs` and `value.rs` define that.
//!
//! A packed type has a [counterpart](unpacked_type) with a value encoding, so all code for rows
//! also works on these values.

use crate::value::{self, Codec, malformed, not_a_value, push_child, tag, take_child};
use crate::{Dates, Field, Invalid, Schema, Type, Variant};

/// Where a packed value stands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Position {
    /// In a key, whose bytes sort as its values do.
    Key,
    /// In a value.
    Value,
}

/// The type that an unpacked value has. It keeps the names of types.
pub(crate) fn unpacked_type(ty: &Type) -> Type {
    let field = |it: &Field| Field {
        ty: unpacked_type(&it.ty),
        ..it.clone()
    };
    let variant = |it: &Variant| Variant {
        ty: it.ty.as_ref().map(unpacked_type),
        ..it.clone()
    };
    match ty {
        _ if let Some(inner) = newtype(ty) => inner.clone(),
        // The value encoding has no such numbers, so they are decimal digits.
        Type::U128 | Type::I128 => Type::Text,
        Type::Option(inner) => Type::Option(unpacked_type(inner).into()),
        Type::List(inner) => Type::List(unpacked_type(inner).into()),
        Type::Tuple(parts) => Type::Tuple(parts.iter().map(unpacked_type).collect()),
        Type::PackedRecord(fields) => Type::Record(fields.iter().map(field).collect()),
        Type::PackedEnum(variants) => Type::Enum(variants.iter().map(variant).collect()),
        _ => ty.clone(),
    }
}

/// The Rust SDK declares a newtype as a record with the field `0`, and stores only what it holds.
fn newtype(ty: &Type) -> Option<&Type> {
    match ty {
        Type::Record(fields) if fields.len() == 1 && fields[0].name == "0" => {
            (!fields[0].secret).then_some(&fields[0].ty)
        }
        _ => None,
    }
}

impl Schema {
    /// A schema that has only the [counterparts](unpacked_type) of this one's named types.
    pub(crate) fn unpacked_types(&self) -> Self {
        let types = self.types.iter();
        Self {
            types: types
                .map(|it| (it.0.clone(), unpacked_type(it.1)))
                .collect(),
            ..Self::default()
        }
    }

    /// Whether a row can hold the values of a packed type. Rows have no undeclared types, and no
    /// option directly in an option.
    pub(crate) fn can_unpack(&self, ty: &Type) -> bool {
        self.reachable([ty])
            .into_iter()
            .all(|it| match (it, newtype(it)) {
                (Type::Any, _) => false,
                (Type::Option(inner), _) => !self.without_option(inner).1,
                (_, inner) => inner.is_none_or(|it| !self.without_option(it).1),
            })
    }

    /// The value encoding of a stored key or value.
    pub(crate) fn unpack(
        &self,
        ty: &Type,
        position: Position,
        mut stored: &[u8],
    ) -> Result<Vec<u8>, Invalid> {
        if self.is_stored_unchanged(ty, position) {
            return Ok(stored.to_vec());
        }
        let mut packer = Packer::new(self, position, stored.len());
        let mut value = Vec::new();
        packer.unpack(ty, &mut stored, 0, &mut value)?;
        stored.is_empty().then_some(value).ok_or_else(malformed)
    }

    /// The reverse of [`Self::unpack`].
    pub(crate) fn pack(
        &self,
        ty: &Type,
        position: Position,
        value: &[u8],
    ) -> Result<Vec<u8>, Invalid> {
        if self.is_stored_unchanged(ty, position) {
            return Ok(value.to_vec());
        }
        let mut stored = Vec::new();
        Packer::new(self, position, value.len()).pack(ty, value, 0, &mut stored)?;
        Ok(stored)
    }

    /// Text or bytes need no length if they are the whole value.
    fn is_stored_unchanged(&self, ty: &Type, position: Position) -> bool {
        position == Position::Value && matches!(self.resolve(ty), Type::Text | Type::Bytes)
    }

    /// Appends a field to a record. An absent value is left out, and a present one loses its marker.
    pub(crate) fn push_field(&self, name: &str, ty: &Type, value: &[u8], record: &mut Vec<u8>) {
        if let Some(value) = value.get(usize::from(self.without_option(ty).1)..) {
            record.extend(tag(name));
            push_with_length(value, record);
        }
    }

    /// The reverse of [`Self::push_field`].
    pub(crate) fn field_value(
        &self,
        name: &str,
        ty: &Type,
        record: &[u8],
    ) -> Result<Vec<u8>, Invalid> {
        match (value::field(record, name)?, self.without_option(ty).1) {
            (Some(value), true) => Ok([&[1], value].concat()),
            (Some(value), false) => Ok(value.to_vec()),
            (None, true) => Ok(Vec::new()),
            (None, false) => Err(Invalid::missing(name)),
        }
    }
}

/// Converts one key or value.
struct Packer<'a> {
    /// Limits the depth and the number of items.
    codec: Codec<'a>,
    is_key: bool,
}

impl<'a> Packer<'a> {
    fn new(schema: &'a Schema, position: Position, bytes: usize) -> Self {
        Self {
            codec: Codec::for_bytes(schema, Dates::default(), bytes),
            is_key: position == Position::Key,
        }
    }

    fn unpack(
        &mut self,
        ty: &'a Type,
        input: &mut &[u8],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        let (ty, depth) = (self.codec.enter(ty, depth)?, depth + 1);
        match ty {
            _ if let Some(length) = fixed_length(ty) => out.extend(take(input, length)?),
            Type::F32 => {
                let number =
                    f32::from_le_bytes(take(input, 4)?.try_into().map_err(|_| malformed())?);
                // The bits of a converted NaN depend on the processor.
                out.extend(
                    if number.is_nan() {
                        f64::NAN
                    } else {
                        number.into()
                    }
                    .to_le_bytes(),
                );
            }
            Type::Option(inner) => {
                if value::boolean(take(input, 1)?)? {
                    out.push(1);
                    self.unpack(inner, input, depth, out)?;
                }
            }
            Type::List(item) => {
                for _ in 0..take_count(input)? {
                    push_child(out, |out| self.unpack(item, input, depth, out))?;
                }
            }
            Type::Tuple(parts) => {
                for part in parts {
                    push_child(out, |out| self.unpack(part, input, depth, out))?;
                }
            }
            Type::PackedRecord(fields) => {
                for Field { name, ty, .. } in fields {
                    let mut value = Vec::new();
                    self.unpack(ty, input, depth, &mut value)?;
                    self.codec.schema.push_field(name, ty, &value, out);
                }
            }
            Type::PackedEnum(variants) => {
                let variant = variants.get(usize::from(take(input, 1)?[0]));
                let variant = variant.ok_or_else(value::unknown_variant)?;
                out.extend(tag(&variant.name));
                if let Some(ty) = &variant.ty {
                    self.unpack(ty, input, depth, out)?;
                }
            }
            Type::Text | Type::Bytes if self.is_key => take_escaped(input, out)?,
            Type::Text | Type::Bytes | Type::Record(_) | Type::Enum(_) | Type::Map(..) => {
                out.extend(take_child(input)?);
            }
            _ => self.unpack_integer(ty, input, out)?,
        }
        Ok(())
    }

    fn pack(
        &mut self,
        ty: &'a Type,
        mut value: &[u8],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        let (ty, depth) = (self.codec.enter(ty, depth)?, depth + 1);
        match ty {
            _ if fixed_length(ty) == Some(value.len()) => out.extend(value),
            Type::F32 => {
                let number = value::float(value)?;
                out.extend(
                    if number.is_nan() {
                        f32::NAN
                    } else {
                        number as f32
                    }
                    .to_le_bytes(),
                );
            }
            Type::Option(inner) => {
                out.push(u8::from(!value.is_empty()));
                if let [_, value @ ..] = value {
                    self.pack(inner, value, depth, out)?;
                }
            }
            Type::List(item) => {
                let (mut count, mut items) = (0, Vec::new());
                while !value.is_empty() {
                    self.pack(item, take_child(&mut value)?, depth, &mut items)?;
                    count += 1;
                }
                push_count(count, out);
                out.extend(items);
            }
            Type::Tuple(parts) => {
                for part in parts {
                    self.pack(part, take_child(&mut value)?, depth, out)?;
                }
            }
            Type::PackedRecord(fields) => {
                for Field { name, ty, .. } in fields {
                    self.pack(
                        ty,
                        &self.codec.schema.field_value(name, ty, value)?,
                        depth,
                        out,
                    )?;
                }
            }
            Type::PackedEnum(variants) => {
                let (variant, value) = value::variant(variants, value)?;
                let number = variants
                    .element_offset(variant)
                    .and_then(|it| u8::try_from(it).ok());
                out.push(number.ok_or_else(malformed)?);
                if let Some(ty) = &variant.ty {
                    self.pack(ty, value, depth, out)?;
                }
            }
            Type::Text | Type::Bytes if self.is_key => push_escaped(value, out),
            Type::Text | Type::Bytes | Type::Record(_) | Type::Enum(_) | Type::Map(..) => {
                push_with_length(value, out);
            }
            _ => self.pack_integer(ty, value, out)?,
        }
        Ok(())
    }

    fn unpack_integer(
        &self,
        ty: &Type,
        input: &mut &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        let (width, is_signed) = integer_layout(ty)?;
        let mut digits = take(input, width)?.to_vec();
        if self.is_key {
            digits.reverse();
            digits[width - 1] ^= u8::from(is_signed) << 7;
        }
        let is_negative = is_signed && digits[width - 1] >= 0x80;
        let mut wide = [if is_negative { 0xff } else { 0 }; 16];
        wide[..width].copy_from_slice(&digits);
        match ty {
            Type::U128 => out.extend(u128::from_le_bytes(wide).to_string().bytes()),
            Type::I128 => out.extend(i128::from_le_bytes(wide).to_string().bytes()),
            _ => value::push_integer(i128::from_le_bytes(wide), out),
        }
        Ok(())
    }

    fn pack_integer(&self, ty: &Type, value: &[u8], out: &mut Vec<u8>) -> Result<(), Invalid> {
        let (width, is_signed) = integer_layout(ty)?;
        let text = str::from_utf8(value).unwrap_or_default();
        let wide = match ty {
            Type::U128 => text.parse().map(u128::to_le_bytes).ok(),
            Type::I128 => text.parse().map(i128::to_le_bytes).ok(),
            _ => Some(value::integer(ty, value)?.to_le_bytes()),
        };
        let mut wide = wide.ok_or_else(|| Invalid::new("is no integer of 128 bits"))?;
        if self.is_key {
            wide[width - 1] ^= u8::from(is_signed) << 7;
            wide[..width].reverse();
        }
        out.extend(&wide[..width]);
        Ok(())
    }
}

/// The length of a type whose bytes are the same in both encodings.
fn fixed_length(ty: &Type) -> Option<usize> {
    match ty {
        Type::Unit => Some(0),
        Type::Bool => Some(1),
        Type::F64 => Some(8),
        Type::Uuid => Some(16),
        Type::FixedBytes(length) => Some(*length as usize),
        _ => None,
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

fn push_count(mut count: usize, out: &mut Vec<u8>) {
    while count >= 0x80 {
        out.push(count as u8 | 0x80);
        count >>= 7;
    }
    out.push(count as u8);
}

fn push_with_length(bytes: &[u8], out: &mut Vec<u8>) {
    push_count(bytes.len(), out);
    out.extend(bytes);
}

/// Appends bytes with `00 FF` for each zero, and then `00 00`.
pub(crate) fn push_escaped(bytes: &[u8], out: &mut Vec<u8>) {
    for byte in bytes {
        out.push(*byte);
        out.extend((*byte == 0).then_some(0xff));
    }
    out.extend([0, 0]);
}

fn take_escaped(input: &mut &[u8], out: &mut Vec<u8>) -> Result<(), Invalid> {
    loop {
        let byte = take(input, 1)?[0];
        if byte == 0 {
            match take(input, 1)? {
                [0] => return Ok(()),
                [0xff] => {}
                _ => return Err(malformed()),
            }
        }
        out.push(byte);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Checks both directions against bytes that follow from the Rust SDK's documentation.
    fn check(position: Position, ty: Value, stored: &[u8], expected: &Value) {
        let (schema, ty) = (Schema::default(), serde_json::from_value(ty).unwrap());
        let value = schema.unpack(&ty, position, stored).unwrap();
        let json = schema.value_json(&unpacked_type(&ty), &value, Dates(0));
        assert_eq!(json.as_ref(), Ok(expected));
        assert_eq!(schema.pack(&ty, position, &value).unwrap(), stored);
    }

    #[test]
    fn keys_convert_both_ways() {
        let ty = json!({"tuple": ["date", "text", "i16", "bool", "u8"]});
        let stored = b"\x80\0\x51\x53a\0\xffb\0\0\x7f\xfe\x01\xff";
        check(
            Position::Key,
            ty,
            stored,
            &json!(["2027-01-01", "a\0b", -2, true, 255]),
        );
        check(
            Position::Key,
            json!("u128"),
            &[0xff; 16],
            &json!(u128::MAX.to_string()),
        );
    }

    #[test]
    fn values_convert_both_ways() {
        let ty = json!({"packed_record": [
            {"name": "names", "type": {"list": "text"}},
            {"name": "phase", "type": {"packed_enum": [{"name": "new"}, {"name": "at", "type": "i32"}]}},
            {"name": "rate", "type": {"option": "f32"}},
            {"name": "note", "type": {"option": "text"}},
            {"name": "id", "type": {"record": [{"name": "0", "type": "u32"}]}},
        ]});
        let stored = b"\x02\x01a\0\x01\xff\xff\xff\xff\x01\0\0\0\x3f\0\x01\x07";
        let expected =
            json!({"names": ["a", ""], "phase": {"at": -1}, "rate": 0.5, "note": null, "id": 7});
        check(Position::Value, ty, stored, &expected);
        check(Position::Value, json!("text"), b"alone", &json!("alone"));
        let many = [&[0x80, 1][..], &[1; 128]].concat();
        check(
            Position::Value,
            json!({"list": "bool"}),
            &many,
            &json!(vec![true; 128]),
        );
    }

    #[test]
    fn bytes_of_another_type_are_refused() {
        let schema = Schema::default();
        assert!(schema.unpack(&Type::U32, Position::Value, &[0; 5]).is_err());
        assert!(schema.unpack(&Type::Text, Position::Key, b"a\0").is_err());
        assert!(schema.pack(&Type::U8, Position::Value, &[0, 1]).is_err());
        assert!(schema.pack(&Type::I128, Position::Value, b"1.5").is_err());
    }
}
