//! A network in memory. Messages are encoded and decoded within the process. Connections can be cut.

use std::{
    collections::{HashMap, HashSet},
    future::Future,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::BoxFuture;
use hostd_protocol::{Failure, FailureCode, NodeId, codec};
use hostd_replica::{
    SnapshotData,
    network::{
        ControlRequest, ControlResponse, Destination, Hello, Lane, PeerClient, PeerRequest,
        PeerResponse, PeerService, Peers, Refusal, SnapshotHead, Transport,
    },
    types::{Node, Snapshot, TypeConfig, Vote, wire::AppendRequest},
};
use openraft::{
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, v2::RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::watch;

/// The network that connects the nodes.
#[derive(Clone, Default)]
pub struct Hub(Arc<Mutex<Ether>>);

#[derive(Default)]
struct Ether {
    nodes: HashMap<NodeId, (String, PeerService)>,
    delays: HashMap<NodeId, Duration>,
    held: Vec<(NodeId, Lane, watch::Receiver<()>)>,
    cut: HashSet<(NodeId, NodeId)>,
    transfers_to_lose: usize,
}

impl Hub {
    pub fn transport(&self, id: NodeId, address: &str) -> MemoryTransport {
        MemoryTransport {
            hub: self.clone(),
            id,
            address: address.to_owned(),
        }
    }

    /// Cuts the connections between `id` and all other nodes.
    pub fn isolate(&self, id: NodeId) {
        let mut ether = self.0.lock().unwrap();
        for other in 1..20 {
            ether.cut.insert((id, other));
            ether.cut.insert((other, id));
        }
    }

    /// Delays entries that are sent to a node.
    pub fn delay(&self, to: NodeId, by: Duration) {
        self.0.lock().unwrap().delays.insert(to, by);
    }

    /// Holds back a leader's messages to a node on one lane, until the result is dropped.
    pub fn hold(&self, to: NodeId, lane: Lane) -> watch::Sender<()> {
        let (hold, released) = watch::channel(());
        self.0.lock().unwrap().held.push((to, lane, released));
        hold
    }

    /// Cuts the connection between these two.
    pub fn cut(&self, one: NodeId, other: NodeId) {
        let mut ether = self.0.lock().unwrap();
        ether.cut.extend([(one, other), (other, one)]);
    }

    /// Loses the next messages that announce a transfer of leadership. Each voter gets one.
    pub fn lose_transfers(&self, count: usize) {
        self.0.lock().unwrap().transfers_to_lose = count;
    }

    pub fn heal(&self) {
        self.0.lock().unwrap().cut.clear();
    }

    pub fn service(&self, from: NodeId, to: NodeId) -> Option<PeerService> {
        let ether = self.0.lock().unwrap();
        if ether.cut.contains(&(from, to)) {
            return None;
        }
        ether.nodes.get(&to).map(|(_, service)| service.clone())
    }
}

pub struct MemoryTransport {
    hub: Hub,
    id: NodeId,
    address: String,
}

#[derive(Clone)]
pub struct MemoryNetwork {
    hub: Hub,
    id: NodeId,
    target: NodeId,
    expected: Node,
    lane: Lane,
}

/// Encodes and decodes a message, as a network would.
fn carry<T: Serialize + DeserializeOwned>(message: &T) -> T {
    codec::decode(&codec::encode(message)).expect("every message can be carried")
}

impl MemoryNetwork {
    /// The other node, and how this one introduces itself to it.
    fn service(&self) -> Result<(PeerService, Hello), RPCError<TypeConfig>> {
        let unreachable = |reason: String| RPCError::Unreachable(Unreachable::from_string(reason));
        let service = self
            .hub
            .service(self.id, self.target)
            .ok_or_else(|| unreachable("cut".into()))?;
        let hello = service.hello().map_err(unreachable)?;
        if hello.identity.incarnation != self.expected.incarnation {
            return Err(unreachable("another incarnation".into()));
        }
        // The checks of a node when another one connects.
        let own = self.hub.0.lock().unwrap().nodes.get(&self.id).cloned();
        let own = own.ok_or_else(|| unreachable("stopped".into()))?.1;
        let own = own.hello().map_err(unreachable)?;
        service
            .admit(&own, Some(self.id))
            .map_err(|rejection| unreachable(rejection.reason))?;
        Ok((service, own))
    }

    /// An answer counts only if the connection is still there when it arrives.
    fn back<T>(&self, answer: Result<T, String>) -> Result<T, RPCError<TypeConfig>> {
        self.service()?;
        answer.map_err(|reason| RPCError::Network(NetworkError::from_string(reason)))
    }

    async fn control(
        &self,
        request: ControlRequest,
    ) -> Result<ControlResponse, RPCError<TypeConfig>> {
        let (service, own) = self.service()?;
        let answer = service.control(&own, carry(&request)).await;
        self.back(answer).map(|response| carry(&response))
    }

    async fn ask_for_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        is_pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        #[expect(clippy::default_trait_access, reason = "the type is not exported")]
        let request = ControlRequest::Candidate {
            request: request.into(),
            is_pre_vote,
            history: Default::default(),
        };
        match self.control(request).await? {
            ControlResponse::Vote(response) => Ok(response.into()),
            _ => Err(mismatch()),
        }
    }
}

fn mismatch() -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::from_string("another answer"))
}

impl PeerClient for MemoryNetwork {}

impl RaftNetworkV2<TypeConfig> for MemoryNetwork {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let delay = self.hub.0.lock().unwrap().delays.get(&self.target).copied();
        tokio::time::sleep(delay.unwrap_or_default()).await;
        let held = self.hub.0.lock().unwrap().held.clone();
        for (to, lane, mut released) in held {
            if (to, lane) == (self.target, self.lane) {
                released.changed().await.unwrap_err();
            }
        }
        let (prev, last) = (request.prev_log_id, request.last_log_id());
        let request = AppendRequest::from(request);
        let response = if self.lane == Lane::Control {
            match self.control(ControlRequest::Heartbeat(request)).await? {
                ControlResponse::Heartbeat(response) => response,
                _ => return Err(mismatch()),
            }
        } else {
            let (service, own) = self.service()?;
            let answer = service.append(&own, carry(&request).into());
            let answer = tokio::time::timeout(option.hard_ttl() * 10, answer);
            let answer = answer.await.unwrap_or_else(|_| Err("no answer".into()));
            carry(&self.back(answer)?)
        };
        response.into_result(prev, last).map_err(|_| mismatch())
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_for_vote(request, false).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_for_vote(request, true).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        {
            let left = &mut self.hub.0.lock().unwrap().transfers_to_lose;
            if *left > 0 {
                *left -= 1;
                return Err(RPCError::Network(NetworkError::from_string("lost")));
            }
        }
        match self
            .control(ControlRequest::Transfer(request.into()))
            .await?
        {
            ControlResponse::Transfer(response) => Ok(response.map_err(Into::into)),
            _ => Err(mismatch()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<SnapshotData>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let SnapshotData::Outgoing(reader) = snapshot.snapshot else {
            panic!("nothing to send");
        };
        let head = SnapshotHead {
            group: 0,
            vote: vote.into(),
            meta: snapshot.meta.into(),
        };
        let (service, own) = self.service()?;
        let receiver = service.receive_snapshot(&own, carry(&head)).await;
        let mut receiver = self.back(receiver)?;
        receiver.clear().await.unwrap();
        for chunk in reader {
            self.service()?;
            let chunk = hostd_replica::inspect::compress(&chunk.unwrap()).unwrap();
            receiver.chunk(chunk).await.unwrap();
            tokio::task::yield_now().await;
        }
        let answer = receiver.finish().await;
        Ok(SnapshotResponse::new(self.back(answer)?.into()))
    }
}

impl Transport for MemoryTransport {
    type Network = MemoryNetwork;

    fn start(&self, service: PeerService) {
        let mut ether = self.hub.0.lock().unwrap();
        ether.nodes.insert(self.id, (self.address.clone(), service));
    }

    fn network(&self, target: NodeId, node: &Node, lane: Lane) -> MemoryNetwork {
        MemoryNetwork {
            hub: self.hub.clone(),
            id: self.id,
            target,
            expected: node.clone(),
            lane,
        }
    }
}

impl Peers for MemoryTransport {
    fn ask(
        &self,
        whom: Destination,
        request: PeerRequest,
        within: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, Refusal>> {
        let (hub, from) = (self.hub.clone(), self.id);
        Box::pin(async move {
            let to = match &whom {
                Destination::Member(id, _) => Some(*id),
                Destination::Address(address) | Destination::Foreign(address) => {
                    let ether = hub.0.lock().unwrap();
                    let found = ether.nodes.iter().find(|(_, (known, _))| known == address);
                    found.map(|(id, _)| *id)
                }
            };
            let services = to.and_then(|to| {
                let own = hub.0.lock().unwrap().nodes.get(&from)?.1.clone();
                Some((to, own, hub.service(from, to)?))
            });
            let Some((to, own, service)) = services else {
                return Err(Refusal::unreached("nobody is there"));
            };
            // Two nodes exchange these messages when they connect.
            let mut hello = own.hello().map_err(|reason| Refusal::unreached(&reason))?;
            if matches!(whom, Destination::Foreign(_)) {
                hello = hello.without_cluster();
            }
            if let Err(rejection) = service.admit(&hello, Some(from)) {
                return Err(Refusal::untouched(Failure::new(
                    FailureCode::InvalidArgument,
                    rejection.reason,
                )));
            }
            let answer = tokio::time::timeout(within, service.ask(&hello, carry(&request))).await;
            let lost =
                || Refusal::unknown(Failure::new(FailureCode::Timeout, "the answer was lost"));
            let answer = answer.map_err(|_| lost())?;
            if hub.service(from, to).is_none() {
                return Err(lost());
            }
            answer.map(|response| carry(&response))
        })
    }

    fn stop(&self) {
        self.hub.0.lock().unwrap().nodes.remove(&self.id);
    }
}
