//! Decides what a step's code file has, in any language.

use std::collections::BTreeMap;

use super::Drafter;
use super::fields::shown;
use super::frozen::Frozen;
use crate::steps::{Lookup, TableChange};
use crate::{Field, Type};

/// The content of a step's code file. Without functions, the step has no such file.
#[derive(Debug, Default)]
pub struct Code {
    /// Its types by their names in Pascal case. Each comes after those that it contains, unless they contain each other.
    /// Records and enums occur only here, and not inside other types.
    pub types: Vec<(String, Type)>,
    /// Its functions.
    pub functions: Vec<Function>,
}

/// A function that its author will finish.
#[derive(Debug)]
pub struct Function {
    /// [`TableChange::table`].
    pub table: String,
    /// What it is for.
    pub role: Role,
    /// The name of the record that it takes.
    pub input: String,
    /// The name of the record that it returns.
    pub output: String,
    /// Where each field of that record comes from.
    pub sources: Vec<Source>,
}

/// What a function is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It converts a row in a deploy.
    Up,
    /// It converts a row back.
    Down,
    /// It makes rows of a new table.
    Fill,
}

/// Where a function gets the value of a field.
#[derive(Debug, PartialEq, Eq)]
pub enum Source {
    /// From the field of its input at this position.
    Copy(usize),
    /// The same, but only the output's field is optional.
    Present(usize),
    /// The field stays absent.
    Absent,
    /// The author must write it. The text says why.
    Gap(String),
}

impl Drafter<'_> {
    pub(super) fn code(&self, changes: &[TableChange]) -> Result<Code, String> {
        let changes: Vec<_> = changes.iter().filter(|it| it.has_code()).collect();
        let (mut frozen, mut functions) = (Frozen::new(self.schema), Vec::new());
        for change in &changes {
            let old = self
                .schema
                .table(change.fill_from.as_deref().unwrap_or(change.old_name()));
            let new = self.tables.iter().find(|it| it.name == change.table);
            let [old, new] = [old, new].map(|it| {
                self.schema
                    .row_fields(it.expect("the change was made of these tables"))
            });
            let prefix = if changes.len() > 1 { &change.table } else { "" };
            frozen.is_old = false;
            let after = row(&mut frozen, &format!("{prefix} after"), new);
            frozen.is_old = true;
            let before =
                (change.convert).then(|| row(&mut frozen, &format!("{prefix} before"), old));
            let input = match &before {
                Some(before) if change.lookups.is_empty() => before.clone(),
                _ => {
                    let mut fields = frozen.fields(old);
                    for (name, lookup) in &change.lookups {
                        let parent = row(
                            &mut frozen,
                            &format!("{prefix} {name}"),
                            &self.looked_up(lookup)?,
                        );
                        fields.push(Field {
                            name: name.clone(),
                            ty: Type::Option(Type::Ref(parent.0).into()),
                            ..Field::default()
                        });
                    }
                    add_row(&mut frozen, &format!("{prefix} input"), fields)
                }
            };
            let renames = || change.rename.iter().filter(|it| !it.0.contains('.'));
            let function = |role, input: &Row, output: &Row, renames| Function {
                table: change.table.clone(),
                role,
                input: input.0.clone(),
                output: output.0.clone(),
                sources: output
                    .1
                    .iter()
                    .map(|it| source(it, &input.1, &renames))
                    .collect(),
            };
            let role = if change.convert { Role::Up } else { Role::Fill };
            functions.push(function(role, &input, &after, renames().collect()));
            if let Some(before) = before {
                let back = renames().map(|(old, new)| (new, old));
                functions.push(function(Role::Down, &after, &before, back.collect()));
            }
        }
        let types = frozen.types;
        Ok(Code { types, functions })
    }

    /// The fields that the request wants of another row.
    fn looked_up(&self, lookup: &Lookup) -> Result<Vec<Field>, String> {
        let mut fields = Vec::new();
        for (parent, wanted) in &self.request.lookups {
            let table = self.recorded(parent).filter(|it| it.name == lookup.table);
            for (table, field) in table
                .iter()
                .flat_map(|it| wanted.iter().map(move |field| (it, field)))
            {
                let missing = || {
                    format!(
                        "--lookup {parent}.{field}: the table has no such field before this step"
                    )
                };
                let found = self.schema.field(table, field).ok_or_else(missing)?;
                if !fields.contains(found) {
                    fields.push(found.clone());
                }
            }
        }
        Ok(fields)
    }
}

/// The name and the fields of a record in [`Code::types`].
type Row = (String, Vec<Field>);

fn row(frozen: &mut Frozen<'_>, wanted: &str, fields: &[Field]) -> Row {
    let fields = frozen.fields(fields);
    add_row(frozen, wanted, fields)
}

/// The same for fields that are frozen already.
fn add_row(frozen: &mut Frozen<'_>, wanted: &str, fields: Vec<Field>) -> Row {
    let name = frozen.name(wanted, None);
    (frozen.types).push((name.clone(), Type::Record(fields.clone())));
    (name, fields)
}

/// `renames` has the output's names by those of the input.
fn source(field: &Field, input: &[Field], renames: &BTreeMap<&String, &String>) -> Source {
    let is_origin = |it: &Field| **renames.get(&it.name).unwrap_or(&&it.name) == field.name;
    let is_renamed = |it: &Field| renames.get(&it.name) == Some(&&field.name);
    let found = input
        .iter()
        .position(is_renamed)
        .or_else(|| input.iter().position(is_origin));
    match (found.map(|at| (at, &input[at])), &field.ty) {
        (Some((at, origin)), ty) if origin.ty == *ty => Source::Copy(at),
        (Some((at, origin)), Type::Option(ty)) if origin.ty == **ty => Source::Present(at),
        (Some((_, origin)), ty) => Source::Gap(format!(
            "Make {} from {}, which is {}.",
            shown(ty),
            origin.name,
            shown(&origin.ty)
        )),
        (None, Type::Option(_)) => Source::Absent,
        (None, ty) => Source::Gap(format!("Make {}; the row has no such field.", shown(ty))),
    }
}
