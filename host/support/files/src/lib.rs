//! Makes the files and directories that hostd keeps, and reads those that people name. [`system`] has what differs between
//! operating systems.
//!
//! Administrators run commands as root on the data of a service that has a user of its own. So a file or directory that root
//! makes is given to the owner of the directory that it is made in. Otherwise the service could not read it.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod read;
pub mod system;

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

pub use read::{TEXT_BYTES_MAX, read, read_from};

/// Makes a directory that only its owner can open, and its parents, which others can open. Leaves an existing one alone.
///
/// # Errors
/// A directory cannot be made, or there is a file in its place.
pub fn create_private(directory: &Path) -> io::Result<()> {
    create_directory(directory, 0o700)
}

fn create_directory(directory: &Path, mode: u32) -> io::Result<()> {
    let create = || DirBuilder::new().mode(mode).create(directory);
    let created = match create() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            create_directory(directory_of(directory), 0o777)?;
            create()
        }
        created => created,
    };
    match created {
        Ok(()) => {
            if let Ok(made) = File::open(directory) {
                give_to_owner_of(directory_of(directory), &made, directory);
            }
            Ok(())
        }
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && directory.is_dir() => Ok(()),
        Err(error) => Err(error),
    }
}

/// Opens a file, or makes it, with the given options.
///
/// # Errors
/// As [`OpenOptions::open`].
pub fn open(path: &Path, options: &OpenOptions) -> io::Result<File> {
    let file = options.open(path)?;
    give_to_owner_of(directory_of(path), &file, path);
    Ok(file)
}

/// Makes a file, or empties it, for writing.
///
/// # Errors
/// As [`File::create`].
pub fn create(path: &Path) -> io::Result<File> {
    open(
        path,
        OpenOptions::new().write(true).create(true).truncate(true),
    )
}

/// Replaces a file, or makes it. Readers see the old content or the new one and never a part, also after a power failure.
/// Two writers of one path must exclude each other.
///
/// # Errors
/// The file cannot be written. The old one is still there then.
pub fn replace_file(path: &Path, contents: &str, mode: u32) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = PathBuf::from(temporary);
    // A writer that died may have left one, with any mode.
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut new = OpenOptions::new();
    new.create_new(true).write(true).mode(mode);
    let mut file = open(&temporary, &new)?;
    file.write_all(contents.as_bytes())?;
    file.sync_all()?;
    rename_durably(&temporary, path)
}

/// Renames a file or directory, and returns once a power failure cannot undo it. Both paths must be in the same directory.
///
/// # Errors
/// It cannot be renamed, or the directory cannot be synced.
pub fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    File::open(directory_of(to))?.sync_all()
}

/// Gives root's file or directory at `path`, opened as `made`, to the owner of `directory`. Where root may not give files
/// away, as in some containers, it stays root's.
pub fn give_to_owner_of(directory: &Path, made: &File, path: &Path) {
    let (Ok(directory), Ok(made_is), Ok(named)) = (
        fs::metadata(directory),
        made.metadata(),
        fs::symlink_metadata(path),
    ) else {
        return;
    };
    // The directory's owner could have put a link here that leads to a file of root's elsewhere.
    let is_link = (made_is.dev(), made_is.ino()) != (named.dev(), named.ino())
        || (made_is.is_file() && made_is.nlink() > 1);
    if made_is.uid() == 0 && directory.uid() != 0 && !is_link {
        let _ = fchown(made, Some(directory.uid()), Some(directory.gid()));
    }
}

fn directory_of(path: &Path) -> &Path {
    path.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, chown, symlink};

    use super::*;

    const SERVICE: u32 = 65_532;

    /// A directory of the service's user. Only root can give it away; for others it stays their own.
    fn of_service() -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let _ = chown(directory.path(), Some(SERVICE), Some(SERVICE));
        directory
    }

    fn owner(path: &Path) -> (u32, u32) {
        let found = fs::metadata(path).unwrap();
        (found.uid(), found.gid())
    }

    #[test]
    fn the_owner_of_the_directory_gets_what_root_makes() {
        let directory = of_service();
        let node = directory.path().join("new/data/node-1");
        create_private(&node).unwrap();
        replace_file(&node.join("members"), "1 a:1 voter\n", 0o600).unwrap();
        open(
            &node.join("lock"),
            OpenOptions::new().create(true).append(true),
        )
        .unwrap();
        for name in [
            "new",
            "new/data",
            "new/data/node-1",
            "new/data/node-1/members",
            "new/data/node-1/lock",
        ] {
            let path = directory.path().join(name);
            assert_eq!(owner(&path), owner(directory.path()), "{name}");
        }
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&node), 0o700);
        assert_eq!(mode(&node.join("members")), 0o600);
        assert_eq!(fs::read(node.join("members")).unwrap(), b"1 a:1 voter\n");
    }

    #[test]
    fn the_owner_of_a_linked_file_is_not_changed() {
        let (directory, elsewhere) = (of_service(), tempfile::tempdir().unwrap());
        let secret = elsewhere.path().join("secret");
        fs::write(&secret, "secret").unwrap();
        let before = owner(&secret);
        let (soft, hard) = (directory.path().join("soft"), directory.path().join("hard"));
        symlink(&secret, &soft).unwrap();
        fs::hard_link(&secret, &hard).unwrap();
        for link in [&soft, &hard] {
            open(link, OpenOptions::new().create(true).append(true)).unwrap();
            assert_eq!(owner(&secret), before, "{link:?}");
        }
    }

    #[test]
    fn a_file_in_place_of_a_directory_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        fs::write(&file, "").unwrap();
        assert!(create_private(&file).is_err());
        assert!(create_private(&file.join("node-1")).is_err());
        assert!(create_private(directory.path()).is_ok());
    }
}
