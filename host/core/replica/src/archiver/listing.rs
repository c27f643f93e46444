//! Lists the archive, which shows what others have uploaded, and what has vanished.

use std::{collections::BTreeSet, io, time::Duration};

use bytes::Bytes;
use hostd_archive::{Archive, Missing, Name, Timeline};
use tokio::time::Instant;

use super::uploader::{Known, Uploader};
use crate::archiving::Remains;

pub(super) const UNENCRYPTED: &str = "the archive still has objects from before --backup-recipient, which anybody with access to it can \
    read until they are pruned. To end that now, give the nodes a new --backup-to, verify that archive, and delete this one";

impl Uploader<'_> {
    /// Notes whether objects from before the encryption are left, which are the oldest of their kinds. `checked` has those that
    /// were read for this the last time.
    pub(super) async fn check_encryption(&self, checked: &mut Vec<Name>) -> io::Result<()> {
        if self.archiving.settings.recipients.is_empty() {
            return Ok(());
        }
        let oldest: Vec<_> = self.timeline(|it| {
            let sets = [
                it.snapshots().next(),
                it.sets().find(|set| set.first.is_some()),
            ];
            let rows = sets.into_iter().filter_map(|set| it.parts(set?).next());
            rows.chain(it.segments_from(0).next().map(Name::Log))
                .collect()
        });
        if oldest == *checked {
            return Ok(());
        }
        let mut is_found = false;
        for name in &oldest {
            let object = self.archive.get(name).await?;
            is_found |= object.is_some_and(|it| hostd_archive::is_unencrypted(&it));
        }
        *checked = oldest;
        let was_found =
            std::mem::replace(&mut self.archiving.state.lock().has_unencrypted, is_found);
        if is_found && !was_found {
            tracing::warn!("{UNENCRYPTED}");
        }
        Ok(())
    }

    /// Replaces what is known of the archive. The `damaged` objects count as missing.
    ///
    /// Returns how long the store took. The comparison with the log does not count, because it can wait for an election.
    pub(super) async fn list(&self, damaged: &BTreeSet<Name>) -> io::Result<Duration> {
        self.known.lock().meanwhile = Some(Vec::new());
        let begun = Instant::now();
        let mut timeline = self.archive.list(|| {}).await?;
        let took = begun.elapsed();
        self.check_history(&timeline).await?;
        self.note_remains(&timeline).await;
        if let Some(start) = self.lost_start(&timeline) {
            // A member that is down cannot record its period again.
            let mut markers = vec![Name::Start(start)];
            self.timeline(|it| {
                markers.extend(it.retentions().map(|(id, ms)| Name::Retention(id, ms)));
            });
            for marker in markers {
                // A full store must still be pruned. The next listing tries again.
                drop(self.put(marker.clone(), Bytes::new()).await);
                timeline.insert(marker, 0);
            }
        }
        if damaged.iter().any(|name| timeline.size_of(name).is_some()) {
            // Once they are obsolete, they have to be seen to be deleted.
            let is_kept = |name: &Name| name.end() >= timeline.start();
            timeline = timeline.without(|name| damaged.contains(name) && is_kept(name));
        }
        {
            let mut known = self.known.lock();
            for (name, bytes) in known.meanwhile.take().unwrap_or_default() {
                timeline.insert(name, bytes);
            }
            self.report_losses(&known, &timeline);
            (known.timeline, known.is_listed) = (timeline, true);
        }
        self.publish();
        Ok(took)
    }

    /// Tells the erasure what the archive still has. That follows from a listing, because a deletion can fail.
    async fn note_remains(&self, listed: &Timeline) {
        if self
            .archiver
            .state
            .latest()
            .erasure()
            .rounds()
            .last()
            .is_none()
        {
            return;
        }
        let all = Archive::all_in(&self.archive.store).await;
        if let Some(all) = self.archiving.note("list the timelines", all) {
            let all = all.into_iter().map(|it| it.cluster);
            self.archiving.state.lock().remains = Some(Remains {
                oldest: listed.oldest(),
                other_timelines: all.filter(|it| *it != self.archive.cluster).collect(),
            });
        }
    }

    /// Where the archive began, if its marker is gone. Without the marker, an emptied archive looks like a new one.
    #[hostd_planted::site("archive-forgets-its-start")]
    fn lost_start(&self, listed: &Timeline) -> Option<u64> {
        let seen = self.archiving.state.lock().seen_start;
        seen.filter(|_| !listed.has_start())
    }

    /// Logs what has vanished since the last listing, also if this node can upload it again.
    fn report_losses(&self, known: &Known, listed: &Timeline) {
        let lost: Vec<_> = if known.is_listed {
            let before = &known.timeline;
            let rows = before.sets().flat_map(|set| before.parts(set));
            let names = before.segments_from(0).map(Name::Log).chain(rows);
            names
                .filter(|name| {
                    name.is_needed_from(listed.start()) && listed.size_of(name).is_none()
                })
                .map(|name| name.to_string())
                .collect()
        } else {
            let newest = listed.end()..self.archiving.state.lock().seen_entries.end;
            let newest = (!newest.is_empty()).then_some(Missing::Entries(newest));
            listed
                .missing()
                .iter()
                .chain(&newest)
                .map(ToString::to_string)
                .collect()
        };
        if let Some(first) = lost.first() {
            self.archiving.state.lock().report.status.failures += 1;
            tracing::warn!(
                count = lost.len(),
                first,
                "objects have vanished from the archive; `hostctl backup status` shows which moments are lost"
            );
        }
    }
}
