//! Reports each message between this node and its followers to the leader's lease, and paces the messages, for every
//! transport.

use std::{
    collections::VecDeque,
    future::Future,
    sync::{Arc, OnceLock},
};

use futures_util::{Stream, StreamExt, stream};
use hostd_protocol::NodeId;
use openraft::{
    base::{BoxFuture, BoxStream},
    errors::{RPCError, ReplicationClosed, StreamingError},
    network::{Backoff, RPCOption, v2::RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use parking_lot::Mutex;

use super::{
    Terms,
    heartbeats::{Heartbeats, PeerClient},
    lease::{Lease, Sent},
    pacing::Followers,
    state_machine::SnapshotData,
};
use crate::types::{Snapshot, TypeConfig, Vote};

type RaftError = RPCError<TypeConfig>;
type AppendResponses<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RaftError>>;

/// A transport's client, together with the lease that its messages renew or end.
pub(crate) struct Leased<N> {
    pub(crate) client: N,
    pub(crate) target: NodeId,
    pub(crate) lease: Arc<Lease>,
    pub(crate) followers: Arc<Followers>,
    pub(crate) terms: Terms,
    /// `None` unless this is the client for heartbeats.
    pub(crate) heartbeats: Option<Heartbeats>,
}

impl<N> RaftNetworkV2<TypeConfig> for Leased<N>
where
    N: PeerClient<SnapshotData = SnapshotData>,
{
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RaftError> {
        // Raft sends all requests as a stream, heartbeats too. So the answer here need not renew the lease.
        self.lease.sends(&request);
        self.client.append_entries(request, option).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResponses<'s>, RaftError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let (target, lease) = (self.target, Arc::clone(&self.lease));
        if self.heartbeats.is_some() {
            return Box::pin(async move {
                let mut answer = None;
                if let (Some(heartbeats), Some(request)) =
                    (&mut self.heartbeats, requests.next().await)
                {
                    let follower = (&self.client, target);
                    answer = Some(heartbeats.send(follower, &lease, request, &option).await);
                }
                let answers: AppendResponses<'s> = Box::pin(stream::iter(answer));
                Ok(answers)
            });
        }
        let (requests, mut confirmed) = Arc::clone(&self.followers).pace(target, requests);
        // A transport answers in the order of the requests.
        let unanswered = Arc::new(Mutex::new(VecDeque::<Sent>::new()));
        let term = Arc::new(OnceLock::new());
        let requests = requests.inspect({
            let term = Arc::clone(&term);
            let (lease, unanswered) = (Arc::clone(&lease), Arc::clone(&unanswered));
            move |request| {
                term.get_or_init(|| request.vote.leader_id.term);
                let sent = lease.sends(request);
                let mut unanswered = unanswered.lock();
                unanswered.push_back(sent);
            }
        });
        // openraft waits for all answers also when it no longer leads. On a slow link, the bytes that are still to be sent
        // would count as heartbeats at the follower, and delay the election. To drop the answers resets the stream.
        let mut terms = self.terms.clone();
        let deposed = async move {
            let is_later = |now: &u64| term.get().is_some_and(|term| now > term);
            drop(terms.wait_for(is_later).await);
        };
        Box::pin(async move {
            let answers = self.client.stream_append(requests, option).await?;
            let answers = answers.inspect(move |answer| {
                let sent = unanswered.lock().pop_front();
                if let (Ok(Ok(last)), Some(sent)) = (answer, sent) {
                    lease.answered(target, sent);
                    confirmed(last.map_or(0, |last| last.index()));
                }
            });
            let answers: AppendResponses<'s> = Box::pin(answers.take_until(deposed));
            Ok(answers)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RaftError> {
        self.client.vote(request, option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RaftError> {
        self.client.pre_vote(request, option).await
    }

    /// All transfers of leadership pass this method: those that an administrator asks for, those of a node that stops,
    /// and those that openraft starts because the leader was removed.
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RaftError> {
        self.lease
            .end_before(request.from_leader().leader_id.term + 1);
        self.client.transfer_leader(request, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        self.lease
            .announce_commit(snapshot.meta.last_log_id.as_ref());
        self.client
            .full_snapshot(vote, snapshot, cancel, option)
            .await
    }

    fn backoff(&self) -> Option<Backoff> {
        self.client.backoff()
    }
}
