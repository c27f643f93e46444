//! Calls in Rust: a module with a function for each command.

use super::{Untyped, help, target};
use crate::model::{Argument, Command, Definition, Model, Shape, Type};
use crate::names::{Case, Scope};
use crate::rust::{KEYWORDS, comment, quote};
use crate::text::{MARKER, emit, list};

const TYPES: &str = "AsRef Box BTreeMap Clone Context Copy Debug Default Duration Err Named None Ok Option Record Reply \
    Result Some String Time Vec View";
const HEAD: &str = "
// The callee chooses the names, the types and the help, and a plugin uses only some of them.
#![allow(dead_code, missing_debug_implementations, missing_docs, unreachable_pub, unused_imports)]
#![allow(clippy::complexity, clippy::large_enum_variant, clippy::pedantic, clippy::style)]
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::collections::BTreeMap;
use std::time::Duration;

use hostd_sdk::calls::Named;
use hostd_sdk::{Context, Record, Reply, Result, Time, View};
";

struct Rust<'a> {
    model: &'a Model,
    types: Vec<String>,
    untyped: Untyped,
}

pub(crate) fn source(model: &Model) -> String {
    let mut scope = Scope::new(&[KEYWORDS, TYPES]);
    let rust = Rust {
        model,
        types: scope.take_all(Case::Pascal, model.type_names()),
        untyped: Untyped::new(model, is_lacking),
    };
    let mut out = format!("// {MARKER}\n\n");
    let title = format!(
        "Calls of `{}`. List those that you use in `calls`.",
        model.name
    );
    comment(&mut out, "//!", &title);
    out.push_str(HEAD);
    let functions = scope.take_all(Case::Snake, model.command_names());
    let options = model.commands.iter().map(|one| one.options_name(&one.name));
    let options = scope.take_some(Case::Pascal, options);
    for ((command, function), options) in model.commands.iter().zip(&functions).zip(&options) {
        rust.command(&mut out, command, function, options.as_deref());
    }
    // A derived `Debug` would print secret fields, also those of a record inside.
    let has_secrets = model.definitions.iter().any(
        |definition| matches!(&definition.shape, Shape::Record(all) if all.iter().any(|f| f.secret)),
    );
    for (index, definition) in model.definitions.iter().enumerate() {
        if !rust.untyped.definitions[index] {
            rust.definition(&mut out, index, definition, has_secrets);
        }
    }
    out
}

/// Whether a record cannot hold it.
fn is_lacking(ty: &Type) -> bool {
    *ty == Type::Any || matches!(ty, Type::Tuple(items) if !(2..=6).contains(&items.len()))
}

impl Rust<'_> {
    fn command(
        &self,
        out: &mut String,
        command: &Command,
        function: &str,
        options_type: Option<&str>,
    ) {
        let context = if command.writes { "Context" } else { "View" };
        let mut parameters = vec![format!("ctx: &{context}")];
        let (mut options, mut arguments) = (String::new(), String::new());
        let names = command.arguments.iter().map(Argument::parameter_name);
        let names = Scope::new(&[KEYWORDS, "ctx options"]).take_all(Case::Snake, names);
        for (argument, name) in command.arguments.iter().zip(names) {
            let (ty, step) = self.argument(argument, &name);
            if argument.is_option() {
                if let Some(keyword) = argument.keyword() {
                    comment(&mut options, "    ///", &format!("`{keyword}`"));
                }
                emit!(options, "    pub {name}: {ty},");
            } else {
                parameters.push(format!("{name}: {ty}"));
            }
            arguments.extend(["\n        ", &step]);
        }
        if let Some(ty) = options_type {
            emit!(out, "\n/// The optional arguments of `{function}`.");
            emit!(
                out,
                "#[derive(Clone, Default)]\npub struct {ty} {{\n{options}}}"
            );
            parameters.push(format!("options: {ty}"));
        }
        emit!(out);
        comment(out, "///", &help(self.model, command));
        let open = format!("pub fn {function}(");
        let close = format!(") -> Result<{}> {{", self.ty(&command.reply, None));
        emit!(out, "{}", list("", "    ", &open, &parameters, &close));
        let start = if arguments.is_empty() {
            "()"
        } else {
            "Named::new()"
        };
        let target = quote(&target(self.model, command));
        emit!(out, "    ctx.call({target}, {start}{arguments})\n}}");
    }

    /// The type of the parameter, and the method of `Named` that adds it.
    fn argument(&self, argument: &Argument, name: &str) -> (String, String) {
        let (literal, ty) = (quote(&argument.name), argument.parameter_type());
        let owner = if argument.is_option() { "options." } else { "" };
        let with = |rest: &str| format!(".with({literal}, {owner}{name}{rest})");
        match &ty {
            Type::Text => ("&str".into(), with("")),
            Type::Bytes | Type::Word => ("impl AsRef<[u8]>".into(), with(".as_ref()")),
            Type::List(item) if **item == Type::Word => (
                "&[impl AsRef<[u8]>]".into(),
                with(".iter().map(AsRef::as_ref).collect::<Vec<&[u8]>>()"),
            ),
            Type::Option(_) if self.untyped.has(&ty) => ("Option<Reply>".into(), with("")),
            _ if self.untyped.has(&ty) => ("Reply".into(), with("")),
            _ => (
                self.ty(&ty, None),
                format!(".with_value({literal}, {owner}{name})"),
            ),
        }
    }

    fn definition(&self, out: &mut String, index: usize, of: &Definition, has_secrets: bool) {
        let ty = &self.types[index];
        let identifiers = |case| Scope::new(&[KEYWORDS]).take_all(case, of.shape.members());
        let debug = if has_secrets { "" } else { "Debug, " };
        // Returns the identifier, after the attribute that keeps the callee's name.
        let member = |out: &mut String, identifier: String, name: &str| {
            if identifier != name {
                emit!(out, "    #[rename({})]", quote(name));
            }
            identifier
        };
        emit!(out);
        comment(out, "///", &of.summary);
        match &of.shape {
            Shape::Record(fields) => {
                emit!(
                    out,
                    "#[derive(Clone, {debug}PartialEq, Record)]\npub struct {ty} {{"
                );
                for (field, identifier) in fields.iter().zip(identifiers(Case::Snake)) {
                    comment(out, "    ///", &field.summary);
                    if field.secret {
                        emit!(out, "    #[secret]");
                    }
                    let name = member(out, identifier, &field.name);
                    emit!(out, "    pub {name}: {},", self.ty(&field.ty, Some(index)));
                }
            }
            Shape::Names(names) => {
                let derives = "Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Record";
                emit!(out, "#[derive({derives})]\npub enum {ty} {{");
                for (name, identifier) in names.iter().zip(identifiers(Case::Pascal)) {
                    let name = member(out, identifier, name);
                    emit!(out, "    {name},");
                }
            }
            Shape::Union(variants) => {
                emit!(
                    out,
                    "#[derive(Clone, {debug}PartialEq, Record)]\npub enum {ty} {{"
                );
                for (variant, identifier) in variants.iter().zip(identifiers(Case::Pascal)) {
                    let name = member(out, identifier, &variant.name);
                    if let Some(ty) = &variant.ty {
                        emit!(out, "    {name}({}),", self.ty(ty, Some(index)));
                    } else {
                        emit!(out, "    {name},");
                    }
                }
            }
        }
        emit!(out, "}}");
    }

    /// A type inside the definition `owner`. It has a `Box` where the definition would contain itself.
    fn ty(&self, ty: &Type, owner: Option<usize>) -> String {
        match ty {
            Type::Any => "Reply".into(),
            Type::Tuple(_) if is_lacking(ty) => "Vec<Reply>".into(),
            Type::Named(_) if self.untyped.has(ty) => "Reply".into(),
            Type::Unit => "()".into(),
            Type::Bool => "bool".into(),
            Type::Integer { signed, bits } => format!("{}{bits}", if *signed { 'i' } else { 'u' }),
            Type::Float { bits } => format!("f{bits}"),
            Type::Text => "String".into(),
            Type::Bytes | Type::Word => "Vec<u8>".into(),
            Type::FixedBytes(length) => format!("[u8; {length}]"),
            Type::Time => "Time".into(),
            Type::Duration => "Duration".into(),
            // With their paths, since the callee may have types of these names.
            Type::Timestamp => "hostd_sdk::Timestamp".into(),
            Type::Date => "hostd_sdk::Date".into(),
            Type::Decimal(scale) => format!("hostd_sdk::Decimal<{scale}>"),
            Type::Uuid => "hostd_sdk::Uuid".into(),
            Type::Option(content) => format!("Option<{}>", self.ty(content, owner)),
            Type::List(item) => format!("Vec<{}>", self.ty(item, None)),
            Type::Tuple(items) => {
                let items: Vec<_> = items.iter().map(|item| self.ty(item, owner)).collect();
                format!("({})", items.join(", "))
            }
            Type::Map(key, value) => {
                format!("BTreeMap<{}, {}>", self.ty(key, None), self.ty(value, None))
            }
            Type::Named(index) if owner.is_some_and(|owner| self.model.embeds(*index, owner)) => {
                format!("Box<{}>", self.types[*index])
            }
            Type::Named(index) => self.types[*index].clone(),
        }
    }
}
