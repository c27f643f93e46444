//! Converts one field of a table's rows from and to [`Cell`]s, text and JSON. It must not know where rows come from.

use std::io::{Cursor, Write as _};
use std::sync::Arc;

use hostd_protocol::json::{self, JsonError};
use serde_json::Value;

use crate::decode::float_json;
use crate::encode::{NAN, repeated_name};
use crate::scalar::{self, Scalar, mismatch};
use crate::value::{self, Codec, Tag, malformed, push_child};
use crate::{Cell, Dates, Field, Invalid, Schema, Table, Type, calendar, decimal, key};

/// A field of a table.
#[derive(Clone, Debug)]
pub struct Column {
    /// Its name.
    pub name: String,
    /// Its position in the table's record.
    pub number: usize,
    /// Its resolved type, without the option.
    pub ty: Type,
    /// Whether it can be absent.
    pub is_optional: bool,
    /// Whether it is secret.
    pub is_secret: bool,
    /// Whether a field inside it is secret.
    pub has_secret: bool,
    /// Whether compounds have numbers for the integers that fit an `i64`, where typed JSON has strings.
    pub has_json_numbers: bool,
    /// Its value in a row that lacks it, in the value encoding.
    pub default: Option<Vec<u8>>,
    /// The default, unless rows lack the field because it is secret.
    shown_default: Option<Vec<u8>>,
    tag: Tag,
    /// The variants, if it is an enum without values.
    variants: Vec<(Tag, String)>,
    /// A schema whose secret fields are optional, which changes no encoding, and the column's type in it.
    lenient: (Arc<Schema>, Type),
    dates: Dates,
}

impl Column {
    /// All fields of a table, in their declared order. With `secrets`, compounds show their secret fields.
    pub fn all(schema: &Schema, table: &Table, dates: Dates, secrets: bool) -> Vec<Self> {
        let mut lenient = Schema {
            tables: vec![table.clone()],
            types: schema.types.clone(),
            ..Schema::default()
        };
        lenient.visit_fields(|_, field| {
            if field.secret && !schema.without_option(&field.ty).1 {
                field.ty = Type::Option(Box::new(field.ty.clone()));
            }
            field.secret &= !secrets;
        });
        let lenient = Arc::new(lenient);
        let column = |(number, (field, twin)): (usize, (&Field, &Field))| {
            let (ty, is_optional) = schema.without_option(&field.ty);
            let variants = match ty {
                Type::Enum(variants) if ty.is_plain_enum() => &variants[..],
                _ => &[],
            };
            Self {
                name: field.name.clone(),
                number,
                ty: ty.clone(),
                is_optional,
                is_secret: field.secret,
                has_secret: schema.has_secret(ty),
                has_json_numbers: false,
                default: field.default_value(),
                shown_default: field.default_value().filter(|_| !twin.secret),
                tag: value::tag(&field.name),
                variants: variants
                    .iter()
                    .map(|it| (value::tag(&it.name), it.name.clone()))
                    .collect(),
                lenient: (
                    Arc::clone(&lenient),
                    lenient.without_option(&twin.ty).0.clone(),
                ),
                dates,
            }
        };
        let fields = schema
            .row_fields(table)
            .iter()
            .zip(lenient.row_fields(&lenient.tables[0]));
        fields.enumerate().map(column).collect()
    }

    /// Whether its cells are [`Cell::Json`].
    pub fn is_json(&self) -> bool {
        !self.ty.is_scalar()
    }

    /// If it is a list, a column with the type of its items. Rows do not have that column.
    pub fn item(&self) -> Option<Self> {
        let (schema, Type::List(item)) = &self.lenient else {
            return None;
        };
        let (ty, is_optional) = schema.without_option(item);
        Some(Self {
            ty: ty.clone(),
            is_optional,
            lenient: (Arc::clone(schema), ty.clone()),
            ..self.clone()
        })
    }

    /// The position of a variant, if its type is an ordered enum with that variant.
    pub fn rank(&self, name: &str) -> Option<u32> {
        let Type::Enum(variants) = &self.ty else {
            return None;
        };
        variants.iter().find(|it| it.name == name)?.rank
    }

    /// Reads its value in a row. Only compounds allocate.
    #[inline]
    pub fn cell<'a>(&'a self, value: Option<&'a [u8]>) -> Result<Cell<'a>, Invalid> {
        match value.or(self.shown_default.as_deref()) {
            Some(bytes) => self.decode(bytes).map_err(|error| error.within(&self.name)),
            None if self.is_optional || self.is_secret => Ok(Cell::Absent),
            None => Err(Invalid::missing(&self.name)),
        }
    }

    #[inline]
    fn decode<'a>(&'a self, bytes: &'a [u8]) -> Result<Cell<'a>, Invalid> {
        let integer = || value::integer(&self.ty, bytes);
        Ok(match &self.ty {
            Type::Text => Cell::Text(str::from_utf8(bytes).map_err(|_| malformed())?),
            Type::U8
            | Type::U16
            | Type::U32
            | Type::U64
            | Type::I8
            | Type::I16
            | Type::I32
            | Type::I64 => Cell::Integer(integer()?),
            Type::Bool => Cell::Bool(value::boolean(bytes)?),
            Type::F64 => Cell::Float(value::float(bytes)?),
            Type::F32 => {
                let exact = value::float(bytes)?;
                Cell::Float(shortest(exact as f32).unwrap_or(exact))
            }
            Type::Bytes | Type::FixedBytes(_) => Cell::Bytes(bytes),
            Type::Time => Cell::Timestamp(
                (integer()? as u64)
                    .saturating_add_signed(self.dates.0)
                    .into(),
            ),
            Type::Timestamp => Cell::Timestamp(integer()?),
            Type::Date => Cell::Date(integer()? as i32),
            Type::Duration => Cell::Duration(integer()? as u64),
            Type::Decimal(scale) => Cell::Decimal(integer()?, *scale),
            Type::Uuid => Cell::Uuid(value::uuid(bytes)?),
            Type::Enum(_) if !self.variants.is_empty() => {
                let variant = self.variants.iter().find(|(tag, _)| tag == bytes);
                Cell::Text(&variant.ok_or_else(value::unknown_variant)?.1)
            }
            _ => {
                let (schema, ty) = &self.lenient;
                // The row was checked with the steps for all of its bytes, which a small field may have used.
                let mut codec = Codec::for_bytes(schema, self.dates, bytes.len().max(16 << 10));
                codec.has_json_numbers = self.has_json_numbers;
                Cell::Json(codec.decode(ty, bytes, 1)?)
            }
        })
    }

    /// The typed JSON of one of its cells.
    pub fn json(&self, cell: Cell<'_>) -> Value {
        match cell {
            Cell::Absent => Value::Null,
            Cell::Bool(value) => value.into(),
            Cell::Integer(number) if !matches!(self.ty, Type::I64 | Type::U64) => {
                (number as i64).into()
            }
            Cell::Float(number) => float_json(&Type::F64, number),
            Cell::Json(json) => json,
            other => other.to_string().into(),
        }
    }

    /// Appends the field to a row, unless it is absent. After an error the row is as it was.
    pub fn push(&self, cell: &Cell<'_>, row: &mut Vec<u8>) -> Result<(), Invalid> {
        match cell {
            Cell::Absent if self.is_optional => Ok(()),
            Cell::Absent => Err(Invalid::missing(&self.name)),
            Cell::Json(json) => self.push_json(json, row),
            _ => self.push_field(row, |out| self.scalar(cell).map(|it| it.encode(out))),
        }
    }

    /// As [`Self::push`], for the text that a cell displays.
    pub fn push_text(&self, text: &str, row: &mut Vec<u8>) -> Result<(), Invalid> {
        let ty = &self.ty;
        self.push_field(row, |out| {
            let scalar = match ty {
                Type::Text => Scalar::Bytes(text.as_bytes()),
                Type::F32 | Type::F64 if text == "NaN" => Scalar::Float(NAN),
                Type::Time => {
                    let date = calendar::parse_timestamp(text).ok_or_else(|| mismatch(ty))?;
                    self.scalar(&Cell::Timestamp(date))?
                }
                Type::Bytes | Type::FixedBytes(_) => return self.encode(&text.into(), out),
                _ if self.is_json() => {
                    let json = match json::parse(text.as_bytes()) {
                        Ok(json) => json,
                        Err(JsonError::RepeatedName { .. }) => return Err(repeated_name()),
                        Err(_) if matches!(ty, Type::Enum(_)) => text.into(),
                        Err(_) => return Err(Invalid::new(Invalid::NOT_JSON)),
                    };
                    return self.encode(&json, out);
                }
                _ => scalar::parse(ty, text.as_bytes(), self.dates)?,
            };
            scalar::check_digits(ty, text.as_bytes())?;
            scalar.encode(out);
            Ok(())
        })
    }

    /// As [`Self::push`], for typed JSON. Secret fields inside it may be missing.
    pub fn push_json(&self, json: &Value, row: &mut Vec<u8>) -> Result<(), Invalid> {
        match json {
            Value::Null if self.is_optional => Ok(()),
            Value::String(text) if self.ty == Type::Time => self.push_text(text, row),
            _ => self.push_field(row, |out| self.encode(json, out)),
        }
    }

    /// Appends a cell in the key encoding, with one form for equal floats. An integer may be out of the column's range,
    /// up to 9 bytes. A compound is its JSON as text.
    #[inline]
    pub fn push_key(&self, cell: &Cell<'_>, out: &mut Vec<u8>) -> Result<(), Invalid> {
        match *cell {
            Cell::Absent => out.push(key::NONE),
            Cell::Timestamp(date) if matches!(self.ty, Type::Time) => {
                key::push_integer(date - i128::from(self.dates.0), out);
            }
            Cell::Decimal(units, scale) => key::push_integer(self.units(units, scale)?, out),
            Cell::Integer(number) if matches!(self.ty, Type::Decimal(_)) => {
                key::push_integer(self.units(number, 0)?, out);
            }
            Cell::Uuid(bytes) => key::push(&Type::Uuid, &bytes, out)?,
            Cell::Text(name) if self.ty.is_ordered_enum() => {
                let rank = self.rank(name).ok_or_else(|| mismatch(&self.ty))?;
                key::push_integer(rank.into(), out);
            }
            Cell::Integer(number) | Cell::Timestamp(number) => key::push_integer(number, out),
            Cell::Date(days) => key::push_integer(days.into(), out),
            Cell::Duration(nanos) => key::push_integer(nanos.into(), out),
            Cell::Bool(value) => key::push(&Type::Bool, &[value.into()], out)?,
            Cell::Text(text) => key::push(&Type::Text, text.as_bytes(), out)?,
            Cell::Bytes(bytes) => key::push(&Type::Bytes, bytes, out)?,
            Cell::Json(ref json) => key::push(&Type::Text, json.to_string().as_bytes(), out)?,
            Cell::Float(number) => {
                let start = out.len();
                key::push(&Type::F64, &number.to_le_bytes(), out)?;
                key::normalize(&mut out[start..]);
            }
        }
        Ok(())
    }

    /// A decimal in the units of this column.
    fn units(&self, units: i128, scale: u8) -> Result<i128, Invalid> {
        let Type::Decimal(own) = self.ty else {
            return Err(mismatch(&self.ty));
        };
        decimal::rescale(units, scale, own).ok_or_else(|| mismatch(&self.ty))
    }

    fn push_field(
        &self,
        row: &mut Vec<u8>,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), Invalid>,
    ) -> Result<(), Invalid> {
        let start = row.len();
        row.extend_from_slice(&self.tag);
        push_child(row, write).map_err(|error| {
            row.truncate(start);
            error.within(&self.name)
        })
    }

    fn encode(&self, json: &Value, out: &mut Vec<u8>) -> Result<(), Invalid> {
        let mut codec = Codec::new(&self.lenient.0, self.dates);
        codec.exact_at = Some(0);
        codec.encode(&self.lenient.1, json, 1, out)
    }

    fn scalar<'a>(&self, cell: &Cell<'a>) -> Result<Scalar<'a>, Invalid> {
        let ty = &self.ty;
        let number = match (ty, cell) {
            (Type::Bool, Cell::Bool(value)) => return Ok(Scalar::Bool(*value)),
            (Type::F32 | Type::F64, Cell::Float(number)) => {
                return scalar::fit_float(ty, *number).map(Scalar::Float);
            }
            (Type::Text | Type::Enum(_), Cell::Text(text)) => {
                return scalar::parse(ty, text.as_bytes(), self.dates);
            }
            (Type::Bytes | Type::FixedBytes(_), Cell::Bytes(bytes)) => {
                return scalar::parse(ty, bytes, self.dates);
            }
            (Type::Uuid, Cell::Uuid(bytes)) => return Ok(Scalar::Uuid(*bytes)),
            (Type::Decimal(_), Cell::Integer(number)) => self.units(*number, 0)?,
            (_, Cell::Decimal(units, scale)) => self.units(*units, *scale)?,
            (_, Cell::Integer(number)) => scalar::fit_integer(ty, *number)?,
            // The ends of the clock stand for "always" and "never", whatever the correction is.
            (Type::Time, Cell::Timestamp(date)) if ![0, u64::MAX.into()].contains(date) => {
                date - i128::from(self.dates.0)
            }
            (Type::Time | Type::Timestamp, Cell::Timestamp(unix_ns)) => *unix_ns,
            (Type::Date, Cell::Date(days)) => (*days).into(),
            (Type::Duration, Cell::Duration(nanos)) => (*nanos).into(),
            _ => return Err(mismatch(ty)),
        };
        let fits = ty
            .stored_integers()
            .is_some_and(|range| range.contains(&number));
        fits.then_some(Scalar::Integer(number))
            .ok_or_else(|| mismatch(ty))
    }
}

/// The `f64` with the shortest digits of a finite `f32`, if rounding it gives that `f32` again.
fn shortest(number: f32) -> Option<f64> {
    let mut digits = Cursor::new([0; 24]);
    write!(digits, "{number:e}").ok()?;
    let digits = &digits.get_ref()[..digits.position() as usize];
    let wide: f64 = str::from_utf8(digits).ok()?.parse().ok()?;
    (wide.is_finite() && (wide as f32).to_bits() == number.to_bits()).then_some(wide)
}
