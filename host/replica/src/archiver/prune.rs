//! Lists the archive now and then, which shows what others have uploaded or removed, and deletes what is too old.

use std::{collections::BTreeSet, io, time::Duration};

use bytes::Bytes;
use hostd_archive::{Name, RowSet, Timeline};
use tokio::time::{Instant, sleep};

use super::uploader::{RETRY, Uploader};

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
        loop {
            let begun = Instant::now();
            if self
                .archiving
                .note("list the archive", self.list(&damaged).await)
                .is_none()
            {
                let is_forked = self.known.lock().is_forked;
                sleep(if is_forked {
                    RETRY + begun.elapsed()
                } else {
                    RETRY
                })
                .await;
                continue;
            }
            let due = begun + (begun.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
            let pruned = self.prune(&mut damaged).await;
            let pruned = self.archiving.note("prune the archive", pruned);
            // Pruning is always based on a new listing, and followed by one.
            while Instant::now() < due {
                sleep(RETRY).await;
                if pruned.is_some_and(|has_deleted| has_deleted || self.is_start_due()) {
                    break;
                }
            }
        }
    }

    async fn list(&self, damaged: &BTreeSet<Name>) -> io::Result<()> {
        self.known.lock().meanwhile = Some(Vec::new());
        let mut timeline = self.archive.list(|| {}).await?;
        self.check_history(&timeline).await?;
        if damaged.iter().any(|name| timeline.size_of(name).is_some()) {
            // Once they are obsolete, they have to be seen to be deleted.
            let is_kept =
                |name: &Name| name.last().is_some_and(|last| last + 1 >= timeline.start());
            timeline = timeline.without(|name| damaged.contains(name) && is_kept(name));
        }
        {
            let mut known = self.known.lock();
            for (name, bytes) in known.meanwhile.take().unwrap_or_default() {
                timeline.insert(name, bytes);
            }
            (known.timeline, known.is_listed) = (timeline, true);
        }
        self.publish();
        Ok(())
    }

    fn next_start(&self) -> Option<RowSet> {
        let (now, keep) = (self.replica.now(), self.archiving.settings.keep);
        let keep = self
            .archiving
            .state
            .lock()
            .keeps
            .values()
            .copied()
            .fold(keep, Duration::max);
        self.timeline(|timeline| timeline.next_start(now, keep))
    }

    fn is_start_due(&self) -> bool {
        self.timeline(Timeline::unrecorded_start).is_some() || self.next_start().is_some()
    }

    /// Returns whether it has deleted anything.
    async fn prune(&self, damaged: &mut BTreeSet<Name>) -> io::Result<bool> {
        // A failover to a node with a shorter period must not delete what the others keep.
        self.replica.ask_backups(RETRY).await;
        let mut new_start = self.timeline(Timeline::unrecorded_start);
        if let Some(snapshot) = self.next_start() {
            self.check(snapshot, damaged).await?;
            new_start = Some(snapshot.end());
        }
        // The marker comes first, so that readers take nothing for lost. But a full store may only get space by deleting.
        let mut unrecorded = None;
        if let Some(end) = new_start {
            let recorded = self.put(Name::Start(end), Bytes::new()).await;
            unrecorded = recorded.is_err().then_some(end);
        }
        let obsolete = self.timeline(|it| it.obsolete(new_start.unwrap_or(it.start())));
        for names in obsolete.chunks(DELETED_TOGETHER) {
            self.check_allowed()?;
            self.archive.delete(names).await?;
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
            let sealed = self.archive.get(&name).await?;
            let (archive, checked) = (self.archive.clone(), name.clone());
            if let Err(error) = self
                .beside(move || Ok(archive.open(&checked, sealed, None)))
                .await?
            {
                damaged.insert(name);
                return Err(io::Error::other(format!(
                    "{error}, so older objects stay. Run `hostctl backup verify`"
                )));
            }
        }
        Ok(())
    }
}
