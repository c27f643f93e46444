//! The logins that plugins make: their tokens and their users.
//!
//! Only the client has a token. The state and the log have the login's id, which is a digest of the token.

use serde::{Deserialize, Serialize};

use crate::Reply;
use crate::principal::{JWT_PREFIX, split_subject};

/// What each token begins with. Hexadecimal digits follow.
pub const TOKEN_PREFIX: &str = "hostd_login_";

/// Hexadecimal digits of a login's id.
pub const ID_DIGITS: usize = 40;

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
