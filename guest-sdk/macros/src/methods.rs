//! Reads the methods of an `impl` block and finds commands, handlers, invariants and ownership checks.

use std::collections::BTreeSet;

use proc_macro2::TokenStream;
use quote::format_ident;
use syn::ext::IdentExt as _;
use syn::spanned::Spanned as _;
use syn::{
    Attribute, Error, FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, LitStr, Path, Result, Type,
    TypePath, parse_quote,
};

use crate::help::{self, Help};
use crate::invariant::Invariant;
use crate::ownership;
use crate::parameter::{self, Parameter};
use crate::plugin;
use crate::redis;
use crate::rejections::Rejections;
use crate::response::Response;
use crate::step::Step;
use crate::trigger::Trigger;

/// The content of an `impl` block.
pub(crate) struct Methods {
    /// The type of the block.
    pub(crate) owner: Ident,
    pub(crate) commands: Vec<Command>,
    pub(crate) wake: Option<Handler>,
    pub(crate) steps: Vec<Step>,
    pub(crate) responses: Vec<Response>,
    pub(crate) invariants: Vec<Invariant>,
    /// The `OwnershipInfo` of each method with `#[may_see]` or `#[may_change]`.
    pub(crate) ownership: Vec<TokenStream>,
}

/// A method with `#[write]` or `#[read]`.
pub(crate) struct Command {
    pub(crate) method: Ident,
    pub(crate) name: String,
    pub(crate) is_write: bool,
    /// Whether it can wait. Its last parameter is then the time, which the method does not have.
    pub(crate) waits: bool,
    /// Whether it has a route or a schedule.
    pub(crate) has_trigger: bool,
    pub(crate) help: Help,
    pub(crate) examples: Vec<String>,
    /// The plugin's own codes with which it is known to reject calls.
    pub(crate) rejects: BTreeSet<String>,
    /// A statement that declares the statuses and bodies of its route's rejections.
    pub(crate) errors: Option<TokenStream>,
    /// Further members of its object in the schema, as JSON without the braces.
    pub(crate) schema: String,
    /// The `RedisInfo` for these members.
    pub(crate) redis: TokenStream,
    /// Whether its first parameter is the context.
    pub(crate) takes_context: bool,
    pub(crate) parameters: Vec<Parameter>,
}

/// A method with `#[wake]`.
pub(crate) struct Handler {
    pub(crate) method: Ident,
    /// The parameters after the context.
    pub(crate) parameters: Vec<Parameter>,
}

/// Which attribute a method has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Write,
    Read,
    Wake,
    Step,
    Response,
    Invariant,
    MaySee,
    MayChange,
}

impl Methods {
    /// Reads an `impl` block and removes the attributes.
    pub(crate) fn parse(block: &mut ItemImpl) -> Result<Self> {
        let mut methods = Self {
            owner: owner(block)?,
            commands: Vec::new(),
            wake: None,
            steps: Vec::new(),
            responses: Vec::new(),
            invariants: Vec::new(),
            ownership: Vec::new(),
        };
        let mut errors: Option<Error> = None;
        for item in &mut block.items {
            let ImplItem::Fn(method) = item else { continue };
            if let Err(error) = methods.read(method) {
                match &mut errors {
                    Some(errors) => errors.combine(error),
                    None => errors = Some(error),
                }
            }
        }
        let rejections = Rejections::find(block, &methods.owner);
        for command in &mut methods.commands {
            command.rejects.extend(rejections.of(&command.method));
        }
        match errors {
            Some(errors) => Err(errors),
            None => Ok(methods),
        }
    }

    fn read(&mut self, method: &mut ImplItemFn) -> Result<()> {
        let Some((role, attribute)) = take_role(&mut method.attrs)? else {
            return Ok(());
        };
        check_signature(method)?;
        match role {
            Role::Write | Role::Read => {
                let command = Command::parse(method, role, &attribute)?;
                if let Some(other) = self.commands.iter().find(|one| one.name == command.name) {
                    return Err(Error::new(
                        method.sig.ident.span(),
                        format!(
                            "the method `{}` has the name `{}` already",
                            other.method, other.name
                        ),
                    ));
                }
                self.commands.push(command);
            }
            Role::Step => self
                .steps
                .push(Step::parse(method, &attribute, &self.steps)?),
            Role::Response => {
                self.responses
                    .push(Response::parse(method, &attribute, &self.responses)?);
            }
            Role::Invariant => self.invariants.push(Invariant::parse(method, &attribute)?),
            Role::MaySee | Role::MayChange => {
                let action = if role == Role::MaySee {
                    &ownership::SEE
                } else {
                    &ownership::CHANGE
                };
                let check = ownership::describe(action, &self.owner, method, &attribute)?;
                self.ownership.push(check);
            }
            Role::Wake => {
                attribute.meta.require_path_only()?;
                if self.wake.is_some() {
                    return Err(Error::new_spanned(
                        &attribute,
                        "there is another one already",
                    ));
                }
                self.wake = Some(Handler::parse(method)?);
            }
        }
        Ok(())
    }
}

impl Command {
    fn parse(method: &mut ImplItemFn, role: Role, attribute: &Attribute) -> Result<Self> {
        let ident = method.sig.ident.clone();
        let mut name = parameter::display_name(&ident);
        let mut examples = Vec::new();
        let (mut waits, mut secret_reply) = (false, false);
        let mut rejects = BTreeSet::new();
        let mut schema = None;
        let mut trigger = Trigger::default();
        if !matches!(attribute.meta, syn::Meta::Path(_)) {
            attribute.parse_nested_meta(|meta| {
                if meta.path.is_ident("name") {
                    name = command_name(&meta.value()?.parse()?)?;
                } else if meta.path.is_ident("example") {
                    examples.push(meta.value()?.parse::<LitStr>()?.value());
                } else if meta.path.is_ident("waits") {
                    waits = true;
                } else if meta.path.is_ident("secret_reply") {
                    secret_reply = true;
                } else if meta.path.is_ident("rejects") {
                    rejects.extend(plugin::list(&meta)?.iter().map(LitStr::value));
                } else if meta.path.is_ident("schema") {
                    schema = Some(members(&meta.value()?.parse()?)?);
                } else if !trigger.read(&meta)? {
                    return Err(meta.error(
                        "expected name, example, rejects, schema, secret_reply or waits; route, headers, status, errors, style, body_bytes_max, \
                         cross_origin, commit_on_error, signature, secret_file or deduplicate; cron, zone, every or missed",
                    ));
                }
                Ok(())
            })?;
        }
        if name.contains(|char: char| char.is_ascii_uppercase()) {
            return Err(Error::new(
                ident.span(),
                "commands have lowercase names; callers may use any case",
            ));
        }
        let help = help::from_docs(&method.attrs);
        if help.summary.is_empty() {
            return Err(Error::new(
                ident.span(),
                "a command needs a doc comment: it is the command's help, its first paragraph \
                 the summary",
            ));
        }
        // A command may have as many parameters as it has arguments and flags.
        method.attrs.push(parse_quote!(#[allow(
            clippy::too_many_arguments,
            clippy::fn_params_excessive_bools,
            reason = "the parameters are the command's arguments"
        )]));
        let takes_context = takes_context(method, role)?;
        let mut parameters = parameters(method, usize::from(takes_context))?;
        if waits {
            let mut time =
                parse_quote!(#[keyword("WAIT")] duration: Option<::core::time::Duration>);
            parameters.push(Parameter::parse(parameters.len(), &mut time)?);
        }
        parameter::arrange(&mut parameters)?;
        let blocks = if waits { r#""blocks":{}"# } else { "" };
        let mut schema = schema.unwrap_or_else(|| blocks.to_owned());
        let redis = redis::info(&schema).map_err(|text| Error::new_spanned(attribute, text))?;
        rejects.extend(trigger.codes());
        let errors = trigger.errors();
        let trigger = trigger.member(role == Role::Write, &parameters)?;
        let secret = secret_reply.then_some(r#""secret_reply":true"#);
        for member in trigger.as_deref().into_iter().chain(secret) {
            schema.extend([if schema.is_empty() { "" } else { "," }, member]);
        }
        Ok(Self {
            method: ident,
            name,
            is_write: role == Role::Write,
            waits,
            has_trigger: trigger.is_some(),
            help,
            examples,
            rejects,
            errors,
            schema,
            redis,
            takes_context,
            parameters,
        })
    }
}

impl Handler {
    fn parse(method: &mut ImplItemFn) -> Result<Self> {
        if method.sig.inputs.len() > 2 || !takes_context(method, Role::Write)? {
            return Err(Error::new(
                method.sig.inputs.span(),
                "this method takes (ctx) or (ctx, id)",
            ));
        }
        let parameters = parameters(method, 1)?;
        if let Some(secret) = parameters.iter().find(|parameter| parameter.secret) {
            let message = "only an argument of a command can be secret; tools show keys and the ids of timers, so keep \
                           the secret in a #[secret] field of a record";
            return Err(Error::new(secret.span, message));
        }
        Ok(Self {
            method: method.sig.ident.clone(),
            parameters,
        })
    }
}

fn owner(block: &ItemImpl) -> Result<Ident> {
    if let Some((path, _)) = &block.trait_ {
        return Err(Error::new_spanned(
            path,
            "commands are methods of a type, not of a trait",
        ));
    }
    if !block.generics.params.is_empty() {
        return Err(Error::new_spanned(
            &block.generics,
            "the type of a plugin has no generic parameters",
        ));
    }
    match block.self_ty.as_ref() {
        Type::Path(TypePath { path, .. }) => path.get_ident().cloned(),
        _ => None,
    }
    .ok_or_else(|| Error::new_spanned(&block.self_ty, "expected a type of this module"))
}

/// Removes the attribute that gives a method its role, and returns it.
fn take_role(attributes: &mut Vec<Attribute>) -> Result<Option<(Role, Attribute)>> {
    let mut found = attributes.extract_if(.., |one| role(one.path()).is_some());
    let first = found.next().and_then(|one| Some((role(one.path())?, one)));
    match found.next() {
        Some(second) => Err(Error::new_spanned(
            second,
            "a method is one of write, read, wake, step, response, invariant, may_see and may_change",
        )),
        None => Ok(first),
    }
}

fn role(path: &Path) -> Option<Role> {
    let name = path.segments.last()?.ident.to_string();
    match name.as_str() {
        "write" => Some(Role::Write),
        "read" => Some(Role::Read),
        "wake" => Some(Role::Wake),
        "step" => Some(Role::Step),
        "response" => Some(Role::Response),
        "invariant" => Some(Role::Invariant),
        "may_see" => Some(Role::MaySee),
        "may_change" => Some(Role::MayChange),
        _ => None,
    }
}

fn check_signature(method: &ImplItemFn) -> Result<()> {
    let signature = &method.sig;
    if let Some(token) = &signature.asyncness {
        return Err(Error::new_spanned(
            token,
            "a command runs to its end at once; it cannot wait",
        ));
    }
    if !signature.generics.params.is_empty() {
        return Err(Error::new_spanned(
            &signature.generics,
            "a command has no generic parameters: its arguments have one type each",
        ));
    }
    Ok(())
}

/// Whether the first parameter is the context, of a type that suits the method's role.
fn takes_context(method: &ImplItemFn, role: Role) -> Result<bool> {
    let Some(FnArg::Typed(first)) = method.sig.inputs.first() else {
        return Ok(false);
    };
    let target = match first.ty.as_ref() {
        Type::Reference(reference) => reference.elem.as_ref(),
        ty => ty,
    };
    let is_context = match parameter::last_name(target).as_deref() {
        Some("Context") => true,
        Some("View") => false,
        _ => return Ok(false),
    };
    if !matches!(first.ty.as_ref(), Type::Reference(_)) {
        return Err(Error::new_spanned(
            &first.ty,
            "take it by reference: add `&`",
        ));
    }
    if role == Role::Read && is_context {
        return Err(Error::new_spanned(
            &first.ty,
            "a read command cannot write: it takes `&View`",
        ));
    }
    Ok(true)
}

fn parameters(method: &mut ImplItemFn, skip: usize) -> Result<Vec<Parameter>> {
    method
        .sig
        .inputs
        .iter_mut()
        .skip(skip)
        .enumerate()
        .map(|(index, argument)| Parameter::parse(index, argument))
        .collect()
}

/// The types of the parameters after the context, for a method that gets them from the state. A method without a context
/// has none.
pub(crate) fn parameters_after_context(method: &mut ImplItemFn) -> Result<Vec<Type>> {
    if !takes_context(method, Role::Write)? {
        return Ok(Vec::new());
    }
    method.attrs.push(parse_quote!(#[allow(
        clippy::needless_pass_by_value,
        reason = "the parameters are decoded for this call"
    )]));
    let stored = |argument: &FnArg| match argument {
        FnArg::Receiver(_) => Err(Error::new_spanned(argument, "this method has no `self`")),
        FnArg::Typed(typed) if matches!(*typed.ty, Type::Reference(_)) => Err(Error::new_spanned(
            &typed.ty,
            "take it by value, as the type that is stored: `String` for `&str`",
        )),
        FnArg::Typed(typed) => Ok(Type::clone(&typed.ty)),
    };
    method.sig.inputs.iter().skip(1).map(stored).collect()
}

/// The name by which the state refers to a method: its own, unless the attribute has `name = "…"`. `taken` are the other
/// methods of its kind, with their names.
pub(crate) fn stored_name<'a>(
    method: &ImplItemFn,
    attribute: &Attribute,
    mut taken: impl Iterator<Item = (&'a Ident, &'a str)>,
) -> Result<String> {
    let ident = &method.sig.ident;
    let mut name = ident.unraw().to_string();
    if !matches!(attribute.meta, syn::Meta::Path(_)) {
        attribute.parse_nested_meta(|meta| {
            if !meta.path.is_ident("name") {
                return Err(meta.error("expected `name = \"...\"`"));
            }
            name = meta.value()?.parse::<LitStr>()?.value();
            Ok(())
        })?;
    }
    if let Some((other, _)) = taken.find(|(_, other)| *other == name) {
        let message = format!("the method `{other}` has the name `{name}` already");
        return Err(Error::new(ident.span(), message));
    }
    Ok(name)
}

/// The constant by which commands refer to a method: `PURGE` for `purge`.
pub(crate) fn constant_name(method: &Ident) -> Ident {
    let name = method.unraw().to_string().to_uppercase();
    format_ident!("{name}", span = method.span())
}

/// The members of a JSON object. hostd checks them when it reads the schema.
fn members(literal: &LitStr) -> Result<String> {
    let object = literal.value();
    let members = object
        .trim()
        .strip_prefix('{')
        .and_then(|rest| rest.strip_suffix('}'));
    let members = members.ok_or_else(|| Error::new_spanned(literal, "expected a JSON object"))?;
    Ok(members.trim().to_owned())
}

fn command_name(literal: &LitStr) -> Result<String> {
    let name = literal.value();
    let fits = !name.is_empty()
        && name
            .bytes()
            .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'));
    if fits {
        Ok(name)
    } else {
        Err(Error::new_spanned(
            literal,
            "a command's name is made of lowercase letters, digits, dashes and underscores",
        ))
    }
}
