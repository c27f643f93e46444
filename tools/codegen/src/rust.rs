//! The client in Rust: one module, on top of `hostd_client::typed`.

use hostd_schema::Kind;

use super::model::{Argument, Command, Definition, Field, Model, Shape, Type, Variant};
use super::names::{Case, Scope};
use super::text::{self, Escape, MARKER, comment_lines, emit, list};

/// The keywords of Rust, with spaces between them.
pub const KEYWORDS: &str = "abstract as async await become box break const continue crate do dyn else enum extern false final fn \
    for gen if impl in let loop macro match mod move mut override priv pub ref return self Self static struct super trait \
    true try type typeof unsafe unsized use virtual where while yield";
const TYPES: &str = "AsRef Box BTreeMap Clone Copy Debug Default Duration Err Error From None Ok Option Result Some String \
    SystemTime Vec";
const STEP: &str = "    ";
/// The variant of each enum for those that the plugin adds later. Many plugins have an `Unknown` of their own.
const UNKNOWN: &str = "UnknownVariant";

const HEAD: &str = "
// The plugin chooses the names, the types and the help, and a program uses only some of them.
#![allow(dead_code, missing_docs, unreachable_pub, unused_imports)]
#![allow(clippy::complexity, clippy::large_enum_variant, clippy::pedantic, clippy::style)]
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use hostd_client::typed;
";

struct Rust<'a> {
    model: &'a Model,
    scope: Scope,
    types: Vec<String>,
    errors: Vec<String>,
}

pub(super) fn source(model: &Model) -> String {
    let mut scope = Scope::new(&[KEYWORDS, TYPES]);
    let client = scope.take_only(Case::Pascal, &model.client_name());
    let mut rust = Rust {
        model,
        types: scope.take_all(Case::Pascal, model.type_names()),
        errors: Scope::new(&[KEYWORDS, "Call Mismatch"]).take_all(Case::Pascal, &model.rejections),
        scope,
    };
    let mut body = String::new();
    rust.client(&mut body, &client);
    for (index, definition) in model.definitions.iter().enumerate() {
        rust.definition(&mut body, index, definition);
    }
    rust.error(&mut body);

    let mut out = format!("// {MARKER}\n\n");
    comment(
        &mut out,
        "//!",
        &format!("The client of the plugin `{}`.", model.name),
    );
    out + HEAD + &body
}

impl Rust<'_> {
    fn client(&mut self, out: &mut String, client: &str) {
        let model = self.model;
        emit!(out);
        comment(out, "///", &model.summary);
        emit!(
            out,
            "#[derive(Clone, Debug)]
pub struct {client}(typed::Plugin);

impl {client} {{
    /// Calls the plugin through this client.
    pub fn new(client: &hostd_client::Client) -> Self {{
        Self(typed::Plugin::new(client, {}, {}))
    }}

    /// A client whose calls have these options, such as an idempotency key or stale reads.
    pub fn with(&self, options: hostd_client::CallOptions) -> Self {{
        Self(self.0.with(options))
    }}",
            quote(&model.name),
            model.has_schema,
        );
        let mut methods = Scope::new(&[KEYWORDS, "new with clone"]);
        let mut options = String::new();
        // Commands get their names first, also one that is called `live-seats`.
        let names = methods.take_all(Case::Snake, model.command_names());
        let live = methods.take_some(Case::Snake, model.commands.iter().map(Command::live_name));
        let watches = methods.take_groups(Case::Snake, model.watch_names());
        let types = model.commands.iter().map(|one| one.options_name(&one.name));
        let types = self.scope.take_some(Case::Pascal, types);
        for (index, command) in model.commands.iter().enumerate() {
            let (live, ty) = (live[index].as_deref(), types[index].as_deref());
            self.command(out, &mut options, &names[index], live, ty, command);
        }
        let parameters = ["&self".into(), "start: hostd_client::Start".into()];
        let mut watch = |method: &str, help: String, watcher: String, body: String| {
            let open = format!("pub fn {method}(");
            emit!(out);
            comment(out, "    ///", &help);
            let close = format!(") -> typed::{watcher} {{");
            emit!(out, "{}", list(STEP, STEP, &open, &parameters, &close));
            emit!(out, "        self.0.{body}\n    }}");
        };
        for (table, method) in model.tables.iter().zip(&watches[0]) {
            let fields: Vec<_> = table.key_fields.iter().map(|name| quote(name)).collect();
            watch(
                method,
                format!("Watches the table `{}`.", table.name),
                format!(
                    "TableWatcher<{}, {}>",
                    self.ty(&table.key),
                    self.ty(&table.row)
                ),
                format!(
                    "table({}, &[{}], start)",
                    quote(&table.name),
                    fields.join(", ")
                ),
            );
        }
        for (topic, method) in model.topics.iter().zip(&watches[1]) {
            watch(
                method,
                format!("Watches the topic `{}`, and those under it.", topic.name),
                format!("TopicWatcher<{}>", self.ty(&topic.payload)),
                format!("topic({}, start)", quote(&topic.name)),
            );
        }
        emit!(out, "}}");
        out.push_str(&options);
    }

    /// Writes the method `name`, and perhaps `live`, to `out`, and the struct of their optional arguments to `structs`.
    fn command(
        &self,
        out: &mut String,
        structs: &mut String,
        name: &str,
        live: Option<&str>,
        options_type: Option<&str>,
        command: &Command,
    ) {
        let labels = command.arguments.iter().map(Argument::parameter_name);
        let names = Scope::new(&[KEYWORDS, "options"]).take_all(Case::Snake, labels);
        let arguments: Vec<_> = command.arguments.iter().zip(&names).collect();
        let (options, required): (Vec<_>, Vec<_>) = arguments
            .iter()
            .copied()
            .partition(|(argument, _)| argument.is_option());

        let mut parameters = vec!["&self".to_owned()];
        for (argument, name) in required {
            parameters.push(format!(
                "{name}: {}",
                self.borrowed(&argument.parameter_type())
            ));
        }
        if let Some(ty) = options_type {
            self.options(structs, ty, name, &options);
            parameters.push(format!("options: {ty}"));
        }
        let errors = command.list_rejections(|at| format!("[`Error::{}`]", self.errors[at]));
        emit!(out);
        comment(out, "    ///", &command.help);
        if let Some(errors) = errors {
            emit!(out, "    ///\n    /// # Errors");
            emit!(out, "    /// The plugin may reject it with {errors}.");
        }
        let open = format!("pub async fn {name}(");
        let close = format!(") -> Result<{}, Error> {{", self.ty(&command.reply));
        emit!(out, "{}", list(STEP, STEP, &open, &parameters, &close));

        let mut chain = vec![format!("self.0.call({})", quote(&command.name))];
        chain.extend(
            arguments
                .iter()
                .map(|(argument, name)| step(argument, name)),
        );
        let separator = if arguments.len() > 1 {
            "\n            "
        } else {
            ""
        };
        let chain = chain.join(separator) + separator;
        emit!(out, "        {chain}.send().await\n    }}");

        let Some(live) = live else { return };
        emit!(
            out,
            "\n    /// The result of [`Self::{name}`] now, and again whenever it changes."
        );
        let open = format!("pub fn {live}(");
        let close = format!(") -> typed::Live<{}, Error> {{", self.ty(&command.reply));
        emit!(out, "{}", list(STEP, STEP, &open, &parameters, &close));
        emit!(out, "        {chain}.live()\n    }}");
    }

    fn options(&self, out: &mut String, ty: &str, method: &str, options: &[(&Argument, &String)]) {
        let fields = options.iter().map(|(argument, _)| Field {
            name: argument.name.clone(),
            ty: argument.parameter_type(),
            summary: argument
                .keyword()
                .map(|word| format!("`{word}`"))
                .unwrap_or_default(),
            secret: argument.secret,
        });
        let names: Vec<_> = options.iter().map(|(_, name)| (*name).clone()).collect();
        emit!(out, "\n/// The optional arguments of `{method}`.");
        self.structure(
            out,
            ty,
            "Default, ",
            None,
            &fields.collect::<Vec<_>>(),
            &names,
        );
    }

    fn definition(&self, out: &mut String, index: usize, definition: &Definition) {
        let ty = &self.types[index];
        emit!(out);
        comment(out, "///", &definition.summary);
        match &definition.shape {
            Shape::Record(fields) => {
                let names = fields.iter().map(|field| &field.name);
                let names = Scope::new(&[KEYWORDS]).take_all(Case::Snake, names);
                let is_key = self
                    .model
                    .tables
                    .iter()
                    .any(|table| table.key == Type::Named(index));
                let derives = if is_key {
                    "Eq, Hash, Ord, PartialOrd, "
                } else {
                    ""
                };
                self.structure(out, ty, derives, Some(index), fields, &names);
                let members = fields.iter().zip(&names);
                let members =
                    members.map(|(field, name)| format!("{name} = {}", quote(&field.name)));
                conversion(out, "record", ty, &members.collect::<Vec<_>>(), "");
            }
            Shape::Names(names) => {
                let variant = |name: &String| Variant {
                    name: name.clone(),
                    ty: None,
                };
                emit!(
                    out,
                    "#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialOrd, PartialEq)]"
                );
                let variants: Vec<_> = names.iter().map(variant).collect();
                self.enumeration(out, index, &variants, "UnknownName");
            }
            Shape::Union(variants) => {
                emit!(out, "#[derive(Clone, Debug, PartialEq)]");
                self.enumeration(out, index, variants, "UnknownVariant");
            }
        }
    }

    /// A struct whose `Debug` leaves out secret fields.
    fn structure(
        &self,
        out: &mut String,
        ty: &str,
        derives: &str,
        owner: Option<usize>,
        fields: &[Field],
        names: &[String],
    ) {
        let has_secrets = fields.iter().any(|field| field.secret);
        let debug = if has_secrets { "" } else { "Debug, " };
        emit!(
            out,
            "#[derive(Clone, {debug}{derives}PartialEq)]\npub struct {ty} {{"
        );
        for (field, name) in fields.iter().zip(names) {
            comment(out, "    ///", &field.summary);
            emit!(out, "    pub {name}: {},", self.member(&field.ty, owner));
        }
        emit!(out, "}}");
        if has_secrets {
            emit!(out, "\nimpl fmt::Debug for {ty} {{");
            emit!(
                out,
                "    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {{"
            );
            emit!(out, "        f.debug_struct(\"{ty}\")");
            for (_, name) in fields.iter().zip(names).filter(|(field, _)| !field.secret) {
                emit!(out, "            .field(\"{name}\", &self.{name})");
            }
            emit!(out, "            .finish_non_exhaustive()\n    }}\n}}");
        }
    }

    /// `unknown` is the type in `typed` that holds any other variant.
    fn enumeration(&self, out: &mut String, index: usize, variants: &[Variant], unknown: &str) {
        let names = variants.iter().map(|variant| &variant.name);
        let names = Scope::new(&[KEYWORDS, UNKNOWN]).take_all(Case::Pascal, names);
        let mut members = Vec::new();
        emit!(out, "pub enum {} {{", self.types[index]);
        for (variant, name) in variants.iter().zip(names) {
            let literal = quote(&variant.name);
            if let Some(ty) = &variant.ty {
                emit!(out, "    {name}({}),", self.member(ty, Some(index)));
                members.push(format!("{name}(value) = {literal}"));
            } else {
                emit!(out, "    {name},");
                members.push(format!("{name} = {literal}"));
            }
        }
        emit!(out, "    /// A variant that is newer than this client.");
        emit!(out, "    {UNKNOWN}(typed::{unknown}),\n}}");
        let rest = format!(" else {UNKNOWN}");
        conversion(out, "variants", &self.types[index], &members, &rest);
    }

    fn error(&self, out: &mut String) {
        let (mut variants, mut from, mut display) = (String::new(), String::new(), String::new());
        for (code, name) in self.model.rejections.iter().zip(&self.errors) {
            comment(
                &mut variants,
                "    ///",
                &format!("The plugin's rejection `{code}`, with its message."),
            );
            emit!(variants, "    {name}(String),");
            let code = quote(code);
            emit!(
                from,
                "            Some(({code}, message)) => Self::{name}(message.into()),"
            );
            emit!(
                display,
                "            Self::{name}(message) => write!(f, \"{{}}: {{message}}\", {code}),"
            );
        }
        emit!(
            out,
            "
/// Why a call has no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {{
{variants}    /// Another refusal, such as `not_found`, or a failure of the cluster.
    Call(hostd_client::CallError),
    /// The reply does not have the expected type. A write has taken effect.
    Mismatch(typed::Mismatch),
}}

impl From<typed::Error> for Error {{
    fn from(error: typed::Error) -> Self {{
        match error.rejection() {{
{from}            _ => match error {{
                typed::Error::Call(error) => Self::Call(error),
                typed::Error::Mismatch(mismatch) => Self::Mismatch(mismatch),
            }},
        }}
    }}
}}

impl fmt::Display for Error {{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {{
        match self {{
{display}            Self::Call(error) => fmt::Display::fmt(error, f),
            Self::Mismatch(mismatch) => fmt::Display::fmt(mismatch, f),
        }}
    }}
}}

impl std::error::Error for Error {{}}"
        );
    }

    fn ty(&self, ty: &Type) -> String {
        self.member(ty, None)
    }

    /// A type inside the definition `owner`. It has a `Box` where the definition would contain itself.
    fn member(&self, ty: &Type, owner: Option<usize>) -> String {
        if let Some(content) = ty.nullable() {
            return format!("typed::Nullable<{}>", self.member(content, owner));
        }
        match ty {
            Type::Any => "hostd_client::Reply".into(),
            Type::Unit => "()".into(),
            Type::Bool => "bool".into(),
            Type::Integer { signed: true, bits } => format!("i{bits}"),
            Type::Integer { bits, .. } => format!("u{bits}"),
            Type::Float { bits } => format!("f{bits}"),
            Type::Text => "String".into(),
            Type::Bytes | Type::Word => "Vec<u8>".into(),
            Type::FixedBytes(length) => format!("[u8; {length}]"),
            Type::Time => "SystemTime".into(),
            Type::Duration => "Duration".into(),
            Type::Timestamp => "typed::time::OffsetDateTime".into(),
            Type::Date => "typed::time::Date".into(),
            Type::Decimal(_) => "typed::Decimal".into(),
            Type::Uuid => "typed::Uuid".into(),
            Type::Option(content) => format!("Option<{}>", self.member(content, owner)),
            Type::List(item) => format!("Vec<{}>", self.ty(item)),
            Type::Tuple(items) => {
                let items: Vec<_> = items.iter().map(|item| self.member(item, owner)).collect();
                format!(
                    "({}{})",
                    items.join(", "),
                    if items.len() == 1 { "," } else { "" }
                )
            }
            Type::Map(key, value) => format!("BTreeMap<{}, {}>", self.ty(key), self.ty(value)),
            Type::Named(index) if owner.is_some_and(|owner| self.model.embeds(*index, owner)) => {
                format!("Box<{}>", self.types[*index])
            }
            Type::Named(index) => self.types[*index].clone(),
        }
    }

    /// The type of a parameter.
    fn borrowed(&self, ty: &Type) -> String {
        match ty {
            Type::Text => "&str".into(),
            Type::Bytes | Type::Word => "impl AsRef<[u8]>".into(),
            Type::List(item) if **item == Type::Word => "&[impl AsRef<[u8]>]".into(),
            Type::List(item) if **item == Type::Text => "&[&str]".into(),
            Type::List(item) => format!("&[{}]", self.ty(item)),
            Type::Named(index)
                if matches!(self.model.definitions[*index].shape, Shape::Names(_)) =>
            {
                self.ty(ty)
            }
            Type::Named(_) | Type::Map(..) | Type::Tuple(_) => format!("&{}", self.ty(ty)),
            _ => self.ty(ty),
        }
    }
}

/// The method of `typed::Call` that adds an argument.
fn step(argument: &Argument, name: &str) -> String {
    let literal = quote(&argument.name);
    match (&argument.kind, &argument.ty) {
        (Kind::Required, Type::Bytes | Type::Word) => {
            format!(".required({literal}, {name}.as_ref())")
        }
        (Kind::Required, _) => format!(".required({literal}, {name})"),
        (Kind::Repeated, Type::Word) => {
            format!(".repeated({literal}, {name}.iter().map(AsRef::as_ref))")
        }
        (Kind::Repeated, _) => format!(".repeated({literal}, {name})"),
        (Kind::Optional, _) => format!(".optional({literal}, options.{name})"),
        (Kind::Keyword(word), _) => format!(".keyword({literal}, {}, options.{name})", quote(word)),
        (Kind::Flag(word), _) => format!(".flag({literal}, {}, options.{name})", quote(word)),
    }
}

fn conversion(out: &mut String, macro_name: &str, ty: &str, members: &[String], rest: &str) {
    let open = format!("typed::{macro_name}!({ty} {{ ");
    let close = format!(" }}{rest});");
    emit!(out, "\n{}", list("", STEP, &open, members, &close));
}

pub(super) fn quote(text: &str) -> String {
    text::quote(text, Escape::Braces)
}

/// rustdoc would run a fenced block as a test, and pass HTML on to the browser.
pub(super) fn comment(out: &mut String, prefix: &str, text: &str) {
    for line in comment_lines(text) {
        let is_plain = |span: &str| !span.is_empty() && !span.contains(['<', '\\']);
        let spans: Vec<_> = line.split('`').collect();
        let keeps_code =
            spans.len() % 2 == 1 && spans.iter().skip(1).step_by(2).all(|span| is_plain(span));
        let (mut escaped, mut is_code) = (String::new(), false);
        for c in line.chars() {
            if c == '`' && keeps_code {
                is_code = !is_code;
            } else if "`~<[\\".contains(c) && !is_code {
                escaped.push('\\');
            }
            escaped.push(c);
        }
        emit!(out, "{}", format!("{prefix} {escaped}").trim_end());
    }
}
