//! The file for a snapshot that is being received: its chunks, each after its length.

use std::{
    fs::File,
    io::{self, BufReader, BufWriter, Read, Write},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

/// Largest chunk that is accepted. A single row may be as large as a component.
pub(crate) const CHUNK_BYTES_MAX: usize = 64 << 20;

/// A file being filled. It is removed when this is dropped before [`Spool::finish`].
#[derive(Debug)]
pub(crate) struct Spool {
    writer: BufWriter<File>,
    file: SpoolFile,
}

impl Spool {
    /// A new file in `directory`.
    pub(crate) fn create(directory: &Path) -> io::Result<Self> {
        let path = new_path(directory);
        let writer = BufWriter::new(File::create(&path)?);
        Ok(Self {
            writer,
            file: SpoolFile(path),
        })
    }

    /// Adds a chunk.
    pub(crate) fn push(&mut self, chunk: &[u8]) -> io::Result<()> {
        let length = u32::try_from(chunk.len()).map_err(io::Error::other)?;
        self.writer.write_all(&length.to_le_bytes())?;
        self.writer.write_all(chunk)
    }

    /// Ends the file after the last chunk.
    pub(crate) fn finish(mut self) -> io::Result<SpoolFile> {
        self.writer.flush()?;
        Ok(self.file)
    }
}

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
        Self(new_path(directory))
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
    let mut header = [0; 4];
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
    fn chunks_are_read_back_and_the_file_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        drop(Spool::create(directory.path()).unwrap());
        let mut spool = Spool::create(directory.path()).unwrap();
        let chunks = [vec![1; 300_000], vec![], vec![2; 3]];
        for chunk in &chunks {
            spool.push(chunk).unwrap();
        }
        let file = spool.finish().unwrap();
        let read: Vec<_> = read(file.path()).unwrap().map(Result::unwrap).collect();
        assert_eq!(read, chunks);
        drop(file);
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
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
