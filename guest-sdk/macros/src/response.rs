//! Reads the methods with `#[response]`, and writes their constants and the code that gives a response to its method.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{Attribute, Error, Ident, ImplItemFn, Result, Type, Visibility, parse_quote};

use crate::methods::{Methods, constant_name, parameters_after_context, stored_name};

/// A method with `#[response]`.
pub(crate) struct Response {
    pub(crate) method: Ident,
    visibility: Visibility,
    /// The name with which its requests are stored.
    name: String,
    /// The type of its context; `()` if it takes none.
    context: Type,
    takes_context: bool,
    /// The type of its last parameter.
    outcome: Type,
}

impl Response {
    /// Reads a method. `others` are the handlers before it.
    pub(crate) fn parse(
        method: &mut ImplItemFn,
        attribute: &Attribute,
        others: &[Self],
    ) -> Result<Self> {
        let taken = others.iter().map(|other| (&other.method, &*other.name));
        let name = stored_name(method, attribute, taken)?;
        if name.is_empty() {
            return Err(Error::new_spanned(attribute, "the name cannot be empty"));
        }
        let mut types = parameters_after_context(method)?;
        let Some(outcome) = types.pop().filter(|last| types.len() < 2 && !is_bare(last)) else {
            let message = "this method takes `(ctx: &Context, context: T, response: Result<Response, Undelivered>)`; \
                           the context may be left out";
            return Err(Error::new_spanned(&method.sig, message));
        };
        Ok(Self {
            method: method.sig.ident.clone(),
            visibility: method.vis.clone(),
            name,
            takes_context: !types.is_empty(),
            context: types.pop().unwrap_or_else(|| parse_quote!(())),
            outcome,
        })
    }
}

/// Whether it is `Response`, which leaves out that a request can be undelivered.
fn is_bare(ty: &Type) -> bool {
    matches!(ty, Type::Path(path) if path.path.is_ident("Response"))
}

/// A `Handler` for each method, as a constant of the plugin's type.
pub(crate) fn constants(methods: &Methods) -> TokenStream {
    let owner = &methods.owner;
    let constants = methods.responses.iter().map(|response| {
        let Response {
            method,
            visibility,
            name,
            context,
            ..
        } = response;
        let constant = constant_name(method);
        let doc = format!("Gives the response to `{method}`.");
        quote! {
            impl #owner {
                #[doc = #doc]
                #visibility const #constant: ::hostd_sdk::outbox::Handler<#context> =
                    ::hostd_sdk::outbox::Handler::new(#name);
            }
        }
    });
    quote!(#(#constants)*)
}

/// The handlers, for the schema.
pub(crate) fn describe(methods: &Methods) -> TokenStream {
    let handlers = methods
        .responses
        .iter()
        .map(|Response { name, context, .. }| {
            let context =
                quote_spanned!(context.span() => <#context as ::hostd_sdk::Value>::value_type);
            quote!(::hostd_sdk::schema::HandlerInfo { name: #name, context: #context })
        });
    quote!(&[#(#handlers),*])
}

/// The override of `Plugin::respond`, if the plugin has handlers.
pub(crate) fn respond(methods: &Methods) -> Option<TokenStream> {
    if methods.responses.is_empty() {
        return None;
    }
    let owner = &methods.owner;
    let branches = methods.responses.iter().map(|response| {
        let (method, constant) = (&response.method, constant_name(&response.method));
        // These spans make an error about the last parameter or the result point to the method.
        let outcome = format_ident!("outcome", span = response.outcome.span());
        let run = format_ident!("run", span = method.span());
        let call = if response.takes_context {
            quote!(|context, #outcome| #owner::#method(ctx, context, #outcome))
        } else {
            quote!(|(), #outcome| #owner::#method(ctx, #outcome))
        };
        quote! {
            if ended.is_for(#owner::#constant) {
                return ended.#run(#owner::#constant, #call);
            }
        }
    });
    Some(quote! {
        #[allow(clippy::unnecessary_mut_passed, reason = "a method may want less")]
        fn respond(
            ctx: &mut ::hostd_sdk::Context,
            ended: ::hostd_sdk::outbox::Ended,
        ) -> ::hostd_sdk::Result<()> {
            #(#branches)*
            ::core::result::Result::Err(ended.unknown())
        }
    })
}

#[cfg(test)]
mod tests {
    use proc_macro2::TokenStream;

    use crate::expand::{commands, plugin};

    const HANDLER: &str = "#[response] fn a(ctx: &Context, response: R) {}";

    fn block(methods: &str) -> TokenStream {
        format!("impl Plugin {{ {methods} }}").parse().unwrap()
    }

    #[test]
    fn mistakes_are_explained() {
        for (method, advice) in [
            ("#[response] fn b(id: u64, r: R) {}", "ctx: &Context"),
            ("#[response] fn b(ctx: &Context) {}", "Undelivered"),
            (
                "#[response] fn b(ctx: &Context, r: Response) {}",
                "Undelivered",
            ),
            (
                "#[response] fn b(ctx: &Context, a: A, b: B, r: R) {}",
                "context: T",
            ),
            (
                "#[response] fn b(ctx: &Context, id: &str, r: R) {}",
                "by value",
            ),
            (
                "#[response(name = \"a\")] fn b(ctx: &Context, r: R) {}",
                "already",
            ),
            (
                "#[response(name = \"\")] fn b(ctx: &Context, r: R) {}",
                "empty",
            ),
        ] {
            let error = plugin(TokenStream::new(), block(&[HANDLER, method].concat())).unwrap_err();
            assert!(error.to_string().contains(advice), "{method}: {error}");
        }
        let error = commands(TokenStream::new(), block(HANDLER)).unwrap_err();
        assert!(error.to_string().contains("#[plugin]"));
    }
}
