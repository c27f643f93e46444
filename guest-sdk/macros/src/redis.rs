//! Turns `redis_reply`, `blocks` and `options` in a command's attribute `schema` into the SDK's `RedisInfo`.
//!
//! This only splits the JSON into members, which spares every plugin the build of a JSON parser. hostd checks all of it when it
//! reads the schema.

use proc_macro2::TokenStream;
use quote::quote;
use syn::Ident;

/// The `RedisInfo` for a command's members in the schema. An error says what was expected.
pub(crate) fn info(schema: &str) -> Result<TokenStream, String> {
    let schema = format!("{{{schema}}}");
    let reply = member(&schema, "redis_reply").unwrap_or("{}");
    let (shape_if, shape) = if reply.starts_with('{') {
        let count = member(reply, "if_arguments").map(number).transpose()?;
        let then = shape(member(reply, "then"))?;
        let shape_if = count.map(|count| quote!((#count, #then)));
        (optional(shape_if), shape(member(reply, "else"))?)
    } else {
        (optional(None), shape(Some(reply))?)
    };
    let blocking = member(&schema, "blocks").map_or_else(|| quote!(Never), blocking);

    let options = member(&schema, "options").unwrap_or("{}");
    let from = member(options, "from").map_or(Ok(0), number)?;
    let values = members(member(options, "values").unwrap_or("{}")).into_iter();
    let values = values.map(|(keyword, count)| number(count).map(|n| quote!((#keyword, #n))));
    let values = values.collect::<Result<Vec<_>, _>>()?;
    let until = member(options, "until").and_then(text);
    let until = optional(until.map(|keyword| quote!(#keyword)));
    Ok(quote! {
        __sdk::RedisInfo {
            shape_if: #shape_if,
            shape: #shape,
            blocking: ::hostd_sdk::Blocking::#blocking,
            options_from: #from,
            option_values: &[#(#values),*],
            options_until: #until,
        }
    })
}

/// `ReplyShape::NullableMap` for `"nullable_map"`. The compiler refuses a name that is no variant.
fn shape(value: Option<&str>) -> Result<TokenStream, String> {
    let value = value.unwrap_or(r#""plain""#);
    let mut name = String::new();
    for word in text(value).unwrap_or_default().split('_') {
        let mut letters = word.chars();
        name.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        name.extend(letters);
    }
    let variant: Ident =
        syn::parse_str(&name).map_err(|_| format!("expected a reply shape, found {value}"))?;
    Ok(quote!(::hostd_sdk::ReplyShape::#variant))
}

/// The variant of `Blocking` for the value of `blocks`.
fn blocking(blocks: &str) -> TokenStream {
    let timeout = members(member(blocks, "timeout").unwrap_or("{}"));
    let keyword = match timeout.first() {
        Some((_unit, argument)) => text(argument),
        None => Some("WAIT"),
    };
    keyword.map_or_else(|| quote!(Always), |keyword| quote!(WithOption(#keyword)))
}

fn optional(value: Option<TokenStream>) -> TokenStream {
    value.map_or_else(
        || quote!(::core::option::Option::None),
        |value| quote!(::core::option::Option::Some(#value)),
    )
}

fn number(value: &str) -> Result<usize, String> {
    value
        .parse()
        .map_err(|_| format!("expected a count or a position, found {value}"))
}

/// The content of a string. Escapes stay as they are: names and keywords need none.
fn text(value: &str) -> Option<&str> {
    value.strip_prefix('"')?.strip_suffix('"')
}

/// The value of an object's member. `null` counts as absent.
fn member<'json>(object: &'json str, name: &str) -> Option<&'json str> {
    let (_, value) = members(object).into_iter().find(|one| one.0 == name)?;
    (value != "null").then_some(value)
}

/// The names and values of an object's members. Other values have none.
fn members(object: &str) -> Vec<(&str, &str)> {
    let mut members = Vec::new();
    let (mut depth, mut in_string, mut start, mut name) = (0, false, 1, None);
    let mut chars = object.char_indices();
    while let Some((index, char)) = chars.next() {
        match char {
            '\\' => _ = chars.next(),
            '"' => in_string = !in_string,
            _ if in_string => {}
            '{' | '[' => depth += 1,
            ':' if depth == 1 => {
                name = object.get(start..index).map(str::trim).and_then(text);
                start = index + 1;
            }
            ',' | '}' if depth == 1 => {
                members.extend(name.take().zip(object.get(start..index).map(str::trim)));
                start = index + 1;
            }
            '}' | ']' => depth -= 1,
            _ => {}
        }
    }
    members
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_split_only_at_their_own_commas() {
        let object = r#"{ "a" : [1, {"b": 2}], "c:d":"\\\", é}" , "e": {"a": {}} }"#;
        assert_eq!(
            members(object),
            [
                ("a", r#"[1, {"b": 2}]"#),
                ("c:d", r#""\\\", é}""#),
                ("e", r#"{"a": {}}"#)
            ]
        );
        assert_eq!(member(object, "b"), None);
        assert_eq!(member(r#"{"blocks": null}"#, "blocks"), None);
        assert_eq!(members(r#""wait""#), []);
    }

    #[test]
    fn mistakes_are_explained() {
        for (schema, expected) in [
            (r#""redis_reply": 1"#, "a reply shape"),
            (r#""redis_reply": "a set""#, "a reply shape"),
            (r#""redis_reply": {"if_arguments": "2"}"#, "a count"),
            (r#""options": {"values": {"BY": -1}}"#, "a count"),
        ] {
            assert!(info(schema).unwrap_err().contains(expected), "{schema}");
        }
    }
}
