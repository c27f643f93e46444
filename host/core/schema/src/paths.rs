//! Names the places in a row by paths such as `address.zip`, and finds them in types and in encoded rows. Options, items of
//! lists and values of maps have the path of what contains them.

use std::borrow::Cow;
use std::collections::BTreeSet;

use crate::value::{self, DEPTH_MAX, tag, take_child, take_field};
use crate::{Invalid, Schema, Type};

/// The most names in the path of a [`Found`]. A value that lies deeper counts as a part of the one that contains it.
const NAMES_MAX: usize = 8;

/// The name of a map's keys.
const KEY: &str = "(key)";

/// A type with the schema that resolves its names.
pub(crate) type Typed<'a> = (&'a Schema, &'a Type);

/// A value in a row.
pub(crate) struct Found<'a> {
    pub(crate) path: Cow<'a, str>,
    pub(crate) ty: &'a Type,
    pub(crate) bytes: &'a [u8],
    /// Whether it is zero, false, empty or the first day of the year 1: what Go puts into a field that nobody sets.
    pub(crate) is_zero: bool,
    pub(crate) is_optional: bool,
    pub(crate) is_secret: bool,
}

pub(crate) fn join<'a>(path: &str, name: Cow<'a, str>) -> Cow<'a, str> {
    match (path, &*name) {
        ("", _) => name,
        (_, "") => path.to_owned().into(),
        _ => format!("{path}.{name}").into(),
    }
}

/// The rest of `path` if it is `outer`, or lies within that.
pub(crate) fn within<'a>(path: &'a str, outer: &str) -> Option<&'a str> {
    match path.strip_prefix(outer)? {
        rest if rest.is_empty() || outer.is_empty() => Some(rest),
        rest => rest.strip_prefix('.'),
    }
}

/// The types directly inside one, each with the name that it adds to a path.
pub(crate) fn members((schema, ty): Typed<'_>) -> Vec<(Cow<'_, str>, &Type)> {
    match schema.without_option(ty).0 {
        Type::Record(fields) => {
            let fields = fields.iter();
            fields
                .map(|one| (one.name.as_str().into(), &one.ty))
                .collect()
        }
        Type::Enum(variants) => (variants.iter())
            .filter_map(|one| Some((one.name.as_str().into(), one.ty.as_ref()?)))
            .collect(),
        Type::Tuple(parts) => (parts.iter().enumerate())
            .map(|(number, part)| (number.to_string().into(), part))
            .collect(),
        Type::List(item) => vec![("".into(), &**item)],
        Type::Map(key, value) => vec![(KEY.into(), &**key), ("".into(), &**value)],
        _ => Vec::new(),
    }
}

/// The type of a field, or of a variant's value.
pub(crate) fn member<'a>(outer: Typed<'a>, name: &str) -> Option<&'a Type> {
    let mut members = members(outer).into_iter();
    members.find(|(own, _)| own == name).map(|(_, ty)| ty)
}

/// The type of the field or variant at a path. That of a variant without a value is the unit.
pub(crate) fn type_at<'a>((schema, mut ty): Typed<'a>, path: &str) -> Option<&'a Type> {
    for name in path.split('.') {
        for _ in 0..DEPTH_MAX {
            match member((schema, ty), "") {
                Some(item) if name != KEY => ty = item,
                _ => break,
            }
        }
        ty = match schema.without_option(ty).0 {
            Type::Enum(variants) => {
                let variant = variants.iter().find(|it| it.name == name)?;
                variant.ty.as_ref().unwrap_or(&Type::Unit)
            }
            _ => member((schema, ty), name)?,
        };
    }
    Some(ty)
}

/// Whether a type has a place with this path. An undeclared type may have any.
pub(crate) fn has((schema, ty): Typed<'_>, path: &str) -> bool {
    let mut pending = vec![(ty, path, 0)];
    while let Some((ty, path, depth)) = pending.pop() {
        if path.is_empty() || *ty == Type::Any {
            return true;
        }
        if depth < DEPTH_MAX {
            let inner = members((schema, ty)).into_iter();
            pending
                .extend(inner.filter_map(|(name, ty)| Some((ty, within(path, &name)?, depth + 1))));
        }
    }
    false
}

/// Walks through the places of the first type, and returns the paths at which `matches` holds for what each type has there.
/// Types that meet at several places are visited at one of them.
pub(crate) fn find<const N: usize>(
    types: [Typed<'_>; N],
    matches: impl Fn([Option<&Type>; N]) -> bool,
) -> Vec<String> {
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    let mut pending = vec![(Cow::from(""), types.map(|(_, ty)| Some(ty)))];
    while let Some((path, here)) = pending.pop() {
        let here: [_; N] = std::array::from_fn(|n| Some(types[n].0.without_option(here[n]?).0));
        if matches(here) {
            found.push(path.into_owned());
        } else if let Some(first) = here[0]
            && seen.insert(here.map(|ty| ty.map(std::ptr::from_ref)))
        {
            for (name, _) in members((types[0].0, first)).into_iter().rev() {
                let inner = std::array::from_fn(|n| member((types[n].0, here[n]?), &name));
                pending.push((join(&path, name), inner));
            }
        }
    }
    found
}

/// The values of all fields of a row, also of nested ones, sorted by path. Of a malformed row, those before the damage.
pub(crate) fn values<'a>((schema, ty): Typed<'a>, row: &'a [u8]) -> Vec<Found<'a>> {
    let mut found = Vec::with_capacity(16);
    let _ = collect((schema, ty), row, Place::default(), &mut found);
    found.sort_by(|one, other| one.path.cmp(&other.path));
    found
}

/// Visits the scalars, the records and the names of variants in a value. It leaves out the keys of maps, and enters no record.
pub(crate) fn leaves(
    (schema, ty): Typed<'_>,
    mut bytes: &[u8],
    depth: usize,
    visit: &mut dyn FnMut(&Type, &[u8]),
) -> Result<(), Invalid> {
    match schema.resolve(ty) {
        _ if depth == DEPTH_MAX => {}
        Type::Option(inner) if !bytes.is_empty() => {
            leaves((schema, inner), &bytes[1..], depth + 1, visit)?;
        }
        ty @ Type::Enum(variants) => {
            let (variant, value) = value::variant(variants, bytes)?;
            visit(ty, variant.name.as_bytes());
            if let Some(ty) = &variant.ty {
                leaves((schema, ty), value, depth + 1, visit)?;
            }
        }
        ty @ (Type::List(_) | Type::Map(..) | Type::Tuple(_)) => {
            for (name, ty) in members((schema, ty)).iter().cycle() {
                if bytes.is_empty() {
                    break;
                }
                let child = take_child(&mut bytes)?;
                if name != KEY {
                    leaves((schema, ty), child, depth + 1, visit)?;
                }
            }
        }
        ty => visit(ty, bytes),
    }
    Ok(())
}

fn is_zero(ty: &Type, bytes: &[u8]) -> bool {
    let is_first =
        || value::integer(ty, bytes).ok() == ty.stored_integers().map(|range| *range.start());
    bytes.iter().all(|byte| *byte == 0)
        || (matches!(ty, Type::Timestamp | Type::Date) && is_first())
}

#[derive(Clone, Copy, Default)]
struct Place<'a> {
    path: &'a str,
    names: usize,
    depth: usize,
    is_secret: bool,
}

fn collect<'a>(
    (schema, ty): Typed<'a>,
    mut bytes: &'a [u8],
    at: Place<'_>,
    found: &mut Vec<Found<'a>>,
) -> Result<(), Invalid> {
    if at.names == NAMES_MAX || at.depth == DEPTH_MAX {
        return Ok(());
    }
    let enter =
        |name: &str, ty: &'a Type, bytes: &'a [u8], is_secret: bool, found: &mut Vec<Found<'a>>| {
            if ty.is_scalar() {
                return Ok(());
            }
            let inner = Place {
                path: &join(at.path, name.into()),
                names: at.names + usize::from(!name.is_empty()),
                depth: at.depth + 1,
                is_secret,
            };
            collect((schema, ty), bytes, inner, found)
        };
    match schema.resolve(ty) {
        Type::Record(fields) => {
            let tags: Vec<_> = fields.iter().map(|field| tag(&field.name)).collect();
            while !bytes.is_empty() {
                let (stored, value) = take_field(&mut bytes)?;
                let Some(number) = tags.iter().position(|tag| *tag == stored) else {
                    continue;
                };
                let field = &fields[number];
                let (ty, is_optional) = schema.without_option(&field.ty);
                let is_secret = at.is_secret || field.secret;
                found.push(Found {
                    path: join(at.path, field.name.as_str().into()),
                    ty,
                    bytes: value,
                    is_zero: is_zero(ty, value),
                    is_optional,
                    is_secret,
                });
                enter(&field.name, ty, value, is_secret, found)?;
            }
        }
        Type::Option(inner) if !bytes.is_empty() => {
            enter("", inner, &bytes[1..], at.is_secret, found)?;
        }
        Type::Enum(variants) => {
            let (variant, value) = value::variant(variants, bytes)?;
            if let Some(ty) = &variant.ty {
                enter(&variant.name, ty, value, at.is_secret, found)?;
            }
        }
        ty @ (Type::List(_) | Type::Map(..) | Type::Tuple(_)) => {
            for (name, ty) in members((schema, ty)).iter().cycle() {
                if bytes.is_empty() {
                    break;
                }
                enter(name, ty, take_child(&mut bytes)?, at.is_secret, found)?;
            }
        }
        _ => {}
    }
    Ok(())
}
