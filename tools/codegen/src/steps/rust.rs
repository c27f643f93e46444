//! A step in Rust: a module whose function `functions` declares the others.

use std::collections::{BTreeMap, BTreeSet};

use hostd_schema::steps::generate::{Function, Role, Source};
use hostd_schema::{Field, Type};

use super::{GAP, StepSource, describe, has_values, is_ordered, word};
use crate::names::{Case, Scope};
use crate::rust::{KEYWORDS, quote};
use crate::text::emit;

const TYPES: &str = "Box Clone Copy Eq Err Migration None Ok Option Ord PartialEq PartialOrd Record Result Some String Vec";

struct Rust<'a> {
    step: StepSource<'a>,
    names: BTreeMap<String, String>,
    /// The types that occur in keys of maps, and so need an order.
    keys: BTreeSet<&'a str>,
}

pub(super) fn source(step: StepSource<'_>) -> String {
    let mut rust = Rust {
        step,
        names: step.type_names(&[KEYWORDS, TYPES]),
        keys: BTreeSet::new(),
    };
    for (_, ty) in &step.code.types {
        rust.find_keys(ty, false);
    }
    let mut out = step.head();
    emit!(
        out,
        "\n// A step cannot change, but the lints of a later Rust can.\n#![allow(dead_code, clippy::all, clippy::pedantic)]"
    );
    emit!(out, "\nuse hostd_sdk::{{Migration, Record}};");
    for position in 0..step.code.types.len() {
        rust.definition(&mut out, position);
    }
    emit!(out, "\npub(crate) fn functions(step: &mut Migration) {{");
    for function in &step.code.functions {
        rust.function(&mut out, function);
    }
    out + "}\n"
}

impl<'a> Rust<'a> {
    fn find_keys(&mut self, ty: &'a Type, is_key: bool) {
        match ty {
            Type::Ref(name) if is_key && self.keys.insert(name) => {
                self.find_keys(self.step.definition(name), true);
            }
            Type::Map(key, value) => {
                self.find_keys(key, true);
                self.find_keys(value, is_key);
            }
            _ => ty
                .children()
                .into_iter()
                .for_each(|it| self.find_keys(it, is_key)),
        }
    }

    fn definition(&self, out: &mut String, position: usize) {
        let (name, ty) = &self.step.code.types[position];
        let inner = |ty| self.ty(ty, Some(position));
        let derives = match ty {
            Type::Enum(variants) if !has_values(variants) => {
                "Copy, PartialEq, Eq, PartialOrd, Ord, "
            }
            _ if self.keys.contains(&**name) => "PartialEq, Eq, PartialOrd, Ord, ",
            _ => "",
        };
        let name = &self.names[name];
        emit!(out, "\n#[derive(Clone, {derives}Record)]");
        match ty {
            Type::Record(fields) => {
                emit!(out, "struct {name} {{");
                for (field, identifier) in fields.iter().zip(identifiers(fields)) {
                    out.extend(field.secret.then_some("    #[secret]\n"));
                    if identifier != field.name {
                        emit!(out, "    #[rename({})]", quote(&field.name));
                    }
                    emit!(out, "    {identifier}: {},", inner(&field.ty));
                }
            }
            Type::Enum(variants) => {
                out.extend(is_ordered(variants).then_some("#[ordered]\n"));
                emit!(out, "enum {name} {{");
                let identifiers = Scope::new(&[KEYWORDS])
                    .take_all(Case::Pascal, variants.iter().map(|it| &it.name));
                for (variant, identifier) in variants.iter().zip(identifiers) {
                    // The macro finds the words of other identifiers by its own rules.
                    if identifier[..1].to_lowercase() + &identifier[1..] != variant.name
                        || variant.name.contains(char::is_uppercase)
                    {
                        emit!(out, "    #[rename({})]", quote(&variant.name));
                    }
                    let value = variant.ty.as_ref().map(|it| format!("({})", inner(it)));
                    emit!(out, "    {identifier}{},", value.unwrap_or_default());
                }
            }
            Type::Tuple(_) => return emit!(out, "struct {name}{};", inner(ty)),
            _ => return emit!(out, "struct {name}({});", inner(ty)),
        }
        emit!(out, "}}");
    }

    /// A type directly inside the definition at `owner`. It has a `Box` where that may contain itself.
    fn ty(&self, ty: &Type, owner: Option<usize>) -> String {
        match ty {
            Type::Unit => "()".into(),
            Type::Text => "String".into(),
            Type::Bytes => "Vec<u8>".into(),
            Type::FixedBytes(length) => format!("[u8; {length}]"),
            Type::Duration => "std::time::Duration".into(),
            Type::Time | Type::Timestamp | Type::Date | Type::Uuid => format!("hostd_sdk::{ty:?}"),
            Type::Decimal(scale) => format!("hostd_sdk::Decimal<{scale}>"),
            Type::Password(_) => "hostd_sdk::PasswordHash".into(),
            Type::Option(inner) => format!("Option<{}>", self.ty(inner, owner)),
            Type::List(inner) => format!("Vec<{}>", self.ty(inner, None)),
            Type::Map(key, value) => format!(
                "std::collections::BTreeMap<{}, {}>",
                self.ty(key, None),
                self.ty(value, None)
            ),
            Type::Tuple(parts) => {
                let parts: Vec<_> = parts.iter().map(|it| self.ty(it, owner)).collect();
                format!("({})", parts.join(", "))
            }
            Type::Ref(name) if owner.is_some_and(|at| !self.step.precedes(name, at)) => {
                format!("Box<{}>", self.names[name])
            }
            Type::Ref(name) => self.names[name].clone(),
            _ => word(ty),
        }
    }

    fn function(&self, out: &mut String, function: &Function) {
        let (name, comment) = describe(function, "Ok(None)");
        let [input, output] = self.step.fields(function).map(identifiers);
        let (open, close) = if function.role == Role::Fill {
            ("vec![", ']')
        } else {
            ("Some(", ')')
        };
        let [from, to] = [&function.input, &function.output].map(|it| &self.names[it]);
        emit!(out, "    // {comment}");
        emit!(
            out,
            "    step.{name}({}, |row: {from}| {{\n        Ok({open}{to} {{",
            quote(&function.table)
        );
        for (field, source) in output.iter().zip(&function.sources) {
            let value = match source {
                Source::Copy(at) => format!("row.{}", input[*at]),
                Source::Present(at) => format!("Some(row.{})", input[*at]),
                Source::Absent => "None".into(),
                Source::Gap(reason) => {
                    emit!(out, "            // {}", reason.escape_debug());
                    GAP.into()
                }
            };
            emit!(out, "            {field}: {value},");
        }
        emit!(out, "        }}{close})\n    }});");
    }
}

fn identifiers(fields: &[Field]) -> Vec<String> {
    Scope::new(&[KEYWORDS]).take_all(Case::Snake, fields.iter().map(|it| &it.name))
}
