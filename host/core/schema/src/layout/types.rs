//! Types with their references resolved and their tags computed, and the check of a value against them.
//!
//! The check spends the same steps as [`Schema::value_json`], so it accepts only what that can read.

use std::collections::BTreeMap;

use crate::value::{self, Codec, DEPTH_MAX, Tag, VALUE_STEPS, malformed, take_child, take_field};
use crate::{Invalid, Schema, Type, key};

/// Other types are named by their positions in [`Types`].
#[derive(Debug)]
pub(super) enum Node {
    Integer(Type),
    Text,
    Simple(Type),
    Option(usize),
    List(usize),
    Tuple(Vec<usize>),
    Map([usize; 2]),
    Record(Vec<Member<usize>>),
    Enum(Vec<Member<Option<usize>>>),
}

/// A field or a variant.
#[derive(Debug)]
pub(super) struct Member<T> {
    pub(super) name: String,
    pub(super) tag: Tag,
    pub(super) ty: T,
    pub(super) default: Option<Vec<u8>>,
    rank: Option<u32>,
}

impl<T> Member<T> {
    fn new(name: &str, ty: T) -> Self {
        Self {
            name: name.into(),
            tag: value::tag(name),
            ty,
            default: None,
            rank: None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Types {
    pub(super) nodes: Vec<Node>,
    named: BTreeMap<String, usize>,
}

impl Types {
    pub(super) fn new(schema: &Schema) -> Self {
        let names = schema.types.keys();
        let mut types = Self {
            nodes: names.clone().map(|_| Node::Simple(Type::Any)).collect(),
            named: names.cloned().zip(0..).collect(),
        };
        for (number, ty) in schema.types.values().enumerate() {
            types.nodes[number] = types.node(schema, ty);
        }
        types
    }

    pub(super) fn add<'a>(&mut self, schema: &'a Schema, mut ty: &'a Type) -> usize {
        for _ in 0..=DEPTH_MAX {
            let Type::Ref(name) = ty else { break };
            match schema.types.get(name) {
                Some(alias @ Type::Ref(_)) => ty = alias,
                Some(_) => return self.named[name],
                None => break,
            }
        }
        let node = self.node(schema, ty);
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    fn node(&mut self, schema: &Schema, ty: &Type) -> Node {
        let mut add = |ty: &Type| self.add(schema, ty);
        match ty {
            _ if ty.stored_integers().is_some() => Node::Integer(ty.clone()),
            Type::Text => Node::Text,
            Type::Option(inner) => Node::Option(add(inner)),
            Type::List(item) => Node::List(add(item)),
            Type::Tuple(items) => Node::Tuple(items.iter().map(add).collect()),
            Type::Map(key, value) => Node::Map([add(key), add(value)]),
            Type::Record(fields) => Node::Record(
                fields
                    .iter()
                    .map(|it| Member {
                        default: it.default_value(),
                        ..Member::new(&it.name, add(&it.ty))
                    })
                    .collect(),
            ),
            Type::Enum(variants) => Node::Enum(
                variants
                    .iter()
                    .map(|it| Member {
                        rank: it.rank,
                        ..Member::new(&it.name, it.ty.as_ref().map(&mut add))
                    })
                    .collect(),
            ),
            _ => Node::Simple(ty.clone()),
        }
    }

    /// A type without its option, and whether it had one.
    pub(super) fn without_option(&self, ty: usize) -> (usize, bool) {
        match self.nodes[ty] {
            Node::Option(inner) => (inner, true),
            _ => (ty, false),
        }
    }

    /// Appends a scalar in the key encoding.
    pub(super) fn push_key(
        &self,
        ty: usize,
        value: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        match &self.nodes[ty] {
            Node::Integer(ty) | Node::Simple(ty) => key::push(ty, value, out),
            Node::Text => key::push(&Type::Text, value, out),
            Node::Enum(variants) => {
                variant(variants, value).map(|(it, _)| key::push_variant(&it.name, it.rank, out))
            }
            _ => Err(malformed()),
        }
    }

    /// Checks a value that is inside `depth` containers.
    pub(super) fn check(
        &self,
        codec: &mut Codec<'_>,
        ty: usize,
        mut bytes: &[u8],
        depth: usize,
    ) -> Result<(), Invalid> {
        codec.spend(VALUE_STEPS)?;
        if depth > DEPTH_MAX {
            return Err(Invalid::new(format!(
                "is nested more than {DEPTH_MAX} deep"
            )));
        }
        let mut children = |types: &[usize], bytes: &mut &[u8]| {
            types
                .iter()
                .try_for_each(|ty| self.check(codec, *ty, take_child(bytes)?, depth + 1))
        };
        let item = match &self.nodes[ty] {
            Node::List(item) => std::slice::from_ref(item),
            Node::Map(pair) => pair,
            Node::Tuple(types) => {
                children(types, &mut bytes)?;
                return well_formed(bytes.is_empty());
            }
            Node::Integer(ty) => return value::integer(ty, bytes).map(drop),
            Node::Text => {
                return str::from_utf8(bytes)
                    .map(drop)
                    .map_err(|_| Invalid::must_be("UTF-8"));
            }
            Node::Simple(Type::Password(_)) => return crate::passwords::check_hash(bytes),
            Node::Simple(ty) => {
                return well_formed(match ty {
                    Type::Unit => bytes.is_empty(),
                    Type::Bool => matches!(bytes, [0 | 1]),
                    Type::F32 | Type::F64 => bytes.len() == 8,
                    Type::Uuid => bytes.len() == 16,
                    Type::FixedBytes(length) => bytes.len() == *length as usize,
                    _ => *ty == Type::Bytes,
                });
            }
            Node::Option(inner) => {
                return match bytes {
                    [1, value @ ..] => self.check(codec, *inner, value, depth + 1),
                    _ => well_formed(bytes.is_empty()),
                };
            }
            Node::Record(fields) => {
                let (mut few, mut many) = ([None; 16], Vec::new());
                let places = few.get_mut(..fields.len()).unwrap_or_else(|| {
                    many.resize(fields.len(), None);
                    &mut many
                });
                return self.check_record(codec, fields, bytes, places, depth);
            }
            Node::Enum(variants) => {
                codec.spend(variants.len())?;
                let (Member { name, ty, .. }, value) = variant(variants, bytes)?;
                let checked = ty.map_or(Ok(()), |ty| self.check(codec, ty, value, depth + 1));
                return checked.map_err(|error| error.within(name));
            }
        };
        let mut number = 0;
        while !bytes.is_empty() {
            children(item, &mut bytes).map_err(|error| error.at(number))?;
            number += 1;
        }
        Ok(())
    }

    /// Checks a record, and notes where its fields are.
    pub(super) fn check_record(
        &self,
        codec: &mut Codec<'_>,
        fields: &[Member<usize>],
        record: &[u8],
        places: &mut [Place],
        depth: usize,
    ) -> Result<(), Invalid> {
        codec.spend(VALUE_STEPS * fields.len())?;
        split(fields, record, places, || codec.spend(fields.len()))?;
        for (field, place) in fields.iter().zip(places) {
            match (*place, self.without_option(field.ty)) {
                (None, (_, true)) => {}
                (None, (ty, false)) => {
                    let default = field.default.as_ref();
                    let default = default.ok_or_else(|| Invalid::missing(&field.name))?;
                    codec.spend(default.len())?;
                    self.check(codec, ty, default, depth + 1)?;
                }
                (Some((start, end)), (ty, _)) => self
                    .check(codec, ty, &record[start as usize..end as usize], depth + 1)
                    .map_err(|error| error.within(&field.name))?,
            }
        }
        Ok(())
    }
}

/// What shows at a glance that a usual value has its type.
#[derive(Clone, Copy, Debug)]
pub(super) enum Glance {
    /// Every number with at most so many bytes is in range, unless it is negative.
    Integer(u8),
    Text,
    Other,
}

impl Glance {
    pub(super) fn of(node: &Node) -> Self {
        match node {
            Node::Integer(ty) => {
                let max = ty.stored_integers().map_or(0, |range| *range.end());
                Self::Integer(
                    (1..=8)
                        .take_while(|bytes| (1 << (8 * bytes - 1)) - 1 <= max)
                        .count() as u8,
                )
            }
            Node::Text => Self::Text,
            _ => Self::Other,
        }
    }

    #[inline]
    pub(super) fn accepts(self, value: &[u8]) -> bool {
        match self {
            Self::Integer(bytes) => {
                value.len() <= usize::from(bytes) && value.last().is_none_or(|last| *last < 0x80)
            }
            Self::Text => value::is_ascii(value),
            Self::Other => false,
        }
    }
}

/// Where the value of a field begins and ends in its record.
pub(super) type Place = Option<(u32, u32)>;

/// Finds the fields of a record. If one occurs twice, the last one counts. `step` is called for each stored field.
pub(super) fn split(
    fields: &[Member<usize>],
    record: &[u8],
    places: &mut [Place],
    mut step: impl FnMut() -> Result<(), Invalid>,
) -> Result<(), Invalid> {
    let (mut rest, mut next) = (record, 0);
    while !rest.is_empty() {
        let (tag, value) = take_field(&mut rest)?;
        step()?;
        // Most rows have their fields in the declared order.
        if fields.get(next).is_none_or(|field| field.tag != tag) {
            let Some(number) = fields.iter().position(|field| field.tag == tag) else {
                continue;
            };
            next = number;
        }
        let end = record.len() - rest.len();
        places[next] = Some(((end - value.len()) as u32, end as u32));
        next += 1;
    }
    Ok(())
}

fn variant<'t, 'b>(
    variants: &'t [Member<Option<usize>>],
    bytes: &'b [u8],
) -> Result<(&'t Member<Option<usize>>, &'b [u8]), Invalid> {
    let (tag, value) = bytes.split_first_chunk().ok_or_else(malformed)?;
    let variant = variants.iter().find(|variant| variant.tag == *tag);
    let variant = variant.ok_or_else(value::unknown_variant)?;
    well_formed(variant.ty.is_some() || value.is_empty())?;
    Ok((variant, value))
}

fn well_formed(is_so: bool) -> Result<(), Invalid> {
    is_so.then_some(()).ok_or_else(malformed)
}
