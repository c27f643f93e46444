//! Variants that a plugin has added after its client was generated.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Mutex, PoisonError};

use super::{Decode, Encode, Input, Json, Mismatch};

/// Bytes that all different [`UnknownName`]s of a process may take. They are never freed.
const INTERNED_BYTES_MAX: usize = 16 << 20;

/// A variant of an enum with values that this client does not know. It can be sent back.
#[derive(Clone, PartialEq, Eq)]
pub struct UnknownVariant {
    name: String,
    json: Json,
}

impl UnknownVariant {
    /// Its name in the schema.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its typed JSON: `"name"`, or `{"name": value}`.
    ///
    /// A reply has no types, so a `bool` or a `time` in its value is an integer here, and a map whose keys look like text is
    /// an object. A node refuses the variant where that differs from typed JSON. Rows and messages are exact.
    pub fn json(&self) -> Json {
        self.json.clone()
    }
}

impl Decode for UnknownVariant {
    fn decode(input: Input) -> Result<Self, Mismatch> {
        let name = input.variant_name()?.to_owned();
        let json = input.into_json(&name);
        Ok(Self { name, json })
    }
}

/// A variant of an enum without values that this client does not know. It is interned, so that the enum is `Copy`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct UnknownName(&'static Interned);

#[derive(PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Interned {
    name: String,
    json: String,
}

impl UnknownName {
    /// Its name in the schema.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// As [`UnknownVariant::json`]. The new variant may be the enum's first with a value.
    pub fn json(&self) -> Json {
        serde_json::from_str(&self.0.json).unwrap_or_default()
    }
}

impl Decode for UnknownName {
    fn decode(input: Input) -> Result<Self, Mismatch> {
        static ALL: Mutex<(BTreeSet<&Interned>, usize)> = Mutex::new((BTreeSet::new(), 0));
        let UnknownVariant { name, json } = UnknownVariant::decode(input)?;
        let json = json.to_string();
        let new = Interned { name, json };
        let (all, bytes) = &mut *ALL.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = all.get(&new) {
            return Ok(Self(known));
        }
        let total = *bytes + size_of::<Interned>() + new.name.len() + new.json.len();
        if total > INTERNED_BYTES_MAX {
            return Err(Mismatch::unknown_variant(&new.name));
        }
        let new = &*Box::leak(Box::new(new));
        all.insert(new);
        *bytes = total;
        Ok(Self(new))
    }
}

macro_rules! unknown {
    ($($type:ty),*) => {$(
        impl Encode for $type {
            fn to_json(&self) -> Json {
                self.json()
            }
        }

        /// It leaves out the value, which may be secret.
        impl fmt::Debug for $type {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.name().fmt(formatter)
            }
        }
    )*};
}

unknown!(UnknownVariant, UnknownName);

#[cfg(test)]
mod tests {
    use hostd_protocol::Reply;
    use serde_json::json;

    use super::*;

    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Kind {
        Url,
        Other(UnknownName),
    }

    #[derive(Debug, PartialEq)]
    enum Link {
        Of(Kind),
        Other(UnknownVariant),
    }

    crate::typed::variants!(Kind { Url = "url" } else Other);
    crate::typed::variants!(Link { Of(value) = "of" } else Other);

    #[test]
    fn unknown_variants_of_a_row_go_back_as_they_came() {
        let value =
            json!({"flag": true, "count": 1, "text": "true", "none": null, "all": [[1.5, "/w=="]]});
        let links = json!([{"of": "url"}, {"of": "pdf"}, {"of": {"image": value}}, "new", {"new": null}, {"new": value}]);
        let input = Input::from_json(links.to_string().as_bytes()).unwrap();
        let decoded = Vec::<Link>::decode(input).unwrap();
        assert_eq!(decoded.to_json(), links);
        assert_eq!(
            format!("{decoded:?}"),
            r#"[Of(Url), Of(Other("pdf")), Of(Other("image")), Other("new"), Other("new"), Other("new")]"#
        );
    }

    #[test]
    fn an_unknown_variant_of_a_reply_becomes_typed_json() {
        let map = Reply::Map(vec![(Reply::Integer(1), Reply::Double(f64::INFINITY))]);
        let value = Reply::Array(vec![Reply::Bytes(b"a".into()), Reply::Ok, map]);
        let reply = Reply::Map(vec![(Reply::Bytes(b"new".into()), value)]);
        assert_eq!(
            Link::decode(reply.into()).unwrap().to_json(),
            json!({"new": ["YQ==", null, [[1, "Infinity"]]]})
        );
    }
}
