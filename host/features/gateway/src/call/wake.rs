//! The task of a wait queue: it watches the key, and wakes the first client when the key is written.

use futures_util::stream::SelectAll;
use futures_util::{Stream, StreamExt};
use hostd_protocol::{
    CallError, ChangeEvent, Changed, Failure, FailureCode, Revision, Subject, WatchItem, database,
};
use tokio::time::{Duration, sleep};

use crate::Service;
use crate::wait_queues::{QueueId, WaitQueues};

/// Pause before a watch begins again that the node could not serve.
const PAUSE: Duration = Duration::from_millis(50);

/// Commands whose changes are looked at together.
const TOGETHER_MAX: usize = 1_024;

/// The error for clients of a node that gets no more changes. Libraries try again after it, perhaps at another node.
const CUT_OFF: &str = "this node does not reach the leader; ask another node";

/// What besides a write of its key matters to a queue.
#[derive(Clone, Debug)]
pub(super) struct Triggers {
    /// The first client is also woken when the key is deleted, and by an event on the topic with the key's name.
    pub(super) any_change: bool,
    /// All clients get this error when the key is deleted.
    pub(super) if_deleted: Option<CallError>,
}

/// Watches the key of a queue from a revision on, as long as the queue exists.
pub(super) async fn watch<S: Service>(
    service: S,
    queues: WaitQueues,
    id: QueueId,
    triggers: Triggers,
    mut from: Revision,
) {
    let topic = str::from_utf8(&id.key).ok().filter(|_| triggers.any_change);
    let mut subjects = vec![Subject::Keys(id.key.clone().into())];
    subjects.extend(topic.map(|topic| Subject::Topics(topic.to_owned())));
    loop {
        let watches = subjects
            .iter()
            .map(|subject| service.changes(subject.clone(), from));
        let error = match watches.collect::<Result<SelectAll<_>, _>>() {
            Ok(changes) => follow(changes, &queues, &id, &triggers).await,
            Err(error) => error,
        };
        let code = match error {
            CallError::Failed(failure) => Some(failure.code),
            CallError::Rejected(_) => None,
        };
        if let Some(FailureCode::Compacted(first)) = code {
            // At once, because a push during a pause would be answered before its client is served.
            from = first;
        } else {
            if code != Some(FailureCode::Overloaded) {
                queues.unblock_all(&id, &Failure::new(FailureCode::NoLeader, CUT_OFF).into());
            }
            sleep(PAUSE).await;
            from = service.next_revision();
        }
        queues.wake(&id);
    }
}

/// Wakes the first client whenever the key is written, until the watch ends.
async fn follow(
    changes: impl Stream<Item = Result<WatchItem, CallError>> + Unpin,
    queues: &WaitQueues,
    id: &QueueId,
    triggers: &Triggers,
) -> CallError {
    // What became visible together counts as one change. A key that a transaction made and removed was never there.
    let mut together = changes.ready_chunks(TOGETHER_MAX);
    while let Some(items) = together.next().await {
        let mut exists = None;
        for item in items {
            match item {
                Ok(WatchItem::Changed(changed)) => exists = exists_after(&changed, id).or(exists),
                Ok(_) => {}
                Err(error) => return error,
            }
        }
        match (exists, &triggers.if_deleted) {
            (Some(false), Some(error)) => queues.unblock_all(id, error),
            (Some(exists), _) if exists || triggers.any_change => queues.wake(id),
            _ => {}
        }
    }
    Failure::new(FailureCode::Overloaded, "the watch has ended").into()
}

/// Whether a queue's key may exist after a command; `None` if the command did not change it.
fn exists_after(changed: &Changed, id: &QueueId) -> Option<bool> {
    let mut changes = changed.changes.iter().rev();
    changes.find_map(|change| {
        let is_here = plugin_and_database(&change.plugin) == plugin_and_database(&id.database);
        match &change.event {
            ChangeEvent::Put { key, .. } if is_here && **key == *id.key => Some(true),
            ChangeEvent::Delete { key, .. } if is_here && **key == *id.key => Some(false),
            ChangeEvent::Published { topic, .. } if topic.as_bytes() == id.key => Some(true),
            ChangeEvent::Renewed if is_here => Some(true),
            _ => None,
        }
    })
}

/// Database 0 is named both as `kv` and as `kv@0`.
fn plugin_and_database(name: &str) -> (&str, u32) {
    let (plugin, number) = database::split(name);
    (plugin, number.unwrap_or(0))
}
