//! Decides whether this node uploads.
//!
//! Each node answers for its own archive, and leaves the work to another only if that one writes to the same place. Equal
//! names do not prove it: a directory may be on each machine's own disk. So each process stores a marker, and looks for
//! those of the others. The decision needs no consensus, because two uploaders only overlap.

use std::{collections::BTreeMap, io, time::Duration};

use bytes::Bytes;
use hostd_archive::{Archive, Name};
use hostd_protocol::NodeId;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::Archiver;
use crate::{archiving::Archiving, messages::BackupReport};

pub(super) const ANNOUNCE: &str = "write to the archive";

/// Pause between two decisions, and how long each waits for a member or the store.
const ROUND: Duration = Duration::from_secs(1);

/// Pause between two looks for a marker.
const MARKER_CHECK: Duration = Duration::from_mins(1);

/// How long an uploader may fail, or leave it unclear where it writes, before another node tries too.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);

/// Keeps this process's marker in the archive. That also shows wrong credentials before the node has to upload.
pub(super) async fn announce(archiver: &Archiver, archiving: &Archiving, archive: &Archive) {
    let process = archiving.random();
    loop {
        let stored = archiving.note(
            ANNOUNCE,
            store_markers(archiver, archiving, archive, process).await,
        );
        if stored.is_some() {
            archiving.state.lock().report.process = Some(process);
        }
        sleep(if stored.is_some() {
            MARKER_CHECK
        } else {
            ROUND
        })
        .await;
    }
}

async fn store_markers(
    archiver: &Archiver,
    archiving: &Archiving,
    archive: &Archive,
    process: u64,
) -> io::Result<()> {
    let own = Name::Writer(archiver.cluster.id(), process);
    let writers = archive.list_writers().await?;
    if writers.size_of(&own).is_some() {
        return Ok(());
    }
    let keep_ms = {
        let state = &mut *archiving.state.lock();
        state.is_listing_due |= state.report.process.is_some();
        state.report.status.keep_ms
    };
    archive
        .put(
            &Name::Retention(archiver.cluster.id(), keep_ms),
            Bytes::new(),
        )
        .await?;
    let parent = archiver.state.replay_source().parent();
    if let Some((cluster, index)) = parent.map_err(io::Error::other)? {
        archive
            .put(&Name::Parent(cluster, index), Bytes::new())
            .await?;
    }
    archive.put(&own, Bytes::new()).await?;
    let names = writers.objects().map(|(name, _)| name.clone());
    let earlier =
        names.filter(|name| matches!(name, Name::Writer(id, _) if *id == archiver.cluster.id()));
    // They do no harm in a store that forbids deleting.
    drop(archive.delete(&earlier.collect::<Vec<_>>()).await);
    Ok(())
}

/// Tells `uploads` whether this node has to, and otherwise takes over the progress of the node that does.
pub(super) async fn decide(
    archiver: &Archiver,
    archiving: &Archiving,
    archive: &Archive,
    uploads: watch::Sender<bool>,
) {
    let mut role = Role {
        archiver,
        archiving,
        archive,
        markers: BTreeMap::new(),
        relieved_at: Instant::now(),
    };
    let mut leadership = archiver.cluster.leadership();
    loop {
        let leader = leadership
            .borrow_and_update()
            .leader
            .as_ref()
            .map(|it| it.0);
        let round = async {
            let goes_on = archiving.state.lock().is_stopping && *uploads.borrow();
            let uploader = match leader {
                _ if archiver.state.quarantined() => role
                    .choose(leader)
                    .await
                    .filter(|id| *id != archiver.cluster.id()),
                _ if goes_on || leader == Some(archiver.cluster.id()) => {
                    Some(archiver.cluster.id())
                }
                _ => role.choose(leader).await,
            };
            archiving.state.lock().report.status.uploader = uploader;
            uploads.send_replace(uploader == Some(archiver.cluster.id()));
            sleep(ROUND).await;
        };
        tokio::select! {
            biased;
            Ok(()) = leadership.changed() => {}
            () = round => {}
        }
    }
}

struct Role<'a> {
    archiver: &'a Archiver,
    archiving: &'a Archiving,
    archive: &'a Archive,
    /// For each member: its process, whether that one's marker is in this node's archive, and when this was seen.
    markers: BTreeMap<NodeId, (u64, bool, Instant)>,
    /// When another node was last known to upload for this one.
    relieved_at: Instant,
}

impl Role<'_> {
    /// The uploader for a node that does not lead: the leader if possible, else the member with the lowest number.
    async fn choose(&mut self, leader: Option<NodeId>) -> Option<NodeId> {
        let own = self.archiver.cluster.id();
        let reports = self.archiver.ask_backups(ROUND).await;
        let lower = reports.keys().copied().filter(|id| *id < own);
        let mut is_certain = true;
        for id in leader.into_iter().chain(lower) {
            let Some(Some(report)) = reports.get(&id) else {
                continue;
            };
            // An uploader whose first snapshot takes long is behind too, but another node would do no better.
            let fails = report.status.error.is_some()
                && Duration::from_millis(report.status.lag_ms) > PATIENCE;
            if fails || report.is_quarantined {
                continue;
            }
            match self.shares_archive(id, report).await {
                Some(true) if report.status.uploader == Some(id) => {
                    self.relieved_at = Instant::now();
                    return Some(if self.follow(report) { id } else { own });
                }
                Some(true) | None => is_certain = false,
                Some(false) => {}
            }
        }
        (is_certain || self.relieved_at.elapsed() > PATIENCE).then_some(own)
    }

    /// `None` if that is not known yet.
    async fn shares_archive(&mut self, id: NodeId, report: &BackupReport) -> Option<bool> {
        let process = report.process?;
        let known = self.markers.get(&id).copied().filter(|it| it.0 == process);
        if known.is_none_or(|(_, _, at)| at.elapsed() >= MARKER_CHECK)
            && let Ok(Ok(marker)) =
                timeout(PATIENCE, self.archive.get(&Name::Writer(id, process))).await
        {
            self.markers
                .insert(id, (process, marker.is_some(), Instant::now()));
            return Some(marker.is_some());
        }
        known.map(|(_, is_there, _)| is_there)
    }

    /// Takes over an uploader's progress. Returns false if this node has entries that the other has had to skip.
    fn follow(&self, uploader: &BackupReport) -> bool {
        let first = self.archiver.log.reader().first();
        let own = &mut self.archiving.state.lock().report;
        let next = first.map(|first| first.max(own.archived.log.end));
        if next.is_some_and(|next| next < uploader.archived.log.start) {
            return false;
        }
        // A new uploader knows less until it has listed the archive.
        if uploader.status.coverage.is_some() {
            own.archived = uploader.archived.clone();
            own.status.coverage.clone_from(&uploader.status.coverage);
        }
        true
    }
}
