//! Identifies RESP and HTTP clients, and checks access rules before a request is answered. For writes, the log checks
//! them again, and its result counts. It must not know how requests are answered.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use hostd_gateway::{Caller, Credential, Require};
use hostd_machine::View;
use hostd_machine::policy::{Action, allows, decide, is_reserved, user_of};
use hostd_protocol::operation::Right;
use hostd_protocol::text::{self, one_line};
use hostd_protocol::{Failure, FailureCode, Policy};
use humantime::format_rfc3339_seconds;

use crate::config::{DEFAULT_IDENTITY, NodeConfig, Secret};

/// Decides which RESP and HTTP clients this node serves, and as whom.
#[derive(Clone, Debug)]
pub(crate) struct Logins {
    auth: Option<Secret>,
    require: Require,
    /// Only clients on this machine can connect, and the operator has named no proxy.
    local: bool,
    /// End users log in here. They come through a proxy, which may be on this machine.
    has_issuer: bool,
}

impl Logins {
    pub(crate) fn new(config: &NodeConfig) -> Self {
        Self {
            auth: config.access.auth.clone(),
            require: config.tls.require,
            local: config.listen.ip().is_loopback()
                && config.web.public_urls.is_empty()
                && config.web.sites.hosts.is_empty()
                && config.web.trusted_proxies.is_empty(),
            has_issuer: !config.access.all_jwt_providers().is_empty(),
        }
    }

    /// Whether more than the node's address keeps clients out.
    pub(crate) fn is_guarded(&self, policy: &Policy) -> bool {
        self.auth.is_some() || !policy.is_open()
    }

    /// Why RESP and HTTP clients without a certificate are not served; `None` if they are.
    pub(crate) fn closed(&self, policy: &Policy) -> Option<String> {
        if self.require == Require::Certificate {
            let reason = "this node serves only clients with a certificate of its cluster (--require certificate): issue one \
                          with `hostctl pki issue NAME`";
            return Some(reason.to_owned());
        }
        (!self.local && !self.is_guarded(policy)).then(|| {
            "other machines can reach this node, and it has neither a password nor access rules, so it serves no RESP and HTTP \
             clients: set --auth or --require certificate, or make rules with `hostctl policy allow`"
                .to_owned()
        })
    }

    /// The identity of a client without a certificate or a password; `None` if it is not served. `plugin_is_issuer` says that
    /// a plugin logs end users in.
    pub(crate) fn anonymous_identity(
        &self,
        policy: &Policy,
        plugin_is_issuer: bool,
    ) -> Option<Arc<str>> {
        let served = self.auth.is_none()
            && if policy.is_open() {
                self.local && !self.has_issuer && !plugin_is_issuer
            } else {
                allows(policy, DEFAULT_IDENTITY, Action::Enter)
            };
        served.then(|| DEFAULT_IDENTITY.into())
    }

    /// The client that has this password or token.
    pub(crate) fn authenticate(
        &self,
        policy: &Policy,
        from: SocketAddr,
        name: Option<&str>,
        secret: &str,
    ) -> Option<Caller> {
        let password = name.is_none_or(|name| name == DEFAULT_IDENTITY)
            && self.auth.as_ref().is_some_and(|auth| auth.is(secret));
        if password {
            return Some(Caller::new(DEFAULT_IDENTITY.into(), from));
        }
        // Each request of an end user comes here first, and its token is long.
        if policy.users.is_empty() {
            return None;
        }
        let secret = text::secret(secret);
        // Secrets are random and long, so the time of this search tells nothing about them.
        let digest = *blake3::hash(secret.as_bytes()).as_bytes();
        let user = user_of(policy, &digest)?;
        name.is_none_or(|name| name == user).then(|| Caller {
            identity: user.into(),
            from,
            credential: Some(Credential::Secret(digest)),
            claims: None,
            is_cleartext: false,
        })
    }
}

/// [`verify`] and [`admit`].
pub(crate) fn check_caller(view: &View, caller: &Caller) -> Result<(), Failure> {
    verify(view, caller)?;
    admit(view.policy(), caller)
}

/// Refuses a certificate or a user that no rule gives rights. Checks by the identity alone cannot tell it from an older one.
pub(crate) fn admit(policy: &Policy, caller: &Caller) -> Result<(), Failure> {
    let issued = match caller.credential {
        Some(Credential::Certificate(issued)) => Some(issued),
        Some(Credential::Secret(_)) => None,
        Some(Credential::Token(_) | Credential::Signature(..)) | None => return Ok(()),
    };
    hostd_machine::policy::admit(policy, &caller.identity, issued)
        .map_err(|reason| Failure::new(FailureCode::PermissionDenied, reason))
}

/// Checks that whatever a client has authenticated with is still valid in a view.
pub(crate) fn verify(view: &View, caller: &Caller) -> Result<(), Failure> {
    check_credential(view.policy(), view.cluster_version(), caller)?;
    crate::plugin_logins::check(view, caller)
}

/// Checks that the certificate or secret with which a client has authenticated is still valid. Certificates can be revoked.
/// Users can be removed, and can get new secrets. Names of plugins and end users were once free for users, and another CA can issue any name.
fn check_credential(policy: &Policy, cluster_version: u32, caller: &Caller) -> Result<(), Failure> {
    let name = &*caller.identity;
    let message = match caller.credential {
        Some(Credential::Token(_) | Credential::Signature(..)) => return Ok(()),
        _ if is_reserved(name, cluster_version) => format!(
            "'{}' is the identity of a plugin or an end user; use a user or a certificate with another name",
            one_line(name)
        ),
        Some(Credential::Secret(digest)) if policy.users.get(name) != Some(&digest) => {
            "the password or token that this client logged in with is no longer valid".to_owned()
        }
        Some(Credential::Certificate(issued)) if policy.is_revoked(name, issued) => {
            let until = UNIX_EPOCH + Duration::from_secs(policy.revoked[name]);
            let (name, until) = (one_line(name), format_rfc3339_seconds(until));
            format!(
                "certificates of '{name}' that were issued until {until} are revoked; for a new one, run \
                 `hostctl pki issue {name} --replace` where ca-key.pem is"
            )
        }
        _ => return Ok(()),
    };
    Err(Failure::new(FailureCode::Unauthenticated, message))
}

/// Checks that a client has the right that an operation declares.
pub(crate) fn permit(policy: &Policy, identity: &str, right: Right) -> Result<(), Failure> {
    let action = match right {
        Right::Enter => Action::Enter,
        Right::Observe => Action::Observe,
        Right::Administer => Action::Administer,
        Right::Node => {
            let message = "only a node can do this";
            return Err(Failure::new(FailureCode::PermissionDenied, message));
        }
    };
    permit_action(policy, identity, action)
}

/// Checks that a client may use the cluster at all.
pub(crate) fn permit_entry(policy: &Policy, caller: &Caller) -> Result<(), Failure> {
    // The refusal of a delivery's command names the rule that it needs.
    if matches!(caller.credential, Some(Credential::Signature(..))) {
        return Ok(());
    }
    permit_action(policy, &caller.identity, Action::Enter)
}

fn permit_action(policy: &Policy, identity: &str, action: Action<'_>) -> Result<(), Failure> {
    decide(policy, identity, action)
        .map_err(|reason| Failure::new(FailureCode::PermissionDenied, reason))
}

#[cfg(test)]
mod tests {
    use hostd_protocol::Grant;
    use hostd_protocol::cluster_version::VERSION_CALLS;

    use super::*;
    use crate::config::NodeConfig;

    fn access(listen: &str, auth: Option<&str>, require: Require) -> Logins {
        let mut config = NodeConfig::new("/nowhere");
        config.listen = listen.parse().unwrap();
        config.access.auth = auth.map(|auth| auth.to_owned().into());
        config.tls.require = require;
        Logins::new(&config)
    }

    fn ruled(identity: &str) -> Policy {
        let mut policy = Policy::default();
        let grants = [Grant::Read("/".into())].into();
        policy.rules.insert(identity.to_owned(), grants);
        policy
    }

    const HERE: &str = "127.0.0.1:1";
    const OUTSIDE: &str = "192.0.2.1:1";

    #[test]
    fn a_node_that_other_machines_reach_serves_nobody_without_a_password_or_rules() {
        let none = Policy::default();
        let closed = |listen, auth, require, policy: &Policy| {
            access(listen, auth, require).closed(policy).is_some()
        };
        assert!(!closed(HERE, None, Require::Nothing, &none));
        assert!(closed(OUTSIDE, None, Require::Nothing, &none));
        assert!(closed(OUTSIDE, None, Require::Tls, &none));
        assert!(!closed(OUTSIDE, Some("p"), Require::Nothing, &none));
        assert!(closed(HERE, None, Require::Certificate, &none));
        assert!(closed(OUTSIDE, Some("p"), Require::Certificate, &none));
        assert!(!closed(OUTSIDE, None, Require::Nothing, &ruled("alice")));
    }

    #[test]
    fn a_client_without_a_password_is_default_if_default_may_do_something() {
        let none = Policy::default();
        let anonymous_identity = |auth, policy: &Policy| {
            access(HERE, auth, Require::Nothing)
                .anonymous_identity(policy, false)
                .is_some()
        };
        assert!(anonymous_identity(None, &none));
        assert!(!anonymous_identity(Some("p"), &none));
        assert!(!anonymous_identity(None, &ruled("alice")));
        assert!(anonymous_identity(None, &ruled("default")));
        assert!(anonymous_identity(None, &ruled("*")));
    }

    #[test]
    fn a_node_for_end_users_serves_anonymous_clients_only_by_a_rule() {
        for listen in [HERE, OUTSIDE] {
            let logins = Logins {
                has_issuer: true,
                ..access(listen, None, Require::Nothing)
            };
            assert_eq!(logins.anonymous_identity(&Policy::default(), false), None);
            assert_eq!(logins.anonymous_identity(&ruled("jwt:*"), false), None);
            assert!(
                logins
                    .anonymous_identity(&ruled("default"), false)
                    .is_some()
            );
        }
    }

    #[test]
    fn only_a_token_gives_the_identity_of_an_end_user() {
        let mut policy = Policy::default();
        policy.users.insert("jwt:ann".into(), [7; 32]);
        let is_valid = |credential| {
            let caller = Caller {
                credential: Some(credential),
                ..Caller::new("jwt:ann".into(), HERE.parse().unwrap())
            };
            check_credential(
                &policy,
                hostd_protocol::cluster_version::VERSION_END_USERS,
                &caller,
            )
            .is_ok()
        };
        assert!(is_valid(Credential::Token(1)));
        assert!(!is_valid(Credential::Secret([7; 32])) && !is_valid(Credential::Certificate(1)));
    }

    #[test]
    fn a_secret_identifies_one_user() {
        let mut policy = Policy::default();
        let digest = *blake3::hash(b"long and random").as_bytes();
        policy.users.insert("alice".into(), digest);
        let access = access(HERE, Some("password"), Require::Nothing);
        let authenticate = |name, secret| {
            let caller = access.authenticate(&policy, HERE.parse().unwrap(), name, secret)?;
            assert_eq!(check_credential(&policy, VERSION_CALLS, &caller), Ok(()));
            let nobody = Policy::default();
            let stays = &*caller.identity == DEFAULT_IDENTITY;
            assert_eq!(
                check_credential(&nobody, VERSION_CALLS, &caller).is_ok(),
                stays
            );
            Some(caller.identity)
        };
        assert_eq!(authenticate(None, "password").as_deref(), Some("default"));
        assert_eq!(authenticate(None, "password\n").as_deref(), Some("default"));
        assert_eq!(
            authenticate(Some("default"), "password").as_deref(),
            Some("default")
        );
        assert_eq!(authenticate(Some("alice"), "password"), None);
        assert_eq!(
            authenticate(Some("alice"), "long and random").as_deref(),
            Some("alice")
        );
        assert_eq!(
            authenticate(None, "long and random").as_deref(),
            Some("alice")
        );
        assert_eq!(
            authenticate(None, "long and random\r\n").as_deref(),
            Some("alice")
        );
        assert_eq!(authenticate(Some("bob"), "long and random"), None);
        assert_eq!(authenticate(None, ""), None);
    }

    #[test]
    fn no_client_has_the_identity_of_a_plugin_once_plugins_can_call() {
        let mut policy = Policy::default();
        policy.users.insert("plugin:shop".into(), [7; 32]);
        for credential in [Credential::Secret([7; 32]), Credential::Certificate(1)] {
            let caller = Caller {
                identity: "plugin:shop".into(),
                from: HERE.parse().unwrap(),
                credential: Some(credential),
                claims: None,
                is_cleartext: false,
            };
            assert_eq!(
                check_credential(&policy, VERSION_CALLS - 1, &caller),
                Ok(())
            );
            let refused = check_credential(&policy, VERSION_CALLS, &caller).unwrap_err();
            assert_eq!(refused.code, FailureCode::Unauthenticated);
        }
    }

    #[test]
    fn a_revoked_certificate_is_refused_with_the_next_step() {
        let mut policy = Policy::default();
        policy.revoked.insert("alice".into(), 1_795_323_597);
        let check = |name: &str, issued| {
            let caller = Caller {
                identity: name.into(),
                from: HERE.parse().unwrap(),
                credential: Some(Credential::Certificate(issued)),
                claims: None,
                is_cleartext: false,
            };
            check_credential(&policy, VERSION_CALLS, &caller).map_err(|failure| failure.message)
        };
        assert_eq!(
            check("alice", 1_795_323_597).unwrap_err(),
            "certificates of 'alice' that were issued until 2026-11-22T04:59:57Z are revoked; for a new one, run \
             `hostctl pki issue alice --replace` where ca-key.pem is"
        );
        assert_eq!(check("alice", 1_795_323_598), Ok(()));
        assert_eq!(check("bob", 0), Ok(()));
    }
}
