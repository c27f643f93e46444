//! Finds commands, tables, topics and named types in a schema, and classifies types.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crate::value::DEPTH_MAX;
use crate::{Argument, Command, Field, Schema, Table, Topic, Type, calendar, decimal};

impl Schema {
    /// The command with this name, in any case.
    pub fn command(&self, name: &str) -> Option<&Command> {
        self.commands
            .iter()
            .find(|command| command.name.eq_ignore_ascii_case(name))
    }

    /// The table with this name.
    pub fn table(&self, name: &str) -> Option<&Table> {
        self.tables.iter().find(|table| table.name == name)
    }

    /// The typed topic of an event that was published under `name` or `name/anything`.
    pub fn topic_of(&self, published: &str) -> Option<&Topic> {
        let name = published
            .split_once('/')
            .map_or(published, |(name, _)| name);
        self.topics.iter().find(|topic| topic.name == name)
    }

    /// Follows references. One that leads nowhere, which [`Schema::new`] refuses, gives [`Type::Any`]. A password
    /// gives [`Type::Text`]: see [`Schema::password`].
    pub fn resolve<'a>(&'a self, mut ty: &'a Type) -> &'a Type {
        for _ in 0..=DEPTH_MAX {
            let name = match ty {
                Type::Ref(name) => name,
                Type::Password(_) => return &Type::Text,
                _ => return ty,
            };
            let Some(named) = self.types.get(name) else {
                break;
            };
            ty = named;
        }
        &Type::Any
    }

    /// Whether the plugin works only on a host that reads its schema: it has tables, topics, compound arguments,
    /// timestamps, dates, decimals or UUIDs.
    pub fn needs_host(&self) -> bool {
        let mut arguments = self.commands.iter().flat_map(|command| &command.arguments);
        let is_encoded =
            |argument: &Argument| !argument.unchecked && self.is_compound(&argument.ty);
        !self.tables.is_empty()
            || !self.topics.is_empty()
            || arguments.any(is_encoded)
            || self.needs_version_13()
            || self.needs_version_14()
            || self.needs_version_15()
    }

    /// Whether it has passwords, nullable fields, or properties of routes that nodes refuse before cluster version 15.
    pub fn needs_version_15(&self) -> bool {
        let arguments = self.commands.iter().flat_map(|command| &command.arguments);
        let replies = self.commands.iter().map(|command| &command.reply);
        let types = self.reachable(arguments.map(|argument| &argument.ty).chain(replies));
        self.has_passwords()
            || self.routes().any(|(_, route)| route.is_exact())
            || (types.into_iter())
                .any(|ty| matches!(ty, Type::Option(inner) if self.without_option(inner).1))
    }

    /// Whether a field tells null from an absent value.
    pub fn is_nullable(&self, field: &Field) -> bool {
        matches!(self.without_option(&field.ty).0, Type::Option(_))
    }

    /// These types and all that a value of one can contain. Each named type is visited once.
    pub fn reachable<'a>(&'a self, roots: impl IntoIterator<Item = &'a Type>) -> Vec<&'a Type> {
        let (mut found, mut visited) = (Vec::new(), BTreeSet::new());
        let mut pending = Vec::from_iter(roots);
        while let Some(ty) = pending.pop() {
            match ty {
                Type::Ref(name) if visited.insert(name) => pending.extend(self.types.get(name)),
                _ => pending.extend(ty.children()),
            }
            found.push(ty);
        }
        found
    }

    /// Whether it has decimals or UUIDs, which nodes cannot read before cluster version 14.
    pub fn needs_version_14(&self) -> bool {
        self.all_types()
            .any(|ty| matches!(ty, Type::Decimal(_) | Type::Uuid))
    }

    /// Whether hostd 0.3.0 refuses this schema, so that all nodes must do so before cluster version 13.
    pub fn needs_version_13(&self) -> bool {
        let mut conversions = self.conversions.iter();
        conversions.any(|one| one.table.is_none() && one.job.is_none())
            || self
                .tables
                .iter()
                .flat_map(|table| &table.indexes)
                .any(|index| index.encoding > 0)
            || self
                .all_types()
                .any(|ty| matches!(ty, Type::Timestamp | Type::Date))
    }

    /// Every type that is written anywhere in the document.
    pub(crate) fn all_types(&self) -> impl Iterator<Item = &Type> {
        let arguments = self.commands.iter().flat_map(|command| &command.arguments);
        (arguments.map(|argument| &argument.ty))
            .chain(self.commands.iter().map(|command| &command.reply))
            .chain(
                self.routes()
                    .flat_map(|(_, route)| route.rejection_bodies()),
            )
            .chain(self.tables.iter().map(|table| &table.row))
            .chain(self.topics.iter().map(|topic| &topic.payload))
            .chain(self.jobs.iter().flat_map(|job| [&job.key, &job.state]))
            .chain(&self.timer)
            .chain(self.handlers.iter().map(|handler| &handler.context))
            .chain(self.conversions.iter().map(|conversion| &conversion.old))
            .chain(self.stored.values())
            .chain(self.types.values())
            .flat_map(Type::descendants)
    }

    /// Whether an argument of this type is given as JSON: a record, list, tuple, map, or enum with values.
    pub fn is_compound(&self, ty: &Type) -> bool {
        match self.resolve(ty) {
            Type::Record(_) | Type::List(_) | Type::Tuple(_) | Type::Map(..) => true,
            ty @ Type::Enum(_) => !ty.is_plain_enum(),
            _ => false,
        }
    }

    /// The resolved type without its option, and whether it had one.
    pub fn without_option<'a>(&'a self, ty: &'a Type) -> (&'a Type, bool) {
        match self.resolve(ty) {
            Type::Option(inner) => (self.resolve(inner), true),
            ty => (ty, false),
        }
    }

    /// Whether a map with such keys is an object in JSON.
    pub fn is_object_key(&self, ty: &Type) -> bool {
        let ty = self.resolve(ty);
        *ty == Type::Text || ty.integers().is_some() || ty.is_plain_enum()
    }
}

impl Type {
    /// The range of an integer type of at most 64 bits.
    pub fn integers(&self) -> Option<RangeInclusive<i128>> {
        Some(match self {
            Type::U8 => 0..=u8::MAX.into(),
            Type::U16 => 0..=u16::MAX.into(),
            Type::U32 => 0..=u32::MAX.into(),
            Type::U64 => 0..=u64::MAX.into(),
            Type::I8 => i8::MIN.into()..=i8::MAX.into(),
            Type::I16 => i16::MIN.into()..=i16::MAX.into(),
            Type::I32 => i32::MIN.into()..=i32::MAX.into(),
            Type::I64 => i64::MIN.into()..=i64::MAX.into(),
            _ => return None,
        })
    }

    /// The range of a type that is stored as an integer.
    pub fn stored_integers(&self) -> Option<RangeInclusive<i128>> {
        match self {
            Type::Time | Type::Duration => Type::U64.integers(),
            Type::Timestamp => Some(calendar::TIMESTAMPS),
            Type::Date => Some(calendar::DATES),
            Type::Decimal(_) => Some(-decimal::UNITS_MAX..=decimal::UNITS_MAX),
            _ => self.integers(),
        }
    }

    /// Whether it is an enum without values.
    pub(crate) fn is_plain_enum(&self) -> bool {
        matches!(self, Type::Enum(variants) if variants.iter().all(|variant| variant.ty.is_none()))
    }

    /// Whether it is an enum that sorts in its declared order.
    pub fn is_ordered_enum(&self) -> bool {
        matches!(self, Type::Enum(variants) if variants.first().is_some_and(|it| it.rank.is_some()))
    }

    /// Whether a resolved type can be a part of a key, and an argument in plain text.
    pub(crate) fn is_scalar(&self) -> bool {
        let is_simple = matches!(
            self,
            Type::Bool
                | Type::F32
                | Type::F64
                | Type::Text
                | Type::Bytes
                | Type::FixedBytes(_)
                | Type::Uuid
        );
        is_simple || self.stored_integers().is_some() || self.is_plain_enum()
    }

    /// The types directly inside this one. It does not follow references.
    pub fn children(&self) -> Vec<&Type> {
        match self {
            Type::Option(inner) | Type::List(inner) => vec![inner],
            Type::Tuple(items) => items.iter().collect(),
            Type::Map(key, value) => vec![key, value],
            Type::Record(fields) | Type::PackedRecord(fields) => {
                fields.iter().map(|field| &field.ty).collect()
            }
            Type::Enum(variants) | Type::PackedEnum(variants) => variants
                .iter()
                .filter_map(|variant| variant.ty.as_ref())
                .collect(),
            _ => Vec::new(),
        }
    }

    /// This type and all that are written inside it. It does not follow references.
    pub(crate) fn descendants(&self) -> impl Iterator<Item = &Type> {
        let mut pending = vec![self];
        std::iter::from_fn(move || {
            let ty = pending.pop()?;
            pending.extend(ty.children().into_iter().rev());
            Some(ty)
        })
    }
}
