//! Watches: what a client asks for, and the changes that it is sent.
//!
//! A watch runs on a stream of its own: the client opens one, sends one [`crate::Request::Watch`],
//! and gets [`crate::Response::Watched`] frames with the same request id, until it ends the stream or
//! the node ends the watch with an error. See `docs/reference/clients.md`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::{Revision, database, shared};

/// What to watch, and from which revision on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watch {
    /// The plugin, perhaps with a [database]; `None` for all plugins. Topics belong to no database.
    pub plugin: Option<String>,
    /// Which of its changes.
    pub subject: Subject,
    /// Where to begin.
    pub start: Start,
    /// Interval of progress messages, in milliseconds; 0 for none. Nodes have a lower limit for it.
    pub progress_ms: u32,
    /// The identity of the cluster that gave the revision of [`Start::From`], if known. In another cluster, the watch ends with
    /// `compacted`. It is not encoded: the client library compares it itself.
    #[serde(skip)]
    pub cluster: Option<String>,
}

/// Which changes of a plugin are watched.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Subject {
    /// Changes of the keys that begin with this, as the plugin shows them.
    Keys(ByteBuf),
    /// Events that the plugin publishes on topics that begin with this.
    Topics(String),
}

/// Where a watch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    /// With the next change.
    Now,
    /// With the state as it is, key by key, and then every change since. Of topics, as [`Start::Now`]:
    /// what was published is not kept.
    Present,
    /// With the changes of this revision.
    From(Revision),
}

/// The messages to a watcher, in this order: [`WatchItem::Begin`], then for [`Start::Present`] the keys and
/// [`WatchItem::Synced`], then changes with rising revisions, and progress between them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchItem {
    /// The watch has begun: all changes from this revision on will be sent. With [`Start::Present`], the state before
    /// it comes first. It replaces everything that was sent earlier.
    Begin(Revision),
    /// Keys of the initial snapshot, sorted within each plugin.
    Present(Vec<PresentKey>),
    /// The initial snapshot is complete. What follows are the changes from this revision on.
    Synced(Revision),
    /// The watched changes of one command.
    Changed(Changed),
    /// All changes before this revision were sent: a watch can continue from here.
    Progress(Revision),
}

/// A key of the initial snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PresentKey {
    /// The plugin, with the key's [database] unless that is 0.
    #[serde(with = "shared::text")]
    pub plugin: Arc<str>,
    /// The key.
    #[serde(with = "shared::bytes")]
    pub key: Arc<[u8]>,
    /// Its value; `None` if that is omitted, as for a hash or a very long string of kv.
    #[serde(with = "shared::bytes_or_empty")]
    pub value: Option<Arc<[u8]>>,
    /// The command that wrote it last.
    pub revision: Revision,
}

/// All changes of one command. They are sent together or not at all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// The command.
    pub revision: Revision,
    /// Its changes in order.
    pub changes: Vec<Change>,
}

/// A change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The plugin, with the [database] of a key unless that is 0.
    #[serde(with = "shared::text")]
    pub plugin: Arc<str>,
    /// What happened.
    pub event: ChangeEvent,
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "EncodedEvent", into = "EncodedEvent")]
pub enum ChangeEvent {
    /// A key was written, perhaps with the value that it had.
    Put {
        /// The key.
        key: Arc<[u8]>,
        /// Its value; `None` if that is omitted, as for a hash of kv, or after a change of a part of a long string.
        value: Option<Arc<[u8]>>,
    },
    /// A key was removed.
    Delete {
        /// The key.
        key: Arc<[u8]>,
        /// Whether a timer of the plugin removed it, for example when it expired, and not a call.
        expired: bool,
    },
    /// The plugin published something.
    Published {
        /// The topic.
        topic: Arc<str>,
        /// The payload.
        payload: Arc<[u8]>,
    },
    /// All keys of the plugin may have changed: it was migrated or removed, or too much was changed at once. Nodes do
    /// not send this to watchers, who have to start again.
    ///
    /// If the change names a database, also `kv@0`, only this database was emptied or exchanged. Watchers of all databases
    /// are sent that, and go on.
    Renewed,
}

/// The encoding of a [`ChangeEvent`], in which a put with a value is as hostd 0.7 sends and saves it.
#[derive(Serialize, Deserialize)]
enum EncodedEvent {
    Put(
        #[serde(with = "shared::bytes")] Arc<[u8]>,
        #[serde(with = "shared::bytes")] Arc<[u8]>,
    ),
    Delete(#[serde(with = "shared::bytes")] Arc<[u8]>, bool),
    Published(
        #[serde(with = "shared::text")] Arc<str>,
        #[serde(with = "shared::bytes")] Arc<[u8]>,
    ),
    Renewed,
    Omitted(#[serde(with = "shared::bytes")] Arc<[u8]>),
}

impl From<ChangeEvent> for EncodedEvent {
    fn from(event: ChangeEvent) -> Self {
        match event {
            ChangeEvent::Put { key, value } => match value {
                Some(value) => Self::Put(key, value),
                None => Self::Omitted(key),
            },
            ChangeEvent::Delete { key, expired } => Self::Delete(key, expired),
            ChangeEvent::Published { topic, payload } => Self::Published(topic, payload),
            ChangeEvent::Renewed => Self::Renewed,
        }
    }
}

impl From<EncodedEvent> for ChangeEvent {
    fn from(event: EncodedEvent) -> Self {
        let put = |key, value| Self::Put { key, value };
        match event {
            EncodedEvent::Put(key, value) => put(key, Some(value)),
            EncodedEvent::Omitted(key) => put(key, None),
            EncodedEvent::Delete(key, expired) => Self::Delete { key, expired },
            EncodedEvent::Published(topic, payload) => Self::Published { topic, payload },
            EncodedEvent::Renewed => Self::Renewed,
        }
    }
}

impl WatchItem {
    /// Omits the values at the positions of a [`crate::Response::WatchedWithout`].
    #[must_use]
    pub fn without(mut self, omitted: &[usize]) -> Self {
        self.each_value(|position, value| {
            value.take_if(|_| omitted.binary_search(&position).is_ok());
        });
        self
    }

    pub(crate) fn each_value(&mut self, mut visit: impl FnMut(usize, &mut Option<Arc<[u8]>>)) {
        match self {
            Self::Present(keys) => {
                for (position, key) in keys.iter_mut().enumerate() {
                    visit(position, &mut key.value);
                }
            }
            Self::Changed(changed) => {
                for (position, change) in changed.changes.iter_mut().enumerate() {
                    if let ChangeEvent::Put { value, .. } = &mut change.event {
                        visit(position, value);
                    }
                }
            }
            Self::Begin(_) | Self::Synced(_) | Self::Progress(_) => {}
        }
    }
}

impl ChangeEvent {
    /// Approximate memory of a change whose key and value, or topic and payload, have this size.
    pub fn size_bytes_of(content_bytes: usize) -> usize {
        const OVERHEAD: usize = 64;
        OVERHEAD + content_bytes
    }

    /// Approximate memory, in bytes.
    pub fn size_bytes(&self) -> usize {
        Self::size_bytes_of(match self {
            ChangeEvent::Put { key, value } => key.len() + value.as_deref().map_or(0, <[u8]>::len),
            ChangeEvent::Delete { key, .. } => key.len(),
            ChangeEvent::Published { topic, payload } => topic.len() + payload.len(),
            ChangeEvent::Renewed => 0,
        })
    }
}

impl Change {
    /// Approximate memory, in bytes.
    pub fn size_bytes(&self) -> usize {
        self.event.size_bytes()
    }
}

impl Changed {
    /// Approximate memory, in bytes, if the changes have these sizes.
    pub fn size_bytes_of(changes: impl Iterator<Item = usize>) -> usize {
        const OVERHEAD: usize = 64;
        OVERHEAD + changes.sum::<usize>()
    }

    /// Approximate memory, in bytes.
    pub fn size_bytes(&self) -> usize {
        Self::size_bytes_of(self.changes.iter().map(Change::size_bytes))
    }
}

/// Default interval of progress messages.
const PROGRESS_MS: u32 = 10_000;

impl Watch {
    /// Watches the keys of all plugins that begin with `prefix`, from now on.
    pub fn keys(prefix: impl AsRef<[u8]>) -> Self {
        Self::of_subject(Subject::Keys(ByteBuf::from(prefix.as_ref())))
    }

    /// Watches what all plugins publish on topics that begin with `prefix`, from now on.
    pub fn topics(prefix: impl Into<String>) -> Self {
        Self::of_subject(Subject::Topics(prefix.into()))
    }

    fn of_subject(subject: Subject) -> Self {
        Self {
            plugin: None,
            subject,
            start: Start::Now,
            progress_ms: PROGRESS_MS,
            cluster: None,
        }
    }

    /// Watches only one plugin.
    #[must_use]
    pub fn of(self, plugin: impl Into<String>) -> Self {
        let plugin = Some(plugin.into());
        Self { plugin, ..self }
    }

    /// Begins at `start` instead of with the next change.
    #[must_use]
    pub fn starting(self, start: Start) -> Self {
        Self { start, ..self }
    }

    /// Whether this watch includes a change.
    pub fn matches(&self, change: &Change) -> bool {
        let (plugin, database) = database::split(&change.plugin);
        self.is_of_plugin(plugin)
            && match (&self.subject, &change.event) {
                (
                    Subject::Keys(prefix),
                    ChangeEvent::Put { key, .. } | ChangeEvent::Delete { key, .. },
                ) => key.starts_with(prefix) && self.is_of_database(database.unwrap_or(0)),
                (Subject::Keys(_), ChangeEvent::Renewed) => {
                    database.is_some() && self.scope().1.is_none()
                }
                (Subject::Topics(prefix), ChangeEvent::Published { topic, .. }) => {
                    topic.starts_with(prefix.as_str())
                }
                _ => false,
            }
    }

    /// Whether a change is such that this watch has to start again.
    pub fn is_ended_by(&self, change: &Change) -> bool {
        if change.event != ChangeEvent::Renewed {
            return false;
        }
        // One table is renewed under the name `PLUGIN/TABLE/`. No watch includes that change.
        if let Some((plugin, table)) = change.plugin.split_once('/') {
            let overlaps =
                |prefix: &[u8]| table.bytes().zip(prefix).all(|(one, other)| one == *other);
            return self.is_of_plugin(plugin)
                && matches!(&self.subject, Subject::Keys(prefix) if overlaps(prefix));
        }
        let (plugin, database) = database::split(&change.plugin);
        let is_of_these_keys =
            || matches!(self.subject, Subject::Keys(_)) && self.scope().1 == database;
        self.is_of_plugin(plugin) && (database.is_none() || is_of_these_keys())
    }

    /// The plugin and the database that it watches; `None` for all of them.
    pub fn scope(&self) -> (Option<&str>, Option<u32>) {
        let name = self.plugin.as_deref().unwrap_or_default();
        let (plugin, database) = match name.strip_suffix(database::EVERY_DATABASE) {
            Some(plugin) => (plugin, None),
            None => match database::split(name) {
                (plugin, Some(database)) => (plugin, Some(database)),
                _ => return (self.plugin.as_deref(), Some(0)),
            },
        };
        (Some(plugin).filter(|plugin| !plugin.is_empty()), database)
    }

    fn is_of_plugin(&self, plugin: &str) -> bool {
        self.scope().0.is_none_or(|watched| watched == plugin)
    }

    fn is_of_database(&self, database: u32) -> bool {
        self.scope().1.is_none_or(|watched| watched == database)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Response;
    use crate::codec;

    #[test]
    fn a_watch_of_keys_has_one_database_or_all_and_topics_have_none() {
        let change = |plugin: &str, event: &ChangeEvent| Change {
            plugin: plugin.into(),
            event: event.clone(),
        };
        let delete = ChangeEvent::Delete {
            key: b"a"[..].into(),
            expired: false,
        };
        let names = ["kv", "kv@0", "kv@3", "log"];
        let those = |has: &dyn Fn(Change) -> bool, event: &ChangeEvent| {
            let names = names.into_iter().filter(|name| has(change(name, event)));
            names.collect::<Vec<_>>().join(" ")
        };
        // The watch; the keys that it is sent; the renewals that it is sent; those that end it.
        for (watch, keys, sent, ending) in [
            (Watch::keys(""), "kv kv@0 log", "", "kv kv@0 log"),
            (Watch::keys("").of("kv"), "kv kv@0", "", "kv kv@0"),
            (Watch::keys("").of("kv@3"), "kv@3", "", "kv kv@3"),
            (Watch::keys("").of("@3"), "kv@3", "", "kv kv@3 log"),
            (
                Watch::keys("").of("kv@*"),
                "kv kv@0 kv@3",
                "kv@0 kv@3",
                "kv",
            ),
            (Watch::topics("").of("kv@3"), "", "", "kv"),
        ] {
            let matches = |change| watch.matches(&change);
            assert_eq!(those(&matches, &delete), keys, "{watch:?}");
            assert_eq!(those(&matches, &ChangeEvent::Renewed), sent, "{watch:?}");
            let ends = |change| watch.is_ended_by(&change);
            assert_eq!(those(&ends, &ChangeEvent::Renewed), ending, "{watch:?}");
        }
    }

    #[test]
    fn an_omitted_value_is_empty_only_for_a_client_of_0_7() {
        let items = |omitted: Option<Arc<[u8]>>| {
            let (plugin, key): (Arc<str>, Arc<[u8]>) = ("kv".into(), b"k"[..].into());
            let revision = Revision::start_of(3);
            let values = [Some(Arc::default()), omitted];
            let keys = values.clone().map(|value| PresentKey {
                plugin: plugin.clone(),
                key: key.clone(),
                value,
                revision,
            });
            let changes = values.map(|value| Change {
                plugin: plugin.clone(),
                event: ChangeEvent::Put {
                    key: key.clone(),
                    value,
                },
            });
            [
                WatchItem::Present(keys.into()),
                WatchItem::Changed(Changed {
                    revision,
                    changes: changes.into(),
                }),
            ]
        };
        let released: [&[u8]; 2] = [
            b"\x01\x02\x02kv\x01k\0\x03\0\x02kv\x01k\0\x03\0",
            b"\x03\x03\0\x02\x02kv\0\x01k\0\x02kv\0\x01k\0",
        ];
        for (item, released) in items(None).into_iter().zip(released) {
            let sent = codec::encode(&item.clone().into_response(true));
            let Ok(Response::WatchedWithout(got, omitted)) = codec::decode(&sent) else {
                panic!("{item:?}");
            };
            assert_eq!(got.without(&omitted), item);
            let Response::Watched(old) = item.into_response(false) else {
                panic!("a client of 0.7 knows no other response");
            };
            assert_eq!(codec::encode(&old), released);
        }
    }

    #[test]
    fn items_come_back_from_their_encoding() {
        let plugin: Arc<str> = "kv".into();
        let change = |event| Change {
            plugin: Arc::clone(&plugin),
            event,
        };
        let item = WatchItem::Changed(Changed {
            revision: Revision::start_of(3).next(),
            changes: vec![
                change(ChangeEvent::Put {
                    key: b"a"[..].into(),
                    value: Some(vec![0; 300].into()),
                }),
                change(ChangeEvent::Put {
                    key: b"c"[..].into(),
                    value: None,
                }),
                change(ChangeEvent::Delete {
                    key: b"b"[..].into(),
                    expired: true,
                }),
                change(ChangeEvent::Published {
                    topic: "news".into(),
                    payload: b""[..].into(),
                }),
            ],
        });
        let bytes = codec::encode(&item);
        assert_eq!(codec::decode::<WatchItem>(&bytes), Ok(item));
        assert!(bytes.len() < 350, "bytes are encoded as bytes");
    }
}
