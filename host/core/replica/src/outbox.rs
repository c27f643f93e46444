//! Connects the replica with the sender of the outbox, which runs at the leader. It must not know how requests are sent.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::BoxFuture;
use hostd_machine::{OutboxVersion, View};
use hostd_protocol::{Command, cluster_version::VERSION_MOVE_PAUSE};
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{Cluster, REQUEST_TIMEOUT},
    messages::{OutboxAnswer, OutboxQuestion, PeerRequest, PeerResponse},
    writes::WritePath,
};

/// Pause between two attempts to log the pause after a move.
const RETRY: Duration = Duration::from_millis(200);

const MOVED: &str = "all nodes have moved, so they may be copies, and the outbox is paused. If the old nodes never start again, run \
    `hostctl outbox resume`";

/// Functions of the outbox's sender. They must not keep the replica.
pub struct OutboxHooks {
    /// Answers with what this node knows as the leader.
    pub answer: Box<dyn Fn(OutboxQuestion) -> BoxFuture<'static, OutboxAnswer> + Send + Sync>,
    /// Waits at most so long for the attempts under way, before leadership is handed over. No other begins until the
    /// result is dropped.
    pub drain: Box<dyn Fn(Duration) -> BoxFuture<'static, Box<dyn Send>> + Send + Sync>,
}

/// The way to the leader's sender.
pub(crate) struct OutboxLink {
    cluster: Arc<Cluster>,
    hooks: OnceLock<OutboxHooks>,
}

impl OutboxLink {
    pub(crate) fn new(cluster: &Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            hooks: OnceLock::new(),
        })
    }

    /// Uses these functions of the outbox's sender, from now on.
    pub(crate) fn answer_outbox(&self, hooks: OutboxHooks) {
        let _ = self.hooks.set(hooks);
    }

    /// Asks the leader's sender.
    pub(crate) async fn ask_outbox(&self, question: OutboxQuestion) -> OutboxAnswer {
        if self.cluster.is_leader() {
            return self.own_outbox_answer(question).await;
        }
        let request = PeerRequest::Outbox(question);
        match self.cluster.ask_leader_once(request, REQUEST_TIMEOUT).await {
            Ok(PeerResponse::Outbox(answer)) => answer,
            _ => OutboxAnswer::default(),
        }
    }

    pub(crate) async fn own_outbox_answer(&self, question: OutboxQuestion) -> OutboxAnswer {
        match self.hooks.get() {
            Some(hooks) => (hooks.answer)(question).await,
            None => OutboxAnswer::default(),
        }
    }

    /// Waits at most so long for the sender's attempts under way. No other begins until the result is dropped.
    pub(crate) async fn drain(&self, within: Duration) -> Option<Box<dyn Send>> {
        Some((self.hooks.get()?.drain)(within).await)
    }
}

/// The index from before a move, if this node may be a copy, and the state has neither the pause for that nor an operator's answer.
pub(crate) fn unpaused_move(cluster: &Cluster, view: &View) -> Option<u64> {
    let after = cluster.hold().record().moved_after;
    after.filter(|it| !matches!(view.outbox().has_pause_change_after(*it), Ok(true)))
}

/// Logs the pause after a move, so that it shows in the status and holds for nodes that join later.
pub(crate) async fn pause_after_move(cluster: Arc<Cluster>, writes: Arc<WritePath>) {
    drop(cluster.hold().doubts().wait_for(Option::is_none).await);
    let latest = || cluster.state().latest();
    let unpaused = || unpaused_move(&cluster, &latest());
    if unpaused().is_some() && latest().outbox().version() != OutboxVersion::default() {
        tracing::warn!("{MOVED}");
    }
    while let Some(after) = unpaused() {
        if latest().cluster_version() >= VERSION_MOVE_PAUSE {
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            drop(writes.write(Command::PauseMoved { after }, deadline).await);
        }
        sleep(RETRY).await;
    }
}
