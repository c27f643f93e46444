//! Reads a snapshot's chunks, and keeps those that the receiver may still lose.

use std::collections::VecDeque;

use crate::{
    files::partial::{Prefix, SYNC_BYTES},
    pace::WriterMode,
};

/// Bytes that are sent ahead of the receiver's disk.
const WINDOW_BYTES: u64 = 4 * SYNC_BYTES;

type Chunks = Box<dyn Iterator<Item = Result<Vec<u8>, String>> + Send>;

/// A cursor in a snapshot that can go back to any chunk that is not confirmed.
pub(super) struct Window {
    /// `None` after an error.
    chunks: Option<Chunks>,
    mode: WriterMode,
    /// The unconfirmed chunks, each with the prefix before it.
    kept: VecDeque<(Prefix, Vec<u8>)>,
    /// All chunks that were read.
    read: Prefix,
    /// Bytes before the cursor.
    pub(super) sent_bytes: u64,
}

impl Window {
    pub(super) fn new(chunks: Chunks, mode: WriterMode) -> Self {
        Self {
            chunks: Some(chunks),
            mode,
            kept: VecDeque::new(),
            read: Prefix::default(),
            sent_bytes: 0,
        }
    }

    /// The chunk at the cursor; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<u8>>, String> {
        if self.sent_bytes == self.read.bytes {
            self.read_one().await?;
        }
        let mut kept = self.kept.iter();
        let found = kept.rfind(|(before, _)| before.bytes == self.sent_bytes);
        let chunk = found.map(|(_, chunk)| chunk.clone());
        self.sent_bytes += chunk.as_ref().map_or(0, Vec::len) as u64;
        Ok(chunk)
    }

    /// Reads a chunk beside the threads that serve clients. Returns false at the end.
    async fn read_one(&mut self) -> Result<bool, String> {
        let (mut chunks, before) = (self.chunks.take().ok_or("it has failed before")?, self.read);
        let reading = self.mode.beside(move || {
            let chunk = chunks.next().transpose()?;
            if chunk.is_none() {
                // The reader keeps its checkpoint on disk and the indexes in memory, and the installation may take long.
                chunks = Box::new(std::iter::empty());
            }
            Ok::<_, String>((chunks, chunk.map(|chunk| (before.and(&chunk), chunk))))
        });
        let (chunks, chunk) = reading.await.ok_or("the thread has ended")??;
        self.chunks = Some(chunks);
        let Some((after, chunk)) = chunk else {
            return Ok(false);
        };
        self.read = after;
        self.kept.push_back((before, chunk));
        Ok(true)
    }

    /// Moves the cursor behind `prefix`. Returns false if that is too far back, or not of this snapshot.
    pub(super) async fn seek(&mut self, prefix: Prefix) -> Result<bool, String> {
        // The receiver has these chunks from another leader.
        while self.read.bytes < prefix.bytes && self.read_one().await? {
            self.kept.clear();
        }
        self.sent_bytes = prefix.bytes;
        Ok(self.read == prefix || self.kept.iter().any(|(before, _)| *before == prefix))
    }

    /// Drops the chunks that begin in the first `bytes`.
    pub(super) fn confirm(&mut self, bytes: u64) {
        let bytes = bytes.min(self.sent_bytes);
        self.kept.retain(|(before, _)| before.bytes >= bytes);
    }

    /// Whether the next chunk has to wait for a confirmation.
    pub(super) fn is_full(&self) -> bool {
        let oldest = self.kept.front();
        oldest.is_some_and(|(before, _)| self.sent_bytes >= before.bytes + WINDOW_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn the_reader_is_dropped_after_its_last_chunk() {
        let state = Arc::new(7_u8);
        let pinned = Arc::downgrade(&state);
        let chunks = (0..2_u8).map(move |number| Ok(vec![number, *state]));
        let mut window = Window::new(Box::new(chunks), WriterMode::Thread);
        while window.next().await.unwrap().is_some() {}
        assert_eq!(pinned.strong_count(), 0);
        assert!(window.seek(Prefix::default()).await.unwrap());
        assert_eq!(window.next().await.unwrap(), Some(vec![0, 7]));
    }

    #[tokio::test]
    async fn a_copy_resumes_only_after_its_own_unconfirmed_or_later_chunks() {
        let chunks = (0..9_u8).map(|number| Ok(vec![number]));
        let mut window = Window::new(Box::new(chunks), WriterMode::Thread);
        let prefix = |count: u8| (0..count).fold(Prefix::default(), |all, one| all.and(&[one]));
        for _ in 0..5 {
            window.next().await.unwrap();
        }
        window.confirm(2);
        assert!(!window.seek(prefix(1)).await.unwrap());
        assert!(!window.seek(prefix(2).and(&[77])).await.unwrap());
        for count in [2, 5, 3, 8] {
            assert!(window.seek(prefix(count)).await.unwrap());
            assert_eq!(window.next().await.unwrap(), Some(vec![count]));
        }
        assert_eq!(window.next().await.unwrap(), None);
        assert!(!window.seek(prefix(10)).await.unwrap());
    }
}
