//! The code file of a named step, for `hostctl migration new`: frozen types, and functions with gaps for the author.

mod go;
mod rust;
mod typescript;

use std::collections::BTreeMap;

use hostd_schema::steps::generate::{Code, Function, Role};
use hostd_schema::{Field, Type, Variant};

use crate::names::{Case, Scope};
use crate::text::emit;

/// Stands for a value that the author must write. No language knows it, so no gap can be forgotten.
const GAP: &str = "TODO";

/// The code of one step.
#[derive(Clone, Copy, Debug)]
pub struct StepSource<'a> {
    /// The step's name without its number.
    pub step: &'a str,
    /// Its types and functions.
    pub code: &'a Code,
    /// The build refuses a file that has this text.
    pub marker: &'a str,
}

impl StepSource<'_> {
    /// The file in Rust.
    pub fn rust(self) -> String {
        rust::source(self)
    }

    /// The file in Go.
    pub fn go(self) -> String {
        go::source(self)
    }

    /// The file in TypeScript.
    pub fn typescript(self) -> String {
        typescript::source(self)
    }

    /// The comments with which each language begins.
    fn head(self) -> String {
        let Self { step, marker, .. } = self;
        let mut out = String::new();
        emit!(
            out,
            "// The step {step}. Its types are frozen: import nothing from the plugin, and edit nothing once a cluster has run it."
        );
        emit!(
            out,
            "// {marker}: finish the functions below, and then remove this line."
        );
        out
    }

    /// The identifiers of the types, by their names.
    fn type_names(self, reserved: &[&'static str]) -> BTreeMap<String, String> {
        let names = self.code.types.iter().map(|it| it.0.clone());
        let identifiers = Scope::new(reserved).take_all(Case::Pascal, names.clone());
        names.zip(identifiers).collect()
    }

    /// Whether the type with this name is defined before the one at a position.
    fn precedes(self, name: &str, position: usize) -> bool {
        self.code.types[..position].iter().any(|it| it.0 == name)
    }
}

impl<'a> StepSource<'a> {
    fn definition(self, name: &str) -> &'a Type {
        let found = self.code.types.iter().find(|it| it.0 == name);
        &found.expect("the code has each type that it names").1
    }

    /// The fields of a function's input and output.
    fn fields(self, function: &Function) -> [&'a [Field]; 2] {
        [&function.input, &function.output].map(|name| match self.definition(name) {
            Type::Record(fields) => &fields[..],
            _ => &[],
        })
    }
}

/// The name of a function in the SDKs, and its comment. `nothing` is how a language returns no row.
fn describe(function: &Function, nothing: &str) -> (&'static str, String) {
    match function.role {
        Role::Up if function.table.starts_with("job/") || function.table.starts_with("list/") => {
            ("up", "Converts each entry. None can be deleted.".into())
        }
        Role::Up => (
            "up",
            format!(
                "To delete a row, return {nothing}, and give the table \"deletes_rows\": true in the step's JSON."
            ),
        ),
        Role::Down => (
            "down",
            "You may remove this function, but then the deploy cannot be rolled back.".into(),
        ),
        Role::Fill => ("fill", "Returns any number of new rows.".into()),
    }
}

fn has_values(variants: &[Variant]) -> bool {
    variants.iter().any(|it| it.ty.is_some())
}

fn is_ordered(variants: &[Variant]) -> bool {
    variants.iter().any(|it| it.rank.is_some())
}

/// The name of a type without parameters in the schema, such as `u64`.
fn word(ty: &Type) -> String {
    format!("{ty:?}").to_lowercase()
}
