//! The logins that plugins make: their tokens, and how a call names the login of its caller.
//!
//! Only the client has a token. The state and the log have the login's id, which is a digest of the token.

use serde::{Deserialize, Serialize};

use crate::Reply;
use crate::principal::{JWT_PREFIX, split_subject};

/// What each token begins with. Hexadecimal digits follow.
pub const TOKEN_PREFIX: &str = "hostd_login_";

/// Hexadecimal digits of a login's id.
pub const ID_DIGITS: usize = 40;

/// Stands before the id in the claims of a caller. The claims of a JWT begin with `{`, so none can name a login.
const ID_PREFIX: &str = "login:";

/// All logins of one user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserLogins {
    /// The plugin that has made them.
    pub plugin: String,
    /// The user, as the plugin names it.
    pub user: String,
}

/// Whether a secret is meant as the token of a login.
pub fn is_token(secret: &str) -> bool {
    secret.starts_with(TOKEN_PREFIX)
}

/// The claims of a caller that has the login `id`. `object` is a JSON object, or empty.
pub fn join_claims(id: &str, object: &str) -> String {
    [ID_PREFIX, id, object].concat()
}

/// The id of the login in a caller's claims, if they name one, and their JSON object.
pub fn split_claims(claims: &str) -> (Option<&str>, &str) {
    let rest = claims.strip_prefix(ID_PREFIX);
    match rest.and_then(|rest| rest.split_at_checked(ID_DIGITS)) {
        Some((id, object)) => (Some(id), object),
        None => (None, claims),
    }
}

/// The id of the login of a caller with these claims.
pub fn id_in(claims: Option<&str>) -> Option<&str> {
    split_claims(claims?).0
}

/// The issuer's name and its name for the user, if an identity is that of a named issuer's user.
pub fn issuer_and_user(identity: &str) -> Option<(&str, &str)> {
    let (issuer, user) = split_subject(identity.strip_prefix(JWT_PREFIX)?);
    Some((issuer?, user))
}

/// Replaces the digits of each token in a reply by asterisks.
pub fn hide_tokens(reply: &mut Reply) {
    match reply {
        Reply::Text(text) if text.contains(TOKEN_PREFIX) => *text = without_tokens(text),
        Reply::Bytes(bytes) => hide_in(bytes),
        Reply::Array(items) => items.iter_mut().for_each(hide_tokens),
        Reply::Map(pairs) => {
            for (key, value) in pairs {
                hide_tokens(key);
                hide_tokens(value);
            }
        }
        _ => {}
    }
}

/// A text with asterisks for the digits of each token, also of one that is cut short.
pub fn without_tokens(text: &str) -> String {
    let mut bytes = text.as_bytes().to_vec();
    hide_in(&mut bytes);
    String::from_utf8(bytes).expect("only ASCII was replaced")
}

fn hide_in(mut bytes: &mut [u8]) {
    let prefix = TOKEN_PREFIX.as_bytes();
    while let Some(at) = bytes.windows(prefix.len()).position(|it| it == prefix) {
        bytes = &mut bytes[at + prefix.len()..];
        let digits = bytes.iter().take_while(|it| it.is_ascii_hexdigit()).count();
        bytes[..digits].fill(b'*');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_node_can_name_a_login_in_claims() {
        let id = "a".repeat(ID_DIGITS);
        assert_eq!(split_claims(&join_claims(&id, "{}")), (Some(&*id), "{}"));
        assert_eq!(id_in(Some(&format!(r#"{{"login":"{id}"}}"#))), None);
        assert_eq!(id_in(Some("login:short")), None);
    }

    #[test]
    fn tokens_are_hidden_wherever_a_reply_has_them() {
        let reply = |token: &str| {
            let json = format!(r#"{{"a":"{token}","b":"é{token}"}}"#);
            let pair = (Reply::Text(json.clone()), Reply::Bytes(json.into_bytes()));
            Reply::Array(vec![Reply::Map(vec![pair])])
        };
        let mut hidden = reply("hostd_login_09af");
        hide_tokens(&mut hidden);
        assert_eq!(hidden, reply("hostd_login_****"));
    }
}
