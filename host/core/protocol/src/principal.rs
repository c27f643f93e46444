//! The identities of end users and of webhooks, and what a node has verified about them.

use serde::{Deserialize, Serialize};

/// What a node has verified about an end user or a webhook, besides its identity.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Claims {
    /// A JSON object with sorted names, or empty. It has the claims of a token that the operator lists, those that a plugin
    /// gave to a login, or the style of a webhook's signature.
    pub json: String,
    /// The id of the [login](crate::logins) with which the user has authenticated.
    pub login: Option<String>,
}

impl Claims {
    /// Claims without a login.
    pub fn new(json: impl Into<String>) -> Self {
        Self {
            json: json.into(),
            login: None,
        }
    }

    /// The id of the login, if a caller has claims and these name one.
    pub fn login_of(claims: Option<&Self>) -> Option<&str> {
        claims?.login.as_deref()
    }
}

/// What the identity of an end user begins with. The subject of its token follows.
pub const JWT_PREFIX: &str = "jwt:";

/// What the identity of a webhook's sender begins with. The name of its secret follows. From cluster version 13 on, its
/// claims say which signature the node has verified.
pub const WEBHOOK_PREFIX: &str = "webhook:";

/// Bytes of the name of an identity provider.
pub const PROVIDER_BYTES_MAX: usize = 32;

/// Whether an identity provider can have this name. Access rules depend on it, so it stays as it is.
pub fn is_provider_name(name: &str) -> bool {
    let is_plain = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    (1..=PROVIDER_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain)
}

/// The subject of a provider's user in rules and plugins: `:NAME:SUB`, or the claim `sub` alone if the provider has no name.
///
/// The name is part of the subject, because SDKs take all that follows `jwt:` for it. No valid `sub` looks like that: one
/// with a colon must be a URI (RFC 7519, section 2).
pub fn subject_at(provider: Option<&str>, sub: &str) -> String {
    match provider {
        Some(name) => format!(":{name}:{sub}"),
        None => sub.to_owned(),
    }
}

/// The provider's name and the claim `sub` that [`subject_at`] has joined.
pub fn split_subject(subject: &str) -> (Option<&str>, &str) {
    match subject.strip_prefix(':').and_then(|it| it.split_once(':')) {
        Some((name, sub)) if is_provider_name(name) => (Some(name), sub),
        _ => (None, subject),
    }
}

/// Whether an identity is that of an end user or of a webhook.
pub(crate) fn can_have_claims(identity: &str) -> bool {
    identity.starts_with(JWT_PREFIX) || identity.starts_with(WEBHOOK_PREFIX)
}
