//! Settles who the client is, and checks that this stays true.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;

use tokio::time::{sleep, timeout};

use super::answer::Answer;
use super::frames::{Close, CloseCode};
use super::message::{Incoming, Message};
use super::request::Op;
use super::wire::{Ended, Wire};
use crate::admission::ConnectionPermit;
use crate::auth::audit_refusal;
use crate::context::Shared;
use crate::login::{self, Login, Sent, WRONG_PAUSE};
use crate::refused::Refused;
use crate::{Authenticator, Caller, Credential, Service};

/// Bytes of the first message. Clients that are not authenticated must cost little.
const HELLO_BYTES_MAX: usize = 32 << 10;

/// The client of a connection.
pub(super) struct Identity {
    pub(super) caller: Caller,
    has_logged_in: bool,
    /// See [`Login::certificate`].
    certificate: Option<Caller>,
    /// See [`Login::is_outside`].
    is_outside: bool,
    /// See [`Login::site`].
    pub(super) site: Option<Arc<str>>,
}

/// An accepted `hello`, which is not answered yet.
pub(super) struct Hello {
    pub(super) id: u64,
    pub(super) identity: Identity,
    /// Counts what the client uses.
    pub(super) permit: Arc<ConnectionPermit>,
    /// Its message, which may have further requests.
    pub(super) message: Message,
}

/// Waits for `hello`. If it is refused, its error is queued.
pub(super) async fn hello<S: Service>(
    shared: &Shared<S>,
    wire: &mut Wire<'_>,
    login: Login,
) -> Result<Hello, Ended> {
    let late = |_| {
        Close::new(
            CloseCode::Policy,
            "the request hello did not arrive in time",
        )
    };
    let first = timeout(shared.limits.header_timeout, first_message(wire));
    let mut message = first.await.map_err(late)??;
    let Some(Incoming { id, fields, .. }) = message.next()? else {
        return Err(Close::new(CloseCode::Policy, HELLO_FIRST).into());
    };
    let secret = fields.and_then(|fields| match (fields.op, fields.secret, fields.password) {
        (Op::Hello, Some(_), Some(_)) => {
            Err(Refused::invalid("hello has secret or password, not both"))
        }
        (Op::Hello, secret, password) => Ok(secret.or(password)),
        _ => Err(Refused::unauthenticated(HELLO_FIRST)),
    });
    let has_secret = matches!(secret, Ok(Some(_)));
    let log_in = || identify(&shared.service, login.clone(), secret.clone()?);
    let identity = login::waiting_for_keys(log_in).await;
    match identity.and_then(|identity| Ok((wire.count_for(&identity.caller)?, identity))) {
        Ok((permit, identity)) => Ok(Hello {
            id,
            identity,
            permit,
            message,
        }),
        Err(refused) => {
            if has_secret {
                sleep(WRONG_PAUSE).await;
            }
            // Not the message: the reason is logged, and an error of the JSON parser may quote a password.
            let reason = format!("hello was refused: {}", refused.code);
            wire.push(&Answer::error(id, refused));
            Err(Close::new(CloseCode::Policy, reason).into())
        }
    }
}

const HELLO_FIRST: &str = "the first request must be hello";

async fn first_message(wire: &mut Wire<'_>) -> Result<Message, Ended> {
    poll_fn(|context| {
        loop {
            if let Some(message) = wire.next(HELLO_BYTES_MAX)? {
                return Poll::Ready(Ok(message));
            }
            // Pongs. A client that does not read them is not read either.
            wire.poll_flush(context)?;
            if !wire.is_flushed() || wire.poll_fill(context)?.is_pending() {
                return Poll::Pending;
            }
        }
    })
    .await
}

fn identify(
    node: &impl Authenticator,
    mut login: Login,
    secret: Option<String>,
) -> Result<Identity, Refused> {
    if let Some(secret) = secret {
        login::refuse_cleartext(node, login.from, login.takes_secrets)?;
        let caller = owner(node, login.site.as_deref(), login.from, &secret)?;
        login.add(node, caller, Sent::Explicit)?;
    }
    let advice = "log in with a client certificate, or with a secret or password in hello";
    let identity = Identity {
        has_logged_in: login.caller.is_some(),
        certificate: login.certificate.clone(),
        is_outside: login.is_outside(),
        site: login.site.clone(),
        caller: login.into_caller(node, || "hello".to_owned(), advice)?,
    };
    identity.verify(node)?;
    Ok(identity)
}

/// The client that has a secret. A site looks only at tokens.
fn owner(
    node: &impl Authenticator,
    site: Option<&str>,
    from: SocketAddr,
    secret: &str,
) -> Result<Caller, Refused> {
    match site {
        Some(_) => login::by_token(node, from, secret.as_bytes()),
        None => login::by_secret(node, from, None, secret.as_bytes()),
    }
}

impl Identity {
    /// The same end user with the newer token `secret`.
    pub(super) fn renewed(
        &self,
        node: &impl Authenticator,
        secret: Option<&str>,
    ) -> Result<Caller, Refused> {
        let secret = secret.filter(|secret| secret.len() <= HELLO_BYTES_MAX);
        let secret = secret.ok_or_else(|| {
            Refused::invalid(format!(
                "renew must have the property secret, with at most {HELLO_BYTES_MAX} bytes"
            ))
        })?;
        let has_token = |caller: &Caller| matches!(caller.credential, Some(Credential::Token(_)));
        let own = &self.caller;
        let is_same = |caller: &Caller| {
            has_token(caller) && caller.identity == own.identity && caller.claims == own.claims
        };
        let renewed = has_token(own).then(|| owner(node, self.site.as_deref(), own.from, secret));
        // One error for all cases, so that it tells nobody that a guessed password is right.
        renewed.and_then(Result::ok).filter(is_same).ok_or_else(|| {
            Refused::unauthenticated(
                "renew needs a valid token with the subject and the claims of this connection's token; open a new connection",
            )
        })
    }

    /// Checks that the node would still accept this client, as HTTP does for each request.
    pub(super) fn verify(&self, node: &impl Authenticator) -> Result<(), Refused> {
        let Caller { identity, from, .. } = &self.caller;
        self.check(node).inspect_err(|refused| {
            audit_refusal(node, *from, identity, "use a WebSocket", &refused.message);
        })
    }

    fn check(&self, node: &impl Authenticator) -> Result<(), Refused> {
        for caller in self.certificate.iter().chain([&self.caller]) {
            node.verify(caller)
                .map_err(|revoked| Refused::unauthenticated(revoked.message))?;
        }
        if self.site.is_some() {
            login::refuse_admin(node, &self.caller)?;
        }
        if self.certificate.is_some() {
            return Ok(());
        }
        let anonymous = node.anonymous();
        // A node closes when its last access rule is removed. Its users could do everything from then on.
        if let Some(reason) = anonymous.closed_to(self.is_outside) {
            return Err(Refused::forbidden(reason));
        }
        if !self.has_logged_in && anonymous.identity.is_none() {
            return Err(Refused::unauthenticated(
                "this node no longer serves clients that have not logged in",
            ));
        }
        Ok(())
    }
}
