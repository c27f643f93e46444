//! The transport between nodes, as a trait that a simulator implements too, and the service that answers peers.
//!
//! The transport does not depend on the rules of Raft, and Raft does not depend on connections.
//!
//! This module must not know what is done with a message: it asks the modules below.

mod contradiction;
pub mod quic;
mod receiver;
mod serve;
mod service;

use std::{sync::Arc, time::Duration};

use hostd_protocol::NodeId;
use openraft::network::RaftNetworkFactory;

pub(crate) use self::service::Core;
pub use self::{receiver::SnapshotReceiver, service::PeerService};
pub use crate::{
    files::partial::Prefix,
    messages::{
        ControlRequest, ControlResponse, Destination, Hello, HelloRejection, Inquiry, Joiner,
        NodeInfo, Opening, PROTOCOL_VERSION, PeerRequest, PeerResponse, RESPONSE_BYTES_MAX,
        Refusal, RequestFrame, ResponseFrame, SnapshotHead, SnapshotPart, SnapshotReport,
        SnapshotResult,
    },
    peers::{Answer, Peers},
    raft::heartbeats::PeerClient,
};
use crate::{
    raft::{
        Terms,
        heartbeats::Heartbeats,
        lease::Lease,
        leased::Leased,
        pacing::Followers,
        read_index::{SendHeartbeat, heartbeat},
        state_machine::SnapshotData,
    },
    types::{Node, TypeConfig, Vote},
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
pub trait Transport: Peers + 'static {
    /// A client of Raft's messages to one node.
    type Network: PeerClient<SnapshotData = SnapshotData>;

    /// Passes messages from other nodes to `service` from now on.
    fn start(&self, service: PeerService);

    /// A client for `target`. Makes no connection yet.
    fn network(&self, target: NodeId, node: &Node, lane: Lane) -> Self::Network;
}

/// Sends the heartbeats of reads. Each waits at most `within` for its answer.
pub(crate) fn read_heartbeats<T: Transport>(transport: Arc<T>, within: Duration) -> SendHeartbeat {
    Box::new(move |target: NodeId, node: &Node, vote: Vote| {
        let client = transport.network(target, node, Lane::Control);
        Box::pin(heartbeat(client, vote, within))
    })
}

/// Creates the transport's clients for Raft.
pub(crate) struct Factory<T> {
    pub(crate) transport: Arc<T>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) followers: Arc<Followers>,
    pub(crate) terms: Terms,
}

impl<T: Transport> Factory<T> {
    fn client(&self, target: NodeId, node: &Node, lane: Lane) -> Leased<T::Network> {
        Leased {
            client: self.transport.network(target, node, lane),
            target,
            lease: Arc::clone(&self.lease),
            followers: Arc::clone(&self.followers),
            terms: self.terms.clone(),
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
