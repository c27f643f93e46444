//! The Redis protocol: RESP2, RESP3 after HELLO 3, and inline commands.
//!
//! Each connection is one task (`exchange`). `pipe` reads and writes its bytes, `decode` finds the commands in them.
//! `run` executes plugin commands, several at a time where possible. `builtin` has the commands of Redis and of the
//! node itself. `shape` gives replies Redis's types, and `encode` and `failure` encode replies and errors.
//!
//! `waiting` keeps the clients of commands that wait, such as BLPOP. `whole` puts answers together that are too large
//! for one call, such as that of `KEYS *`.
//!
//! `transaction` keeps the commands between MULTI and EXEC, which are logged together.
//!
//! A client gets push messages after MONITOR (`monitor`, `mailbox`) and SUBSCRIBE. For the latter, `channel` translates
//! channels into watches, `merge` orders the items of several watches, and `subscriptions` has the subscriptions of a
//! connection and of the node.
//!
//! `clients` lists all connections. `tracking` tells those with a cache which keys have become `invalid`.
//!
//! This module must not know what a plugin's command does. It knows the leader only from the [`Service`].

mod builtin;
mod call;
mod channel;
mod clients;
mod decode;
mod encode;
mod exchange;
mod failure;
mod invalid;
mod keys;
mod mailbox;
mod merge;
mod monitor;
mod notice;
mod pace;
mod pipe;
mod run;
mod session;
mod shape;
mod statistics;
mod subscriptions;
mod tracking;
mod transaction;
mod unknown;
mod waiting;
mod whole;

pub use notice::KEY_EVENTS;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::BytesMut;
use tracing::{debug, info};

use self::clients::Clients;
use self::encode::{Value, Version, encode};
use self::exchange::{Ended, Exchange};
use self::monitor::Monitors;
use self::session::Session;
use self::statistics::Statistics;
use self::subscriptions::Subscribers;
use crate::Service;
use crate::context::Shared;
use crate::guest::{Guest, Io};

/// An encoded error with the code `ERR`, for a connection that is not served.
pub(crate) fn error(message: &str) -> Vec<u8> {
    let mut encoded = Vec::new();
    encode(&Value::error(message), Version::Two, &mut encoded);
    encoded
}

/// What all RESP connections of a node share.
#[derive(Debug, Default)]
pub(crate) struct Door {
    connections: AtomicU64,
    clients: Clients,
    statistics: Statistics,
    monitors: Monitors,
    subscribers: Subscribers,
    tracked: tracking::Table,
    waiting: waiting::Waiters,
}

/// Serves a connection until it ends. `begun` are its first bytes, which have been read already.
pub(crate) async fn serve<S: Service>(
    begun: BytesMut,
    stream: impl Io,
    guest: Guest,
    shared: &Arc<Shared<S>>,
    door: &Door,
) {
    let id = door.connections.fetch_add(1, Ordering::Relaxed) + 1;
    door.statistics.count_connection();
    let from = guest.from;
    debug!(%from, id, "RESP client connected");
    let listed = door.clients.add(id, from);
    let session = Session::new(Arc::clone(&listed.client), guest, shared.service.unproved());
    session.publish();
    let exchange = Exchange::new(shared, door, (session, listed), stream, &begun);
    match exchange.run().await {
        Ended::Answered | Ended::Gone => debug!(%from, id, "RESP client disconnected"),
        Ended::Cut(reason) => info!(%from, id, reason, "RESP client disconnected by this node"),
    }
}
