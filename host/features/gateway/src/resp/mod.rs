//! The Redis protocol: RESP2, RESP3 after HELLO 3, and inline commands.
//!
//! | module | its job |
//! |---|---|
//! | `connection` | the task of a connection: reads commands, submits those of plugins, writes the replies |
//! | `call` | resolves the words of a plugin's command |
//! | `builtin`, `names` | the commands of Redis about connections and servers, and those of the node itself |
//! | `session` | what a connection's commands have set, and its transaction |
//! | `pubsub` | subscriptions and keyspace notifications, made of watches |
//! | `tracking` | client-side caching |
//! | `clients` | all connections, for CLIENT LIST, MONITOR and INFO |
//! | `wire` | bytes: commands, values, errors |
//!
//! This module must not know any plugin's commands. It knows the leader only from the [`Service`].

mod builtin;
mod call;
mod clients;
mod connection;
mod names;
mod pubsub;
mod session;
mod tracking;
mod wire;

pub use self::pubsub::keyspace::{KEY_EVENTS, key_of_event};

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use tracing::{debug, info};

use self::clients::Clients;
use self::clients::monitor::Monitors;
use self::clients::statistics::Statistics;
use self::connection::{Connection, Ended};
use self::pubsub::subscriptions::Subscribers;
use self::session::Session;
use self::wire::encode::{Value, Version, encode};
use crate::Service;
use crate::context::Shared;
use crate::tcp_client::{Io, TcpClient};

/// Time after which a connection's task lets others run.
const SLICE: Duration = Duration::from_micros(500);

type Later<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// An encoded error with the code `ERR`, for a connection that is not served.
pub(crate) fn error(message: &str) -> Vec<u8> {
    let mut encoded = Vec::new();
    encode(&Value::error(message), Version::Two, &mut encoded);
    encoded
}

/// What all RESP connections of a node share.
#[derive(Debug, Default)]
pub(crate) struct Frontend {
    connections: AtomicU64,
    clients: Clients,
    statistics: Statistics,
    monitors: Monitors,
    subscribers: Subscribers,
    tracked: tracking::Table,
}

impl Frontend {
    /// Counts a connection that was refused because there were too many.
    pub(crate) fn count_rejected(&self) {
        self.statistics.count_rejected();
    }
}

/// Serves a connection until it ends. `begun` are its first bytes, which have been read already.
pub(crate) async fn serve<S: Service>(
    begun: BytesMut,
    stream: impl Io,
    peer: TcpClient,
    shared: &Arc<Shared<S>>,
    frontend: &Frontend,
) {
    let id = frontend.connections.fetch_add(1, Ordering::Relaxed) + 1;
    frontend.statistics.count_connection();
    frontend.statistics.count_input(begun.len());
    let from = peer.from;
    debug!(%from, id, "RESP client connected");
    let listed = frontend.clients.add(id, from);
    let session = Session::new(Arc::clone(&listed.client), peer, shared.service.anonymous());
    session.publish();
    let connection = Connection::new(shared, frontend, (session, listed), stream, &begun);
    match connection.run().await {
        Ended::Answered | Ended::Gone => debug!(%from, id, "RESP client disconnected"),
        Ended::Cut(reason) => info!(%from, id, reason, "RESP client disconnected by this node"),
    }
}
