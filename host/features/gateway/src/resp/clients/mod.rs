//! The connections of this node, as other connections see them: for CLIENT LIST, CLIENT KILL and redirected invalidations.
//!
//! A connection's task owns its session. It copies what others may see to here after each command that changes it.

pub(super) mod invalidations;
pub(super) mod mailbox;
pub(super) mod monitor;
pub(super) mod statistics;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::Context;

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::time::Instant;

use self::invalidations::Inbox;
use crate::resp::wire::encode::Version;

/// Bytes of a command's name that are shown.
const COMMAND_BYTES_MAX: usize = 32;

/// All connections, by their numbers.
#[derive(Debug, Default)]
pub(crate) struct Clients(Mutex<BTreeMap<u64, Arc<Client>>>);

/// A connection.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) id: u64,
    pub(crate) from: SocketAddr,
    pub(crate) connected: Instant,
    pub(crate) facts: Mutex<Facts>,
    /// The name of its last command, and when that began.
    last: Mutex<(Vec<u8>, Instant)>,
    /// Keys that it has read, and that have changed since.
    pub(crate) own: Inbox,
    /// The same of the connections that redirect to it.
    pub(crate) redirected: Inbox,
    is_killed: AtomicBool,
    waker: AtomicWaker,
}

/// What a connection's commands have set.
#[derive(Clone, Debug, Default)]
pub(crate) struct Facts {
    /// `None` until it has logged in.
    pub(crate) user: Option<Arc<str>>,
    pub(crate) name: Vec<u8>,
    pub(crate) library: [Vec<u8>; 2],
    pub(crate) version: Version,
    pub(crate) database: u32,
    pub(crate) channels: usize,
    pub(crate) patterns: usize,
    pub(crate) is_monitor: bool,
    /// The number of commands since MULTI, and their bytes.
    pub(crate) transaction: Option<(usize, usize)>,
    /// If it tracks keys, the connection that gets its invalidations; 0 for itself.
    pub(crate) redirect: Option<u64>,
    /// It gets no more messages, although its socket may stay open until the client closes it.
    pub(crate) ends: bool,
}

/// A connection is in the list until this is dropped.
#[derive(Debug)]
pub(crate) struct Listed<'a> {
    clients: &'a Clients,
    pub(crate) client: Arc<Client>,
}

impl Clients {
    pub(crate) fn add(&self, id: u64, from: SocketAddr) -> Listed<'_> {
        let connected = Instant::now();
        let client = Arc::new(Client {
            id,
            from,
            connected,
            facts: Mutex::default(),
            last: Mutex::new((Vec::new(), connected)),
            own: Inbox::default(),
            redirected: Inbox::default(),
            is_killed: AtomicBool::new(false),
            waker: AtomicWaker::new(),
        });
        self.0.lock().insert(id, Arc::clone(&client));
        Listed {
            clients: self,
            client,
        }
    }

    pub(crate) fn get(&self, id: u64) -> Option<Arc<Client>> {
        self.0.lock().get(&id).cloned()
    }

    /// All of them, the oldest first.
    pub(crate) fn all(&self) -> Vec<Arc<Client>> {
        self.0.lock().values().cloned().collect()
    }

    /// Makes a connection end. It is not listed any more, and begins no further command.
    pub(crate) fn kill(&self, client: &Client) {
        self.0.lock().remove(&client.id);
        client.is_killed.store(true, Ordering::Release);
        client.wake();
    }
}

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        self.clients.0.lock().remove(&self.client.id);
        self.client.facts.lock().ends = true;
    }
}

impl Client {
    /// The connection, unless it has ended or is about to.
    pub(crate) fn reachable(client: &Weak<Self>) -> Option<Arc<Self>> {
        client.upgrade().filter(|client| !client.facts.lock().ends)
    }

    /// Notes that a command begins.
    pub(crate) fn begins(&self, command: &[u8], now: Instant) {
        let (name, begun) = &mut *self.last.lock();
        name.clear();
        name.extend_from_slice(&command[..command.len().min(COMMAND_BYTES_MAX)]);
        *begun = now;
    }

    /// The name of its last command, and when that began.
    pub(crate) fn last(&self) -> (Vec<u8>, Instant) {
        self.last.lock().clone()
    }

    /// Whether it must end. Its task is woken when that changes, and by [`Client::wake`].
    pub(crate) fn poll_killed(&self, context: &Context<'_>) -> bool {
        self.waker.register(context.waker());
        self.is_killed.load(Ordering::Acquire)
    }

    /// Makes its task look into the inboxes.
    pub(crate) fn wake(&self) {
        self.waker.wake();
    }
}

impl Facts {
    pub(crate) fn is_subscribed(&self) -> bool {
        self.channels + self.patterns > 0
    }
}
