//! What the tasks of the uploading node share: the archive, and its list of objects.

use std::{
    collections::BTreeSet,
    io,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    time::Duration,
};

use bytes::Bytes;
use hostd_archive::{Archive, Hashes, Name, ReadError, Segment, Timeline};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::Archiver;
use crate::{archiving::Archiving, pace::WriterMode, state::State};

/// Pause between two looks for work.
pub(super) const POLL: Duration = Duration::from_millis(200);

/// Pause after a failed attempt.
pub(super) const RETRY: Duration = Duration::from_secs(1);

pub(super) struct Uploader<'a> {
    pub(super) archiver: &'a Archiver,
    pub(super) archiving: &'a Archiving,
    pub(super) archive: Archive,
    pub(super) known: Mutex<Known>,
}

#[derive(Default)]
pub(super) struct Known {
    pub(super) timeline: Timeline,
    /// Whether all objects were listed, and not only the end of the log.
    pub(super) is_listed: bool,
    /// Whether the archive has another history than this node.
    pub(super) is_forked: bool,
    /// Overlapping segments that were found to be of one history.
    pub(super) compared: BTreeSet<Vec<Segment>>,
    /// Since when no checkpoint could be confirmed.
    pub(super) unconfirmed_since: Option<Instant>,
    /// While the archive is listed: the objects that became known since that began.
    pub(super) meanwhile: Option<Vec<(Name, u64)>>,
}

impl Known {
    pub(super) fn insert(&mut self, name: Name, bytes: u64) {
        if let Some(meanwhile) = &mut self.meanwhile {
            meanwhile.push((name.clone(), bytes));
        }
        self.timeline.insert(name, bytes);
    }
}

/// Index of the first entry after the checkpoint on this node's disk.
pub(super) fn durable_end(state: &State) -> u64 {
    let position = state.progress().durable.borrow().position;
    position.map_or(0, |position| position.index + 1)
}

/// Runs blocking work. A panic continues in the caller, so that a failed assertion is never retried as a failed upload.
async fn beside<T: Send + 'static>(
    mode: &WriterMode,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let done = mode.beside(|| catch_unwind(AssertUnwindSafe(work))).await;
    let done = done.ok_or_else(|| io::Error::other("the node is stopping"))?;
    done.unwrap_or_else(|panic| resume_unwind(panic))
}

pub(super) async fn until(is_met: impl Fn() -> bool) {
    while !is_met() {
        sleep(POLL).await;
    }
}

impl<'a> Uploader<'a> {
    pub(super) fn new(archiver: &'a Archiver, archiving: &'a Archiving, archive: Archive) -> Self {
        Self {
            archiver,
            archiving,
            archive,
            known: Mutex::default(),
        }
    }

    pub(super) fn timeline<T>(&self, read: impl FnOnce(&Timeline) -> T) -> T {
        read(&self.known.lock().timeline)
    }

    /// Runs work on a thread that serves no clients.
    pub(super) async fn beside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        beside(&self.archiver.cluster.config().mode, work).await
    }

    /// A function that compresses and encrypts the content of an object.
    pub(super) fn sealer(
        &self,
    ) -> impl Fn(&Name, &[u8], &Hashes) -> io::Result<Bytes> + Send + use<> {
        let archive = self.archive.clone();
        let recipients = self.archiving.settings.recipients.clone();
        move |name, content, hashes| {
            hostd_archive::seal(&archive.path(name), content, hashes, &recipients)
        }
    }

    /// Reads an object back, and compares its checksum. The outer error is the store's.
    pub(super) async fn read_back(&self, name: Name) -> io::Result<Result<Hashes, ReadError>> {
        let (archive, sealed) = (self.archive.clone(), self.archive.get(&name).await?);
        self.beside(move || Ok(archive.open(&name, sealed, None).map(|it| it.hashes)))
            .await
    }

    /// Fails if this node must not change the archive.
    pub(super) fn check_allowed(&self) -> io::Result<()> {
        let reason = if self.archiver.state.quarantined() {
            "this node's state differs from the majority's"
        } else if self.known.lock().is_forked {
            "the archive has entries that this cluster lacks, so its data directories were copied or rolled back. Stop \
             any copy, and start the nodes with a new --backup-to. After a rollback, get the entries with `hostctl backup restore`"
        } else {
            return Ok(());
        };
        Err(io::Error::other(reason))
    }

    /// Makes one attempt to store an object.
    pub(super) async fn put(&self, name: Name, sealed: Bytes) -> io::Result<()> {
        self.check_allowed()?;
        let bytes = sealed.len() as u64;
        self.archive.put(&name, sealed).await?;
        self.archiving.state.lock().report.status.uploaded_bytes += bytes;
        self.known.lock().insert(name, bytes);
        self.publish();
        Ok(())
    }

    /// Index of the first entry that this node has and the archive is to keep.
    pub(super) fn first_entry(&self) -> u64 {
        let first = self.archiver.log.reader().first();
        first.unwrap_or(0).max(self.timeline(Timeline::start))
    }

    /// Says how far the archive is, so that the members release what they keep for it.
    pub(super) fn publish(&self) {
        let first = self.first_entry();
        let known = self.known.lock();
        let timeline = &known.timeline;
        let mut log = timeline.logged_around(first);
        let state = &mut *self.archiving.state.lock();
        if !log.is_empty() {
            state.seen_end = state.seen_end.max(log.end);
        }
        if log.start <= timeline.start() {
            log.start = 0;
        }
        let report = &mut state.report;
        let archived = &mut report.archived;
        if known.is_listed {
            let mut coverage = timeline.coverage();
            // A snapshot can be ahead of entries that are on their way.
            coverage.gaps.retain(|gap| gap.first < log.end);
            let ends = coverage.restorable.iter().map(|it| it.last.index + 1);
            archived.restorable_end = ends.max().unwrap_or(0).min(log.end);
            let newest = timeline.checkpoints(0..u64::MAX).next_back();
            archived.rows_end = newest.map_or(0, |(end, _)| end);
            report.status.coverage = Some(coverage);
            self.archiving.changes.release_before(archived.rows_end);
        } else if archived.restorable_end > log.start && archived.restorable_end == archived.log.end
        {
            archived.restorable_end = log.end;
        }
        archived.log = log;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[should_panic(expected = "an assertion")]
    async fn a_panic_on_another_thread_is_not_a_failed_upload() {
        drop(beside::<()>(&WriterMode::Thread, || panic!("an assertion")).await);
    }
}
