//! Copies some fields of rows, without their secrets. It must not know who gets them.

use crate::value::{self, DEPTH_MAX, Tag, malformed, push_child, tag, take_child, take_field};
use crate::{Invalid, Schema, Table, Type};

/// The fields of a table that a reader gets, each with its type if secrets must be taken out of it. `None` for rows as
/// they are stored.
#[derive(Clone, Debug)]
pub struct Projection(Option<Vec<(Tag, Option<Type>)>>);

impl Projection {
    /// `fields` are positions in the table's record; `None` stands for all.
    pub fn new(schema: &Schema, table: &Table, fields: Option<&[u16]>, secrets: bool) -> Self {
        let wanted = schema
            .row_fields(table)
            .iter()
            .zip(0..)
            .filter(|(field, number)| {
                (secrets || !field.secret) && fields.is_none_or(|fields| fields.contains(number))
            });
        let wanted = wanted.map(|(field, _)| {
            let (ty, _) = schema.without_option(&field.ty);
            // A compound without secrets can still have the value of a secret field that an upgrade has removed.
            (
                tag(&field.name),
                (!secrets && !ty.is_scalar()).then(|| ty.clone()),
            )
        });
        Self((fields.is_some() || !secrets).then(|| wanted.collect()))
    }

    /// Appends what the reader gets of a row.
    #[inline]
    pub fn push(&self, schema: &Schema, mut row: &[u8], out: &mut Vec<u8>) -> Result<(), Invalid> {
        let Some(wanted) = &self.0 else {
            out.extend_from_slice(row);
            return Ok(());
        };
        while !row.is_empty() && !wanted.is_empty() {
            let field = row;
            let (stored, value) = take_field(&mut row)?;
            match wanted.iter().find(|(tag, _)| *tag == stored) {
                None => {}
                Some((_, None)) => out.extend_from_slice(&field[..field.len() - row.len()]),
                Some((_, Some(ty))) => {
                    out.extend(stored);
                    push_child(out, |out| strip(schema, ty, value, 1, out))?;
                }
            }
        }
        Ok(())
    }
}

/// Appends a value without its secret and its unknown fields.
fn strip(
    schema: &Schema,
    ty: &Type,
    mut bytes: &[u8],
    depth: usize,
    out: &mut Vec<u8>,
) -> Result<(), Invalid> {
    if depth > DEPTH_MAX {
        return Err(Invalid::new("is nested too deeply"));
    }
    let inner =
        |ty: &Type, bytes: &[u8], out: &mut Vec<u8>| strip(schema, ty, bytes, depth + 1, out);
    match schema.resolve(ty) {
        Type::Record(fields) => {
            while !bytes.is_empty() {
                let (stored, value) = take_field(&mut bytes)?;
                if let Some(field) = fields
                    .iter()
                    .find(|it| !it.secret && tag(&it.name) == stored)
                {
                    out.extend(stored);
                    push_child(out, |out| {
                        inner(schema.without_option(&field.ty).0, value, out)
                    })?;
                }
            }
        }
        ty @ (Type::List(_) | Type::Tuple(_) | Type::Map(..)) => {
            let types = ty.children();
            let mut types = types.iter().cycle();
            while !bytes.is_empty() {
                let (ty, item) = (types.next().ok_or_else(malformed)?, take_child(&mut bytes)?);
                push_child(out, |out| inner(ty, item, out))?;
            }
        }
        Type::Option(ty) if !bytes.is_empty() => {
            out.push(bytes[0]);
            inner(ty, &bytes[1..], out)?;
        }
        Type::Enum(variants) => {
            let (variant, value) = value::variant(variants, bytes)?;
            out.extend(tag(&variant.name));
            if let Some(ty) = &variant.ty {
                inner(ty, value, out)?;
            }
        }
        _ => out.extend_from_slice(bytes),
    }
    Ok(())
}
