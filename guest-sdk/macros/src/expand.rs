//! Writes the code for `#[plugin]` and `#[commands]`: the table of commands, and the exports.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::{Error, Ident, ItemImpl, LitStr, Result};

use crate::help;
use crate::invariant;
use crate::methods::{Command, Handler, Methods};
use crate::migration;
use crate::parameter::Parameter;
use crate::plugin::Arguments;
use crate::response;
use crate::schema;
use crate::setting;
use crate::step;

/// Expands `#[plugin]`.
pub(crate) fn plugin(arguments: TokenStream, item: TokenStream) -> Result<TokenStream> {
    let arguments = Arguments::parse(arguments)?;
    let mut block = parse_block(item)?;
    let methods = Methods::parse(&mut block)?;
    let summary = help::from_docs(&block.attrs).summary;
    let owner = &methods.owner;
    let table = table(&methods);

    let name = literal_or_env(arguments.name.as_ref(), "CARGO_PKG_NAME");
    let version = literal_or_env(arguments.version.as_ref(), "CARGO_PKG_VERSION");
    let summary = match &arguments.summary {
        None if !summary.is_empty() => quote!(#summary),
        given => literal_or_env(given.as_ref(), "CARGO_PKG_DESCRIPTION"),
    };
    let state_version = arguments.state_version.as_ref();
    let state_version = state_version.map_or_else(|| quote!(1), |version| quote!(#version));
    let reads = &arguments.reads;
    let errors = arguments.errors();
    let watched = &arguments.watched;
    let databases = arguments.databases.as_ref();
    let databases = databases.map_or_else(|| quote!(1), |count| quote!(#count));
    let limits = arguments.limits.iter().map(|limit| {
        let (name, value) = (limit.name.to_string(), &limit.value);
        quote!((#name, #value))
    });
    let (groups, queries) = (&arguments.groups, &arguments.queries);
    let (keeps_memory, not_passwords) = (arguments.keeps_memory, &arguments.not_passwords);
    let init = arguments.init.iter();
    let data = schema::data(&arguments, &methods);
    let declarations = schema::declarations(&arguments, owner);
    let settings = setting::describe(&arguments.settings);
    let wake = methods.wake.as_ref().map(|handler| wake(owner, handler));
    let (job_kinds, step) = (step::constants(&methods), step::step(&methods));
    let (handlers, respond) = (response::constants(&methods), response::respond(&methods));
    let (step_modules, migrations) = migration::steps();

    Ok(quote! {
        #block
        #job_kinds
        #handlers
        #declarations

        const _: () = {
            use ::hostd_sdk::__private::*;

            #table
            #step_modules

            impl Plugin for #owner {
                const INFO: PluginInfo = PluginInfo {
                    name: #name,
                    version: #version,
                    summary: #summary,
                    state_version: #state_version,
                    reads: &[#(#reads),*],
                    watched: &[#(#watched),*],
                    databases: #databases,
                    limits: &[#(#limits),*],
                    data: #data,
                    commands: &[
                        <#owner as Commands>::COMMANDS,
                        #(<#groups as Commands>::COMMANDS),*
                    ],
                };
                const ERRORS: __sdk::Errors = #errors;
                const KEEPS_MEMORY: bool = #keeps_memory;
                const NOT_PASSWORDS: &'static [&'static str] = &[#(#not_passwords),*];
                const REDIS: &'static [&'static [__sdk::RedisInfo]] = &[
                    <#owner as Commands>::REDIS,
                    #(<#groups as Commands>::REDIS),*
                ];
                const SLOTS: &'static [__sdk::Slot] = &__sdk::slots::<
                    { __sdk::slot_count(<#owner as Plugin>::INFO.commands) },
                >(
                    <#owner as Plugin>::INFO.commands,
                    &[<#owner as Commands>::RUNNERS, #(<#groups as Commands>::RUNNERS),*],
                );
                const INVARIANTS: &'static [&'static [__sdk::InvariantInfo]] = __sdk::all_invariants(&[
                    <#owner as Commands>::INVARIANTS,
                    #(<#groups as Commands>::INVARIANTS),*
                ]);
                const OWNERSHIP: &'static [&'static [__sdk::OwnershipInfo]] = __sdk::all_ownership(&[
                    <#owner as Commands>::OWNERSHIP,
                    #(<#groups as Commands>::OWNERSHIP),*
                ]);

                #(fn init() { #init() })*
                const QUERIES: &'static [__sdk::QueryInfo] = &[#(#queries::QUERY),*];
                #settings
                #migrations
                #wake
                #step
                #respond
            }

            const INFO: &PluginInfo = &<#owner as Plugin>::INFO;
            ::core::assert!(
                is_plugin_name(INFO.name),
                "a plugin's name is a lowercase letter, then lowercase letters, digits and \
                 dashes; give it one with #[plugin(name = \"...\")]"
            );
            ::core::assert!(
                names_are_unique(INFO.commands),
                "two commands of the plugin have the same name"
            );
            ::core::assert!(
                ::core::matches!(INFO.databases, 1..=64),
                "a plugin has 1 to 64 databases"
            );
            exported::<#owner>();
        };

        #[cfg(target_arch = "wasm32")]
        ::hostd_sdk::__private::export_plugin!(#owner);
        ::hostd_sdk::__default_memory!();
    })
}

/// Expands `#[commands]`.
pub(crate) fn commands(arguments: TokenStream, item: TokenStream) -> Result<TokenStream> {
    if !arguments.is_empty() {
        return Err(Error::new_spanned(
            arguments,
            "#[commands] takes no arguments",
        ));
    }
    let mut block = parse_block(item)?;
    let methods = Methods::parse(&mut block)?;
    let mut misplaced = (methods.wake.iter())
        .map(|one| &one.method)
        .chain(methods.steps.iter().map(|one| &one.method))
        .chain(methods.responses.iter().map(|one| &one.method));
    if let Some(method) = misplaced.next() {
        return Err(Error::new(
            method.span(),
            "this method belongs in the `impl` block with #[plugin]",
        ));
    }
    let table = table(&methods);
    Ok(quote! {
        #block

        const _: () = {
            use ::hostd_sdk::__private::*;

            #table
        };
    })
}

/// The attribute's value. Without one, cargo's value for the package.
fn literal_or_env(literal: Option<&LitStr>, variable: &str) -> TokenStream {
    literal.map_or_else(
        || quote!(::core::env!(#variable)),
        |literal| quote!(#literal),
    )
}

fn parse_block(item: TokenStream) -> Result<ItemImpl> {
    syn::parse2(item.clone()).map_err(|_| {
        Error::new_spanned(
            item,
            "this attribute goes on an `impl` block, whose methods are the commands",
        )
    })
}

/// The code for a block's commands, invariants and ownership checks: their constants and their functions.
fn table(methods: &Methods) -> TokenStream {
    let owner = &methods.owner;
    let commands = &methods.commands;
    let infos = commands.iter().map(|command| info(owner, command));
    let redis = commands.iter().map(|command| &command.redis);
    let runners = commands
        .iter()
        .enumerate()
        .map(|(index, command)| runner(owner, index, command));
    let pointers = commands.iter().enumerate().map(|(index, command)| {
        let run = runner_name(index);
        if command.is_write {
            quote!(__sdk::Runner::Write(#run))
        } else {
            quote!(__sdk::Runner::Read(#run))
        }
    });
    let invariants = invariant::describe(methods);
    let ownership = &methods.ownership;
    quote! {
        #(#runners)*

        impl Commands for #owner {
            const COMMANDS: &'static [CommandInfo] = &[#(#infos),*];
            const REDIS: &'static [__sdk::RedisInfo] = &[#(#redis),*];
            const RUNNERS: &'static [__sdk::Runner] = &[#(#pointers),*];
            const INVARIANTS: &'static [__sdk::InvariantInfo] = #invariants;
            const OWNERSHIP: &'static [__sdk::OwnershipInfo] = &[#(#ownership),*];
        }
    }
}

/// A command's constants.
fn info(owner: &Ident, command: &Command) -> TokenStream {
    let Command {
        name,
        is_write,
        waits,
        has_trigger,
        help,
        examples,
        rejects,
        schema,
        parameters,
        ..
    } = command;
    let (summary, details) = (&help.summary, &help.details);
    let arguments = parameters.iter().flat_map(Parameter::describe);
    let usage = help::usage(name, parameters);
    let reply = schema::reply(owner, command);
    quote! {
        CommandInfo {
            name: #name,
            is_write: #is_write,
            waits: #waits,
            has_trigger: #has_trigger,
            arguments: &[#(#arguments),*],
            summary: #summary,
            details: #details,
            examples: &[#(#examples),*],
            usage: #usage,
            reply: #reply,
            rejects: &[#(#rejects),*],
            schema: #schema,
        }
    }
}

fn runner_name(index: usize) -> Ident {
    format_ident!("run_{index}")
}

/// A function that reads a command's arguments and calls its method.
fn runner(owner: &Ident, index: usize, command: &Command) -> TokenStream {
    let run = runner_name(index);
    let method = &command.method;
    let parameters = &command.parameters;
    let keywords: Vec<&str> = parameters.iter().filter_map(Parameter::keyword).collect();
    let take = parameters.iter().map(|one| one.take(&keywords));
    let rest = if keywords.is_empty() {
        quote!(input.finish()?;)
    } else {
        let branches = parameters.iter().filter_map(|one| {
            let keyword = one.keyword()?;
            let take = one.take_keyword();
            Some(quote!(if is_keyword(&word, #keyword) { #take } else))
        });
        quote! {
            while let ::core::option::Option::Some(word) = input.word() {
                #(#branches)* {
                    return ::core::result::Result::Err(input.bad_syntax());
                }
            }
        }
    };
    let context = if command.is_write {
        quote!(&mut ::hostd_sdk::Context)
    } else {
        quote!(&::hostd_sdk::View)
    };
    // The time to wait is for the host.
    let own = &parameters[..parameters.len() - usize::from(command.waits)];
    let pass = own.iter().map(Parameter::pass);
    let pass_context = command.takes_context.then(|| quote!(ctx,));
    // Uses the method's span, so that an error about an invalid reply type points to the method.
    let call = quote_spanned! { method.span() =>
        finish(#owner::#method(#pass_context #(#pass),*))
    };
    quote! {
        #[allow(unused_variables, clippy::unnecessary_mut_passed, reason = "a method may want less")]
        fn #run(ctx: #context, input: &mut Arguments<'_>) -> ::hostd_sdk::Result<Tokens> {
            input.begin(&<#owner as Commands>::COMMANDS[#index]);
            #(#take)*
            #rest
            #call
        }
    }
}

/// The override of `Plugin::wake`.
fn wake(owner: &Ident, handler: &Handler) -> TokenStream {
    let method = &handler.method;
    let id = handler.parameters.iter().map(|parameter| {
        let (variable, element) = (&parameter.variable, parameter.parsed_as());
        quote!(let #variable = wake_id::<#element>(id);)
    });
    let pass = handler.parameters.iter().map(Parameter::pass);
    quote! {
        #[allow(unused_variables, clippy::unnecessary_mut_passed, reason = "a method may want less")]
        fn wake(
            ctx: &mut ::hostd_sdk::Context,
            id: ::std::vec::Vec<u8>,
        ) -> ::hostd_sdk::Result<()> {
            #(#id)*
            __sdk::Unit::into_outcome(#owner::#method(ctx, #(#pass),*))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(item: TokenStream) -> String {
        plugin(TokenStream::new(), item)
            .expect_err("it has a mistake")
            .to_string()
    }

    #[test]
    fn the_id_of_a_timer_cannot_be_secret() {
        let wake = quote!(
            #[wake]
            fn wake(ctx: &Context, #[secret] id: &str) {}
        );
        assert!(error(quote!(impl Plugin { #wake })).contains("can be secret"));
    }

    #[test]
    fn mistakes_are_explained() {
        assert!(
            error(quote!(
                struct Plugin;
            ))
            .contains("`impl` block")
        );
        assert!(error(quote!(impl Trait for Plugin {})).contains("not of a trait"));
        assert!(
            error(quote!(
                impl<T> Plugin<T> {}
            ))
            .contains("generic")
        );
        let method = |method: TokenStream| error(quote!(impl Plugin { #method }));
        assert!(
            method(quote!(
                #[write]
                fn set() {}
            ))
            .contains("doc comment")
        );
        assert!(
            method(quote!(
                #[doc = "x"]
                #[read]
                fn get(ctx: &Context) {}
            ))
            .contains("takes `&View`")
        );
        assert!(
            method(quote!(
                #[doc = "x"]
                #[read]
                fn get(v: View) {}
            ))
            .contains("add `&`")
        );
        assert!(
            method(quote!(
                #[doc = "x"]
                #[read]
                async fn get() {}
            ))
            .contains("cannot wait")
        );
        assert!(
            method(quote!(
                #[doc = "x"]
                #[read]
                fn get<T>(a: T) {}
            ))
            .contains("generic")
        );
        assert!(
            method(quote!(
                #[doc = "x"]
                #[read]
                #[write]
                fn get() {}
            ))
            .contains("one of")
        );
        assert!(
            method(quote!(
                #[doc = "x"]
                #[read(nmae = "x")]
                fn get() {}
            ))
            .contains("expected")
        );
        assert!(
            method(quote!(
                #[doc = "x"]
                #[read(name = "X")]
                fn get() {}
            ))
            .contains("lowercase")
        );
        assert!(
            method(quote!(
                #[wake]
                fn wake(id: &[u8]) {}
            ))
            .contains("(ctx, id)")
        );
        assert!(
            method(quote! {
                #[doc = "x"] #[read] fn get() {}
                #[doc = "x"] #[read(name = "get")] fn other() {}
            })
            .contains("already")
        );
    }

    #[test]
    fn every_mistake_is_reported_at_once() {
        let errors = plugin(
            TokenStream::new(),
            quote!(impl Plugin { #[write] fn a() {} #[write] fn b() {} }),
        );
        assert_eq!(errors.unwrap_err().into_iter().count(), 2);
    }

    #[test]
    fn arguments_of_the_attribute() {
        let with = |arguments| plugin(arguments, quote!(impl Plugin {}));
        assert!(with(quote!(name = "x", reads = [1, 2], state_version = 3)).is_ok());
        assert!(with(quote!(groups = [a::B, C], errors = "redis")).is_ok());
        assert!(with(quote!(tables = [a::B], topics = [sold: Vec<Sale>, gone: u64])).is_ok());
        assert!(with(quote!(topics = [sold])).is_err());
        assert!(with(quote!(calls = ["kv.get", "time-series.add", log::APPEND])).is_ok());
        for (calls, advice) in [
            (quote!("ticket"), "`plugin.command`"),
            (quote!("kv.GET"), "lowercase"),
            (quote!("kv.*"), "each command"),
            (quote!("kv@3.get"), "without the database"),
            (quote!("kv.get", "kv.get"), "twice"),
        ] {
            let error = with(quote!(calls = [#calls])).unwrap_err().to_string();
            assert!(error.contains(advice), "{calls}: {error}");
        }
        assert!(with(quote!(errors = "loud")).is_err());
        assert!(with(quote!(nmae = "x")).is_err());
    }

    #[test]
    fn handlers_stay_with_the_plugin() {
        let group = commands(
            TokenStream::new(),
            quote!(impl Group { #[wake] fn wake(ctx: &Context) {} }),
        );
        assert!(group.unwrap_err().to_string().contains("#[plugin]"));
    }
}
