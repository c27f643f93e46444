//! The WebSocket protocol of `docs/reference/socket.md`: many calls, watches and live queries on one connection, in JSON.
//!
//! The HTTP frontend does the handshake. Then [`hello`] settles who the client is, and [`connection`] serves it: [`wire`] has
//! its [`frames`], a [`message`] is cut into [`request`]s, and [`requests`] runs them as an [`answer`], a [`watch`] or a
//! [`live`] query. [`drain`] sends the client away if this node cannot serve it.
//!
//! This module must not know what a command does, nor who may call it.

mod answer;
mod connection;
mod drain;
mod frames;
mod hello;
mod live;
mod message;
mod request;
mod requests;
mod watch;
mod wire;

use std::sync::Arc;

use tracing::debug;

use self::answer::Barrier;
use self::connection::Connection;
use self::frames::{Close, CloseCode};
use self::hello::{Hello, hello};
use self::wire::{Ended, Wire};
use crate::Service;
use crate::admission::ConnectionPermit;
use crate::call::Client;
use crate::context::Shared;
use crate::login::Login;
use crate::tcp_client::Io;

/// Serves a connection after its handshake, until it ends, or until the node stops and all requests are answered. `begun` are
/// the first bytes, which have been read already.
pub(crate) async fn serve<S: Service>(
    shared: &Shared<S>,
    stream: Box<dyn Io>,
    begun: &[u8],
    permit: &Arc<ConnectionPermit>,
    login: Login,
) {
    let (from, mut stop) = (login.from, shared.stop.clone());
    permit.mark_idle();
    let audience = shared.sites.audience(login.site.is_some());
    let mut wire = Wire::new(stream, begun, &shared.limits, permit, audience);
    let hello = tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop) => Err(shutting_down().into()),
        hello = hello(shared, &mut wire, login) => hello,
    };
    let ended = match hello {
        Ok(Hello {
            id,
            identity,
            permit,
            message,
        }) => {
            let caller = &identity.caller;
            debug!(%from, principal = &*caller.identity, "WebSocket connected");
            let client = Client {
                shared,
                caller,
                permit: &permit,
                closed: None,
                site: identity.site.as_deref(),
                device: None,
                trace: None,
            };
            let barrier = Barrier::default();
            let mut connection =
                Connection::new(&client, &identity, &barrier, &mut wire, (id, message));
            connection.run().await
        }
        Err(ended) => ended,
    };
    match ended {
        Ended::Gone => debug!(%from, "WebSocket ended: the client is gone, or did not read"),
        Ended::Left => wire.close(&Close::new(CloseCode::Normal, "")).await,
        Ended::Closing(close) => {
            debug!(%from, reason = close.reason, "WebSocket closed");
            wire.close(&close).await;
        }
    }
}

fn shutting_down() -> Close {
    Close::new(CloseCode::Away, "the node is shutting down")
}
