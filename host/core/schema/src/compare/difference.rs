//! Finds where two types differ. Whether a difference matters depends on what the types are used for.

use std::collections::BTreeSet;

use crate::paths::Typed;
use crate::value::Codec;
use crate::{Dates, Field, Schema, Type, Variant};

/// Types are nested no deeper than this. Beyond it they count as unknown.
const DEPTH_MAX: usize = 64;

/// How the description of [`Difference::VariantAdded`] begins.
pub(super) const NEW_VARIANT: &str = "has the new variant";

/// How a new type differs from an old one at some place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Difference {
    OptionalFieldAdded,
    RequiredFieldAdded,
    FieldRemoved,
    NowOptional,
    NowRequired,
    DefaultedFieldAdded,
    /// An optional field is required now, and has a default.
    NowDefaulted,
    /// The reverse.
    DefaultNowAbsent,
    DefaultChanged,
    DefaultRemoved,
    NoLongerSecret,
    VariantAdded(String),
    VariantRemoved(String),
    /// The new type has all values of the old one, in the same encoding.
    Widened {
        old: String,
        new: String,
    },
    Retyped {
        old: String,
        new: String,
    },
    /// Fields or variants that are stored by position have other positions.
    Moved {
        old: String,
        new: String,
    },
    /// One of the types is not declared.
    Unknown,
}

impl Difference {
    pub(super) fn is_time_to_timestamp(&self) -> bool {
        matches!(self, Self::Retyped { old, new } if *old == name(&Type::Time) && *new == name(&Type::Timestamp))
    }

    /// Whether it matters only for values that lack a field whose old type has a default.
    pub(crate) fn is_of_default(&self) -> bool {
        matches!(
            self,
            Self::DefaultChanged | Self::DefaultRemoved | Self::DefaultNowAbsent
        )
    }

    /// Whether some stored values of the old type cannot be read as the new one.
    pub(crate) fn misreads(&self) -> bool {
        super::stored::misread(self, crate::Language::Rust).is_some()
    }

    /// Whether the new type has the same encoding and fewer values, so that the stored values decide whether it reads them.
    pub(crate) fn narrows(&self) -> bool {
        let is_integer = |name: &str| {
            let bits = name.strip_prefix(['u', 'i']);
            bits.is_some_and(|it| ["8", "16", "32", "64"].contains(&it))
        };
        match self {
            Self::Retyped { old, new } => {
                (is_integer(old) && is_integer(new)) || (old == "f64" && new == "f32")
            }
            _ => matches!(
                self,
                Self::RequiredFieldAdded | Self::NowRequired | Self::VariantRemoved(_)
            ),
        }
    }

    pub(crate) fn describe(&self) -> String {
        match self {
            Self::OptionalFieldAdded => "is new, and optional".into(),
            Self::RequiredFieldAdded => "is new, and not optional".into(),
            Self::FieldRemoved => "is removed".into(),
            Self::NowOptional => "is optional now".into(),
            Self::NowRequired => "is not optional any more".into(),
            Self::DefaultedFieldAdded => "is new, and has a default".into(),
            Self::NowDefaulted => "has a default in place of absent values".into(),
            Self::DefaultNowAbsent => "is optional in place of its default".into(),
            Self::DefaultChanged => "has another default".into(),
            Self::DefaultRemoved => "has no default any more".into(),
            Self::NoLongerSecret => "is not secret any more".into(),
            Self::VariantAdded(name) => format!("{NEW_VARIANT} {name}"),
            Self::VariantRemoved(name) => format!("lacks the variant {name}"),
            Self::Widened { old, new } | Self::Retyped { old, new } => {
                format!("changes from {old} to {new}")
            }
            Self::Moved { old, new } => {
                format!("is stored by position, and changes from ({old}) to ({new})")
            }
            Self::Unknown => "has no declared type".into(),
        }
    }
}

/// How numbers and options are encoded at a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Encoding {
    /// As in rows: numbers can be widened.
    Tagged,
    /// As in jobs: every change of a type changes the bytes.
    Packed,
}

/// The differences between two types, each with the path of its field. The path of the type itself is empty.
pub(super) fn differences(
    (old_schema, old): (&Schema, &Type),
    (new_schema, new): (&Schema, &Type),
    encoding: Encoding,
) -> Vec<(String, Difference)> {
    let mut walk = Walk {
        old: old_schema,
        new: new_schema,
        seen: BTreeSet::new(),
        depth: 0,
        found: Vec::new(),
    };
    walk.compare("", old, new, encoding);
    walk.found
}

/// The differences between two types of rows.
pub(crate) fn tagged_differences(old: Typed<'_>, new: Typed<'_>) -> Vec<(String, Difference)> {
    differences(old, new, Encoding::Tagged)
}

/// The differences between two packed types.
pub(crate) fn packed_differences(old: Typed<'_>, new: Typed<'_>) -> Vec<Difference> {
    let found = differences(old, new, Encoding::Packed);
    found.into_iter().map(|it| it.1).collect()
}

struct Walk<'a> {
    old: &'a Schema,
    new: &'a Schema,
    /// Each pair of types is compared once, so recursive types end, and shared ones do not take exponential time.
    seen: BTreeSet<(*const Type, *const Type, Encoding)>,
    depth: usize,
    found: Vec<(String, Difference)>,
}

impl<'a> Walk<'a> {
    fn note(&mut self, path: &str, difference: Difference) {
        self.found.push((path.to_owned(), difference));
    }

    fn compare(&mut self, path: &str, old: &'a Type, new: &'a Type, encoding: Encoding) {
        let (old, new) = (self.old.resolve(old), self.new.resolve(new));
        if self.depth == DEPTH_MAX {
            self.note(path, Difference::Unknown);
        } else if self.seen.insert((old, new, encoding)) {
            self.depth += 1;
            self.compare_resolved(path, old, new, encoding);
            self.depth -= 1;
        }
    }

    fn compare_resolved(&mut self, path: &str, old: &'a Type, new: &'a Type, encoding: Encoding) {
        match (old, new) {
            (Type::Any, _) | (_, Type::Any) => self.note(path, Difference::Unknown),
            (Type::Option(old), Type::Option(new)) | (Type::List(old), Type::List(new)) => {
                self.compare(path, old, new, encoding);
            }
            (Type::Map(old_key, old), Type::Map(new_key, new)) => {
                self.compare(path, old_key, new_key, encoding);
                self.compare(path, old, new, encoding);
            }
            (Type::Tuple(old), Type::Tuple(new)) if old.len() == new.len() => {
                for (number, (old, new)) in old.iter().zip(new).enumerate() {
                    self.compare(&join(path, &number.to_string()), old, new, encoding);
                }
            }
            (Type::Record(old), Type::Record(new)) => self.fields(path, old, new),
            (Type::Enum(old), Type::Enum(new)) => self.variants(path, old, new),
            (Type::PackedRecord(old), Type::PackedRecord(new)) => {
                self.packed_fields(path, old, new);
            }
            (Type::PackedEnum(old), Type::PackedEnum(new)) => self.packed_variants(path, old, new),
            _ if old == new => {}
            _ => {
                let widens = encoding == Encoding::Tagged && widens(old, new);
                let (old, new) = (name(old), name(new));
                let difference = if widens {
                    Difference::Widened { old, new }
                } else {
                    Difference::Retyped { old, new }
                };
                self.note(path, difference);
            }
        }
    }

    fn fields(&mut self, path: &str, old: &'a [Field], new: &'a [Field]) {
        for field in new {
            let path = join(path, &field.name);
            let (ty, is_option) = self.new.without_option(&field.ty);
            let is_optional = is_option && !(field.required && self.new.is_nullable(field));
            let Some(before) = old.iter().find(|one| one.name == field.name) else {
                let added = if is_optional {
                    Difference::OptionalFieldAdded
                } else if field.default.is_some() {
                    Difference::DefaultedFieldAdded
                } else {
                    Difference::RequiredFieldAdded
                };
                self.note(&path, added);
                continue;
            };
            let (old_ty, was_option) = self.old.without_option(&before.ty);
            let was_optional = was_option && !(before.required && self.old.is_nullable(before));
            // A field that has become nullable takes all that it took. If it was optional, it showed null too.
            let ty = match (self.old.is_nullable(before), ty) {
                (false, Type::Option(inner)) if was_option => inner,
                _ => ty,
            };
            match (was_optional, is_optional) {
                (false, true) => self.note(&path, Difference::NowOptional),
                (true, false) if field.default.is_some() => {
                    self.note(&path, Difference::NowDefaulted);
                }
                (true, false) => self.note(&path, Difference::NowRequired),
                _ => {}
            }
            if before.secret && !field.secret {
                self.note(&path, Difference::NoLongerSecret);
            }
            // Both are encoded as text, but not every text is a hash.
            if self.old.is_hash(&before.ty) != self.new.is_hash(&field.ty) {
                let (old, new) = (name(&before.ty), name(&field.ty));
                self.note(&path, Difference::Retyped { old, new });
            }
            let known = self.found.len();
            self.compare(&path, old_ty, ty, Encoding::Tagged);
            let is_retyped = || {
                self.found[known..]
                    .iter()
                    .any(|it| matches!(it.1, Difference::Retyped { .. }))
            };
            match (&before.default, &field.default) {
                (Some(_), None) if is_optional => self.note(&path, Difference::DefaultNowAbsent),
                (Some(_), None) => self.note(&path, Difference::DefaultRemoved),
                (Some(_), Some(_)) if is_retyped() || !self.have_one_default(before, field) => {
                    self.note(&path, Difference::DefaultChanged);
                }
                _ => {}
            }
        }
        for field in old {
            if new.iter().all(|one| one.name != field.name) {
                self.note(&join(path, &field.name), Difference::FieldRemoved);
            }
        }
    }

    /// The bytes of a default change when a record in it gets a field, so this compares what the new version reads.
    fn have_one_default(&self, old: &Field, new: &Field) -> bool {
        let read = |field: &Field| {
            let default = field.default_value()?;
            let mut codec = Codec::for_bytes(self.new, Dates::default(), default.len());
            (codec.shows_secrets, codec.absent_bytes_left) = (true, 0);
            codec.decode(&new.ty, &default, 0).ok()
        };
        old.default == new.default || read(old).is_some_and(|old| Some(old) == read(new))
    }

    fn variants(&mut self, path: &str, old: &'a [Variant], new: &'a [Variant]) {
        for variant in new {
            match old.iter().find(|one| one.name == variant.name) {
                Some(before) => self.variant(path, before, variant, Encoding::Tagged),
                None => self.note(path, Difference::VariantAdded(variant.name.clone())),
            }
        }
        for variant in old {
            if new.iter().all(|one| one.name != variant.name) {
                self.note(path, Difference::VariantRemoved(variant.name.clone()));
            }
        }
    }

    fn variant(&mut self, path: &str, old: &'a Variant, new: &'a Variant, encoding: Encoding) {
        static UNIT: Type = Type::Unit;
        let value = |variant: &'a Variant| variant.ty.as_ref().unwrap_or(&UNIT);
        let path = join(path, &new.name);
        if old.ty.is_some() || new.ty.is_some() {
            self.compare(&path, value(old), value(new), encoding);
        }
    }

    fn packed_fields(&mut self, path: &str, old: &'a [Field], new: &'a [Field]) {
        let names = |fields: &'a [Field]| fields.iter().map(|one| &*one.name).collect::<Vec<_>>();
        let (old_names, new_names) = (names(old), names(new));
        if old_names != new_names {
            return self.note(path, moved(&old_names, &new_names));
        }
        for (old, new) in old.iter().zip(new) {
            self.compare(&join(path, &new.name), &old.ty, &new.ty, Encoding::Packed);
        }
    }

    fn packed_variants(&mut self, path: &str, old: &'a [Variant], new: &'a [Variant]) {
        let names = |all: &'a [Variant]| all.iter().map(|one| &*one.name).collect::<Vec<_>>();
        let (old_names, new_names) = (names(old), names(new));
        // A renamed variant cannot be told from another one in its place.
        if !new_names.starts_with(&old_names) && !old_names.starts_with(&new_names) {
            return self.note(path, moved(&old_names, &new_names));
        }
        for (old, new) in old.iter().zip(new) {
            self.variant(path, old, new, Encoding::Packed);
        }
        for variant in new.iter().skip(old.len()) {
            self.note(path, Difference::VariantAdded(variant.name.clone()));
        }
        for variant in old.iter().skip(new.len()) {
            self.note(path, Difference::VariantRemoved(variant.name.clone()));
        }
    }
}

fn moved(old: &[&str], new: &[&str]) -> Difference {
    Difference::Moved {
        old: old.join(", "),
        new: new.join(", "),
    }
}

fn join(path: &str, name: &str) -> String {
    if path.is_empty() {
        name.to_owned()
    } else {
        format!("{path}.{name}")
    }
}

/// Text does not widen to bytes: their keys are encoded differently.
fn widens(old: &Type, new: &Type) -> bool {
    if let (Some(old), Some(new)) = (old.integers(), new.integers()) {
        return new.start() <= old.start() && old.end() <= new.end();
    }
    matches!(
        (old, new),
        (Type::F32, Type::F64) | (Type::FixedBytes(_), Type::Bytes)
    )
}

/// A type's name for people.
pub(crate) fn name(ty: &Type) -> String {
    let word = match ty {
        Type::Any => "any",
        Type::Unit => "nothing",
        Type::Bool => "bool",
        Type::U8 => "u8",
        Type::U16 => "u16",
        Type::U32 => "u32",
        Type::U64 => "u64",
        Type::U128 => "u128",
        Type::I8 => "i8",
        Type::I16 => "i16",
        Type::I32 => "i32",
        Type::I64 => "i64",
        Type::I128 => "i128",
        Type::F32 => "f32",
        Type::F64 => "f64",
        Type::Text => "text",
        Type::Bytes => "bytes",
        Type::Time => "time",
        Type::Duration => "duration",
        Type::Timestamp => "timestamp",
        Type::Date => "date",
        Type::Uuid => "uuid",
        Type::Password(password) if **password == crate::Password::Hash => "password hash",
        Type::Password(_) => "password",
        Type::Decimal(scale) => return format!("decimal({scale})"),
        Type::Record(_) => "a record",
        Type::Enum(_) => "an enum",
        Type::PackedRecord(_) => "a record that is stored by position",
        Type::PackedEnum(_) => "an enum that is stored by position",
        Type::Ref(name) => name,
        Type::FixedBytes(length) => return format!("{length} bytes"),
        Type::Option(inner) => return format!("option<{}>", name(inner)),
        Type::List(inner) => return format!("list<{}>", name(inner)),
        Type::Map(key, value) => return format!("map<{}, {}>", name(key), name(value)),
        Type::Tuple(parts) => {
            let parts: Vec<_> = parts.iter().map(name).collect();
            return format!("({})", parts.join(", "));
        }
    };
    word.to_owned()
}
