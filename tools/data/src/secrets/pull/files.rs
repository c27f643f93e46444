//! The directory that objects are mirrored to. Each file is replaced in one step, so that no reader sees a part of it.
//!
//! The cluster chose the names, and other programs may write to the directory. All access goes through `beneath`, which
//! never leaves the directory.
//!
//! A new file is created without a name in the directory that it is for (`O_TMPFILE`). So it is on that directory's file
//! system, and the kernel gives it the group, the default ACL and the SELinux label of that place. Until it is placed, its
//! only name is in a directory that other users cannot enter.

use std::collections::BTreeSet;
use std::fs::{DirBuilder, File, FileTimes};
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use hostd_files::system::{self, create_unnamed, link_unnamed};
use rustix::fs::{
    AtFlags, CWD, Dir, FileType, Mode, OFlags, fchmod, fstat, mkdirat, openat, renameat, statat,
    unlinkat,
};
use rustix::io::Errno;

use super::access::{Access, PRIVATE};
use crate::DataError;
use crate::secrets::beneath::{self, DIRECTORY, descend, locate};
use crate::secrets::names::{MIRRORS_OWN, parents};

/// Where new files are written before they are moved to their places.
const INCOMING: &str = "incoming";

/// BLAKE3 of a file.
pub(super) type Digest = [u8; 32];

#[derive(Debug)]
pub(super) struct Files {
    path: PathBuf,
    access: Access,
    root: OwnedFd,
    own: OwnedFd,
    incoming: OwnedFd,
    staged: AtomicU64,
    /// Directories that were checked for whether the files' readers can enter them.
    checked: Mutex<BTreeSet<String>>,
}

/// What exists at the path of an object's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileStatus {
    Nothing,
    /// A file, with the time of its last change in nanoseconds since 1970.
    File(u64),
    /// A file whose owner, group or mode is not what the options ask for.
    OtherAccess,
    /// Something that is not a regular file, or a parent that is not a directory.
    Other,
    /// It cannot be found out, for example because this user may not read the directory.
    Unknown(Errno),
}

/// A new file that is complete on disk, but not at its path yet. Dropping it deletes it.
#[derive(Debug)]
pub(super) struct Staged {
    files: Arc<Files>,
    /// Its name in [`INCOMING`].
    name: String,
    inode: u64,
    pub(super) digest: Digest,
    /// The file itself if it is on another mount than [`INCOMING`], and so has no name.
    unnamed: Option<File>,
}

impl Files {
    /// Opens a directory, and creates it if necessary.
    pub(super) fn open(path: &Path, access: Access) -> io::Result<Self> {
        make_with_parents(path, access)?;
        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
        let root = openat(CWD, path, flags, Mode::empty())?;
        let own = open_or_make(&root, MIRRORS_OWN, Access::default())?;
        Ok(Self {
            path: path.to_owned(),
            access,
            root,
            incoming: open_or_make(&own, INCOMING, Access::default())?,
            own,
            staged: AtomicU64::new(0),
            checked: Mutex::default(),
        })
    }

    /// Opens one of the mirror's own files, and creates it if necessary.
    pub(super) fn open_own(&self, name: &str) -> io::Result<File> {
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        Ok(openat(&self.own, name, flags, system::mode(PRIVATE))?.into())
    }

    /// Removes temporary files of an earlier run that was killed. No other process may use the directory.
    pub(super) fn clean(&self) -> io::Result<()> {
        for left in Dir::read_from(&self.incoming)? {
            let left = left?;
            if ![c".", c".."].contains(&left.file_name()) {
                unlinkat(&self.incoming, left.file_name(), AtFlags::empty())?;
            }
        }
        Ok(())
    }

    /// Finds out with an empty file whether this user may set the owner and the group of the options.
    pub(super) fn check_access(self: &Arc<Self>) -> Result<(), DataError> {
        let (file, _staged) = self.create("probe")?;
        let given = self.access.give(file);
        given.map_err(|error| DataError::Usage(may_not_give(&error)))
    }

    /// Fails if the path leads to another directory by now, or one of the mirror's own files is gone.
    pub(super) fn check_place(&self, own_file: &str) -> Result<(), DataError> {
        let own = self.path.join(MIRRORS_OWN);
        let is_at = |path: &Path, open: &OwnedFd| match (rustix::fs::stat(path), fstat(open)) {
            (Ok(named), Ok(open)) => (named.st_dev, named.st_ino) == (open.st_dev, open.st_ino),
            _ => false,
        };
        let is_same = is_at(&self.path, &self.root) && is_at(&own.join(INCOMING), &self.incoming);
        if is_same && own.join(own_file).exists() {
            return Ok(());
        }
        Err(DataError::Failed(format!(
            "{} or its {MIRRORS_OWN} was removed or replaced, so its files are not up to date; run `hostctl pull` again",
            self.path.display()
        )))
    }

    /// The names of the files in the directory and below it, except the mirror's own. Leaves out what cannot be read.
    pub(super) fn names(&self) -> impl Iterator<Item = String> {
        let mut left = vec![String::new()];
        std::iter::from_fn(move || {
            loop {
                let name = left.pop()?;
                let path = self.path(&name);
                if !name.is_empty() && !path.symlink_metadata().is_ok_and(|it| it.is_dir()) {
                    return Some(name);
                }
                let entries = path.read_dir().into_iter().flatten().flatten();
                let below = entries.map(|entry| Path::new(&name).join(entry.file_name()));
                let below = below.map(|name| name.to_string_lossy().into_owned());
                left.extend(below.filter(|name| name != MIRRORS_OWN));
            }
        })
    }

    /// The path of the directory.
    pub(super) fn directory(&self) -> &Path {
        &self.path
    }

    /// The path of a file.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    pub(super) fn find(&self, name: &str) -> FileStatus {
        let found = locate(&self.root, name)
            .and_then(|(directory, file)| statat(directory, file, AtFlags::SYMLINK_NOFOLLOW));
        match found {
            Ok(stat) if FileType::from_raw_mode(stat.st_mode).is_file() => {
                if !self.access.fits(&stat) {
                    return FileStatus::OtherAccess;
                }
                FileStatus::File(system::modified_ns(&stat))
            }
            Ok(_) | Err(Errno::NOTDIR | Errno::LOOP | Errno::INVAL) => FileStatus::Other,
            Err(Errno::NOENT) => FileStatus::Nothing,
            Err(error) => FileStatus::Unknown(error),
        }
    }

    pub(super) fn digest(&self, name: &str) -> io::Result<Digest> {
        let file = beneath::open(&self.root, name, false)?;
        Ok(blake3::Hasher::new().update_reader(file)?.finalize().into())
    }

    /// Whether a file has exactly these bytes.
    pub(super) fn has(&self, name: &str, bytes: &[u8]) -> io::Result<bool> {
        let file = beneath::open(&self.root, name, false)?;
        let mut there = Vec::new();
        file.take(bytes.len() as u64 + 1).read_to_end(&mut there)?;
        Ok(there == bytes)
    }

    /// Writes a new file to disk. [`Staged::place`] then moves it to its path. Its modification time shows which
    /// version it has.
    pub(super) fn stage(
        self: &Arc<Self>,
        name: &str,
        bytes: &[u8],
        time_ns: u64,
    ) -> io::Result<Staged> {
        let (mut file, mut staged) = self.create(name)?;
        staged.digest = blake3::hash(bytes).into();
        file.write_all(bytes)?;
        let time = SystemTime::UNIX_EPOCH + Duration::from_nanos(time_ns);
        file.set_times(FileTimes::new().set_modified(time))?;
        file.sync_all()?;
        Ok(staged)
    }

    /// Creates an empty file that is meant for the path `name`.
    fn create(self: &Arc<Self>, name: &str) -> io::Result<(File, Staged)> {
        let number = self.staged.fetch_add(1, Ordering::Relaxed).to_string();
        let mode = system::mode(PRIVATE);
        // Missing directories will inherit from the nearest one that exists, so the file can too.
        let mut outwards = std::iter::once(name).chain(parents(name).rev());
        let nearest = outwards.find_map(|name| locate(&self.root, name).ok());
        let nearest = nearest.as_ref().map_or(&self.root, |(found, _)| found);
        let created = create_unnamed(nearest, mode)
            .map(|file| (link_unnamed(&file, &self.incoming, &number), file));
        let (file, unnamed) = match created {
            Ok((Ok(()), file)) => (file, None),
            Ok((Err(Errno::XDEV), file)) => (file.try_clone()?, Some(file)),
            // macOS and some file systems, such as NFS, have no files without a name.
            _ => {
                let flags = OFlags::WRONLY | OFlags::CLOEXEC | OFlags::CREATE | OFlags::EXCL;
                (openat(&self.incoming, &number, flags, mode)?.into(), None)
            }
        };
        let staged = Staged {
            files: Arc::clone(self),
            name: number,
            inode: file.metadata()?.ino(),
            digest: Digest::default(),
            unnamed,
        };
        Ok((file, staged))
    }

    /// Removes a file, and parent directories that are empty then. A directory whose owner, group or mode somebody has
    /// changed stays for later files, unless `make_way`: an object needs the name of one of them.
    pub(super) fn remove(&self, name: &str, make_way: bool) -> io::Result<()> {
        match self.find(name) {
            FileStatus::File(_) | FileStatus::OtherAccess => {
                let (directory, file) = locate(&self.root, name)?;
                unlinkat(directory, file, AtFlags::empty())?;
            }
            FileStatus::Unknown(error) => return Err(error.into()),
            FileStatus::Nothing | FileStatus::Other => {}
        }
        for directory in parents(name).rev() {
            let removed = locate(&self.root, directory).and_then(|(outer, name)| {
                let found = statat(&outer, name, AtFlags::SYMLINK_NOFOLLOW)?;
                if !make_way && !self.access.would_make(&found, &fstat(&outer)?) {
                    return Ok(false);
                }
                unlinkat(outer, name, AtFlags::REMOVEDIR).map(|()| true)
            });
            if removed != Ok(true) {
                break;
            }
        }
        Ok(())
    }

    /// Warns about directories on the way to a file that its readers cannot enter, once for each. They are not changed:
    /// they may protect other files too.
    fn check_directories(&self, name: &str, warnings: &mut Vec<String>) {
        let mut checked = self.checked.lock().unwrap_or_else(PoisonError::into_inner);
        for directory in std::iter::once("").chain(parents(name)) {
            let path = self.path(directory);
            if checked.insert(directory.to_owned())
                && rustix::fs::stat(&path).is_ok_and(|found| self.access.is_locked_out_of(&found))
            {
                warnings.push(format!(
                    "{}: only its owner can enter this directory; let the readers of its files in with chown or chmod",
                    path.display()
                ));
            }
        }
    }

    /// The file whose access a new one gets, if there is one.
    fn predecessor(&self, name: &str, directory: &OwnedFd) -> io::Result<Option<File>> {
        let old = match beneath::open(&self.root, name, false) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            old => old?,
        };
        if self.access.distrusts(&fstat(&old)?, &fstat(directory)?) {
            return Err(io::Error::other(
                "it belongs to another user, in a directory that others can write to; name that user with --owner",
            ));
        }
        Ok(Some(old))
    }

    /// Syncs the directories of these files, so that new and removed files stay so after a power failure.
    pub(super) fn sync<'a>(&self, names: impl Iterator<Item = &'a str>) -> io::Result<()> {
        File::from(self.root.try_clone()?).sync_all()?;
        let directories: BTreeSet<_> = names.flat_map(parents).collect();
        for directory in directories {
            let opened = locate(&self.root, directory)
                .and_then(|(outer, name)| openat(outer, name, DIRECTORY, Mode::empty()));
            match opened {
                Ok(opened) => File::from(opened).sync_all()?,
                // The directory became empty and was removed.
                Err(Errno::NOENT | Errno::NOTDIR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

impl Staged {
    /// Gives the file its access and moves it to its path. An old file there is replaced. Returns warnings about the
    /// access.
    pub(super) fn place(self, name: &str) -> io::Result<Vec<String>> {
        let files = &self.files;
        let make = |outer: &OwnedFd, name: &str| open_or_make(outer, name, files.access);
        let (directory, file) = descend(&files.root, name, make)?;
        let path = files.path(name);
        let path = path.display();
        let mut warnings = Vec::new();
        let old = files.predecessor(name, &directory).unwrap_or_else(|error| {
            warnings.push(format!(
                "{path} does not get the owner and mode of the old file: {error}"
            ));
            None
        });
        let new = self.open()?;
        let failed = files.access.set(&new, old.as_ref(), &fstat(&directory)?)?;
        if !failed.is_empty() {
            warnings.push(format!(
                "{path} was written, but its readers may be locked out: cannot set {}",
                failed.join(", ")
            ));
        }
        if self.unnamed.is_some() {
            // No object has this name, and the mirror's own directory is on another mount.
            let remove = || unlinkat(&directory, MIRRORS_OWN, AtFlags::empty());
            let _ = remove();
            link_unnamed(&new, &directory, MIRRORS_OWN)?;
            renameat(&directory, MIRRORS_OWN, &directory, file).inspect_err(|_| {
                let _ = remove();
            })?;
        } else {
            renameat(&files.incoming, &self.name, directory, file)?;
        }
        files.check_directories(name, &mut warnings);
        Ok(warnings)
    }

    /// Opens the file to set its access. Files do not stay open: one command can change more than a process may open.
    fn open(&self) -> io::Result<File> {
        if let Some(file) = &self.unnamed {
            return file.try_clone();
        }
        let incoming = &self.files.incoming;
        // `chmod -R` on the mirror reaches this directory too. If it cannot be changed, the file system has no modes.
        if fstat(incoming)?.st_mode & 0o077 != 0 {
            let _ = fchmod(incoming, Mode::RWXU);
        }
        let file = beneath::open(incoming, &self.name, false)?;
        if file.metadata()?.ino() != self.inode {
            return Err(io::Error::other("another program replaced the new file"));
        }
        Ok(file)
    }
}

/// Opens a directory in another one, and creates it if necessary.
fn open_or_make(outer: &OwnedFd, name: &str, access: Access) -> Result<OwnedFd, Errno> {
    let open = || openat(outer, name, DIRECTORY, Mode::empty());
    match mkdirat(outer, name, system::mode(access.directory_mode())) {
        Err(Errno::EXIST) => return open(),
        made => made?,
    }
    let made = open()?;
    if let Err(error) = access.give(&made) {
        // Otherwise the next attempt would use it as it is.
        unlinkat(outer, name, AtFlags::REMOVEDIR)?;
        return Err(Errno::from_io_error(&error).unwrap_or(Errno::PERM));
    }
    Ok(made)
}

/// Creates the directories of a path that are missing. The user chose this path, so its symbolic links are followed.
fn make_with_parents(path: &Path, access: Access) -> io::Result<()> {
    if path.as_os_str().is_empty() || path.exists() {
        return Ok(());
    }
    if path.is_symlink() {
        let why = format!("the symbolic link {} leads nowhere", path.display());
        return Err(io::Error::other(why));
    }
    make_with_parents(path.parent().unwrap_or(Path::new("")), access)?;
    match DirBuilder::new().mode(access.directory_mode()).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
        made => made?,
    }
    let made = openat(CWD, path, DIRECTORY, Mode::empty())?;
    access.give(made).map_err(|error| {
        let _ = std::fs::remove_dir(path);
        io::Error::other(may_not_give(&error))
    })
}

fn may_not_give(error: &io::Error) -> String {
    format!(
        "--owner or --group cannot be set: {error}; only root can choose the owner, or a group that it is not in"
    )
}

impl Drop for Staged {
    fn drop(&mut self) {
        // Does nothing if the file was moved. If removing it fails, the next start removes it.
        let _ = unlinkat(&self.files.incoming, &self.name, AtFlags::empty());
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use rustix::fs::{XattrFlags, getxattr, setxattr};
    use tempfile::TempDir;

    use super::*;

    fn open(parent: &TempDir) -> Arc<Files> {
        Arc::new(Files::open(&parent.path().join("mirror"), Access::default()).unwrap())
    }

    #[test]
    fn placed_files_have_their_time_and_empty_directories_are_removed() {
        let parent = TempDir::new().unwrap();
        let files = open(&parent);
        for time in [7, 1_797_519_737_409_988_469] {
            let staged = files.stage("a/b/key", b"secret", time).unwrap();
            assert_ne!(files.find("a/b/key"), FileStatus::File(time));
            staged.place("a/b/key").unwrap();
            assert_eq!(files.find("a/b/key"), FileStatus::File(time));
        }
        files.sync(["a/b/key", "gone/key"].into_iter()).unwrap();
        assert!(files.has("a/b/key", b"secret").unwrap());
        assert!(!files.has("a/b/key", b"secre").unwrap());
        let mode = |path: &str| files.path(path).metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((mode("a/b/key"), mode("a")), (0o600, 0o700));

        files
            .stage("a/other", b"other", 1)
            .unwrap()
            .place("a/other")
            .unwrap();
        files.remove("a/b/key", false).unwrap();
        assert!(files.path("a/other").exists() && !files.path("a/b").exists());
        files.remove("a/other", false).unwrap();
        files.remove("a/other", false).unwrap();
        assert!(!files.path("a").exists());
    }

    #[test]
    fn no_name_reaches_a_file_outside_the_directory() {
        let parent = TempDir::new().unwrap();
        let files = open(&parent);
        let outside = parent.path().join("outside");
        std::fs::create_dir(&outside).unwrap();
        std::fs::write(outside.join("key"), "old").unwrap();
        symlink(&outside, files.path("link")).unwrap();
        symlink(outside.join("key"), files.path("key")).unwrap();
        for name in [
            "../outside/key",
            "a/../../outside/key",
            "/outside/key",
            "link/key",
            "link",
            ".hostd/index.redb",
            "",
        ] {
            assert_eq!(files.find(name), FileStatus::Other, "{name}");
            let staged = files.stage(name, b"new", 1).unwrap();
            assert!(name == "link" || staged.place(name).is_err(), "{name}");
            files.remove(name, false).unwrap();
        }
        assert_eq!(files.find("key"), FileStatus::Other);
        assert_eq!(std::fs::read(outside.join("key")).unwrap(), b"old");
        assert_eq!(std::fs::read_dir(&outside).unwrap().count(), 1);
    }

    /// An ACL in the kernel's format: the owner may read and write, and `user` may read.
    fn acl(user: u32) -> Vec<u8> {
        let entries: [(u16, u16, u32); 5] = [
            (0x01, 6, u32::MAX),
            (0x02, 4, user),
            (0x04, 0, u32::MAX),
            (0x10, 4, u32::MAX),
            (0x20, 0, u32::MAX),
        ];
        let mut bytes = 2u32.to_le_bytes().to_vec();
        for (tag, permissions, id) in entries {
            bytes.extend([tag.to_le_bytes(), permissions.to_le_bytes()].concat());
            bytes.extend(id.to_le_bytes());
        }
        bytes
    }

    fn write(files: &Arc<Files>, name: &str) {
        let warnings = files.stage(name, b"new", 1).unwrap().place(name).unwrap();
        assert_eq!(warnings, [""; 0]);
    }

    fn attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
        let mut value = [0; 256];
        let length = getxattr(path, name, &mut value[..]).ok()?;
        Some(value[..length].to_vec())
    }

    #[test]
    fn a_new_file_inherits_the_default_acl_and_an_update_keeps_the_acl_that_the_file_has() {
        const ACL: &str = "system.posix_acl_access";
        let parent = TempDir::new().unwrap();
        let files = open(&parent);
        write(&files, "tls/plain");
        let (tls, flags) = (files.path("tls"), XattrFlags::empty());
        match setxattr(&tls, "system.posix_acl_default", &acl(7), flags) {
            Err(Errno::NOTSUP) => return eprintln!("skipped: this file system has no ACLs"),
            set => set.unwrap(),
        }
        write(&files, "tls/plain");
        assert_eq!(attribute(&tls.join("plain"), ACL), None);

        write(&files, "tls/deep/key");
        let key = tls.join("deep/key");
        assert_eq!(key.metadata().unwrap().mode() & 0o777, 0o600);
        std::fs::set_permissions(&key, Permissions::from_mode(0o640)).unwrap();
        assert_eq!(attribute(&key, ACL), Some(acl(7)));

        setxattr(&key, ACL, &acl(8), flags).unwrap();
        // Without SELinux only root may set a label.
        let label = b"system_u:object_r:cert_t:s0\0";
        let _ = setxattr(&key, "security.selinux", label, flags);
        let label = attribute(&key, "security.selinux");
        write(&files, "tls/deep/key");
        assert_eq!(attribute(&key, ACL), Some(acl(8)));
        assert_eq!(attribute(&key, "security.selinux"), label);
    }

    #[test]
    fn other_users_cannot_reach_a_file_before_it_is_placed() {
        let parent = TempDir::new().unwrap();
        let files = open(&parent);
        let incoming = files.path(".hostd/incoming");
        // As after `chmod -R a+rX`.
        std::fs::set_permissions(&incoming, Permissions::from_mode(0o755)).unwrap();
        let staged = files.stage("key", b"new", 1).unwrap();
        let mode = |path: &Path| path.metadata().unwrap().mode() & 0o777;
        assert_eq!(mode(&incoming.join(&staged.name)), 0o600);
        staged.place("key").unwrap();
        assert_eq!(mode(&incoming), 0o700);
    }

    #[test]
    fn an_empty_directory_with_its_own_mode_stays_unless_it_is_in_the_way() {
        let parent = TempDir::new().unwrap();
        let files = open(&parent);
        for make_way in [false, true] {
            write(&files, "tls/key");
            std::fs::set_permissions(files.path("tls"), Permissions::from_mode(0o750)).unwrap();
            files.remove("tls/key", make_way).unwrap();
            assert_eq!(files.path("tls").exists(), !make_way);
        }
    }

    #[test]
    fn files_that_were_not_placed_are_deleted() {
        let parent = TempDir::new().unwrap();
        let files = open(&parent);
        let left = || {
            std::fs::read_dir(files.path(".hostd/incoming"))
                .unwrap()
                .count()
        };
        let staged = files.stage("key", b"new", 1).unwrap();
        assert_eq!(left(), 1);
        drop(staged);
        assert_eq!(left(), 0);
        // As after a kill.
        std::mem::forget(files.stage("key", b"new", 1).unwrap());
        files.clean().unwrap();
        assert_eq!(left(), 0);
    }
}
