//! Reads a method's parameter as an argument of its command.

use std::collections::BTreeSet;

use proc_macro2::{Span, TokenStream, TokenTree};
use quote::{ToTokens as _, format_ident, quote, quote_spanned};
use syn::punctuated::Punctuated;
use syn::spanned::Spanned as _;
use syn::{
    Attribute, Error, FnArg, GenericArgument, Ident, LitStr, Pat, PatType, PathArguments, Result,
    Token, Type,
};

/// One argument of a command.
pub(crate) struct Parameter {
    /// The variable with its value before the call. It does not have the parameter's name, because
    /// the expansion may have a variable of that name.
    pub(crate) variable: Ident,
    /// The name that callers see.
    pub(crate) name: String,
    pub(crate) shape: Shape,
    /// The type of one argument; that of `#[flag]` is `bool`.
    pub(crate) element: Type,
    /// Whether the method takes it by reference.
    by_reference: ByReference,
    /// `#[key]`.
    pub(crate) is_key: bool,
    /// `#[optional]`: a repeated argument may have no values.
    pub(crate) is_optional: bool,
    /// `#[secret]`.
    pub(crate) secret: bool,
    pub(crate) span: Span,
}

/// How often and where an argument may stand.
#[derive(Clone)]
pub(crate) enum Shape {
    Required,
    Optional,
    Repeated,
    /// Arguments that alternate: the parts of a `Vec` of tuples.
    Groups(Vec<Part>),
    Keyword(String),
    Flag(String),
}

/// One of the arguments that alternate.
#[derive(Clone)]
pub(crate) struct Part {
    pub(crate) name: String,
    pub(crate) element: Type,
}

/// Which part of a parameter's type is a reference.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ByReference {
    No,
    /// `&str`, `&[Key]`.
    Whole,
    /// `Option<&str>`.
    Inside,
}

/// `#[key]`, `#[secret]`, `#[list]`, `#[optional]`, `#[keyword("EX")]`, `#[flag("NX")]`, `#[names("key", "value")]`.
#[derive(Default)]
struct Marks {
    key: Option<Span>,
    secret: Option<Span>,
    list: Option<Span>,
    optional: Option<Span>,
    keyword: Option<LitStr>,
    flag: Option<LitStr>,
    names: Option<(Span, Vec<LitStr>)>,
}

impl Parameter {
    /// Reads the parameter at `index` and removes its attributes.
    pub(crate) fn parse(index: usize, argument: &mut FnArg) -> Result<Self> {
        let FnArg::Typed(PatType { attrs, pat, ty, .. }) = argument else {
            return Err(Error::new_spanned(
                argument,
                "commands have no `self`: nothing in memory lasts from one command to the next; \
                 keep state through `ctx`",
            ));
        };
        let Pat::Ident(pattern) = pat.as_ref() else {
            return Err(Error::new_spanned(
                pat,
                "an argument needs a plain name, which callers see",
            ));
        };
        let marks = Marks::take(attrs)?;
        let name = display_name(&pattern.ident);
        let mut parameter = Self {
            variable: format_ident!("argument_{index}"),
            name,
            shape: Shape::Required,
            element: ty.as_ref().clone(),
            by_reference: ByReference::No,
            is_key: marks.key.is_some(),
            is_optional: marks.optional.is_some(),
            secret: marks.secret.is_some(),
            span: ty.span(),
        };
        parameter.read_type(ty)?;
        parameter.read_marks(marks)?;
        Ok(parameter)
    }

    /// Finds the shape in the type: `Option`, `Vec`, a slice, a reference.
    fn read_type(&mut self, ty: &Type) -> Result<()> {
        if let Type::Reference(reference) = ty {
            if reference.mutability.is_some() {
                return Err(Error::new_spanned(ty, "an argument cannot be `&mut`"));
            }
            self.by_reference = ByReference::Whole;
            match reference.elem.as_ref() {
                Type::Slice(slice) if !is_named(&slice.elem, "u8") => {
                    self.read_items(&slice.elem);
                }
                target => match items(target) {
                    Some(item) => self.read_items(item),
                    None => self.element = owned(target),
                },
            }
        } else if let Some(inner) = generic_argument(ty, "Option") {
            self.shape = Shape::Optional;
            match inner {
                Type::Reference(reference) => {
                    self.by_reference = ByReference::Inside;
                    self.element = owned(&reference.elem);
                }
                inner => self.element = inner.clone(),
            }
            if generic_argument(&self.element, "Option").is_some() {
                return Err(Error::new_spanned(ty, "one `Option` is enough"));
            }
        } else if let Some(inner) = items(ty) {
            self.read_items(inner);
        }
        Ok(())
    }

    fn read_items(&mut self, item: &Type) {
        self.element = item.clone();
        self.shape = Shape::Repeated;
    }

    /// Makes one argument of a repeated one: a list of its items.
    fn make_list(&mut self) {
        let item = &self.element;
        self.element = syn::parse_quote!(::std::vec::Vec<#item>);
        self.shape = Shape::Required;
    }

    /// Whether the macro has to ask for the compound form. A record says so itself.
    fn is_compound(&self) -> bool {
        let element = &self.element;
        let is_map = last_name(element).is_some_and(|name| name == "BTreeMap");
        !matches!(self.shape, Shape::Groups(_))
            && (items(element).is_some() || is_map || matches!(element, Type::Tuple(_)))
    }

    /// The type that implements `Argument` for it.
    pub(crate) fn parsed_as(&self) -> TokenStream {
        let element = &self.element;
        if self.is_compound() {
            quote_spanned!(self.span => ::hostd_sdk::__private::__sdk::Compound<#element>)
        } else {
            quote!(#element)
        }
    }

    fn read_marks(&mut self, marks: Marks) -> Result<()> {
        match (marks.list, &self.shape, &self.element) {
            (Some(_), Shape::Repeated, _) => self.make_list(),
            (Some(span), _, element) if items(element).is_none() => {
                return Err(Error::new(
                    span,
                    "#[list] is for a `Vec` of something other than bytes",
                ));
            }
            (None, Shape::Repeated, Type::Tuple(tuple)) if marks.names.is_some() => {
                if !(2..=3).contains(&tuple.elems.len()) {
                    return Err(Error::new_spanned(
                        tuple,
                        "groups have two or three arguments",
                    ));
                }
                let part = |element: &Type| Part {
                    name: String::new(),
                    element: element.clone(),
                };
                self.shape = Shape::Groups(tuple.elems.iter().map(part).collect());
            }
            _ => {}
        }
        if let (Some(_), Some(flag)) = (&marks.keyword, &marks.flag) {
            return Err(Error::new_spanned(flag, "either a keyword or a flag"));
        }
        if let Some(keyword) = &marks.keyword {
            if !matches!(self.shape, Shape::Optional) {
                return Err(Error::new(
                    self.span,
                    "a keyword argument can be left out: its type is `Option<T>`",
                ));
            }
            self.shape = Shape::Keyword(keyword_text(keyword)?);
        }
        if let Some(keyword) = &marks.flag {
            if !matches!(self.shape, Shape::Required) || !is_named(&self.element, "bool") {
                return Err(Error::new(
                    self.span,
                    "a flag is there or not: its type is `bool`",
                ));
            }
            self.shape = Shape::Flag(keyword_text(keyword)?);
        }
        if let (Shape::Flag(_), Some(span)) = (&self.shape, marks.secret) {
            return Err(Error::new(span, "a flag has no value that could be secret"));
        }
        match (&mut self.shape, marks.names) {
            (Shape::Groups(parts), Some((_, names))) if parts.len() == names.len() => {
                for (part, name) in parts.iter_mut().zip(names) {
                    part.name = name.value();
                }
            }
            (Shape::Groups(parts), names) => {
                return Err(Error::new(
                    names.map_or(self.span, |(span, _)| span),
                    format!(
                        "callers see a name for each of the {} arguments: \
                         #[names(\"key\", \"value\")]",
                        parts.len()
                    ),
                ));
            }
            (_, Some((span, _))) => {
                return Err(Error::new(
                    span,
                    "#[names] is for a `Vec` of tuples; an argument is named as the parameter is",
                ));
            }
            (_, None) => {}
        }
        match (&self.shape, marks.key) {
            (Shape::Groups(_), Some(span)) => Err(Error::new(
                span,
                "say which of them is a key by its type: `Vec<(Key, ...)>`",
            )),
            (Shape::Flag(_), Some(span)) => Err(Error::new(span, "a flag is no key")),
            _ => Ok(()),
        }
    }

    /// The keyword before its value.
    pub(crate) fn keyword(&self) -> Option<&str> {
        match &self.shape {
            Shape::Keyword(keyword) | Shape::Flag(keyword) => Some(keyword),
            _ => None,
        }
    }

    /// Its entries in the command's table.
    pub(crate) fn describe(&self) -> Vec<TokenStream> {
        let Self {
            name,
            is_key,
            secret,
            ..
        } = self;
        let kind = match &self.shape {
            Shape::Required => quote!(Required),
            Shape::Optional => quote!(Optional),
            Shape::Repeated if self.is_optional => quote!(OptionalRepeated),
            Shape::Repeated => quote!(Repeated),
            Shape::Keyword(keyword) => quote!(Keyword(#keyword)),
            Shape::Flag(keyword) => {
                return vec![quote! {
                    ArgumentInfo {
                        name: #name,
                        kind: __sdk::Kind::Flag(#keyword),
                        value: ArgumentType::Text,
                        is_key: false,
                        secret: false,
                        ty: <bool as ::hostd_sdk::Argument>::argument_type,
                        is_compound: false,
                    }
                }];
            }
            Shape::Groups(parts) => {
                return parts
                    .iter()
                    .map(|Part { name, element }| {
                        // In a group, keys are shown, because they say what the secrets belong to.
                        let secret = quote_spanned! { self.span =>
                            #secret && !<#element as ::hostd_sdk::Argument>::IS_KEY
                        };
                        let marks = (false, secret);
                        describe_one(name, &quote!(#element), marks, quote!(Repeated), self.span)
                    })
                    .collect();
            }
        };
        let marks = (*is_key, quote!(#secret));
        vec![describe_one(
            name,
            &self.parsed_as(),
            marks,
            kind,
            self.span,
        )]
    }

    /// The code that takes it from the front of `input`.
    pub(crate) fn take(&self, keywords: &[&str]) -> TokenStream {
        let Self { variable, name, .. } = self;
        let element = self.parsed_as();
        match &self.shape {
            Shape::Required => quote_spanned! { self.span =>
                let #variable = input.required::<#element>(#name)?;
            },
            Shape::Optional => quote_spanned! { self.span =>
                let #variable = input.optional::<#element>(#name, &[#(#keywords),*])?;
            },
            Shape::Repeated if self.is_optional => quote_spanned! { self.span =>
                let #variable = input.rest::<#element>(#name)?;
            },
            Shape::Repeated => quote_spanned! { self.span =>
                let #variable = input.repeated::<#element>(#name)?;
            },
            Shape::Groups(parts) => {
                let names = parts.iter().map(|part| &part.name);
                quote_spanned! { self.span =>
                    let #variable = input.groups::<#element>([#(#names),*])?;
                }
            }
            Shape::Keyword(_) => quote_spanned! { self.span =>
                let mut #variable: ::core::option::Option<#element> = ::core::option::Option::None;
            },
            Shape::Flag(_) => quote_spanned! { self.span => let mut #variable: bool = false; },
        }
    }

    /// The code that runs when its keyword was read.
    pub(crate) fn take_keyword(&self) -> TokenStream {
        let Self { variable, name, .. } = self;
        if matches!(self.shape, Shape::Flag(_)) {
            quote!(input.flag(&mut #variable)?;)
        } else {
            quote!(input.keyword(&mut #variable, #name)?;)
        }
    }

    /// The expression with which it is passed to the method.
    pub(crate) fn pass(&self) -> TokenStream {
        let variable = &self.variable;
        let variable = match self.shape {
            _ if !self.is_compound() => quote!(#variable),
            Shape::Optional | Shape::Keyword(_) => quote!(__sdk::Compound::optional(#variable)),
            Shape::Repeated => quote!(__sdk::Compound::repeated(#variable)),
            _ => quote!(#variable.0),
        };
        let element = &self.element;
        match self.by_reference {
            ByReference::No => quote!(#variable),
            ByReference::Whole => quote!(&#variable),
            ByReference::Inside
                if is_named(element, "String") || generic_argument(element, "Vec").is_some() =>
            {
                quote!(#variable.as_deref())
            }
            ByReference::Inside => quote!(#variable.as_ref()),
        }
    }
}

/// Makes a list of each `Vec` that cannot be repeated because something follows it, and checks the result.
pub(crate) fn arrange(parameters: &mut [Parameter]) -> Result<()> {
    let count = parameters.len();
    for (index, parameter) in parameters.iter_mut().enumerate() {
        match (&parameter.shape, &parameter.element) {
            (Shape::Repeated, _) if index + 1 < count => parameter.make_list(),
            (Shape::Repeated, Type::Tuple(_)) => {
                return Err(Error::new(
                    parameter.span,
                    "name the arguments that alternate, as in #[names(\"key\", \"value\")], or take \
                     one JSON array with #[list]",
                ));
            }
            _ => {}
        }
        if parameter.is_optional && !matches!(parameter.shape, Shape::Repeated) {
            return Err(Error::new(
                parameter.span,
                "#[optional] is for a `Vec` that is the last parameter; make others an `Option`",
            ));
        }
        if parameter.is_compound()
            && (parameter.is_key || mentions_key(parameter.element.to_token_stream()))
        {
            return Err(Error::new(
                parameter.span,
                "access rules do not see keys inside a JSON argument: take keys one by one, or as \
                 a `Vec` that is the last parameter",
            ));
        }
    }
    check_order(parameters)
}

/// Checks that a call with arguments in this order is unambiguous.
fn check_order(parameters: &[Parameter]) -> Result<()> {
    let has_keywords = parameters.iter().any(|one| one.keyword().is_some());
    let mut optional = false;
    let mut repeated = false;
    let mut keyword = false;
    for parameter in parameters {
        let complain = |message: &str| Err(Error::new(parameter.span, message));
        match &parameter.shape {
            Shape::Keyword(_) | Shape::Flag(_) => keyword = true,
            _ if keyword => return complain("keywords and flags come after all other arguments"),
            _ if repeated => return complain("nothing can follow a repeated argument"),
            Shape::Required if optional => {
                return complain("an argument that must be there cannot follow one that may not");
            }
            Shape::Required => {}
            Shape::Optional => optional = true,
            Shape::Repeated | Shape::Groups(_) if optional => {
                return complain("a repeated argument cannot follow one that may be left out");
            }
            Shape::Repeated | Shape::Groups(_) if has_keywords => {
                return complain(
                    "a command with a repeated argument has no keywords: nobody could tell an \
                     item from a keyword",
                );
            }
            Shape::Repeated | Shape::Groups(_) => repeated = true,
        }
    }
    let mut seen = BTreeSet::new();
    for parameter in parameters {
        if let Some(keyword) = parameter.keyword().filter(|it| !seen.insert(*it)) {
            let message = format!("another argument has the keyword {keyword}");
            return Err(Error::new(parameter.span, message));
        }
    }
    Ok(())
}

impl Marks {
    fn take(attributes: &mut Vec<Attribute>) -> Result<Self> {
        let mut marks = Self::default();
        let mut kept = Vec::new();
        for attribute in attributes.drain(..) {
            let path = attribute.path();
            let bare = || attribute.meta.require_path_only().map(|_| attribute.span());
            if path.is_ident("key") {
                marks.key = Some(bare()?);
            } else if path.is_ident("secret") {
                marks.secret = Some(bare()?);
            } else if path.is_ident("list") {
                marks.list = Some(bare()?);
            } else if path.is_ident("optional") {
                marks.optional = Some(bare()?);
            } else if path.is_ident("keyword") {
                marks.keyword = Some(attribute.parse_args()?);
            } else if path.is_ident("flag") {
                marks.flag = Some(attribute.parse_args()?);
            } else if path.is_ident("names") {
                let names =
                    attribute.parse_args_with(Punctuated::<LitStr, Token![,]>::parse_terminated)?;
                marks.names = Some((attribute.span(), names.into_iter().collect()));
            } else {
                kept.push(attribute);
            }
        }
        *attributes = kept;
        Ok(marks)
    }
}

fn describe_one(
    name: &str,
    element: &TokenStream,
    (is_key, secret): (bool, TokenStream),
    kind: TokenStream,
    span: Span,
) -> TokenStream {
    let element = quote_spanned!(span=> <#element as ::hostd_sdk::Argument>);
    quote! {
        ArgumentInfo {
            name: #name,
            kind: __sdk::Kind::#kind,
            value: #element::TYPE,
            is_key: #is_key || #element::IS_KEY,
            secret: #secret,
            ty: #element::argument_type,
            is_compound: #element::IS_COMPOUND,
        }
    }
}

/// The name that callers see: `unix-time` for `unix_time`.
pub(crate) fn display_name(ident: &Ident) -> String {
    let name = ident.to_string();
    let name = name.trim_start_matches("r#").trim_matches('_');
    name.replace('_', "-")
}

fn keyword_text(keyword: &LitStr) -> Result<String> {
    let text = keyword.value();
    if text.is_empty() || text.chars().any(char::is_whitespace) {
        return Err(Error::new_spanned(keyword, "a keyword is one word"));
    }
    Ok(text)
}

/// The owned type for a referenced one, such as `String` for `str`.
fn owned(target: &Type) -> Type {
    match target {
        Type::Slice(slice) => {
            let item = &slice.elem;
            syn::parse_quote!(::std::vec::Vec<#item>)
        }
        target if is_named(target, "str") => syn::parse_quote!(::std::string::String),
        target => target.clone(),
    }
}

/// `Vec` for `std::vec::Vec<u8>`.
pub(crate) fn last_name(ty: &Type) -> Option<String> {
    let Type::Path(path) = ty else {
        return None;
    };
    Some(path.path.segments.last()?.ident.to_string())
}

/// Whether a type is `name`, with any path before it.
fn is_named(ty: &Type, name: &str) -> bool {
    matches!(ty, Type::Path(path) if path.path.segments.last()
        .is_some_and(|last| last.ident == name && last.arguments.is_empty()))
}

/// `T` of a `Vec<T>` that is not bytes.
fn items(ty: &Type) -> Option<&Type> {
    generic_argument(ty, "Vec").filter(|item| !is_named(item, "u8"))
}

fn mentions_key(tokens: TokenStream) -> bool {
    tokens.into_iter().any(|token| match token {
        TokenTree::Ident(ident) => ident == "Key",
        TokenTree::Group(group) => mentions_key(group.stream()),
        _ => false,
    })
}

/// `T` of a `wrapper<T>`.
fn generic_argument<'ty>(ty: &'ty Type, wrapper: &str) -> Option<&'ty Type> {
    let Type::Path(path) = ty else { return None };
    let last = path.path.segments.last()?;
    let PathArguments::AngleBracketed(arguments) = &last.arguments else {
        return None;
    };
    if last.ident != wrapper || arguments.args.len() != 1 {
        return None;
    }
    match arguments.args.first()? {
        GenericArgument::Type(ty) => Some(ty),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
