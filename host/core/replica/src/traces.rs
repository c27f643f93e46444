//! Gathers the traces of requests from all members, and has this node's erased. The node's program keeps them.
//!
//! It must not know what is in a line, and who may read it.

use std::sync::{Arc, OnceLock};

use hostd_protocol::TimeNs;
use hostd_protocol::traces::{TraceQuery, Traces};
use tokio::sync::oneshot;

use crate::cluster::{Cluster, REQUEST_TIMEOUT};
use crate::messages::{PeerRequest, PeerResponse};

/// What the keeper of a node's traces is asked for. If it fails, it drops the sender.
#[derive(Debug)]
pub enum TraceTask {
    /// Find these lines.
    Search(TraceQuery, oneshot::Sender<Traces>),
    /// Remove the lines up to this date from the disk.
    Erase(TimeNs, oneshot::Sender<()>),
}

/// Begins a task. It must not block.
pub type TraceKeeper = Arc<dyn Fn(TraceTask) + Send + Sync>;

/// The way to this node's traces, if it keeps any.
#[derive(Clone, Default)]
pub(crate) struct OwnTraces(pub(crate) Arc<OnceLock<TraceKeeper>>);

impl OwnTraces {
    async fn ask<T: Default>(
        &self,
        task: impl FnOnce(oneshot::Sender<T>) -> TraceTask,
    ) -> Option<T> {
        let Some(keeper) = self.0.get() else {
            return Some(T::default());
        };
        let (sender, answer) = oneshot::channel();
        keeper(task(sender));
        answer.await.ok()
    }

    /// `None` if they cannot be read.
    pub(crate) async fn search(&self, query: TraceQuery) -> Option<Traces> {
        self.ask(|sender| TraceTask::Search(query, sender)).await
    }

    /// Returns whether the lines are gone.
    pub(crate) async fn erase_until(&self, date: TimeNs) -> bool {
        let erased = self.ask(|sender| TraceTask::Erase(date, sender));
        erased.await.is_some()
    }

    /// The lines of all members.
    pub(crate) async fn gather(&self, cluster: &Cluster, query: TraceQuery) -> Traces {
        let (count, request) = (query.count, PeerRequest::Traces(query.clone().into()));
        let others = cluster.ask_each(cluster.other_nodes(), request, 2 * REQUEST_TIMEOUT);
        let (own, others) = tokio::join!(self.search(query), others);
        let others = others.into_iter().map(|(id, response)| match response {
            Some(PeerResponse::Traces(Some(traces))) => (id, Some(*traces.0)),
            _ => (id, None),
        });
        let mut all = Traces::default();
        for (id, traces) in others.chain([(cluster.id(), own)]) {
            let Some(traces) = traces else {
                all.unreachable.push(id);
                continue;
            };
            all.lines.extend(traces.lines);
            all.has_older |= traces.has_older;
            all.omitted += traces.omitted;
        }
        all.keep_newest(count);
        all
    }
}
