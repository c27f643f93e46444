//! Which connections of this node have read which keys. One watch of all keys serves them all, so a write costs one look-up,
//! however many connections there are.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use futures_util::StreamExt;
use hostd_protocol::{Revision, Watch, WatchItem};
use parking_lot::Mutex;
use tokio::task::{AbortHandle, yield_now};
use tokio::time::{Duration, sleep};

use super::{changed_keys, renews};
use crate::Service;
use crate::admission::{ConnectionPermit, MemoryPermit};
use crate::resp::clients::Client;
use crate::resp::clients::invalidations::{Invalid, Key};

/// Keys of one connection. With one more, it is told to drop all of them.
const KEYS_MAX: usize = 100_000;

/// Memory of a tracked key, besides its bytes.
const KEY_BYTES: usize = 512;

/// Pause before a watch that has ended begins again.
const PAUSE: Duration = Duration::from_millis(50);

/// Commands whose changes are looked at before other tasks get their turn.
const TOGETHER_MAX: usize = 256;

/// The numbers of the connections that have read each key, with the first revision that each may not have seen.
type Keys = HashMap<Key, BTreeMap<u64, Revision>>;

/// The tracked keys of a node. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    keys: Keys,
    readers: HashMap<u64, Reader>,
    /// The task that watches all keys. It lives as long as there is a reader.
    watch: Option<AbortHandle>,
}

#[derive(Debug)]
struct Reader {
    client: Arc<Client>,
    keys: HashSet<Key>,
    bytes: usize,
    taken: MemoryPermit,
}

/// A connection's part of the table. Its keys are forgotten when this is dropped.
#[derive(Debug)]
pub(crate) struct Reads {
    table: Table,
    id: u64,
}

impl Table {
    /// The number of different keys.
    pub(crate) fn count(&self) -> usize {
        self.0.lock().keys.len()
    }

    /// Adds a connection. It misses no change of a key that it reads from now on.
    pub(crate) fn join<S: Service>(
        &self,
        service: &S,
        client: &Arc<Client>,
        permit: &Arc<ConnectionPermit>,
    ) -> Reads {
        let reader = Reader {
            client: Arc::clone(client),
            keys: HashSet::new(),
            bytes: 0,
            taken: MemoryPermit::new(permit),
        };
        let mut held = self.0.lock();
        held.readers.insert(client.id, reader);
        held.watch.get_or_insert_with(|| {
            let task = self.clone().watch(service.clone(), service.next_revision());
            tokio::spawn(task).abort_handle()
        });
        Reads {
            table: self.clone(),
            id: client.id,
        }
    }

    async fn watch<S: Service>(self, service: S, mut from: Revision) {
        loop {
            if let Ok(changes) = service.changes(Watch::keys("").subject, from) {
                let mut together = changes.ready_chunks(TOGETHER_MAX);
                while let Some(items) = together.next().await {
                    let Ok(items) = items.into_iter().collect::<Result<Vec<_>, _>>() else {
                        break;
                    };
                    if items.iter().any(renews) {
                        self.invalidate_all();
                    }
                    self.note(&items);
                    yield_now().await;
                }
            }
            // Changes were missed, or the node has no leader. What is read from now on is covered by the next watch.
            from = service.next_revision();
            self.invalidate_all();
            sleep(PAUSE).await;
        }
    }

    /// Tells the readers of changed keys, and forgets that they have read them.
    fn note(&self, items: &[WatchItem]) {
        let State { keys, readers, .. } = &mut *self.0.lock();
        for (revision, key) in items.iter().flat_map(changed_keys) {
            let Some(of_key) = keys.get_mut(key) else {
                continue;
            };
            for (id, _) in of_key.extract_if(.., |_, unseen| *unseen <= revision) {
                if let Some(reader) = readers.get_mut(&id) {
                    reader.forget(key);
                    reader.tell(Invalid::Keys([Arc::clone(key)].into()));
                }
            }
            if of_key.is_empty() {
                keys.remove(key);
            }
        }
    }

    fn invalidate_all(&self) {
        let State { keys, readers, .. } = &mut *self.0.lock();
        *keys = HashMap::new();
        for reader in readers.values_mut() {
            if !reader.forget_all().is_empty() {
                reader.tell(Invalid::All);
            }
        }
    }
}

impl Reads {
    /// Tracks keys that the connection is about to read. If they are too many, it is told to drop all keys instead.
    /// It will see all changes before `unseen`, so these make nothing invalid, however late the watch gets to them.
    pub(crate) fn add(&self, read: &[Key], unseen: Revision) {
        let State { keys, readers, .. } = &mut *self.table.0.lock();
        let Some(reader) = readers.get_mut(&self.id) else {
            return;
        };
        for key in read {
            if !reader.keys.insert(Arc::clone(key)) {
                continue;
            }
            keys.entry(Arc::clone(key))
                .or_default()
                .insert(self.id, unseen);
            reader.bytes += KEY_BYTES + key.len();
            if reader.keys.len() > KEYS_MAX || !reader.taken.set(reader.bytes) {
                self.leave(keys, &reader.forget_all());
                return reader.tell(Invalid::All);
            }
        }
    }

    /// Tells the connection to drop keys, whether they have changed or not.
    pub(crate) fn invalidate(&self, read: Vec<Key>) {
        let State { keys, readers, .. } = &mut *self.table.0.lock();
        let Some(reader) = readers.get_mut(&self.id) else {
            return;
        };
        self.leave(keys, &read);
        for key in &read {
            reader.forget(key);
        }
        reader.tell(Invalid::Keys(read.into_iter().collect()));
    }

    fn leave<'a>(&self, keys: &mut Keys, read: impl IntoIterator<Item = &'a Key>) {
        for key in read {
            if let Some(readers) = keys.get_mut(key)
                && readers.remove(&self.id).is_some()
                && readers.is_empty()
            {
                keys.remove(key);
            }
        }
    }
}

impl Drop for Reads {
    fn drop(&mut self) {
        let mut held = self.table.0.lock();
        if let Some(reader) = held.readers.remove(&self.id) {
            self.leave(&mut held.keys, &reader.keys);
            reader.client.own.take();
        }
        if held.readers.is_empty()
            && let Some(watch) = std::mem::take(&mut *held).watch
        {
            watch.abort();
        }
    }
}

impl Reader {
    fn tell(&self, invalid: Invalid) {
        self.client.own.add(invalid);
        self.client.wake();
    }

    fn forget(&mut self, key: &Key) {
        if self.keys.remove(key) {
            self.bytes -= KEY_BYTES + key.len();
            self.taken.force(self.bytes);
        }
    }

    /// Returns the keys that it had.
    fn forget_all(&mut self) -> HashSet<Key> {
        self.bytes = 0;
        self.taken.force(0);
        std::mem::take(&mut self.keys)
    }
}
