//! Opens files below a directory and never outside of it. The cluster chooses their names, and other users may write to
//! the directory.
//!
//! Each directory on the way is opened from its parent, without following symbolic links. So no file outside is reached,
//! even if somebody replaces a directory by a link meanwhile.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;

use rustix::fs::{Mode, OFlags, openat};
use rustix::io::{Errno, Result};

use crate::secrets::names;

/// How a directory is opened.
pub(crate) const DIRECTORY: OFlags = OFlags::DIRECTORY
    .union(OFlags::NOFOLLOW)
    .union(OFlags::CLOEXEC);

/// Opens the directory that contains `name`, and returns it with the last part of the name.
pub(crate) fn locate<'a>(root: &OwnedFd, name: &'a str) -> Result<(OwnedFd, &'a str)> {
    descend(root, name, |directory, step| {
        openat(directory, step, DIRECTORY, Mode::empty())
    })
}

/// Opens a regular file for reading, and a symbolic link only with `follow_link`. Anything else is refused.
pub(crate) fn open(root: &OwnedFd, name: &str, follow_link: bool) -> io::Result<File> {
    let (directory, file) = locate(root, name)?;
    // Without `NONBLOCK`, opening a named pipe would wait for its writer.
    let mut flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    flags.set(OFlags::NOFOLLOW, !follow_link);
    let file = File::from(openat(directory, file, flags, Mode::empty())?);
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    Ok(file)
}

/// As [`locate`], with `open` to get from each directory to the next one.
pub(crate) fn descend<'a>(
    root: &OwnedFd,
    name: &'a str,
    mut open: impl FnMut(&OwnedFd, &str) -> Result<OwnedFd>,
) -> Result<(OwnedFd, &'a str)> {
    names::check(name).map_err(|_| Errno::INVAL)?;
    let mut directory = openat(root, ".", DIRECTORY, Mode::empty())?;
    let mut steps = name.split('/').peekable();
    loop {
        let step = steps.next().unwrap_or_default();
        if steps.peek().is_none() {
            return Ok((directory, step));
        }
        directory = open(&directory, step)?;
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use tempfile::TempDir;

    use super::*;

    #[test]
    fn only_regular_files_below_the_directory_are_read() {
        let parent = TempDir::new().unwrap();
        let (root, outside) = (parent.path().join("root"), parent.path().join("outside"));
        std::fs::create_dir_all(root.join("directory")).unwrap();
        std::fs::create_dir(&outside).unwrap();
        std::fs::write(root.join("directory/key"), "inside").unwrap();
        std::fs::write(outside.join("key"), "outside").unwrap();
        symlink(outside.join("key"), root.join("link")).unwrap();
        symlink(&outside, root.join("linked")).unwrap();
        let root = OwnedFd::from(File::open(root).unwrap());
        let read = |name, follow| open(&root, name, follow).and_then(io::read_to_string).ok();
        assert_eq!(read("directory/key", false).as_deref(), Some("inside"));
        assert_eq!(read("link", true).as_deref(), Some("outside"));
        assert_eq!(read("link", false), None);
        for follow in [false, true] {
            assert_eq!(read("linked/key", follow), None);
            assert_eq!(read("directory", follow), None);
        }
    }
}
