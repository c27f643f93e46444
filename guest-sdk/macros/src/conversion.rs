//! Typed migration of keys: reads the methods with `#[migrate_key(map = "…")]` and its relatives, and writes the code
//! that gives each row to one of them.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::{
    Attribute, Error, Expr, GenericArgument, Ident, ImplItemFn, PathArguments, Result, ReturnType,
    Type,
};

use crate::methods::{Methods, stored_parameters};
use crate::plugin::list;

/// The kinds of collections, as the attribute and the SDK's `Collection` name them.
const KINDS: [&str; 6] = ["map", "cell", "counter", "list", "table", "job"];

/// A method that converts the values of one collection.
pub(crate) struct Conversion {
    pub(crate) method: Ident,
    /// One of [`KINDS`].
    kind: Ident,
    /// The collection's name: a literal or a constant.
    name: Expr,
    /// The layouts that it converts. Empty if the attribute names none.
    from: Vec<Expr>,
    /// The old tables whose rows hostd adds to each row.
    join: Vec<Expr>,
    /// The old tables and fields whose data it may lose.
    drops: Vec<Expr>,
    takes_key: bool,
    /// The type as which it reads old values.
    old: Type,
}

impl Conversion {
    pub(crate) fn parse(method: &mut ImplItemFn, attribute: &Attribute) -> Result<Self> {
        let expected = "expected one of `map`, `cell`, `counter`, `list`, `table` and `job` with a name, such as \
                        `map = \"users\"`, and optionally `from = 1`, `join = [\"profiles\"]` and \
                        `drops = [\"users.phone\"]`";
        let mut collection: Option<(Ident, Expr)> = None;
        let (mut from, mut join, mut drops) = (Vec::new(), Vec::new(), Vec::new());
        attribute.parse_nested_meta(|meta| {
            let word = meta.path.require_ident()?;
            if word == "from" {
                match meta.value()?.parse()? {
                    Expr::Array(versions) => from.extend(versions.elems),
                    version => from.push(version),
                }
            } else if word == "join" {
                join.extend(list::<Expr>(&meta)?);
            } else if word == "drops" {
                drops.extend(list::<Expr>(&meta)?);
            } else if collection.is_none() && KINDS.iter().any(|kind| word == kind) {
                collection = Some((word.clone(), meta.value()?.parse()?));
            } else {
                return Err(meta.error(expected));
            }
            Ok(())
        })?;
        let (kind, name) = collection.ok_or_else(|| Error::new_spanned(attribute, expected))?;
        if let Some(name) = join.first().or(drops.first()).filter(|_| kind != "table") {
            let message = format!("`join` and `drops` are for tables; remove this for a {kind}");
            return Err(Error::new_spanned(name, message));
        }
        let is_map = kind == "map";
        let (takes_key, old) = match stored_parameters(method, 0)?.as_slice() {
            [old] => (false, old.clone()),
            [_, old] if is_map => (true, old.clone()),
            _ => {
                let with_key = if is_map { " or (key, old_value)" } else { "" };
                let message = format!("this method takes (old_value){with_key}");
                return Err(Error::new_spanned(&method.sig, message));
            }
        };
        check_result(method, is_map)?;
        Ok(Self {
            method: method.sig.ident.clone(),
            kind,
            name,
            from,
            join,
            drops,
            takes_key,
            old,
        })
    }

    fn converts(&self, version: &Expr) -> bool {
        self.from.is_empty() || self.from.contains(version)
    }

    /// Its `ConversionInfo`, if the schema has this kind of collection.
    fn info(&self, owner: &Ident) -> Option<TokenStream> {
        let Self {
            method,
            name,
            from,
            join,
            drops,
            old,
            ..
        } = self;
        let name = quote!(::hostd_sdk::__private::ConversionName(#name).text());
        let (subject, old) = if self.kind == "table" {
            let into = quote_spanned!(method.span() => ::hostd_sdk::__private::target_table(#owner::#method));
            (
                quote!(Table { name: #name, join: &[#(#join),*], into: #into }),
                quote!(<#old as ::hostd_sdk::Value>::value_type),
            )
        } else if self.kind == "job" {
            (
                quote!(Job(#name)),
                quote!(<#old as ::hostd_sdk::state::StateValue>::stored_type),
            )
        } else {
            return None;
        };
        Some(quote!(::hostd_sdk::__private::ConversionInfo {
            from: &[#(#from),*],
            subject: ::hostd_sdk::__private::ConversionSubject::#subject,
            drops: &[#(#drops),*],
            old: #old,
        }))
    }

    /// Code that adds to `converted` if the old row belongs to this method.
    fn branch(&self, owner: &Ident) -> TokenStream {
        let Self {
            method,
            kind,
            name,
            from,
            takes_key,
            ..
        } = self;
        let convert = if *takes_key {
            format_ident!("convert_entry", span = method.span())
        } else {
            format_ident!("convert_{kind}", span = method.span())
        };
        // Uses the method's span, so that an error about its types points to the method.
        let function = quote_spanned!(method.span() => #owner::#method);
        let version_fits =
            (!from.is_empty()).then(|| quote!([#(#from),*].contains(&from_version) &&));
        quote! {
            let collection =
                ::hostd_sdk::state::Collection::#kind(::core::convert::AsRef::<[u8]>::as_ref(&#name));
            if #version_fits collection.has(&key) {
                let rows = collection.#convert((key.clone(), value.clone()), #function)?;
                converted = ::core::option::Option::Some(collection.combine(converted, rows)?);
            }
        }
    }
}

/// The `drops` of a method that works on bytes. It is an error if the attribute has anything else.
pub(crate) fn only_drops(attribute: &Attribute) -> Result<Vec<Expr>> {
    let mut drops = Vec::new();
    if !matches!(attribute.meta, syn::Meta::Path(_)) {
        attribute.parse_nested_meta(|meta| {
            if !meta.path.is_ident("drops") {
                return Err(meta.error("expected `drops = [\"users.phone\"]`"));
            }
            drops.extend(list::<Expr>(&meta)?);
            Ok(())
        })?;
    }
    Ok(drops)
}

/// Refuses results that can be read in two ways. A migration cannot be undone, so the macro does not guess.
fn check_result(method: &ImplItemFn, is_map: bool) -> Result<()> {
    let ReturnType::Type(_, result) = &method.sig.output else {
        return Err(Error::new_spanned(
            &method.sig,
            "this method returns the new value, or a `Change`",
        ));
    };
    let result = argument_of("Result", result).unwrap_or(result);
    if argument_of("Option", result).is_some() {
        return Err(Error::new_spanned(
            result,
            "return a `hostd_sdk::state::Change`: `Change::Remove` removes the value, and \
             `Change::Keep(option)` stores an `Option`",
        ));
    }
    if is_map && matches!(result, Type::Tuple(tuple) if tuple.elems.len() == 2) {
        return Err(Error::new_spanned(
            result,
            "return a `hostd_sdk::state::Change`: `Change::Move(key, value)` changes the key, and \
             `Change::Keep((a, b))` stores a pair",
        ));
    }
    Ok(())
}

/// `T`, if the type is `name<T, …>`.
fn argument_of<'ty>(name: &str, ty: &'ty Type) -> Option<&'ty Type> {
    let Type::Path(path) = ty else { return None };
    let last = path.path.segments.last().filter(|one| one.ident == name)?;
    let PathArguments::AngleBracketed(arguments) = &last.arguments else {
        return None;
    };
    match arguments.args.first()? {
        GenericArgument::Type(argument) => Some(argument),
        _ => None,
    }
}

/// Checks that the methods and `migrates` fit together. Names and versions are compared as they are written.
pub(crate) fn check(methods: &Methods, migrates: &[Expr]) -> Result<()> {
    let conversions = &methods.conversions;
    if conversions.is_empty() {
        return Ok(());
    }
    if let Some(handler) = &methods.migrate {
        return Err(Error::new(
            handler.method.span(),
            "this method would never run: a plugin migrates either with #[migrate_key] or with #[migrate]",
        ));
    }
    for (index, one) in conversions.iter().enumerate() {
        check_versions(one, migrates)?;
        let overlaps = |other: &&Conversion| {
            let both = |version| one.converts(version) && other.converts(version);
            other.kind == one.kind && other.name == one.name && migrates.iter().any(both)
        };
        // Several conversions of a table split it.
        if one.kind != "table"
            && let Some(other) = conversions[..index].iter().find(overlaps)
        {
            let message = format!(
                "the method `{}` converts this {} already",
                other.method, one.kind
            );
            return Err(Error::new(one.method.span(), message));
        }
    }
    let forgotten = |version: &&Expr| !conversions.iter().any(|one| one.converts(version));
    match migrates.iter().find(forgotten) {
        Some(version) if methods.migrate_key.is_none() => Err(Error::new_spanned(
            version,
            "no method with #[migrate_key] has this version in `from`; if its layout needs no \
             change, list it in `reads`",
        )),
        _ => Ok(()),
    }
}

fn check_versions(conversion: &Conversion, migrates: &[Expr]) -> Result<()> {
    let Conversion { method, from, .. } = conversion;
    if migrates.is_empty() {
        return Err(Error::new(
            method.span(),
            "name the old layout: #[plugin(state_version = 2, migrates = [1])]",
        ));
    }
    if from.is_empty() && migrates.len() > 1 {
        return Err(Error::new(
            method.span(),
            "`migrates` has several versions: say which this method converts, with `from = 1` or \
             `from = [1, 2]`",
        ));
    }
    match from.iter().find(|version| !migrates.contains(version)) {
        Some(version) => Err(Error::new_spanned(
            version,
            "`migrates` of #[plugin] does not have this version",
        )),
        None => Ok(()),
    }
}

/// An expression of the type `&'static [ConversionInfo]`, for the schema.
pub(crate) fn describe(methods: &Methods) -> TokenStream {
    let infos = methods
        .conversions
        .iter()
        .filter_map(|one| one.info(&methods.owner));
    quote!(const { &[#(#infos),*] })
}

/// The override of `Plugin::migrate_key`, if the plugin migrates key by key. Rows of other collections go to the method
/// that takes bytes, or stay as they are.
pub(crate) fn migrate_key(methods: &Methods) -> Option<TokenStream> {
    let owner = &methods.owner;
    let others = match &methods.migrate_key {
        Some(method) => {
            quote!(MigratedKey::into_outcome(#owner::#method(from_version, key, value)))
        }
        None if methods.conversions.is_empty() => return None,
        None => quote!(MigratedKey::into_outcome((key, value))),
    };
    let branches = methods.conversions.iter().map(|one| one.branch(owner));
    let only_listed = methods.migrate_key.is_none()
        && (methods.conversions.iter()).all(|one| one.info(owner).is_some());
    let unlisted = methods
        .conversions
        .iter()
        .filter(|one| one.info(owner).is_none());
    let unlisted = unlisted.map(
        |Conversion {
             kind, name, from, ..
         }| {
            let name = format!("{kind} {}", quote!(#name));
            quote!((#name, &[#(#from),*]))
        },
    );
    Some(quote! {
        const CONVERTS_ONLY_LISTED: bool = #only_listed;
        const OTHER_CONVERSIONS: &'static [(&'static str, &'static [u32])] = &[#(#unlisted),*];

        #[allow(unused_variables, reason = "there may be only one old version")]
        fn migrate_key(
            from_version: u32,
            key: ::std::vec::Vec<u8>,
            value: ::std::vec::Vec<u8>,
        ) -> ::hostd_sdk::Result<::std::vec::Vec<(::std::vec::Vec<u8>, ::std::vec::Vec<u8>)>> {
            #[allow(unused_mut, reason = "there may be no typed conversion")]
            let mut converted = ::core::option::Option::None;
            #(#branches)*
            converted.map_or_else(|| #others, ::core::result::Result::Ok)
        }
    })
}

#[cfg(test)]
mod tests {
    use crate::expand::{commands, plugin};

    /// The error for a plugin with these `migrates` and methods, or nothing.
    fn error(migrates: &str, methods: &str) -> String {
        let arguments = format!("migrates = [{migrates}]").parse().unwrap();
        let block = format!("impl Plugin {{ {methods} }}").parse().unwrap();
        let error = plugin(arguments, block).err();
        error.map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn mistakes_in_a_method_are_explained() {
        for (arguments, signature, advice) in [
            ("set = A", "(old: A) -> B", "expected one of `map`"),
            ("from = 1", "(old: A) -> B", "expected one of `map`"),
            (
                "map = A, cell = A",
                "(old: A) -> B",
                "expected one of `map`",
            ),
            ("map = A, join = [B]", "(old: A) -> B", "are for tables"),
            ("job = A, drops = [B]", "(old: A) -> B", "are for tables"),
            ("drops = [B]", "(old: A) -> B", "name what this method"),
            ("map = A", "() -> B", "(old_value) or (key, old_value)"),
            ("cell = A", "(key: K, old: A) -> B", "takes (old_value)"),
            ("map = A", "(key: &str, old: A) -> B", "by value"),
            ("map = A", "(ctx: &Context, old: A) -> B", "no context"),
            ("map = A", "(&self, old: A) -> B", "no `self`"),
            ("map = A", "(old: A)", "returns the new value"),
            ("map = A", "(old: A) -> Option<B>", "Change::Remove"),
            (
                "cell = A",
                "(old: A) -> Result<Option<B>>",
                "Change::Remove",
            ),
            ("map = A", "(key: K, old: A) -> (K, B)", "Change::Move"),
            (
                "map = A, from = 2",
                "(old: A) -> B",
                "does not have this version",
            ),
        ] {
            let method = format!("#[migrate_key({arguments})] fn a{signature} {{}}");
            let error = error("1", &method);
            assert!(error.contains(advice), "{method}: {error}");
        }
    }

    #[test]
    fn each_old_version_of_a_collection_has_one_method() {
        let any = "#[migrate_key(map = A)] fn any(old: A) -> B {}";
        let first = "#[migrate_key(map = A, from = 1)] fn first(old: A) -> B {}";
        let second = "#[migrate_key(map = A, from = 2)] fn second(old: A) -> B {}";
        let both = "#[migrate_key(map = A, from = [1, 2])] fn both(old: A) -> B {}";
        let whole = "#[migrate] fn whole(ctx: &Context, from: u32) {}";
        assert_eq!(error("1, 2", &[first, second].concat()), "");
        assert!(error("", any).contains("migrates = [1]"));
        assert!(error("1, 2", any).contains("`from = 1`"));
        assert!(error("1, 2", first).contains("`reads`"));
        assert!(error("1, 2", &[second, both].concat()).contains("`second` converts this map"));
        assert!(error("1", &[any, whole].concat()).contains("never run"));

        let group = format!("impl Group {{ {any} }}").parse().unwrap();
        let error = commands(proc_macro2::TokenStream::new(), group).unwrap_err();
        assert!(error.to_string().contains("#[plugin]"));
    }
}
