//! The file for a snapshot that is being received: its chunks, each after its length.

use std::{
    fs::File,
    io::{self, BufReader, Read},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

/// Largest chunk that is accepted. A single row may be as large as a component.
pub(crate) const CHUNK_BYTES_MAX: usize = 64 << 20;

/// Size of the length before each chunk.
pub(super) const LENGTH_BYTES: usize = 4;

/// A filled file; removed when dropped.
#[derive(Debug)]
pub(crate) struct SpoolFile(PathBuf);

fn new_path(directory: &Path) -> PathBuf {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    directory.join(format!("snapshot-{number}.incoming"))
}

impl SpoolFile {
    /// A path in `directory` for a new file.
    pub(crate) fn to_make(directory: &Path) -> Self {
        Self::at(new_path(directory))
    }

    pub(super) fn at(path: PathBuf) -> Self {
        Self(path)
    }

    /// Where it is.
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for SpoolFile {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_file(&self.0) {
            tracing::warn!(path = %self.0.display(), %error, "cannot remove a received snapshot");
        }
    }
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
    fn leftovers_of_an_earlier_process_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("snapshot-9.incoming"), b"x").unwrap();
        std::fs::write(directory.path().join("state.redb"), b"x").unwrap();
        clean(directory.path()).unwrap();
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
