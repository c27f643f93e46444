//! Reads the variants of an enum with `#[derive(Record)]`, and writes the code that is particular to enums.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{DataEnum, DeriveInput, Error, Result};

use super::shape::{Name, Shape, has_marker};
use super::{Parts, compound_argument, implement, refuse_others, snake_case};

struct Variant {
    path: TokenStream,
    name: Name,
    shape: Shape,
}

impl Variant {
    fn parse(variant: &syn::Variant) -> Result<Self> {
        let ident = &variant.ident;
        refuse_others(&variant.attrs, &["rename"])?;
        Ok(Self {
            path: quote!(Self::#ident),
            name: Name::new(ident, snake_case(ident), &variant.attrs)?,
            shape: Shape::parse(&variant.fields, &["rename", "secret", "default_value"])?,
        })
    }

    fn has_value(&self) -> bool {
        !self.shape.fields.is_empty()
    }

    fn describe(&self) -> TokenStream {
        let (name, ty) = (&self.name.text, self.shape.describe());
        let ty = if self.has_value() {
            quote!(Some(#ty))
        } else {
            quote!(None)
        };
        quote!(::hostd_sdk::schema::Variant { name: #name, ty: ::core::option::Option::#ty })
    }

    fn encode(&self) -> TokenStream {
        let (pattern, tag) = (self.shape.pattern(&self.path), self.name.tag);
        let value = self.shape.encode();
        quote!(#pattern => {
            ::hostd_sdk::__private::write_tag(#tag, out);
            #value
        })
    }

    fn tally(&self) -> TokenStream {
        let (pattern, value) = (self.shape.pattern(&self.path), self.shape.tally());
        quote!(#pattern => { #value })
    }

    fn decode(&self) -> TokenStream {
        let (path, tag) = (&self.path, self.name.tag);
        let value = if self.has_value() {
            self.shape.decode(path)
        } else {
            quote!(bytes.is_empty().then_some(#path {}))
        };
        quote!(#tag => #value,)
    }

    fn read_reply(&self) -> TokenStream {
        let (path, name) = (&self.path, &self.name.text);
        if !self.has_value() {
            return quote!((#name, _) => ::core::result::Result::Ok(#path {}),);
        }
        let value = self.shape.read_reply(path);
        quote!((#name, ::core::option::Option::Some(reply)) => #value,)
    }

    fn reply(&self) -> TokenStream {
        let (pattern, name) = (self.shape.pattern(&self.path), &self.name.text);
        let name = quote!(::hostd_sdk::IntoReply::into_reply(#name, out)?;);
        if !self.has_value() {
            return quote!(#pattern => { #name });
        }
        let value = self.shape.reply();
        quote!(#pattern => {
            out.push_map(1);
            #name
            #value
        })
    }
}

pub(super) fn parts(input: &DeriveInput, data: &DataEnum) -> Result<Parts> {
    refuse_others(&input.attrs, &["ordered"])?;
    let is_ordered = has_marker(&input.attrs, "ordered")?;
    if is_ordered && let Some(variant) = data.variants.iter().find(|one| !one.fields.is_empty()) {
        let message = "the variants of an ordered enum cannot have values";
        return Err(Error::new_spanned(variant, message));
    }
    if data.variants.is_empty() {
        let message = "an enum needs a variant to be a record";
        return Err(Error::new_spanned(&input.ident, message));
    }
    let variants = data.variants.iter().map(Variant::parse);
    let variants: Vec<_> = variants.collect::<Result<_>>()?;
    Name::check_distinct(&variants.iter().map(|one| &one.name).collect::<Vec<_>>())?;
    let all = |code: fn(&Variant) -> TokenStream| variants.iter().map(code);
    let (types, encode) = (all(Variant::describe), all(Variant::encode));
    let (decode, reply) = (all(Variant::decode), all(Variant::reply));
    let (from_reply, tally) = (all(Variant::read_reply), all(Variant::tally));
    let names: Vec<_> = variants.iter().map(|one| &*one.name.text).collect();
    let names = names.join(", ");
    let kind = if is_ordered {
        quote!(relations::ordered_enum)
    } else {
        quote!(Type::Enum)
    };
    Ok(Parts {
        is_named: true,
        describe: quote!(::hostd_sdk::schema::#kind(::std::vec![#(#types),*])),
        encode: quote!(match self { #(#encode)* }),
        decode: quote! {
            let mut bytes = bytes;
            match ::hostd_sdk::__private::read_tag(&mut bytes)? {
                #(#decode)*
                _ => ::core::option::Option::None,
            }
        },
        reply: quote!(match self { #(#reply)* }),
        tally: quote! {
            tally.item(0);
            match self { #(#tally)* }
        },
        from_reply: quote! {
            let (name, value) = ::hostd_sdk::__private::__sdk::variant(reply)?;
            match (name.as_str(), value) {
                #(#from_reply)*
                _ => ::core::result::Result::Err(::hostd_sdk::__private::__sdk::unknown_variant(#names)),
            }
        },
        is_option: quote!(false),
        more_methods: quote!(),
        more_items: if variants.iter().any(Variant::has_value) {
            compound_argument(input)
        } else {
            by_name(input, &variants, is_ordered)
        },
    })
}

/// An enum without values is its name in arguments. In keys it is its name too, or its rank if it is ordered.
fn by_name(input: &DeriveInput, variants: &[Variant], is_ordered: bool) -> TokenStream {
    let paths: Vec<_> = variants.iter().map(|one| &one.path).collect();
    let names: Vec<_> = variants.iter().map(|one| &*one.name.text).collect();
    let wanted = format!("one of {}", names.join(", "));
    let argument = quote! {
        const TYPE: ::hostd_sdk::ArgumentType = ::hostd_sdk::ArgumentType::Text;

        fn parse(bytes: ::std::vec::Vec<u8>) -> ::core::result::Result<Self, &'static str> {
            #(if bytes == #names.as_bytes() {
                return ::core::result::Result::Ok(#paths {});
            })*
            ::core::result::Result::Err(#wanted)
        }

        fn argument_type(
            types: &mut ::hostd_sdk::schema::Types,
        ) -> ::core::option::Option<::hostd_sdk::schema::Type> {
            ::core::option::Option::Some(<Self as ::hostd_sdk::Value>::value_type(types))
        }
    };
    let write_key = if is_ordered {
        let ranks = 0..variants.len() as u64;
        quote!(::hostd_sdk::table::KeyField::write_key(&match self { #(#paths {} => #ranks),* }, out))
    } else {
        quote!(::hostd_sdk::__private::write_text(match self { #(#paths {} => #names),* }, out))
    };
    let key = quote! {
        const IS_HOSTS_ENCODING: bool = true;

        fn write_key(&self, out: &mut ::std::vec::Vec<u8>) {
            #write_key;
        }
    };
    TokenStream::from_iter([
        implement(input, quote!(Argument), None, argument),
        implement(input, quote!(table::KeyField), None, key),
        implement(input, quote!(table::PrimaryKeyField), None, quote!()),
        implement(input, quote!(table::ListItem), None, quote!()),
    ])
}
