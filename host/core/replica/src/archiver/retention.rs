//! How far back the archive has to reach. One node's flag or clock is no reason to delete, so both the retention periods
//! and the time that has really passed are recorded in the archive.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use bytes::Bytes;
use hostd_archive::{Name, RowSet};
use hostd_protocol::{NodeId, TimeNs};
use tokio::time::{Instant, sleep};

use super::{
    Archiver,
    uploader::{POLL, RETRY, Uploader},
};
use crate::archiving::Archiving;

/// A period that no member asks for any more still counts for so long, or for the new period if that is less. That leaves
/// time to correct a wrong flag, or to replace a member.
const GRACE: Duration = Duration::from_hours(1);

/// The cluster's clock has leapt if it gains so much on this node's timers at once.
const LEAP: Duration = Duration::from_secs(1);

/// The most uptime that stays unrecorded at a listing. It is lost if all nodes stop, which only delays pruning.
const UNRECORDED_NS: TimeNs = 600_000_000_000;

/// The retention period that is in force.
#[derive(Default)]
pub(super) struct Retention {
    pub(super) keep: Duration,
    /// Since when each recorded period is no longer asked for.
    outdated: BTreeMap<(NodeId, u64), Instant>,
    /// The members that were asked for their periods.
    members: Vec<NodeId>,
    /// When the next of the outdated periods stops counting.
    grace_end: Option<Instant>,
}

/// Follows the cluster's clock. Every node does, so that a failover loses no uptime.
pub(super) async fn measure_uptime(archiver: &Archiver, archiving: &Archiving) {
    loop {
        let begun = Instant::now();
        sleep(POLL).await;
        if let Some(now) = archiver.state.clock().now() {
            let uptime = &mut archiving.state.lock().uptime;
            if Duration::from_nanos(now.abs_diff(uptime.end)) > begun.elapsed() + LEAP {
                uptime.start = now;
            }
            uptime.end = now;
        }
    }
}

impl Uploader<'_> {
    fn uptime(&self) -> Range<TimeNs> {
        self.archiving.state.lock().uptime.clone()
    }

    /// The snapshot before which everything can be pruned, if that is anything.
    pub(super) fn next_start(&self, retention: &Retention) -> Option<RowSet> {
        let uptime = self.uptime();
        self.timeline(|timeline| timeline.next_start(uptime, retention.keep))
    }

    /// Whether the members have changed or a grace period has ended. The next regular listing may be an hour away.
    pub(super) fn is_update_due(&self, retention: &Retention) -> bool {
        retention.grace_end.is_some_and(|end| end <= Instant::now())
            || !self.archiver.cluster.nodes().keys().eq(&retention.members)
    }

    /// Takes the longest period that a member names, or has recorded before it fell silent.
    pub(super) async fn update_retention(&self, retention: &mut Retention) {
        retention.members = self.archiver.cluster.nodes().into_keys().collect();
        let mut reports = self.archiver.ask_backups(RETRY).await;
        reports.insert(self.archiver.cluster.id(), self.archiver.backup_report());
        let (members, location) = (
            self.archiver.cluster.nodes(),
            self.archive.store.to_string(),
        );
        let (current, outdated): (Vec<_>, Vec<_>) = self.timeline(|timeline| {
            timeline
                .retentions()
                .partition(|(id, ms)| match reports.get(id) {
                    Some(report) => report.as_ref().is_some_and(|it| it.status.keep_ms == *ms),
                    // A node that has just started or joined does not know the members yet.
                    None => {
                        members.contains_key(id)
                            || !members.contains_key(&self.archiver.cluster.id())
                    }
                })
        });
        let statuses = reports
            .iter()
            .filter_map(|(id, it)| Some((*id, &it.as_ref()?.status)));
        let here = statuses.filter(|(_, it)| it.location == location);
        let named: Vec<_> = here.map(|(id, it)| (id, it.keep_ms)).collect();
        // A member that cannot reach the store has recorded nothing.
        for &(id, ms) in &named {
            if !current.contains(&(id, ms)) {
                drop(self.put(Name::Retention(id, ms), Bytes::new()).await);
            }
        }
        let periods = named.iter().chain(&current).map(|(_, ms)| *ms);
        let keep = periods
            .map(Duration::from_millis)
            .fold(self.archiving.settings.keep, Duration::max);
        let grace = GRACE.min(keep);

        (retention.keep, retention.grace_end) = (keep, None);
        retention.outdated.retain(|it, _| outdated.contains(it));
        for (node, ms) in outdated {
            let recorded = Duration::from_millis(ms);
            let since = retention.outdated.entry((node, ms)).or_insert_with(|| {
                if recorded > keep {
                    let [recorded, keep, grace] = [recorded, keep, grace].map(humantime::format_duration);
                    tracing::warn!(
                        "node {node} no longer asks for --backup-keep {recorded}; in {grace}, the archive is pruned to {keep}"
                    );
                }
                Instant::now()
            });
            if since.elapsed() < grace {
                let end = *since + grace;
                retention.keep = retention.keep.max(recorded);
                retention.grace_end = Some(retention.grace_end.map_or(end, |it| it.min(end)));
            } else {
                drop(self.archive.delete(&[Name::Retention(node, ms)]).await);
            }
        }
    }

    /// Records the uptime while a snapshot ages, and deletes the markers that are then spare. A failure only delays pruning.
    pub(super) async fn record_uptime(&self) {
        let own = self.uptime();
        let (oldest, recorded, joined) = self.timeline(|it| {
            let oldest = it.snapshots().find(|set| set.end() > it.start());
            (
                oldest,
                it.recorded_uptimes().collect::<Vec<_>>(),
                it.uptimes(own.clone()).pop(),
            )
        });
        let (Some(oldest), Some(joined)) = (oldest, joined) else {
            return;
        };
        let unrecorded = own
            .end
            .saturating_sub(recorded.iter().map(|it| it.end).fold(own.start, u64::max));
        // A young process records more often, so that one which never gets old adds uptime too.
        if unrecorded > UNRECORDED_NS.min(own.end.saturating_sub(own.start) / 4)
            && self
                .put(Name::Uptime(joined.start, joined.end), Bytes::new())
                .await
                .is_ok()
        {
            let spare = recorded
                .iter()
                .filter(|it| it.start >= joined.start || it.end < oldest.time);
            let spare: Vec<_> = spare.map(|it| Name::Uptime(it.start, it.end)).collect();
            drop(self.archive.delete(&spare).await);
        }
    }
}
