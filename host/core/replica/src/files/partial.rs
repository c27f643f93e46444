//! The part of a snapshot that has arrived. It outlives its connection and the process, so that a broken copy resumes.

use std::{
    fs::File,
    io::{self, Write},
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, OwnedMutexGuard, watch};

use super::spool::{self, LENGTH_BYTES, SpoolFile};

/// Bytes after which the file is synced.
pub(crate) const SYNC_BYTES: u64 = 4 << 20;

/// Identifies the first chunks of a snapshot by their content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prefix {
    /// Size of the chunks together.
    pub(crate) bytes: u64,
    hash: [u8; 32],
}

impl Prefix {
    /// The prefix with one more chunk.
    pub(crate) fn and(self, chunk: &[u8]) -> Self {
        Self {
            bytes: self.bytes + chunk.len() as u64,
            hash: blake3::keyed_hash(&self.hash, chunk).into(),
        }
    }
}

/// A spool file that is being filled.
#[derive(Debug)]
pub(crate) struct Partial {
    /// Log index of the snapshot.
    pub(crate) index: u64,
    pub(crate) prefix: Prefix,
    /// Bytes of the chunks that are durable.
    pub(crate) synced_bytes: u64,
    path: PathBuf,
    file: File,
}

impl Partial {
    /// Opens the file of the snapshot at `index` after its last whole chunk, and removes those of other snapshots.
    pub(crate) fn open(directory: &Path, index: u64) -> io::Result<Self> {
        remove(directory, |other| other != index)?;
        let path = directory.join(format!("snapshot-{index}.partial"));
        let file = File::options().create(true).append(true).open(&path)?;
        let (mut prefix, mut length) = (Prefix::default(), 0);
        // A power cut can leave zeros. The sender notices other damage by the hash.
        let chunks = spool::read(&path)?.map_while(Result::ok);
        for chunk in chunks.take_while(|chunk| !chunk.is_empty()) {
            prefix = prefix.and(&chunk);
            length += (LENGTH_BYTES + chunk.len()) as u64;
        }
        file.set_len(length)?;
        Ok(Self {
            index,
            prefix,
            synced_bytes: 0,
            path,
            file,
        })
    }

    /// Removes all chunks.
    pub(crate) fn clear(&mut self) -> io::Result<()> {
        (self.prefix, self.synced_bytes) = (Prefix::default(), 0);
        self.file.set_len(0)
    }

    /// Adds a chunk.
    pub(crate) fn push(&mut self, chunk: &[u8]) -> io::Result<()> {
        let length = u32::try_from(chunk.len()).map_err(io::Error::other)?;
        self.file.write_all(&length.to_le_bytes())?;
        self.file.write_all(chunk)?;
        self.prefix = self.prefix.and(chunk);
        if self.prefix.bytes - self.synced_bytes >= SYNC_BYTES {
            self.file.sync_data()?;
            self.synced_bytes = self.prefix.bytes;
        }
        Ok(())
    }

    /// Ends the copy. The file is removed when the result is dropped.
    pub(crate) fn finish(self) -> SpoolFile {
        SpoolFile::at(self.path)
    }
}

/// Removes the files of the snapshots whose log index is selected.
fn remove(directory: &Path, selects: impl Fn(u64) -> bool) -> io::Result<()> {
    let index_of = |path: &Path| -> Option<u64> {
        let name = path.file_name()?.to_str()?.strip_prefix("snapshot-")?;
        name.strip_suffix(".partial")?.parse().ok()
    };
    for file in std::fs::read_dir(directory)? {
        let path = file?.path();
        if index_of(&path).is_some_and(&selects) {
            std::fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Gives a node's partial snapshot to one sender at a time.
#[derive(Clone, Debug)]
pub(crate) struct Incoming {
    directory: PathBuf,
    partial: Arc<Mutex<Option<Partial>>>,
    wanted: watch::Sender<()>,
}

/// The right to receive a snapshot.
#[derive(Debug)]
pub(crate) struct Turn {
    pub(crate) partial: OwnedMutexGuard<Option<Partial>>,
    /// Changes when a newer stream waits for its turn.
    pub(crate) wanted: watch::Receiver<()>,
}

impl Incoming {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            partial: Arc::default(),
            wanted: watch::Sender::new(()),
        }
    }

    /// Asks older streams to end, and waits for them.
    pub(crate) async fn turn(&self) -> Turn {
        self.wanted.send_replace(());
        let wanted = self.wanted.subscribe();
        let partial = Arc::clone(&self.partial).lock_owned().await;
        Turn { partial, wanted }
    }

    /// Removes a broken copy that the state has overtaken, because another leader still had the log.
    pub(crate) fn discard_up_to(&self, checkpoint: u64) {
        let Ok(mut partial) = self.partial.try_lock() else {
            return;
        };
        partial.take_if(|partial| partial.index <= checkpoint);
        if let Err(error) = remove(&self.directory, |index| index <= checkpoint) {
            tracing::warn!(%error, "cannot remove a partly received snapshot");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_continues_after_its_last_whole_chunk() {
        let directory = tempfile::tempdir().unwrap();
        let chunks = [vec![1; 300_000], vec![2; 3]];
        for torn in [&[9_u8, 0, 0, 0, 7][..], &[9], &[0; 64]] {
            let mut partial = Partial::open(directory.path(), 5).unwrap();
            partial.push(&chunks[0]).unwrap();
            partial.file.write_all(torn).unwrap();
            let mut resumed = Partial::open(directory.path(), 5).unwrap();
            assert_eq!(resumed.prefix, partial.prefix);
            resumed.push(&chunks[1]).unwrap();
            let file = resumed.finish();
            assert!(
                spool::read(file.path())
                    .unwrap()
                    .map(Result::unwrap)
                    .eq(chunks.clone())
            );
        }
    }

    #[test]
    fn a_copy_is_removed_by_another_one_or_by_a_newer_state() {
        let directory = tempfile::tempdir().unwrap();
        let files = || std::fs::read_dir(directory.path()).unwrap().count();
        Partial::open(directory.path(), 5).unwrap();
        Partial::open(directory.path(), 7).unwrap();
        assert_eq!(files(), 1);
        let incoming = Incoming::new(directory.path().to_owned());
        incoming.discard_up_to(6);
        assert_eq!(files(), 1);
        incoming.discard_up_to(7);
        assert_eq!(files(), 0);
    }
}
