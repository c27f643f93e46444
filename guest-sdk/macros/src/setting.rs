//! Reads the `settings` of `#[plugin]`, and writes their constants.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt as _;
use syn::parse::{Parse, ParseStream};
use syn::spanned::Spanned as _;
use syn::{Attribute, Error, Expr, Ident, Meta, Result, Token, Type};

use crate::help;
use crate::schema::default_value;

/// `fee: u32 = 250`, after its doc comment and `#[secret]`.
pub(crate) struct Setting {
    name: Ident,
    ty: Type,
    default: Expr,
    summary: String,
    is_secret: bool,
}

impl Parse for Setting {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        const FORM: &str = "a setting has a name, a type and a default, such as `fee: u32 = 250`";
        let attributes = Attribute::parse_outer(input)?;
        let is_secret =
            |one: &Attribute| matches!(&one.meta, Meta::Path(path) if path.is_ident("secret"));
        let mut others = attributes.iter().filter(|one| !is_secret(one));
        if let Some(other) = others.find(|one| !one.path().is_ident("doc")) {
            let message = "a setting can have only a doc comment and #[secret]";
            return Err(Error::new_spanned(other, message));
        }
        let name: Ident = input.parse()?;
        if name.to_string().contains(char::is_uppercase) {
            return Err(Error::new_spanned(name, "a setting has a lowercase name"));
        }
        input.parse::<Token![:]>().map_err(|_| input.error(FORM))?;
        let ty = input.parse()?;
        input.parse::<Token![=]>().map_err(|_| input.error(FORM))?;
        Ok(Self {
            name,
            ty,
            default: input.parse()?,
            summary: help::from_docs(&attributes).summary,
            is_secret: attributes.iter().any(is_secret),
        })
    }
}

/// A constant for each setting, such as `Self::FEE`.
pub(crate) fn constants(settings: &[Setting], owner: &Ident) -> TokenStream {
    let constants = settings.iter().map(|Setting { name, ty, .. }| {
        let text = name.unraw().to_string();
        let constant = format_ident!("{}", text.to_uppercase(), span = name.span());
        let doc = format!("The setting `{text}`.");
        quote! {
            impl #owner {
                #[doc = #doc]
                #[allow(private_interfaces, reason = "groups in other modules read it too")]
                pub(crate) const #constant: ::hostd_sdk::Setting<#ty> = ::hostd_sdk::Setting::new(#text);
            }
        }
    });
    quote!(#(#constants)*)
}

/// The plugin's `SETTINGS`, if it has any.
pub(crate) fn describe(settings: &[Setting]) -> Option<TokenStream> {
    let described = settings.iter().map(|setting| {
        let (name, ty) = (setting.name.unraw().to_string(), &setting.ty);
        let (summary, is_secret) = (&setting.summary, setting.is_secret);
        let default = default_value(&setting.default);
        let value = quote_spanned!(ty.span() => <#ty as ::hostd_sdk::Value>);
        quote! {
            ::hostd_sdk::schema::SettingInfo {
                name: #name,
                summary: #summary,
                secret: #is_secret,
                ty: #value::value_type,
                default: || {
                    let default: #ty = #default;
                    #value::to_bytes(&default)
                },
            }
        }
    });
    (!settings.is_empty()).then(|| {
        quote!(const SETTINGS: &'static [::hostd_sdk::schema::SettingInfo] = &[#(#described),*];)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_in_a_setting_are_explained() {
        for (setting, advice) in [
            ("fee: u32", "a type and a default"),
            ("fee = 250", "a type and a default"),
            ("FEE: u32 = 250", "lowercase"),
            ("#[secrets] key: String = \"\"", "#[secret]"),
        ] {
            let error = syn::parse_str::<Setting>(setting).err().unwrap();
            assert!(error.to_string().contains(advice), "{setting}: {error}");
        }
    }
}
