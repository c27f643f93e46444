//! Opens the node's port and starts the tasks that serve it. It must not know what clients send.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use hostd_pki::{Credentials, PkiError};
use quinn::Endpoint;
use thiserror::Error;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tracing::warn;

use crate::admission::{Handshakes, reap_slow_clients};
use crate::context::{Settings, Shared};
use crate::tcp::{StartingNode, StartingPort, TcpFrontend, listen};
use crate::wait_queues::WaitQueues;
use crate::{Load, PeerHandler, Require, Service, quic, tcp};

/// Attempts to find a port that is free for both UDP and TCP.
const PORT_TRIES: usize = 16;

/// Why a listener could not be opened.
#[derive(Debug, Error)]
pub enum BindError {
    /// The certificates cannot be used.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// The address cannot be used.
    #[error("cannot listen on {address} ({protocol}): {source}; choose another with --listen")]
    Address {
        /// The address.
        address: SocketAddr,
        /// UDP or TCP.
        protocol: &'static str,
        /// The operating system's reason.
        source: io::Error,
    },
}

/// The node's open port. Connections wait until [`Gateway::serve`] is called.
#[derive(Clone, Debug)]
pub struct Listeners {
    /// QUIC. Peers are dialled from it too.
    pub quic: Endpoint,
    /// RESP and HTTP.
    pub tcp: Option<TcpFrontend>,
}

impl Listeners {
    /// Opens UDP and TCP at `address`; port 0 means any port that is free for both. `require` says what RESP and HTTP
    /// clients must use. It needs a Tokio runtime.
    pub fn bind(
        address: SocketAddr,
        credentials: &Credentials,
        require: Require,
    ) -> Result<Self, BindError> {
        let failed = |protocol| {
            move |source| BindError::Address {
                address,
                protocol,
                source,
            }
        };
        let mut tries = if address.port() == 0 { PORT_TRIES } else { 1 };
        loop {
            tries -= 1;
            let quic = Self::bind_quic(address, credentials)?.quic;
            let chosen = quic.local_addr().map_err(failed("UDP"))?;
            match listen(chosen) {
                Ok(listener) => {
                    let tcp = Some(TcpFrontend::new(listener, credentials, require)?);
                    return Ok(Self { quic, tcp });
                }
                Err(_) if tries > 0 => {}
                Err(source) => return Err(failed("TCP")(source)),
            }
        }
    }

    /// Uses other certificates for new connections of every protocol. If they cannot be used, nothing changes.
    pub fn replace_credentials(&self, credentials: &Credentials) -> Result<(), PkiError> {
        let quic = hostd_quic::server_config(credentials.server_config()?);
        if let Some(tcp) = &self.tcp {
            tcp.replace(credentials)?;
        }
        self.quic.set_server_config(Some(quic));
        Ok(())
    }

    /// As [`bind`](Self::bind), without TCP.
    pub fn bind_quic(address: SocketAddr, credentials: &Credentials) -> Result<Self, BindError> {
        let config = hostd_quic::server_config(credentials.server_config()?);
        let quic =
            hostd_quic::bind(address, Some(config)).map_err(|source| BindError::Address {
                address,
                protocol: "UDP",
                source,
            })?;
        Ok(Self { quic, tcp: None })
    }
}

impl StartingPort {
    /// Opens TCP at `address`.
    pub fn bind(address: SocketAddr, node: StartingNode) -> io::Result<Self> {
        Self::new(listen(address)?, node)
    }

    /// Opens UDP at the same address. Health checks go on being answered.
    pub fn into_listeners(self, credentials: &Credentials) -> Result<Listeners, BindError> {
        let quic = Listeners::bind_quic(self.address(), credentials)?.quic;
        let tcp = Some(self.into_frontend(credentials)?);
        Ok(Listeners { quic, tcp })
    }
}

/// A running gateway. Dropping it does not stop it: see [`shutdown`](Self::shutdown).
#[derive(Debug)]
pub struct Gateway {
    load: Arc<Load>,
    stop: watch::Sender<bool>,
    /// Returns `None` when the last task that holds a sender has ended.
    tasks: mpsc::Receiver<Infallible>,
}

impl Gateway {
    /// Serves the connections that arrive at `listeners`.
    pub fn serve<S: Service>(
        listeners: Listeners,
        settings: Settings,
        service: S,
        peers: PeerHandler,
    ) -> Self {
        let limits = settings.limits;
        let load = Arc::new(Load::new(&limits));
        tokio::spawn(reap_slow_clients(
            Arc::downgrade(&load),
            limits.stall_timeout,
        ));
        let (stop, stopped) = watch::channel(false);
        let (alive, tasks) = mpsc::channel(1);
        let port = listeners
            .quic
            .local_addr()
            .ok()
            .map(|address| address.port());
        let shared = Arc::new(Shared {
            service,
            limits,
            load: load.clone(),
            stop: stopped,
            port,
            cluster: settings.cluster,
            host_name: settings.host_name,
            redis_plugin: settings.redis_plugin,
            cors: settings.cors.into(),
            proxies: Arc::new(settings.proxies),
            sites: Arc::new(settings.sites),
            wait_queues: WaitQueues::default(),
            held: AtomicUsize::new(0),
            peers,
            handshakes: Handshakes::default(),
            alive,
        });
        tokio::spawn(quic::accept(listeners.quic, shared.clone()));
        if let Some(listener) = listeners.tcp {
            tokio::spawn(tcp::accept(listener, shared));
        }
        Self { load, stop, tasks }
    }

    /// What clients use at present.
    pub fn load(&self) -> &Load {
        &self.load
    }

    /// Accepts no more connections, answers the requests that have arrived, and closes the clients' connections.
    /// Gives up after `grace`. Connections of other nodes belong to their handler.
    pub async fn shutdown(mut self, grace: Duration) {
        self.stop.send_replace(true);
        if timeout(grace, self.tasks.recv()).await.is_err() {
            warn!(
                requests = self.load.requests(),
                "requests were still unanswered when the node stopped"
            );
        }
    }
}
