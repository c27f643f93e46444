//! A plugin as its clients see it, in the types that all languages can express. It must not know any language.
//!
//! Names and help are the plugin's own, and untrusted: emitters pass them through `names` and `text`.

mod build;

use std::collections::HashSet;

use hostd_schema::Kind;

use super::names::Case;

pub(super) struct Model {
    pub name: String,
    pub summary: String,
    /// Whether the plugin exports a schema.
    pub has_schema: bool,
    pub definitions: Vec<Definition>,
    pub commands: Vec<Command>,
    /// The codes with which any command rejects calls, sorted.
    pub rejections: Vec<String>,
    pub tables: Vec<Table>,
    pub topics: Vec<Topic>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Type {
    Any,
    Unit,
    Bool,
    Integer {
        signed: bool,
        bits: u8,
    },
    Float {
        bits: u8,
    },
    Text,
    Bytes,
    FixedBytes(u32),
    /// An argument that takes text or bytes: a key, or one that the plugin parses itself.
    Word,
    Time,
    Duration,
    Option(Box<Type>),
    List(Box<Type>),
    Tuple(Vec<Type>),
    /// Its keys are text, integers or an enum without values. Other maps are lists of pairs, as in JSON.
    Map(Box<Type>, Box<Type>),
    /// An index into [`Model::definitions`].
    Named(usize),
}

/// A record or an enum.
pub(super) struct Definition {
    pub name: String,
    pub summary: String,
    pub shape: Shape,
}

pub(super) enum Shape {
    Record(Vec<Field>),
    /// An enum without values.
    Names(Vec<String>),
    /// An enum with values.
    Union(Vec<Variant>),
}

pub(super) struct Field {
    pub name: String,
    pub ty: Type,
    pub summary: String,
    pub secret: bool,
}

pub(super) struct Variant {
    pub name: String,
    pub ty: Option<Type>,
}

pub(super) struct Command {
    pub name: String,
    pub writes: bool,
    /// The summary and the details.
    pub help: String,
    pub arguments: Vec<Argument>,
    pub reply: Type,
    /// Indexes into [`Model::rejections`].
    pub rejections: Vec<usize>,
}

pub(super) struct Argument {
    /// In a call by name.
    pub name: String,
    /// What the parameter is named after.
    pub label: String,
    pub kind: Kind,
    /// Of one value.
    pub ty: Type,
    pub secret: bool,
}

/// A watchable table.
pub(super) struct Table {
    pub name: String,
    pub key_fields: Vec<String>,
    pub key: Type,
    pub row: Type,
}

pub(super) struct Topic {
    pub name: String,
    pub payload: Type,
}

impl Argument {
    /// Whether callers may leave it out.
    pub(super) fn is_option(&self) -> bool {
        !matches!(self.kind, Kind::Required | Kind::Repeated)
    }

    /// The keyword after which, or as which, it is sent. The command's help speaks of that.
    pub(super) fn keyword(&self) -> Option<&str> {
        match &self.kind {
            Kind::Keyword(keyword) | Kind::Flag(keyword) => Some(keyword),
            _ => None,
        }
    }

    /// The type of the parameter: a list if it is repeated, an option if it may be left out.
    pub(super) fn parameter_type(&self) -> Type {
        match self.kind {
            Kind::Required => self.ty.clone(),
            Kind::Flag(_) => Type::Bool,
            Kind::Repeated => Type::List(self.ty.clone().into()),
            Kind::Optional | Kind::Keyword(_) => Type::Option(self.ty.clone().into()),
        }
    }
}

impl Model {
    /// The name of the client's type, such as `OrdersClient`.
    pub(super) fn client_name(&self) -> String {
        Case::Pascal.apply(&format!("{} client", self.name))
    }

    /// Whether a value of the definition `outer` can hold one of `inner` other than in a list or a map. If that goes in
    /// a circle, some languages need a pointer.
    pub(super) fn embeds(&self, outer: usize, inner: usize) -> bool {
        let start = Type::Named(outer);
        let (mut pending, mut seen) = (vec![&start], HashSet::new());
        while let Some(ty) = pending.pop() {
            match ty {
                Type::Named(index) if *index == inner => return true,
                Type::Named(index) if seen.insert(index) => match &self.definitions[*index].shape {
                    Shape::Record(fields) => pending.extend(fields.iter().map(|field| &field.ty)),
                    Shape::Union(variants) => pending.extend(variants.iter().flat_map(|v| &v.ty)),
                    Shape::Names(_) => {}
                },
                Type::Option(content) => pending.push(content),
                Type::Tuple(items) => pending.extend(items),
                _ => {}
            }
        }
        false
    }
}
