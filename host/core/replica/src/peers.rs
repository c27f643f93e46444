//! What a replica needs of its transport, besides Raft's own messages. It must not know how messages travel.

use std::time::Duration;

use futures_util::future::BoxFuture;
use hostd_protocol::NodeId;

use crate::{
    messages::{Destination, Hello, Inquiry, PeerRequest, PeerResponse, Refusal, Testimony},
    types::{Node, Nodes},
};

/// What a probe has found out about a node.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    pub(crate) id: NodeId,
    pub(crate) node: Node,
    pub(crate) boot: u64,
    pub(crate) cluster: Option<String>,
    pub(crate) generation: u32,
    /// The members that it has applied, and the index of their entry.
    pub(crate) members: Nodes,
    pub(crate) membership: Option<u64>,
    /// The term in which it leads, or follows a leader as a voter.
    pub(crate) serves_in: Option<u64>,
    pub(crate) leads: bool,
    pub(crate) last_log: u64,
    /// The default from hostd 0.6.0 and before.
    pub(crate) testimony: Testimony,
    /// The asking node's flags lead to it.
    pub(crate) is_named: bool,
    /// It has only introduced itself, because it is slow or stops. So it may be a copy too.
    pub(crate) is_partial: bool,
}

/// The connections to other nodes.
pub trait Peers: Send + Sync {
    /// Asks another replica. The transport gives up after `within` and the time of the way there and back, and says whether the
    /// request can have reached the other side.
    fn ask(
        &self,
        whom: Destination,
        request: PeerRequest,
        within: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, Refusal>>;

    /// Asks each node at an address who it is, on a connection of its own that changes nothing there. `own` is from
    /// `Hello::of_probe`. Nodes that do not connect `within` the time are missing. `None` if the name cannot be resolved.
    fn probe(
        &self,
        address: &str,
        own: &Hello,
        inquiry: Inquiry,
        within: Duration,
    ) -> BoxFuture<'static, Option<Vec<Answer>>> {
        let _ = (address, own, inquiry, within);
        Box::pin(async { None })
    }

    /// Dials these members, which then close their connections to an earlier process of this node.
    fn announce(&self, nodes: &Nodes) {
        let _ = nodes;
    }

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
