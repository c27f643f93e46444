//! The events of one watch. It takes a change from the node's history only when the client has given credit for it, so a
//! watch that nobody reads needs no buffer, and delays nothing else on its connection.

use std::sync::Arc;

use futures_util::stream::{Stream, StreamExt as _, unfold};
use hostd_protocol::{CallError, Failure, FailureCode, Start, Subject, Watch, WatchItem};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::answer::{Answer, Body};
use crate::Service;
use crate::admission::{MemoryPermit, WatchPermit};
use crate::call::Client;
use crate::call::named::schema_of;
use crate::watch::{Event, id_text, size_bytes, stopping};

/// How many events a watch may send. Clones share it.
#[derive(Clone)]
pub(super) struct Credit(Arc<Semaphore>);

impl Credit {
    pub(super) fn new(count: u64) -> Self {
        let credit = Self(Arc::new(Semaphore::new(0)));
        credit.add(count);
        credit
    }

    pub(super) fn add(&self, count: u64) {
        // Half, because a permit that is on its way to the watch is not among the available ones.
        let room = (Semaphore::MAX_PERMITS / 2).saturating_sub(self.0.available_permits());
        self.0.add_permits(count.min(room as u64) as usize);
    }

    async fn take(&self) {
        // The semaphore is never closed.
        if let Ok(permit) = self.0.acquire().await {
            permit.forget();
        }
    }
}

/// An answer, with its memory until it is queued.
pub(super) type Counted = (Answer, Option<MemoryPermit>);

/// The events of a watch, and the error that ends it.
pub(super) fn events<'a, S: Service>(
    client: &'a Client<'a, S>,
    id: u64,
    watch: Watch,
    credit: Credit,
    permit: WatchPermit,
) -> impl Stream<Item = Counted> + Send + 'a {
    let events = Events {
        client,
        in_snapshot: watch.start == Start::Present && matches!(watch.subject, Subject::Keys(_)),
        watch,
        watching: None,
        cluster: None,
        credit,
        _permit: permit,
    };
    unfold(Some(events), move |events| async move {
        let mut events = events?;
        let mut stop = client.shared.stop.clone();
        let next = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => Err(stopping()),
            next = events.next() => next,
        };
        Some(match next {
            Ok((body, memory)) => ((Answer { id, body }, memory), Some(events)),
            Err(error) => ((Answer::error(id, error), None), None),
        })
    })
}

struct Events<'a, S: Service> {
    client: &'a Client<'a, S>,
    watch: Watch,
    /// `None` until it has begun.
    watching: Option<S::Watching>,
    /// The cluster that `resume` names.
    cluster: Option<String>,
    /// It has yet to send the end of its initial snapshot.
    in_snapshot: bool,
    credit: Credit,
    _permit: WatchPermit,
}

impl<S: Service> Events<'_, S> {
    #[hostd_planted::site("socket-resumes-early")]
    async fn next(&mut self) -> Result<(Body, Option<MemoryPermit>), CallError> {
        let (client, service) = (self.client, &self.client.shared.service);
        let watching = match &mut self.watching {
            Some(watching) => watching,
            none => {
                let begun = service.watch(client.caller, self.watch.clone()).await?;
                self.cluster = service.cluster_in_watch_ids();
                none.insert(begun)
            }
        };
        if self.in_snapshot {
            // The snapshot keeps an old state, in memory and on disk.
            let credit = timeout(client.shared.limits.stall_timeout, self.credit.take());
            credit.await.map_err(|_| stalled())?;
        } else {
            self.credit.take().await;
        }
        let item = watching.next().await.ok_or_else(stopping)??;
        self.in_snapshot &= !matches!(item, WatchItem::Synced(_));
        // Bytes are longer in JSON.
        let memory = client.permit.take_soon(2 * size_bytes(&item)).await;
        let event = Event::typed(&item, self.in_snapshot, |plugin| schema_of(service, plugin));
        let body = Body::Event {
            event: match item {
                WatchItem::Begin(_) => "begin",
                _ => event.name,
            },
            resume: event
                .id
                .map(|last| id_text(last.next(), self.cluster.as_deref())),
            data: event.data,
        };
        Ok((body, memory))
    }
}

fn stalled() -> Failure {
    let message =
        "the client did not read the initial snapshot in time; watch again, and give credit sooner";
    Failure::new(FailureCode::Overloaded, message)
}
