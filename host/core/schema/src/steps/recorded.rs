//! The tables that a list of steps has recorded: what `hostctl migration new` compares a plugin with.

use std::collections::BTreeMap;

use super::collections::is_implicit;
use super::{Step, TableAction, TableChange};
use crate::{Field, Schema, Table, Type};

/// Separates the name of a type from its origin, such as the position of its step. No SDK has it in a name.
const ORIGIN: char = '@';

/// The name that a type has in its own step or schema.
pub fn own_type_name(name: &str) -> &str {
    name.split_once(ORIGIN).map_or(name, |(own, _)| own)
}

/// A type whose references lead to the types that [`Schema::import`] has added for this origin.
pub(super) fn imported(ty: &Type, origin: &str) -> Type {
    fn mark(ty: &mut Type, origin: &str) {
        match ty {
            Type::Ref(name) => *name = format!("{name}{ORIGIN}{origin}"),
            Type::Option(inner) | Type::List(inner) => mark(inner, origin),
            Type::Map(key, value) => [key, value].into_iter().for_each(|it| mark(it, origin)),
            Type::Tuple(parts) => parts.iter_mut().for_each(|it| mark(it, origin)),
            Type::Record(fields) | Type::PackedRecord(fields) => {
                for field in fields {
                    mark(&mut field.ty, origin);
                }
            }
            Type::Enum(variants) | Type::PackedEnum(variants) => {
                let types = variants.iter_mut().filter_map(|it| it.ty.as_mut());
                types.for_each(|it| mark(it, origin));
            }
            _ => {}
        }
    }
    let mut ty = ty.clone();
    mark(&mut ty, origin);
    ty
}

/// The same for fields.
pub(super) fn imported_fields(fields: &[Field], origin: &str) -> Vec<Field> {
    let import = |field: &Field| Field {
        ty: imported(&field.ty, origin),
        ..field.clone()
    };
    fields.iter().map(import).collect()
}

impl Schema {
    /// Adds the named types of another document, under names that only this origin has.
    pub(super) fn import(&mut self, types: &BTreeMap<String, Type>, origin: &str) {
        let all = types.iter();
        (self.types).extend(
            all.map(|(name, ty)| (format!("{name}{ORIGIN}{origin}"), imported(ty, origin))),
        );
    }

    /// The tables after these steps, with their keys and fields. See [`own_type_name`] for the names of its types.
    ///
    /// # Errors
    /// A step does not fit the ones before it, as after a merge of two branches that have changed one field.
    pub fn recorded_by(steps: &[Step]) -> Result<Self, String> {
        let mut schema = Self::default();
        for (number, step) in steps.iter().enumerate() {
            schema.record(step, number)?;
        }
        Ok(schema)
    }

    /// Applies the step at this position.
    pub(super) fn record(&mut self, step: &Step, number: usize) -> Result<(), String> {
        let origin = &number.to_string();
        self.import(&step.types, origin);
        let mut changed = Vec::new();
        let conflict = |problem: String| {
            format!(
                "the step {} {problem}. If it comes from another branch than the steps before it, and no cluster has run it, \
                 delete its files and write it again with `hostctl migration new {}`",
                step.name,
                step.short_name()
            )
        };
        for change in step.tables.iter().filter(|it| !is_implicit(&it.table)) {
            let at = (self.tables.iter()).position(|it| it.name == change.old_name());
            let old = at.map(|at| self.tables.remove(at));
            changed.extend(self.changed(old, change, origin).map_err(conflict)?);
        }
        for table in changed {
            if self.table(&table.name).is_some() {
                let name = table.name;
                return Err(conflict(format!("makes a second table {name}")));
            }
            self.tables.push(table);
        }
        Ok(())
    }

    fn changed(
        &self,
        old: Option<Table>,
        change: &TableChange,
        origin: &str,
    ) -> Result<Option<Table>, String> {
        let name = change.old_name();
        let mut table = match (change.action, old) {
            (TableAction::Erase, _) | (TableAction::Remove, Some(_)) => return Ok(None),
            (TableAction::Create, None) => Table::default(),
            // Two branches can both record what was deployed without a step.
            (TableAction::Create, Some(old)) if old.key == change.key => old,
            (TableAction::Create, Some(_)) => return Err(format!("makes a second table {name}")),
            (TableAction::Change, Some(old)) => old,
            (_, None) => {
                return Err(format!(
                    "changes the table {name}, which does not exist then"
                ));
            }
        };
        let mut fields = self.row_fields(&table).to_vec();
        for before in imported_fields(&change.before, origin) {
            match fields.iter().position(|it| it.name == before.name) {
                Some(at) if self.stores_alike(&fields[at], &before) => drop(fields.remove(at)),
                _ => {
                    let field = before.name;
                    return Err(format!(
                        "changes {name}.{field}, which is not like that then"
                    ));
                }
            }
        }
        for after in imported_fields(&change.after, origin) {
            match fields.iter().find(|it| it.name == after.name) {
                None => fields.push(after),
                Some(known) if !change.has_code() && self.stores_alike(known, &after) => {}
                Some(_) => return Err(format!("adds {name}.{}, which exists then", after.name)),
            }
        }
        // The order of a table's fields means nothing, but people read it in generated code.
        let order = self.row_fields(&table);
        fields.sort_by_key(|field| {
            let renamed = change.rename.iter().find(|it| *it.1 == field.name);
            let name = renamed.map_or(&field.name, |it| it.0);
            (order.iter().position(|it| it.name == *name)).unwrap_or(usize::MAX)
        });
        table.name.clone_from(&change.table);
        table.row = Type::Record(fields);
        if !change.key.is_empty() {
            table.key.clone_from(&change.key);
        }
        Ok(Some(table))
    }

    /// Whether two fields of this schema have the same name, values and default.
    fn stores_alike(&self, one: &Field, other: &Field) -> bool {
        let [one, other] = [one, other].map(|it| Type::Record(vec![it.clone()]));
        let found = crate::compare::tagged_differences((self, &one), (self, &other));
        found
            .iter()
            .all(|it| it.1 == crate::compare::Difference::NoLongerSecret)
    }
}
