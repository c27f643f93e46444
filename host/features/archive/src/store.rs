//! What the archive needs of an object store. It must not know what the objects are.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

/// A request that is under way, also while nobody polls it. Awaiting it needs no runtime.
pub type Pending<T> = BoxFuture<'static, io::Result<T>>;

/// Gets the path and the size of each listed object.
pub type Visitor = Box<dyn FnMut(&str, u64) + Send>;

/// A place for objects. Paths are relative to it, with `/` between their parts. It displays as its location.
pub trait Store: fmt::Display + Send + Sync {
    /// Stores an object, atomically and durably.
    fn put(&self, path: String, bytes: Bytes) -> Pending<()>;
    /// An object, if it exists.
    fn get(&self, path: String) -> Pending<Option<Bytes>>;
    /// Deletes those of these objects that exist.
    fn delete(&self, paths: Vec<String>) -> Pending<()>;
    /// Visits the objects below a folder, in any order. With `after`, only those whose paths sort after it.
    fn list(&self, folder: String, after: Option<String>, visit: Visitor) -> Pending<()>;
    /// The names of the folders at the top.
    fn folders(&self) -> Pending<Vec<String>>;
}

/// A store in memory, for tests and the simulator.
#[derive(Debug, Default)]
pub struct MemoryStore(pub Mutex<BTreeMap<String, Bytes>>);

impl fmt::Display for MemoryStore {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("memory")
    }
}

impl Store for MemoryStore {
    fn put(&self, path: String, bytes: Bytes) -> Pending<()> {
        self.0.lock().insert(path, bytes);
        Box::pin(ready(Ok(())))
    }

    fn get(&self, path: String) -> Pending<Option<Bytes>> {
        Box::pin(ready(Ok(self.0.lock().get(&path).cloned())))
    }

    fn delete(&self, paths: Vec<String>) -> Pending<()> {
        for path in paths {
            self.0.lock().remove(&path);
        }
        Box::pin(ready(Ok(())))
    }

    fn list(&self, folder: String, after: Option<String>, mut visit: Visitor) -> Pending<()> {
        let prefix = folder + "/";
        for (path, bytes) in &*self.0.lock() {
            if path.starts_with(&prefix) && Some(path) > after.as_ref() {
                visit(path, bytes.len() as u64);
            }
        }
        Box::pin(ready(Ok(())))
    }

    fn folders(&self) -> Pending<Vec<String>> {
        let folder = |path: &String| Some(path.split_once('/')?.0.to_owned());
        let folders: BTreeSet<_> = self.0.lock().keys().filter_map(folder).collect();
        Box::pin(ready(Ok(folders.into_iter().collect())))
    }
}
