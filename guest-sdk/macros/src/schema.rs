//! Writes the constants from which the SDK makes the plugin's schema.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt as _;
use syn::spanned::Spanned as _;
use syn::{Fields, Ident, Member};

use crate::methods::{Command, Methods};
use crate::parameter::Parameter;
use crate::plugin::{Arguments, Topic};
use crate::{help, response, setting, step};

/// The plugin's `DataInfo`.
pub(crate) fn data(arguments: &Arguments, methods: &Methods) -> TokenStream {
    let tables = arguments
        .tables
        .iter()
        .map(|row| quote_spanned!(row.span() => <#row as ::hostd_sdk::table::Row>::TABLE));
    let topics = arguments.topics.iter().map(|Topic { name, payload }| {
        let name = name.unraw().to_string();
        quote! {
            ::hostd_sdk::schema::TopicInfo {
                name: #name,
                payload: <#payload as ::hostd_sdk::Value>::value_type,
            }
        }
    });
    let jobs = step::describe(methods);
    let timer = methods.wake.as_ref().map_or_else(
        || quote!(::core::option::Option::None),
        |handler| {
            let id = handler.parameters.first();
            let id = id.map_or_else(|| quote!(::std::vec::Vec<u8>), Parameter::parsed_as);
            quote!(::core::option::Option::Some(::hostd_sdk::schema::timer_type::<#id>))
        },
    );
    let (calls, handlers) = (&arguments.calls, response::describe(methods));
    quote! {
        ::hostd_sdk::schema::DataInfo {
            tables: &[#(#tables),*],
            topics: &[#(#topics),*],
            jobs: #jobs,
            timer: #timer,
            calls: &[#(#calls),*],
            handlers: #handlers,
        }
    }
}

/// What lets commands use the listed tables, topics and settings.
pub(crate) fn declarations(arguments: &Arguments, owner: &Ident) -> TokenStream {
    let tables = &arguments.tables;
    let topics = arguments.topics.iter().map(|Topic { name, payload }| {
        let text = name.unraw().to_string();
        let constant = format_ident!("{}", text.to_uppercase(), span = name.span());
        let doc = format!("The topic `{text}`.");
        quote! {
            impl #owner {
                #[doc = #doc]
                #[allow(private_interfaces, reason = "groups in other modules publish too")]
                pub(crate) const #constant: ::hostd_sdk::TopicKind<#payload> =
                    ::hostd_sdk::TopicKind::new(#text);
            }
        }
    });
    let queries = &arguments.queries;
    let import = (!tables.is_empty()).then(|| quote!(::hostd_sdk::__import_tables!();));
    let settings = setting::constants(&arguments.settings, owner);
    quote! {
        #import
        #(impl ::hostd_sdk::table::Declared for #tables {})*
        #(impl ::hostd_sdk::__private::__sdk::DeclaredQuery for #queries {})*
        #(#topics)*
        #settings
    }
}

/// The function that describes a command's reply.
pub(crate) fn reply(owner: &Ident, command: &Command) -> TokenStream {
    let method = &command.method;
    let count =
        usize::from(command.takes_context) + command.parameters.len() - usize::from(command.waits);
    let arguments = (0..count).map(|_| quote!(::hostd_sdk::schema::any_argument()));
    // Uses the method's span, so that an error about an invalid reply type points to the method.
    let describe = format_ident!("reply_type_of", span = method.span());
    let reply = quote!(::hostd_sdk::schema::#describe(|| #owner::#method(#(#arguments),*)));
    match &command.errors {
        Some(errors) => quote!(|types| { #errors (#reply)(types) }),
        None => reply,
    }
}

/// A `Vec` of the schema's fields. `describe` is the trait's function that describes a field's type to `types`.
pub(crate) fn fields(fields: &Fields, describe: impl Fn(&syn::Type) -> TokenStream) -> TokenStream {
    let fields = fields.iter().zip(fields.members()).map(|(field, member)| {
        let name = match member {
            Member::Named(name) => name.unraw().to_string(),
            Member::Unnamed(index) => index.index.to_string(),
        };
        let (ty, summary) = (describe(&field.ty), help::from_docs(&field.attrs).summary);
        quote!(::hostd_sdk::schema::Field { name: #name, ty: #ty, secret: false, summary: #summary })
    });
    quote!(::std::vec![#(#fields),*])
}

/// `not_found` for `NotFound`, and `http_error` for `HTTPError`.
pub(crate) fn snake_case(ident: &Ident) -> String {
    let chars: Vec<char> = ident.unraw().to_string().chars().collect();
    let mut name = String::new();
    for (index, char) in chars.iter().enumerate() {
        if char.is_uppercase() && index > 0 && chars[index - 1] != '_' {
            let begins_word = chars.get(index + 1).is_some_and(|next| next.is_lowercase());
            if !chars[index - 1].is_uppercase() || begins_word {
                name.push('_');
            }
        }
        name.extend(char.to_lowercase());
    }
    name
}

/// The default of a setting or a field. A string literal is converted, so that it can stand for a `String`.
pub(crate) fn default_value(default: &syn::Expr) -> TokenStream {
    match default {
        syn::Expr::Lit(syn::ExprLit {
            lit: syn::Lit::Str(text),
            ..
        }) => quote::quote_spanned!(text.span() => ::core::convert::From::from(#text)),
        other => quote!(#other),
    }
}
