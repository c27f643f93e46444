//! What the tasks of all connections share. It must not know the protocols.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use tokio::sync::{mpsc, watch};

use crate::admission::Handshakes;
use crate::wait_queues::WaitQueues;
use crate::{Limits, Load, Origin, PeerHandler, Proxies, Sites};

/// The settings of a gateway.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The cluster in the node's own certificate. Nodes of other clusters are refused.
    pub cluster: String,
    /// What clients may use.
    pub limits: Limits,
    /// The host name, without a port, that others use for this node.
    pub host_name: Option<String>,
    /// The plugin that RESP clients mean by a command's name alone, if it has that command and others have it too.
    pub redis_plugin: Option<String>,
    /// The origins of web pages that may use HTTP and the WebSocket, besides the node's own.
    pub cors: Vec<Origin>,
    /// The reverse proxies in front of the node.
    pub proxies: Proxies,
    /// The names of sites.
    pub sites: Sites,
}

impl Settings {
    /// Settings without a host name, a plugin for RESP clients, and other origins.
    pub fn new(cluster: String, limits: Limits) -> Self {
        Self {
            cluster,
            limits,
            ..Self::default()
        }
    }
}

/// What every connection's task needs.
pub(crate) struct Shared<S> {
    pub(crate) service: S,
    pub(crate) limits: Limits,
    pub(crate) load: Arc<Load>,
    /// Turns true once.
    pub(crate) stop: watch::Receiver<bool>,
    /// The port that the node listens on.
    pub(crate) port: Option<u16>,
    pub(crate) cluster: String,
    pub(crate) host_name: Option<String>,
    pub(crate) redis_plugin: Option<String>,
    pub(crate) cors: Arc<[Origin]>,
    pub(crate) proxies: Arc<Proxies>,
    pub(crate) sites: Arc<Sites>,
    pub(crate) wait_queues: WaitQueues,
    /// Writes whose replies are held until woken clients are served.
    pub(crate) held: AtomicUsize,
    pub(crate) peers: PeerHandler,
    /// Over QUIC.
    pub(crate) handshakes: Handshakes,
    /// Held by each task that [`Gateway::shutdown`](crate::Gateway::shutdown) waits for.
    pub(crate) alive: mpsc::Sender<Infallible>,
}
