//! AUTH and HELLO: log in, and choose the version of the protocol.

use std::sync::Arc;
use std::time::Duration;

use super::client::plain;
use super::{Invocation, Step};
use crate::auth::{NEEDS_TLS, log_in};
use crate::login::refuse_cleartext;
use crate::resp::wire::encode::{Value, Version};
use crate::{AnonymousAccess, Caller, Service};

/// Delay before a wrong password is answered, to slow down guessing. It grows with each try of a connection.
const WRONG_PAUSE: Duration = Duration::from_millis(100);

const WRONG: &str = "WRONGPASS invalid username-password pair or user is disabled.";

/// Redis's answer to a password where clients need none.
const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the default user. Are you sure \
                           your configuration is correct?";

pub(super) fn auth<'a, S: Service>(
    invocation: &mut Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let is_authenticated = match arguments {
        [secret] => authenticate(invocation, None, secret),
        [name, secret] => authenticate(invocation, Some(name), secret),
        _ => return Step::Now(Value::error("syntax error")),
    };
    let is_owner = invocation.session.peer.is_owner;
    let anonymous = invocation.shared.service.anonymous().of(is_owner);
    // A user with a wrong secret must not go on as anybody.
    let needs_no_password = anonymous.identity.is_some() && !anonymous.has_users;
    match arguments {
        _ if is_authenticated => Step::Now(Value::OK),
        [_] if needs_no_password => wrong(invocation, NO_PASSWORD),
        _ => wrong(invocation, WRONG),
    }
}

/// `HELLO [version [AUTH name secret] [SETNAME name]]`
pub(super) fn hello<'a, S: Service>(
    invocation: &mut Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let (version, mut rest) = match arguments.split_first() {
        None => (invocation.session.version, arguments),
        Some((version, rest)) => match version.as_slice() {
            b"2" => (Version::Two, rest),
            b"3" => (Version::Three, rest),
            _ => {
                return Step::Now(Value::Error("NOPROTO unsupported protocol version".into()));
            }
        },
    };
    let mut name = None;
    while let Some((keyword, after)) = rest.split_first() {
        rest = match after {
            [user, secret, after @ ..] if keyword.eq_ignore_ascii_case(b"auth") => {
                if !authenticate(invocation, Some(user), secret) {
                    return wrong(invocation, WRONG);
                }
                after
            }
            [given, after @ ..] if keyword.eq_ignore_ascii_case(b"setname") => {
                name = match plain(given) {
                    Ok(name) => Some(name),
                    Err(refusal) => return Step::Now(refusal),
                };
                after
            }
            _ => return Step::Now(Value::error("syntax error in HELLO option")),
        };
    }
    if invocation.session.caller.is_none() {
        return Step::Now(Value::Error(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO \
             <proto> AUTH <user> <pass> option can be used to authenticate the client and select the \
             RESP protocol version at the same time"
                .into(),
        ));
    }
    if let Some(name) = name {
        invocation.session.name = name;
    }
    invocation.session.version = version;
    let number = if version == Version::Three { 3 } else { 2 };
    let pairs = [
        ("server", Value::from("hostd")),
        ("version", Value::from(env!("CARGO_PKG_VERSION"))),
        ("proto", Value::Integer(number)),
        ("id", Value::Integer(invocation.session.id as i64)),
        ("mode", Value::from("standalone")),
        // Every node accepts writes, and forwards them to the leader.
        ("role", Value::from("master")),
        ("modules", Value::Array(Vec::new())),
    ];
    Step::Now(Value::map(pairs))
}

fn authenticate<S: Service>(
    invocation: &mut Invocation<'_, '_, S>,
    name: Option<&Vec<u8>>,
    secret: &[u8],
) -> bool {
    let (service, from) = (&invocation.shared.service, invocation.session.peer.from);
    let takes_secrets = invocation.session.peer.takes_secrets;
    let anonymous = service.anonymous().of(invocation.session.peer.is_owner);
    if let Some(identity) = name.and_then(|name| without_password(anonymous, name)) {
        // A client with a certificate keeps its identity, which can be revoked.
        let caller = &mut invocation.session.caller;
        caller.get_or_insert_with(|| Arc::new(Caller::anonymous(identity, from, takes_secrets)));
        return true;
    }
    if refuse_cleartext(service, from, takes_secrets).is_err() {
        return false;
    }
    let Some(caller) = log_in(service, from, name.map(Vec::as_slice), secret) else {
        return false;
    };
    invocation.session.caller = Some(Arc::new(caller));
    true
}

/// The identity of anonymous clients, if it has this name and takes any password, as Redis's user `default` does until it gets
/// one. Where there are users or access rules, a client that sends a password expects more than anonymous clients get.
fn without_password(anonymous: AnonymousAccess, name: &[u8]) -> Option<Arc<str>> {
    let is_open = anonymous.closed.is_none() && !anonymous.has_users && !anonymous.has_rules;
    let identity = anonymous.identity;
    identity.filter(|identity| is_open && identity.as_bytes() == name)
}

/// Answers a wrong password after a delay.
fn wrong<'a, S: Service>(
    invocation: &mut Invocation<'_, 'a, S>,
    message: &'static str,
) -> Step<'a> {
    invocation.session.tries += 1;
    let pause = WRONG_PAUSE * invocation.session.tries;
    let error = if invocation.session.peer.takes_secrets || message == NO_PASSWORD {
        Value::Error(message.into())
    } else {
        Value::error(NEEDS_TLS)
    };
    Step::Later(Box::pin(async move {
        tokio::time::sleep(pause).await;
        error
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_password_will_do_only_where_nothing_is_protected() {
        let takes = |name: &str, change: fn(&mut AnonymousAccess)| {
            let mut anonymous = AnonymousAccess {
                identity: Some("default".into()),
                ..AnonymousAccess::default()
            };
            change(&mut anonymous);
            without_password(anonymous, name.as_bytes()).is_some()
        };
        assert!(takes("default", |_| {}));
        assert!(!takes("admin", |_| {}) && !takes("Default", |_| {}));
        assert!(!takes("default", |access| access.identity = None));
        assert!(!takes("default", |access| access.has_users = true));
        assert!(!takes("default", |access| access.has_rules = true));
        assert!(!takes("default", |access| access.closed = Some("no".into())));
    }
}
