//! The simulated object store that the nodes archive to, with its faults. It must not know what the objects are.
//!
//! A request takes effect and is answered at two independent times, also if its process has died meanwhile.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use hostd_archive::{Identities, Pending, Store, Visitor, unseal};
use hostd_replica::Backup;
use tokio::sync::oneshot;

use crate::chance::Chance;
use crate::process::Process;
use crate::trace::Counters;

/// The longest way to a healthy store, and back.
const WAY_MS: u64 = 10;
/// The longest time until a request that hangs fails, or a late one takes effect.
const LATE_MS: u64 = 10_000;

/// The objects by their paths.
pub(crate) type Objects = BTreeMap<String, Bytes>;

/// A fault of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreFault {
    /// The requests of one node, or of all, fail: at once, or after they have hung.
    Down { only: Option<u64>, hangs: bool },
    /// Puts fail.
    Full,
    /// This percentage of requests is slow or fails. Some that fail take effect, before or after their error.
    Unreliable(u32),
}

/// What has happened to a path.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StoreEvent {
    /// This node has begun a put.
    Sent(u64),
    Stored,
    /// It was stored with another content than before.
    Changed,
    Deleted,
}

/// The store, and the settings with which nodes use it. Clones share the objects.
#[derive(Clone)]
pub(crate) struct SimStore {
    inner: Arc<Mutex<Inner>>,
    /// `--backup-keep`.
    pub(crate) keep: Duration,
    /// `--backup-backlog`.
    pub(crate) backlog_bytes: Option<u64>,
    object_bytes: usize,
}

type Step = Box<dyn FnOnce(&mut Inner) + Send>;

struct Inner {
    objects: Objects,
    /// For each path that was ever stored: its first content, and when.
    first: BTreeMap<String, (Bytes, u64)>,
    faults: Vec<StoreFault>,
    /// When the last request that has met a fault is over.
    troubled_ms: u64,
    now_ms: u64,
    /// Effects and answers, by their times.
    steps: BTreeMap<u64, Vec<Step>>,
    events: Vec<(String, StoreEvent)>,
    chance: Chance,
    counters: Counters,
}

impl fmt::Debug for SimStore {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("SimStore")
            .field("keep", &self.keep)
            .field("backlog_bytes", &self.backlog_bytes)
            .field("object_bytes", &self.object_bytes)
            .finish_non_exhaustive()
    }
}

impl SimStore {
    /// An empty store, with the settings of a seed.
    pub(crate) fn new(seed: u64, counters: Counters) -> Self {
        let mut chance = Chance::new(seed, "object store");
        let short = Duration::from_secs(chance.within(3..=10));
        let small = 1 << chance.within(12..=18);
        Self {
            keep: if chance.percent(50) {
                short
            } else {
                Backup::KEEP
            },
            backlog_bytes: chance.percent(25).then_some(small),
            object_bytes: 1 << chance.within(12..=16),
            inner: Arc::new(Mutex::new(Inner {
                objects: Objects::new(),
                first: BTreeMap::new(),
                faults: Vec::new(),
                troubled_ms: 0,
                now_ms: 0,
                steps: BTreeMap::new(),
                events: Vec::new(),
                chance,
                counters,
            })),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner
            .lock()
            .expect("nothing panics while it holds the lock")
    }

    /// The backup of a node's process.
    pub(crate) fn backup(&self, node: u64, process: Process) -> Backup {
        let store = self.clone();
        let mut backup = Backup::to(Arc::new(Connection {
            store,
            node,
            process,
        }));
        backup.keep = self.keep;
        backup.backlog_bytes = self.backlog_bytes;
        backup.object_bytes = self.object_bytes;
        backup
    }

    /// Lets a millisecond pass. Returns what has happened since the last call.
    pub(crate) fn tick(&self) -> Vec<(String, StoreEvent)> {
        let inner = &mut *self.lock();
        inner.now_ms += 1;
        for step in inner.steps.remove(&inner.now_ms).unwrap_or_default() {
            step(inner);
        }
        std::mem::take(&mut inner.events)
    }

    /// Changes the faults.
    pub(crate) fn change_faults(&self, change: impl FnOnce(&mut Vec<StoreFault>)) {
        change(&mut self.lock().faults);
    }

    /// Whether it has no fault, and no request that has met one is under way.
    pub(crate) fn is_healthy(&self) -> bool {
        let inner = self.lock();
        inner.faults.is_empty() && inner.now_ms > inner.troubled_ms
    }

    /// Whether no request is under way.
    pub(crate) fn is_idle(&self) -> bool {
        self.lock().steps.is_empty()
    }

    /// Removes objects behind the back of the nodes.
    pub(crate) fn lose(&self, mut is_lost: impl FnMut(&str) -> bool) {
        self.lock().objects.retain(|path, _| !is_lost(path));
    }

    /// A copy of the objects.
    pub(crate) fn objects(&self) -> Objects {
        self.lock().objects.clone()
    }
}

/// After how long a request takes effect, if it does, and after how long it fails, if it does.
struct Fate {
    effect_ms: Option<u64>,
    error_ms: Option<u64>,
}

impl Inner {
    fn after(&mut self, ms: u64, step: impl FnOnce(&mut Self) + Send + 'static) {
        self.steps
            .entry(self.now_ms + ms)
            .or_default()
            .push(Box::new(step));
    }

    fn fate(&mut self, node: u64, is_put: bool) -> Fate {
        let chance = &mut self.chance;
        let soon = chance.within(1..=WAY_MS);
        let late = soon + (chance.below(LATE_MS) >> chance.below(4));
        for fault in &self.faults {
            let (what, effect_ms, error_ms) = match *fault {
                StoreFault::Down { only, hangs } if only.is_none_or(|only| only == node) => (
                    "store requests lost",
                    None,
                    Some(if hangs { late } else { soon }),
                ),
                StoreFault::Full if is_put => ("puts to a full store", None, Some(soon)),
                StoreFault::Unreliable(percent) if chance.percent(percent) => match chance.below(4)
                {
                    0 => ("store requests lost", None, Some(soon)),
                    1 => ("store requests delayed", Some(late), None),
                    2 => ("store errors after the effect", Some(soon), Some(soon + 1)),
                    _ => ("store errors before the effect", Some(late), Some(soon)),
                },
                _ => continue,
            };
            self.counters.add(what, 1);
            let over_ms = self.now_ms + effect_ms.max(error_ms).unwrap_or(0);
            self.troubled_ms = self.troubled_ms.max(over_ms);
            return Fate {
                effect_ms,
                error_ms,
            };
        }
        Fate {
            effect_ms: Some(soon),
            error_ms: None,
        }
    }
}

/// The store, as one process sees it.
struct Connection {
    store: SimStore,
    node: u64,
    process: Process,
}

impl fmt::Display for Connection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the simulated store")
    }
}

impl Connection {
    /// `put` is the path of a put.
    fn request<T: Send + 'static>(
        &self,
        put: Option<String>,
        effect: impl FnOnce(&mut Inner) -> T + Send + 'static,
    ) -> Pending<T> {
        if !self.process.effect() {
            return Box::pin(std::future::pending());
        }
        let mut inner = self.store.lock();
        let fate = inner.fate(self.node, put.is_some());
        inner
            .events
            .extend(put.map(|path| (path, StoreEvent::Sent(self.node))));
        let (answer, answered) = oneshot::channel();
        let answer = if let Some(ms) = fate.error_ms {
            inner.after(ms, move |_| drop(answer));
            None
        } else {
            Some(answer)
        };
        if let Some(ms) = fate.effect_ms {
            inner.after(ms, move |inner| {
                let (result, back_ms) = (effect(inner), inner.chance.within(1..=WAY_MS));
                inner.after(back_ms, move |_| drop(answer.map(|it| it.send(result))));
            });
        }
        Box::pin(async {
            answered
                .await
                .map_err(|_| io::Error::other("a simulated fault"))
        })
    }
}

impl Store for Connection {
    fn put(&self, path: String, bytes: Bytes) -> Pending<()> {
        self.request(Some(path.clone()), move |inner| {
            let first = inner.first.entry(path.clone());
            let (first, _) = first.or_insert((bytes.clone(), inner.now_ms));
            // Two nodes can differ in the format, and in the hashes that they know.
            let content = |object| unseal(&path, object, &Identities::default()).map(|it| it.0);
            let event = if *first == bytes || content(first) == content(&bytes) {
                StoreEvent::Stored
            } else {
                StoreEvent::Changed
            };
            inner.events.push((path.clone(), event));
            inner.objects.insert(path, bytes);
        })
    }

    fn get(&self, path: String) -> Pending<Option<Bytes>> {
        self.request(None, move |inner| inner.objects.get(&path).cloned())
    }

    fn delete(&self, paths: Vec<String>) -> Pending<()> {
        self.request(None, move |inner| {
            for path in paths {
                if inner.objects.remove(&path).is_some() {
                    inner.events.push((path, StoreEvent::Deleted));
                }
            }
        })
    }

    fn list(&self, folder: String, after: Option<String>, mut visit: Visitor) -> Pending<()> {
        let (prefix, begun_ms) = (folder + "/", self.store.lock().now_ms);
        self.request(None, move |inner| {
            for (path, bytes) in inner.objects.iter().rev() {
                // A listing is not atomic: it may miss what is stored while it runs.
                let is_seen = inner.first[path].1 <= begun_ms || inner.chance.percent(50);
                if is_seen && path.starts_with(&prefix) && Some(path) > after.as_ref() {
                    visit(path, bytes.len() as u64);
                }
            }
        })
    }

    fn folders(&self) -> Pending<Vec<String>> {
        self.request(None, |inner| {
            let folders = inner.objects.keys().filter_map(|path| path.split_once('/'));
            let mut folders: Vec<_> = folders.map(|(folder, _)| folder.to_owned()).collect();
            folders.dedup();
            folders
        })
    }
}
