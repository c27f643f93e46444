//! Identifies the client of an HTTP request or a WebSocket. It must not know where a protocol has its secrets.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hostd_protocol::CallError;
use tokio::time::sleep;

use crate::admission::{ConnectionPermit, END_USER_CONNECTIONS_MAX};
use crate::auth::{
    ClientKey, NEEDS_TLS, NOT_OWNER, audit_anonymous, audit_refusal, audit_wrong_secret, user,
};
use crate::refused::Refused;
use crate::shown::word;
use crate::{Authenticator, Caller, Credential};

/// Delay before a wrong password is answered, to slow down guessing.
pub(crate) const WRONG_PAUSE: Duration = Duration::from_millis(100);

/// The pauses of a login that waits for keys. Together they are longer than the time between two loads of keys.
const KEYS_PAUSES_MS: [u64; 7] = [20, 80, 200, 400, 600, 800, 900];

/// What the head of a request says about its client.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) from: SocketAddr,
    /// See [`TcpClient::is_owner`](crate::tcp_client::TcpClient::is_owner).
    pub(crate) is_owner: bool,
    /// See [`TcpClient::takes_secrets`](crate::tcp_client::TcpClient::takes_secrets).
    pub(crate) takes_secrets: bool,
    /// Whether it shows that it comes through a proxy.
    pub(crate) is_forwarded: bool,
    /// Who it is by its certificate. That must stay valid, also if another credential gives the identity.
    pub(crate) certificate: Option<Caller>,
    /// Who it is by all its credentials so far.
    pub(crate) caller: Option<(Caller, Sent)>,
    /// Matters only if it does not log in.
    pub(crate) host: HostName,
    /// The plugin of the site at which it asks.
    pub(crate) site: Option<Arc<str>>,
}

/// How a credential got into a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sent {
    /// A browser may have added it without the page's knowledge: a certificate, or a `Basic` password.
    Ambient,
    /// The program has chosen it: a `Bearer` token, or the secret of `hello`.
    Explicit,
}

/// The name by which a request calls the node.
#[derive(Clone, Debug)]
pub(crate) enum HostName {
    /// A loopback address, `localhost`, or the advertised name.
    Direct,
    /// Another IP address, or the name of the operator's site. At a node on loopback, it shows that there is a proxy.
    Public,
    /// Perhaps the name of a foreign page, with the error for that.
    Unknown(Refused),
}

impl Login {
    /// Adds a valid credential. An explicit one decides over an ambient one, and two of one kind must agree.
    pub(crate) fn add(
        &mut self,
        node: &impl Authenticator,
        new: Caller,
        sent: Sent,
    ) -> Result<(), Refused> {
        // The password of `--auth` lets a client in, but does not say who it is.
        let is_password = |caller: &Caller| caller.credential.is_none();
        if let Some((old, old_sent)) = &self.caller
            && old.identity != new.identity
        {
            if is_password(&new) && matches!(old.credential, Some(Credential::Certificate(_))) {
                return Ok(());
            }
            if sent == *old_sent && !is_password(old) {
                let message = format!(
                    "the request has credentials of both '{}' and '{}'; send only one of them",
                    word(old.identity.as_bytes()),
                    word(new.identity.as_bytes())
                );
                audit_refusal(node, self.from, &old.identity, "authenticate", &message);
                return Err(Refused::unauthenticated(message));
            }
        }
        self.caller = Some((new, sent));
        Ok(())
    }

    /// Whether only a node with a password or access rules may serve the client.
    pub(crate) fn is_outside(&self) -> bool {
        let is_own = self.is_owner && !matches!(self.host, HostName::Public);
        self.is_forwarded || (self.caller.is_none() && !is_own)
    }

    /// The client, perhaps an anonymous one. `what` is its request for the audit log, and `advice` tells it how to log in.
    pub(crate) fn into_caller(
        self,
        node: &impl Authenticator,
        what: impl Fn() -> String,
        advice: &str,
    ) -> Result<Caller, Refused> {
        let is_site = self.site.is_some();
        let caller = self.or_anonymous(node, what, advice)?;
        if is_site {
            refuse_admin(node, &caller)?;
        }
        Ok(caller)
    }

    fn or_anonymous(
        self,
        node: &impl Authenticator,
        what: impl Fn() -> String,
        advice: &str,
    ) -> Result<Caller, Refused> {
        if let Some((caller, _)) = self.caller {
            return Ok(caller);
        }
        let anonymous = node.anonymous();
        let advice = if self.site.is_some() {
            "log in; the access rules allow visitors nothing"
        } else if anonymous.lacks_owner(self.is_owner) {
            NOT_OWNER
        } else if self.takes_secrets {
            advice
        } else {
            NEEDS_TLS
        };
        let closed = anonymous.closed_to(self.is_outside());
        let Some(identity) = anonymous.of(self.is_owner).identity else {
            audit_anonymous(node, self.from, &what());
            return Err(Refused::unauthenticated(advice));
        };
        let refused = match self.host {
            HostName::Unknown(refused) => Some(refused),
            HostName::Direct | HostName::Public => closed.map(Refused::forbidden),
        };
        if let Some(refused) = refused {
            audit_refusal(node, self.from, "", &what(), &refused.message);
            return Err(refused);
        }
        Ok(Caller::anonymous(identity, self.from, self.takes_secrets))
    }
}

/// Refuses a secret that has come in clear text. It is not looked at, so the answer tells a listener nothing about it.
pub(crate) fn refuse_cleartext(
    node: &impl Authenticator,
    from: SocketAddr,
    takes_secrets: bool,
) -> Result<(), Refused> {
    if takes_secrets {
        return Ok(());
    }
    audit_wrong_secret(node, from, None, NEEDS_TLS);
    Err(Refused::forbidden(NEEDS_TLS))
}

/// The client that has this secret, and perhaps this name, or the end user that has this token.
pub(crate) fn by_secret(
    node: &impl Authenticator,
    from: SocketAddr,
    name: Option<&[u8]>,
    secret: &[u8],
) -> Result<Caller, Refused> {
    // Users come first, because a password may look like a JWT.
    let reason = match user(node, from, name, secret) {
        Ok(caller) => return Ok(caller),
        Err(reason) => reason,
    };
    let token = str::from_utf8(secret).ok().filter(|_| name.is_none());
    let Some(end_user) = token.and_then(|token| node.authenticate_token(from, token)) else {
        audit_wrong_secret(node, from, name, reason);
        return Err(Refused::unauthenticated(
            "wrong password, token or user name",
        ));
    };
    let end_user = end_user.map_err(|failure| Refused::from(CallError::from(failure)));
    end_user.inspect_err(|refused| {
        if !refused.retry {
            audit_wrong_secret(node, from, None, &refused.message);
        }
    })
}

/// The end user that has this token. A site does not look at other secrets, so nobody can try an admin's there.
pub(crate) fn by_token(
    node: &impl Authenticator,
    from: SocketAddr,
    token: &[u8],
) -> Result<Caller, Refused> {
    let token = str::from_utf8(token).ok();
    match token.and_then(|token| node.authenticate_token(from, token)) {
        Some(end_user) => Ok(end_user.map_err(CallError::from)?),
        None => Err(Refused::unauthenticated(
            "a site accepts only the tokens of end users",
        )),
    }
}

/// Keeps a client out of a site if the access rules would let it do everything.
pub(crate) fn refuse_admin(node: &impl Authenticator, caller: &Caller) -> Result<(), Refused> {
    if node.is_admin(caller) {
        return Err(Refused::forbidden(
            "a site serves no admins, and the access rules make this client one; give `default` only the calls that visitors need",
        ));
    }
    Ok(())
}

/// Repeats a login for a moment while the node fetches its token's key or catches up, so that clients notice neither.
pub(crate) async fn waiting_for_keys<T>(
    mut log_in: impl FnMut() -> Result<T, Refused>,
) -> Result<T, Refused> {
    for pause_ms in KEYS_PAUSES_MS {
        match log_in() {
            Err(refused) if refused.retry => sleep(Duration::from_millis(pause_ms)).await,
            settled => return settled,
        }
    }
    log_in()
}

/// The permit that counts what this client uses: that of its connection, or one within an end user's own share.
pub(crate) fn permit_of(
    caller: &Caller,
    connection: &Arc<ConnectionPermit>,
) -> Result<Arc<ConnectionPermit>, Refused> {
    let ClientKey::EndUser(identity) = caller.key() else {
        return Ok(Arc::clone(connection));
    };
    connection.for_end_user(identity).ok_or_else(|| Refused {
        message: format!(
            "this user has {END_USER_CONNECTIONS_MAX} connections and requests in progress at this node; close some, or try \
             again shortly"
        ),
        ..Refused::overloaded()
    })
}
