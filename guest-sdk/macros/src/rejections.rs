//! Finds the codes with which the methods of an `impl` block reject calls.
//!
//! It reads tokens and not syntax, so that it also sees into the arguments of macros.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens as _;
use syn::{Ident, ImplItem, ItemImpl, Lit};

/// What the body of each method mentions.
pub(crate) struct Rejections(BTreeMap<String, Mentions>);

#[derive(Default)]
struct Mentions {
    /// The literals of `Rejection::new("…", …)`.
    codes: Vec<String>,
    /// The names after `Self::`, or after the name of the block's type.
    methods: Vec<String>,
}

impl Rejections {
    pub(crate) fn find(block: &ItemImpl, owner: &Ident) -> Self {
        let methods = block.items.iter().filter_map(|item| {
            let ImplItem::Fn(method) = item else {
                return None;
            };
            let mut mentions = Mentions::default();
            mentions.read(method.block.to_token_stream(), owner);
            Some((method.sig.ident.to_string(), mentions))
        });
        Self(methods.collect())
    }

    /// The codes of a method, and of all methods that it reaches.
    pub(crate) fn of(&self, method: &Ident) -> BTreeSet<String> {
        let mut codes = BTreeSet::new();
        let mut seen = BTreeSet::new();
        let mut pending = vec![method.to_string()];
        while let Some(name) = pending.pop() {
            if let Some(mentions) = self.0.get(&name)
                && seen.insert(name)
            {
                codes.extend(mentions.codes.iter().cloned());
                pending.extend(mentions.methods.iter().cloned());
            }
        }
        codes
    }
}

impl Mentions {
    fn read(&mut self, tokens: TokenStream, owner: &Ident) {
        use TokenTree::{Group, Ident, Punct};

        let tokens: Vec<TokenTree> = tokens.into_iter().collect();
        for start in 0..tokens.len() {
            match &tokens[start..] {
                [Group(group), ..] => self.read(group.stream(), owner),
                [
                    Ident(ty),
                    Punct(first),
                    Punct(second),
                    Ident(name),
                    rest @ ..,
                ] if first.as_char() == ':' && second.as_char() == ':' => {
                    if ty == "Self" || ty == owner {
                        self.methods.push(name.to_string());
                    } else if ty == "Rejection" && name == "new" {
                        self.codes.extend(rest.first().and_then(first_literal));
                    }
                }
                _ => {}
            }
        }
    }
}

/// The first of a call's arguments, if it is a string literal and nothing more.
fn first_literal(arguments: &TokenTree) -> Option<String> {
    let TokenTree::Group(arguments) = arguments else {
        return None;
    };
    let mut tokens = arguments.stream().into_iter();
    match (tokens.next()?, tokens.next()?) {
        (TokenTree::Literal(literal), TokenTree::Punct(comma)) if comma.as_char() == ',' => {
            match Lit::new(literal) {
                Lit::Str(code) => Some(code.value()),
                _ => None,
            }
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use syn::parse_quote;

    use super::*;

    #[test]
    fn codes_are_found_through_calls_that_may_form_a_circle() {
        let block = parse_quote! {
            impl Shop {
                fn buy() {
                    ensure!(open, hostd_sdk::Rejection::new("closed", "it is closed"));
                    seats.map(Self::check);
                    Rejection::new(code, "not a literal");
                }
                fn check() { Shop::pay(); Other::unused(); }
                fn pay() { Self::check(); Rejection::new("declined", why) }
                fn unused() { Rejection::new("unused", "") }
            }
        };
        let codes = Rejections::find(&block, &parse_quote!(Shop)).of(&parse_quote!(buy));
        assert_eq!(Vec::from_iter(codes), ["closed", "declined"]);
    }
}
