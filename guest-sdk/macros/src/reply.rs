//! Implements `#[derive(IntoReply)]`.

use proc_macro2::{TokenStream, TokenTree};
use quote::quote;
use syn::ext::IdentExt as _;
use syn::{Data, DataEnum, DataStruct, DeriveInput, Error, Fields, FieldsNamed, Result, Type};

use crate::record::fnv;
use crate::schema;

pub(crate) fn derive(item: TokenStream) -> Result<TokenStream> {
    let input: DeriveInput = syn::parse2(item)?;
    let ident = &input.ident;
    let name = ident.unraw().to_string();
    let (body, described) = match &input.data {
        Data::Struct(DataStruct {
            fields: all @ Fields::Named(fields),
            ..
        }) => {
            let described = schema::fields(all, reply_type);
            let record = quote!(::hostd_sdk::schema::Type::Record(#described));
            (
                map_of(fields),
                quote!(types.named::<Self>(#name, |types| #record)),
            )
        }
        Data::Enum(data) => (one_of(data)?, enum_type(&name, data)),
        _ => {
            return Err(Error::new_spanned(
                ident,
                "a reply is a struct that names its fields, or an enum",
            ));
        }
    };
    let encoded = encoded(&input.data).filter(|_| !is_packed(&input));
    let (generics, arguments, bounds) = input.generics.split_for_impl();
    Ok(quote! {
        const _: () = {
            use ::hostd_sdk::__private::{IntoReply, ReplyBuffer};

            impl #generics IntoReply for #ident #arguments #bounds {
                fn into_reply(self, out: &mut ReplyBuffer) -> ::hostd_sdk::Result<()> {
                    #body
                }

                #[allow(unused_variables, reason = "it may have no fields")]
                fn reply_type(types: &mut ::hostd_sdk::schema::Types) -> ::hostd_sdk::schema::Type {
                    #described
                }

                #encoded
            }
        };
    })
}

/// A map from the fields' names to their values.
fn map_of(fields: &FieldsNamed) -> TokenStream {
    let length = fields.named.len();
    let fields = fields.named.iter().filter_map(|field| field.ident.as_ref());
    let fields: Vec<_> = fields.collect();
    let names = fields.iter().map(|field| field.unraw().to_string());
    quote! {
        out.push_map(#length);
        #(
            IntoReply::into_reply(#names, out)?;
            IntoReply::into_reply(self.#fields, out)?;
        )*
        ::core::result::Result::Ok(())
    }
}

/// The methods that encode a record, or an enum of names. Other enums reply with tokens.
fn encoded(data: &Data) -> Option<TokenStream> {
    let tag = |name: &str| fnv(name) & 0x00ff_ffff;
    let (tally, encode) = match data {
        Data::Struct(data) => {
            let fields: Vec<_> = data.fields.iter().flat_map(|field| &field.ident).collect();
            let tags = fields.iter().map(|field| tag(&field.unraw().to_string()));
            (
                quote!(#(IntoReply::__tally_reply(&self.#fields, tally);)*),
                quote!(#(IntoReply::__encode_reply(&self.#fields, ::core::option::Option::Some(#tags), out);)*),
            )
        }
        Data::Enum(DataEnum { variants, .. })
            if variants.len() > 1 && variants.iter().all(|one| one.fields.is_empty()) =>
        {
            let names = variants.iter().map(|one| &one.ident);
            let tags = names.clone().map(|name| tag(&schema::snake_case(name)));
            let tag = quote!(match self { #(Self::#names => #tags),* });
            (
                quote!(),
                quote!(::hostd_sdk::__private::write_tag(#tag, out);),
            )
        }
        _ => return None,
    };
    Some(quote! {
        fn __tally_reply(&self, tally: &mut ::hostd_sdk::__private::__sdk::Tally) {
            tally.item(0);
            #tally
        }

        #[allow(unused_variables, reason = "it may have no fields")]
        fn __encode_reply(&self, tag: ::core::option::Option<u32>, out: &mut ::std::vec::Vec<u8>) {
            ::hostd_sdk::__private::__sdk::write_compound(tag, out, |out| { #encode });
        }
    })
}

/// Whether it has `#[repr(packed)]`. The encoding borrows the fields, which such a struct does not allow.
fn is_packed(input: &DeriveInput) -> bool {
    let is_word = |token| matches!(token, TokenTree::Ident(word) if word == "packed");
    let all = input.attrs.iter().map(|one| one.meta.require_list());
    let mut layouts = all.flatten().filter(|list| list.path.is_ident("repr"));
    layouts.any(|list| list.tokens.clone().into_iter().any(is_word))
}

fn reply_type(ty: &Type) -> TokenStream {
    quote!(<#ty as IntoReply>::reply_type(types))
}

fn enum_type(name: &str, data: &DataEnum) -> TokenStream {
    let values: Vec<_> = data
        .variants
        .iter()
        .flat_map(|variant| &variant.fields)
        .collect();
    match (data.variants.len(), values.as_slice()) {
        (1, []) => quote!(::hostd_sdk::schema::Type::Unit),
        // Named, because the value may contain the enum.
        (1, [value]) => {
            let value = reply_type(&value.ty);
            quote!(types.named::<Self>(#name, |types| #value))
        }
        (2.., []) => {
            let names = data
                .variants
                .iter()
                .map(|variant| schema::snake_case(&variant.ident));
            quote! {
                types.named::<Self>(#name, |_| ::hostd_sdk::schema::Type::Enum(::std::vec![
                    #(::hostd_sdk::schema::Variant { name: #names, ty: ::core::option::Option::None }),*
                ]))
            }
        }
        // The reply does not say which variant a value belongs to.
        _ => quote!(::hostd_sdk::schema::Type::Any),
    }
}

/// The value that the variant has. One without a value replies its name, or `()` if it is the only such variant.
fn one_of(data: &DataEnum) -> Result<TokenStream> {
    let without_value = data
        .variants
        .iter()
        .filter(|variant| variant.fields.is_empty());
    let needs_names = without_value.count() > 1;
    let arms = data.variants.iter().map(|variant| {
        let name = &variant.ident;
        match &variant.fields {
            Fields::Unit if needs_names => {
                let text = schema::snake_case(name);
                Ok(quote!(Self::#name => IntoReply::into_reply(#text, out)))
            }
            Fields::Unit => Ok(quote!(Self::#name => IntoReply::into_reply((), out))),
            Fields::Unnamed(fields) if fields.unnamed.len() == 1 => {
                Ok(quote!(Self::#name(value) => IntoReply::into_reply(value, out)))
            }
            _ => Err(Error::new_spanned(
                variant,
                "a variant replies with the one value that it holds, or with nothing",
            )),
        }
    });
    let arms = arms.collect::<Result<Vec<_>>>()?;
    Ok(quote!(match self { #(#arms),* }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn structs_with_names_and_enums_are_replies() {
        assert!(
            derive(quote!(
                struct Facts {
                    r#type: u32,
                    next: u64,
                }
            ))
            .is_ok()
        );
        assert!(
            derive(quote!(
                enum Choice {
                    Done,
                    Is(u32),
                }
            ))
            .is_ok()
        );
        assert!(
            derive(quote!(
                struct Pair(u32, u32);
            ))
            .is_err()
        );
        assert!(
            derive(quote!(
                enum Choice {
                    Is(u32, u32),
                }
            ))
            .is_err()
        );
    }
}
