//! Copies types out of a schema, so that a step does not depend on the plugin's later code.

use super::{are_alike, ranks};
use crate::steps::{Step, TableChange, own_type_name};
use crate::{Field, Schema, Type, Variant};

/// Copied types. Each record and enum has a name, and those that are alike have the same one.
pub(super) struct Frozen<'a> {
    schema: &'a Schema,
    /// The given names, each with its definition in the schema if others may share it.
    names: Vec<(String, Option<Type>)>,
    /// Whether the next types are from before the step. If their names are taken, they begin with `Old`.
    pub(super) is_old: bool,
    /// Each comes after those that it contains, unless they contain each other.
    pub(super) types: Vec<(String, Type)>,
}

impl<'a> Frozen<'a> {
    pub(super) fn new(schema: &'a Schema) -> Self {
        Self {
            schema,
            names: Vec::new(),
            is_old: false,
            types: Vec::new(),
        }
    }

    /// Gives a name in Pascal case that no other type has.
    pub(super) fn name(&mut self, wanted: &str, shared: Option<&Type>) -> String {
        let words = wanted.split(|it: char| !it.is_ascii_alphanumeric());
        let capital = |word: &str| Some(word.get(..1)?.to_ascii_uppercase() + &word[1..]);
        let base: String = words.filter_map(capital).collect();
        let base = if base.starts_with(char::is_alphabetic) {
            base
        } else {
            format!("Type{base}")
        };
        let mut names = [base.clone()]
            .into_iter()
            .chain(self.is_old.then(|| format!("Old{base}")))
            .chain((2..=self.names.len() + 2).map(|number| format!("{base}{number}")));
        let name = names.find(|name| self.names.iter().all(|it| it.0 != *name));
        let name = name.expect("there are more numbers than names");
        self.names.push((name.clone(), shared.cloned()));
        name
    }

    pub(super) fn fields(&mut self, fields: &[Field]) -> Vec<Field> {
        let copy = |field: &Field| Field {
            ty: self.ty(&field.ty, &field.name),
            summary: String::new(),
            ..field.clone()
        };
        fields.iter().map(copy).collect()
    }

    /// A record or an enum without a name is named after its `place`.
    fn ty(&mut self, ty: &Type, place: &str) -> Type {
        match ty {
            Type::Option(inner) => Type::Option(self.ty(inner, place).into()),
            Type::List(inner) => Type::List(self.ty(inner, place).into()),
            Type::Map(key, value) => {
                Type::Map(self.ty(key, place).into(), self.ty(value, place).into())
            }
            Type::Tuple(parts) => Type::Tuple(parts.iter().map(|it| self.ty(it, place)).collect()),
            Type::Ref(name) => self.named(self.schema.resolve(ty), own_type_name(name)),
            Type::Record(_) | Type::Enum(_) => self.named(ty, place),
            _ => ty.clone(),
        }
    }

    fn named(&mut self, ty: &Type, wanted: &str) -> Type {
        let schema = self.schema;
        let is_same = |known: &Type| {
            are_alike(schema, known, ty) && ranks(schema, known) == ranks(schema, ty)
        };
        if let Some((name, _)) = self
            .names
            .iter()
            .find(|it| it.1.as_ref().is_some_and(is_same))
        {
            return Type::Ref(name.clone());
        }
        let name = self.name(wanted, Some(ty));
        let definition = match ty {
            Type::Record(fields) => Type::Record(self.fields(fields)),
            Type::Enum(variants) => {
                let copy = |variant: &Variant| Variant {
                    ty: variant.ty.as_ref().map(|it| self.ty(it, &variant.name)),
                    ..variant.clone()
                };
                Type::Enum(variants.iter().map(copy).collect())
            }
            _ => self.ty(ty, wanted),
        };
        self.types.push((name.clone(), definition));
        Type::Ref(name)
    }
}

/// The step with these changes, whose fields have the types of `schema`.
pub(super) fn step(schema: &Schema, mut tables: Vec<TableChange>) -> Step {
    let mut frozen = Frozen::new(schema);
    for change in &mut tables {
        change.after = frozen.fields(&change.after);
        if change.convert {
            change.rename.clear();
        }
    }
    frozen.is_old = true;
    for change in &mut tables {
        change.before = frozen.fields(&change.before);
    }
    Step {
        tables,
        types: frozen.types.into_iter().collect(),
        ..Step::default()
    }
}
