//! Gives a stored value exactly the form of a type, and finds which changes of a type need only a look at the rows.

use std::collections::BTreeMap;

use crate::compare::{Difference, tagged_differences};
use crate::paths::{self, Typed};
use crate::value::{self, DEPTH_MAX, malformed, push_child, tag, take_child};
use crate::{Field, Invalid, Schema, Type, Variant};

/// The old names of renamed fields and variants, by their new paths.
pub(super) type OldNames = BTreeMap<String, String>;

/// Rewrites values for the types of a schema.
pub(super) struct Conform<'a> {
    pub(super) schema: &'a Schema,
    pub(super) old_names: &'a OldNames,
    /// Whether it sorts the entries of maps, whose order depends on who has written them.
    pub(super) sorts: bool,
}

impl Schema {
    /// A record with exactly these fields, in their order and with their defaults. So equal rows have equal bytes.
    pub(super) fn conform(&self, fields: &[Field], row: &[u8]) -> Result<Vec<u8>, Invalid> {
        let (schema, old_names, sorts) = (self, &OldNames::new(), false);
        Conform {
            schema,
            old_names,
            sorts,
        }
        .row(fields, row)
    }

    /// The same, only for a comparison, with the entries of maps in one order.
    pub(super) fn comparable(&self, fields: &[Field], row: &[u8]) -> Vec<u8> {
        let (schema, old_names, sorts) = (self, &OldNames::new(), true);
        let sorted = Conform {
            schema,
            old_names,
            sorts,
        }
        .row(fields, row);
        sorted.unwrap_or_else(|_| row.to_vec())
    }
}

impl Conform<'_> {
    pub(super) fn row(&self, fields: &[Field], row: &[u8]) -> Result<Vec<u8>, Invalid> {
        let mut out = Vec::with_capacity(row.len() + 16);
        self.record(fields, row, ("", 0), &mut out)?;
        Ok(out)
    }

    /// The path of a member, and its stored name. It has none if the member is new, and another one has had its name.
    fn member<'n>(&'n self, outer: &str, name: &'n str) -> (String, Option<&'n str>) {
        if self.old_names.is_empty() {
            return (String::new(), Some(name));
        }
        let path = paths::join(outer, name.into()).into_owned();
        let is_sibling = |other: &str| other.rsplit_once('.').map_or("", |it| it.0) == outer;
        let stored = match self.old_names.get(&path) {
            Some(old) => Some(&**old),
            None if (self.old_names.iter()).any(|it| it.1 == name && is_sibling(it.0)) => None,
            None => Some(name),
        };
        (path, stored)
    }

    fn record(
        &self,
        fields: &[Field],
        bytes: &[u8],
        (outer, depth): (&str, usize),
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        let (mut stored, mut rest) = (BTreeMap::new(), bytes);
        while !rest.is_empty() {
            stored.extend([value::take_field(&mut rest)?]);
        }
        for field in fields {
            let (path, name) = self.member(outer, &field.name);
            let (ty, is_option) = self.schema.without_option(&field.ty);
            let found = name.and_then(|it| stored.get(&tag(it)));
            let default = found.is_none().then(|| field.default_value()).flatten();
            if found.is_none() && default.is_none() {
                if is_option && !field.required {
                    continue;
                }
                return Err(Invalid::missing(&field.name));
            }
            out.extend(tag(&field.name));
            push_child(out, |out| {
                out.extend(default.unwrap_or_default());
                found.map_or(Ok(()), |it| self.value(ty, it, (&path, depth + 1), out))
            })
            .map_err(|invalid| invalid.within(&field.name))?;
        }
        Ok(())
    }

    fn value(
        &self,
        ty: &Type,
        mut bytes: &[u8],
        (path, depth): (&str, usize),
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        if depth > DEPTH_MAX {
            return Err(Invalid::new("is nested too deeply"));
        }
        match self.schema.resolve(ty) {
            Type::Record(fields) => return self.record(fields, bytes, (path, depth), out),
            Type::Option(inner) if !bytes.is_empty() => {
                out.push(bytes[0]);
                return self.value(inner, &bytes[1..], (path, depth + 1), out);
            }
            Type::Enum(variants) => {
                let (stored, value) = bytes.split_first_chunk().ok_or_else(malformed)?;
                let found = variants.iter().find_map(|variant| {
                    let (path, name) = self.member(path, &variant.name);
                    (tag(name?) == *stored).then_some((variant, path))
                });
                let (variant, path) =
                    found.ok_or_else(|| Invalid::new("has a variant that is removed"))?;
                out.extend(tag(&variant.name));
                let ty = variant.ty.as_ref();
                return ty.map_or(Ok(()), |ty| self.value(ty, value, (&path, depth + 1), out));
            }
            Type::Map(key, value) if self.sorts => {
                let mut entries = Vec::new();
                while !bytes.is_empty() {
                    let mut entry = Vec::new();
                    for ty in [key, value] {
                        let item = take_child(&mut bytes)?;
                        push_child(&mut entry, |out| {
                            self.value(ty, item, (path, depth + 1), out)
                        })?;
                    }
                    entries.push(entry);
                }
                entries.sort();
                out.extend(entries.concat());
                return Ok(());
            }
            ty @ (Type::List(_) | Type::Map(..) | Type::Tuple(_)) => {
                for (name, ty) in paths::members((self.schema, ty)).iter().cycle() {
                    if bytes.is_empty() {
                        break;
                    }
                    let (item, (path, _)) = (take_child(&mut bytes)?, self.member(path, name));
                    push_child(out, |out| self.value(ty, item, (&path, depth + 1), out))?;
                }
                return Ok(());
            }
            ty if !fits(ty, bytes) => {
                let name = crate::compare::type_name(ty);
                return Err(Invalid::new(format!("does not fit into {name}")));
            }
            _ => {}
        }
        out.extend(bytes);
        Ok(())
    }
}

/// Whether a scalar that a wider type may have stored is a value of this one.
fn fits(ty: &Type, bytes: &[u8]) -> bool {
    match ty {
        Type::F32 => value::float(bytes)
            .is_ok_and(|it| it.is_nan() || f64::from(it as f32).to_bits() == it.to_bits()),
        Type::FixedBytes(length) => bytes.len() == *length as usize,
        _ => ty.stored_integers().is_none() || value::integer(ty, bytes).is_ok(),
    }
}

/// The places at which values of the old type would be read as something else. Only code can convert them.
pub(super) fn retyped(old: Typed<'_>, new: Typed<'_>) -> Vec<(String, Difference)> {
    let mut found = tagged_differences(old, new);
    found.retain(|(_, it)| {
        matches!(it, Difference::Retyped { .. } | Difference::Moved { .. }) && !it.narrows()
    });
    found
}

impl Schema {
    /// This [stored part](Schema::stored_parts), after a check has shown that `next` reads all rows of its table. It still has
    /// the fields that `next` lacks, and lacks those for which `next` has defaults, because so do the rows.
    pub fn narrowed(&self, next: &Schema) -> Self {
        let mut narrower = Narrower {
            old: self,
            new: next,
            out: self.clone(),
            names: BTreeMap::new(),
        };
        narrower.out.import(&next.types, "next");
        for (number, table) in self.tables.iter().enumerate() {
            if let Some(new) = next.table(&table.name) {
                narrower.out.tables[number].row = narrower.ty(&table.row, &new.row, 0);
            }
        }
        let part = narrower.out.stored_parts().next().unwrap_or_default();
        Self {
            version: self.version.clone(),
            ..part
        }
    }
}

struct Narrower<'a> {
    old: &'a Schema,
    new: &'a Schema,
    out: Schema,
    /// The name of the result for each pair of types so far, which ends a recursion.
    names: BTreeMap<(*const Type, *const Type), String>,
}

impl<'a> Narrower<'a> {
    fn ty(&mut self, old: &'a Type, new: &'a Type, depth: usize) -> Type {
        let (unresolved, depth) = (new, depth + 1);
        let (old, new) = (self.old.resolve(old), self.new.resolve(new));
        let pair = (std::ptr::from_ref(old), std::ptr::from_ref(new));
        if let Some(name) = self.names.get(&pair) {
            return Type::Ref(name.clone());
        }
        if old.is_scalar() && !matches!(old, Type::Enum(_)) || depth > 2 * DEPTH_MAX {
            return super::recorded::imported(unresolved, "next");
        }
        let mut name = format!("narrowed@{}", self.names.len());
        while self.old.types.contains_key(&name) {
            name.push('+');
        }
        self.names.insert(pair, name.clone());
        let mut inner = |old, new| Box::new(self.ty(old, new, depth));
        let ty = match (old, new) {
            (Type::Option(old), Type::Option(new)) => Type::Option(inner(old, new)),
            (Type::List(old), Type::List(new)) => Type::List(inner(old, new)),
            (Type::Map(a, old), Type::Map(b, new)) => Type::Map(inner(a, b), inner(old, new)),
            (Type::Tuple(old), Type::Tuple(new)) if old.len() == new.len() => {
                Type::Tuple(old.iter().zip(new).map(|it| *inner(it.0, it.1)).collect())
            }
            (Type::Enum(old), Type::Enum(new)) => {
                let narrow = |new: &'a Variant| {
                    let old = old.iter().find(|it| it.name == new.name)?;
                    let both = old.ty.as_ref().zip(new.ty.as_ref());
                    Some(Variant {
                        ty: both.map(|it| *inner(it.0, it.1)),
                        ..old.clone()
                    })
                };
                Type::Enum(new.iter().filter_map(narrow).collect())
            }
            (Type::Record(old), Type::Record(new)) => Type::Record(self.fields(old, new, depth)),
            _ => super::recorded::imported(new, "next"),
        };
        self.out.types.insert(name.clone(), ty);
        Type::Ref(name)
    }

    fn fields(&mut self, old: &'a [Field], new: &'a [Field], depth: usize) -> Vec<Field> {
        let mut fields = old.to_vec();
        for field in new {
            let (ty, is_optional) = self.new.without_option(&field.ty);
            let may_lack = is_optional || field.default.is_some();
            match old.iter().position(|it| it.name == field.name) {
                Some(at) => {
                    let (old_ty, was_optional) = self.old.without_option(&old[at].ty);
                    let ty = self.ty(old_ty, ty, depth);
                    fields[at].ty = if was_optional && may_lack {
                        Type::Option(Box::new(ty))
                    } else {
                        ty
                    };
                }
                None if may_lack => {}
                None => fields.extend(super::recorded::imported_fields(
                    std::slice::from_ref(field),
                    "next",
                )),
            }
        }
        fields
    }
}
