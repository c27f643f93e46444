//! The imports by which a plugin learns who calls.

use serde::de::{DeserializeOwned, IgnoredAny};
use wasmtime::component::WasmStr;

use crate::sandbox::host::{Interface, charge};

/// The import `wit/caller.wit`: who calls.
pub(crate) fn add_caller(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("identity", |mut store, (): ()| {
        store.data_mut().scope.asked_caller = true;
        let identity = store.data_mut().scope.task()?.caller.clone();
        charge(&mut store, identity.len())?;
        Ok((identity,))
    })
}

/// The import `wit/claims.wit`: the claims of an end user's token.
pub(crate) fn add_claims(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("claim", |mut store, (name,): (WasmStr,)| {
        let name = name.to_str(&store)?.into_owned();
        let scope = &mut store.data_mut().scope;
        scope.asked_caller = true;
        let claims = &scope.task()?.claims.json;
        let (value, bytes) = (find(claims, &name), name.len() + claims.len());
        charge(&mut store, bytes)?;
        Ok((value,))
    })
}

/// A member of a JSON object. Other values than strings are cut out of the text and not written anew, because how a library
/// writes numbers can differ between the versions of hostd in a cluster.
fn find(object: &str, name: &str) -> Option<String> {
    let mut rest = object.trim_start().strip_prefix('{')?;
    loop {
        let (member, after) = first::<String>(rest)?;
        let value = after.strip_prefix(':')?.trim_start();
        let (_, after) = first::<IgnoredAny>(value)?;
        if member == name {
            return match value[..value.len() - after.len()].trim_end() {
                "null" => None,
                text if text.starts_with('"') => serde_json::from_str(text).ok(),
                other => Some(other.to_owned()),
            };
        }
        rest = after.strip_prefix(',')?;
    }
}

/// The JSON value with which a text begins, and what follows it.
fn first<T: DeserializeOwned>(text: &str) -> Option<(T, &str)> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter();
    let value = values.next()?.ok()?;
    Some((value, text.get(values.byte_offset()..)?.trim_start()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_comes_as_it_is_and_any_other_value_as_json() {
        let claims = r#"{"a":{"email":"inner"}, "email" : "zo\u00eb@x" ,"n":1e16,"no":null,"roles":["a","b"],"yes":true}"#;
        for (name, expected) in [
            ("a", Some(r#"{"email":"inner"}"#)),
            ("email", Some("zoë@x")),
            ("n", Some("1e16")),
            ("roles", Some(r#"["a","b"]"#)),
            ("yes", Some("true")),
            ("no", None),
            ("Email", None),
            ("", None),
        ] {
            assert_eq!(find(claims, name).as_deref(), expected, "{name}");
        }
        for claims in ["", "{}", "[1]", r#"{"a""#, r#"{"a":"#, r#"{"a":tru}"#] {
            assert_eq!(find(claims, "a"), None, "{claims}");
        }
    }
}
