//! Asks one member about its rows, and follows its progress.

use hostd_machine::{RowsAnswer, RowsQuestion, Sum};
use hostd_protocol::NodeId;
use hostd_replica::{
    inspect::{Inspector, Meter},
    network::{PeerRequest, PeerResponse, Refusal},
    types::Node,
};
use tokio::time::{Duration, Instant};

use super::search::{self, Lost, Rows};

/// The longest pause between two questions about progress.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The transport's timeout for a request that has none.
const FOREVER: Duration = Duration::from_hours(365 * 24);

/// When a member counts as silent.
#[derive(Clone, Copy)]
pub(super) enum Limit {
    /// At this time.
    Deadline(Instant),
    /// When it has read no row for so long.
    Stall(Duration),
}

impl Limit {
    /// The deadline of a step that begins now, and has no progress to show.
    pub(super) fn deadline(self) -> Instant {
        match self {
            Self::Deadline(deadline) => deadline,
            Self::Stall(stall) => Instant::now() + stall,
        }
    }
}

/// How long a node may take to show that it is reachable.
const REACH_TIMEOUT: Duration = Duration::from_secs(3);

/// The rows of a member, here or on another node.
pub(super) struct Member<'a> {
    here: &'a Inspector,
    pub(super) id: NodeId,
    pub(super) node: Node,
    checkpoint: u64,
    limit: Limit,
    /// Rows that it has reported as read.
    read: Meter,
}

/// The sums of a member's rows.
pub(super) struct Tables {
    pub(super) kept: [u8; 32],
    pub(super) all: Sum,
    pub(super) each: Vec<(u8, Sum)>,
}

impl Rows for Member<'_> {
    async fn ask(&self, question: RowsQuestion) -> Result<RowsAnswer, Lost> {
        let checkpoint = self.checkpoint;
        let response = match self.limit {
            Limit::Deadline(deadline) => {
                let within = deadline.saturating_duration_since(Instant::now());
                let request = PeerRequest::Rows {
                    checkpoint,
                    question,
                    within,
                };
                self.send(request, within).await
            }
            Limit::Stall(stall) => {
                let request = PeerRequest::RowsWhilePolled {
                    checkpoint,
                    question,
                    reach_within: stall,
                };
                let asked = self.send(request, FOREVER);
                let response = self.read.unless_stalled(stall, asked).await;
                response.ok_or_else(|| Lost::Silent(format!("it has read no row for {stall:?}")))?
            }
        };
        match response {
            Ok(PeerResponse::Rows(answer)) => Ok(*answer),
            Ok(PeerResponse::Passed) => Err(Lost::Passed),
            Ok(PeerResponse::Damaged(reason)) => Err(Lost::Damaged(reason)),
            Ok(_) => Err(Lost::Silent("it gave an unexpected answer".into())),
            Err(refusal) => Err(Lost::Silent(refusal.failure.message)),
        }
    }
}

impl<'a> Member<'a> {
    /// All members of this node's cluster.
    pub(super) fn all(here: &'a Inspector, checkpoint: u64, limit: Limit) -> Vec<Self> {
        let member = |(id, node)| Self {
            here,
            id,
            node,
            checkpoint,
            limit,
            read: Meter::default(),
        };
        here.nodes().into_iter().map(member).collect()
    }

    /// Follows its progress, and never returns. So the member also keeps the checkpoint while slower ones read.
    pub(super) async fn poll(&self, read_by_all: &Meter) {
        let Limit::Stall(stall) = self.limit else {
            return std::future::pending().await;
        };
        let (checkpoint, mut last) = (self.checkpoint, None);
        loop {
            let asked = self.send(PeerRequest::RowsRead { checkpoint }, REACH_TIMEOUT);
            if let Ok(PeerResponse::RowsRead(now)) = asked.await {
                let new = now.saturating_sub(last.replace(now).unwrap_or(now));
                self.read.add(new);
                read_by_all.add(new);
            }
            tokio::time::sleep(POLL_INTERVAL.min(stall / 4)).await;
        }
    }

    async fn send(&self, request: PeerRequest, within: Duration) -> Result<PeerResponse, Refusal> {
        self.here.ask(self.id, &self.node, request, within).await
    }

    pub(super) async fn tables(&self) -> Result<Tables, Lost> {
        if self.id != self.here.id() {
            // A quick question first: reading all rows may take long, and a member that is down must not be waited for
            // as long as that.
            let reached = self.send(PeerRequest::Status, REACH_TIMEOUT);
            if let Err(refusal) = reached.await {
                return Err(Lost::Unreachable(refusal.failure.message));
            }
        }
        match self.ask(RowsQuestion::Tables).await? {
            RowsAnswer::Tables { kept, all, tables } => Ok(Tables {
                kept,
                all,
                each: tables,
            }),
            _ => Err(search::astray()),
        }
    }
}
