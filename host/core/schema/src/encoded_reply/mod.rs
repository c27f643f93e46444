//! From a reply in the value encoding to the reply that its tokens would give. An SDK encodes values far faster than it writes
//! tokens with the names of fields and the text of timestamps.

mod json;

use std::borrow::Cow;

use hostd_protocol::{REPLY_DEPTH_MAX, Reply};

pub use self::json::JsonForm;
use crate::value::{self, tag, take_child, take_field};
use crate::{Field, Invalid, Schema, Type, calendar, decimal, time, uuid};

/// Fuel of each value and of each name of a field. Fixed by the cluster version.
const ITEM_FUEL: u64 = 8;

/// Fuel of looking at one field or variant in a search, which hashes its name.
fn search_fuel(name: &str) -> u64 {
    ITEM_FUEL + name.len() as u64
}

/// Why an encoded reply was not converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undecoded {
    /// It is no value of its type.
    Malformed,
    /// It exceeds [`ReplyLimits::bytes`].
    TooLarge,
    /// It needs more than [`ReplyLimits::fuel`].
    OutOfFuel,
}

impl From<Invalid> for Undecoded {
    fn from(_: Invalid) -> Self {
        Self::Malformed
    }
}

/// What a conversion has left. The size of its input is no bound: one byte can stand for a record with a thousand absent fields.
#[derive(Clone, Copy, Debug)]
pub struct ReplyLimits {
    /// As [`Reply::size_bytes`] counts them.
    pub bytes: usize,
    /// The command's fuel.
    pub fuel: u64,
}

impl Schema {
    /// The reply that an encoded value stands for. What it takes is subtracted from `left`.
    pub fn decode_reply(
        &self,
        ty: &Type,
        bytes: &[u8],
        left: &mut ReplyLimits,
    ) -> Result<Reply, Undecoded> {
        Decoder { schema: self, left }.value(ty, bytes, 0)
    }

    /// Whether a reply of this size can have a page with this row, and its cursor.
    pub(crate) fn fits_page(&self, ty: &Type, row: &[u8], bytes: usize) -> bool {
        const CURSOR_BYTES: usize = 8 << 10;
        let left = &mut ReplyLimits {
            bytes: bytes - CURSOR_BYTES.min(bytes / 4),
            fuel: u64::MAX,
        };
        Decoder { schema: self, left }.value(ty, row, 2).is_ok()
    }
}

struct Decoder<'a> {
    schema: &'a Schema,
    left: &'a mut ReplyLimits,
}

impl<'a> Decoder<'a> {
    fn spend(&mut self, fuel: u64) -> Result<(), Undecoded> {
        let left = self.left.fuel.checked_sub(fuel);
        self.left.fuel = left.ok_or(Undecoded::OutOfFuel)?;
        Ok(())
    }

    /// Accounts for an item without the items inside it.
    fn count(&mut self, content_bytes: usize) -> Result<(), Undecoded> {
        self.spend(ITEM_FUEL + content_bytes as u64 / 8)?;
        let left = (self.left.bytes).checked_sub(Reply::ITEM_BYTES + content_bytes);
        self.left.bytes = left.ok_or(Undecoded::TooLarge)?;
        Ok(())
    }

    fn text(&mut self, text: impl AsRef<str> + Into<String>) -> Result<Reply, Undecoded> {
        self.count(text.as_ref().len())?;
        Ok(Reply::Text(text.into()))
    }

    /// `depth` counts the arrays and maps around the value.
    fn value(&mut self, ty: &Type, bytes: &[u8], depth: usize) -> Result<Reply, Undecoded> {
        if depth > REPLY_DEPTH_MAX {
            return Err(Undecoded::Malformed);
        }
        let (ty, mut bytes) = self.without_options(ty, bytes);
        let reply = match ty {
            Type::Unit if bytes.is_empty() => Reply::Ok,
            Type::Option(_) if bytes.is_empty() => Reply::Nil,
            Type::Unit | Type::Option(_) => return Err(Undecoded::Malformed),
            Type::Bool => Reply::Integer(value::boolean(bytes)?.into()),
            Type::F32 | Type::F64 => {
                let number = value::float(bytes)?;
                Reply::Double(if number.is_nan() { f64::NAN } else { number })
            }
            Type::Text => return self.text(str::from_utf8(bytes).or(Err(Undecoded::Malformed))?),
            Type::FixedBytes(length) if bytes.len() != *length as usize => {
                return Err(Undecoded::Malformed);
            }
            Type::Bytes | Type::FixedBytes(_) => {
                self.count(bytes.len())?;
                return Ok(Reply::Bytes(bytes.into()));
            }
            Type::Uuid => return self.text(uuid::show(&value::uuid(bytes)?)),
            Type::List(item) => {
                let mut items = Vec::new();
                while !bytes.is_empty() {
                    items.push(self.child(item, &mut bytes, depth)?);
                }
                Reply::Array(items)
            }
            Type::Tuple(types) => {
                let items = types.iter().map(|ty| self.child(ty, &mut bytes, depth));
                let items = items.collect::<Result<_, _>>()?;
                if !bytes.is_empty() {
                    return Err(Undecoded::Malformed);
                }
                Reply::Array(items)
            }
            Type::Map(key, value) => {
                let mut pairs = Vec::new();
                while !bytes.is_empty() {
                    let key = self.child(key, &mut bytes, depth)?;
                    pairs.push((key, self.child(value, &mut bytes, depth)?));
                }
                Reply::Map(pairs)
            }
            Type::Record(fields) => self.record(fields, bytes, depth)?,
            Type::Enum(variants) => {
                self.spend(variants.iter().map(|it| search_fuel(&it.name)).sum())?;
                let (variant, bytes) = value::variant(variants, bytes)?;
                let name = self.text(variant.name.as_str())?;
                let Some(ty) = &variant.ty else {
                    return Ok(name);
                };
                Reply::Map(vec![(name, self.value(ty, bytes, depth + 1)?)])
            }
            _ => match integer(ty, value::integer(ty, bytes)?) {
                Reply::Text(text) => return self.text(text),
                number => number,
            },
        };
        self.count(0)?;
        Ok(reply)
    }

    fn child(&mut self, ty: &Type, bytes: &mut &[u8], depth: usize) -> Result<Reply, Undecoded> {
        self.value(ty, take_child(bytes)?, depth + 1)
    }

    fn record(&mut self, fields: &[Field], bytes: &[u8], depth: usize) -> Result<Reply, Undecoded> {
        let mut pairs = Vec::with_capacity(fields.len());
        for (field, slot) in fields.iter().zip(self.slots(fields, bytes)?) {
            if let Some((ty, bytes)) = self.field(field, slot)? {
                let name = self.text(field.name.as_str())?;
                pairs.push((name, self.value(ty, &bytes, depth + 1)?));
            }
        }
        Ok(Reply::Map(pairs))
    }

    /// The resolved type and the bytes of a value, inside all options that have one.
    fn without_options<'t, 'b>(&self, ty: &'t Type, mut bytes: &'b [u8]) -> (&'t Type, &'b [u8])
    where
        'a: 't,
    {
        let mut ty = self.schema.resolve(ty);
        while let (Type::Option(inner), [1, rest @ ..]) = (ty, bytes) {
            (ty, bytes) = (self.schema.resolve(inner), rest);
        }
        (ty, bytes)
    }

    /// The bytes that a record has for each of its fields.
    fn slots<'b>(
        &mut self,
        fields: &[Field],
        mut bytes: &'b [u8],
    ) -> Result<Vec<Option<&'b [u8]>>, Undecoded> {
        let mut slots = vec![None; fields.len()];
        // Fields usually come in their declared order, so each search begins behind the last one found.
        let mut next = 0;
        while !bytes.is_empty() {
            let (stored, value) = take_field(&mut bytes)?;
            let mut found = None;
            for place in (next..fields.len()).chain(0..next) {
                if tag(&fields[place].name) == stored {
                    found = Some(place);
                    break;
                }
                self.spend(search_fuel(&fields[place].name))?;
            }
            let Some(place) = found else {
                self.spend(ITEM_FUEL)?;
                continue;
            };
            // A field is paid for once, so it must not repeat.
            if slots[place].replace(value).is_some() {
                return Err(Undecoded::Malformed);
            }
            next = place + 1;
        }
        Ok(slots)
    }

    /// The type and the bytes of a field's value. `None` if the reply leaves the field out.
    fn field<'t, 'b>(
        &mut self,
        field: &'t Field,
        slot: Option<&'b [u8]>,
    ) -> Result<Option<FieldValue<'t, 'b>>, Undecoded>
    where
        'a: 't,
    {
        let (ty, is_optional) = self.schema.without_option(&field.ty);
        if let Some(bytes) = slot {
            return Ok(Some((ty, bytes.into())));
        }
        let default = field.default_value();
        self.spend(default.as_ref().map_or(ITEM_FUEL, |it| it.len() as u64))?;
        match default {
            Some(default) => Ok(Some((ty, default.into()))),
            None if !is_optional => Err(Undecoded::Malformed),
            // Nil would be a value of this nullable field.
            None if matches!(ty, Type::Option(_)) => Ok(None),
            None => Ok(Some((&field.ty, Cow::default()))),
        }
    }
}

type FieldValue<'t, 'b> = (&'t Type, Cow<'b, [u8]>);

/// A value that is stored as an integer, and is in the range of its type.
fn integer(ty: &Type, number: i128) -> Reply {
    Reply::Text(match ty {
        Type::Duration => time::show_duration(number as u64),
        Type::Timestamp => calendar::show_timestamp(number),
        Type::Date => calendar::show_date(number),
        Type::Decimal(scale) => decimal::show(number, *scale),
        _ => match i64::try_from(number) {
            Ok(number) => return Reply::Integer(number),
            Err(_) => number.to_string(),
        },
    })
}
