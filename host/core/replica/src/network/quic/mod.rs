//! The transport between nodes over QUIC. A node that has something to send dials a connection, and dials again when it is
//! lost.
//!
//! The endpoint is the node's only UDP socket. The gateway owns it, accepts
//! connections and hands over those of peers ([`QuicTransport::accept_peer`]).
//!
//! It must not know the rules of Raft.

mod append;
mod error;
mod link;
mod names;
mod pool;
mod probe;
mod requests;
mod serve;
mod snapshot;

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{
    Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use hostd_protocol::{Failure, FailureCode, NodeId};
use openraft::{
    RPCTypes,
    errors::{RPCError, ReplicationClosed, StreamingError, Timeout},
    network::{RPCOption, v2::RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use parking_lot::Mutex;
use tokio::sync::watch;

pub use self::pool::Dial;
use self::{
    append::AppendStream,
    error::{PeerError, RaftError, network, rpc_error, unreachable},
    link::Link,
    pool::{Peer, Pool, Target},
};
use super::{
    ControlRequest, ControlResponse, Destination, Lane, PeerClient, PeerRequest, PeerResponse,
    PeerService, Peers, Refusal, SnapshotHead, Transport,
};
use crate::{
    messages::{Hello, Inquiry},
    peers::Answer,
    raft::state_machine::SnapshotData,
    term_history::TermHistory,
    types::{GROUP, Node, Nodes, Snapshot, TypeConfig, Vote, uncommitted},
};

/// Carries messages between nodes over QUIC. Cloning is cheap; all clones are the same transport.
#[derive(Clone)]
pub struct QuicTransport(Arc<Pool>);

impl QuicTransport {
    /// A transport that dials from `endpoint`, with certificates and settings from `dial`.
    pub fn new(endpoint: quinn::Endpoint, dial: Dial) -> Self {
        Self(Arc::new(Pool {
            endpoint,
            dial,
            service: watch::Sender::new(None),
            peers: Mutex::default(),
            stopped: AtomicBool::new(false),
            refused: Mutex::default(),
        }))
    }

    /// Takes over a connection that a peer has made. `node` is the number in its certificate.
    pub fn accept_peer(&self, node: NodeId, connection: quinn::Connection) {
        tokio::spawn(serve::connection(Arc::clone(&self.0), node, connection));
    }
}

impl Transport for QuicTransport {
    type Network = QuicNetwork;

    fn start(&self, service: PeerService) {
        let members = service.other_members();
        self.0.service.send_replace(Some(service));
        self.announce(&members);
    }

    fn network(&self, target: NodeId, node: &Node, _lane: Lane) -> QuicNetwork {
        QuicNetwork {
            pool: Arc::clone(&self.0),
            target,
            incarnation: node.incarnation,
            peer: self.0.member(target, node),
            append: None,
        }
    }
}

impl Peers for QuicTransport {
    fn ask(
        &self,
        whom: Destination,
        request: PeerRequest,
        within: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, Refusal>> {
        let pool = Arc::clone(&self.0);
        Box::pin(async move {
            let peer = match &whom {
                Destination::Member(id, node) => pool.member(*id, node),
                Destination::Address(address) => pool.peer(Target::Address(address.clone())),
                Destination::Foreign(address) => pool.peer(Target::Foreign(address.clone())),
            };
            let deadline = tokio::time::Instant::now() + within;
            // The connection may turn out to lead to an earlier process of the peer. These requests change nothing, and
            // their callers would report the peer as down.
            if matches!(request, PeerRequest::Status | PeerRequest::Report)
                && let Some(link) = peer.current_link().filter(|link| link.is_alive())
            {
                let answer = ask_once(&pool, &peer, request.clone(), deadline).await;
                if answer.is_ok() || link.is_alive() {
                    return answer;
                }
            }
            ask_once(&pool, &peer, request, deadline).await
        })
    }

    fn probe(
        &self,
        address: &str,
        own: &Hello,
        inquiry: Inquiry,
        within: Duration,
    ) -> BoxFuture<'static, Option<Vec<Answer>>> {
        let (pool, address, own) = (Arc::clone(&self.0), address.to_owned(), own.clone());
        Box::pin(async move { probe::probe(&pool, &address, &own, inquiry, within).await })
    }

    fn announce(&self, nodes: &Nodes) {
        for (id, node) in nodes {
            self.0.announce(*id, node);
        }
    }

    fn accept(&self, node: NodeId, connection: quinn::Connection) {
        self.accept_peer(node, connection);
    }

    fn round_trips(&self) -> Vec<(NodeId, Duration)> {
        let peers = self.0.peers.lock();
        peers
            .values()
            .filter_map(|peer| peer.round_trip())
            .collect()
    }

    fn members_changed(&self, nodes: &Nodes) {
        let mut peers = self.0.peers.lock();
        peers.retain(|target, peer| match target {
            // Such connections were only needed to find the members.
            Target::Address(_) | Target::Foreign(_) => {
                peer.close("the members are known");
                false
            }
            Target::Member(id) => {
                let node = nodes.get(id);
                match node {
                    Some(node) => peer.expect(node),
                    None => peer.close("it is not a member any more"),
                }
                node.is_some()
            }
        });
    }

    fn stop(&self) {
        self.0.stopped.store(true, Ordering::Relaxed);
        let peers = std::mem::take(&mut *self.0.peers.lock());
        for peer in peers.values() {
            peer.close("the node stops");
        }
        // Connections that peers made are closed by their tasks, which watch this value.
        self.0.service.send_replace(None);
    }
}

/// Sends a request on the peer's connection, which is made if there is none.
async fn ask_once(
    pool: &Arc<Pool>,
    peer: &Arc<Peer>,
    request: PeerRequest,
    deadline: tokio::time::Instant,
) -> Result<PeerResponse, Refusal> {
    peer.forget_stale_attempt();
    let link = tokio::time::timeout_at(deadline, pool.link(peer)).await;
    let link = match link {
        Ok(Ok(link)) => link,
        Ok(Err(PeerError::Unwelcome(reason))) => {
            return Err(Refusal::untouched(Failure::new(
                FailureCode::InvalidArgument,
                reason,
            )));
        }
        Ok(Err(lost)) => return Err(Refusal::unreached(&lost.to_string())),
        Err(_) => return Err(Refusal::unreached("it does not answer")),
    };
    let forward = match tokio::time::timeout_at(deadline, link.forward(&request)).await {
        Ok(Ok(forward)) => forward,
        Ok(Err(lost)) => return Err(Refusal::unreached(&lost.to_string())),
        Err(_) => return Err(Refusal::unreached("it does not answer")),
    };
    let left = deadline.saturating_duration_since(tokio::time::Instant::now());
    match forward
        .call(request, left + 2 * link.connection.rtt())
        .await
    {
        Ok(answer) => answer,
        Err(PeerError::Unreachable(reason)) => Err(Refusal::unreached(&reason)),
        Err(lost) => Err(Refusal::unknown(Failure::new(
            FailureCode::Timeout,
            format!(
                "the connection to the leader broke after the request was sent ({lost}); its outcome is unknown"
            ),
        ))),
    }
}

/// A client of Raft's messages to one node.
pub struct QuicNetwork {
    pool: Arc<Pool>,
    target: NodeId,
    /// The incarnation of the target's data directory, according to Raft's membership.
    incarnation: u64,
    peer: Arc<Peer>,
    append: Option<AppendStream>,
}

impl Clone for QuicNetwork {
    fn clone(&self) -> Self {
        Self {
            pool: Arc::clone(&self.pool),
            peer: Arc::clone(&self.peer),
            append: None,
            ..*self
        }
    }
}

impl PeerClient for QuicNetwork {
    fn is_delayed(&self, unanswered: Duration) -> bool {
        let link = self.peer.current_link();
        link.is_some_and(|link| link.is_delayed(unanswered))
    }
}

impl QuicNetwork {
    /// A connection to exactly the directory that Raft means. The peer's connection follows the newest membership, and
    /// this client may be older.
    async fn link(&self) -> Result<Arc<Link>, PeerError> {
        let link = self.pool.link(&self.peer).await?;
        if link.hello.identity.incarnation != self.incarnation {
            return Err(PeerError::Unreachable(format!(
                "node {} has another data directory now",
                self.target
            )));
        }
        Ok(link)
    }

    async fn control(
        &self,
        request: ControlRequest,
        option: &RPCOption,
    ) -> Result<ControlResponse, RaftError> {
        // Votes cannot be late, so they get all the time that Raft waits.
        let within = option.hard_ttl();
        let deadline = tokio::time::Instant::now() + within;
        let link = tokio::time::timeout_at(deadline, self.link())
            .await
            .map_err(|_| unreachable("it does not answer"))?
            .map_err(rpc_error)?;
        let left = deadline.saturating_duration_since(tokio::time::Instant::now());
        link.close_if_silent();
        link.control.call(request, left).await.map_err(rpc_error)
    }

    async fn ask_for_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        is_pre_vote: bool,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RaftError> {
        let message = ControlRequest::Candidate {
            request: request.into(),
            is_pre_vote,
            history: self.history().map_err(rpc_error)?,
        };
        match self.control(message, option).await? {
            ControlResponse::Vote(response) => Ok(response.into()),
            _ => Err(Self::mismatched()),
        }
    }

    fn history(&self) -> Result<TermHistory, PeerError> {
        let history = self.pool.service()?.history();
        history.map_err(PeerError::Unreachable)
    }

    /// Opens the stream for entries, unless it is open. Raft uses a client for one vote only.
    async fn append_stream(&mut self, vote: Vote) -> Result<(), PeerError> {
        if self.append.as_ref().is_some_and(AppendStream::is_open) {
            return Ok(());
        }
        let link = self.link().await?;
        let history = self.history()?;
        self.append = Some(AppendStream::open(link, vote, history).await?);
        Ok(())
    }

    fn mismatched() -> RaftError {
        network("the answer is to another question")
    }

    fn timeout(&self, action: RPCTypes, timeout: Duration) -> RaftError {
        RPCError::Timeout(Timeout {
            action,
            // Only for error messages, whose readers know the node.
            id: 0,
            target: self.target,
            timeout,
        })
    }
}

impl RaftNetworkV2<TypeConfig> for QuicNetwork {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RaftError> {
        let (prev, last) = (request.prev_log_id, request.last_log_id());
        match self
            .control(ControlRequest::Heartbeat(request.into()), &option)
            .await?
        {
            ControlResponse::Heartbeat(response) => {
                response.into_result(prev, last).map_err(network)
            }
            _ => Err(Self::mismatched()),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RaftError>>, RaftError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let mut input = input;
            // Without a request there is no attempt that could fail.
            let Some(first) = input.next().await else {
                let nothing: BoxStream<'s, _> = Box::pin(stream::empty());
                return Ok(nothing);
            };
            let idle = append::idle_timeout(&option);
            let opened = tokio::time::timeout(idle, self.append_stream(first.vote)).await;
            match opened {
                Ok(Ok(())) => {}
                Ok(Err(lost)) => return Err(rpc_error(lost)),
                Err(_) => return Err(self.timeout(RPCTypes::AppendEntries, idle)),
            }
            let session: BoxStream<'s, _> =
                Box::pin(append::Session::new(&mut self.append, first, input, idle));
            Ok(session)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RaftError> {
        self.ask_for_vote(request, false, &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RaftError> {
        self.ask_for_vote(request, true, &option).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RaftError> {
        match self
            .control(ControlRequest::Transfer(request.into()), &option)
            .await?
        {
            ControlResponse::Transfer(response) => Ok(response.map_err(Into::into)),
            _ => Err(Self::mismatched()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let SnapshotData::Outgoing(reader) = snapshot.snapshot else {
            return Err(rpc_error(PeerError::Broken("there is nothing to send".into())).into());
        };
        let service = self.pool.service.borrow().clone();
        let service = service.ok_or_else(|| unreachable("this node is not running"))?;
        let head = SnapshotHead {
            group: GROUP,
            vote: vote.into(),
            meta: snapshot.meta.into(),
        };
        let sent = snapshot::send(&service, self.target, || self.link(), head, reader);
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = sent => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(uncommitted(vote.into()))),
                Err(lost) => Err(rpc_error(lost).into()),
            },
        }
    }
}
