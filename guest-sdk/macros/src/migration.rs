//! Finds the code of a plugin's named steps: the files `migrations/NUMBER_NAME.rs` of its package.

use std::path::Path;

use proc_macro2::TokenStream;
use quote::{format_ident, quote};

/// A module for each file, and the override of `Plugin::MIGRATIONS`. The build refuses a file that belongs to no step.
pub(crate) fn steps() -> (TokenStream, TokenStream) {
    let package = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default();
    let entries = std::fs::read_dir(Path::new(&package).join("migrations"));
    let mut files: Vec<_> = (entries.into_iter().flatten().flatten())
        .filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            let (number, step) = name.strip_suffix(".rs")?.split_once('_')?;
            number.parse::<u64>().ok()?;
            Some((entry.path().to_str()?.to_owned(), step.to_owned()))
        })
        .collect();
    files.sort();
    let (paths, names): (Vec<_>, Vec<_>) = files.into_iter().unzip();
    let modules: Vec<_> = (0..paths.len())
        .map(|index| format_ident!("migration_{index}"))
        .collect();
    let declarations = quote! {
        // The build lists the files in this variable, so cargo compiles the crate again when there is a new one.
        const _: ::core::option::Option<&str> = ::core::option_env!("HOSTD_MIGRATIONS");
        #(#[path = #paths] mod #modules;)*
    };
    let constant = quote! {
        const MIGRATIONS: &'static [(&'static str, fn(&mut ::hostd_sdk::Migration))] = &[#((#names, #modules::functions)),*];
    };
    (declarations, constant)
}
