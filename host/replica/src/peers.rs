//! What a replica needs of its transport, besides Raft's own messages. It must not know how messages travel.

use std::time::Duration;

use futures_util::future::BoxFuture;
use hostd_protocol::NodeId;

use crate::{
    messages::{Destination, PeerRequest, PeerResponse, Refusal},
    types::Nodes,
};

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
