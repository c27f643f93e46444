//! Identifies the client of an HTTP request or a WebSocket. It must not know where a protocol has its secrets.

use std::net::SocketAddr;
use std::time::Duration;

use crate::auth::{audit_anonymous, audit_refusal, log_in};
use crate::refused::Refused;
use crate::{Authenticator, Caller};

/// Delay before a wrong password is answered, to slow down guessing.
pub(crate) const WRONG_PAUSE: Duration = Duration::from_millis(100);

/// What the head of a request says about its client.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) from: SocketAddr,
    /// Who it is by its certificate or `Authorization` header.
    pub(crate) caller: Option<Caller>,
    /// The error for a client that does not log in, if its host name may be that of a foreign page.
    pub(crate) rebound: Option<Refused>,
}

impl Login {
    /// The client, perhaps an anonymous one. `what` is its request for the audit log, and `advice` tells it how to log in.
    pub(crate) fn into_caller(
        self,
        node: &impl Authenticator,
        what: impl Fn() -> String,
        advice: &str,
    ) -> Result<Caller, Refused> {
        if let Some(caller) = self.caller {
            return Ok(caller);
        }
        let Some(identity) = node.anonymous().identity else {
            audit_anonymous(node, self.from, &what());
            return Err(Refused::unauthenticated(advice));
        };
        if let Some(refused) = self.rebound {
            audit_refusal(node, self.from, "", &what(), &refused.message);
            return Err(refused);
        }
        Ok(Caller::new(identity, self.from))
    }
}

/// The client that has this secret, and perhaps this name.
pub(crate) fn by_secret(
    node: &impl Authenticator,
    from: SocketAddr,
    name: Option<&[u8]>,
    secret: &[u8],
) -> Result<Caller, Refused> {
    log_in(node, from, name, secret)
        .ok_or_else(|| Refused::unauthenticated("wrong password, token or user name"))
}
