//! Live queries at nodes that are slow or silent.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{StreamExt as _, unfold};
use hostd_client::{CallError, Reply};
use hostd_gateway::{Live, LiveReply, LiveUpdate, Subscriptions};
use hostd_protocol::Call;
use hostd_schema::Dates;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::timeout;

use crate::support::{FakeNode, WITHIN, World};
use crate::{paused_clock, paused_world};

const NONE: [&str; 0] = [];

/// The live queries of one connection at a fake node. It sends only what the test tells it to.
struct Script {
    /// The id of the last query.
    subscribed: watch::Sender<Option<u64>>,
    updates: mpsc::UnboundedSender<LiveUpdate>,
    /// Each permit answers one `Sync`.
    syncs: Semaphore,
}

impl Subscriptions for Script {
    fn subscribe(&self, id: u64, _: Call) {
        self.subscribed.send_replace(Some(id));
    }

    fn cancel(&self, _: u64) {}

    fn sync(&self) -> BoxFuture<'_, ()> {
        Box::pin(async { self.syncs.acquire().await.unwrap().forget() })
    }
}

impl Script {
    /// For the next connection to this node.
    fn at(node: &FakeNode) -> Arc<Self> {
        let (updates, receiver) = mpsc::unbounded_channel();
        let script = Arc::new(Self {
            subscribed: watch::Sender::default(),
            updates,
            syncs: Semaphore::new(0),
        });
        let updates = unfold(receiver, |mut receiver| async {
            Some((Ok(receiver.recv().await?), receiver))
        });
        *node.seen.live.lock().unwrap() = Some(Live {
            subscriptions: script.clone(),
            updates: updates.boxed(),
        });
        script
    }

    async fn subscription(&self) -> u64 {
        let mut subscribed = self.subscribed.subscribe();
        let id = timeout(WITHIN, subscribed.wait_for(Option::is_some)).await;
        id.unwrap().unwrap().unwrap()
    }

    /// Sends a number as the reply, and as the revision.
    async fn send(&self, number: u8) {
        let outcome = Ok(Reply::Integer(number.into()));
        let reply = LiveReply::new(outcome, Arc::default(), "node".into(), Dates::default());
        let update = LiveUpdate {
            revision: number.into(),
            replies: vec![(self.subscription().await, Ok(Arc::new(reply)))],
        };
        self.updates.send(update).unwrap();
    }
}

async fn next(live: &mut hostd_client::Live) -> Result<Reply, CallError> {
    let next = timeout(WITHIN, live.next()).await.unwrap();
    next.map(Result::unwrap)
}

#[tokio::test]
async fn a_write_returns_although_its_queries_lag_and_they_give_nothing_older() {
    let world = paused_world(1);
    let (script, client) = (Script::at(world.node(1)), world.client(&[1]).await);
    let mut live = client.live("node", NONE);
    script.send(1).await;
    assert_eq!(next(&mut live).await, Ok(Reply::Integer(1)));

    script.send(2).await;
    client.call("ticket", NONE).await.unwrap();
    let older = timeout(Duration::from_millis(200), live.next()).await;
    assert!(older.is_err(), "{older:?}");
    script.send(3).await;
    script.syncs.add_permits(1);
    assert_eq!(next(&mut live).await, Ok(Reply::Integer(3)));
    assert_eq!(live.revision(), Some(3));
}

#[tokio::test]
async fn a_query_leaves_a_node_that_does_not_answer_it() {
    let world = paused_world(2);
    let scripts = [1, 2].map(|id| Script::at(world.node(id)));
    let client = world.client(&[1, 2]).await;
    let mut live = client.live("node", NONE);
    let second = tokio::select! {
        _ = scripts[0].subscription() => &scripts[1],
        _ = scripts[1].subscription() => &scripts[0],
    };
    second.send(7).await;
    assert_eq!(next(&mut live).await, Ok(Reply::Integer(7)));
}

#[tokio::test]
async fn a_query_passes_over_a_node_without_live_queries() {
    paused_clock::start();
    for capable in [1, 2] {
        let world = World::new(2);
        let script = Script::at(world.node(capable));
        let mut live = world.client(&[1]).await.live("node", NONE);
        script.send(7).await;
        assert_eq!(next(&mut live).await, Ok(Reply::Integer(7)));
    }
}
