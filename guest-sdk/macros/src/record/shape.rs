//! Reads the fields of a struct or a variant, and writes the code that describes, encodes and decodes them.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt as _;
use syn::meta::ParseNestedMeta;
use syn::punctuated::Punctuated;
use syn::spanned::Spanned as _;
use syn::{
    Attribute, Error, Expr, Fields, Ident, LitStr, Member, Result, Token, Type, parenthesized,
    token,
};

use super::{fnv, last_name, refuse_others};
use crate::help;
use crate::schema::default_value;

/// The name under which a field or a variant is stored.
pub(super) struct Name {
    pub(super) text: String,
    pub(super) tag: u32,
    ident: Ident,
}

impl Name {
    /// `usual`, unless there is a `#[rename]`.
    pub(super) fn new(ident: &Ident, usual: String, attributes: &[Attribute]) -> Result<Self> {
        let mut renames = named(attributes, "rename");
        let text = renames.next().map_or(Ok(usual), renamed)?;
        if let Some(second) = renames.next() {
            return Err(Error::new_spanned(second, "#[rename] is given twice"));
        }
        Ok(Self {
            tag: fnv(&text) & 0x00ff_ffff,
            text,
            ident: ident.clone(),
        })
    }

    /// Refuses names that the encoding cannot tell apart.
    pub(super) fn check_distinct(names: &[&Self]) -> Result<()> {
        for (place, name) in names.iter().enumerate() {
            if let Some(other) = names[..place].iter().find(|other| other.tag == name.tag) {
                let message = format!(
                    "the names `{}` and `{}` are stored as the same tag; give the newer one another name",
                    other.text, name.text
                );
                return Err(Error::new(name.ident.span(), message));
            }
        }
        Ok(())
    }
}

fn renamed(attribute: &Attribute) -> Result<String> {
    let name = attribute.parse_args::<LitStr>().map(|name| name.value());
    let name = name.ok().filter(|name| !name.is_empty());
    name.ok_or_else(|| {
        Error::new_spanned(attribute, "expected the stored name: #[rename(\"name\")]")
    })
}

pub(super) struct Field {
    pub(super) member: Member,
    pub(super) visibility: syn::Visibility,
    pub(super) ty: Type,
    /// `None` in a tuple.
    name: Option<Name>,
    /// The variable that holds it in the generated code.
    binding: Ident,
    summary: String,
    pub(super) is_key: bool,
    pub(super) is_secret: bool,
    /// An expression of its type.
    pub(super) default: Option<TokenStream>,
    pub(super) references: Vec<Attribute>,
}

impl Field {
    fn parse(place: usize, field: &syn::Field, allowed: &[&str]) -> Result<Self> {
        let attributes = &field.attrs;
        let (member, name) = if let Some(ident) = &field.ident {
            refuse_others(attributes, allowed)?;
            let name = Name::new(ident, ident.unraw().to_string(), attributes)?;
            (Member::Named(ident.clone()), Some(name))
        } else {
            refuse_others(attributes, &[])?;
            (Member::from(place), None)
        };
        Ok(Self {
            member,
            visibility: field.vis.clone(),
            ty: field.ty.clone(),
            name,
            binding: format_ident!("field_{place}"),
            summary: help::from_docs(attributes).summary,
            is_key: has_marker(attributes, "key")?,
            is_secret: has_marker(attributes, "secret")?,
            default: parse_default(field)?,
            references: named(attributes, "references").cloned().collect(),
        })
    }

    pub(super) fn name(&self) -> &str {
        self.name.as_ref().map_or("", |name| &name.text)
    }

    pub(super) fn tag(&self) -> u32 {
        self.name.as_ref().map_or(0, |name| name.tag)
    }

    /// `<Type as Value>`, with the type's span, so that an error about the type points to it.
    fn as_value(&self) -> TokenStream {
        let ty = &self.ty;
        quote_spanned!(ty.span() => <#ty as ::hostd_sdk::Value>)
    }
}

/// Reads `= field` or `= (field, …)`.
pub(super) fn field_list(meta: &ParseNestedMeta) -> Result<Vec<Ident>> {
    let input = meta.value()?;
    if !input.peek(token::Paren) {
        return Ok(vec![input.parse()?]);
    }
    let content;
    parenthesized!(content in input);
    let idents = Punctuated::<Ident, Token![,]>::parse_terminated(&content)?;
    Ok(idents.into_iter().collect())
}

/// The fields that an attribute lists.
pub(super) fn find_fields<'all>(all: &'all [Field], idents: &[Ident]) -> Result<Vec<&'all Field>> {
    let mut fields = Vec::new();
    for (place, wanted) in idents.iter().enumerate() {
        let member = Member::Named(wanted.clone());
        let problem = match all.iter().find(|field| field.member == member) {
            None => format!("this struct has no field `{wanted}`"),
            Some(_) if idents[..place].contains(wanted) => {
                format!("the list has the field `{wanted}` already")
            }
            Some(field) => {
                fields.push(field);
                continue;
            }
        };
        return Err(Error::new(wanted.span(), problem));
    }
    Ok(fields)
}

/// The attributes with this name.
pub(super) fn named<'all>(
    all: &'all [Attribute],
    name: &str,
) -> impl Iterator<Item = &'all Attribute> {
    all.iter().filter(move |one| one.path().is_ident(name))
}

fn parse_default(field: &syn::Field) -> Result<Option<TokenStream>> {
    let mut attributes = named(&field.attrs, "default_value");
    let Some(attribute) = attributes.next() else {
        return Ok(None);
    };
    let problem = match (attribute.parse_args(), last_name(&field.ty).as_deref()) {
        _ if attributes.next().is_some() => "#[default_value] is given twice",
        (Err(_), _) => "expected a value of the field's type: #[default_value(5)]",
        (_, Some("Option")) => {
            "an optional field is `None` where it is missing; only a required one has a default"
        }
        (_, Some("Time")) => "a `Time` cannot have a default: use a `Timestamp` or an `Option`",
        (Ok(Expr::Lit(number)), Some("Decimal")) => {
            &format!("write `hostd_sdk::decimal!({})`", quote!(#number))
        }
        (Ok(value), _) => return Ok(Some(default_value(&value))),
    };
    Err(Error::new_spanned(attribute, problem))
}

pub(super) fn has_marker(attributes: &[Attribute], name: &str) -> Result<bool> {
    let Some(marker) = attributes.iter().find(|one| one.path().is_ident(name)) else {
        return Ok(false);
    };
    if !matches!(marker.meta, syn::Meta::Path(_)) {
        let message = format!("#[{name}] takes no arguments");
        return Err(Error::new_spanned(marker, message));
    }
    Ok(true)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Fields with names.
    Record,
    /// One field without a name, which stands for the whole.
    Transparent,
    Tuple,
}

pub(super) struct Shape {
    pub(super) kind: Kind,
    pub(super) fields: Vec<Field>,
}

impl Shape {
    /// `allowed` are the attributes that a named field may have.
    pub(super) fn parse(fields: &Fields, allowed: &[&str]) -> Result<Self> {
        let kind = match (fields, fields.len()) {
            (Fields::Unnamed(_), 1) => Kind::Transparent,
            (Fields::Unnamed(_), 2..) => Kind::Tuple,
            _ => Kind::Record,
        };
        let parse = |(place, field)| Field::parse(place, field, allowed);
        let fields = fields.iter().enumerate().map(parse);
        let fields: Vec<_> = fields.collect::<Result<_>>()?;
        let names: Vec<_> = fields.iter().filter_map(|one| one.name.as_ref()).collect();
        Name::check_distinct(&names)?;
        Ok(Self { kind, fields })
    }

    /// A pattern that binds the fields of the struct or the variant `path`.
    pub(super) fn pattern(&self, path: &TokenStream) -> TokenStream {
        let members = self.fields.iter().map(|field| &field.member);
        let bindings = self.fields.iter().map(|field| &field.binding);
        quote!(#path { #(#members: #bindings),* })
    }

    fn each(&self, code: impl Fn(&Field, TokenStream, &Ident) -> TokenStream) -> Vec<TokenStream> {
        let one = |field: &Field| code(field, field.as_value(), &field.binding);
        self.fields.iter().map(one).collect()
    }

    /// An expression for the `Type`, given `types`.
    pub(super) fn describe(&self) -> TokenStream {
        let types = self.each(|Field { ty, default, .. }, value, _| {
            if default.is_some() {
                quote!(::hostd_sdk::schema::relations::with_default::<#ty>(types, &{ #default }))
            } else {
                quote!(#value::value_type(types))
            }
        });
        match self.kind {
            Kind::Transparent => quote!(#(#types)*),
            Kind::Tuple => quote!(::hostd_sdk::schema::Type::Tuple(::std::vec![#(#types),*])),
            Kind::Record => {
                let names = self.fields.iter().map(Field::name);
                let secrets = self.fields.iter().map(|field| field.is_secret);
                let summaries = self.fields.iter().map(|field| &field.summary);
                quote!(::hostd_sdk::schema::Type::Record(::std::vec![#(
                    ::hostd_sdk::schema::Field {
                        name: #names,
                        ty: #types,
                        secret: #secrets,
                        summary: #summaries,
                    }
                ),*]))
            }
        }
    }

    /// Statements that append the bound fields to `out`.
    pub(super) fn encode(&self) -> TokenStream {
        let statements = self.each(|field, value, binding| {
            let tag = field.tag();
            match self.kind {
                Kind::Record => quote!(#value::encode_field(#binding, #tag, out);),
                Kind::Transparent => quote!(#value::encode(#binding, out);),
                Kind::Tuple => quote!(::hostd_sdk::__private::write_child(#binding, out);),
            }
        });
        quote!(#(#statements)*)
    }

    /// Statements that count the bound fields in `tally`.
    pub(super) fn tally(&self) -> TokenStream {
        let own = (self.kind != Kind::Transparent).then(|| quote!(tally.item(0);));
        let fields = self.each(|_, value, binding| quote!(#value::__tally(#binding, tally);));
        quote!(#own #(#fields)*)
    }

    /// An expression that reads an `Option<Self>` from `bytes`.
    pub(super) fn decode(&self, path: &TokenStream) -> TokenStream {
        let members = self.fields.iter().map(|field| &field.member);
        let values = self.each(|Field { default, .. }, value, binding| match self.kind {
            Kind::Record if default.is_some() => {
                quote!(if #binding.is_some() { #value::decode_field(#binding)? } else { #default })
            }
            Kind::Record => quote!(#value::decode_field(#binding)?),
            Kind::Transparent => quote!(#value::decode(bytes)?),
            Kind::Tuple => quote!(::hostd_sdk::__private::read_child(&mut bytes)?),
        });
        let value = quote!(#path { #(#members: #values),* });
        match self.kind {
            Kind::Transparent => quote!(::core::option::Option::Some(#value)),
            Kind::Tuple => quote!({
                let mut bytes = bytes;
                let value = #value;
                bytes.is_empty().then_some(value)
            }),
            Kind::Record => {
                let tags: Vec<_> = self.fields.iter().map(Field::tag).collect();
                let bindings = self.fields.iter().map(|field| &field.binding);
                quote!({
                    let rest = &mut &*bytes;
                    let found = [#(::hostd_sdk::__private::__sdk::take_field(rest, #tags)),*];
                    let [#(#bindings),*] =
                        ::hostd_sdk::__private::__sdk::other_fields(*rest, &[#(#tags),*], found)?;
                    ::core::option::Option::Some(#value)
                })
            }
        }
    }

    /// An expression that reads a `Result<Self>` from `reply`.
    pub(super) fn read_reply(&self, path: &TokenStream) -> TokenStream {
        let members = self.fields.iter().map(|field| &field.member);
        let bindings = self.fields.iter().map(|field| &field.binding);
        let split = match self.kind {
            Kind::Record if self.fields.is_empty() => {
                quote!(::hostd_sdk::__private::__sdk::Fields::of(reply)?;)
            }
            Kind::Record => {
                quote!(let mut fields = ::hostd_sdk::__private::__sdk::Fields::of(reply)?;)
            }
            Kind::Transparent => quote!(let #(#bindings)* = reply;),
            Kind::Tuple => {
                quote!(let [#(#bindings),*] = ::hostd_sdk::__private::__sdk::items(reply)?;)
            }
        };
        let values = self.each(|field, _, binding| {
            let (name, default) = (field.name(), &field.default);
            match self.kind {
                Kind::Record if default.is_some() => quote!(fields.take_or(#name, || #default)?),
                Kind::Record => quote!(fields.take(#name)?),
                Kind::Transparent | Kind::Tuple => {
                    quote!(::hostd_sdk::FromReply::from_reply(#binding)?)
                }
            }
        });
        quote!({
            #split
            ::core::result::Result::Ok(#path { #(#members: #values),* })
        })
    }

    /// Statements that append the bound fields to the reply `out`.
    pub(super) fn reply(&self) -> TokenStream {
        let count = self.fields.len();
        let head = match self.kind {
            Kind::Record => {
                let left_out =
                    self.each(|_, value, binding| quote!(#value::is_left_out(&#binding)));
                quote!(out.push_map(#count #(- <usize as ::core::convert::From<bool>>::from(#left_out))*);)
            }
            Kind::Transparent => quote!(),
            Kind::Tuple => quote!(out.push_array(#count);),
        };
        let statements = self.each(|field, value, binding| {
            let name = field.name.iter().map(|name| &name.text);
            let statements = quote! {
                #(::hostd_sdk::IntoReply::into_reply(#name, out)?;)*
                #value::reply(#binding, out)?;
            };
            match self.kind {
                Kind::Record => quote!(if !#value::is_left_out(&#binding) { #statements }),
                Kind::Transparent | Kind::Tuple => statements,
            }
        });
        quote!(#head #(#statements)*)
    }
}
