//! Compares the fields of a table before and after a step, at any depth, and applies the author's renames.

use std::collections::BTreeMap;

use super::{BECOMES_OPTIONAL, Drafter, IS_NEW, Question, are_alike};
use crate::compare::type_name;
use crate::paths::within;
use crate::{Field, Schema, Table, Type, Variant};

/// A field before and after the step.
pub(super) type Pair<'f> = (Option<&'f Field>, Option<&'f Field>);

/// The comparison of one table. Its paths have the old names, and lack the table.
pub(super) struct Comparison<'d, 'a> {
    drafter: &'d mut Drafter<'a>,
    old: &'a Table,
    new: &'a Table,
    /// The types that contain the current place, each pair with its path.
    outer: Vec<(Type, Type, String)>,
    /// The paths of the types that contain themselves, and differ.
    recursive: Vec<String>,
    pub(super) renames: BTreeMap<String, String>,
    /// The paths of the removed fields.
    pub(super) removed: Vec<String>,
    pub(super) needs_code: bool,
}

impl<'d, 'a> Comparison<'d, 'a> {
    pub(super) fn new(drafter: &'d mut Drafter<'a>, old: &'a Table, new: &'a Table) -> Self {
        Self {
            drafter,
            old,
            new,
            outer: Vec::new(),
            recursive: Vec::new(),
            renames: BTreeMap::new(),
            removed: Vec::new(),
            needs_code: false,
        }
    }

    fn note(&mut self, path: &str, effect: &str) {
        let line = format!("{}.{path} {effect}", self.new.name);
        self.drafter.effects.push(line);
    }

    /// The path as options may write it.
    fn spellings(&self, path: &str) -> [String; 2] {
        [self.old, self.new].map(|table| format!("{}.{path}", table.name))
    }

    /// Compares the fields of two records, or the variants of two enums, and returns which has become which.
    pub(super) fn members<'f>(
        &mut self,
        path: &str,
        old: &'f [Field],
        new: &'f [Field],
        are_fields: bool,
    ) -> Vec<Pair<'f>> {
        let mut come: Vec<_> = new.iter().collect();
        let mut take = |name: &str| Some(come.remove(come.iter().position(|it| it.name == name)?));
        let mut pairs: Vec<Pair<'f>> = old.iter().map(|it| (Some(it), None)).collect();
        // A renamed field gets its name first, so two can swap theirs.
        for (before, pair) in old.iter().zip(&mut pairs) {
            let path = join(path, &before.name);
            if let Some((option, name)) = self.drafter.renamed(self.old, self.new, &path) {
                pair.1 = take(name).filter(|it| it.name != before.name);
                if self.drafter.note_use("rename", option, pair.1.is_some()) {
                    self.note(&path, &format!("is renamed to {name}"));
                    self.renames.insert(path, name.clone());
                }
            }
        }
        for (before, pair) in old.iter().zip(&mut pairs) {
            pair.1 = pair.1.or_else(|| take(&before.name));
        }
        for (before, pair) in old.iter().zip(&pairs) {
            let path = join(path, &before.name);
            match pair.1 {
                Some(after) => self.field(&path, before, after, are_fields),
                None => self.gone(path, before, &come, are_fields),
            }
        }
        for after in come {
            let is_optional = self.drafter.schema.without_option(&after.ty).1;
            let needs_code = are_fields && !is_optional && after.default.is_none();
            self.needs_code |= needs_code;
            let effect = if needs_code {
                "is new and required, so it needs code"
            } else {
                IS_NEW
            };
            self.note(&join(path, &after.name), effect);
            pairs.push((None, Some(after)));
        }
        // No list of paths names all places in a type that contains itself.
        let is_endless = |path: &String| {
            self.recursive
                .iter()
                .any(|it| path != it && within(path, it).is_some())
        };
        self.needs_code |= self.renames.keys().any(is_endless);
        pairs
    }

    fn gone(&mut self, path: String, before: &Field, come: &[&Field], is_field: bool) {
        let (schema, request) = (self.drafter.schema, self.drafter.request);
        let content = |field: &Field| schema.without_option(&field.ty).0.clone();
        // A new required field needs code anyway, which may make it of this one.
        let is_made = |it: &Field| !schema.without_option(&it.ty).1 && it.default.is_none();
        let similar = come.iter().filter(|it| {
            (is_field && is_made(it)) || are_alike(schema, &content(before), &content(it))
        });
        let candidates: Vec<_> = similar.map(|it| it.name.clone()).collect();
        let spellings = self.spellings(&path);
        if let Some(option) = spellings.iter().find(|it| request.removals.contains(*it)) {
            self.drafter.note_use("remove", option, true);
        } else if !candidates.is_empty() {
            let [_, gone] = spellings;
            self.drafter.questions.push(Question { gone, candidates });
        }
        self.note(&path, "is removed");
        self.removed.extend(is_field.then_some(path));
    }

    fn field(&mut self, path: &str, before: &Field, after: &Field, is_field: bool) {
        let schema = self.drafter.schema;
        let [old, new] = [before, after].map(|it| match schema.resolve(&it.ty) {
            Type::Option(inner) if is_field => (&**inner, true),
            _ => (&it.ty, false),
        });
        if old.1 != new.1 {
            self.note(
                path,
                if new.1 {
                    BECOMES_OPTIONAL
                } else {
                    "becomes required"
                },
            );
        }
        if before.default != after.default {
            self.note(path, "has another default");
        }
        self.types(path, old.0, new.0);
    }

    fn types(&mut self, path: &str, before: &Type, after: &Type) {
        let schema = self.drafter.schema;
        let is_named = |option: &String| {
            let spellings = self.spellings(path);
            spellings
                .iter()
                .any(|it| within(option, it).is_some_and(|rest| !rest.is_empty()))
        };
        let is_alike =
            are_alike(schema, before, after) && schema.is_hash(before) == schema.is_hash(after);
        if is_alike && !self.drafter.request.renames.keys().any(is_named) {
            return;
        }
        let [old, new] = [before, after].map(|it| definition(schema, it));
        if let Some(outer) = self.outer.iter().find(|it| it.0 == *old && it.1 == *new) {
            return self.recursive.push(outer.2.clone());
        }
        self.outer.push((old.clone(), new.clone(), path.to_owned()));
        match (old, new) {
            (Type::Option(old), Type::Option(new)) | (Type::List(old), Type::List(new)) => {
                self.types(path, old, new);
            }
            (Type::Map(old_key, old), Type::Map(new_key, new)) => {
                self.types(&join(path, "(key)"), old_key, new_key);
                self.types(path, old, new);
            }
            (Type::Tuple(old), Type::Tuple(new)) if old.len() == new.len() => {
                for (number, (old, new)) in old.iter().zip(new).enumerate() {
                    self.types(&join(path, &number.to_string()), old, new);
                }
            }
            (Type::Record(old), Type::Record(new)) => drop(self.members(path, old, new, true)),
            (Type::Enum(old), Type::Enum(new)) => {
                drop(self.members(path, &as_fields(old), &as_fields(new), false));
            }
            _ if old == new => {}
            _ => {
                let needs_code = !converts_itself(old, new);
                self.needs_code |= needs_code;
                let reason = if needs_code { ", so it needs code" } else { "" };
                self.note(
                    path,
                    &format!("changes from {} to {}{reason}", shown(old), shown(new)),
                );
            }
        }
        self.outer.pop();
    }
}

/// Whether hostd needs no code for another type.
fn converts_itself(old: &Type, new: &Type) -> bool {
    (old.integers().is_some() && new.integers().is_some())
        || matches!(
            (old, new),
            (Type::F32 | Type::F64, Type::F32 | Type::F64) | (Type::FixedBytes(_), Type::Bytes)
        )
}

/// As [`Schema::resolve`], but a password stays one.
fn definition<'a>(schema: &'a Schema, ty: &'a Type) -> &'a Type {
    if matches!(ty, Type::Password(_)) {
        ty
    } else {
        schema.resolve(ty)
    }
}

/// A type's name for people, without the origins of named types.
pub(super) fn shown(ty: &Type) -> String {
    let name = type_name(ty);
    let mut parts = name.split('@');
    let first = parts.next().unwrap_or_default().to_owned();
    first
        + &parts
            .map(|it| it.trim_start_matches(char::is_alphanumeric))
            .collect::<String>()
}

pub(super) fn as_fields(variants: &[Variant]) -> Vec<Field> {
    let field = |variant: &Variant| Field {
        name: variant.name.clone(),
        ty: variant.ty.clone().unwrap_or(Type::Unit),
        ..Field::default()
    };
    variants.iter().map(field).collect()
}

pub(super) fn join(path: &str, name: &str) -> String {
    crate::paths::join(path, name.into()).into_owned()
}
