//! The task of a line: it watches the key, and calls the first client when the key is written.

use futures_util::stream::{BoxStream, SelectAll};
use futures_util::{Stream, StreamExt};
use hostd_protocol::{
    CallError, ChangeEvent, Changed, Failure, FailureCode, Revision, Subject, WatchItem, database,
};
use tokio::time::{Duration, sleep};

use super::lines::{Kind, Lines, Place};
use crate::Service;
use crate::resp::encode::Value;

/// Pause before a watch that has ended begins again.
const PAUSE: Duration = Duration::from_millis(50);

/// Commands whose changes are looked at together.
const TOGETHER_MAX: usize = 1_024;

/// The answer to clients of a node that gets no more changes, such as one that does not reach the leader. Libraries try
/// again after it, perhaps at another node.
const CUT_OFF: &str = "CLUSTERDOWN this node does not reach the leader; ask another node";

/// Watches the key of a line from a revision on, as long as the line exists.
pub(crate) async fn watch<S: Service>(service: S, lines: Lines, place: Place, mut from: Revision) {
    loop {
        let error = match changes(&service, &place, from) {
            Ok(changes) => follow(changes, &lines, &place).await,
            Err(error) => error,
        };
        let has_missed_some = matches!(&error, CallError::Failed(failure)
            if matches!(failure.code, FailureCode::Compacted(_) | FailureCode::Overloaded));
        if !has_missed_some {
            lines.dismiss_all(&place, &Value::Error(CUT_OFF.into()));
        }
        sleep(PAUSE).await;
        from = service.next_revision();
        lines.call(&place);
    }
}

/// The changes of the key. For a command that is not Redis's, also the events on the topic with its name.
fn changes<S: Service>(
    service: &S,
    place: &Place,
    from: Revision,
) -> Result<SelectAll<BoxStream<'static, Result<WatchItem, CallError>>>, CallError> {
    let mut subjects = vec![Subject::Keys(place.key.clone().into())];
    if let (Kind::Call(_), Ok(topic)) = (&place.kind, str::from_utf8(&place.key)) {
        subjects.push(Subject::Topics(topic.to_owned()));
    }
    let watches = subjects.into_iter();
    watches
        .map(|subject| service.changes(subject, from))
        .collect()
}

/// Calls the first client whenever the key is written, until the watch ends.
async fn follow(
    changes: impl Stream<Item = Result<WatchItem, CallError>> + Unpin,
    lines: &Lines,
    place: &Place,
) -> CallError {
    // What became visible together counts as one change. A key that a transaction made and removed was never there.
    let mut together = changes.ready_chunks(TOGETHER_MAX);
    while let Some(items) = together.next().await {
        let mut exists = None;
        for item in items {
            match item {
                Ok(WatchItem::Changed(changed)) => {
                    exists = exists_after(&changed, place).or(exists);
                }
                Ok(_) => {}
                Err(error) => return error,
            }
        }
        match (exists, place.kind.ends()) {
            (Some(true), _) => lines.call(place),
            (Some(false), _) if matches!(place.kind, Kind::Call(_)) => lines.call(place),
            (Some(false), Some(reason)) => lines.dismiss_all(place, &Value::Error(reason.into())),
            _ => {}
        }
    }
    Failure::new(FailureCode::Overloaded, "the watch has ended").into()
}

/// Whether a line's key may exist after a command; `None` if the command did not change it.
fn exists_after(changed: &Changed, place: &Place) -> Option<bool> {
    let mut changes = changed.changes.iter().rev();
    changes.find_map(|change| {
        let is_here = || database::split(&change.plugin).1.unwrap_or(0) == place.database;
        match &change.event {
            ChangeEvent::Put { key, .. } if **key == *place.key && is_here() => Some(true),
            ChangeEvent::Delete { key, .. } if **key == *place.key && is_here() => Some(false),
            ChangeEvent::Published { topic, .. } if topic.as_bytes() == place.key => Some(true),
            ChangeEvent::Renewed if is_here() => Some(true),
            _ => None,
        }
    })
}
