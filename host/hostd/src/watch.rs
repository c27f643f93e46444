//! A client's watch. It ends when the access rules no longer allow it. It must not know protocols.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use hostd_gateway::Caller;
use hostd_machine::Views;
use hostd_protocol::{CallError, Policy, Start, Watch, WatchItem};
use hostd_replica::{Replica, is_far_ahead};
use tokio::time::Instant;

use crate::access::{check_credential, permit_watch};

/// How long a node may take to apply all acknowledged writes before a watch starts.
const CATCH_UP: Duration = Duration::from_secs(3);

/// A running watch.
pub(crate) struct Watching {
    inner: hostd_replica::Watching,
    views: Views,
    caller: Caller,
    watch: Watch,
    /// The access rules that were checked last.
    policy: Arc<Policy>,
    ended: bool,
}

impl Watching {
    /// Starts a watch on this node.
    ///
    /// Without a revision it starts after all writes that were acknowledged before. With a revision that this node has not
    /// applied yet, it waits for that, unless the revision is of another cluster.
    pub(crate) async fn begin(
        replica: &Replica,
        caller: &Caller,
        mut watch: Watch,
    ) -> Result<Self, CallError> {
        if let Some(plugin) = &mut watch.plugin {
            plugin.make_ascii_lowercase();
        }
        let views = replica.views();
        // The plugin may be newer than this node's state.
        let is_unknown = |plugin: &str| views.latest().database_count(plugin).is_none();
        let is_in_reach = matches!(watch.start, Start::From(from) if !is_far_ahead(from, replica.applied_index()));
        let caught_up = !is_in_reach || watch.scope().0.is_some_and(is_unknown);
        if caught_up {
            replica.read_barrier(Instant::now() + CATCH_UP).await?;
        }
        let permitted = || {
            let view = views.latest();
            let policy = Arc::clone(view.policy());
            check_credential(&policy, view.cluster_version(), caller)?;
            permit_watch(&policy, &caller.identity, &watch).map(|()| policy)
        };
        let policy = match permitted() {
            // The rule that allows it may be newer than what this node has applied.
            Err(_) if !caught_up => {
                replica.read_barrier(Instant::now() + CATCH_UP).await?;
                permitted()?
            }
            asked => asked?,
        };
        tracing::debug!(principal = &*caller.identity, from = %caller.from, "a watch begins");
        Ok(Self {
            inner: replica.watch(watch.clone())?,
            views,
            caller: caller.clone(),
            watch,
            policy,
            ended: false,
        })
    }

    /// Checks the access rules again if they have changed. A change wakes every watch.
    fn permit(&mut self) -> Result<(), CallError> {
        let view = self.views.latest();
        if !Arc::ptr_eq(view.policy(), &self.policy) {
            self.policy = Arc::clone(view.policy());
            check_credential(&self.policy, view.cluster_version(), &self.caller)?;
            permit_watch(&self.policy, &self.caller.identity, &self.watch)?;
        }
        Ok(())
    }
}

impl Stream for Watching {
    type Item = Result<WatchItem, CallError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let item = match self.inner.poll_next_unpin(context) {
            Poll::Ready(Some(Err(failure))) => Some(Err(failure.into())),
            // Checked after the item has come, so that a change of the rules before that counts.
            Poll::Ready(Some(Ok(item))) => Some(self.permit().map(|()| item)),
            Poll::Ready(None) => None,
            Poll::Pending => match self.permit() {
                Ok(()) => return Poll::Pending,
                Err(refused) => Some(Err(refused)),
            },
        };
        self.ended = !matches!(item, Some(Ok(_)));
        Poll::Ready(item)
    }
}
