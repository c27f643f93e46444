//! Runs a sender for each endpoint while this node leads, and passes on what operators want of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use hostd_machine::{Fault, View};
use hostd_replica::{Entropy, OutboxAnswer, OutboxHooks, OutboxQuestion, Replica};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::measures::Attempts;
use crate::queue::Replicated;
use crate::sender::{Context, Message, Orders, Sender};
use crate::transport::Transport;

/// How long attempts under way get to be logged before this node gives up leadership. The next leader repeats the others.
/// It leaves time for the handover within the 10 s that `hostctl` and `docker stop` wait by default.
const DRAIN_MAX: Duration = Duration::from_secs(7);

/// Pause after the leader could not catch up, or not read the endpoints.
const RETRY: Duration = Duration::from_millis(200);

/// Messages that can wait for a sender.
const MESSAGES_MAX: usize = 16;

/// The running outbox of a node. Dropping it aborts all attempts.
pub struct Dispatcher {
    outbox: Outbox,
    task: JoinSet<()>,
}

/// What a node knows of its senders. Cloning is cheap.
#[derive(Clone, Default)]
pub struct Outbox(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// Dropping a handle ends its sender.
    senders: Mutex<BTreeMap<String, Handle>>,
    /// They outlive the terms of this node.
    measures: Mutex<BTreeMap<String, Arc<Attempts>>>,
    holds: watch::Sender<usize>,
}

struct Handle {
    orders: watch::Sender<Orders>,
    messages: mpsc::Sender<Message>,
}

/// No attempt begins while one of these exists.
struct Hold(Outbox);

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.0.holds.send_modify(|holds| *holds -= 1);
    }
}

impl Dispatcher {
    /// Begins to send whenever this replica leads. `secrets` is the directory of the endpoints' files; without one, no
    /// file is read.
    pub fn start(
        replica: Replica,
        transport: Arc<dyn Transport>,
        secrets: Option<PathBuf>,
        entropy: Entropy,
    ) -> Self {
        let outbox = Outbox::default();
        replica.answer_outbox(outbox.hooks());
        let context = Context {
            transport,
            secrets,
            entropy,
            version: replica.outbox_version(),
            holds: outbox.0.holds.subscribe(),
        };
        let mut task = JoinSet::new();
        task.spawn(outbox.clone().follow_leadership(replica, context));
        Self { outbox, task }
    }

    /// For the metrics.
    pub fn outbox(&self) -> Outbox {
        self.outbox.clone()
    }

    /// Gives the attempts under way a few seconds to be logged, and stops.
    pub async fn shutdown(mut self) {
        let _hold = self.outbox.drain(DRAIN_MAX).await;
        self.task.shutdown().await;
    }
}

impl Outbox {
    /// The attempts that this node has made at an endpoint.
    pub fn attempts(&self, endpoint: &str) -> Arc<Attempts> {
        let known = self.0.measures.lock().get(endpoint).cloned();
        known.unwrap_or_default()
    }

    async fn follow_leadership(self, replica: Replica, context: Context) {
        replica.until_served().await;
        let mut leadership = replica.leadership();
        loop {
            let Ok(term) = leadership.wait_for(|it| it.here).await.map(|it| it.term) else {
                return;
            };
            tokio::select! {
                biased;
                _ = leadership.wait_for(|now| !now.here || now.term != term) => {}
                _ = replica.fault() => return,
                () = self.lead(&replica, &context, term) => return,
            }
            self.0.senders.lock().clear();
        }
    }

    /// Keeps the senders in line with the endpoints. Ends only with the replica.
    async fn lead(&self, replica: &Replica, context: &Context, term: u64) {
        let since = Instant::now();
        let (mut version, mut tasks) = (context.version.clone(), JoinSet::new());
        let unused = hostd_machine::OutboxVersion::default();
        if version.wait_for(|now| *now != unused).await.is_err() {
            return;
        }
        // The log may have responses, or a pause, that an earlier leader has logged.
        while !replica.catch_up_as_leader().await {
            sleep(RETRY).await;
        }
        let inherited = replica.views().latest().outbox().version().ready;
        loop {
            let view = replica.views().latest();
            let known = view.outbox().version().settings;
            let updated = self.update(
                &view,
                replica.withholds_outbox(&view),
                |orders, measures| {
                    let queue = Arc::new(Replicated {
                        replica: replica.clone(),
                        endpoint: orders.endpoint.name.clone(),
                        term,
                        since,
                        inherited,
                    });
                    let sender = Sender::new(context.clone(), queue, orders.clone(), measures);
                    let (orders, orders_given) = watch::channel(orders);
                    let (messages, inbox) = mpsc::channel(MESSAGES_MAX);
                    tasks.spawn(sender.run(orders_given, inbox));
                    Handle { orders, messages }
                },
            );
            drop(view);
            while tasks.try_join_next().is_some() {}
            if let Err(fault) = updated {
                tracing::error!(%fault, "the endpoints cannot be read");
                sleep(RETRY * 25).await;
            } else if version.wait_for(|now| now.settings > known).await.is_err() {
                return;
            }
        }
    }

    /// Gives each sender its orders, starts the missing ones, and ends those of removed endpoints.
    fn update(
        &self,
        view: &View,
        is_withheld: bool,
        mut start: impl FnMut(Orders, Arc<Attempts>) -> Handle,
    ) -> Result<(), Fault> {
        let endpoints = view.outbox().endpoints()?;
        let mut options = view.outbox().endpoint_options()?;
        let (mut senders, mut measures) = (self.0.senders.lock(), self.0.measures.lock());
        let mut before = std::mem::take(&mut *senders);
        for status in endpoints {
            let name = status.endpoint.name.clone();
            let orders = Orders {
                endpoint: Arc::new(status.endpoint),
                options: Arc::new(options.remove(&name).unwrap_or_default()),
                is_paused: is_withheld || status.paused.is_some(),
                version: view.outbox().version().settings,
            };
            let handle = match before.remove(&name) {
                Some(handle) => {
                    handle.orders.send_replace(orders);
                    handle
                }
                None => start(orders, measures.entry(name.clone()).or_default().clone()),
            };
            senders.insert(name, handle);
        }
        measures.retain(|name, _| senders.contains_key(name));
        Ok(())
    }

    fn hooks(&self) -> OutboxHooks {
        let (answering, draining) = (self.clone(), self.clone());
        OutboxHooks {
            answer: Box::new(move |question| Box::pin(answering.clone().answer(question))),
            drain: Box::new(move |within| -> BoxFuture<'static, Box<dyn Send>> {
                let outbox = draining.clone();
                Box::pin(async move { Box::new(outbox.drain(within).await) as Box<dyn Send> })
            }),
        }
    }

    async fn answer(self, question: OutboxQuestion) -> OutboxAnswer {
        let mut answer = OutboxAnswer::default();
        match question {
            OutboxQuestion::Errors => {
                for name in self.names() {
                    let error = self.ask(&name, Message::LastError).await.flatten();
                    answer.errors.extend(error.map(|error| (name, error)));
                }
            }
            OutboxQuestion::Tried(selection) => {
                let message = |answer| Message::Tried(BTreeSet::from_iter(selection.ids), answer);
                let tried = self.ask(&selection.endpoint, message).await;
                answer.tried = tried.unwrap_or_default();
            }
            OutboxQuestion::Hurry(selection) => {
                let message = |done| Message::Hurry(BTreeSet::from_iter(selection.ids), done);
                self.ask(&selection.endpoint, message).await;
            }
        }
        answer
    }

    /// Stops new attempts, and waits until the responses of those under way are logged, at most for [`DRAIN_MAX`].
    async fn drain(&self, within: Duration) -> Hold {
        self.0.holds.send_modify(|holds| *holds += 1);
        let hold = Hold(self.clone());
        let names = self.names();
        let drained = join_all(names.iter().map(|name| self.ask(name, Message::Drain)));
        if timeout(within.min(DRAIN_MAX), drained).await.is_err() {
            tracing::warn!(
                "attempts of the outbox are still under way; the next leader repeats them"
            );
        }
        hold
    }

    fn names(&self) -> Vec<String> {
        self.0.senders.lock().keys().cloned().collect()
    }

    /// Waits until an endpoint's sender answers a message, or drops it.
    async fn ask<T>(
        &self,
        endpoint: &str,
        message: impl FnOnce(oneshot::Sender<T>) -> Message,
    ) -> Option<T> {
        let messages = self.0.senders.lock().get(endpoint)?.messages.clone();
        let (answer, answered) = oneshot::channel();
        messages.send(message(answer)).await.ok()?;
        answered.await.ok()
    }
}
