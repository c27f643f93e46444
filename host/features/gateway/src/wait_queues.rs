//! The blocked clients of this node, of all frontends, in a wait queue for each key.
//!
//! When a key is written, the first client of its queue is woken, and tries its command again. The others stay where they
//! are. If something may be left after that client, the next one is woken. A client can be in several queues.
//!
//! This module must not know what the clients wait for, or how a queue learns that its key was written.

mod wakeups;

use std::collections::{BTreeMap, HashMap};
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use futures_util::FutureExt;
use hostd_protocol::CallError;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

pub(crate) use self::wakeups::Wakeups;
use self::wakeups::{Wakeup, WatchWaker};

/// All wait queues of a node. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct WaitQueues {
    state: Arc<Mutex<State>>,
    arrivals: Arc<AtomicU64>,
    /// Outside of the lock, because every write reads it.
    blocked: Arc<AtomicUsize>,
    wakeups: Arc<Wakeups>,
}

#[derive(Debug, Default)]
struct State {
    queues: HashMap<QueueId, Queue>,
    /// The number of queues for each key, in all databases.
    keys: HashMap<Vec<u8>, usize>,
    /// Those that are blocked over RESP, by the ids of their connections.
    connections: HashMap<u64, Arc<Client>>,
}

/// What a queue is for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct QueueId {
    /// The plugin with the database, such as `kv@3`.
    pub(crate) database: Arc<str>,
    pub(crate) key: Vec<u8>,
    pub(crate) competitors: Arc<Competitors>,
}

/// The clients that take the same from a key share a queue. If there is nothing for one of them, there is nothing for the
/// others.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) enum Competitors {
    /// Those of all commands that declare this queue.
    Shared(String),
    /// Those that name this group in a call of this command.
    Group(String, Vec<u8>),
    /// Those with this identity that make this call.
    Call(Arc<str>, Vec<Vec<u8>>),
    /// One client that takes nothing away from others, by its arrival.
    Nobody(u64),
}

/// Why a client must not wait any longer: `Ok` as if its time were over, or an error.
pub(crate) type Unblocked = Result<(), CallError>;

#[derive(Debug)]
struct Queue {
    /// By arrival.
    clients: BTreeMap<u64, Arc<Client>>,
    /// The task that wakes the first client when the key is written. It lives as long as the queue.
    watch: AbortHandle,
    waker: Arc<WatchWaker>,
}

#[derive(Debug)]
struct Client {
    identity: Arc<str>,
    /// Notified when it is woken or unblocked.
    woken: Notify,
    /// The wake-up for which it has not begun an attempt yet.
    wakeup: Mutex<Wakeup>,
    unblocked: Mutex<Option<Unblocked>>,
}

/// A client in all of its queues. It leaves them when this is dropped.
#[derive(Debug)]
pub(crate) struct Waiter {
    queues: WaitQueues,
    connection: Option<u64>,
    arrival: u64,
    client: Arc<Client>,
    ids: Vec<QueueId>,
    /// It was woken, and has not found yet that there is nothing. If it leaves, the next client must look.
    is_trying: bool,
    /// The wake-up for which it is trying.
    wakeup: Wakeup,
    is_served: bool,
    /// The key from which it took something. This write wakes the next client if anything is left.
    source: Option<Vec<u8>>,
}

impl WaitQueues {
    /// The number of blocked clients.
    pub(crate) fn count(&self) -> usize {
        self.blocked.load(Ordering::SeqCst)
    }

    /// Whether a client is blocked on one of these keys, in any database.
    pub(crate) fn has_any(&self, keys: &[&[u8]]) -> bool {
        let state = self.state.lock();
        keys.iter().any(|key| state.keys.contains_key(*key))
    }

    pub(crate) fn wakeups(&self) -> &Wakeups {
        &self.wakeups
    }

    /// Whether the client of a RESP connection is blocked.
    pub(crate) fn has(&self, connection: u64) -> bool {
        self.state.lock().connections.contains_key(&connection)
    }

    /// Numbers a client that comes. Earlier ones are woken first, also if they found out later that they have to wait.
    pub(crate) fn arrive(&self) -> u64 {
        self.arrivals.fetch_add(1, Ordering::Relaxed)
    }

    /// Puts a client into queues. `watch` makes the task of a new queue.
    pub(crate) fn join<F: Future<Output = ()> + Send + 'static>(
        &self,
        (connection, identity): (Option<u64>, Arc<str>),
        arrival: u64,
        ids: &[QueueId],
        watch: impl Fn(&QueueId) -> F,
    ) -> Waiter {
        let client = Arc::new(Client {
            identity,
            woken: Notify::new(),
            wakeup: Mutex::default(),
            unblocked: Mutex::new(None),
        });
        let mut state = self.state.lock();
        self.blocked.fetch_add(1, Ordering::SeqCst);
        state
            .connections
            .extend(connection.map(|id| (id, Arc::clone(&client))));
        for id in ids {
            let State { queues, keys, .. } = &mut *state;
            let queue = queues.entry(id.clone()).or_insert_with(|| {
                *keys.entry(id.key.clone()).or_default() += 1;
                let waker = WatchWaker::new(&self.wakeups);
                Queue {
                    clients: BTreeMap::new(),
                    watch: tokio::spawn(Arc::clone(&waker).run(watch(id))).abort_handle(),
                    waker,
                }
            });
            queue.clients.insert(arrival, Arc::clone(&client));
        }
        drop(state);
        Waiter {
            queues: self.clone(),
            connection,
            arrival,
            client,
            ids: ids.to_vec(),
            is_trying: false,
            wakeup: Wakeup::default(),
            is_served: false,
            source: None,
        }
    }

    /// Wakes the first client of a queue. The queue's task calls this.
    pub(crate) fn wake(&self, id: &QueueId) {
        if let Some(queue) = self.state.lock().queues.get(id) {
            queue.wake(queue.waker.wakeup());
        }
    }

    /// Unblocks all clients of a queue with an error.
    pub(crate) fn unblock_all(&self, id: &QueueId, error: &CallError) {
        let state = self.state.lock();
        let queue = state.queues.get(id);
        for client in queue.iter().flat_map(|queue| queue.clients.values()) {
            client.unblock(Err(error.clone()));
        }
    }

    /// Unblocks the client of a RESP connection. Returns `false` if it is not blocked, or is not `identity`.
    pub(crate) fn unblock(&self, connection: u64, identity: &str, reason: Unblocked) -> bool {
        let state = self.state.lock();
        let client = state.connections.get(&connection);
        let client = client.filter(|client| *client.identity == *identity);
        client.inspect(|client| client.unblock(reason)).is_some()
    }
}

impl State {
    fn remove_queue(&mut self, id: &QueueId) {
        self.queues.remove(id);
        match self.keys.get_mut(&id.key) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(self.keys.remove(&id.key)),
        }
    }
}

impl Queue {
    fn wake(&self, wakeup: Wakeup) {
        if let Some((_, first)) = self.clients.first_key_value() {
            first.wakeup.lock().merge(wakeup);
            first.woken.notify_one();
        }
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.watch.abort();
    }
}

impl Client {
    fn unblock(&self, reason: Unblocked) {
        *self.unblocked.lock() = Some(reason);
        self.woken.notify_one();
    }
}

impl Waiter {
    /// Waits until the client is woken. Returns the reason if it must not wait any longer.
    pub(crate) async fn woken(&mut self) -> Option<Unblocked> {
        self.client.woken.notified().await;
        // Also if it is unblocked: it may have been woken at the same time.
        self.is_trying = true;
        self.wakeup = take(&mut *self.client.wakeup.lock());
        self.client.unblocked.lock().take()
    }

    /// There was nothing for the client.
    pub(crate) fn found_nothing(&mut self) {
        self.is_trying = false;
        self.wakeup = Wakeup::default();
    }

    /// The client has got something. `source` is the key from which it was taken, if that is known.
    pub(crate) fn found(mut self, source: Option<&[u8]>) {
        self.is_served = true;
        self.source = source.map(<[u8]>::to_vec);
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut state = self.queues.state.lock();
        // Since it began to try. This may be the wake-up for what it has left.
        let is_woken = self.client.woken.notified().now_or_never().is_some();
        let mut wakeup = take(&mut *self.client.wakeup.lock());
        // A wake-up serves one client at most. Otherwise it would last as long as new elements and new clients come.
        wakeup.merge(if self.is_served {
            self.queues.wakeups.begin()
        } else {
            take(&mut self.wakeup)
        });
        if let Some(connection) = self.connection {
            state.connections.remove(&connection);
        }
        for id in &self.ids {
            let Some(queue) = state.queues.get_mut(id) else {
                continue;
            };
            queue.clients.remove(&self.arrival);
            if queue.clients.is_empty() {
                state.remove_queue(id);
            } else if is_woken || (self.is_trying && self.source.as_ref() != Some(&id.key)) {
                queue.wake(wakeup.clone());
            }
        }
        self.queues.blocked.fetch_sub(1, Ordering::SeqCst);
        // After the next wake-up has begun, and before its own one ends.
        if self.is_served {
            self.queues.wakeups.count_served();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    fn queue(key: &str) -> QueueId {
        QueueId {
            database: "kv".into(),
            key: key.into(),
            competitors: Arc::new(Competitors::Shared("list".into())),
        }
    }

    /// A client with this number waits for keys.
    fn join(queues: &WaitQueues, number: u64, keys: &[&str]) -> Waiter {
        let ids: Vec<QueueId> = keys.iter().map(|key| queue(key)).collect();
        let arrival = queues.arrive();
        queues.join((Some(number), "ada".into()), arrival, &ids, |_| pending())
    }

    fn is_woken(client: &mut Waiter) -> bool {
        client.woken().now_or_never().is_some()
    }

    #[tokio::test]
    async fn clients_are_woken_one_after_another_as_they_came() {
        let queues = WaitQueues::default();
        let [mut one, mut two, mut three] = [1, 2, 3].map(|number| join(&queues, number, &["a"]));
        queues.wake(&queue("b"));
        assert!(!is_woken(&mut one));
        queues.wake(&queue("a"));
        assert!(!is_woken(&mut two) && is_woken(&mut one));
        // The write by which it took something calls the next one, if anything is left.
        one.found(Some(b"a"));
        assert!(!is_woken(&mut two));
        queues.wake(&queue("a"));
        assert!(is_woken(&mut two));
        two.found_nothing();
        drop(two);
        assert!(!is_woken(&mut three));
        assert_eq!(queues.count(), 1);
    }

    #[tokio::test]
    async fn a_client_that_leaves_before_it_tried_passes_the_wake_up_on() {
        let queues = WaitQueues::default();
        let [one, mut two, mut three, mut four] =
            [1, 2, 3, 4].map(|number| join(&queues, number, &["a"]));
        queues.wake(&queue("a"));
        drop(one);
        assert!(is_woken(&mut two), "it was woken and did not notice");
        drop(two);
        assert!(is_woken(&mut three), "it was woken and did not look");
        queues.wake(&queue("a"));
        three.found_nothing();
        drop(three);
        assert!(is_woken(&mut four), "the key was written while it looked");
    }

    #[tokio::test]
    async fn a_client_that_is_woken_for_what_it_has_left_passes_the_wake_up_on() {
        let queues = WaitQueues::default();
        let [mut one, mut two] = [1, 2].map(|number| join(&queues, number, &["a"]));
        queues.wake(&queue("a"));
        assert!(is_woken(&mut one));
        queues.wake(&queue("a"));
        one.found(Some(b"a"));
        assert!(is_woken(&mut two));
    }

    #[tokio::test]
    async fn a_client_of_several_queues_leaves_what_it_did_not_take_to_others() {
        let queues = WaitQueues::default();
        let mut both = join(&queues, 1, &["a", "b"]);
        let [mut one, mut other] = [(2, "a"), (3, "b")].map(|(id, key)| join(&queues, id, &[key]));
        queues.wake(&queue("a"));
        queues.wake(&queue("b"));
        assert!(is_woken(&mut both) && !is_woken(&mut both));
        both.found(Some(b"a"));
        assert!(!is_woken(&mut one) && is_woken(&mut other));
    }

    #[tokio::test]
    async fn a_queue_ends_with_its_last_client() {
        let queues = WaitQueues::default();
        let [one, two] = [1, 2].map(|number| join(&queues, number, &["a", "b"]));
        drop(one);
        assert_eq!(queues.state.lock().queues.len(), 2);
        assert!(queues.has_any(&[b"c", b"b"]) && !queues.has_any(&[b"c"]));
        drop(two);
        assert_eq!(queues.count(), 0);
        let state = queues.state.lock();
        assert!(state.queues.is_empty() && state.connections.is_empty() && state.keys.is_empty());
    }

    #[tokio::test]
    async fn a_client_is_unblocked_only_by_its_own_identity() {
        let queues = WaitQueues::default();
        let mut client = join(&queues, 1, &["a"]);
        assert!(!queues.unblock(1, "eve", Ok(())) && !queues.unblock(2, "ada", Ok(())));
        assert!(!is_woken(&mut client));
        assert!(queues.unblock(1, "ada", Ok(())));
        assert_eq!(client.woken().await, Some(Ok(())));
    }
}
