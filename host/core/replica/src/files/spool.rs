//! The file for a snapshot that is being received: its chunks, each after its length.

use std::{
    fs::File,
    io::{self, BufReader, Read},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

/// Largest chunk that is accepted. A single row may be as large as a component.
pub const CHUNK_BYTES_MAX: usize = 64 << 20;

/// Size of the length before each chunk.
pub(super) const LENGTH_BYTES: usize = 4;

/// The space of a large file is freed in steps of this size.
const FREED_BYTES: u64 = 32 << 20;

/// A filled file; removed when dropped.
#[derive(Debug)]
pub struct SpoolFile(PathBuf);

fn new_path(directory: &Path) -> PathBuf {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    directory.join(format!("snapshot-{number}.incoming"))
}

impl SpoolFile {
    /// A path in `directory` for a new file.
    pub fn to_make(directory: &Path) -> Self {
        Self::at(new_path(directory))
    }

    pub(super) fn at(path: PathBuf) -> Self {
        Self(path)
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for SpoolFile {
    fn drop(&mut self) {
        if let Err(error) = remove_gradually(&self.0) {
            tracing::warn!(path = %self.0.display(), %error, "cannot remove a received snapshot");
        }
    }
}

/// Removes the name at once. Freeing gigabytes in one call would hold up every sync on the same disk, the log's too.
fn remove_gradually(path: &Path) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    std::fs::remove_file(path)?;
    let steps = file.metadata()?.len() / FREED_BYTES;
    if steps > 1 {
        // After an error, closing the file frees the rest.
        let cut = move |step| {
            file.set_len(step * FREED_BYTES)
                .and_then(|()| file.sync_data())
        };
        std::thread::Builder::new()
            .name("remove".into())
            .spawn(move || (0..steps).rev().try_for_each(cut))?;
    }
    Ok(())
}

/// Removes files of an earlier process.
pub(crate) fn clean(directory: &Path) -> io::Result<()> {
    for file in std::fs::read_dir(directory)? {
        let path = file?.path();
        let is_spool = path
            .file_name()
            .and_then(|name| name.to_str())
            .is_some_and(|name| name.starts_with("snapshot-") && name.ends_with(".incoming"));
        if is_spool {
            std::fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// The chunks of a filled file.
pub(crate) fn read(path: &Path) -> io::Result<impl Iterator<Item = io::Result<Vec<u8>>>> {
    let mut reader = BufReader::new(File::open(path)?);
    Ok(std::iter::from_fn(move || {
        next_chunk(&mut reader).transpose()
    }))
}

fn next_chunk(reader: &mut impl Read) -> io::Result<Option<Vec<u8>>> {
    let mut header = [0; LENGTH_BYTES];
    match reader.read_exact(&mut header) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        other => other?,
    }
    let length = u32::from_le_bytes(header) as usize;
    if length > CHUNK_BYTES_MAX {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("a chunk of {length} bytes"),
        ));
    }
    let mut chunk = vec![0; length];
    reader.read_exact(&mut chunk)?;
    Ok(Some(chunk))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_file_loses_its_name_at_once_and_is_then_truncated() {
        let directory = tempfile::tempdir().unwrap();
        let spool = SpoolFile::to_make(directory.path());
        let file = File::create(spool.path()).unwrap();
        file.set_len(3 * FREED_BYTES + 1).unwrap();
        drop(spool);
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
        assert!((0..6_000).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(10));
            file.metadata().unwrap().len() == 0
        }));
    }

    #[test]
    fn leftovers_of_an_earlier_process_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("snapshot-9.incoming"), b"x").unwrap();
        std::fs::write(directory.path().join("state.redb"), b"x").unwrap();
        clean(directory.path()).unwrap();
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
