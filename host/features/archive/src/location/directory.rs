//! The store for a directory.
//!
//! The one of `object_store` does not suit a backup: it makes a vanished root anew, lists it as empty, and hides the files
//! of interrupted writes without ever removing them.

use std::fmt;
use std::fs::{self, DirBuilder, DirEntry, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use parking_lot::Mutex;
use rustix::io::Errno;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use super::requests::{Access, Requests, THREADS_MAX};
use crate::envelope::OBJECT_BYTES_MAX;
use crate::store::{Pending, Store, Visitor};

/// Time limits for a request about one object, and about many.
const TIMEOUT: Duration = Duration::from_mins(2);
const BULK_TIMEOUT: Duration = Duration::from_hours(1);

/// Prefix of a file that is being written.
const PARTIAL: &str = ".hostd-partial-";

/// The age at which a writer's listing removes such a file. Other nodes may be writing the younger ones.
const PARTIAL_AGE_MAX: Duration = Duration::from_hours(1);

/// The most folders in an object's path.
const FOLDER_DEPTH_MAX: usize = 2;

pub(super) struct Directory {
    root: Arc<Root>,
    requests: Arc<Requests>,
    /// Requests wait here, because the runtime's queue would keep the cancelled ones and their bytes.
    threads: Arc<Semaphore>,
}

/// A file system that a directory is meant to be on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// Where it is mounted.
    pub point: PathBuf,
    /// The file that says so.
    pub source: PathBuf,
}

/// Whether a directory is on another file system than its parent. A bind mount within one, as systemd makes for `ReadWritePaths=`,
/// does not count.
pub fn is_mount_point(path: &Path) -> bool {
    let device = |path: &Path| Some(fs::metadata(path).ok()?.dev());
    let devices = device(path).zip(device(&path.join("..")));
    devices.is_some_and(|(own, parent)| own != parent)
}

struct Root {
    path: PathBuf,
    access: Access,
    mounts: Vec<Mount>,
    was_there: AtomicBool,
    was_mounted: AtomicBool,
    /// When the newest of the deleted objects was written. An older partial file may have the data that went with them.
    deleted_until: Mutex<Option<SystemTime>>,
}

/// Fails once nobody waits for the request.
type Proceed<'a> = &'a dyn Fn() -> io::Result<()>;

impl Directory {
    pub(super) fn open(
        path: PathBuf,
        access: Access,
        mounts: Vec<Mount>,
        was_there: bool,
    ) -> io::Result<Self> {
        Ok(Self {
            root: Arc::new(Root {
                path,
                access,
                mounts,
                was_there: was_there.into(),
                was_mounted: false.into(),
                deleted_until: Mutex::default(),
            }),
            requests: Requests::new()?,
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
        })
    }

    fn start<T: Send + 'static>(
        &self,
        within: Duration,
        work: impl FnOnce(&Root, Proceed) -> io::Result<T> + Send + 'static,
    ) -> Pending<T> {
        let (root, threads) = (Arc::clone(&self.root), Arc::clone(&self.threads));
        let request = async move {
            let thread = threads.acquire_owned().await;
            let (answer, answered) = oneshot::channel();
            tokio::task::spawn_blocking(move || {
                let proceed = || {
                    let is_awaited = !answer.is_closed();
                    is_awaited
                        .then_some(())
                        .ok_or(ErrorKind::Interrupted.into())
                };
                let done = root.check().and_then(|()| work(&root, &proceed));
                // If the root has vanished meanwhile, objects only seem to be missing.
                drop((answer.send(root.check().and(done)), thread));
            });
            answered.await.map_err(io::Error::other)?
        };
        let name = self.to_string();
        self.requests.start(async move {
            let hangs = |_| Err(io::Error::new(ErrorKind::TimedOut, "it does not answer"));
            let done = timeout(within, request).await.unwrap_or_else(hangs);
            done.map_err(|error| io::Error::new(error.kind(), format!("{name}: {error}")))
        })
    }
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Whether hostd can have made a folder. Others, such as `lost+found` or `.snapshot`, may be unreadable or endless.
fn can_have_objects(folder: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/-_".contains(&byte);
    folder.split('/').count() <= FOLDER_DEPTH_MAX && folder.bytes().all(is_plain)
}

/// What an entry is or links to. `None` if that does not exist.
fn follow(entry: &DirEntry) -> io::Result<Option<fs::Metadata>> {
    let found = fs::metadata(entry.path());
    match found.as_ref().err().and_then(Errno::from_io_error) {
        Some(Errno::LOOP | Errno::NOTDIR | Errno::NAMETOOLONG) => Ok(None),
        _ => if_found(found),
    }
}

fn at(path: &str) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{path}: {error}"))
}

impl Root {
    /// Fails unless the directory is there. Making it a second time would put the backup on the disk below a lost mount.
    fn check(&self) -> io::Result<()> {
        if let Some(missing) = self.mounts.iter().find(|it| !is_mount_point(&it.point)) {
            return Err(io::Error::other(format!(
                "{} is not mounted; mount it, or remove it from {} and restart this node",
                missing.point.display(),
                missing.source.display()
            )));
        }
        let parent = self.path.join("..");
        if self.access == Access::Write && !self.was_there.load(Relaxed) && !self.path.exists() {
            hostd_files::create_private(&self.path)?;
            File::open(&parent)?.sync_all()?;
        }
        let gone = |text| Err(io::Error::new(ErrorKind::NotFound, text));
        let Some(found) = if_found(fs::metadata(&self.path))? else {
            return gone(if self.was_there.load(Relaxed) {
                "the directory is gone; mount its disk, or make it again"
            } else {
                "there is no such directory"
            });
        };
        let is_mounted = fs::metadata(parent)?.dev() != found.dev();
        self.was_there.store(true, Relaxed);
        if self.was_mounted.fetch_or(is_mounted, Relaxed) && !is_mounted {
            return gone("its disk is no longer mounted");
        }
        Ok(())
    }

    /// Makes the folders of an object, and never the root.
    fn make_folders(&self, path: &str) -> io::Result<PathBuf> {
        let (mut folder, mut mode) = (self.path.clone(), 0o700);
        for part in Path::new(path).parent().into_iter().flatten() {
            let inner = folder.join(part);
            match DirBuilder::new().mode(mode).create(&inner) {
                Ok(()) => {
                    hostd_files::give_to_owner_of(&folder, &File::open(&inner)?, &inner);
                    File::open(&folder)?.sync_all()?;
                }
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error),
            }
            // The cluster's folder alone decides who can read.
            (folder, mode) = (inner, 0o777);
        }
        Ok(folder)
    }

    fn put(&self, path: &str, bytes: &[u8], proceed: Proceed) -> io::Result<()> {
        self.access.check_write()?;
        let random = RandomState::new().hash_one(path);
        let partial = self.make_folders(path)?.join(format!("{PARTIAL}{random}"));
        let mut file = hostd_files::open(&partial, File::options().write(true).create_new(true))?;
        file.write_all(bytes)
            .and_then(|()| file.sync_all())
            .and_then(|()| proceed())
            .and_then(|()| hostd_files::rename_durably(&partial, &self.path.join(path)))
            .inspect_err(|_| drop(fs::remove_file(&partial)))
    }

    fn get(&self, path: &str) -> io::Result<Bytes> {
        let file = File::open(self.path.join(path))?;
        let size = file.metadata()?.len().min(OBJECT_BYTES_MAX + 1);
        let mut bytes = Vec::with_capacity(size as usize);
        file.take(size).read_to_end(&mut bytes)?;
        Ok(bytes.into())
    }

    fn list(
        &self,
        folder: &str,
        after: &str,
        visit: &mut Visitor,
        proceed: Proceed,
    ) -> io::Result<()> {
        let entries = if_found(fs::read_dir(self.path.join(folder))).map_err(at(folder))?;
        for entry in entries.into_iter().flatten() {
            proceed()?;
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let path = format!("{folder}/{name}");
            let is_wanted = path.as_str() > after;
            if name.starts_with(PARTIAL) {
                drop(self.remove_if_abandoned(&entry));
            } else if is_wanted || after.starts_with(&path) {
                match follow(&entry).map_err(at(&path))? {
                    Some(found) if found.is_dir() && can_have_objects(&path) => {
                        self.list(&path, after, visit, proceed)?;
                    }
                    Some(found) if found.is_file() && is_wanted => visit(&path, found.len()),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn remove_if_abandoned(&self, partial: &DirEntry) -> io::Result<()> {
        self.access.check_write()?;
        let written = partial.metadata()?.modified()?;
        match written.elapsed() {
            _ if Some(written) < *self.deleted_until.lock() => fs::remove_file(partial.path()),
            Ok(age) if age > PARTIAL_AGE_MAX => fs::remove_file(partial.path()),
            _ => Ok(()),
        }
    }
}

impl fmt::Display for Directory {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.path.display().fmt(out)
    }
}

impl Store for Directory {
    fn put(&self, path: String, bytes: Bytes) -> Pending<()> {
        self.start(TIMEOUT, move |root, proceed| {
            root.put(&path, &bytes, proceed)
        })
    }

    fn get(&self, path: String) -> Pending<Option<Bytes>> {
        self.start(TIMEOUT, move |root, _| {
            if_found(root.get(&path)).map_err(at(&path))
        })
    }

    fn delete(&self, paths: Vec<String>) -> Pending<()> {
        self.start(BULK_TIMEOUT, move |root, proceed| {
            root.access.check_write()?;
            for path in paths {
                proceed()?;
                let path = root.path.join(path);
                let object = fs::metadata(&path).ok().filter(|it| it.len() > 0);
                if_found(fs::remove_file(path))?;
                let mut until = root.deleted_until.lock();
                *until = (*until).max(object.and_then(|it| it.modified().ok()));
            }
            Ok(())
        })
    }

    fn list(&self, folder: String, after: Option<String>, mut visit: Visitor) -> Pending<()> {
        self.start(BULK_TIMEOUT, move |root, proceed| {
            root.list(&folder, &after.unwrap_or_default(), &mut visit, proceed)
        })
    }

    fn folders(&self) -> Pending<Vec<String>> {
        self.start(TIMEOUT, |root, _| {
            let mut folders = Vec::new();
            for entry in fs::read_dir(&root.path)? {
                let entry = entry?;
                if entry.path().is_dir() {
                    folders.extend(entry.file_name().into_string());
                }
            }
            Ok(folders)
        })
    }
}
