//! The types of expressions, their values, and how those are read from and written to the encodings of the schema.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use hostd_schema::encoding::{self, key};
use hostd_schema::{Schema, Type};

pub(crate) const DAY_NS: i128 = 86_400_000_000_000;

/// The type of an expression, without whether it can be absent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// That of `NULL`.
    Unknown,
    Bool,
    Integer,
    /// With its scale.
    Decimal(u8),
    Float,
    Text,
    Bytes,
    Uuid,
    Timestamp,
    Date,
    Time,
    Duration,
    Enum(Arc<Variants>),
    /// A list, a record or the like, which stays encoded.
    Compound(Arc<Type>),
}

/// The variants of an enum without values, in the order in which they sort.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Variants {
    pub(crate) names: Vec<String>,
    pub(crate) tags: Vec<[u8; 3]>,
    is_ordered: bool,
}

/// The value of an expression. Booleans, times, the units of decimals and the positions of variants are integers.
#[derive(Clone, Debug)]
pub(crate) enum Value<'a> {
    Null,
    Int(i128),
    Float(f64),
    Bytes(Cow<'a, [u8]>),
}

impl Kind {
    pub(crate) fn of(schema: &Schema, ty: &Type) -> Self {
        match schema.resolve(ty) {
            Type::Bool => Self::Bool,
            Type::Decimal(scale) => Self::Decimal(*scale),
            Type::F32 | Type::F64 => Self::Float,
            Type::Text => Self::Text,
            Type::Bytes | Type::FixedBytes(_) => Self::Bytes,
            Type::Uuid => Self::Uuid,
            Type::Timestamp => Self::Timestamp,
            Type::Date => Self::Date,
            Type::Time => Self::Time,
            Type::Duration => Self::Duration,
            ty if ty.integers().is_some() => Self::Integer,
            ty @ Type::Enum(variants) if variants.iter().all(|it| it.ty.is_none()) => {
                let mut sorted: Vec<_> = variants.iter().collect();
                sorted.sort_by_key(|it| (it.rank, &it.name));
                Self::Enum(Arc::new(Variants {
                    names: sorted.iter().map(|it| it.name.clone()).collect(),
                    tags: sorted.iter().map(|it| encoding::tag(&it.name)).collect(),
                    is_ordered: ty.is_ordered_enum(),
                }))
            }
            _ => Self::Compound(Arc::new(ty.clone())),
        }
    }

    /// The kind of its items, if it is a list of scalars.
    pub(crate) fn item(&self, schema: &Schema) -> Option<Self> {
        let Self::Compound(ty) = self else {
            return None;
        };
        let Type::List(item) = schema.resolve(ty) else {
            return None;
        };
        Some(Self::of(schema, item)).filter(Self::is_scalar)
    }

    pub(crate) fn is_scalar(&self) -> bool {
        !matches!(self, Self::Compound(_))
    }

    /// The number of its decimals, if it is an exact number.
    pub(crate) fn scale(&self) -> Option<u8> {
        match self {
            Self::Integer => Some(0),
            Self::Decimal(scale) => Some(*scale),
            _ => None,
        }
    }

    /// Reads the value encoding.
    #[inline]
    pub(crate) fn decode<'a>(&self, bytes: &'a [u8]) -> Option<Value<'a>> {
        Some(match self {
            Self::Text | Self::Bytes | Self::Uuid | Self::Compound(_) => Value::Bytes(bytes.into()),
            Self::Float => Value::Float(f64::from_le_bytes(bytes.try_into().ok()?)),
            Self::Enum(variants) => {
                Value::Int(variants.tags.iter().position(|tag| tag == bytes)? as i128)
            }
            _ => Value::Int(encoding::integer_of(bytes)?),
        })
    }

    /// Reads one part of a key. Floats have lost their sign of zero there, so it reads none.
    pub(crate) fn decode_key<'a>(&self, part: &'a [u8]) -> Option<Value<'a>> {
        let (&code, mut rest) = part.split_first()?;
        Some(match self {
            _ if code == key::NONE => Value::Null,
            Self::Bool => Value::Int((code == key::TRUE).into()),
            Self::Uuid => Value::Bytes(rest.into()),
            Self::Text | Self::Bytes => match rest.split_last()? {
                (_, plain) if !plain.contains(&0) => Value::Bytes(plain.into()),
                _ => Value::Bytes(key::take_string(&mut rest)?.into()),
            },
            Self::Enum(variants) if !variants.is_ordered => {
                let name = key::take_string(&mut rest)?;
                Value::Int(variants.names.iter().position(|it| it.as_bytes() == name)? as i128)
            }
            Self::Float | Self::Compound(_) => return None,
            _ => Some(Value::Int(key::take_integer(code, &mut rest)?)).filter(|it| self.has(it))?,
        })
    }

    /// Appends a value of this kind as a part of a key.
    pub(crate) fn push_key(&self, value: &Value<'_>, out: &mut Vec<u8>) {
        match (self, value) {
            (_, Value::Null) => out.push(key::NONE),
            (Self::Bool, Value::Int(value)) => {
                out.push(if *value == 0 { key::FALSE } else { key::TRUE });
            }
            (Self::Enum(variants), Value::Int(position)) if !variants.is_ordered => {
                key::push_text(variants.names[*position as usize].as_bytes(), out);
            }
            (_, Value::Int(number)) => key::push_integer(*number, out),
            (_, Value::Float(number)) => key::push_float(normalized(*number), out),
            (Self::Text, Value::Bytes(text)) => key::push_text(text, out),
            (Self::Uuid, Value::Bytes(bytes)) => out.extend([key::UUID].iter().chain(&**bytes)),
            (_, Value::Bytes(bytes)) => key::push_bytes(bytes, out),
        }
    }

    /// Whether the value is one of this kind, as far as [`Self::push_key`] and the output rely on that.
    pub(crate) fn has(&self, value: &Value<'_>) -> bool {
        match (self, value) {
            (Self::Enum(variants), Value::Int(position)) => {
                (0..variants.names.len() as i128).contains(position)
            }
            (Self::Text | Self::Bytes | Self::Uuid | Self::Compound(_), value) => {
                matches!(value, Value::Null | Value::Bytes(_))
            }
            (Self::Float, value) => matches!(value, Value::Null | Value::Float(_)),
            (_, value) => matches!(value, Value::Null | Value::Int(_)),
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Unknown => "NULL",
            Self::Bool => "a boolean",
            Self::Integer => "an integer",
            Self::Decimal(scale) => return write!(out, "a decimal with the scale {scale}"),
            Self::Float => "a float",
            Self::Text => "text",
            Self::Bytes => "bytes",
            Self::Uuid => "a UUID",
            Self::Timestamp => "a timestamp",
            Self::Date => "a date",
            Self::Time => "a time",
            Self::Duration => "a duration",
            Self::Enum(variants) => {
                let names = variants.names.join(", ");
                return write!(
                    out,
                    "an enum of {}",
                    hostd_protocol::text::shortened(&names, 80)
                );
            }
            Self::Compound(ty) => match &**ty {
                Type::Ref(name) => return write!(out, "the type {name}"),
                Type::List(_) => "a list",
                Type::Map(..) => "a map",
                Type::Record(_) => "a record",
                _ => "a compound value",
            },
        })
    }
}

/// Gives equal floats the same bits, on every processor.
fn normalized(number: f64) -> f64 {
    if number == 0.0 {
        0.0
    } else {
        canonical(number)
    }
}

/// Processors differ in the bits of the NaN that they compute.
pub(crate) fn canonical(number: f64) -> f64 {
    if number.is_nan() {
        f64::from_bits(0x7ff8 << 48)
    } else {
        number
    }
}

impl Value<'_> {
    pub(crate) const TRUE: Value<'static> = Value::Int(1);
    pub(crate) const FALSE: Value<'static> = Value::Int(0);

    #[inline]
    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// SQL's third truth value is `None`.
    #[inline]
    pub(crate) fn truth(&self) -> Option<bool> {
        match self {
            Self::Int(number) => Some(*number != 0),
            _ => None,
        }
    }

    #[inline]
    pub(crate) fn of_truth(truth: Option<bool>) -> Self {
        truth.map_or(Self::Null, |it| Self::Int(it.into()))
    }

    /// Its text or bytes; empty for other values.
    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            _ => &[],
        }
    }

    #[inline]
    pub(crate) fn borrowed(&self) -> Value<'_> {
        match self {
            Self::Bytes(bytes) => Value::Bytes(Cow::Borrowed(bytes)),
            other => other.clone(),
        }
    }

    #[inline]
    pub(crate) fn into_owned(self) -> Value<'static> {
        match self {
            Self::Null => Value::Null,
            Self::Int(number) => Value::Int(number),
            Self::Float(number) => Value::Float(number),
            Self::Bytes(bytes) => Value::Bytes(bytes.into_owned().into()),
        }
    }

    /// Appends bytes that are equal for equal values, as the key of a group or in a cursor.
    pub(crate) fn push_tagged(&self, out: &mut Vec<u8>) {
        let variant = match self {
            Self::Null => return out.push(0),
            Self::Int(_) => 1,
            Self::Float(_) => 2,
            Self::Bytes(_) => 3,
        };
        out.push(variant);
        let start = encoding::begin_child(out);
        match self {
            Self::Int(number) => hostd_schema::push_integer(*number, out),
            Self::Float(number) => out.extend(normalized(*number).to_le_bytes()),
            _ => out.extend_from_slice(self.bytes()),
        }
        encoding::end_child(out, start);
    }

    /// Takes what [`Self::push_tagged`] has written off the front.
    pub(crate) fn take_tagged(input: &mut &[u8]) -> Option<Value<'static>> {
        let kind = match input.split_off_first()? {
            0 => return Some(Value::Null),
            1 => Kind::Integer,
            2 => Kind::Float,
            _ => Kind::Bytes,
        };
        let content;
        (content, *input) = encoding::split_child(input)?;
        kind.decode(content).map(Value::into_owned)
    }
}

/// As in an index: NULL is first, −0 equals 0, and NaN is last.
impl Ord for Value<'_> {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let rank = |value: &Self| match value {
            Self::Null => 0,
            Self::Int(_) => 1,
            Self::Float(_) => 2,
            Self::Bytes(_) => 3,
        };
        match (self, other) {
            (Self::Int(one), Self::Int(other)) => one.cmp(other),
            (Self::Bytes(one), Self::Bytes(other)) => one.cmp(other),
            (Self::Float(one), Self::Float(other)) => {
                normalized(*one).total_cmp(&normalized(*other))
            }
            _ => rank(self).cmp(&rank(other)),
        }
    }
}

impl PartialOrd for Value<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value<'_> {}
