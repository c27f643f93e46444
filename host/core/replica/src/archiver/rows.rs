//! Uploads changed rows and snapshots, once a majority has confirmed their digests.

use std::{io, time::Duration};

use hostd_archive::{Hashes, Name, RowSet, Timeline};
use hostd_machine::{ChangedCursor, Fault};
use tokio::time::{Instant, sleep, timeout};

use super::uploader::{POLL, RETRY, Uploader, durable_end, until};
use crate::{
    archived::{self, Head},
    tasks::{divergence, purge},
};

const CHANGES: &str = "upload changed rows";
const SNAPSHOT: &str = "upload a snapshot";

/// An upload is given up when a part fails or hangs for so long. Its rows keep disk space from being reused.
const PART_TIMEOUT: Duration = Duration::from_mins(5);

/// How long a snapshot waits for the entries and the changed rows before it.
const ORDER_TIMEOUT: Duration = Duration::from_secs(10);

/// How long checkpoints may stay unconfirmed before that is an error.
const CONFIRM_TIMEOUT: Duration = Duration::from_mins(1);

/// While the log makes every moment restorable, a snapshot is followed by a pause so many times as long.
const REST_FACTOR: u32 = 4;

/// How long a new uploader waits for a checkpoint before it asks for one, unless half of the retention period is less.
const RENEW_AFTER: Duration = Duration::from_hours(1);

impl Uploader<'_> {
    /// Changed rows go after their entries and after the rows before them. So if either is missing, it was lost.
    pub(super) async fn upload_changes(&self) {
        until(|| self.known.lock().is_listed).await;
        loop {
            let next = self.archiving.changes.first().filter(|rows| {
                let index = rows.position.index;
                self.has_logged(index)
                    && self
                        .timeline(|it| it.is_reachable(rows.first) && !it.is_reachable(index + 1))
            });
            let Some(rows) = next else {
                self.archiving.state.lock().errors.remove(CHANGES);
                sleep(POLL).await;
                continue;
            };
            let head = Head {
                position: rows.position,
                digest: rows.digest,
            };
            let set = self.new_set(Some(rows.first), head, rows.time);
            let mut cursor = ChangedCursor::default();
            let fill = move |out: &mut Vec<u8>, bytes| {
                archived::frame(out, |out| rows.encode(&mut cursor, out, bytes))
            };
            self.upload(CHANGES, set, head, Box::new(fill)).await;
        }
    }

    pub(super) async fn upload_snapshots(&self) {
        until(|| self.known.lock().is_listed).await;
        let mut rest_until = Instant::now();
        loop {
            let (now, keep) = (self.archiver.state.now(), self.archiving.settings.keep);
            let state_bytes =
                purge::budget(&self.archiver.state, &self.archiving.disk_space).state_bytes;
            let is_broken = self.is_chain_broken();
            if is_broken
                || self.lacks_snapshot_of_cut()
                || self.timeline(|it| it.wants_snapshot(now, keep, state_bytes))
            {
                if Instant::now() >= rest_until
                    || self.timeline(|it| it.base_of(it.end()).is_none())
                {
                    let took = self.upload_snapshot(is_broken).await;
                    rest_until = Instant::now() + took.unwrap_or_default() * REST_FACTOR;
                }
            } else {
                self.archiving.state.lock().errors.remove(SNAPSHOT);
            }
            sleep(RETRY).await;
        }
    }

    /// The objects from before this node took over may be encrypted for a key that is being retired. Only a later checkpoint
    /// lets them be pruned, and an idle cluster makes none.
    pub(super) async fn renew_if_idle(&self) {
        let settings = &self.archiving.settings;
        if settings.recipients.is_empty() {
            return;
        }
        until(|| self.known.lock().is_listed).await;
        let inherited = self.timeline(Timeline::end);
        loop {
            sleep(RENEW_AFTER.min(settings.keep / 2).max(RETRY)).await;
            if durable_end(&self.archiver.state) > inherited
                || self
                    .archiver
                    .checkpoints
                    .checkpoint(Instant::now() + ORDER_TIMEOUT)
                    .await
                    .is_ok()
            {
                return;
            }
        }
    }

    /// Whether an erasure needs a newer snapshot, before which the archive can be pruned.
    fn lacks_snapshot_of_cut(&self) -> bool {
        let state = &self.archiver.state;
        let cut = (state.latest().erasure().rounds()).cut_at(durable_end(state).saturating_sub(1));
        cut.is_some_and(|cut| {
            self.timeline(|it| it.snapshots().all(|it| it.last < cut.states.index))
        })
    }

    /// Whether no changed rows lead from the archive to this node's checkpoint.
    fn is_chain_broken(&self) -> bool {
        // In this order: rows are kept before their checkpoint counts as durable.
        let durable = durable_end(&self.archiver.state);
        let oldest = self.archiving.changes.first();
        let base = oldest.map_or(durable, |rows| rows.first);
        self.timeline(|it| it.checkpoints(base..u64::MAX).next().is_none())
    }

    /// Returns how long the upload took, if it succeeded.
    async fn upload_snapshot(&self, is_broken: bool) -> Option<Duration> {
        let source = self.archiver.state.replay_source().clone();
        let read = self.beside(move || source.snapshot().map_err(io::Error::other));
        let (reader, time) = match read.await {
            Ok(Some(snapshot)) => snapshot,
            none => self.archiving.note(SNAPSHOT, none)??,
        };
        let head = Head {
            position: reader.position(),
            digest: reader.digest(),
        };
        let set = self.new_set(None, head, time);
        // This node may be behind another that has uploaded.
        if self.timeline(|it| it.snapshots().any(|other| other.last >= set.last)) {
            return None;
        }
        let is_next = || {
            self.has_logged(set.last)
                && (is_broken || self.timeline(|it| it.is_reachable(set.end())))
        };
        let _ = timeout(ORDER_TIMEOUT, until(is_next)).await;
        let mut chunks = reader.peekable();
        let fill = move |out: &mut Vec<u8>, bytes| {
            for chunk in chunks.by_ref() {
                archived::frame(out, |out| chunk.map(|chunk| out.extend(chunk)))?;
                if out.len() >= bytes {
                    break;
                }
            }
            Ok(chunks.peek().is_none())
        };
        self.archiving.state.lock().report.status.snapshot_bytes = Some(0);
        let begun = Instant::now();
        let is_done = self.upload(SNAPSHOT, set, head, Box::new(fill)).await;
        let bytes = self
            .archiving
            .state
            .lock()
            .report
            .status
            .snapshot_bytes
            .take();
        if is_done {
            tracing::info!(index = set.last, bytes, "a snapshot is in the archive");
        }
        is_done.then(|| begun.elapsed())
    }

    fn new_set(&self, first: Option<u64>, head: Head, time: u64) -> RowSet {
        RowSet {
            first,
            last: head.position.index,
            time,
            upload: self.archiving.random() as u32,
        }
    }

    /// Whether the entry at `index` is uploaded, or recorded as skipped.
    fn has_logged(&self, index: u64) -> bool {
        let first = self.first_entry();
        let logged = self.timeline(|it| it.logged_around(first));
        logged.end > index && !logged.is_empty()
    }

    /// Whether a majority has had this node's digest at a checkpoint.
    #[hostd_planted::site("archive-unconfirmed-rows")]
    async fn is_confirmed(&self, head: Head) -> bool {
        let (changes, index) = (&self.archiving.changes, head.position.index);
        let is_newest = *self.archiver.state.progress().checkpoint.borrow() == index;
        if is_newest
            && changes.agreed(index).is_none()
            && let Some(agreed) = divergence::agreed(&self.archiver.cluster, &|| {}).await
        {
            changes.agree(agreed);
        }
        let is_confirmed = changes.agreed(index) == Some(head.digest);
        // The members know only their newest digests. A later snapshot replaces these rows.
        if !is_confirmed && !is_newest {
            changes.release_before(index + 1);
        }
        let since = &mut self.known.lock().unconfirmed_since;
        *since = (!is_confirmed).then(|| since.unwrap_or_else(Instant::now));
        let result = match since {
            Some(since) if since.elapsed() >= CONFIRM_TIMEOUT => Err(io::Error::other(
                "no majority reports this node's digest; run `hostctl verify`",
            )),
            _ => Ok(()),
        };
        self.archiving.note("confirm a checkpoint", result);
        is_confirmed
    }

    /// Uploads all parts of a set, or deletes them again. Returns whether it is complete.
    async fn upload(&self, work: &'static str, set: RowSet, head: Head, fill: Fill) -> bool {
        if self.is_confirmed(head).await {
            let mut stored = Vec::new();
            let uploaded = self
                .upload_parts(work, (set, head), fill, &mut stored)
                .await;
            if self.archiving.note(work, uploaded).is_some() {
                return true;
            }
            // They may be what fills the store. If this fails too, they are pruned later.
            drop(self.archive.delete(&stored).await);
        }
        sleep(RETRY).await;
        false
    }

    /// `stored` gets the parts that can be deleted after an error.
    async fn upload_parts(
        &self,
        work: &'static str,
        (set, head): (RowSet, Head),
        mut fill: Fill,
        stored: &mut Vec<Name>,
    ) -> io::Result<()> {
        let bytes_max = self.archiving.settings.object_bytes;
        let log = self.archiver.log.reader();
        let hash = self
            .beside(move || archived::hash_before(&log, set.end()))
            .await?;
        let mut content = Vec::new();
        let free_bytes = || (self.archiving.disk_space)().map_or(0, |space| space.free_bytes);
        let free_bytes_min = free_bytes() / 2;
        for part in 0.. {
            // Merges cannot reuse the space of a snapshot's rows, and a slow store must not fill the disk that way.
            if set.first.is_none() && free_bytes() < free_bytes_min {
                return Err(io::Error::other(
                    "half of the node's free disk space was used up meanwhile",
                ));
            }
            let seal = self.sealer();
            let next = self.beside(move || {
                archived::begin_part(set, head, &mut content);
                let is_last = fill(&mut content, bytes_max).map_err(io::Error::other)?;
                let sealed = seal(
                    &Name::Rows { set, part, is_last },
                    &content,
                    &Hashes(vec![hash]),
                )?;
                Ok((fill, content, is_last, sealed))
            });
            let (is_last, sealed);
            (fill, content, is_last, sealed) = next.await?;
            let name = Name::Rows { set, part, is_last };
            if is_last {
                // An attempt that seems to fail may complete the set, and others may then rely on it.
                stored.clear();
            }
            let begun = Instant::now();
            while let Err(error) =
                timeout(PART_TIMEOUT, self.put(name.clone(), sealed.clone())).await?
            {
                if begun.elapsed() >= PART_TIMEOUT {
                    return Err(error);
                }
                self.archiving.note::<()>(work, Err(error));
                sleep(RETRY).await;
            }
            self.archiving.note(work, Ok(()));
            if set.first.is_none() {
                let status = &mut self.archiving.state.lock().report.status;
                *status.snapshot_bytes.get_or_insert(0) += sealed.len() as u64;
            }
            if is_last {
                break;
            }
            stored.push(name);
        }
        Ok(())
    }
}

/// Appends the next rows to a part until it has so many bytes. Returns whether they were the last.
type Fill = Box<dyn FnMut(&mut Vec<u8>, usize) -> Result<bool, Fault> + Send>;
