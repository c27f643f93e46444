//! One node: its address and the connection to it. It must not know other nodes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hostd_pki::Identity;
use hostd_protocol::NodeId;
use hostd_quic::Ended;
use parking_lot::Mutex;
use quinn::{ClientConfig, Connection, Endpoint};
use tokio::time::{Instant, timeout};

use crate::link::Link;

/// An address that did not answer is not dialled again for so long.
const REDIAL_AFTER: Duration = Duration::from_millis(100);

/// Opens connections.
#[derive(Debug)]
pub(crate) struct Dialer {
    config: ClientConfig,
    /// A handshake may take this long. Then another address gets its turn.
    within: Duration,
    v4: Mutex<Option<Endpoint>>,
    v6: Mutex<Option<Endpoint>>,
}

impl Dialer {
    /// If `endpoint` is given, it is used for every address.
    pub(crate) fn new(config: ClientConfig, within: Duration, endpoint: Option<Endpoint>) -> Self {
        Self {
            config,
            within,
            v4: Mutex::new(endpoint.clone()),
            v6: Mutex::new(endpoint),
        }
    }

    /// Connects to the first of a name's addresses that answers.
    pub(crate) async fn connect(&self, address: &str) -> Result<Connection, Ended> {
        let resolved = hostd_quic::resolve(address).await.map_err(Ended::Lost)?;
        let silent = || Ended::Lost(format!("no answer within {:?}", self.within));
        let dial = |target| async move {
            let connected = timeout(self.within, self.connect_to(target)).await;
            connected.unwrap_or_else(|_| Err(silent()))
        };
        let connected = hostd_quic::dial_any(resolved, dial).await;
        connected.map_err(|mut errors| errors.pop().unwrap_or_else(silent))
    }

    async fn dial(&self, address: &str) -> Result<Link, Ended> {
        Link::open(self.connect(address).await?).await
    }

    async fn connect_to(&self, target: SocketAddr) -> Result<Connection, Ended> {
        let endpoint = self.endpoint(target);
        let endpoint = endpoint.map_err(|error| Ended::Lost(error.to_string()))?;
        hostd_quic::connect(&endpoint, self.config.clone(), target).await
    }

    fn endpoint(&self, target: SocketAddr) -> std::io::Result<Endpoint> {
        let (slot, any) = match target {
            SocketAddr::V4(_) => (&self.v4, SocketAddr::from(([0; 4], 0))),
            SocketAddr::V6(_) => (&self.v6, SocketAddr::from(([0; 16], 0))),
        };
        let mut slot = slot.lock();
        match &*slot {
            Some(endpoint) => Ok(endpoint.clone()),
            None => Ok(slot.insert(hostd_quic::bind(any, None)?).clone()),
        }
    }

    /// Waits until the closing of all connections was sent.
    pub(crate) async fn wait_idle(&self) {
        for slot in [&self.v4, &self.v6] {
            let endpoint = slot.lock().clone();
            if let Some(endpoint) = endpoint {
                endpoint.wait_idle().await;
            }
        }
    }
}

/// A node, known by one address.
#[derive(Debug)]
pub(crate) struct Node {
    address: String,
    /// Its number, from the membership or from its certificate; 0 if it is unknown.
    id: AtomicU64,
    link: Mutex<Option<Arc<Link>>>,
    /// Held while dialling, so that concurrent callers dial once. It has the time and the reason of
    /// the last failure.
    dialling: tokio::sync::Mutex<Option<(Instant, Ended)>>,
}

impl Node {
    pub(crate) fn new(address: String, id: Option<NodeId>) -> Self {
        Self {
            address,
            id: AtomicU64::new(id.unwrap_or(0)),
            link: Mutex::new(None),
            dialling: tokio::sync::Mutex::new(None),
        }
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// The node's number, once it is known.
    pub(crate) fn id(&self) -> Option<NodeId> {
        Some(self.id.load(Ordering::Relaxed)).filter(|id| *id != 0)
    }

    /// The connection, while it is up.
    pub(crate) fn up(&self) -> Option<Arc<Link>> {
        let mut link = self.link.lock();
        if link.as_ref().is_some_and(|link| !link.requests.is_up()) {
            *link = None;
        }
        link.clone()
    }

    /// The connection. If there is none, the node is dialled.
    pub(crate) async fn reach(&self, dialer: &Dialer) -> Result<Arc<Link>, Ended> {
        if let Some(link) = self.up() {
            return Ok(link);
        }
        let mut failed = self.dialling.lock().await;
        if let Some(link) = self.up() {
            return Ok(link);
        }
        if let Some((when, why)) = &*failed
            && when.elapsed() < REDIAL_AFTER
        {
            return Err(why.clone());
        }
        match dialer.dial(&self.address).await {
            Ok(link) => {
                if let Some(id) = authenticated_id(&link) {
                    self.id.store(id, Ordering::Relaxed);
                }
                *failed = None;
                let link = Arc::new(link);
                *self.link.lock() = Some(link.clone());
                Ok(link)
            }
            Err(why) => {
                *failed = Some((Instant::now(), why.clone()));
                Err(why)
            }
        }
    }

    /// Why it could not be reached the last time; `None` while it is being dialled.
    pub(crate) fn trouble(&self) -> Option<Ended> {
        let failed = self.dialling.try_lock().ok()?;
        failed.as_ref().map(|(_, why)| why.clone())
    }

    /// Drops the connection.
    pub(crate) fn hang_up(&self) {
        *self.link.lock() = None;
    }
}

/// The node number in the certificate that the handshake verified.
fn authenticated_id(link: &Link) -> Option<NodeId> {
    let certificate = hostd_quic::certificate(&link.connection)?;
    match Identity::from_certificate(&certificate).ok()? {
        Identity::Node { id, .. } => Some(id),
        Identity::Client { .. } => None,
    }
}
