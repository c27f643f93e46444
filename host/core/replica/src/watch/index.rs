//! Finds the watchers that a change is for, without checking each watcher.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use hostd_protocol::{Change, ChangeEvent, Subject, Watch, database};

/// Watchers by plugin and prefix. Those of a plugin's other databases are woken too, and find nothing.
#[derive(Debug, Default)]
pub(super) struct Index {
    keys: SubjectIndex,
    topics: SubjectIndex,
}

/// Watchers of keys, or of topics.
#[derive(Debug, Default)]
struct SubjectIndex {
    all: Prefixes,
    by_plugin: BTreeMap<String, Prefixes>,
}

/// Watchers by prefix. A lookup takes one step for each length that occurs, however long the prefixes are.
#[derive(Debug, Default)]
struct Prefixes {
    /// How many prefixes have this length.
    lengths: BTreeMap<usize, usize>,
    /// By length and hash of the prefix. If two prefixes have the same hash, their watchers are woken for each other's
    /// changes, and find nothing.
    watchers: HashMap<(usize, u64), BTreeSet<u64>>,
}

/// The hash of a prefix. It can be extended byte by byte (FNV-1a,
/// <https://datatracker.ietf.org/doc/html/draft-eastlake-fnv>).
#[derive(Clone, Copy, Debug)]
struct Hash(u64);

impl Hash {
    const OF_NOTHING: Self = Self(0xcbf2_9ce4_8422_2325);

    fn and(self, bytes: &[u8]) -> Self {
        let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        Self(bytes.iter().fold(self.0, step))
    }
}

impl Index {
    pub(super) fn add(&mut self, watch: &Watch, watcher: u64) {
        let (subjects, prefix) = self.subjects_of(watch);
        let prefixes = match watch.scope().0 {
            Some(plugin) => subjects.by_plugin.entry(plugin.to_owned()).or_default(),
            None => &mut subjects.all,
        };
        prefixes.add(prefix, watcher);
    }

    pub(super) fn remove(&mut self, watch: &Watch, watcher: u64) {
        let (subjects, prefix) = self.subjects_of(watch);
        match watch.scope().0 {
            Some(plugin) => {
                if let Some(prefixes) = subjects.by_plugin.get_mut(plugin) {
                    prefixes.remove(prefix, watcher);
                    if prefixes.watchers.is_empty() {
                        subjects.by_plugin.remove(plugin);
                    }
                }
            }
            None => subjects.all.remove(prefix, watcher),
        }
    }

    /// Calls `found` for each watcher that a change is for.
    pub(super) fn find(&self, change: &Change, mut found: impl FnMut(u64)) {
        let (plugin, _) = database::split(&change.plugin);
        match &change.event {
            ChangeEvent::Put { key, .. } | ChangeEvent::Delete { key, .. } => {
                self.keys.find(plugin, key, &mut found);
            }
            ChangeEvent::Published { topic, .. } => {
                self.topics.find(plugin, topic.as_bytes(), &mut found);
            }
            ChangeEvent::Renewed => {
                let plugin = plugin.split_once('/').map_or(plugin, |it| it.0);
                for subjects in [&self.keys, &self.topics] {
                    let of_plugin = subjects.by_plugin.get(plugin);
                    for prefixes in of_plugin.into_iter().chain([&subjects.all]) {
                        let watchers = prefixes.watchers.values().flatten();
                        watchers.copied().for_each(&mut found);
                    }
                }
            }
        }
    }

    fn subjects_of<'a>(&mut self, watch: &'a Watch) -> (&mut SubjectIndex, &'a [u8]) {
        match &watch.subject {
            Subject::Keys(prefix) => (&mut self.keys, prefix),
            Subject::Topics(prefix) => (&mut self.topics, prefix.as_bytes()),
        }
    }
}

impl SubjectIndex {
    fn find(&self, plugin: &str, key: &[u8], found: &mut impl FnMut(u64)) {
        self.all.find(key, found);
        if let Some(prefixes) = self.by_plugin.get(plugin) {
            prefixes.find(key, found);
        }
    }
}

impl Prefixes {
    fn add(&mut self, prefix: &[u8], watcher: u64) {
        let bucket = (prefix.len(), Hash::OF_NOTHING.and(prefix).0);
        let watchers = self.watchers.entry(bucket).or_default();
        if watchers.is_empty() {
            *self.lengths.entry(prefix.len()).or_default() += 1;
        }
        watchers.insert(watcher);
    }

    fn remove(&mut self, prefix: &[u8], watcher: u64) {
        let bucket = (prefix.len(), Hash::OF_NOTHING.and(prefix).0);
        let Some(watchers) = self.watchers.get_mut(&bucket) else {
            return;
        };
        watchers.remove(&watcher);
        if !watchers.is_empty() {
            return;
        }
        self.watchers.remove(&bucket);
        if let Some(count) = self.lengths.get_mut(&prefix.len()) {
            *count -= 1;
            if *count == 0 {
                self.lengths.remove(&prefix.len());
            }
        }
    }

    fn find(&self, key: &[u8], found: &mut impl FnMut(u64)) {
        let (mut hash, mut hashed) = (Hash::OF_NOTHING, 0);
        for (length, _) in self.lengths.range(..=key.len()) {
            hash = hash.and(&key[hashed..*length]);
            hashed = *length;
            let watchers = self.watchers.get(&(*length, hash.0));
            watchers
                .into_iter()
                .flatten()
                .copied()
                .for_each(&mut *found);
        }
    }
}

#[cfg(test)]
mod tests {
    use hostd_protocol::Start;
    use serde_bytes::ByteBuf;

    use super::*;

    fn keys(plugin: Option<&str>, prefix: &str) -> Watch {
        Watch {
            plugin: plugin.map(str::to_owned),
            subject: Subject::Keys(ByteBuf::from(prefix)),
            start: Start::Now,
            progress_ms: 0,
            cluster: None,
        }
    }

    fn found(index: &Index, plugin: &str, event: ChangeEvent) -> Vec<u64> {
        let change = Change {
            plugin: plugin.into(),
            event,
        };
        let mut found = Vec::new();
        index.find(&change, |watcher| found.push(watcher));
        found.sort_unstable();
        found
    }

    fn deleted(key: &str) -> ChangeEvent {
        ChangeEvent::Delete {
            key: key.as_bytes().into(),
            expired: false,
        }
    }

    #[test]
    fn exactly_the_watchers_with_a_matching_prefix_are_found() {
        let mut index = Index::default();
        let watches = [
            keys(Some("kv"), "user:"),
            keys(Some("kv"), "user:1"),
            keys(Some("kv"), ""),
            keys(None, "user:"),
            keys(Some("other"), "user:"),
            Watch {
                subject: Subject::Topics("user:".into()),
                ..keys(Some("kv"), "")
            },
        ];
        for (watcher, watch) in watches.iter().enumerate() {
            index.add(watch, watcher as u64);
        }
        assert_eq!(found(&index, "kv", deleted("user:1")), [0, 1, 2, 3]);
        assert_eq!(found(&index, "kv", deleted("user")), [2]);
        assert_eq!(found(&index, "other", deleted("user:2")), [3, 4]);
        let published = ChangeEvent::Published {
            topic: "user:x".into(),
            payload: b""[..].into(),
        };
        assert_eq!(found(&index, "kv", published), [5]);
        assert_eq!(
            found(&index, "kv", ChangeEvent::Renewed),
            [0, 1, 2, 3, 5],
            "a new state concerns all of the plugin's"
        );
        for (watcher, watch) in watches.iter().enumerate() {
            index.remove(watch, watcher as u64);
        }
        assert!(found(&index, "kv", deleted("user:1")).is_empty());
        assert!(index.keys.by_plugin.is_empty() && index.topics.by_plugin.is_empty());
        assert!(index.keys.all.lengths.is_empty());
    }
}
