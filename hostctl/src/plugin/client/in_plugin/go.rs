//! Calls in Go: a package with a declaration for each command. Each one adds its command to the schema's `calls`.

use std::collections::BTreeSet;

use super::super::go::package;
use super::super::gofmt::comment;
use super::super::model::{Command, Definition, Model, Shape, Type};
use super::super::names::{Case, Scope};
use super::super::text::{self, Escape, MARKER, emit};
use super::{help, target};

const GLOBALS: &str =
    "Tuple1 Tuple2 Tuple3 Tuple4 Tuple5 Tuple6 Tuple7 Tuple8 Tuple9 Tuple10 Tuple11 Tuple12";

struct Go {
    scope: Scope,
    types: Vec<String>,
    /// Go refuses an import that is not used.
    uses_time: bool,
    /// The lengths of the tuples that are used.
    tuples: BTreeSet<usize>,
}

pub(in super::super) fn source(model: &Model) -> String {
    let mut scope = Scope::new(&[GLOBALS]);
    let mut go = Go {
        types: scope.take_all(Case::GoPascal, model.definitions.iter().map(|d| &d.name)),
        scope,
        uses_time: false,
        tuples: BTreeSet::new(),
    };
    let mut body = String::new();
    for command in &model.commands {
        go.command(&mut body, model, command);
    }
    for (index, definition) in model.definitions.iter().enumerate() {
        go.definition(&mut body, index, definition);
    }
    for length in go.tuples {
        let types: Vec<_> = (0..length).map(|index| format!("T{index}")).collect();
        let fields = (0..length).map(|index| format!("\tV{index} T{index}\n"));
        let fields = ["\thostd.Tuple\n".to_owned()].into_iter().chain(fields);
        let name = format!("Tuple{length}[{} any]", types.join(", "));
        emit!(body);
        structure(&mut body, &name, &fields.collect::<Vec<_>>());
    }
    let time = if go.uses_time { "\t\"time\"\n\n" } else { "" };
    let package = package(model);
    format!(
        "// {MARKER}\n\npackage {package}\n\nimport (\n{time}\thostd \"hostd.local/sdk\"\n)\n{body}"
    )
}

impl Go {
    fn command(&mut self, out: &mut String, model: &Model, command: &Command) {
        let name = self.scope.take(Case::GoPascal, &command.name);
        let mut arguments = "hostd.None".to_owned();
        if !command.arguments.is_empty() {
            arguments = self
                .scope
                .take(Case::GoPascal, &format!("{name} arguments"));
            let (mut names, mut fields) = (Scope::new(&[]), Vec::new());
            for argument in &command.arguments {
                let identifier = names.take(Case::GoPascal, &argument.label);
                let ty = self.ty(&argument.parameter_type());
                let help = argument.keyword().unwrap_or_default();
                fields.push(field(help, &identifier, &ty, &argument.name, false));
            }
            emit!(out, "\n// {arguments} are the arguments of [{name}].");
            structure(out, &arguments, &fields);
        }
        emit!(out);
        comment(out, "", &help(model, command));
        let kind = if command.writes { "Write" } else { "Read" };
        let (reply, target) = (self.ty(&command.reply), quote(&target(model, command)));
        emit!(
            out,
            "var {name} = hostd.New{kind}Call[{arguments}, {reply}]({target})"
        );
    }

    fn definition(&mut self, out: &mut String, index: usize, definition: &Definition) {
        let (name, mut names) = (self.types[index].clone(), Scope::new(&["OneOf"]));
        let mut members = Vec::new();
        emit!(out);
        comment(out, "", &definition.summary);
        match &definition.shape {
            Shape::Record(fields) => {
                for one in fields {
                    let (identifier, ty) =
                        (names.take(Case::GoPascal, &one.name), self.ty(&one.ty));
                    members.push(field(&one.summary, &identifier, &ty, &one.name, one.secret));
                }
                structure(out, &name, &members);
            }
            Shape::Union(variants) => {
                members.push("\thostd.OneOf\n".into());
                for variant in variants {
                    let identifier = names.take(Case::GoPascal, &variant.name);
                    let ty = variant.ty.as_ref();
                    let ty = ty.map_or("bool".into(), |ty| format!("*{}", self.ty(ty)));
                    members.push(field("", &identifier, &ty, &variant.name, false));
                }
                structure(out, &name, &members);
            }
            Shape::Names(variants) => {
                emit!(out, "type {name} string\n");
                for variant in variants {
                    let constant = self
                        .scope
                        .take(Case::GoPascal, &format!("{name} {variant}"));
                    emit!(out, "const {constant} {name} = {}", quote(variant));
                    members.push(quote(variant));
                }
                emit!(
                    out,
                    "\n// Variants lists the values.\nfunc ({name}) Variants() []string {{"
                );
                emit!(out, "\treturn []string{{{}}}\n}}", members.join(", "));
            }
        }
    }

    fn ty(&mut self, ty: &Type) -> String {
        match ty {
            Type::Any => "any".into(),
            Type::Unit => "hostd.None".into(),
            Type::Bool => "bool".into(),
            Type::Integer { signed, bits } => {
                format!("{}int{bits}", if *signed { "" } else { "u" })
            }
            Type::Float { bits } => format!("float{bits}"),
            Type::Text => "string".into(),
            Type::Bytes | Type::Word => "[]byte".into(),
            Type::FixedBytes(length) => format!("[{length}]byte"),
            Type::Time => "hostd.Time".into(),
            Type::Duration => {
                self.uses_time = true;
                "time.Duration".into()
            }
            Type::Option(content) => format!("*{}", self.ty(content)),
            Type::List(item) => format!("[]{}", self.ty(item)),
            Type::Tuple(items) => {
                self.tuples.insert(items.len());
                let items: Vec<_> = items.iter().map(|item| self.ty(item)).collect();
                format!("Tuple{}[{}]", items.len(), items.join(", "))
            }
            Type::Map(key, value) => format!("map[{}]{}", self.ty(key), self.ty(value)),
            Type::Named(index) => self.types[*index].clone(),
        }
    }
}

fn field(help: &str, identifier: &str, ty: &str, name: &str, secret: bool) -> String {
    let mut out = String::new();
    comment(&mut out, "\t", help);
    let tag = format!("name={name}{}", if secret { ",secret" } else { "" });
    emit!(out, "\t{identifier} {ty} `hostd:{}`", quote(&tag));
    out
}

/// With empty lines between the fields, gofmt has nothing to align.
fn structure(out: &mut String, name: &str, fields: &[String]) {
    emit!(out, "type {name} struct {{\n{}}}", fields.join("\n"));
}

fn quote(text: &str) -> String {
    text::quote(text, Escape::EightDigits)
}
