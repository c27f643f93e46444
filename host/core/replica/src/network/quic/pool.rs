//! One connection for each peer. A task dials it when it is needed, and again with backoff when it is lost.

use std::{
    collections::{HashMap, VecDeque},
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use hostd_protocol::NodeId;
use hostd_protocol::backoff::ExponentialBackoff;
use hostd_quic::{Close, Ended};
use parking_lot::Mutex;
use quinn::Connection;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

use super::{
    error::PeerError,
    link::{Link, open, priority},
    names::Name,
};
use crate::{
    messages::{Hello, HelloRejection, Opening, REFUSED_HERE, REFUSED_THERE},
    network::PeerService,
    types::Node,
};

/// How long a handshake and the exchange of hellos may take: two round trips, or three under load.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Pauses between attempts to reach a peer.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(30), Duration::from_millis(500));
/// An attempt of this age says nothing about the peer any more. QUIC doubles the time between its packets (RFC 9002,
/// section 6.2.1), and sends none in the second half of [`DIAL_TIMEOUT`].
const STALE_AFTER: Duration = Duration::from_millis(500);

/// Settings for dialling the node with this number, or any node of the cluster.
pub type Dial = Arc<dyn Fn(Option<NodeId>) -> Result<quinn::ClientConfig, String> + Send + Sync>;

/// The peers of this node, and what it needs to dial them.
pub(super) struct Pool {
    pub(super) endpoint: quinn::Endpoint,
    pub(super) dial: Dial,
    pub(super) service: watch::Sender<Option<PeerService>>,
    pub(super) peers: Mutex<HashMap<Target, Arc<Peer>>>,
    pub(super) stopped: AtomicBool,
    /// The peer that was refused last, and why.
    pub(super) refused: Mutex<Option<(NodeId, String)>>,
}

impl Pool {
    pub(super) fn peer(&self, target: Target) -> Arc<Peer> {
        let mut peers = self.peers.lock();
        let peer = peers
            .entry(target.clone())
            .or_insert_with(|| Arc::new(Peer::new(target)));
        Arc::clone(peer)
    }

    pub(super) fn member(&self, id: NodeId, node: &Node) -> Arc<Peer> {
        let peer = self.peer(Target::Member(id));
        peer.expect(node);
        peer
    }

    pub(super) async fn link(self: &Arc<Self>, peer: &Arc<Peer>) -> Result<Arc<Link>, PeerError> {
        if self.stopped.load(Ordering::Relaxed) {
            return Err(PeerError::Unreachable("this node is stopping".into()));
        }
        // Checked before an attempt begins, whose failure would count against the peer.
        if self
            .service
            .borrow()
            .as_ref()
            .is_none_or(PeerService::is_held)
        {
            return Err(unreachable("this node is starting"));
        }
        Peer::link(peer, self).await
    }

    /// Dials a member, which then closes its connection to an earlier process of this node.
    pub(super) fn announce(self: &Arc<Self>, id: NodeId, node: &Node) {
        drop(self.member(id, node).connected_or_dialling(self));
    }

    pub(super) fn service(&self) -> Result<PeerService, PeerError> {
        let service = self.service.borrow().clone();
        service.ok_or_else(|| unreachable("this node is stopping"))
    }

    /// A process of a node has introduced itself, so it is alive. Connections to an earlier process of that node are
    /// closed.
    pub(super) async fn heard_of(&self, hello: &Hello) {
        let peer = self.peer(Target::Member(hello.node));
        peer.heard_of(hello.boot, &hello.identity.address);
        if let Ok(service) = self.service() {
            service.end_dispute(hello);
            service.came_back(hello.node).await;
        }
    }

    /// Whether this refusal differs from the last one in node or reason.
    pub(super) fn is_news(&self, node: NodeId, reason: &str) -> bool {
        let refused = Some((node, reason.to_owned()));
        std::mem::replace(&mut *self.refused.lock(), refused.clone()) != refused
    }
}

/// The other side of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Target {
    /// A member, at any address.
    Member(NodeId),
    /// The node that listens at this address.
    Address(String),
    /// See [`crate::messages::Destination::Foreign`].
    Foreign(String),
}

/// A node that this one talks to.
pub(crate) struct Peer {
    target: Target,
    state: Mutex<State>,
    /// Notified when an attempt succeeds.
    connected: Notify,
}

struct State {
    /// The member according to the membership; `None` for a bare address.
    expected: Option<Node>,
    /// The address that the node itself has reported. The membership may not have it yet, and the members may need this
    /// node to commit it.
    heard_at: Option<String>,
    /// The last attempt used the reported address. The next one uses that of the membership, and so on in turn, because
    /// either may be old.
    tried_there: bool,
    /// The addresses that were dialled last: that of the membership, and the reported one.
    names: VecDeque<Arc<Name>>,
    connection: Progress,
    /// When the newest attempt began.
    dialled_at: Instant,
    /// Attempts that failed since the last success.
    failures: u32,
    /// The reason of the last one that was logged.
    logged: String,
}

enum Progress {
    /// There is no connection. The next attempt may begin at this time. The last one failed for this reason.
    Down(Instant, PeerError),
    Dialling(watch::Receiver<Option<Dialled>>),
    Up(Arc<Link>),
}

type Dialled = Result<Arc<Link>, PeerError>;

enum Connected {
    Up(Arc<Link>),
    Dialling(watch::Receiver<Option<Dialled>>),
}

fn unreachable(reason: &str) -> PeerError {
    PeerError::Unreachable(reason.into())
}

fn lost(prefix: &str, rejection: HelloRejection) -> PeerError {
    let reason = format!("{prefix}{}", rejection.reason);
    if rejection.is_permanent {
        PeerError::Unwelcome(reason)
    } else {
        PeerError::Unreachable(reason)
    }
}

/// Classifies the error of a handshake.
fn refused(ended: Ended) -> PeerError {
    match ended {
        Ended::Credentials(reason) | Ended::Protocol(reason) => PeerError::Unwelcome(reason),
        Ended::Closed(_, reason) | Ended::Lost(reason) => PeerError::Unreachable(reason),
    }
}

impl Peer {
    pub(super) fn new(target: Target) -> Self {
        Self {
            target,
            connected: Notify::new(),
            state: Mutex::new(State {
                expected: None,
                heard_at: None,
                tried_there: false,
                names: VecDeque::new(),
                connection: Progress::Down(Instant::now(), unreachable("not tried yet")),
                dialled_at: Instant::now(),
                failures: 0,
                logged: String::new(),
            }),
        }
    }

    /// Sets the member according to the present membership. A connection to another node is closed.
    pub(super) fn expect(&self, node: &Node) {
        let mut state = self.state.lock();
        let changed = state.expected.as_ref().is_none_or(|known| {
            known.address != node.address || known.incarnation != node.incarnation
        });
        if changed {
            state.expected = Some(node.clone());
            state.reset("its address has changed");
        }
    }

    /// Saves that the node was heard, as a process with this boot number that listens at `address`.
    pub(super) fn heard_of(&self, boot: u64, address: &str) {
        let mut state = self.state.lock();
        state.heard_at = Some(address.to_owned());
        state.tried_there = false;
        match &state.connection {
            Progress::Up(link) if link.hello.boot == boot => {}
            Progress::Dialling(_) => state.forget_stale_attempt(),
            Progress::Up(_) | Progress::Down(..) => state.reset("it has been restarted"),
        }
    }

    /// The member's number, and how long a round trip takes by the estimate that the connection keeps
    /// (RFC 9002, section 5); `None` without a connection.
    pub(super) fn round_trip(&self) -> Option<(NodeId, Duration)> {
        let Target::Member(id) = &self.target else {
            return None;
        };
        Some((*id, self.current_link()?.connection.rtt()))
    }

    /// The connection, if there is one.
    pub(super) fn current_link(&self) -> Option<Arc<Link>> {
        match &self.state.lock().connection {
            Progress::Up(link) => Some(Arc::clone(link)),
            Progress::Down(..) | Progress::Dialling(_) => None,
        }
    }

    pub(super) fn close(&self, reason: &str) {
        self.state.lock().reset(reason);
    }

    /// Keeps the next request from failing with an attempt that began while the peer may have been down.
    pub(super) fn forget_stale_attempt(&self) {
        self.state.lock().forget_stale_attempt();
    }

    /// The connection. If there is none, it is made now.
    pub(super) async fn link(peer: &Arc<Self>, pool: &Arc<Pool>) -> Result<Arc<Link>, PeerError> {
        let mut dialling = match peer.connected_or_dialling(pool)? {
            Connected::Up(link) => return Ok(link),
            Connected::Dialling(dialling) => dialling,
        };
        let connected = async {
            peer.connected.notified().await;
            peer.current_link()
        };
        tokio::select! {
            biased;
            // Attempts can overlap, and the first connection serves the callers of all.
            Some(link) = connected => Ok(link),
            result = dialling.wait_for(Option::is_some) => {
                let dialled = result.ok().and_then(|result| result.clone());
                dialled.unwrap_or_else(|| Err(unreachable("the attempt to connect was given up")))
            }
        }
    }

    fn connected_or_dialling(self: &Arc<Self>, pool: &Arc<Pool>) -> Result<Connected, PeerError> {
        let mut state = self.state.lock();
        match &state.connection {
            Progress::Up(link) if link.is_alive() => return Ok(Connected::Up(Arc::clone(link))),
            Progress::Dialling(dialling) => return Ok(Connected::Dialling(dialling.clone())),
            Progress::Down(until, lost) if Instant::now() < *until => return Err(lost.clone()),
            // One of its streams has ended, so the others are closed too.
            Progress::Up(link) => link.close("a stream was lost"),
            Progress::Down(..) => {}
        }
        let (sender, dialling) = watch::channel(None);
        state.connection = Progress::Dialling(dialling.clone());
        state.dialled_at = Instant::now();
        let expected = state.whom_to_expect();
        drop(state);
        let (peer, pool) = (Arc::clone(self), Arc::clone(pool));
        // In a task of its own, so that the attempt continues if the first caller gives up.
        tokio::spawn(async move {
            let result = peer.dial(&pool, expected).await;
            let result = peer.dialled(&sender.subscribe(), result);
            sender.send_replace(Some(result));
        });
        Ok(Connected::Dialling(dialling))
    }

    /// Saves the result of an attempt, and returns what its callers get.
    fn dialled(&self, attempt: &watch::Receiver<Option<Dialled>>, result: Dialled) -> Dialled {
        let mut state = self.state.lock();
        if let Progress::Up(first) = &state.connection
            && first.is_alive()
        {
            match &result {
                Ok(link) if link.hello.boot != first.hello.boot => {
                    first.close("it has been restarted");
                }
                Ok(link) => {
                    link.close("there is a connection already");
                    return Ok(Arc::clone(first));
                }
                Err(_) => return Ok(Arc::clone(first)),
            }
        }
        match &result {
            Ok(link) => {
                state.failures = 0;
                state.connection = Progress::Up(Arc::clone(link));
                self.connected.notify_waiters();
            }
            Err(lost) => {
                let pause = BACKOFF.nth(state.failures);
                // The cause can change, as from a name that is unknown to a port that is closed.
                let is_new = state.failures.is_power_of_two() && state.logged != lost.to_string();
                if state.failures == 0 || is_new {
                    state.logged = lost.to_string();
                    tracing::info!(peer = ?self.target, reason = %lost, "cannot reach a peer");
                }
                state.failures += 1;
                if let Progress::Dialling(newest) = &state.connection
                    && newest.same_channel(attempt)
                {
                    state.connection = Progress::Down(Instant::now() + pause, lost.clone());
                }
            }
        }
        result
    }

    /// Resolves the peer's name, and greets the node at the first address that answers. The time of the look-up does not
    /// count against the node.
    async fn dial(&self, pool: &Arc<Pool>, expected: Option<Node>) -> Dialled {
        let (id, address) = match (&self.target, &expected) {
            (Target::Member(id), Some(node)) => (Some(*id), node.address.as_str()),
            (Target::Member(_), None) => return Err(unreachable("its address is not known")),
            (Target::Address(address) | Target::Foreign(address), _) => (None, address.as_str()),
        };
        let own = pool.endpoint.local_addr();
        let own = own.map_err(|error| unreachable(&error.to_string()))?;
        let name = self.state.lock().name(address);
        let mut found = name.resolve().await.map_err(PeerError::Unreachable)?;
        // A socket for IPv6 may also reach IPv4 addresses.
        found.retain(|found| own.is_ipv6() || found.is_ipv4());
        let expected = expected.as_ref();
        let greet = |at| async move {
            let greeted = timeout(DIAL_TIMEOUT, self.greet(pool, id, at, expected)).await;
            greeted.unwrap_or_else(|_| Err(unreachable("it does not answer")))
        };
        hostd_quic::dial_any(found, greet).await.map_err(|errors| {
            // One address that refuses for good says nothing about the others.
            let passing = |lost: &PeerError| !matches!(lost, PeerError::Unwelcome(_));
            let lost = errors.into_iter().max_by_key(passing);
            lost.unwrap_or_else(|| {
                unreachable(&format!(
                    "{address} has no address that can be reached from {own}"
                ))
            })
        })
    }

    async fn greet(
        &self,
        pool: &Arc<Pool>,
        id: Option<NodeId>,
        address: SocketAddr,
        expected: Option<&Node>,
    ) -> Dialled {
        let service = pool.service()?;
        let endpoint = &pool.endpoint;
        let config = (pool.dial)(id).map_err(PeerError::Unreachable)?;
        let connection = hostd_quic::connect(endpoint, config, address).await;
        let connection = connection.map_err(refused)?;
        let closing = ClosingOnError(Some(connection.clone()));
        let is_foreign = matches!(self.target, Target::Foreign(_));
        let own = service.hello().map_err(PeerError::Unreachable)?;
        let opening = Opening::Control(if is_foreign {
            own.without_cluster()
        } else {
            own
        });
        let mut control = open(&connection, priority::CONTROL, &opening).await?;
        let greeting = control.read::<Result<Hello, HelloRejection>>().await;
        let greeting = greeting.map_err(|ended| PeerError::Unreachable(ended.into()))?;
        let hello = greeting.map_err(|rejection| lost(REFUSED_THERE, rejection))?;
        let wanted = service.admit(&hello, id).and_then(|()| match expected {
            // The member may have returned with another directory, and this node may not know it yet.
            Some(node) if node.incarnation != hello.identity.incarnation => {
                Err(HelloRejection::temporary(format!(
                    "node {} has a newer or older data directory than this node's log names so far",
                    hello.node
                )))
            }
            _ => Ok(()),
        });
        if !is_foreign && let Err(rejection) = wanted {
            let reason = &rejection.reason;
            tracing::debug!(peer = ?self.target, %address, reason, "another node answers at a peer's address");
            return Err(lost(REFUSED_HERE, rejection));
        }
        // The member may never dial this node, if its log names another directory for this number.
        if matches!(self.target, Target::Address(_)) && service.has_moved(&hello) {
            let member = pool.peer(Target::Member(hello.node));
            member.heard_of(hello.boot, &hello.identity.address);
        }
        closing.keep();
        tracing::debug!(peer = ?self.target, %address, "connected");
        Ok(Arc::new(Link::new(connection, hello, control)))
    }
}

impl State {
    /// What is known about an address.
    fn name(&mut self, address: &str) -> Arc<Name> {
        if let Some(known) = self.names.iter().find(|name| name.address == address) {
            return Arc::clone(known);
        }
        let name = Arc::new(Name::new(address.to_owned()));
        self.names.push_front(Arc::clone(&name));
        self.names.truncate(2);
        name
    }

    /// The node to look for, with the address to try next.
    fn whom_to_expect(&mut self) -> Option<Node> {
        let mut node = self.expected.clone()?;
        let elsewhere = self.heard_at.as_ref().filter(|at| **at != node.address);
        self.tried_there = !self.tried_there && elsewhere.is_some();
        if let Some(address) = elsewhere.filter(|_| self.tried_there) {
            node.address.clone_from(address);
        }
        Some(node)
    }

    /// Lets the next attempt begin at once if the newest one is stale. That one continues: the link may only be slow.
    fn forget_stale_attempt(&mut self) {
        if !matches!(self.connection, Progress::Up(_)) && self.dialled_at.elapsed() >= STALE_AFTER {
            self.connection = Progress::Down(Instant::now(), unreachable("not tried again yet"));
        }
    }

    /// Closes the connection. The next attempt may begin at once.
    fn reset(&mut self, reason: &str) {
        if let Progress::Up(link) = &self.connection {
            link.close(reason);
        }
        self.failures = 0;
        self.connection = Progress::Down(Instant::now(), unreachable(reason));
    }
}

/// Closes a connection that is not used. The other side gets the reason.
struct ClosingOnError(Option<Connection>);

impl ClosingOnError {
    fn keep(mut self) {
        self.0 = None;
    }
}

impl Drop for ClosingOnError {
    fn drop(&mut self) {
        if let Some(connection) = &self.0 {
            Close::Refused.close(connection, "the greeting was not as expected");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Standing;

    #[test]
    fn a_node_is_dialled_at_its_reported_and_its_known_address() {
        let peer = Peer::new(Target::Member(1));
        let tried = |times| -> Vec<String> {
            let mut state = peer.state.lock();
            let node = |_| state.whom_to_expect().unwrap().address;
            (0..times).map(node).collect()
        };
        // It may report its address before this node has dialled it.
        peer.heard_of(7, "new:1");
        let mut node = Node {
            address: "old:1".into(),
            incarnation: 3,
            standing: Standing::Voter,
        };
        peer.expect(&node);
        assert_eq!(tried(4), ["new:1", "old:1", "new:1", "old:1"]);
        node.address = "new:1".into();
        peer.expect(&node);
        assert_eq!(tried(2), ["new:1", "new:1"]);
    }
}
