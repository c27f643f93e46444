//! The files of a pki directory: their names and modes, and the lock for processes that make the directory at the same time.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use hostd_files::TEXT_BYTES_MAX;
pub use hostd_files::{rename_durably, replace_file};
use hostd_protocol::NodeId;
use rustix::fs::OFlags;

use crate::{PkiError, pem};

/// The CA's certificate.
pub const CA_FILE: &str = "ca.pem";

/// The CA's private key.
pub const CA_KEY_FILE: &str = "ca-key.pem";

const LOCK_FILE: &str = ".lock";

/// The name of a node's files, without their ending.
pub fn node_stem(id: NodeId) -> String {
    format!("node-{id}")
}

/// The file of a certificate: `stem` is `node-N` or a client's name.
pub fn certificate_file(directory: &Path, stem: &str) -> PathBuf {
    directory.join(format!("{stem}.pem"))
}

/// The file of a certificate's private key.
pub fn key_file(directory: &Path, stem: &str) -> PathBuf {
    directory.join(format!("{stem}-key.pem"))
}

/// Makes the directory, with its parents, open to its owner only. Leaves an existing one alone.
pub(crate) fn create_directory(directory: &Path) -> Result<(), PkiError> {
    hostd_files::create_private(directory).map_err(PkiError::io("create", directory))
}

/// Waits for the directory's lock. It is held until the returned file is dropped; the operating system releases it if the
/// process dies.
pub(crate) fn lock(directory: &Path) -> Result<File, PkiError> {
    let path = directory.join(LOCK_FILE);
    let mut options = OpenOptions::new();
    options.create(true).truncate(false).write(true).mode(0o600);
    // A link would make root create its target, anywhere.
    options.custom_flags(OFlags::NOFOLLOW.bits().cast_signed());
    let file = hostd_files::open(&path, &options).map_err(PkiError::io("create", &path))?;
    file.lock().map_err(PkiError::io("lock", &path))?;
    Ok(file)
}

/// [`replace_file`] in a pki directory, whose lock the caller holds.
pub(crate) fn write(path: &Path, contents: &str, mode: u32) -> Result<(), PkiError> {
    replace_file(path, contents, mode).map_err(PkiError::io("write", path))
}

/// The text of a PEM file, or `None` when there is no file.
pub(crate) fn read(path: &Path) -> Result<Option<String>, PkiError> {
    match hostd_files::read(path, TEXT_BYTES_MAX) {
        Ok(file) => pem::decode(&file)
            .map(Some)
            .map_err(|why| PkiError::malformed(path, why)),
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            ) =>
        {
            Ok(None)
        }
        Err(error) => Err(PkiError::io("read", path)(error)),
    }
}

/// A warning if users can read a private key who need not. A key that belongs to somebody else, such as root, can only be
/// shared with this process through its group.
pub(crate) fn warn_if_readable_by_others(key: &Path) -> Option<String> {
    let file = fs::metadata(key).ok()?;
    let mode = file.permissions().mode() & 0o777;
    let own_user = rustix::process::geteuid().as_raw();
    let too_open = if file.uid() == own_user { 0o077 } else { 0o007 };
    (mode & too_open != 0).then(|| {
        format!(
            "other users of this machine can read the private key {0} (mode {mode:03o}); close it with `chmod 600 {0}`",
            key.display()
        )
    })
}

/// The text of the CA file.
pub(crate) fn read_authorities(path: &Path) -> Result<String, PkiError> {
    read(path)?.ok_or_else(|| PkiError::NoAuthority(path.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_of_the_directory_gets_what_root_writes() {
        let directory = tempfile::tempdir().unwrap();
        // Only root can give the directory away; for others it stays their own.
        let _ = std::os::unix::fs::chown(directory.path(), Some(65_532), Some(65_532));
        let key = directory.path().join("node-1-key.pem");
        replace_file(&key, "key", 0o600).unwrap();
        drop(lock(directory.path()).unwrap());
        let owner = |path: &Path| fs::metadata(path).unwrap().uid();
        assert_eq!(owner(&key), owner(directory.path()));
        assert_eq!(
            owner(&directory.path().join(LOCK_FILE)),
            owner(directory.path())
        );
    }

    #[test]
    fn a_file_that_is_too_large_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let ca = directory.path().join(CA_FILE);
        File::create(&ca).unwrap().set_len(1 << 30).unwrap();
        let refused = read(&ca).unwrap_err().to_string();
        assert!(
            refused.contains("ca.pem: it has more than 16 MiB"),
            "{refused}"
        );
    }

    #[test]
    fn a_link_in_place_of_the_lock_makes_no_file_elsewhere() {
        let (directory, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let target = elsewhere.path().join("new");
        std::os::unix::fs::symlink(&target, directory.path().join(LOCK_FILE)).unwrap();
        let refused = lock(directory.path()).unwrap_err().to_string();
        assert!(refused.contains(LOCK_FILE), "{refused}");
        assert!(!target.exists());
    }
}
