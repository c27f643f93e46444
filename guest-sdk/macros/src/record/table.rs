//! Reads `#[key]`, `#[table]` and `#[index]` of a struct, and implements `Row`.

use proc_macro2::{Group, TokenStream, TokenTree};
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt as _;
use syn::meta::ParseNestedMeta;
use syn::spanned::Spanned as _;
use syn::{DeriveInput, Error, Ident, LitStr, Result, token};

use super::refinements::Refinements;
use super::shape::{Field, named};
use super::{fnv, last_name, relations, snake_case};

/// The attributes of a struct that only a table can have.
pub(super) const ATTRIBUTES: [&str; 4] = ["table", "index", "references", "totals"];

/// The SDK looks up tuples of up to so many fields.
const MOST_KEY_FIELDS: usize = 6;

struct Table<'fields> {
    name: String,
    is_watchable: bool,
    key: Vec<&'fields Field>,
    indexes: Vec<Index<'fields>>,
}

struct Index<'fields> {
    ident: Ident,
    fields: Vec<&'fields Field>,
    is_unique: bool,
    refinements: Refinements,
}

/// The implementation of `Row` and the constants of the indexes; nothing if the struct is not a table.
pub(super) fn expand(input: &DeriveInput, fields: &[Field]) -> Result<TokenStream> {
    let attributes = |name| named(&input.attrs, name);
    let key: Vec<_> = fields.iter().filter(|field| field.is_key).collect();
    if key.is_empty() {
        let message = "a table needs a primary key: put #[key] on at least one field";
        let references = fields.iter().flat_map(|field| &field.references);
        let stray = ATTRIBUTES
            .into_iter()
            .flat_map(attributes)
            .chain(references)
            .next();
        return stray.map_or(Ok(quote!()), |one| Err(Error::new_spanned(one, message)));
    }
    if !input.generics.params.is_empty() {
        let message = "a table cannot be generic: its rows are stored under one name";
        return Err(Error::new_spanned(&input.generics, message));
    }
    check_key(&key)?;
    let mut table = Table {
        name: snake_case(&input.ident),
        is_watchable: false,
        key,
        indexes: Vec::new(),
    };
    for attribute in attributes("table") {
        attribute.parse_nested_meta(|meta| table.parse_option(&meta))?;
    }
    for attribute in attributes("index") {
        attribute.parse_nested_meta(|meta| {
            if meta.path.is_ident("unique") && meta.input.peek(token::Paren) {
                meta.parse_nested_meta(|meta| table.parse_index(&meta, fields, true))
            } else {
                table.parse_index(&meta, fields, false)
            }
        })?;
    }
    let indexes = table.indexes.iter();
    let indexes: Vec<_> = indexes.map(|one| (&one.ident, one.fields.len())).collect();
    let mut relations = relations::declare(&input.attrs, fields, &indexes)?;
    for index in &table.indexes {
        relations.extend(index.refinements.declare(&index.ident.unraw().to_string()));
    }
    Ok(table.expand(input, fields, &relations))
}

/// Explains the usual mistakes. The trait `PrimaryKeyField` also finds those behind aliases and newtypes.
fn check_key(key: &[&Field]) -> Result<()> {
    for (place, field) in key.iter().enumerate() {
        let problem = match last_name(&field.ty).as_deref() {
            _ if field.is_secret => "be secret: messages, watches and tools show it",
            _ if place == MOST_KEY_FIELDS => "have more than 6 fields",
            _ if field.default.is_some() => "have a default",
            Some("Option") => "be optional",
            Some("f32" | "f64") => "be a float: equal numbers can have different bits",
            _ => continue,
        };
        let message = format!("a primary key cannot {problem}");
        return Err(Error::new_spanned(&field.member, message));
    }
    Ok(())
}

impl<'fields> Table<'fields> {
    fn parse_option(&mut self, meta: &ParseNestedMeta) -> Result<()> {
        if meta.path.is_ident("watchable") {
            self.is_watchable = true;
        } else if meta.path.is_ident("name") {
            let literal: LitStr = meta.value()?.parse()?;
            self.name = literal.value();
            let fits = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-');
            if self.name.is_empty() || !self.name.bytes().all(fits) {
                let message = "a table's name has lowercase letters, digits, `_` and `-`";
                return Err(Error::new_spanned(literal, message));
            }
        } else {
            return Err(meta.error("expected `name = \"…\"` or `watchable`"));
        }
        Ok(())
    }

    fn parse_index(
        &mut self,
        meta: &ParseNestedMeta,
        all: &'fields [Field],
        is_unique: bool,
    ) -> Result<()> {
        let expected = "expected `name = field`, `name = (field, …)`, or these in `unique(…)`";
        let ident = meta.path.require_ident()?.clone();
        let expected = || Error::new(ident.span(), expected);
        let input = meta.value().map_err(|_| expected())?;
        let (fields, refinements) = Refinements::parse(input, all)?;
        if fields.is_empty() {
            return Err(expected());
        }
        let name = |field: &&'fields Field| field.name();
        for other in &self.indexes {
            if other.ident == ident {
                return Err(Error::new(ident.span(), "two indexes have this name"));
            }
            let has_same_fields = other.fields.iter().map(name).eq(fields.iter().map(name));
            if has_same_fields
                && other.is_unique == is_unique
                && other.refinements.is_like(&refinements)
            {
                let message = format!("the index `{}` has the same entries", other.ident);
                return Err(Error::new(ident.span(), message));
            }
        }
        self.indexes.push(Index {
            ident,
            fields,
            is_unique,
            refinements,
        });
        Ok(())
    }

    fn expand(
        &self,
        input: &DeriveInput,
        fields: &[Field],
        relations: &TokenStream,
    ) -> TokenStream {
        let (ident, name, watchable) = (&input.ident, &self.name, self.is_watchable);
        let (id, columns) = (fnv(name), columns(input, fields));
        let key_names = self.key.iter().map(|field| field.name());
        let key_types = self.key.iter().map(|field| &field.ty);
        let key_fields = key_types
            .clone()
            .rfold(quote!(()), |rest, ty| quote!((#ty, #rest)));
        let key_bounds = self.key.iter().map(|Field { ty, .. }| {
            quote_spanned!(ty.span() => ::hostd_sdk::__private::__sdk::require_primary::<#ty>();)
        });
        let indexed = self.indexes.iter().flat_map(|index| &index.fields);
        let members = self.key.iter().chain(indexed).map(|field| &field.member);
        let infos = self.indexes.iter().map(Index::info);
        let numbered = self.indexes.iter().zip(1..);
        let constants = numbered.map(|(index, number)| index.constant(input, number));
        let row = quote! {
            #[automatically_derived]
            impl ::hostd_sdk::table::Row for #ident {
                const TABLE: ::hostd_sdk::table::TableInfo = ::hostd_sdk::table::TableInfo {
                    name: #name,
                    key: &[#(#key_names),*],
                    indexes: &[#(#infos),*],
                    watchable: #watchable,
                    row: |types| {
                        #relations
                        <Self as ::hostd_sdk::Value>::value_type(types)
                    },
                };
                const __ID: u32 = #id;
                #[allow(unused_parens, reason = "a key of one field is not a tuple")]
                type Key = (#(#key_types),*);
                type KeyFields = #key_fields;
                type __Columns = __Columns;

                fn __check_keys(&self) {
                    #(#key_bounds)*
                    #(::hostd_sdk::__private::__sdk::check_indexed(&self.#members);)*
                }
            }
        };
        quote! {
            const _: () = { #columns #row };

            #[allow(dead_code, reason = "a unique index is of use without queries")]
            impl #ident {
                #(#constants)*
            }
        }
    }
}

/// The struct whose fields the closure of `select` chooses from.
fn columns(input: &DeriveInput, fields: &[Field]) -> TokenStream {
    let columns = fields.iter().map(|field| {
        let (visibility, member, ty) = (&field.visibility, &field.member, &field.ty);
        let (ty, tag) = (replace_self(quote!(#ty), &input.ident), field.tag());
        quote!(#visibility #member: ::hostd_sdk::table::Column<#ty, #tag>)
    });
    let visibility = &input.vis;
    quote! {
        #[doc(hidden)]
        #[allow(dead_code, non_snake_case, reason = "it mirrors the row")]
        #visibility struct __Columns { #(#columns),* }
    }
}

fn replace_self(tokens: TokenStream, name: &Ident) -> TokenStream {
    let replace = |token| match token {
        TokenTree::Ident(ident) if ident == "Self" => name.clone().into(),
        TokenTree::Group(group) => {
            Group::new(group.delimiter(), replace_self(group.stream(), name)).into()
        }
        other => other,
    };
    tokens.into_iter().map(replace).collect()
}

impl Index<'_> {
    fn info(&self) -> TokenStream {
        let (name, unique) = (self.ident.unraw().to_string(), self.is_unique);
        let fields = self.fields.iter().map(|field| field.name());
        quote!(::hostd_sdk::table::IndexInfo { name: #name, fields: &[#(#fields),*], unique: #unique })
    }

    /// `(A, (B, ()))`, with the type of its items for a list.
    fn types(&self) -> TokenStream {
        let fields = self.fields.iter().map(
            |Field { ty, .. }| quote_spanned!(ty.span() => <#ty as ::hostd_sdk::table::IndexField>),
        );
        let end = fields
            .clone()
            .fold(quote!(()), |other, field| quote!(#field::ListOr<#other>));
        fields.rfold(end, |rest, field| quote!((#field::Item, #rest)))
    }

    fn constant(&self, input: &DeriveInput, number: u32) -> TokenStream {
        let name = self.ident.unraw().to_string().to_uppercase();
        let name = format_ident!("{name}", span = self.ident.span());
        let names: Vec<_> = self.fields.iter().map(|field| field.name()).collect();
        let doc = format!("The index by `{}`.", names.join("`, `"));
        let (visibility, types) = (&input.vis, self.types());
        quote! {
            #[doc = #doc]
            #visibility const #name: ::hostd_sdk::table::Index<Self, #types> =
                ::hostd_sdk::table::Index::new(#number);
        }
    }
}
