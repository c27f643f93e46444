//! Lists the archive now and then, and deletes what is too old.

use std::{collections::BTreeSet, io, time::Duration};

use bytes::Bytes;
use hostd_archive::{Name, RowSet, Timeline};
use tokio::time::{Instant, sleep};

use super::{
    retention::Retention,
    uploader::{RETRY, Uploader},
};

/// The pause between two listings is so many times as long as one takes, within these limits.
const PAUSE_FACTOR: u32 = 500;
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_hours(1);

/// Objects that one request deletes.
const DELETED_TOGETHER: usize = 1000;

impl Uploader<'_> {
    pub(super) async fn list_and_prune(&self) {
        // Objects that have failed their checksums. They count as missing, so that a new snapshot replaces them.
        let mut damaged = BTreeSet::new();
        let (mut retention, mut oldest) = (Retention::default(), Vec::new());
        loop {
            let begun = Instant::now();
            let listed = self.list(&damaged).await;
            let Some(took) = self.archiving.note("list the archive", listed) else {
                let is_forked = self.known.lock().is_forked;
                sleep(if is_forked {
                    RETRY + begun.elapsed()
                } else {
                    RETRY
                })
                .await;
                continue;
            };
            let due = begun + (took * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
            let checked = self.check_encryption(&mut oldest).await;
            self.archiving.note("read the oldest objects", checked);
            self.update_retention(&mut retention).await;
            let pruned = self.prune(&retention, &mut damaged).await;
            let pruned = self.archiving.note("prune the archive", pruned);
            self.record_uptime().await;
            // Pruning is always based on a new listing, and followed by one.
            while Instant::now() < due {
                sleep(RETRY).await;
                if pruned.is_some_and(|has_deleted| has_deleted || self.is_start_due(&retention))
                    || self.is_update_due(&retention)
                    || std::mem::take(&mut self.archiving.state.lock().is_listing_due)
                {
                    break;
                }
            }
        }
    }

    fn is_start_due(&self, retention: &Retention) -> bool {
        self.timeline(Timeline::unrecorded_start).is_some() || self.next_start(retention).is_some()
    }

    /// Returns whether it has deleted anything.
    async fn prune(&self, retention: &Retention, damaged: &mut BTreeSet<Name>) -> io::Result<bool> {
        let mut new_start = self.timeline(Timeline::unrecorded_start);
        if let Some(snapshot) = self.next_start(retention) {
            self.check(snapshot, damaged).await?;
            new_start = Some(snapshot.end());
        }
        // The marker comes first, so that readers take nothing for lost. But a full store may only get space by deleting.
        let mut unrecorded = None;
        if let Some(end) = new_start {
            let recorded = self.put(Name::Start(end), Bytes::new()).await;
            unrecorded = recorded.is_err().then_some(end);
        }
        let start = new_start.unwrap_or_else(|| self.timeline(Timeline::start));
        let obsolete = self.timeline(|it| it.obsolete(start));
        for names in obsolete.chunks(DELETED_TOGETHER) {
            self.check_allowed()?;
            self.archive.delete(names).await?;
            if names.iter().all(|name| name.last().is_none()) {
                continue;
            }
            tracing::info!(
                objects = names.len(),
                bytes = self.timeline(|it| names.iter().filter_map(|name| it.size_of(name)).sum::<u64>()),
                oldest_revision = start.saturating_sub(1),
                keep = %humantime::format_duration(retention.keep),
                "pruned the archive"
            );
        }
        if let Some(end) = unrecorded {
            self.put(Name::Start(end), Bytes::new()).await?;
        }
        Ok(!obsolete.is_empty())
    }

    /// Reads a snapshot back before everything older is deleted.
    async fn check(&self, snapshot: RowSet, damaged: &mut BTreeSet<Name>) -> io::Result<()> {
        let parts: Vec<_> = self.timeline(|timeline| timeline.parts(snapshot).collect());
        for name in parts {
            if let Err(error) = self.read_back(name.clone()).await? {
                damaged.insert(name);
                return Err(io::Error::other(format!(
                    "{error}, so older objects stay. Run `hostctl backup verify`"
                )));
            }
        }
        Ok(())
    }
}
