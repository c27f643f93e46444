//! Expands `#[query]`: a function that runs the query, and a type of the same name by which `#[plugin]` lists it.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::ext::IdentExt as _;
use syn::parse::{ParseStream, Parser as _};
use syn::spanned::Spanned as _;
use syn::{Error, Expr, FnArg, ForeignItemFn, Pat, PatType, Result, ReturnType, Token, Type};

use crate::plugin::list;

const FORM: &str = "a query is a function without a body, such as `fn newest(view: &View, author: u32) -> Vec<Post>;`";

/// The SQL, and the tables of `scans = […]`.
fn options(input: ParseStream<'_>) -> Result<(Expr, Vec<Type>)> {
    let (sql, mut scans) = (input.parse()?, Vec::new());
    input.parse::<Option<Token![,]>>()?;
    let read = syn::meta::parser(|meta| {
        if !meta.path.is_ident("scans") {
            return Err(meta.error("expected `scans = [Table, …]`"));
        }
        scans = list(&meta)?;
        Ok(())
    });
    read.parse2(input.parse()?)?;
    Ok((sql, scans))
}

pub(crate) fn expand(arguments: TokenStream, item: TokenStream) -> Result<TokenStream> {
    let (sql, scans) = options.parse2(arguments)?;
    let ForeignItemFn {
        attrs, vis, sig, ..
    } = syn::parse2(item).map_err(|error| Error::new(error.span(), FORM))?;
    let mut parameters = Vec::new();
    for input in &sig.inputs {
        match input {
            FnArg::Typed(PatType { pat, ty, .. }) if let Pat::Ident(name) = &**pat => {
                parameters.push((&name.ident, &**ty));
            }
            _ => return Err(Error::new_spanned(input, FORM)),
        }
    }
    let (ReturnType::Type(_, result), [(view, Type::Reference(_)), parameters @ ..]) =
        (&sig.output, &parameters[..])
    else {
        return Err(Error::new_spanned(&sig, FORM));
    };
    let (mut fields, mut writes) = (Vec::new(), Vec::new());
    for (parameter, ty) in parameters {
        let (ty, value) = match ty {
            Type::Reference(syn::TypeReference { elem, .. }) => (
                quote!(<#elem as ::std::borrow::ToOwned>::Owned),
                quote!(::std::borrow::ToOwned::to_owned(#parameter)),
            ),
            _ => (quote!(#ty), quote!(#parameter)),
        };
        let (name, ty) = (
            parameter.unraw().to_string(),
            quote_spanned!(parameter.span() => <#ty as ::hostd_sdk::Value>),
        );
        let tag = crate::record::fnv(&name) & 0x00ff_ffff;
        fields.push(quote!(::hostd_sdk::schema::Field::new(#name, #ty::value_type(types))));
        writes.push(quote!(#ty::encode_field(&#value, #tag, &mut __arguments);));
    }
    let (function, name) = (&sig.ident, sig.ident.unraw().to_string());
    let result = quote_spanned!(result.span() => <#result as ::hostd_sdk::QueryResult>);
    Ok(quote! {
        #(#attrs)*
        #[allow(unused_mut, reason = "a query may have no arguments")]
        #vis #sig {
            let _: &::hostd_sdk::View = #view;
            let mut __arguments = ::std::vec::Vec::with_capacity(64);
            #(#writes)*
            ::hostd_sdk::__private::__sdk::run_query::<#function, _>(#name, &__arguments)
        }

        #[doc(hidden)]
        #[allow(non_camel_case_types, reason = "it has the function's name, so that `use` brings in both")]
        #vis enum #function {}

        impl #function {
            #[doc(hidden)]
            #[allow(unused_variables, reason = "a query may have no arguments")]
            #vis const QUERY: ::hostd_sdk::__private::__sdk::QueryInfo = ::hostd_sdk::__private::__sdk::QueryInfo {
                name: #name,
                sql: #sql,
                arguments: |types| ::std::vec![#(#fields),*],
                row: #result::row_type,
                returns: #result::RETURNS,
                scans: &[#(<#scans as ::hostd_sdk::table::Row>::TABLE),*],
            };
        }
    })
}
