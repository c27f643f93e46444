//! Reads `#[references]` and `#[totals]` of a table.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::ext::IdentExt as _;
use syn::meta::ParseNestedMeta;
use syn::parse::{Parse, ParseStream, Parser as _};
use syn::spanned::Spanned as _;
use syn::{Attribute, Error, Ident, LitInt, Path, Result, Token};

use super::last_name;
use super::shape::{Field, field_list, find_fields, named};

/// Statements that declare them in `types`. Each of the `indexes` is a name and a number of fields.
pub(super) fn declare(
    attributes: &[Attribute],
    fields: &[Field],
    indexes: &[(&Ident, usize)],
) -> Result<TokenStream> {
    let mut statements = TokenStream::new();
    for field in fields {
        for attribute in &field.references {
            statements.extend(reference(attribute, vec![field], fields)?);
        }
    }
    for attribute in named(attributes, "references") {
        statements.extend(reference(attribute, Vec::new(), fields)?);
    }
    let mut counted = Vec::new();
    for attribute in named(attributes, "totals") {
        let expected = "expected the name of an index first: #[totals(by_customer, sums = total)]";
        let (index, options): (Ident, _) = split(attribute, expected)?;
        let Some((_, length)) = indexes.iter().find(|(name, _)| **name == index) else {
            let message = format!("this table has no index `{index}`");
            return Err(Error::new(index.span(), message));
        };
        if counted.contains(&index) {
            return Err(Error::new(index.span(), "this index has totals already"));
        }
        statements.extend(totals(&index, *length, options, fields)?);
        counted.push(index);
    }
    Ok(statements)
}

/// The first argument of an attribute, and the options after it.
fn split<T: Parse>(attribute: &Attribute, expected: &str) -> Result<(T, TokenStream)> {
    let parts = attribute.parse_args_with(|input: ParseStream<'_>| {
        let first = input.parse()?;
        if !input.is_empty() {
            input.parse::<Token![,]>()?;
        }
        Ok((first, input.parse()?))
    });
    parts.map_err(|_| Error::new_spanned(attribute, expected))
}

/// `fields` has the field on which the attribute stands, if any.
fn reference<'all>(
    attribute: &Attribute,
    mut fields: Vec<&'all Field>,
    all: &'all [Field],
) -> Result<TokenStream> {
    let expected = "expected the other table's struct first: #[references(Customer)]";
    let (target, options): (Path, _) = split(attribute, expected)?;
    let mut on_delete = "refuse";
    let parse = |meta: ParseNestedMeta| {
        if meta.path.is_ident("fields") && fields.is_empty() {
            fields = find_fields(all, &field_list(&meta)?)?;
        } else if meta.path.is_ident("on_delete") {
            let given: Option<Ident> = meta.value()?.parse()?;
            let mut known = ["refuse", "cascade", "absent"].into_iter();
            let found = given.and_then(|given| known.find(|one| given == one));
            on_delete =
                found.ok_or_else(|| meta.error("expected `refuse`, `cascade` or `absent`"))?;
        } else {
            return Err(meta.error("expected `on_delete = …`, or on the struct `fields = (a, b)`"));
        }
        Ok(())
    };
    syn::meta::parser(parse).parse2(options)?;
    if fields.is_empty() {
        let message = "add `fields = (a, b)`, or put the attribute on a field";
        return Err(Error::new_spanned(attribute, message));
    }
    let is_optional = |field: &&Field| last_name(&field.ty).is_none_or(|name| name == "Option");
    if on_delete == "absent" && !fields.iter().any(is_optional) {
        let message = "`on_delete = absent` needs a field that is an `Option`";
        return Err(Error::new_spanned(attribute, message));
    }
    let names = fields.iter().map(|field| field.name());
    let nest = |rest, Field { ty, .. }: &Field| quote_spanned!(target.span() => (#ty, #rest));
    let key = fields.iter().copied().rfold(quote!(()), nest);
    Ok(
        quote!(::hostd_sdk::schema::relations::reference::<#target, #key>(types, &[#(#names),*], #on_delete);),
    )
}

fn totals(
    index: &Ident,
    length: usize,
    options: TokenStream,
    all: &[Field],
) -> Result<TokenStream> {
    let (mut depth, mut sums) = (quote!(None), Vec::new());
    let parse = |meta: ParseNestedMeta| {
        if meta.path.is_ident("sums") {
            sums.extend(field_list(&meta)?);
        } else if meta.path.is_ident("depth") {
            let given: u8 = meta.value()?.parse::<LitInt>()?.base10_parse()?;
            if usize::from(given) > length {
                return Err(meta.error(format!(
                    "the depth is at most {length}, the number of the index's fields"
                )));
            }
            depth = quote!(Some(#given));
        } else {
            return Err(meta.error("expected `sums = (field, …)` or `depth = number`"));
        }
        Ok(())
    };
    syn::meta::parser(parse).parse2(options)?;
    let sums = find_fields(all, &sums)?.into_iter().map(|field| {
        let (ty, name) = (&field.ty, field.name());
        quote!(::hostd_sdk::schema::relations::summed::<#ty>(#name))
    });
    let index = index.unraw().to_string();
    Ok(
        quote!(::hostd_sdk::schema::relations::totals(types, #index, ::core::option::Option::#depth, &[#(#sums),*]);),
    )
}
