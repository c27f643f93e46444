//! Work in steps: reads the methods with `#[step]`, and writes their constants and the code that gives a due job to its
//! method.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::{Attribute, Error, Ident, ImplItemFn, Result, Type, Visibility};

use crate::methods::{Methods, constant_name, parameters_after_context, stored_name};

/// A method with `#[step]`.
pub(crate) struct Step {
    pub(crate) method: Ident,
    visibility: Visibility,
    /// The name under which its jobs are stored.
    name: String,
    key: Option<Type>,
    state: Type,
}

impl Step {
    /// Reads a method. `others` are the steps before it.
    pub(crate) fn parse(
        method: &mut ImplItemFn,
        attribute: &Attribute,
        others: &[Self],
    ) -> Result<Self> {
        let taken = others.iter().map(|other| (&other.method, &*other.name));
        let name = stored_name(method, attribute, taken)?;
        let types = parameters_after_context(method)?;
        let (key, state) = match types.as_slice() {
            [state] => (None, state.clone()),
            [key, state] => (Some(key.clone()), state.clone()),
            _ => {
                let message = "this method takes (ctx, state) or (ctx, key, state)";
                return Err(Error::new_spanned(&method.sig, message));
            }
        };
        Ok(Self {
            method: method.sig.ident.clone(),
            visibility: method.vis.clone(),
            name,
            key,
            state,
        })
    }
}

/// A `JobKind` for each step, as a constant of the plugin's type.
pub(crate) fn constants(methods: &Methods) -> TokenStream {
    let owner = &methods.owner;
    let constants = methods.steps.iter().map(|step| {
        let Step {
            method,
            visibility,
            name,
            key,
            state,
        } = step;
        let constant = constant_name(method);
        let key = key.as_ref().map_or_else(|| quote!(()), |key| quote!(#key));
        let doc = format!("The jobs whose steps `{method}` runs.");
        let value = quote_spanned!(method.span() => ::hostd_sdk::state::JobKind::new(#name));
        quote! {
            impl #owner {
                #[doc = #doc]
                #visibility const #constant: ::hostd_sdk::state::JobKind<#key, #state> = #value;
            }
        }
    });
    quote!(#(#constants)*)
}

/// The kinds of jobs, for the schema.
pub(crate) fn describe(methods: &Methods) -> TokenStream {
    let jobs = methods.steps.iter().map(|step| {
        let Step {
            name, key, state, ..
        } = step;
        let key = key.as_ref().map_or_else(|| quote!(()), |key| quote!(#key));
        quote! {
            ::hostd_sdk::schema::JobInfo {
                name: #name,
                key: <#key as ::hostd_sdk::state::StateKey>::key_type,
                state: <#state as ::hostd_sdk::state::StateValue>::stored_type,
            }
        }
    });
    quote!(&[#(#jobs),*])
}

/// The override of `Plugin::step`, if the plugin has steps.
pub(crate) fn step(methods: &Methods) -> Option<TokenStream> {
    if methods.steps.is_empty() {
        return None;
    }
    let owner = &methods.owner;
    let branches = methods.steps.iter().map(|step| {
        let (method, constant) = (&step.method, constant_name(&step.method));
        let call = if step.key.is_some() {
            quote!(|key, state| #owner::#method(ctx, key, state))
        } else {
            quote!(|(), state| #owner::#method(ctx, state))
        };
        // Uses the method's span, so that an error about its result points to the method.
        let run = format_ident!("run", span = method.span());
        quote! {
            if due.is(#owner::#constant) {
                return ::core::option::Option::Some(due.#run(#owner::#constant, #call));
            }
        }
    });
    Some(quote! {
        #[allow(clippy::unnecessary_mut_passed, reason = "a method may want less")]
        fn step(
            ctx: &mut ::hostd_sdk::Context,
            id: &[u8],
        ) -> ::core::option::Option<::hostd_sdk::Result<()>> {
            let due = ::hostd_sdk::state::DueJob::find(id)?;
            #(#branches)*
            ::core::option::Option::Some(::core::result::Result::Err(due.unknown()))
        }
    })
}

#[cfg(test)]
mod tests {
    use proc_macro2::TokenStream;

    use crate::expand::{commands, plugin};

    const STEP: &str = "#[step] fn a(ctx: &Context, state: S) -> Option<S> {}";

    fn block(methods: &str) -> TokenStream {
        format!("impl Plugin {{ {methods} }}").parse().unwrap()
    }

    #[test]
    fn mistakes_are_explained() {
        for (method, advice) in [
            ("#[step] fn b(key: K, state: S) {}", "(ctx, key, state)"),
            ("#[step] fn b(ctx: &Context) {}", "(ctx, state)"),
            (
                "#[step] fn b(ctx: &Context, key: &str, state: S) {}",
                "by value",
            ),
            (
                "#[step(nmae = 1)] fn b(ctx: &Context, state: S) {}",
                "`name = ",
            ),
            (
                "#[step(name = \"a\")] fn b(ctx: &Context, state: S) {}",
                "already",
            ),
        ] {
            let error = plugin(TokenStream::new(), block(&[STEP, method].concat())).unwrap_err();
            assert!(error.to_string().contains(advice), "{method}: {error}");
        }
        let error = commands(TokenStream::new(), block(STEP)).unwrap_err();
        assert!(error.to_string().contains("#[plugin]"));
    }

    #[test]
    fn a_plugin_without_steps_has_no_code_for_jobs() {
        let has_jobs = |methods| {
            let code = plugin(TokenStream::new(), block(methods)).unwrap();
            code.to_string().contains("Job")
        };
        assert!(has_jobs(STEP));
        assert!(!has_jobs("#[wake] fn wake(ctx: &Context) {}"));
    }
}
