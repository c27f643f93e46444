//! The caller of a logged call before cluster version 16, and of a [line of the log](crate::Logged): one text.
//!
//! It is the identity, from version 12 on followed by the claims. From version 15 on, the places of passwords can stand
//! before the identity, and the id of a login before the claims.

use crate::logins::ID_DIGITS;
use crate::principal::{Claims, can_have_claims};

/// Stands before the claims. JSON cannot contain it.
const SEPARATOR: char = '\0';

/// Stands before the places of passwords. [`SEPARATOR`] follows them.
const PASSWORDS: &str = "\0passwords ";

/// The places of passwords, which are empty for most calls, and the rest of a principal.
pub(crate) fn split_passwords(principal: &str) -> (&str, &str) {
    let marked = principal.strip_prefix(PASSWORDS);
    marked
        .and_then(|it| it.split_once(SEPARATOR))
        .unwrap_or(("", principal))
}

/// The principal of a client. `claims` is a JSON object, which only end users and webhooks have.
pub(crate) fn join(identity: &str, claims: Option<&str>) -> String {
    if identity.starts_with(PASSWORDS) {
        return format!("{PASSWORDS}{SEPARATOR}{identity}");
    }
    if !can_have_claims(identity) || (claims.is_none() && !identity.contains(SEPARATOR)) {
        return identity.to_owned();
    }
    // Also without claims, so that no part of a subject is taken for them.
    [identity, claims.unwrap_or_default()].join(SEPARATOR.encode_utf8(&mut [0]))
}

/// The identity and the claims in a principal, such as that of a [line of the log](crate::Logged).
pub fn split(principal: &str) -> (&str, Option<&str>) {
    let principal = split_passwords(principal).1;
    if can_have_claims(principal)
        && let Some((identity, claims)) = principal.rsplit_once(SEPARATOR)
    {
        return (identity, Some(claims).filter(|claims| !claims.is_empty()));
    }
    (principal, None)
}

/// Stands before the id of a login in the claims. Those of a JWT begin with `{`, so none can name a login.
const ID_PREFIX: &str = "login:";

/// The claims as a part of the text.
pub(crate) fn join_claims(claims: &Claims) -> String {
    match &claims.login {
        Some(id) => [ID_PREFIX, id, &claims.json].concat(),
        None => claims.json.clone(),
    }
}

/// Reads what [`join_claims`] has written.
pub(crate) fn split_claims(text: &str) -> Claims {
    let rest = text.strip_prefix(ID_PREFIX);
    match rest.and_then(|rest| rest.split_at_checked(ID_DIGITS)) {
        Some((id, json)) => Claims {
            json: json.into(),
            login: Some(id.into()),
        },
        None => Claims::new(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_node_can_name_a_login_in_claims() {
        let id = "a".repeat(ID_DIGITS);
        for json in [format!(r#"{{"login":"{id}"}}"#), "login:short".into()] {
            assert_eq!(split_claims(&json), Claims::new(&json));
        }
    }

    #[test]
    fn identity_and_claims_come_back_as_they_were() {
        for identity in [
            "jwt:auth0|5f",
            "jwt:",
            "webhook:a\0{}",
            "jwt:eve\0{\"admin\":true}",
        ] {
            for claims in [None, Some(r#"{"email":"a\u0000@example.com"}"#)] {
                assert_eq!(split(&join(identity, claims)), (identity, claims));
            }
        }
    }

    #[test]
    fn no_identity_passes_for_the_places_of_passwords() {
        let forged = format!("{PASSWORDS}[0]{SEPARATOR}admin");
        assert_eq!(split_passwords(&forged), ("[0]", "admin"));
        let joined = join(&forged, None);
        assert_eq!(split_passwords(&joined), ("", &*forged));
        assert_eq!(split(&joined), (&*forged, None));
    }

    #[test]
    fn the_principal_of_other_clients_is_their_identity() {
        for identity in ["alice", "", "plugin:shop", "alice\0{}"] {
            assert_eq!(join(identity, Some("{}")), identity);
            assert_eq!(split(identity), (identity, None));
        }
        assert_eq!(join("jwt:alice", None), "jwt:alice");
    }
}
