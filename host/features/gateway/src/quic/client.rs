//! Serves a client's QUIC connection with its streams.

use std::sync::Arc;

use hostd_protocol::ALPN_CLIENT;
use hostd_quic::Close;
use quinn::Connection;
use tokio::task::JoinSet;
use tracing::debug;

use super::frames::Finished;
use super::stream::{Streams, serve_stream};
use crate::admission::ConnectionPermit;
use crate::context::Shared;
use crate::{Caller, Service};

/// Serves a client until its connection ends, or until the node stops and all requests are answered.
pub(crate) async fn serve_client<S: Service>(
    shared: &Arc<Shared<S>>,
    connection: &Connection,
    caller: Arc<Caller>,
    permit: Arc<ConnectionPermit>,
    is_outdated: bool,
) {
    let principal = &*caller.identity;
    debug!(from = %caller.from, principal, "client connected");
    let knows_omitted = hostd_quic::protocol(connection).as_deref() == Some(ALPN_CLIENT);
    let counts = Arc::new(Streams::new(&permit, is_outdated, knows_omitted));
    let mut streams = JoinSet::new();
    let mut stop = shared.stop.clone();
    let mut stopping = false;
    loop {
        tokio::select! {
            stream = connection.accept_bi(), if !stopping => match stream {
                Ok((send, recv)) => {
                    let (shared, caller) = (shared.clone(), caller.clone());
                    streams.spawn(serve_stream(shared, caller, counts.clone(), send, recv));
                }
                Err(error) => {
                    debug!(principal, %error, "client disconnected");
                    // Nobody waits for the remaining answers. They are dropped with their streams.
                    return;
                }
            },
            Some(finished) = streams.join_next() => match finished {
                Ok(Finished::Answered) => {}
                Ok(Finished::Gone) => debug!(principal, "stream reset by the client"),
                Ok(Finished::Broken(close, reason)) => {
                    debug!(principal, reason, "connection closed");
                    close.close(connection, &reason);
                    return;
                }
                // The service panicked. The default hook has logged that.
                Err(_) => {
                    Close::Done.close(connection, "the node has a fault; see its log");
                    return;
                }
            },
            () = permit.evicted() => {
                debug!(principal, "connection closed: the limit of connections is reached, and a new one took its place");
                let reason = "the node has reached its limit of connections; try another node";
                Close::Overloaded.close(connection, reason);
                return;
            }
            _ = stop.wait_for(|stop| *stop), if !stopping => stopping = true,
        }
        if stopping && streams.is_empty() {
            Close::ShuttingDown.close(connection, "the node is shutting down");
            return;
        }
    }
}
