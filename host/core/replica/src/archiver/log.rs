//! Uploads the log. Only applied entries go, since those are committed.

use std::{io, time::Duration};

use bytes::Bytes;
use hostd_archive::{Name, Segment};
use tokio::time::{Instant, sleep, timeout_at};

use super::uploader::{RETRY, Uploader};
use crate::{archived, types::time_of};

/// From one upload to the next, unless entries are left over. With the time of an upload, it limits what can be lost.
const INTERVAL: Duration = Duration::from_secs(1);

impl Uploader<'_> {
    pub(super) async fn upload_log(&self) {
        const WORK: &str = "upload the log";
        while self.archiving.note(WORK, self.find_end().await).is_none() {
            sleep(RETRY).await;
        }
        loop {
            let due = Instant::now() + INTERVAL;
            if self.archiving.note(WORK, self.upload_segment().await) != Some(true) {
                let _ = timeout_at(due, self.archiving.hurry.notified()).await;
            }
        }
    }

    /// A listing of the whole archive can take minutes, and the log must not wait for it.
    async fn find_end(&self) -> io::Result<()> {
        let tail = self
            .archive
            .list_log(self.first_entry().saturating_sub(1))
            .await?;
        self.check_history(&tail).await?;
        for (name, bytes) in tail.objects() {
            self.known.lock().insert(name.clone(), bytes);
        }
        self.publish();
        Ok(())
    }

    /// Uploads the first entries that this node has and the archive lacks. Returns whether more are waiting.
    #[hostd_planted::site("archive-uncommitted")]
    async fn upload_segment(&self) -> io::Result<bool> {
        let applied = *self.archiver.state.progress().applied_next.borrow();
        let first = self.first_entry();
        let logged = self.timeline(|timeline| timeline.logged_around(first));
        let end = applied.min(self.timeline(|it| it.next_logged(logged.end)));
        let wanted = logged.end..end.min(self.next_cut(logged.end));
        if wanted.is_empty() {
            return Ok(false);
        }
        if logged.is_empty() && !self.was_archived_before(first) {
            self.record_gap(first).await?;
        }
        let (reader, seal) = (self.archiver.log.reader(), self.sealer());
        let bytes_max = self.archiving.settings.object_bytes;
        let correction = self.archiver.state.latest().dates().correction();
        let read = self.beside(move || {
            let entries = reader.read(wanted.clone(), bytes_max)?;
            if entries.first().map(|entry| entry.log_id.index()) != Some(wanted.start) {
                return Ok(None);
            }
            let times = || entries.iter().filter_map(time_of);
            let segment = Segment {
                first: wanted.start,
                last: wanted.start + entries.len() as u64 - 1,
                first_time: times().next().unwrap_or(0),
                last_time: times().max().unwrap_or(0),
                correction,
            };
            assert!(
                segment.last < wanted.end,
                "{segment:?} reaches beyond the applied entries that the archive lacks"
            );
            let content = archived::write_entries(segment, &entries);
            let hashes = archived::hashes(archived::hash_before(&reader, wanted.start)?, &entries);
            // Readers count the hashes from the last one.
            assert_eq!(
                hashes.0.len(),
                entries.len() + 1,
                "a segment has a hash for each state"
            );
            Ok(Some((
                segment,
                seal(&Name::Log(segment), &content, &hashes)?,
            )))
        });
        // They were purged meanwhile.
        let Some((segment, sealed)) = read.await? else {
            return Ok(false);
        };
        self.put(Name::Log(segment), sealed).await?;
        Ok(segment.last + 1 < applied)
    }

    /// Where a segment from `first` on has to end. That of a snapshot's own entry is kept with the snapshot, so it must have no
    /// entry that is to be erased by then.
    fn next_cut(&self, first: u64) -> u64 {
        let view = self.archiver.state.latest();
        let mut ends = view
            .erasure()
            .rounds()
            .cuts()
            .iter()
            .map(|it| it.entries.index + 1);
        ends.find(|end| *end > first).unwrap_or(u64::MAX)
    }

    /// Whether the archive has had the entry before this one.
    fn was_archived_before(&self, index: u64) -> bool {
        let state = self.archiving.state.lock();
        index <= state.seen_end || state.seen_entries.contains(&(index - 1))
    }

    /// Records that the entries before `first` were never uploaded, so that nobody takes them for lost objects.
    async fn record_gap(&self, first: u64) -> io::Result<()> {
        let gap = Name::Gap(first - 1);
        if self.timeline(|it| first > it.start() && it.size_of(&gap).is_none()) {
            self.put(gap, Bytes::new()).await?;
        }
        Ok(())
    }
}
