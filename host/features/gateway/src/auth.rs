//! Who a client is, and what the gateway asks of the node to find that out. It must not know the protocols, nor access rules.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use hostd_protocol::{CallError, Claims, EnrollRequest, Enrolled, Failure, FailureCode};

use crate::admission::network;

/// The client that sent a request, and its address.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Caller {
    /// The common name of its certificate, or the user that it logged in as.
    pub identity: Arc<str>,
    /// The other end of the connection, or the client that a trusted proxy names.
    pub from: SocketAddr,
    /// Its credential, if that can be revoked while the connection is open.
    pub credential: Option<Credential>,
    /// What is verified about an end user or a webhook.
    pub claims: Option<Arc<Claims>>,
    /// It is anonymous, and its connection is one over which no password may come.
    pub is_cleartext: bool,
}

/// The address of a client. A socket on `[::]` reports the IPv4 address `A` as `::ffff:A`.
pub(crate) fn canonical(mut from: SocketAddr) -> SocketAddr {
    from.set_ip(from.ip().to_canonical());
    from
}

/// Who shares one fair part of the node's resources.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ClientKey {
    /// All clients at an address; see [`Caller::network`].
    Network(IpAddr),
    /// An end user, at any address. Many of them come through one proxy.
    EndUser(Arc<str>),
}

/// What a client has authenticated with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Credential {
    /// A secret with this digest.
    Secret([u8; 32]),
    /// A certificate that was issued in this second since the Unix epoch.
    Certificate(u64),
    /// An end user's JSON Web Token or login, which expires in this second since the Unix epoch. A WebSocket can outlast it with a
    /// newer token, so frontends look after the expiry, and [`Authenticator::verify`] does not.
    Token(u64),
    /// The signature of a webhook's delivery, whose signed content has this digest. One from GitHub also has a digest of its id.
    Signature([u8; 32], Option<[u8; 16]>),
}

impl Caller {
    /// A client whose credential cannot be revoked.
    pub fn new(identity: Arc<str>, from: SocketAddr) -> Self {
        Self {
            identity,
            from,
            credential: None,
            claims: None,
            is_cleartext: false,
        }
    }

    /// A client of the TCP port that has not logged in.
    pub(crate) fn anonymous(identity: Arc<str>, from: SocketAddr, takes_secrets: bool) -> Self {
        Self {
            is_cleartext: !takes_secrets,
            ..Self::new(identity, from)
        }
    }

    /// A client with a certificate, in which this name is, and the second in which it was issued.
    pub(crate) fn certified(name: &str, issued: u64, from: SocketAddr) -> Self {
        Self {
            credential: Some(Credential::Certificate(issued)),
            ..Self::new(name.into(), from)
        }
    }

    /// Whose share of the node's resources it uses.
    pub fn key(&self) -> ClientKey {
        match self.credential {
            Some(Credential::Token(_)) => ClientKey::EndUser(Arc::clone(&self.identity)),
            _ => ClientKey::Network(self.network()),
        }
    }

    /// The address for which limits are counted. An IPv6 network (/64) counts as one address, because one client has
    /// all of it.
    pub fn network(&self) -> IpAddr {
        network(self.from.ip())
    }
}

/// How a node treats RESP and HTTP clients without a certificate. By default they must log in.
#[derive(Clone, Debug, Default)]
pub struct AnonymousAccess {
    /// Why none of them is served, if that is so. `/livez` and `/readyz` answer them in any case.
    pub closed: Option<String>,
    /// The identity of one that has not logged in; `None` if it must log in first.
    pub identity: Option<Arc<str>>,
    /// Whether there are users with passwords or tokens.
    pub has_users: bool,
    /// Whether there are access rules.
    pub has_rules: bool,
    /// Whether there is neither a password nor a rule, so that only the node's own user and root get [`Self::identity`].
    pub is_local_only: bool,
}

/// What a client is told that would need no login if it were the node's own user.
pub(crate) const NOT_OWNER: &str = "the system does not confirm that this connection is from the user who runs the node, or from \
                                    root; log in with a secret from `hostctl user add NAME`, or start the node with --auth";

/// What a client is told that logs in, or would have to, where others can read its secret.
pub const NEEDS_TLS: &str = "passwords and tokens from other machines need TLS: use https://, wss:// or redis-cli --tls. If a \
                                    proxy ends the TLS, start the node with --trusted-proxy; on a network that you trust, with \
                                    --allow-cleartext";

impl AnonymousAccess {
    /// Whether a client would be served without a login if only it were the node's own user.
    pub(crate) fn lacks_owner(&self, is_owner: bool) -> bool {
        self.is_local_only && self.identity.is_some() && !is_owner
    }

    /// The access of one client.
    pub(crate) fn of(mut self, is_owner: bool) -> Self {
        if self.lacks_owner(is_owner) {
            self.identity = None;
        }
        self
    }

    /// Why a client without a certificate is not served, if that is so. One that `is_forwarded` is not on this machine.
    pub(crate) fn closed_to(&self, is_forwarded: bool) -> Option<String> {
        let reason = "this request came through a proxy or from another user, and the node has neither a password nor access rules, \
                      so it serves only its own user: set --auth or make rules with `hostctl policy allow`, and log in. A \
                      proxy that checks logins itself can send the password in the header Authorization";
        let outside = || (is_forwarded && self.is_local_only).then(|| reason.to_owned());
        self.closed.clone().or_else(outside)
    }
}

/// Identifies clients. What they may do is checked with each request, by the [`Service`](crate::Service).
pub trait Authenticator {
    /// How clients without a certificate are treated at present.
    fn anonymous(&self) -> AnonymousAccess {
        AnonymousAccess::default()
    }

    /// Whether [`Self::anonymous`] keeps all clients without a certificate out, or one that may not be the node's own user, as
    /// when it `is_forwarded` by a proxy. Open connections ask this for every request.
    fn is_closed_to(&self, is_forwarded: bool) -> bool {
        self.anonymous().closed_to(is_forwarded).is_some()
    }

    /// Whether a client can log in with this name.
    fn has_user(&self, _name: &str) -> bool {
        false
    }

    /// The client that has this password and perhaps this user name, or this token.
    fn authenticate(
        &self,
        _from: SocketAddr,
        _name: Option<&str>,
        _secret: &str,
    ) -> Option<Caller> {
        None
    }

    /// The end user that has this JSON Web Token or this token of a login, or why it is refused. `None` if the secret is neither.
    /// After a retryable error the token may still be good: the node does not have its key or its login yet.
    fn authenticate_token(
        &self,
        _from: SocketAddr,
        _secret: &str,
    ) -> Option<Result<Caller, Failure>> {
        None
    }

    /// The text of the file that has a webhook's secrets, or why it cannot be read. Anybody may get to see the error.
    fn webhook_secrets(&self, _name: &str) -> impl Future<Output = Result<String, String>> + Send {
        async { Err("this node has no secrets".to_owned()) }
    }

    /// Checks that the certificate or the secret of a client is still valid.
    fn verify(&self, _caller: &Caller) -> Result<(), Failure> {
        Ok(())
    }

    /// Waits until [`Self::verify`] refuses a client because its login has ended. `None` if it has no login of a plugin.
    fn logged_out(&self, _caller: &Caller) -> Option<BoxFuture<'static, Failure>> {
        None
    }

    /// Whether a client may learn what the cluster consists of: members, commands, and figures of this node.
    fn may_list(&self, _caller: &Caller) -> bool {
        true
    }

    /// Whether the access rules let a client administer the cluster. No site serves such a client.
    fn is_admin(&self, _caller: &Caller) -> bool {
        false
    }

    /// Checks that a client may see the connections and calls of all other clients.
    fn may_monitor(&self, _caller: &Caller) -> Result<(), CallError> {
        Ok(())
    }

    /// Writes to the audit log what the gateway itself has allowed or refused.
    fn audit(&self, _caller: &Caller, _what: &str, _result: Result<(), &CallError>) {}

    /// Notes that a request names its client as a proxy would, but comes from this address, which is not trusted.
    fn note_untrusted_proxy(&self, _address: IpAddr) {}

    /// Issues a certificate to a new node that has a valid join token. Anybody who can connect may ask.
    fn enroll(
        &self,
        _from: SocketAddr,
        _request: EnrollRequest,
    ) -> impl Future<Output = Result<Enrolled, Failure>> + Send {
        async {
            Err(Failure::new(
                FailureCode::Unsupported,
                "this node issues no certificates",
            ))
        }
    }
}

/// Authenticates a client by a name and a secret as it has sent them. Every failure is written to the audit log.
pub(crate) fn log_in(
    node: &impl Authenticator,
    from: SocketAddr,
    name: Option<&[u8]>,
    secret: &[u8],
) -> Option<Caller> {
    let caller = user(node, from, name, secret);
    caller
        .inspect_err(|reason| audit_wrong_secret(node, from, name, reason))
        .ok()
}

/// The client that has this name and secret, or a reason for the audit log.
pub(crate) fn user(
    node: &impl Authenticator,
    from: SocketAddr,
    name: Option<&[u8]>,
    secret: &[u8],
) -> Result<Caller, &'static str> {
    match (name.map(str::from_utf8).transpose(), str::from_utf8(secret)) {
        (Ok(name), Ok(secret)) => node
            .authenticate(from, name, secret)
            .ok_or("no user has this name and password or token"),
        _ => Err("the name, password or token is not UTF-8"),
    }
}

/// Writes to the audit log that a login with a secret was refused.
pub(crate) fn audit_wrong_secret(
    node: &impl Authenticator,
    from: SocketAddr,
    name: Option<&[u8]>,
    reason: &str,
) {
    // A client may have sent its secret in the place of the name.
    let name = name
        .and_then(|it| str::from_utf8(it).ok())
        .filter(|it| node.has_user(it));
    audit_refusal(node, from, name.unwrap_or_default(), "authenticate", reason);
}

/// Writes to the audit log that a login or a connection was refused. `name` is who the client claims to be, and may be empty.
pub(crate) fn audit_refusal(
    node: &impl Authenticator,
    from: SocketAddr,
    name: &str,
    what: &str,
    reason: &str,
) {
    let refused = Failure::new(FailureCode::Unauthenticated, reason).into();
    node.audit(&Caller::new(name.into(), from), what, Err(&refused));
}

/// Writes to the audit log that a client was refused because it had not logged in.
pub(crate) fn audit_anonymous(node: &impl Authenticator, from: SocketAddr, what: &str) {
    let reason = "the request has neither a certificate nor a password or token";
    audit_refusal(node, from, "", what, reason);
}
