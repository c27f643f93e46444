//! A step in Go: a file of the package `migrations` that declares its functions in `init`.
//!
//! All steps share the package, so each type ends with `_` and the name of its step.

use std::collections::{BTreeMap, BTreeSet};

use hostd_schema::steps::generate::{Function, Role, Source};
use hostd_schema::{Field, Type};

use super::{GAP, StepSource, describe, has_values, is_ordered, word};
use crate::go::{DECIMAL, import_groups, quote};
use crate::gofmt::{Member, members};
use crate::names::{Case, Scope};
use crate::text::emit;

struct Go<'a> {
    step: StepSource<'a>,
    names: BTreeMap<String, String>,
    /// Go refuses an import that is not used.
    imports: BTreeSet<&'static str>,
    /// The tuples that have no name in the step, by their numbers.
    tuples: Vec<&'a Type>,
}

pub(super) fn source(step: StepSource<'_>) -> String {
    let mut go = Go {
        step,
        names: step.type_names(&[]),
        imports: BTreeSet::new(),
        tuples: Vec::new(),
    };
    let mut body = String::new();
    for (name, ty) in &step.code.types {
        go.definition(&mut body, &go.name(name), ty);
    }
    let mut number = 0;
    while let Some(tuple) = go.tuples.get(number) {
        go.definition(&mut body, &go.tuple_name(number), tuple);
        number += 1;
    }
    emit!(body, "\nfunc init() {{");
    for function in &step.code.functions {
        go.function(&mut body, function);
    }
    let (head, imports) = (step.head(), import_groups(&go.imports));
    format!(
        "{head}\npackage migrations\n\nimport (\n{imports}\thostd \"hostd.local/sdk\"\n)\n{body}}}\n"
    )
}

impl<'a> Go<'a> {
    fn name(&self, name: &str) -> String {
        format!("{}_{}", self.names[name], self.step.step)
    }

    fn tuple_name(&self, number: usize) -> String {
        format!("Tuple_{}_{}", number + 1, self.step.step)
    }

    fn definition(&mut self, out: &mut String, name: &str, ty: &'a Type) {
        let (embedded, lines): (_, Vec<_>) = match ty {
            Type::Record(fields) => {
                let fields = fields.iter().zip(identifiers(fields));
                (
                    "",
                    fields
                        .map(|(it, identifier)| {
                            self.member(identifier, &it.name, Some(&it.ty), "", it.secret)
                        })
                        .collect(),
                )
            }
            Type::Tuple(parts) => {
                let parts = parts.iter().enumerate();
                (
                    "\thostd.Tuple\n\n",
                    parts
                        .map(|(at, it)| {
                            self.member(format!("V{at}"), &format!("v{at}"), Some(it), "", false)
                        })
                        .collect(),
                )
            }
            Type::Enum(variants) if has_values(variants) => {
                let identifiers = Scope::new(&["OneOf"])
                    .take_all(Case::GoPascal, variants.iter().map(|it| &it.name));
                let variants = variants.iter().zip(identifiers);
                (
                    "\thostd.OneOf\n\n",
                    variants
                        .map(|(it, identifier)| {
                            self.member(identifier, &it.name, it.ty.as_ref(), "*", false)
                        })
                        .collect(),
                )
            }
            Type::Enum(variants) => {
                let values: Vec<_> = variants.iter().map(|it| quote(&it.name)).collect();
                emit!(out, "\ntype {name} string\n");
                emit!(
                    out,
                    "func ({name}) Variants() []string {{\n\treturn []string{{{}}}\n}}",
                    values.join(", ")
                );
                return out.extend(
                    is_ordered(variants).then(|| format!("\nfunc ({name}) Ordered() {{}}\n")),
                );
            }
            _ => return emit!(out, "\ntype {name} {}", self.ty(ty, &mut BTreeSet::new())),
        };
        out.extend(["\ntype ", name, " struct {\n", embedded]);
        members(out, &lines);
        emit!(out, "}}");
    }

    /// A line of a struct. Only a variant can lack a type.
    fn member(
        &mut self,
        identifier: String,
        name: &str,
        ty: Option<&'a Type>,
        pointer: &str,
        is_secret: bool,
    ) -> Member {
        let mut options = BTreeSet::from_iter(is_secret.then(|| ",secret".to_owned()));
        let ty = ty.map_or("bool".into(), |it| {
            format!("{pointer}{}", self.ty(it, &mut options))
        });
        let name = if name.contains([',', '\'']) {
            format!("'{}'", name.replace('\'', "''"))
        } else {
            name.to_owned()
        };
        let tag = quote(&format!("name={name}{}", String::from_iter(options)));
        Member {
            help: String::new(),
            cells: vec![identifier, ty, format!("`hostd:{tag}`")],
        }
    }

    /// Adds the options that the tag of its field needs.
    fn ty(&mut self, ty: &'a Type, options: &mut BTreeSet<String>) -> String {
        match ty {
            Type::Unit => "hostd.None".into(),
            Type::Bool => "bool".into(),
            Type::Text => "string".into(),
            Type::Bytes => "[]byte".into(),
            Type::FixedBytes(length) => format!("[{length}]byte"),
            Type::Time | Type::Timestamp | Type::Date => format!("hostd.{ty:?}"),
            Type::Password(_) => "hostd.PasswordHash".into(),
            Type::Duration => {
                self.imports.insert("time");
                "time.Duration".into()
            }
            Type::Uuid => {
                options.insert(",uuid".into());
                "[16]byte".into()
            }
            Type::Decimal(scale) => {
                self.imports.insert(DECIMAL);
                options.insert(format!(",scale={scale}"));
                "decimal.Decimal".into()
            }
            Type::Option(inner) => format!("*{}", self.ty(inner, options)),
            Type::List(inner) => format!("[]{}", self.ty(inner, options)),
            Type::Map(key, value) => {
                format!("map[{}]{}", self.ty(key, options), self.ty(value, options))
            }
            Type::Tuple(_) => {
                let known = self.tuples.iter().position(|it| *it == ty);
                self.tuples.extend(known.is_none().then_some(ty));
                self.tuple_name(known.unwrap_or(self.tuples.len() - 1))
            }
            Type::Ref(name) => self.name(name),
            _ => word(ty)
                .replace('i', "int")
                .replace('u', "uint")
                .replace('f', "float"),
        }
    }

    fn function(&self, out: &mut String, function: &Function) {
        let (name, comment) = describe(function, "nil");
        let [input, output] = self.step.fields(function).map(identifiers);
        let [from, to] = [&function.input, &function.output].map(|it| self.name(it));
        let (result, open, close) = match function.role {
            Role::Fill => (format!("[]{to}"), format!("[]{to}{{{{"), "}}"),
            Role::Up | Role::Down => (format!("*{to}"), format!("&{to}{{"), "}"),
        };
        let line = |(field, source): (&String, &Source)| {
            let (help, value) = match source {
                Source::Copy(at) => ("", format!("row.{}", input[*at])),
                Source::Present(at) => ("", format!("&row.{}", input[*at])),
                Source::Absent => ("", "nil".into()),
                Source::Gap(reason) => (&**reason, GAP.into()),
            };
            Member {
                help: help.into(),
                cells: vec![format!("{field}:"), value + ","],
            }
        };
        let mut fields = String::new();
        members(
            &mut fields,
            &output
                .iter()
                .zip(&function.sources)
                .map(line)
                .collect::<Vec<_>>(),
        );
        let (name, step, table) = (
            Case::Pascal.apply(name),
            quote(self.step.step),
            quote(&function.table),
        );
        emit!(out, "\t// {comment}");
        emit!(
            out,
            "\thostd.Migrate{name}({step}, {table}, func(row {from}) ({result}, error) {{\n\t\treturn {open}"
        );
        fields.lines().for_each(|line| emit!(out, "\t\t{line}"));
        emit!(out, "\t\t{close}, nil\n\t}})");
    }
}

fn identifiers(fields: &[Field]) -> Vec<String> {
    Scope::new(&[]).take_all(Case::GoPascal, fields.iter().map(|it| &it.name))
}
