//! Reads the arguments of `#[plugin]`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::meta::ParseNestedMeta;
use syn::parse::{Parse, ParseStream, Parser as _};
use syn::punctuated::Punctuated;
use syn::{
    Error, Expr, ExprArray, ExprLit, Ident, Lit, LitBool, LitInt, LitStr, Path, Result, Token,
    Type, bracketed,
};

use crate::setting::Setting;

/// The arguments of `#[plugin]`, checked as far as their text goes.
#[derive(Default)]
pub(crate) struct Arguments {
    pub(crate) name: Option<LitStr>,
    pub(crate) version: Option<LitStr>,
    pub(crate) summary: Option<LitStr>,
    pub(crate) groups: Vec<Path>,
    pub(crate) state_version: Option<LitInt>,
    pub(crate) reads: Vec<Expr>,
    pub(crate) watched: Vec<Expr>,
    pub(crate) databases: Option<Expr>,
    pub(crate) limits: Vec<Limit>,
    pub(crate) redis_errors: bool,
    pub(crate) init: Option<Path>,
    pub(crate) keeps_memory: bool,
    pub(crate) not_passwords: Vec<Expr>,
    pub(crate) tables: Vec<Type>,
    pub(crate) queries: Vec<Path>,
    pub(crate) topics: Vec<Topic>,
    pub(crate) settings: Vec<Setting>,
    /// Literals or constants.
    pub(crate) calls: Vec<Expr>,
}

/// `sold: Sale`.
pub(crate) struct Topic {
    pub(crate) name: Ident,
    pub(crate) payload: Type,
}

impl Parse for Topic {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let name = input.parse()?;
        if input.parse::<Token![:]>().is_err() {
            return Err(input.error("a topic has a name and a type, such as `sold: Sale`"));
        }
        let payload = input.parse()?;
        Ok(Self { name, payload })
    }
}

/// `fuel_per_command = 500_000_000`.
pub(crate) struct Limit {
    pub(crate) name: Ident,
    pub(crate) value: Expr,
}

impl Parse for Limit {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let name = input.parse()?;
        input.parse::<Token![=]>()?;
        let value = input.parse()?;
        Ok(Self { name, value })
    }
}

/// Reads `= [item, …]`.
pub(crate) fn list<T: Parse>(meta: &ParseNestedMeta<'_>) -> Result<Vec<T>> {
    let items;
    let value = meta.value()?;
    bracketed!(items in value);
    let items = Punctuated::<T, Token![,]>::parse_terminated(&items)?;
    Ok(items.into_iter().collect())
}

/// Checks the literals among the `calls`. hostd checks the values of constants.
fn check_calls(calls: &[Expr]) -> Result<()> {
    let mut seen = Vec::new();
    for call in calls {
        let Expr::Lit(ExprLit {
            lit: Lit::Str(literal),
            ..
        }) = call
        else {
            continue;
        };
        let target = literal.value();
        let is_part = |part: &str| !part.is_empty() && !part.contains(char::is_whitespace);
        let has_parts = target
            .split_once('.')
            .is_some_and(|(plugin, command)| is_part(plugin) && is_part(command));
        let mistake = if !has_parts {
            "expected `plugin.command`, such as \"ticket.ticket\""
        } else if target.contains('@') {
            "list it without the database: \"kv.get\" also allows a call of \"kv@3.get\""
        } else if target.contains('*') {
            "list each command by its name"
        } else if target.contains(char::is_uppercase) {
            "plugins and commands have lowercase names"
        } else if seen.contains(&target) {
            "this command is listed twice"
        } else {
            seen.push(target);
            continue;
        };
        return Err(Error::new_spanned(literal, mistake));
    }
    Ok(())
}

impl Arguments {
    pub(crate) fn parse(tokens: TokenStream) -> Result<Self> {
        let mut arguments = Self::default();
        syn::meta::parser(|meta| arguments.read(&meta)).parse2(tokens)?;
        Ok(arguments)
    }

    fn read(&mut self, meta: &ParseNestedMeta<'_>) -> Result<()> {
        let path = &meta.path;
        if path.is_ident("name") {
            self.name = Some(meta.value()?.parse()?);
        } else if path.is_ident("version") {
            self.version = Some(meta.value()?.parse()?);
        } else if path.is_ident("summary") {
            self.summary = Some(meta.value()?.parse()?);
        } else if path.is_ident("groups") {
            let list;
            let value = meta.value()?;
            bracketed!(list in value);
            let paths =
                Punctuated::<Path, Token![,]>::parse_terminated_with(&list, Path::parse_mod_style)?;
            self.groups = paths.into_iter().collect();
        } else if path.is_ident("tables") {
            self.tables = list(meta)?;
        } else if path.is_ident("queries") {
            self.queries = list(meta)?;
        } else if path.is_ident("topics") {
            self.topics = list(meta)?;
        } else if path.is_ident("settings") {
            self.settings = list(meta)?;
        } else if path.is_ident("calls") {
            self.calls = list(meta)?;
            check_calls(&self.calls)?;
        } else if path.is_ident("state_version") {
            self.state_version = Some(meta.value()?.parse()?);
        } else if path.is_ident("reads") {
            let list: ExprArray = meta.value()?.parse()?;
            self.reads = list.elems.into_iter().collect();
        } else if path.is_ident("watched") {
            let list: ExprArray = meta.value()?.parse()?;
            self.watched = list.elems.into_iter().collect();
        } else if path.is_ident("databases") {
            self.databases = Some(meta.value()?.parse()?);
        } else if path.is_ident("limits") {
            self.limits = list(meta)?;
        } else if path.is_ident("init") {
            self.init = Some(meta.value()?.parse()?);
        } else if path.is_ident("keeps_memory") {
            self.keeps_memory = meta.value()?.parse::<LitBool>()?.value;
        } else if path.is_ident("strict") {
            if !meta.value()?.parse::<LitBool>()?.value {
                return Err(meta.error("every plugin is strict; remove this option"));
            }
        } else if path.is_ident("not_passwords") {
            self.not_passwords = list(meta)?;
        } else if path.is_ident("errors") {
            let wording: LitStr = meta.value()?.parse()?;
            self.redis_errors = match wording.value().as_str() {
                "redis" => true,
                "plain" => false,
                _ => {
                    return Err(Error::new_spanned(
                        wording,
                        "expected \"plain\" or \"redis\"",
                    ));
                }
            };
        } else {
            return Err(meta.error(
                "expected name, version, summary, groups, tables, queries, topics, settings, calls, state_version, reads, watched, databases, limits, init, keeps_memory, not_passwords or errors",
            ));
        }
        Ok(())
    }

    /// The wording of refusals.
    pub(crate) fn errors(&self) -> TokenStream {
        if self.redis_errors {
            quote!(__sdk::Errors::Redis)
        } else {
            quote!(__sdk::Errors::Plain)
        }
    }
}
