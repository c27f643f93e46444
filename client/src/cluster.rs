//! The members that the client knows, and the choice of the node to ask. It must not know what a request is.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use hostd_protocol::{Member, NodeId};
use hostd_quic::{Ended, STAGGER};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::link::Link;
use crate::node::{Dialer, Node};

/// A node to ask, and the connection to it.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) node: Arc<Node>,
    pub(crate) link: Arc<Link>,
}

/// Why there is no node to ask.
#[derive(Debug)]
pub(crate) enum NoRoute {
    /// All known nodes are being asked already.
    AllAsked,
    /// None could be reached: each address with its reason.
    Unreachable(Vec<(String, Ended)>),
}

#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) dialer: Dialer,
    /// The addresses that the user gave. They are always kept.
    seeds: Vec<Arc<Node>>,
    /// Members first, then user-given addresses that are not members.
    nodes: Mutex<Vec<Arc<Node>>>,
    /// The node to which calls are sent.
    primary: Mutex<Option<Route>>,
    /// The leader's number; 0 while unknown.
    leader: AtomicU64,
    rotation: AtomicUsize,
    /// A node that does not answer for so long is avoided.
    attempt_timeout: Duration,
    /// Ask for the members as soon as one node is connected, and not only after a problem.
    eager: bool,
    /// Wakes the director after a problem, and when there is a new primary to ask for the members.
    pub(crate) unsettled: Notify,
}

impl Cluster {
    pub(crate) fn new(
        dialer: Dialer,
        servers: Vec<String>,
        attempt_timeout: Duration,
        eager: bool,
    ) -> Self {
        let seeds: Vec<_> = servers
            .into_iter()
            .map(|address| Arc::new(Node::new(address, None)))
            .collect();
        Self {
            dialer,
            nodes: Mutex::new(seeds.clone()),
            seeds,
            primary: Mutex::new(None),
            leader: AtomicU64::new(0),
            rotation: AtomicUsize::new(0),
            attempt_timeout,
            eager,
            unsettled: Notify::new(),
        }
    }

    pub(crate) fn attempt_timeout(&self) -> Duration {
        self.attempt_timeout
    }

    /// The node to which calls are sent now. Its link may have ended since.
    pub(crate) fn primary(&self) -> Option<Route> {
        self.primary.lock().clone()
    }

    /// Connected nodes, to ask about the cluster: the primary first, silent ones last.
    pub(crate) fn connected(&self) -> Vec<Route> {
        let primary = self.primary().map(|route| route.node);
        let mut routes: Vec<_> = self
            .nodes
            .lock()
            .iter()
            .filter_map(|node| {
                let link = node.up()?;
                let node = node.clone();
                Some(Route { node, link })
            })
            .collect();
        routes.sort_by_key(|route| {
            let is_primary = primary
                .as_ref()
                .is_some_and(|primary| Arc::ptr_eq(primary, &route.node));
            (self.is_silent(&route.link), !is_primary)
        });
        routes
    }

    /// The node after the last one, for reads that any node may answer. One that is not connected
    /// yet is dialled meanwhile.
    pub(crate) fn rotate(self: &Arc<Self>) -> Option<Route> {
        let node = {
            let nodes = self.nodes.lock();
            let turn = self.rotation.fetch_add(1, Ordering::Relaxed);
            nodes[turn % nodes.len()].clone()
        };
        match node.up() {
            Some(link) if !self.is_silent(&link) => Some(Route { node, link }),
            Some(_) => None,
            None => {
                let cluster = self.clone();
                tokio::spawn(async move {
                    // If it cannot be reached, it is skipped until its next turn.
                    let _ = node.reach(&cluster.dialer).await;
                });
                None
            }
        }
    }

    /// A node to ask that is not in `asked`. It is `last` only if there is no other. It becomes the
    /// primary, because the primary is missing or did not answer.
    pub(crate) async fn route(
        &self,
        asked: &[Arc<Node>],
        last: Option<&Arc<Node>>,
    ) -> Result<Route, NoRoute> {
        let is = |one: &Arc<Node>, other: &Arc<Node>| Arc::ptr_eq(one, other);
        let mut free: Vec<_> = self.by_preference();
        free.retain(|node| !asked.iter().any(|other| is(node, other)));
        if free.is_empty() {
            return Err(NoRoute::AllAsked);
        }
        let mut reserve = None;
        let mut down = Vec::new();
        for node in free {
            let wanted = !last.is_some_and(|last| is(&node, last));
            match node.up() {
                Some(link) if wanted && !self.is_silent(&link) => {
                    return Ok(self.settle(Route { node, link }));
                }
                Some(link) => reserve = reserve.or(Some(Route { node, link })),
                None => down.push(node),
            }
        }
        let head_start = STAGGER * u32::try_from(down.len()).unwrap_or(u32::MAX);
        let mut dialled: FuturesUnordered<_> = down
            .into_iter()
            .zip(0u32..)
            .map(|(node, position)| async move {
                sleep(STAGGER * position).await;
                let reached = node.reach(&self.dialer).await;
                (node, reached)
            })
            .collect();
        let mut failed = Vec::new();
        let dialling = async {
            while let Some((node, reached)) = dialled.next().await {
                match reached {
                    Ok(link) => return Some(Route { node, link }),
                    Err(why) => failed.push((node.address().to_owned(), why)),
                }
            }
            None
        };
        let route = match reserve {
            // A connected node that failed before is better than waiting for nodes that may be
            // dead.
            Some(reserve) => tokio::time::timeout(head_start, dialling)
                .await
                .ok()
                .flatten()
                .or(Some(reserve)),
            None => dialling.await,
        };
        route
            .map(|route| self.settle(route))
            .ok_or(NoRoute::Unreachable(failed))
    }

    /// Makes a node the primary.
    pub(crate) fn settle(&self, route: Route) -> Route {
        *self.primary.lock() = Some(route.clone());
        if self.eager {
            self.unsettled.notify_one();
        }
        route
    }

    /// Called after a problem with a node. If it is the primary, the next call chooses another one.
    pub(crate) fn unsettle(&self, node: &Arc<Node>) {
        let is_it = |route: &mut Route| Arc::ptr_eq(&route.node, node);
        self.primary.lock().take_if(is_it);
        self.unsettled.notify_one();
    }

    /// Whether the node was asked something and sends nothing at all.
    pub(crate) fn is_silent(&self, link: &Link) -> bool {
        link.requests.silent_for() >= self.attempt_timeout
    }

    /// Updates the members from a node's answer.
    pub(crate) fn learn_members(&self, members: &[Member]) {
        if let Some(leader) = members.iter().find(|member| member.leader) {
            self.leader.store(leader.id, Ordering::Relaxed);
        }
        let mut nodes = self.nodes.lock();
        let mut next = Vec::with_capacity(members.len());
        for member in members {
            let known = |node: &&Arc<Node>| {
                node.address() == member.address
                    // The node is connected by an address that works from here. It may differ from
                    // the one that the members use.
                    || (node.id() == Some(member.id) && node.up().is_some())
            };
            let node = nodes.iter().find(known).cloned();
            next.push(
                node.unwrap_or_else(|| {
                    Arc::new(Node::new(member.address.clone(), Some(member.id)))
                }),
            );
        }
        for seed in &self.seeds {
            if !next.iter().any(|node| Arc::ptr_eq(node, seed)) {
                next.push(seed.clone());
            }
        }
        *nodes = next;
    }

    /// Saves the leader that a node has named.
    pub(crate) fn learn_leader(&self, id: NodeId, address: &str) {
        self.leader.store(id, Ordering::Relaxed);
        let mut nodes = self.nodes.lock();
        let known = nodes
            .iter()
            .any(|node| node.id() == Some(id) || node.address() == address);
        if !known {
            nodes.insert(0, Arc::new(Node::new(address.to_owned(), Some(id))));
        }
    }

    /// The leader, as far as it is known.
    pub(crate) fn leader(&self) -> Option<Arc<Node>> {
        let id = self.leader.load(Ordering::Relaxed);
        self.nodes
            .lock()
            .iter()
            .find(|node| id != 0 && node.id() == Some(id))
            .cloned()
    }

    /// Every address, with the reason why it could not be reached the last time.
    pub(crate) fn addresses(&self) -> Vec<(String, Option<Ended>)> {
        self.nodes
            .lock()
            .iter()
            .map(|node| (node.address().to_owned(), node.trouble()))
            .collect()
    }

    /// Every node, starting with a different one each time.
    pub(crate) fn in_turn(&self) -> Vec<Arc<Node>> {
        let mut nodes = self.nodes.lock().clone();
        let turn = self.rotation.fetch_add(1, Ordering::Relaxed);
        let count = nodes.len().max(1);
        nodes.rotate_left(turn % count);
        nodes
    }

    /// Closes every connection.
    pub(crate) async fn close(&self) {
        *self.primary.lock() = None;
        for node in self.nodes.lock().iter() {
            node.hang_up();
        }
        self.dialer.wait_idle().await;
    }

    /// The leader, then connected nodes, then the others.
    fn by_preference(&self) -> Vec<Arc<Node>> {
        let leader = self.leader.load(Ordering::Relaxed);
        let mut nodes = self.nodes.lock().clone();
        nodes.sort_by_key(|node| {
            (
                leader == 0 || node.id() != Some(leader),
                node.up().is_none(),
            )
        });
        nodes
    }
}
