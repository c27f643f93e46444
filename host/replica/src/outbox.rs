//! Connects the replica with the sender of the outbox, which runs at the leader. It must not know how requests are sent.

use futures_util::future::BoxFuture;
use hostd_machine::{OutboxVersion, VERSION_OUTBOX};
use tokio::sync::watch;

use crate::{
    messages::{OutboxAnswer, OutboxQuestion, PeerRequest, PeerResponse},
    replica::{OutboxHooks, REQUEST_TIMEOUT, Replica},
};

impl Replica {
    /// The outbox's version in [`Replica::views`]; changes can be awaited. Other entries wake nobody.
    pub fn outbox_version(&self) -> watch::Receiver<OutboxVersion> {
        self.inner().progress.outbox.clone()
    }

    /// Waits until this node has applied all that was in its log when it became leader. Returns whether it has; if not, it
    /// does not lead, or has no majority.
    #[inline(never)]
    pub fn catch_up_as_leader(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.apply_own_log().await.is_ok() })
    }

    /// Uses these functions of the outbox's sender, from now on. A second call has no effect.
    pub fn answer_outbox(&self, hooks: OutboxHooks) {
        let _ = self.inner().hooks.outbox.set(hooks);
    }

    /// Asks the leader's sender. The answer is empty if no leader gives one.
    #[inline(never)]
    pub fn ask_outbox(&self, question: OutboxQuestion) -> BoxFuture<'_, OutboxAnswer> {
        Box::pin(async move {
            // Members of an older hostd do not know the question.
            if self.is_leader() || self.views().latest().cluster_version() < VERSION_OUTBOX {
                return self.own_outbox_answer(question).await;
            }
            let request = PeerRequest::Outbox(question);
            match self.ask_leader_once(request, REQUEST_TIMEOUT).await {
                Ok(PeerResponse::Outbox(answer)) => answer,
                _ => OutboxAnswer::default(),
            }
        })
    }

    pub(crate) async fn own_outbox_answer(&self, question: OutboxQuestion) -> OutboxAnswer {
        match self.inner().hooks.outbox.get() {
            Some(hooks) => (hooks.answer)(question).await,
            None => OutboxAnswer::default(),
        }
    }
}
