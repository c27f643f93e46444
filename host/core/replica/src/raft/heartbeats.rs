//! Heartbeats on links whose round trip is longer than the pause between two of them.
//!
//! openraft sends one heartbeat at a time, and the next one only after the answer. A distant follower, or one behind a
//! full queue, would hear too little from its leader. So each heartbeat is a task of its own, and openraft is told of any recent
//! answer, whichever heartbeat it belongs to.
//!
//! What openraft knows is therefore only that a follower is alive. Nothing that must be safe relies on it: the lease and
//! the read index count each answer for its own request ([`super::lease`], [`super::read_index`]).

use std::{sync::Arc, time::Duration};

use hostd_protocol::NodeId;
use openraft::{
    errors::{NetworkError, RPCError},
    network::{RPCOption, v2::RaftNetworkV2},
    raft::{AppendEntriesRequest, AppendResult},
};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout_at},
};

use super::lease::Lease;
use crate::types::TypeConfig;

/// How long a heartbeat's task waits for the answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

type Response = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// A transport's client of Raft's messages to one node. A clone uses the same connection.
pub trait PeerClient: RaftNetworkV2<TypeConfig> + Clone {
    /// Whether the node is reachable, and its link is slow enough to explain that it has not answered for so long.
    fn is_delayed(&self, unanswered: Duration) -> bool {
        let _ = unanswered;
        false
    }
}

/// The heartbeats to one follower, in one term.
#[derive(Default)]
pub(crate) struct Heartbeats {
    /// Each ends with its answer, and the time when that arrived.
    under_way: JoinSet<(Response, Instant)>,
    /// When the first heartbeat after the last answer was sent.
    unanswered_since: Option<Instant>,
}

impl Heartbeats {
    /// Sends a heartbeat, and tells whether the follower follows.
    #[hostd_planted::site("one-heartbeat")]
    pub(crate) async fn send(
        &mut self,
        (client, target): (&impl PeerClient, NodeId),
        lease: &Arc<Lease>,
        request: AppendEntriesRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Response {
        let (now, matching) = (Instant::now(), request.prev_log_id);
        let since = *self.unanswered_since.get_or_insert(now);
        let (mut own_client, lease) = (client.clone(), Arc::clone(lease));
        self.under_way.spawn(async move {
            let sent = lease.sends(&request);
            let response = own_client
                .append_entries(request, RPCOption::new(ANSWER_TIMEOUT))
                .await;
            if matches!(response, Ok(Ok(_))) {
                lease.answered(target, sent);
            }
            (response, Instant::now())
        });
        match timeout_at(now + option.soft_ttl(), self.answer(option)).await {
            Ok(response) => {
                self.unanswered_since = None;
                response
            }
            Err(_) if client.is_delayed(since.elapsed()) => Ok(Ok(matching)),
            Err(_) => Err(unanswered()),
        }
    }

    /// The newest recent answer. If there is none, waits for the next one, or until all heartbeats have failed.
    async fn answer(&mut self, option: &RPCOption) -> Response {
        let mut newest = Err(unanswered());
        loop {
            let ended = match self.under_way.try_join_next() {
                None if newest.is_err() => self.under_way.join_next().await,
                ended => ended,
            };
            let Some(ended) = ended else { return newest };
            if let Ok((response, arrived)) = ended
                && arrived.elapsed() < 2 * option.hard_ttl()
                && (response.is_ok() || newest.is_err())
            {
                newest = response;
            }
        }
    }
}

fn unanswered() -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::from_string("it does not answer"))
}
