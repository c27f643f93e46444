//! Defaults of fields: which are valid, and how they are written into rows that lack them.

use std::borrow::Cow;
use std::collections::BTreeSet;

use serde_json::Value;

use crate::merge::types_containing;
use crate::value::{self, Codec, malformed, push_child, tag, take_child, take_field};
use crate::{Dates, Field, Invalid, Schema, Table, Type};

/// Limit for an encoded default. A record of no bytes can stand for it.
const DEFAULT_BYTES_MAX: usize = 1024;

impl Field {
    /// Its default in the value encoding.
    pub fn default_value(&self) -> Option<Vec<u8>> {
        value::from_hex(self.default.as_ref()?)
    }
}

impl Schema {
    /// The typed JSON of a field's default, unless the field is secret.
    pub fn default_json(&self, field: &Field) -> Option<Value> {
        let default = field.default_value().filter(|_| !field.secret)?;
        self.value_json(&field.ty, &default, Dates::default()).ok()
    }

    /// A row with the defaults of the fields that it lacks, at any depth. A malformed row stays as it is.
    pub fn with_defaults<'r>(&self, table: &Table, row: &'r [u8]) -> Cow<'r, [u8]> {
        let mut filled = Vec::new();
        let mut codec = Codec::new(self, Dates::default());
        if self.has_defaults(table) && codec.fill(&table.row, row, 0, &mut filled).is_ok() {
            return filled.into();
        }
        row.into()
    }

    /// Whether a field of a table has a default, at any depth.
    pub fn has_defaults(&self, table: &Table) -> bool {
        let (mut pending, mut visited) = (Vec::new(), BTreeSet::new());
        let mut next = Some(self.resolve(&table.row));
        while let Some(ty) = next {
            match ty {
                Type::Record(fields) if fields.iter().any(|it| it.default.is_some()) => {
                    return true;
                }
                Type::Ref(name) if visited.insert(name) => pending.extend(self.types.get(name)),
                _ => pending.extend(ty.children().into_iter().filter(|it| !it.is_scalar())),
            }
            next = pending.pop();
        }
        false
    }

    /// Checks the defaults of those of these well-formed types that are records.
    pub(crate) fn validate_defaults<'a>(
        &'a self,
        types: impl Iterator<Item = &'a Type>,
    ) -> Result<(), String> {
        let timed = types_containing(&self.types, |ty| *ty == Type::Time);
        let is_time = |ty: &Type| match ty {
            Type::Ref(name) => timed.contains(name.as_str()),
            _ => *ty == Type::Time,
        };
        // All defaults share one limit on steps.
        let mut codec = Codec::new(self, Dates::default());
        codec.shows_secrets = true;
        for ty in types {
            let (Type::Record(fields) | Type::PackedRecord(fields)) = ty else {
                continue;
            };
            for field in fields.iter().filter(|it| it.default.is_some()) {
                let is_empty = field.default.as_deref() == Some("") && self.is_compound(&field.ty);
                let problem = if matches!(ty, Type::PackedRecord(_)) {
                    "a record that is stored by position cannot have defaults".into()
                } else if self.without_option(&field.ty).1 {
                    "an optional field cannot have a default; make it required".into()
                } else if !is_empty && field.ty.descendants().any(is_time) {
                    "a `time` cannot have a default; use a timestamp".into()
                } else if let Err(invalid) = codec.check_default(field) {
                    invalid.within("default").to_string()
                } else {
                    continue;
                };
                return Err(format!("field `{}`: {problem}", field.name));
            }
        }
        Ok(())
    }
}

impl<'a> Codec<'a> {
    /// The default of a field that a record lacks. It costs steps, because the record has no bytes for it.
    pub(crate) fn default_of(&mut self, field: &Field) -> Result<Option<Vec<u8>>, Invalid> {
        let default = field.default_value();
        self.spend(default.as_ref().map_or(0, Vec::len))?;
        Ok(default)
    }

    /// Appends a field with its default, if it has one.
    pub(crate) fn push_default(&mut self, field: &Field, out: &mut Vec<u8>) -> Result<(), Invalid> {
        let Some(default) = self.default_of(field)? else {
            return Ok(());
        };
        out.extend(tag(&field.name));
        push_child(out, |out| {
            out.extend(default);
            Ok(())
        })
    }

    fn check_default(&mut self, field: &'a Field) -> Result<(), Invalid> {
        let default = field.default_value();
        let default = default.ok_or_else(|| Invalid::must_be("hexadecimal"))?;
        if default.len() > DEFAULT_BYTES_MAX {
            return Err(Invalid::new("is larger than 1 KiB"));
        }
        self.decode(&field.ty, &default, 1)?;
        let mut filled = Vec::new();
        self.fill(&field.ty, &default, 1, &mut filled)?;
        if filled != default {
            return Err(Invalid::new("must have all of its required fields"));
        }
        Ok(())
    }

    /// Appends a value, with the missing defaults at the end of each record.
    fn fill(
        &mut self,
        ty: &'a Type,
        mut bytes: &[u8],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        match self.enter(ty, depth)? {
            Type::Record(fields) => {
                let mut slots: Vec<_> =
                    fields.iter().map(|it| (tag(&it.name), it, false)).collect();
                while !bytes.is_empty() {
                    let whole = bytes;
                    let (stored, value) = take_field(&mut bytes)?;
                    self.spend(slots.len())?;
                    let Some((_, field, is_there)) = slots.iter_mut().find(|it| it.0 == stored)
                    else {
                        out.extend(&whole[..whole.len() - bytes.len()]);
                        continue;
                    };
                    *is_there = true;
                    let (ty, _) = self.schema.without_option(&field.ty);
                    out.extend(stored);
                    push_child(out, |out| self.fill(ty, value, depth + 1, out))?;
                }
                for (_, field, _) in slots.iter().filter(|(.., is_there)| !is_there) {
                    self.push_default(field, out)?;
                }
            }
            ty @ (Type::List(_) | Type::Tuple(_) | Type::Map(..)) => {
                let mut types = ty.children().into_iter().cycle();
                while !bytes.is_empty() {
                    let (ty, item) = (types.next().ok_or_else(malformed)?, take_child(&mut bytes)?);
                    push_child(out, |out| self.fill(ty, item, depth + 1, out))?;
                }
            }
            Type::Option(inner) if !bytes.is_empty() => {
                out.push(bytes[0]);
                self.fill(inner, &bytes[1..], depth + 1, out)?;
            }
            Type::Enum(variants) => {
                let (variant, value) = value::variant(variants, bytes)?;
                out.extend(tag(&variant.name));
                if let Some(ty) = &variant.ty {
                    self.fill(ty, value, depth + 1, out)?;
                }
            }
            _ => out.extend(bytes),
        }
        Ok(())
    }
}
