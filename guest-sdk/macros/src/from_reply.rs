//! Implements `#[derive(FromReply)]`, which reads what `#[derive(IntoReply)]` writes.

use proc_macro2::TokenStream;
use quote::quote;
use syn::ext::IdentExt as _;
use syn::{
    Data, DataEnum, DataStruct, DeriveInput, Error, Fields, FieldsNamed, Ident, Result, parse_quote,
};

use crate::schema::snake_case;

pub(crate) fn derive(item: TokenStream) -> Result<TokenStream> {
    let mut input: DeriveInput = syn::parse2(item)?;
    for parameter in input.generics.type_params_mut() {
        parameter.bounds.push(parse_quote!(::hostd_sdk::FromReply));
    }
    let ident = &input.ident;
    let body = match &input.data {
        Data::Struct(DataStruct {
            fields: Fields::Named(fields),
            ..
        }) => by_name(fields),
        Data::Enum(data) => first_that_fits(ident, data)?,
        _ => {
            let message = "a reply is a struct that names its fields, or an enum";
            return Err(Error::new_spanned(ident, message));
        }
    };
    let (generics, arguments, bounds) = input.generics.split_for_impl();
    Ok(quote! {
        #[automatically_derived]
        impl #generics ::hostd_sdk::FromReply for #ident #arguments #bounds {
            fn from_reply(reply: ::hostd_sdk::Reply) -> ::hostd_sdk::Result<Self> {
                #body
            }
        }
    })
}

fn by_name(fields: &FieldsNamed) -> TokenStream {
    let fields = fields.named.iter().filter_map(|field| field.ident.as_ref());
    let names = fields.clone().map(|field| field.unraw().to_string());
    quote! {
        #[allow(unused_mut, unused_variables, reason = "it may have no fields")]
        let mut fields = ::hostd_sdk::__private::__sdk::Fields::of(reply)?;
        ::core::result::Result::Ok(Self { #(#fields: fields.take(#names)?),* })
    }
}

/// The reply does not name a variant that has a value. Those without come first, because a name is also text.
fn first_that_fits(ident: &Ident, data: &DataEnum) -> Result<TokenStream> {
    let (plain, with_value): (Vec<_>, Vec<_>) = data
        .variants
        .iter()
        .partition(|variant| matches!(variant.fields, Fields::Unit));
    let is_one_value = |fields: &Fields| matches!(fields, Fields::Unnamed(_)) && fields.len() == 1;
    if let Some(variant) = with_value.iter().find(|one| !is_one_value(&one.fields)) {
        let message = "a variant is read from the one value that it holds, or holds nothing";
        return Err(Error::new_spanned(variant, message));
    }
    let tests = plain.iter().map(|variant| {
        let name = snake_case(&variant.ident);
        if plain.len() == 1 {
            quote!(::core::matches!(reply, ::hostd_sdk::Reply::Ok))
        } else {
            quote!(reply.as_text() == ::core::option::Option::Some(#name))
        }
    });
    let plain = plain.iter().map(|variant| &variant.ident);
    let with_value = with_value.iter().map(|variant| &variant.ident);
    let expected = format!("a variant of {}", ident.unraw());
    Ok(quote! {
        #(if #tests {
            return ::core::result::Result::Ok(Self::#plain);
        })*
        #(if let ::core::result::Result::Ok(value) = ::hostd_sdk::FromReply::from_reply(reply.clone()) {
            return ::core::result::Result::Ok(Self::#with_value(value));
        })*
        ::core::result::Result::Err(reply.mismatch(#expected))
    })
}
