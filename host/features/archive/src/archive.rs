//! Lists, writes and reads the objects of one cluster. It must not know which are needed.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use thiserror::Error;

use crate::envelope::{Unreadable, check, is_unencrypted, unseal};
use crate::hashes::Hashes;
use crate::keys::Identities;
use crate::name::{Name, is_cluster};
use crate::store::{Pending, Store};
use crate::timeline::Timeline;

/// Limits for the objects that are fetched ahead of their reader.
const AHEAD_OBJECTS: usize = 16;
const AHEAD_BYTES: u64 = 32 << 20;

/// A cluster's folder in a store. Cloning is cheap.
#[derive(Clone)]
pub struct Archive {
    /// Where it is.
    pub store: Arc<dyn Store>,
    /// The cluster's identity.
    pub cluster: Arc<str>,
}

/// An object that was read.
pub struct Object {
    /// Its name.
    pub name: Name,
    /// Empty if only the checksum was compared.
    pub content: Vec<u8>,
    /// They show which history it is of.
    pub hashes: Hashes,
}

/// Why an object was not read.
#[derive(Debug, Error)]
pub enum ReadError {
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] io::Error),
    /// The object is of no use.
    #[error("{0} {1}")]
    Object(Name, Unreadable),
}

impl ReadError {
    /// Whether the object is missing or damaged, so that neither another key nor another attempt helps.
    pub fn is_loss(&self) -> bool {
        matches!(
            self,
            Self::Object(_, Unreadable::Missing | Unreadable::Damaged(_))
        )
    }

    /// The error for an object whose content is not what its name says.
    pub fn damaged(name: Name, how: impl ToString) -> Self {
        Self::Object(name, Unreadable::Damaged(how.to_string()))
    }
}

/// Blocks this thread until requests to a [`Store`] have ended.
pub fn wait<T>(requests: impl Future<Output = T>) -> T {
    // Within a task, tokio would put off the wake-up until the task yields.
    pollster::block_on(tokio::task::coop::unconstrained(requests))
}

impl Archive {
    /// The clusters that have a folder in a store.
    pub async fn all_in(store: &Arc<dyn Store>) -> io::Result<Vec<Self>> {
        let mut folders = store.folders().await?;
        folders.retain(|folder| is_cluster(folder));
        folders.sort();
        let of = |cluster: String| Self {
            store: Arc::clone(store),
            cluster: cluster.into(),
        };
        Ok(folders.into_iter().map(of).collect())
    }

    /// An object's path in the store.
    pub fn path(&self, name: &Name) -> String {
        format!("{}/{name}", self.cluster)
    }

    /// Lists all objects. `listed` is called for each.
    pub async fn list(&self, listed: impl Fn() + Send + 'static) -> io::Result<Timeline> {
        let all = move |_: &Name| {
            listed();
            true
        };
        let timeline = self.add(Timeline::default(), "", None, all).await?;
        if timeline.missing().is_empty() {
            return Ok(timeline);
        }
        // Of two objects that are uploaded during a listing, it may show only the later one.
        let end = Some(timeline.end());
        self.add(timeline, "", None, move |name| name.last() < end)
            .await
    }

    /// Lists only the start, and the log from the entry at `index` on. That is quick however large the archive is.
    pub async fn list_log(&self, index: u64) -> io::Result<Timeline> {
        let timeline = self.list_start().await?;
        let after = format!("{}/log/{index:016}", self.cluster);
        self.add(timeline, "/log", Some(after), |_| true).await
    }

    /// Lists only the start.
    pub async fn list_start(&self) -> io::Result<Timeline> {
        self.add(Timeline::default(), "/start", None, |_| true)
            .await
    }

    /// The clusters in its store that were restored from this one, or from one of those.
    pub async fn descendants(&self) -> io::Result<Vec<Arc<str>>> {
        let mut parents = Vec::new();
        for other in Self::all_in(&self.store).await? {
            let listed = other
                .add(Timeline::default(), "/parent", None, |_| true)
                .await?;
            parents.extend(
                listed
                    .parent()
                    .map(|it| (other.cluster.clone(), it.0.to_owned())),
            );
        }
        let mut family = vec![Arc::clone(&self.cluster)];
        while let Some(at) = parents
            .iter()
            .position(|it| family.iter().any(|known| **known == *it.1))
        {
            family.push(parents.remove(at).0);
        }
        Ok(family.split_off(1))
    }

    /// Lists only the writers.
    pub async fn list_writers(&self) -> io::Result<Timeline> {
        self.add(Timeline::default(), "/writers", None, |_| true)
            .await
    }

    /// Whether the newest snapshot is not encrypted, or the newest entries if there is none. `None` if there are neither.
    pub async fn is_unencrypted(&self) -> io::Result<Option<bool>> {
        for folder in ["/snapshots", "/log"] {
            let listed = self
                .add(Timeline::default(), folder, None, |_| true)
                .await?;
            let names = listed.objects().map(|(name, _)| name.clone());
            let newest = names.max_by_key(Name::last);
            if let Some(name) = newest {
                return Ok(self.get(&name).await?.map(|it| is_unencrypted(&it)));
            }
        }
        Ok(None)
    }

    async fn add(
        &self,
        timeline: Timeline,
        folder: &str,
        after: Option<String>,
        is_wanted: impl Fn(&Name) -> bool + Send + 'static,
    ) -> io::Result<Timeline> {
        let timeline = Arc::new(Mutex::new(timeline));
        let (filled, prefix) = (Arc::clone(&timeline), format!("{}/", self.cluster));
        let visit = move |path: &str, bytes| {
            let name = path.strip_prefix(&prefix).and_then(Name::parse);
            if let Some(name) = name.filter(&is_wanted) {
                filled.lock().insert(name, bytes);
            }
        };
        let folder = format!("{}{folder}", self.cluster);
        self.store.list(folder, after, Box::new(visit)).await?;
        Ok(std::mem::take(&mut *timeline.lock()))
    }

    /// Stores an object that was [sealed](crate::seal) for its path, or an empty marker.
    ///
    /// # Panics
    /// If the name cannot be true, or does not fit the content. Objects never change, so the mistake would stay.
    pub fn put(&self, name: &Name, sealed: Bytes) -> Pending<()> {
        let is_ordered = match name {
            Name::Log(it) => it.first <= it.last && it.first_time <= it.last_time,
            Name::Rows { set, .. } => set.first <= Some(set.last),
            _ => true,
        };
        assert!(is_ordered, "{name} ends before it begins");
        assert_eq!(
            name.last().is_none(),
            sealed.is_empty(),
            "{name}: markers are empty, and no other object is"
        );
        self.store.put(self.path(name), sealed)
    }

    /// An object as it is stored, if it exists.
    pub fn get(&self, name: &Name) -> Pending<Option<Bytes>> {
        self.store.get(self.path(name))
    }

    /// Deletes objects.
    pub fn delete(&self, names: &[Name]) -> Pending<()> {
        self.store
            .delete(names.iter().map(|name| self.path(name)).collect())
    }

    /// Opens what [`Self::get`] has returned. Without `identities`, it only compares the checksum, and returns no content.
    pub fn open(
        &self,
        name: &Name,
        sealed: Option<Bytes>,
        identities: Option<&Identities>,
    ) -> Result<Object, ReadError> {
        let opened = match (sealed, identities) {
            (None, _) => Err(Unreadable::Missing),
            (Some(sealed), None) => {
                check(&self.path(name), &sealed).map(|hashes| (Vec::new(), hashes))
            }
            (Some(sealed), Some(keys)) => unseal(&self.path(name), &sealed, keys),
        };
        let name = name.clone();
        match opened {
            Ok((content, hashes)) => Ok(Object {
                name,
                content,
                hashes,
            }),
            Err(why) => Err(ReadError::Object(name, why)),
        }
    }

    /// [Opens](Self::open) objects of known sizes in their order, and fetches the next ones meanwhile. It blocks.
    pub fn read(
        &self,
        mut objects: impl Iterator<Item = (Name, u64)>,
        identities: Option<&Identities>,
    ) -> impl Iterator<Item = Result<Object, ReadError>> {
        let (mut ahead, mut ahead_bytes, mut window) = (VecDeque::new(), 0, 0);
        std::iter::from_fn(move || {
            // It grows, because many readers need only the first object.
            window = AHEAD_OBJECTS.min(2 * window + 1);
            while ahead.len() < window
                && ahead_bytes < AHEAD_BYTES
                && let Some((name, bytes)) = objects.next()
            {
                ahead_bytes += bytes.min(AHEAD_BYTES);
                ahead.push_back((self.get(&name), name, bytes.min(AHEAD_BYTES)));
            }
            let (request, name, bytes) = ahead.pop_front()?;
            ahead_bytes -= bytes;
            let sealed = wait(request).map_err(ReadError::from);
            Some(sealed.and_then(|sealed| self.open(&name, sealed, identities)))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;

    use super::*;
    use crate::name::{RowSet, Segment};
    use crate::store::MemoryStore;

    #[test]
    fn an_object_is_stored_only_if_its_name_can_be_true() {
        let is_stored = |name: Name, content: &'static str| {
            let put = move || {
                let archive = Archive {
                    store: Arc::new(MemoryStore::default()),
                    cluster: "0123456789abcdef".into(),
                };
                wait(archive.put(&name, content.into())).unwrap();
            };
            catch_unwind(put).is_ok()
        };
        let log = |first, last, first_time| {
            Name::Log(Segment {
                last,
                first,
                first_time,
                last_time: 9,
                correction: 0,
            })
        };
        let rows = |first| Name::Rows {
            set: RowSet {
                first,
                last: 5,
                ..RowSet::default()
            },
            part: 0,
            is_last: true,
        };
        for name in [log(5, 5, 9), rows(None), rows(Some(5))] {
            assert!(is_stored(name.clone(), "x") && !is_stored(name, ""));
        }
        for name in [log(6, 5, 9), log(5, 5, 10), rows(Some(6))] {
            assert!(!is_stored(name, "x"));
        }
        assert!(is_stored(Name::Start(1), "") && !is_stored(Name::Start(1), "x"));
    }
}
