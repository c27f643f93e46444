//! The clients of this node that wait, in a line for each key.
//!
//! When a key is written, the first client of its line is called, and tries its command again. The others stay where they
//! are. If something may be left after that client, the next one is called. A client can stand in several lines.
//!
//! This module must not know what the clients wait for, or how a line learns that its key was written.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use crate::resp::encode::Value;

/// All lines of a node. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lines {
    held: Arc<Mutex<Held>>,
    arrivals: Arc<AtomicU64>,
}

#[derive(Debug, Default)]
struct Held {
    lines: HashMap<Place, Line>,
    /// All that wait, by the numbers of their connections.
    clients: HashMap<u64, Arc<Client>>,
}

/// What a line is for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Place {
    pub(crate) database: u32,
    pub(crate) key: Vec<u8>,
    pub(crate) kind: Kind,
}

/// The clients that take the same from a key stand in one line. If there is nothing for one of them, there is nothing for
/// the others.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    Lists,
    SortedSets,
    /// Consumers of a group of a stream.
    Group(Arc<[u8]>),
    /// A client that takes nothing away from others, by the number of its connection.
    Alone(u64),
    /// Clients with the same identity that make the same call of a command whose plugin declares that it can wait.
    Call(Arc<(Arc<str>, Vec<Vec<u8>>)>),
}

#[derive(Debug)]
struct Line {
    /// By arrival.
    clients: BTreeMap<u64, Arc<Client>>,
    /// The task that calls the first client when the key is written. It lives as long as the line.
    watch: AbortHandle,
}

#[derive(Debug)]
struct Client {
    identity: Arc<str>,
    /// Notified when it is called or dismissed.
    called: Notify,
    /// The answer for a client that must not wait any longer.
    dismissed: Mutex<Option<Value>>,
}

/// A client's place in all of its lines. It leaves them when this is dropped.
#[derive(Debug)]
pub(crate) struct Standing {
    lines: Lines,
    /// The number of its connection, and of its arrival.
    number: u64,
    arrival: u64,
    client: Arc<Client>,
    places: Vec<Place>,
    /// It was called, and has not found yet that there is nothing. If it leaves, the next client must look.
    is_trying: bool,
    /// The key from which it took something. This write calls the next client if anything is left.
    source: Option<Vec<u8>>,
}

impl Lines {
    /// The number of clients that wait.
    pub(crate) fn count(&self) -> usize {
        self.held.lock().clients.len()
    }

    /// Whether the client of a connection waits.
    pub(crate) fn has(&self, number: u64) -> bool {
        self.held.lock().clients.contains_key(&number)
    }

    /// Numbers a client that comes. Earlier ones are called first, also if they found out later that they have to wait.
    pub(crate) fn arrive(&self) -> u64 {
        self.arrivals.fetch_add(1, Ordering::Relaxed)
    }

    /// Puts a client into lines. `watch` starts the task of a new line.
    pub(crate) fn stand(
        &self,
        (number, identity): (u64, Arc<str>),
        arrival: u64,
        places: &[Place],
        watch: impl Fn(&Place) -> AbortHandle,
    ) -> Standing {
        let client = Arc::new(Client {
            identity,
            called: Notify::new(),
            dismissed: Mutex::new(None),
        });
        let mut held = self.held.lock();
        held.clients.insert(number, Arc::clone(&client));
        for place in places {
            let line = held.lines.entry(place.clone()).or_insert_with(|| Line {
                clients: BTreeMap::new(),
                watch: watch(place),
            });
            line.clients.insert(arrival, Arc::clone(&client));
        }
        drop(held);
        Standing {
            lines: self.clone(),
            number,
            arrival,
            client,
            places: places.to_vec(),
            is_trying: false,
            source: None,
        }
    }

    /// Calls the first client of a line.
    pub(crate) fn call(&self, place: &Place) {
        if let Some(line) = self.held.lock().lines.get(place) {
            line.call();
        }
    }

    /// Gives all clients of a line this answer.
    pub(crate) fn dismiss_all(&self, place: &Place, answer: &Value) {
        let held = self.held.lock();
        let line = held.lines.get(place);
        for client in line.iter().flat_map(|line| line.clients.values()) {
            client.dismiss(answer.clone());
        }
    }

    /// Gives the client of a connection this answer. Returns `false` if it does not wait, or is not `identity`.
    pub(crate) fn dismiss(&self, number: u64, identity: &str, answer: Value) -> bool {
        let held = self.held.lock();
        let client = held.clients.get(&number);
        let client = client.filter(|client| *client.identity == *identity);
        client.inspect(|client| client.dismiss(answer)).is_some()
    }
}

impl Line {
    fn call(&self) {
        if let Some((_, first)) = self.clients.first_key_value() {
            first.called.notify_one();
        }
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        self.watch.abort();
    }
}

impl Client {
    fn dismiss(&self, answer: Value) {
        *self.dismissed.lock() = Some(answer);
        self.called.notify_one();
    }
}

impl Standing {
    /// Waits until the client is called. Returns the answer if it must not wait any longer.
    pub(crate) async fn called(&mut self) -> Option<Value> {
        self.client.called.notified().await;
        // Also if it is dismissed: it may have been called at the same time.
        self.is_trying = true;
        self.client.dismissed.lock().take()
    }

    /// There was nothing for the client.
    pub(crate) fn found_nothing(&mut self) {
        self.is_trying = false;
    }

    /// The client has got something. `source` is the key from which it was taken, if that is known.
    pub(crate) fn found(mut self, source: Option<&[u8]>) {
        self.source = source.map(<[u8]>::to_vec);
    }
}

impl Drop for Standing {
    fn drop(&mut self) {
        // Since it began to try. This may be the call for what it has left.
        let is_called = self.client.called.notified().now_or_never().is_some();
        let mut held = self.lines.held.lock();
        held.clients.remove(&self.number);
        for place in &self.places {
            let Some(line) = held.lines.get_mut(place) else {
                continue;
            };
            line.clients.remove(&self.arrival);
            if line.clients.is_empty() {
                held.lines.remove(place);
            } else if is_called || (self.is_trying && self.source.as_ref() != Some(&place.key)) {
                line.call();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    fn place(key: &str) -> Place {
        Place {
            database: 0,
            key: key.into(),
            kind: Kind::Lists,
        }
    }

    /// A client with this number waits for keys.
    fn stand(lines: &Lines, number: u64, keys: &[&str]) -> Standing {
        let places: Vec<Place> = keys.iter().map(|key| place(key)).collect();
        let arrival = lines.arrive();
        lines.stand((number, "ada".into()), arrival, &places, |_| {
            tokio::spawn(pending::<()>()).abort_handle()
        })
    }

    fn is_called(client: &mut Standing) -> bool {
        client.called().now_or_never().is_some()
    }

    #[tokio::test]
    async fn clients_are_called_one_after_another_as_they_came() {
        let lines = Lines::default();
        let [mut one, mut two, mut three] = [1, 2, 3].map(|number| stand(&lines, number, &["a"]));
        lines.call(&place("b"));
        assert!(!is_called(&mut one));
        lines.call(&place("a"));
        assert!(!is_called(&mut two) && is_called(&mut one));
        // The write by which it took something calls the next one, if anything is left.
        one.found(Some(b"a"));
        assert!(!is_called(&mut two));
        lines.call(&place("a"));
        assert!(is_called(&mut two));
        two.found_nothing();
        drop(two);
        assert!(!is_called(&mut three));
        assert_eq!(lines.count(), 1);
    }

    #[tokio::test]
    async fn a_client_that_leaves_before_it_tried_passes_the_call_on() {
        let lines = Lines::default();
        let [one, mut two, mut three, mut four] =
            [1, 2, 3, 4].map(|number| stand(&lines, number, &["a"]));
        lines.call(&place("a"));
        drop(one);
        assert!(is_called(&mut two), "it was called and did not notice");
        drop(two);
        assert!(is_called(&mut three), "it was called and did not look");
        lines.call(&place("a"));
        three.found_nothing();
        drop(three);
        assert!(is_called(&mut four), "the key was written while it looked");
    }

    #[tokio::test]
    async fn a_client_that_is_called_for_what_it_has_left_passes_the_call_on() {
        let lines = Lines::default();
        let [mut one, mut two] = [1, 2].map(|number| stand(&lines, number, &["a"]));
        lines.call(&place("a"));
        assert!(is_called(&mut one));
        lines.call(&place("a"));
        one.found(Some(b"a"));
        assert!(is_called(&mut two));
    }

    #[tokio::test]
    async fn a_client_of_several_lines_leaves_what_it_did_not_take_to_others() {
        let lines = Lines::default();
        let mut both = stand(&lines, 1, &["a", "b"]);
        let [mut one, mut other] = [(2, "a"), (3, "b")].map(|(id, key)| stand(&lines, id, &[key]));
        lines.call(&place("a"));
        lines.call(&place("b"));
        assert!(is_called(&mut both) && !is_called(&mut both));
        both.found(Some(b"a"));
        assert!(!is_called(&mut one) && is_called(&mut other));
    }

    #[tokio::test]
    async fn a_line_ends_with_its_last_client() {
        let lines = Lines::default();
        let [one, two] = [1, 2].map(|number| stand(&lines, number, &["a", "b"]));
        drop(one);
        assert_eq!(lines.held.lock().lines.len(), 2);
        drop(two);
        let held = lines.held.lock();
        assert!(held.lines.is_empty() && held.clients.is_empty());
    }

    #[tokio::test]
    async fn a_client_is_dismissed_only_by_its_own_identity() {
        let lines = Lines::default();
        let mut client = stand(&lines, 1, &["a"]);
        assert!(!lines.dismiss(1, "eve", Value::Nil) && !lines.dismiss(2, "ada", Value::Nil));
        assert!(!is_called(&mut client));
        assert!(lines.dismiss(1, "ada", Value::Nil));
        assert_eq!(client.called().await, Some(Value::Nil));
    }
}
