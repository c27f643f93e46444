//! The transport between nodes, as a trait that a simulator implements too, and the service that answers peers.
//!
//! The transport does not depend on the rules of Raft, and Raft does not depend on connections.
//!
//! This module must not know what is done with a message: it asks the modules below.

mod contradiction;
pub mod quic;
mod serve;
mod service;

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use hostd_protocol::NodeId;
use openraft::network::RaftNetworkFactory;

pub(crate) use self::service::Core;
pub use self::service::{PeerService, SnapshotReceiver};
pub use crate::{
    messages::{
        ControlRequest, ControlResponse, Destination, Hello, HelloRejection, Joiner, NodeInfo,
        Opening, PROTOCOL_VERSION, PeerRequest, PeerResponse, RESPONSE_BYTES_MAX, Refusal,
        RequestFrame, ResponseFrame, SnapshotHead, SnapshotPart, SnapshotResult,
    },
    raft::heartbeats::PeerClient,
    types::SnapshotMeta,
};
use crate::{
    raft::{
        heartbeats::Heartbeats, lease::Lease, leased::Leased, pacing::Followers,
        state_machine::SnapshotData,
    },
    replica::Asks,
    types::{Node, Nodes, TypeConfig},
};

/// The kind of messages that a client of the transport sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Log entries, and votes.
    Append,
    /// Heartbeats.
    Control,
    /// Snapshots.
    Snapshot,
}

/// Carries messages between nodes.
pub trait Transport: Send + Sync + 'static {
    /// A client of Raft's messages to one node.
    type Network: PeerClient<SnapshotData = SnapshotData>;

    /// Passes messages from other nodes to `service` from now on.
    fn start(&self, service: PeerService);

    /// A client for `target`. Makes no connection yet.
    fn network(&self, target: NodeId, node: &Node, lane: Lane) -> Self::Network;

    /// Asks another replica. The transport gives up after `within` and the time of the way there and back, and says whether the
    /// question can have reached the other side.
    fn ask(
        &self,
        whom: Destination,
        ask: PeerRequest,
        within: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, Refusal>>;

    /// Called when the membership has changed. Connections to removed nodes, and to old addresses, must be closed.
    fn members_changed(&self, nodes: &Nodes) {
        let _ = nodes;
    }

    /// The present round-trip time to each member with a connection.
    fn round_trips(&self) -> Vec<(NodeId, Duration)> {
        Vec::new()
    }

    /// Takes over a QUIC connection that a peer has made; `node` is the number in its
    /// certificate. Only a transport over QUIC expects any.
    fn accept(&self, node: NodeId, connection: quinn::Connection) {
        tracing::warn!(
            node,
            "a peer connected over QUIC, which this transport does not use"
        );
        hostd_quic::Close::Refused.close(&connection, "this node does not talk to peers over QUIC");
    }

    /// Closes the transport: it sends nothing more, and refuses incoming messages.
    fn stop(&self);
}

impl<T: Transport> Asks for Arc<T> {
    fn ask(
        &self,
        whom: Destination,
        ask: PeerRequest,
        within: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, Refusal>> {
        Transport::ask(&**self, whom, ask, within)
    }

    fn accept(&self, node: NodeId, connection: quinn::Connection) {
        Transport::accept(&**self, node, connection);
    }

    fn members_changed(&self, nodes: &Nodes) {
        Transport::members_changed(&**self, nodes);
    }

    fn round_trips(&self) -> Vec<(NodeId, Duration)> {
        Transport::round_trips(&**self)
    }

    fn stop(&self) {
        Transport::stop(&**self);
    }
}

/// Creates the transport's clients for Raft.
pub(crate) struct Factory<T> {
    pub(crate) transport: Arc<T>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) followers: Arc<Followers>,
}

impl<T: Transport> Factory<T> {
    fn client(&self, target: NodeId, node: &Node, lane: Lane) -> Leased<T::Network> {
        Leased {
            client: self.transport.network(target, node, lane),
            target,
            lease: Arc::clone(&self.lease),
            followers: Arc::clone(&self.followers),
            heartbeats: (lane == Lane::Control).then(Heartbeats::default),
        }
    }
}

impl<T: Transport> RaftNetworkFactory<TypeConfig> for Factory<T> {
    type Network = Leased<T::Network>;

    async fn new_client(&mut self, target: NodeId, node: &Node) -> Self::Network {
        self.client(target, node, Lane::Append)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Node) -> Self::Network {
        self.client(target, node, Lane::Control)
    }

    async fn new_snapshot_client(&mut self, target: NodeId, node: &Node) -> Self::Network {
        self.client(target, node, Lane::Snapshot)
    }
}
