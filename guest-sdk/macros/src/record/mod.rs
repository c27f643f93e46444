//! Implements `#[derive(Record)]`.

mod refinements;
mod relations;
mod shape;
mod table;
mod variants;

use proc_macro2::{TokenStream, TokenTree};
use quote::{ToTokens as _, quote};
use shape::{Kind, Shape};
use syn::ext::IdentExt as _;
use syn::{Attribute, Data, DeriveInput, Error, Fields, Ident, Result, Type, parse_quote};

use crate::parameter::last_name;
use crate::schema::snake_case;

/// The code that differs between structs and enums.
struct Parts {
    /// Whether the schema has the type under its name.
    is_named: bool,
    describe: TokenStream,
    encode: TokenStream,
    decode: TokenStream,
    reply: TokenStream,
    tally: TokenStream,
    from_reply: TokenStream,
    /// The value of `FromReply::IS_OPTION`.
    is_option: TokenStream,
    /// Further methods of `Value`.
    more_methods: TokenStream,
    /// Implementations of further traits.
    more_items: TokenStream,
}

pub(crate) fn derive(item: TokenStream) -> Result<TokenStream> {
    let mut input: DeriveInput = syn::parse2(item)?;
    if let Some(lifetime) = input.generics.lifetimes().next() {
        let message = "a record owns its fields: use `String` for `&str`";
        return Err(Error::new_spanned(lifetime, message));
    }
    for parameter in input.generics.type_params_mut() {
        parameter.bounds.push(parse_quote!(::hostd_sdk::Value));
    }
    let parts = match &input.data {
        Data::Struct(data) => struct_parts(&input, &data.fields)?,
        Data::Enum(data) => variants::parts(&input, data)?,
        Data::Union(_) => {
            let message = "a record is a struct or an enum";
            return Err(Error::new_spanned(&input.ident, message));
        }
    };
    let (value, others) = (value(&input, &parts), traits_from_value(&input));
    let more_items = parts.more_items;
    let registration = register_secrets(&input);
    Ok(quote!(#value #others #more_items #registration))
}

/// Puts a type with a secret field into the schema, also if only a map or an untyped reply holds it.
fn register_secrets(input: &DeriveInput) -> Option<TokenStream> {
    let has_secret = |fields: &Fields| {
        let mut attributes = fields.iter().flat_map(|field| &field.attrs);
        attributes.any(|attribute| attribute.path().is_ident("secret"))
    };
    let is_needed = match &input.data {
        Data::Struct(data) => has_secret(&data.fields),
        Data::Enum(data) => data.variants.iter().any(|one| has_secret(&one.fields)),
        Data::Union(_) => false,
    };
    let ident = &input.ident;
    (is_needed && input.generics.params.is_empty())
        .then(|| quote!(::hostd_sdk::__register_stored_type!(#ident, "");))
}

fn struct_parts(input: &DeriveInput, fields: &Fields) -> Result<Parts> {
    refuse_others(&input.attrs, &table::ATTRIBUTES)?;
    let shape = Shape::parse(
        fields,
        &["key", "secret", "rename", "default_value", "references"],
    )?;
    let (pattern, encode, reply) = (shape.pattern(&quote!(Self)), shape.encode(), shape.reply());
    let tally = shape.tally();
    let mut parts = Parts {
        is_named: true,
        describe: shape.describe(),
        encode: quote!(let #pattern = self; #encode),
        decode: shape.decode(&quote!(Self)),
        reply: quote!(let #pattern = self; #reply),
        tally: quote!(let #pattern = self; #tally),
        from_reply: shape.read_reply(&quote!(Self)),
        is_option: quote!(false),
        more_methods: quote!(),
        more_items: table::expand(input, &shape.fields)?,
    };
    if shape.kind == Kind::Transparent {
        make_transparent(input, &shape.fields[0].ty, &mut parts);
    } else {
        parts.more_items.extend(compound_argument(input));
    }
    Ok(parts)
}

/// A newtype is what it holds: in the schema, as a field, as an argument and in keys.
fn make_transparent(input: &DeriveInput, inner: &Type, parts: &mut Parts) {
    // Without a name, the description of a type that contains itself would never end.
    parts.is_named = mentions(inner.to_token_stream(), &input.ident);
    parts.more_methods = quote! {
        fn encode_field(&self, tag: u32, out: &mut ::std::vec::Vec<u8>) {
            ::hostd_sdk::Value::encode_field(&self.0, tag, out);
        }

        fn decode_field(bytes: ::core::option::Option<&[u8]>) -> ::core::option::Option<Self> {
            ::hostd_sdk::Value::decode_field(bytes).map(Self)
        }

        fn is_left_out(&self) -> bool {
            ::hostd_sdk::Value::is_left_out(&self.0)
        }
    };
    parts.is_option = quote!(<#inner as ::hostd_sdk::FromReply>::IS_OPTION);
    if is_compound(inner) {
        parts.more_items.extend(compound_argument(input));
        return;
    }
    let argument = quote! {
        const TYPE: ::hostd_sdk::ArgumentType = <#inner as ::hostd_sdk::Argument>::TYPE;
        const IS_KEY: bool = <#inner as ::hostd_sdk::Argument>::IS_KEY;
        const IS_COMPOUND: bool = <#inner as ::hostd_sdk::Argument>::IS_COMPOUND;

        fn parse(bytes: ::std::vec::Vec<u8>) -> ::core::result::Result<Self, &'static str> {
            <#inner as ::hostd_sdk::Argument>::parse(bytes).map(Self)
        }

        fn argument_type(
            types: &mut ::hostd_sdk::schema::Types,
        ) -> ::core::option::Option<::hostd_sdk::schema::Type> {
            <#inner as ::hostd_sdk::Argument>::argument_type(types)
        }
    };
    let key = quote! {
        const IS_HOSTS_ENCODING: bool = <#inner as ::hostd_sdk::table::KeyField>::IS_HOSTS_ENCODING;

        fn write_key(&self, out: &mut ::std::vec::Vec<u8>) {
            ::hostd_sdk::table::KeyField::write_key(&self.0, out);
        }

        fn is_absent(&self) -> bool {
            ::hostd_sdk::table::KeyField::is_absent(&self.0)
        }
    };
    parts.more_items.extend([
        implement(input, quote!(Argument), Some(inner), argument),
        implement(input, quote!(table::KeyField), Some(inner), key),
        implement(input, quote!(table::PrimaryKeyField), Some(inner), quote!()),
        implement(input, quote!(table::ListItem), None, quote!()),
        implement(
            input,
            quote!(table::Summable),
            Some(inner),
            quote!(
                type Sum = Self;
            ),
        ),
    ]);
}

/// Whether a type is a list, a tuple or a map. These have no `Argument` to which a newtype could delegate.
fn is_compound(ty: &Type) -> bool {
    match last_name(ty).as_deref() {
        Some("Vec") => !ty.to_token_stream().to_string().ends_with("Vec < u8 >"),
        Some(name) => name == "BTreeMap",
        None => matches!(ty, Type::Tuple(tuple) if !tuple.elems.is_empty()),
    }
}

fn mentions(tokens: TokenStream, name: &Ident) -> bool {
    tokens.into_iter().any(|token| match token {
        TokenTree::Ident(ident) => ident == *name || ident == "Self",
        TokenTree::Group(group) => mentions(group.stream(), name),
        _ => false,
    })
}

/// Implements the SDK's trait at `path`. With `inner`, only if that type implements it too.
fn implement(
    input: &DeriveInput,
    path: TokenStream,
    inner: Option<&Type>,
    body: TokenStream,
) -> TokenStream {
    let mut generics = input.generics.clone();
    if let Some(inner) = inner {
        // Without `for`, a bound that does not hold is an error.
        let bound = parse_quote!(for<'any> #inner: ::hostd_sdk::#path);
        generics.make_where_clause().predicates.push(bound);
    }
    let (ident, (parameters, arguments, bounds)) = (&input.ident, generics.split_for_impl());
    quote! {
        #[automatically_derived]
        impl #parameters ::hostd_sdk::#path for #ident #arguments #bounds { #body }
    }
}

fn value(input: &DeriveInput, parts: &Parts) -> TokenStream {
    let Parts {
        describe,
        encode,
        decode,
        reply,
        tally,
        from_reply,
        is_option,
        more_methods,
        ..
    } = parts;
    let name = input.ident.unraw().to_string();
    let describe = if parts.is_named {
        quote!(types.named::<Self>(#name, |types| #describe))
    } else {
        describe.clone()
    };
    let body = quote! {
        fn value_type(types: &mut ::hostd_sdk::schema::Types) -> ::hostd_sdk::schema::Type {
            #describe
        }

        fn encode(&self, out: &mut ::std::vec::Vec<u8>) {
            #encode
        }

        fn decode(bytes: &[u8]) -> ::core::option::Option<Self> {
            #decode
        }

        fn reply(self, out: &mut ::hostd_sdk::__private::ReplyBuffer) -> ::hostd_sdk::Result<()> {
            #reply
            ::core::result::Result::Ok(())
        }

        fn __tally(&self, tally: &mut ::hostd_sdk::__private::__sdk::Tally) {
            #tally
        }

        #more_methods
    };
    let from_reply = quote! {
        const IS_OPTION: bool = #is_option;

        fn from_reply(reply: ::hostd_sdk::Reply) -> ::hostd_sdk::Result<Self> {
            #from_reply
        }
    };
    TokenStream::from_iter([
        implement(input, quote!(Value), None, body),
        implement(input, quote!(FromReply), None, from_reply),
    ])
}

/// The traits for replies and for the other collections.
fn traits_from_value(input: &DeriveInput) -> TokenStream {
    let describe = quote! {
        (types: &mut ::hostd_sdk::schema::Types) -> ::hostd_sdk::schema::Type {
            <Self as ::hostd_sdk::Value>::value_type(types)
        }
    };
    let reply = quote! {
        fn into_reply(self, out: &mut ::hostd_sdk::__private::ReplyBuffer) -> ::hostd_sdk::Result<()> {
            ::hostd_sdk::Value::reply(self, out)
        }

        fn reply_type #describe

        ::hostd_sdk::__encoded_as_value!();
    };
    let encode = quote! {
        fn encode_value(&self, out: &mut ::std::vec::Vec<u8>) {
            ::hostd_sdk::__private::write_child(self, out);
        }
    };
    // A newtype or a tuple struct has the schema of what it holds, which is stored otherwise when it stands alone.
    let stored = match &input.data {
        syn::Data::Struct(data) if !matches!(data.fields, syn::Fields::Named(_)) => quote! {
            (types: &mut ::hostd_sdk::schema::Types) -> ::hostd_sdk::schema::Type {
                let ty = <Self as ::hostd_sdk::Value>::value_type(types);
                let field = ::hostd_sdk::schema::Field { name: "0", ty, secret: false, summary: "" };
                ::hostd_sdk::schema::Type::Record(::std::vec![field])
            }
        },
        _ => describe,
    };
    let decode = quote! {
        fn decode_value(input: &mut &[u8]) -> ::core::option::Option<Self> {
            ::hostd_sdk::__private::read_child(input)
        }

        fn stored_type #stored
    };
    TokenStream::from_iter([
        implement(input, quote!(IntoReply), None, reply),
        implement(input, quote!(state::EncodeValue), None, encode),
        implement(input, quote!(state::StateValue), None, decode),
    ])
}

/// An argument that callers give as JSON, and that the host passes on in the value encoding.
fn compound_argument(input: &DeriveInput) -> TokenStream {
    let wanted = format!("of the type {}", input.ident.unraw());
    let body = quote! {
        const TYPE: ::hostd_sdk::ArgumentType = ::hostd_sdk::ArgumentType::Text;
        const IS_COMPOUND: bool = true;

        fn parse(bytes: ::std::vec::Vec<u8>) -> ::core::result::Result<Self, &'static str> {
            <Self as ::hostd_sdk::Value>::decode(&bytes).ok_or(#wanted)
        }

        fn argument_type(
            types: &mut ::hostd_sdk::schema::Types,
        ) -> ::core::option::Option<::hostd_sdk::schema::Type> {
            ::core::option::Option::Some(<Self as ::hostd_sdk::Value>::value_type(types))
        }
    };
    implement(input, quote!(Argument), None, body)
}

/// Refuses this macro's attributes, except the `allowed` ones. The compiler accepts each of them anywhere in the item.
fn refuse_others(attributes: &[Attribute], allowed: &[&str]) -> Result<()> {
    const PLACES: [(&str, &str); 9] = [
        ("table", "a struct"),
        ("index", "a struct"),
        ("key", "a named field of a struct"),
        ("secret", "a named field"),
        ("rename", "a named field or a variant"),
        ("default_value", "a named field"),
        ("ordered", "an enum"),
        ("references", "a table or one of its fields"),
        ("totals", "a struct"),
    ];
    for (name, place) in PLACES.iter().filter(|(name, _)| !allowed.contains(name)) {
        if let Some(attribute) = attributes.iter().find(|one| one.path().is_ident(name)) {
            let message = format!("#[{name}] belongs on {place}");
            return Err(Error::new_spanned(attribute, message));
        }
    }
    Ok(())
}

/// FNV-1a with 32 bits.
pub(crate) fn fnv(text: &str) -> u32 {
    let mix = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    text.bytes().fold(0x811c_9dc5, mix)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_refused(item: &str, advice: &str) {
        let error = derive(item.parse().unwrap()).unwrap_err().to_string();
        assert!(error.contains(advice), "{item}: {error}");
    }

    #[test]
    fn mistakes_in_a_type_are_explained() {
        for (item, advice) in [
            ("struct A { #[key] a: Option<u8> }", "cannot be optional"),
            ("struct A { #[key] a: f64 }", "cannot be a float"),
            ("struct A { #[key] #[secret] a: u8 }", "cannot be secret"),
            ("struct A { #[key(1)] a: u8 }", "takes no arguments"),
            ("struct A<T> { #[key] a: T }", "cannot be generic"),
            ("struct A<'a> { a: &'a str }", "owns its fields"),
            ("#[table(watchable)] struct A {}", "needs a primary key"),
            ("struct A(#[key] u8);", "a named field of a struct"),
            ("struct A(#[secret] u8);", "on a named field"),
            ("struct A { #[index] a: u8 }", "belongs on a struct"),
            ("struct A { #[rename = \"b\"] a: u8 }", "the stored name"),
            ("struct A { #[rename(\"b\")] a: u8, b: u8 }", "same tag"),
            ("struct A { aclcz: u8, akjxe: u8 }", "same tag"),
            ("enum A { B { #[key] a: u8 } }", "a named field of a struct"),
            ("enum A { AB, Ab }", "same tag"),
            ("enum A {}", "needs a variant"),
            ("#[ordered] enum A { B(u8) }", "cannot have values"),
            ("#[ordered] struct A {}", "belongs on an enum"),
            ("struct A { #[default_value] a: u8 }", "expected a value"),
            ("struct A { #[default_value(1)] a: Option<u8> }", "`None`"),
            ("struct A { #[default_value(T)] a: Time }", "`Timestamp`"),
            (
                "struct A { #[default_value(1.5)] a: Decimal<2> }",
                "decimal!(1.5)",
            ),
            (
                "struct A { #[key] #[default_value(1)] a: u8 }",
                "have a default",
            ),
            ("struct A { #[references(B)] a: u8 }", "needs a primary key"),
        ] {
            assert_refused(item, advice);
        }
    }

    #[test]
    fn mistakes_in_the_attributes_of_a_table_are_explained() {
        for (attribute, advice) in [
            ("table(watched)", "`watchable`"),
            ("table(name = \"a/b\")", "lowercase letters"),
            ("index(a)", "`name = field`"),
            ("index(x = ())", "`name = field`"),
            ("index(x = (a, c))", "no field `c`"),
            ("index(x = (b, b))", "`b` already"),
            ("index(x = a, unique(x = b))", "two indexes have this name"),
            ("index(x = b, y = (b))", "`x` has the same entries"),
            ("index(x = upper(b))", "`lower(field)`"),
            ("index(x = b where c.is_none())", "no field `c`"),
            ("index(x = b where a > 1)", "joined by `&&`"),
            ("index(x = b where a == 1 || a == 2)", "joined by `&&`"),
            (
                "index(x = b where a == 1, y = b where a == 1)",
                "`x` has the same entries",
            ),
            ("references(B)", "`fields = (a, b)`"),
            ("references(\"b\")", "the other table's struct"),
            ("references(B, fields = c)", "no field `c`"),
            ("references(B, fields = b, on_delete = null)", "`cascade`"),
            ("references(B, fields = b, on_delete = absent)", "`Option`"),
            ("totals(x)", "no index `x`"),
            ("index(x = b)] #[totals(x, depth = 2)", "at most 1"),
            ("index(x = b)] #[totals(x, sum = b)", "`sums = "),
            ("index(x = b)] #[totals(x)] #[totals(x)", "totals already"),
        ] {
            let item = format!("#[{attribute}] struct A {{ #[key] a: u8, b: u8 }}");
            assert_refused(&item, advice);
        }
    }

    #[test]
    fn names_are_split_into_words() {
        for (ident, name) in [
            ("SoldOut", "sold_out"),
            ("HTTPError", "http_error"),
            ("OrderV1", "order_v1"),
            ("Utf8Text", "utf8_text"),
        ] {
            assert_eq!(snake_case(&syn::parse_str(ident).unwrap()), name);
        }
    }
}
