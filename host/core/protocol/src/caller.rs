//! Who has made a [call in the log](crate::Command::Call).

use std::borrow::Cow;
use std::fmt;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::ByteBuf;

use crate::codec::{self, PostcardError};
use crate::compat::principal as text;
use crate::principal::{Claims, can_have_claims};

/// The caller of a logged call: its identity, and what a node has verified for it. No client chooses any part of it.
///
/// It is encoded as one string of bytes: a text, or the byte 255 and the fields.
#[derive(Clone, PartialEq, Eq)]
pub struct Principal(pub(crate) Form);

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Form {
    /// An identity alone. Before cluster version 16, it can have [further parts](text).
    Text(String),
    Typed(Box<Fields>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fields {
    identity: String,
    claims: Option<Claims>,
    passwords: String,
}

/// No UTF-8 text has this byte.
const TYPED: u8 = 0xff;

impl Principal {
    /// A caller. Only end users and webhooks have `claims`.
    pub fn new(identity: &str, claims: Option<&Claims>) -> Self {
        Self::of(identity, claims, "")
    }

    /// The same caller, for a call in which a node has replaced the passwords at these places by hashes or verdicts.
    #[must_use]
    pub fn with_passwords(&self, places: &str) -> Self {
        Self::of(self.identity(), self.claims().as_deref(), places)
    }

    fn of(identity: &str, claims: Option<&Claims>, passwords: &str) -> Self {
        let claims = claims.filter(|it| can_have_claims(identity) && **it != Claims::default());
        if claims.is_none() && passwords.is_empty() && !identity.contains('\0') {
            return Self(Form::Text(identity.to_owned()));
        }
        Self(Form::Typed(Box::new(Fields {
            identity: identity.into(),
            claims: claims.cloned(),
            passwords: passwords.into(),
        })))
    }

    pub(crate) fn decode(bytes: Vec<u8>) -> Result<Self, PostcardError> {
        let form = match &bytes[..] {
            [TYPED, fields @ ..] => codec::decode(fields).map(Form::Typed).ok(),
            _ => String::from_utf8(bytes).map(Form::Text).ok(),
        };
        form.map(Self)
            .ok_or_else(|| PostcardError::custom("not a caller"))
    }

    /// The common name of its certificate, the name of a user, or that of an end user or a webhook.
    #[inline]
    pub fn identity(&self) -> &str {
        match &self.0 {
            Form::Text(all) => text::split(all).0,
            Form::Typed(fields) => &fields.identity,
        }
    }

    /// The claims, if it is an end user or a webhook.
    #[inline]
    pub fn claims(&self) -> Option<Cow<'_, Claims>> {
        match &self.0 {
            Form::Text(all) => text::split(all)
                .1
                .map(|it| Cow::Owned(text::split_claims(it))),
            Form::Typed(fields) => fields.claims.as_ref().map(Cow::Borrowed),
        }
    }

    /// The places of the values that a node has made of passwords. It is empty for most calls.
    #[inline]
    pub fn passwords(&self) -> &str {
        match &self.0 {
            Form::Text(all) => text::split_passwords(all).0,
            Form::Typed(fields) => &fields.passwords,
        }
    }

    /// Whether it needs cluster version 16 or later.
    pub fn is_typed(&self) -> bool {
        matches!(self.0, Form::Typed(_))
    }

    /// The identity before cluster version 12, where no part of a name means claims.
    pub fn identity_without_end_users(&self) -> &str {
        match &self.0 {
            Form::Text(all) => text::split_passwords(all).1,
            Form::Typed(fields) => &fields.identity,
        }
    }

    /// The identity with the claims, as a [line of the log](crate::Logged) has them.
    pub fn to_text(&self) -> String {
        text::join(
            self.identity(),
            self.claims().map(|it| text::join_claims(&it)).as_deref(),
        )
    }
}

/// A client that has no claims.
impl From<&str> for Principal {
    fn from(identity: &str) -> Self {
        Self::new(identity, None)
    }
}

impl fmt::Debug for Principal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Form::Text(all) => all.fmt(out),
            Form::Typed(fields) => fields.fmt(out),
        }
    }
}

impl Serialize for Principal {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Form::Text(all) => serializer.serialize_bytes(all.as_bytes()),
            Form::Typed(fields) => serializer.serialize_bytes(&codec::append(fields, vec![TYPED])),
        }
    }
}

impl<'de> Deserialize<'de> for Principal {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::decode(ByteBuf::deserialize(deserializer)?.into_vec()).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logins::ID_DIGITS;

    #[test]
    fn each_part_comes_back_as_it_was() {
        let login = Claims {
            json: "{}".into(),
            login: Some("a".repeat(ID_DIGITS)),
        };
        let token = Claims::new(r#"{"email":"a\u0000@example.com"}"#);
        for (identity, claims) in [
            ("alice", None),
            ("\0passwords [0]\0admin", None),
            ("jwt:eve\0{\"admin\":true}", None),
            ("jwt:eve\0{}", Some(&token)),
            ("jwt::shop:7", Some(&login)),
            ("webhook:stripe", Some(&token)),
        ] {
            for places in ["", "[1]"] {
                let made = Principal::new(identity, claims).with_passwords(places);
                let read: Principal = codec::decode(&codec::encode(&made)).unwrap();
                assert_eq!(
                    (read.identity(), read.claims().as_deref(), read.passwords()),
                    (identity, claims, places)
                );
                let is_plain = identity == "alice" && places.is_empty();
                assert_eq!(read.is_typed(), !is_plain);
            }
        }
    }

    #[test]
    fn the_text_of_a_log_before_version_16_is_read() {
        let id = "a".repeat(ID_DIGITS);
        let claims = Claims {
            json: "{}".into(),
            login: Some(id.clone()),
        };
        let released = format!("\0passwords [0]\0jwt::shop:7\0login:{id}{{}}");
        let read: Principal = codec::decode(&codec::encode(&released)).unwrap();
        assert_eq!(
            (read.identity(), read.claims().as_deref(), read.passwords()),
            ("jwt::shop:7", Some(&claims), "[0]")
        );
        assert_eq!(codec::encode(&read), codec::encode(&released));
    }

    #[test]
    fn only_end_users_and_webhooks_have_claims() {
        assert_eq!(
            Principal::new("alice", Some(&Claims::new("{}"))).claims(),
            None
        );
    }
}
