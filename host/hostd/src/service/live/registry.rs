//! Knows which connection subscribes to which query, what each query has read, and whose replies are stale.
//!
//! A subscription is **stale** from the moment that its last reply may not be the present one, until its connection has
//! refreshed it. All others hold at every revision from their connection's `floor` to the newest. So a connection reaches
//! one revision by refreshing only its stale subscriptions.
//!
//! It must not know how a query runs, and it never waits.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use hostd_machine::{View, Views, WriteSet};
use hostd_protocol::{Call, CallError, Consistency, Failure, TimeNs};
use tokio::sync::{Notify, watch};

use super::results::{Digest, Results};
use super::run::{Identity, QueryKey, Run, RunSender, revision_of};

/// Connections, subscriptions and queries get their numbers from one counter, and no number is used again.
pub(super) type Id = u64;

pub(super) struct Registry {
    views: Views,
    last_id: Id,
    connections: BTreeMap<Id, Connection>,
    subscriptions: BTreeMap<Id, Subscription>,
    queries: BTreeMap<Id, SharedQuery>,
    query_ids: BTreeMap<Arc<QueryKey>, Id>,
    pub(super) results: Results,
    /// Size of the replies that are kept for further subscribers.
    replies_bytes_max: usize,
}

struct Connection {
    /// Its subscriptions, by the client's ids.
    ids: BTreeMap<u64, Id>,
    /// Subscriptions that wait for a read barrier, in rising order.
    joining: Vec<Id>,
    stale: BTreeSet<Id>,
    /// No further update is older than this revision.
    floor: u64,
    /// The revision of the update that is being made.
    refreshing: Option<u64>,
    /// A write was answered that this node may not have applied, so the next update needs a read barrier.
    is_fenced: bool,
    /// Its last update was dropped for that reason.
    has_dropped: bool,
    failure: Option<Failure>,
    wake: Arc<Notify>,
    /// The revision up to which the client has all updates.
    sent: watch::Sender<u64>,
}

struct Subscription {
    connection: Id,
    client_id: u64,
    query: Id,
    is_linearizable: bool,
    /// Of the last reply that the client got.
    digest: Option<Digest>,
    /// It takes no result of a run before this revision.
    runs_from: u64,
}

struct SharedQuery {
    key: Arc<QueryKey>,
    subscribers: BTreeSet<Id>,
    /// Runs that are under way, by revision.
    running: BTreeMap<u64, (Arc<View>, RunSender)>,
}

/// A subscription that its connection is refreshing.
pub(super) struct Task {
    pub(super) subscription: Id,
    pub(super) key: Arc<QueryKey>,
    /// Its first reply must have the present time, and nobody has logged that for it yet.
    pub(super) needs_time: bool,
    /// The client has had a reply.
    pub(super) is_rerun: bool,
}

/// Where a subscription gets its reply at some revision.
pub(super) enum Source {
    Known(Run),
    /// From a run, which the caller must begin if it `is_new`.
    Running {
        query: Id,
        sender: RunSender,
        is_new: bool,
    },
    Cancelled,
}

impl Connection {
    fn mark_stale(&mut self, subscription: Id) {
        self.stale.insert(subscription);
        self.wake.notify_one();
    }
}

/// An update that is about to begin.
#[derive(Clone, Copy)]
pub(super) struct Prepared {
    /// The newest subscription that the update begins.
    last: Id,
    /// A read barrier must come before the update.
    pub(super) needs_barrier: bool,
}

impl Registry {
    pub(super) fn new(views: Views, replies_bytes_max: usize) -> Self {
        Self {
            views,
            last_id: 0,
            connections: BTreeMap::new(),
            subscriptions: BTreeMap::new(),
            queries: BTreeMap::new(),
            query_ids: BTreeMap::new(),
            results: Results::default(),
            replies_bytes_max,
        }
    }

    /// How many subscriptions there are, and how many different queries.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.subscriptions.len(), self.queries.len())
    }

    fn next_id(&mut self) -> Id {
        self.last_id += 1;
        self.last_id
    }

    fn connection(&mut self, id: Id) -> &mut Connection {
        let connection = self.connections.get_mut(&id);
        connection.expect("a connection is open while anything has its number")
    }

    /// Adds a connection. `wake` is notified when it has work.
    pub(super) fn open(&mut self, wake: Arc<Notify>) -> Id {
        let id = self.next_id();
        let connection = Connection {
            ids: BTreeMap::new(),
            joining: Vec::new(),
            stale: BTreeSet::new(),
            floor: 0,
            refreshing: None,
            is_fenced: false,
            has_dropped: false,
            failure: None,
            wake,
            sent: watch::Sender::new(0),
        };
        self.connections.insert(id, connection);
        id
    }

    /// Removes a connection. Returns whether it was the last one.
    pub(super) fn close(&mut self, connection: Id) -> bool {
        self.connection(connection).joining.clear();
        for client_id in self.connection(connection).ids.clone().into_keys() {
            self.cancel(connection, client_id);
        }
        self.connections.remove(&connection);
        if self.connections.is_empty() {
            self.views.unfollow();
            self.results = Results::default();
        }
        self.connections.is_empty()
    }

    pub(super) fn subscribe(&mut self, connection: Id, client_id: u64, call: Call) {
        self.cancel(connection, client_id);
        let id = self.next_id();
        let subscription = Subscription {
            connection,
            client_id,
            is_linearizable: call.consistency == Consistency::Linearizable,
            query: self.attach(id, QueryKey::of(call)),
            digest: None,
            runs_from: 0,
        };
        self.subscriptions.insert(id, subscription);
        let connection = self.connection(connection);
        connection.ids.insert(client_id, id);
        connection.joining.push(id);
        connection.wake.notify_one();
    }

    pub(super) fn cancel(&mut self, connection: Id, client_id: u64) {
        let connection = self.connection(connection);
        let Some(id) = connection.ids.remove(&client_id) else {
            return;
        };
        connection.stale.remove(&id);
        if let Ok(position) = connection.joining.binary_search(&id) {
            connection.joining.remove(position);
        }
        if let Some(subscription) = self.subscriptions.remove(&id) {
            self.detach(id, subscription.query);
        }
    }

    fn attach(&mut self, subscription: Id, key: QueryKey) -> Id {
        let id = self.query_ids.get(&key).copied().unwrap_or_else(|| {
            let (id, key) = (self.next_id(), Arc::new(key));
            self.query_ids.insert(Arc::clone(&key), id);
            let query = SharedQuery {
                key,
                subscribers: BTreeSet::new(),
                running: BTreeMap::new(),
            };
            self.queries.insert(id, query);
            id
        });
        self.query(id).subscribers.insert(subscription);
        id
    }

    fn detach(&mut self, subscription: Id, id: Id) {
        let query = self.query(id);
        query.subscribers.remove(&subscription);
        if query.subscribers.is_empty() {
            let key = Arc::clone(&query.key);
            self.query_ids.remove(&key);
            self.queries.remove(&id);
            self.results.forget(id);
        }
    }

    fn query(&mut self, id: Id) -> &mut SharedQuery {
        let query = self.queries.get_mut(&id);
        query.expect("a query stays while it has subscribers")
    }

    /// Takes in what the node has applied since the last call, and returns the newest view.
    pub(super) fn advance(&mut self) -> Arc<View> {
        let (view, written) = self.views.follow();
        if matches!(written, WriteSet::All) {
            // Also those whose queries have no result at present: their access must be checked again.
            for query in self.queries.keys().copied().collect::<Vec<_>>() {
                self.mark_stale(query);
            }
        }
        for query in self.results.invalidate(&view, written) {
            self.mark_stale(query);
        }
        view
    }

    fn mark_stale(&mut self, query: Id) {
        for id in &self.queries[&query].subscribers {
            let connection = self.connections.get_mut(&self.subscriptions[id].connection);
            if let Some(connection) = connection.filter(|it| it.joining.binary_search(id).is_err())
            {
                connection.mark_stale(*id);
            }
        }
    }

    /// Ends all connections.
    pub(super) fn fail(&mut self, failure: &Failure) {
        for connection in self.connections.values_mut() {
            connection.failure = Some(failure.clone());
            connection.wake.notify_one();
        }
    }

    /// Notes that a connection has queued its last update, and returns whether it has another one to make.
    pub(super) fn has_work(&mut self, connection: Id) -> Result<bool, Failure> {
        let newest = self.results.revision();
        let connection = self.connection(connection);
        if let Some(failure) = &connection.failure {
            return Err(failure.clone());
        }
        let refreshed = connection.refreshing.take();
        if let Some(sent) = connection.stale.is_empty().then_some(newest).or(refreshed) {
            connection.sent.send_replace(sent);
        }
        Ok(!connection.stale.is_empty() || !connection.joining.is_empty())
    }

    /// Decides what the next update of a connection includes.
    pub(super) fn prepare(&mut self, connection: Id) -> Prepared {
        let is_fenced = take(&mut self.connection(connection).is_fenced);
        let mut joining = self.connections[&connection].joining.iter();
        let needs_barrier = is_fenced || joining.any(|id| self.subscriptions[id].is_linearizable);
        Prepared {
            last: self.last_id,
            needs_barrier,
        }
    }

    /// Begins an update with the result of [`Self::prepare`]. Returns its view, and the subscriptions to refresh.
    pub(super) fn begin(&mut self, id: Id, prepared: Prepared) -> (Arc<View>, Vec<Task>) {
        let newest = self.advance();
        let connection = self.connection(id);
        if prepared.needs_barrier {
            connection.floor = revision_of(&newest);
        }
        let mut stale = take(&mut connection.stale);
        stale.extend(connection.joining.extract_if(.., |id| *id <= prepared.last));
        let floor = connection.floor;

        // The view of a run that is under way, so that its subscribers share it while writes go on.
        let queries = stale
            .iter()
            .map(|id| &self.queries[&self.subscriptions[id].query]);
        let mut running = queries.filter_map(|query| query.running.range(floor..).next_back());
        let view = running
            .next()
            .map_or(newest, |(_, (view, _))| Arc::clone(view));

        let task = |id: Id| {
            let subscription = &self.subscriptions[&id];
            Task {
                subscription: id,
                key: Arc::clone(&self.queries[&subscription.query].key),
                needs_time: subscription.is_linearizable
                    && subscription.digest.is_none()
                    && subscription.runs_from == 0,
                is_rerun: subscription.digest.is_some(),
            }
        };
        let tasks = stale.into_iter().map(task).collect();
        let connection = self.connection(id);
        connection.floor = revision_of(&view);
        connection.refreshing = Some(connection.floor);
        (view, tasks)
    }

    /// Says where a subscription gets its reply in a view.
    pub(super) fn source(&mut self, subscription: Id, view: &Arc<View>) -> Source {
        let Some(subscription) = self.subscriptions.get(&subscription) else {
            return Source::Cancelled;
        };
        let (id, revision) = (subscription.query, revision_of(view));
        if let Some(run) = self.results.get(id, subscription.runs_from..=revision) {
            return Source::Known(run);
        }
        let query = self.query(id);
        let mut is_new = false;
        let (_, sender) = query.running.entry(revision).or_insert_with(|| {
            is_new = true;
            (Arc::clone(view), RunSender::new(None))
        });
        Source::Running {
            query: id,
            sender: sender.clone(),
            is_new,
        }
    }

    pub(super) fn end_run(&mut self, query: Id, revision: u64) {
        if let Some(query) = self.queries.get_mut(&query) {
            query.running.remove(&revision);
        }
    }

    /// Whether a connection's next update begins with a rerun that only its own client needs.
    pub(super) fn reruns_alone(&self, connection: Id) -> bool {
        let first = self.connections[&connection].stale.first();
        first.is_some_and(|id| {
            self.queries[&self.subscriptions[id].query]
                .subscribers
                .len()
                == 1
        })
    }

    /// Keeps a run for the other subscribers. Returns whether its reply is one for this subscriber: a query that asks who
    /// calls is shared only among the subscriptions of one identity, and one that draws cryptographic bytes with none.
    pub(super) fn record(&mut self, id: Id, identity: &Identity, run: &Run) -> bool {
        let Some(mut query) = self.subscriptions.get(&id).map(|it| it.query) else {
            return true;
        };
        if let Some(asked) = &run.summary.caller {
            let key = Arc::clone(&self.query(query).key);
            let identity = &identity.with_subscription(asked.subscription.and(Some(id)));
            let is_narrower =
                |it: &Identity| it.subscription.is_none() && asked.subscription.is_some();
            if key.caller.as_ref().is_none_or(is_narrower) {
                let own = self.attach(id, key.of_caller(identity));
                self.detach(id, query);
                self.subscriptions.entry(id).and_modify(|it| it.query = own);
                query = own;
            }
            if asked != identity {
                return false;
            }
        }
        if self.results.insert(query, run, self.replies_bytes_max) {
            self.mark_stale(query);
        }
        true
    }

    /// Makes subscriptions stale again whose update is given up. With `runs_from`, the first replies among them need runs
    /// on that revision or a later one.
    pub(super) fn give_up(&mut self, connection: Id, tasks: &[Task], runs_from: Option<u64>) {
        for task in tasks {
            let Some(subscription) = self.subscriptions.get_mut(&task.subscription) else {
                continue;
            };
            if let Some(revision) = runs_from.filter(|_| task.needs_time) {
                subscription.runs_from = revision;
            }
            self.connection(connection).mark_stale(task.subscription);
        }
        let connection = self.connection(connection);
        connection.floor = connection.floor.max(runs_from.unwrap_or(0));
        connection.refreshing = None;
    }

    /// Ends an update. Returns the runs and errors that are news to the client, by its ids.
    pub(super) fn finish(
        &mut self,
        connection: Id,
        tasks: &[Task],
        results: Vec<(Id, Result<Run, CallError>)>,
    ) -> Vec<(u64, Result<Run, CallError>)> {
        let open = self.connection(connection);
        open.has_dropped = open.is_fenced;
        if open.is_fenced {
            self.give_up(connection, tasks, None);
            return Vec::new();
        }
        let mut news = Vec::new();
        for (id, result) in results {
            let Some(subscription) = self.subscriptions.get_mut(&id) else {
                continue;
            };
            let client_id = subscription.client_id;
            let Ok(run) = &result else {
                self.cancel(connection, client_id);
                news.push((client_id, result));
                continue;
            };
            let digest = run.summary.digest;
            let is_news = subscription.digest.replace(digest) != Some(digest);
            let holds_since = self.results.holds_since(subscription.query, &digest);
            let connection = self.connection(connection);
            match holds_since {
                Some(revision) => connection.floor = connection.floor.max(revision),
                None => connection.mark_stale(id),
            }
            news.extend(is_news.then_some((client_id, result)));
        }
        news
    }

    pub(super) fn has_dropped(&self, connection: Id) -> bool {
        self.connections[&connection].has_dropped
    }

    pub(super) fn has_subscriptions(&self, connection: Id) -> bool {
        !self.connections[&connection].ids.is_empty()
    }

    /// Lets no further update of a connection begin before the newest revision. Unless the client has all updates up to
    /// it, returns that revision and what tells of the progress.
    pub(super) fn raise_floor(&mut self, connection: Id) -> Option<(u64, watch::Receiver<u64>)> {
        let revision = revision_of(&self.advance());
        let connection = self.connection(connection);
        connection.floor = revision;
        let is_behind = connection.refreshing.is_some() || !connection.stale.is_empty();
        is_behind.then(|| (revision, connection.sent.subscribe()))
    }

    /// Drops the update that a connection is making, and lets the next one begin with a read barrier.
    pub(super) fn fence(&mut self, connection: Id) {
        self.connection(connection).is_fenced = true;
    }

    /// When the first result may change because time passes.
    pub(super) fn next_due(&self) -> Option<TimeNs> {
        self.results.next_due()
    }
}
