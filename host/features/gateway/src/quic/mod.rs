//! Accepts QUIC connections, identifies the other side by its certificate, and serves clients. Connections of other
//! nodes go to the [`PeerHandler`](crate::PeerHandler). It must not know what a command does, nor how nodes talk to
//! each other.

mod batch;
mod client;
mod frames;
mod live;
mod requests;
mod running;
mod stream;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use hostd_pki::{Identity, issued_at};
use hostd_protocol::{ALPN_OUTDATED_CLIENTS, ALPN_PEER};
use hostd_quic::Close;
use quinn::rustls::AlertDescription;
use quinn::{Connection, ConnectionError, Endpoint, Incoming, SendStream, TransportErrorCode};
use tokio::time::timeout;
use tracing::debug;

use crate::admission::Transport;
use crate::auth::audit_refusal;
use crate::context::Shared;
use crate::{Caller, Service};
use client::serve_client;

/// From this number of handshakes on, a client must first prove its address (RFC 9000, section 8.1).
const HANDSHAKES_TRUSTED: usize = 64;

/// Time for which a connection beyond the limit may stay. That is enough for a health check.
const VISIT_MAX: Duration = Duration::from_secs(5);

/// Handshakes at a time. One address can have three quarters of them.
const HANDSHAKES_MAX: usize = 1_024;

/// How long a finished stream's last bytes may take to be acknowledged.
const LINGER: Duration = Duration::from_secs(1);

/// Accepts connections until the endpoint is closed, or the node stops.
pub(crate) async fn accept<S: Service>(endpoint: Endpoint, shared: Arc<Shared<S>>) {
    let mut stop = shared.stop.clone();
    loop {
        let incoming = tokio::select! {
            incoming = endpoint.accept() => incoming,
            _ = stop.wait_for(|stop| *stop) => None,
        };
        let Some(incoming) = incoming else { return };
        let from = incoming.remote_address().ip();
        if shared.handshakes.all() >= HANDSHAKES_TRUSTED && !incoming.remote_address_validated() {
            // This fails only for addresses that are validated already.
            let _ = incoming.retry();
        } else if let Some(begun) = shared.handshakes.begin(from, HANDSHAKES_MAX) {
            let shared = shared.clone();
            tokio::spawn(async move {
                let connection = greet(incoming, &shared).await;
                drop(begun);
                if let Some((connection, greeting)) = connection {
                    dispatch(shared, connection, greeting).await;
                }
            });
        } else {
            // The client tries again by itself, and there may be room by then.
            incoming.ignore();
        }
    }
}

/// What the handshake shows about the other side.
struct Greeting {
    is_peer: bool,
    is_outdated: bool,
    identity: Identity,
    /// When the certificate was issued.
    issued: u64,
}

async fn greet<S: Service>(
    incoming: Incoming,
    shared: &Shared<S>,
) -> Option<(Connection, Greeting)> {
    let from = crate::auth::canonical(incoming.remote_address());
    let note = |reason: &str| audit_refusal(&shared.service, from, "", "connect", reason);
    let within = shared.limits.handshake_timeout;
    let connection = match timeout(within, incoming.into_future()).await {
        Ok(Ok(connection)) => connection,
        Ok(Err(ConnectionError::TransportError(error))) if is_about_certificate(error.code) => {
            note(&error.reason);
            return None;
        }
        Ok(Err(error)) => {
            debug!(%from, %error, "handshake failed");
            return None;
        }
        Err(_) => {
            debug!(%from, "handshake took too long");
            return None;
        }
    };
    match greeting(&connection) {
        Ok(greeting) => Some((connection, greeting)),
        Err(reason) => {
            note(&reason);
            Close::Refused.close(&connection, &reason);
            None
        }
    }
}

/// Whether this node has ended a handshake because it does not accept the other side's certificate.
fn is_about_certificate(code: TransportErrorCode) -> bool {
    use AlertDescription as Alert;
    [
        Alert::BadCertificate,
        Alert::UnsupportedCertificate,
        Alert::CertificateRevoked,
        Alert::CertificateExpired,
        Alert::CertificateUnknown,
        Alert::CertificateRequired,
        Alert::UnknownCA,
        // A wrong signature, as that of another CA with the same name.
        Alert::DecryptError,
    ]
    .into_iter()
    .any(|alert| code == TransportErrorCode::crypto(alert.into()))
}

fn greeting(connection: &Connection) -> Result<Greeting, String> {
    let alpn = hostd_quic::protocol(connection).ok_or("no handshake data")?;
    let leaf = hostd_quic::certificate(connection).ok_or("no certificate")?;
    Ok(Greeting {
        is_peer: alpn == ALPN_PEER,
        is_outdated: ALPN_OUTDATED_CLIENTS.contains(&alpn.as_slice()),
        identity: Identity::from_certificate(&leaf).map_err(|error| error.to_string())?,
        issued: issued_at(&leaf).map_err(|error| error.to_string())?,
    })
}

async fn dispatch<S: Service>(shared: Arc<Shared<S>>, connection: Connection, greeting: Greeting) {
    let from = crate::auth::canonical(connection.remote_address());
    let refused = match (greeting.is_peer, greeting.identity) {
        (true, Identity::Node { cluster, id }) => {
            let own = &shared.cluster;
            if *own == cluster {
                hostd_quic::credit_peer(&connection);
                return (shared.peers)(id, connection);
            }
            format!("node {id} belongs to cluster {cluster}, this node to {own}")
        }
        (true, client @ Identity::Client { .. }) => {
            format!("{client} cannot connect as a node: its certificate has no hostd:// URI")
        }
        (false, Identity::Client { name }) => {
            // Held by this task until the connection has ended.
            let _alive = shared.alive.clone();
            let permit = shared.load.permit(from.ip(), Transport::Quic);
            let caller = Arc::new(Caller::certified(&name, greeting.issued, from));
            let is_over_limit = permit.is_over_limit();
            let served = serve_client(&shared, &connection, caller, permit, greeting.is_outdated);
            if !is_over_limit {
                served.await;
            } else if timeout(VISIT_MAX, served).await.is_err() {
                let reason = "the node has reached its limit of connections; try another node";
                Close::Overloaded.close(&connection, reason);
            }
            return;
        }
        (false, node @ Identity::Node { .. }) => format!(
            "{node} is a node's certificate; make one for this client with `hostctl pki issue NAME`"
        ),
    };
    audit_refusal(&shared.service, from, "", "connect", &refused);
    Close::Refused.close(&connection, &refused);
}

/// Ends a stream and waits until the client has all of it.
async fn finish(mut send: SendStream) {
    if send.finish().is_ok() {
        // If that fails, there is nothing more to do.
        let _ = timeout(LINGER, send.stopped()).await;
    }
}
