//! Continuous backup: uploads the log every second, the changed rows of each checkpoint, and now and then a snapshot.
//!
//! `role` decides which of the nodes that share an archive uploads. There, `log`, `rows` and `prune` work side by side on
//! an `uploader`, so that a long snapshot delays no entry. Nothing else waits for any of them. `listing` compares
//! the archive with what was uploaded and with the node's `record`, and `retention` says how far back it has to reach.
//!
//! This module must not know how an archive is read, or what kind of store it is in.

mod fork;
mod listing;
mod log;
mod prune;
mod record;
mod retention;
mod role;
mod rows;

mod uploader;

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    panic::{AssertUnwindSafe, resume_unwind},
    sync::Arc,
    time::Duration,
};

use futures_util::FutureExt as _;
use hostd_archive::Archive;
use hostd_protocol::{NodeId, backup::MemberBackup};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use self::uploader::{POLL, Uploader};
use crate::{
    archiving::Archiving,
    cluster::{Cluster, REQUEST_TIMEOUT},
    faults::Faults,
    messages::{BackupReport, PeerRequest, PeerResponse},
    raft::log_store::LogStore,
    reads::ReadPath,
    state::State,
    tasks::{checkpointer::Checkpoints, purge},
};

pub(crate) use self::record::Record;

/// The most samples from which the lag is computed. In a long outage they get coarser.
const SAMPLES_MAX: usize = 1024;

/// An uploader that is behind and stores nothing for so long counts as failing. A store that hangs reports no error.
const STALL: Duration = Duration::from_secs(10);

/// The fault of a node whose archiver has panicked.
const PANICKED: &str = "the backup has stopped at an assertion, which is printed above. This is a bug in hostd: please \
    report it, and start this node again";

/// This node's share of the continuous backup.
pub(crate) struct Archiver {
    cluster: Arc<Cluster>,
    state: Arc<State>,
    reads: Arc<ReadPath>,
    checkpoints: Arc<Checkpoints>,
    log: LogStore,
    archiving: Option<Arc<Archiving>>,
}

impl Archiver {
    pub(crate) fn new(
        cluster: &Arc<Cluster>,
        reads: &Arc<ReadPath>,
        checkpoints: &Arc<Checkpoints>,
        log: LogStore,
        archiving: Option<Arc<Archiving>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            state: Arc::clone(cluster.state()),
            reads: Arc::clone(reads),
            checkpoints: Arc::clone(checkpoints),
            log,
            archiving,
        })
    }

    pub(crate) fn settings(&self) -> Option<&crate::config::Backup> {
        self.archiving.as_ref().map(|it| &it.settings)
    }

    /// If this node uploads the backup, waits at most so long until it has uploaded what it has now.
    pub(crate) async fn archive_before_stop(&self, within: Duration) {
        let Some(archiving) = &self.archiving else {
            return;
        };
        archiving.state.lock().is_stopping = true;
        let applied = *self.state.progress().applied_next.borrow();
        let durable = uploader::durable_end(&self.state);
        let is_done = || {
            let has_changes = archiving
                .changes
                .first()
                .is_some_and(|it| it.first < durable);
            let report = &archiving.state.lock().report;
            report.status.uploader != Some(self.cluster.id())
                || report.archived.log.end >= applied && !has_changes
        };
        let drain = async {
            while !is_done() {
                archiving.hurry.notify_one();
                sleep(POLL / 10).await;
            }
        };
        if timeout(within, drain).await.is_err() {
            tracing::info!(
                "not waiting for the backup; another node or the next start uploads the rest"
            );
        }
    }

    /// Whether the archive has an entry after this index. False without an archive.
    pub(crate) async fn reaches_beyond(&self, index: u64) -> io::Result<bool> {
        const LISTING_TIMEOUT: Duration = Duration::from_secs(10);
        let (Some(archiving), Some(cluster)) = (&self.archiving, self.state.cluster_id()) else {
            return Ok(false);
        };
        let archive = Archive {
            cluster: cluster.into(),
            store: archiving.settings.store.clone(),
        };
        let timeline = timeout(LISTING_TIMEOUT, archive.list_log(index)).await??;
        Ok(timeline.end() > index + 1)
    }

    pub(crate) fn backup_report(&self) -> Option<BackupReport> {
        let state = self.archiving.as_ref()?.state.lock();
        let mut report = state.report.clone();
        let stalled = state.stalled.map(|time| format!(
            "nothing was uploaded for {} s: the store is slow, or no majority confirms the checkpoint", time.as_secs()));
        // An error and a lag together make another node take over, which would not help here.
        let is_current = Duration::from_millis(report.status.lag_ms) <= role::PATIENCE;
        let exposed = (state.has_unencrypted && is_current).then(|| listing::UNENCRYPTED.into());
        report.status.error = (state.errors.values().next().cloned())
            .or(stalled)
            .or(exposed);
        report.is_quarantined = self.state.quarantined();
        Some(report)
    }

    /// The backups of all members, by their numbers.
    pub(crate) async fn backups(&self) -> Vec<(NodeId, MemberBackup)> {
        let mut reports = self.ask_backups(REQUEST_TIMEOUT).await;
        reports.insert(self.cluster.id(), self.backup_report());
        let members = self
            .cluster
            .nodes()
            .into_keys()
            .map(|id| match reports.remove(&id) {
                None => (id, MemberBackup::Unreachable),
                Some(None) => (id, MemberBackup::Off),
                Some(Some(report)) => (id, MemberBackup::On(Box::new(report.status))),
            });
        members.collect()
    }

    /// The reports of the other members that answer.
    pub(crate) async fn ask_backups(
        &self,
        within: Duration,
    ) -> BTreeMap<NodeId, Option<BackupReport>> {
        let others = self.cluster.other_nodes();
        let asked = self.cluster.ask_each(others, PeerRequest::Backup, within);
        let report = |(id, response)| match response {
            Some(PeerResponse::Backup(report)) => Some((id, report.map(|it| *it))),
            _ => None,
        };
        asked.await.into_iter().filter_map(report).collect()
    }
}

/// Runs until the replica stops. A panic stops the node: it must neither go on without a backup, nor try again to upload what
/// has failed an assertion.
pub(crate) async fn run(archiver: Arc<Archiver>, faults: Arc<Faults>) {
    let Some(archiving) = &archiver.archiving else {
        return;
    };
    let work = async {
        tokio::join!(
            measure(&archiver, archiving),
            retention::measure_uptime(&archiver, archiving),
            Box::pin(take_part(&archiver, archiving))
        )
    };
    if let Err(panic) = AssertUnwindSafe(work).catch_unwind().await {
        faults.give_up(&PANICKED).await;
        resume_unwind(panic);
    }
}

async fn take_part(archiver: &Archiver, archiving: &Archiving) {
    drop(
        archiver
            .cluster
            .hold()
            .doubts()
            .wait_for(Option::is_none)
            .await,
    );
    let archive = Archive {
        cluster: archiver.state.bootstrapped().await.into(),
        store: archiving.settings.store.clone(),
    };
    archiver.state.until_served().await;
    let (decided, mut uploads) = watch::channel(false);
    let upload_in_turn = async {
        while uploads.wait_for(|uploads| *uploads).await.is_ok() {
            tracing::info!(to = %archive.store, "this node uploads the backup");
            let it = Uploader::new(archiver, archiving, archive.clone());
            let work = async {
                tokio::join!(
                    it.upload_log(),
                    it.upload_changes(),
                    it.upload_snapshots(),
                    it.renew_if_idle(),
                    it.list_and_prune()
                )
            };
            tokio::select! {
                biased;
                _ = uploads.wait_for(|uploads| !*uploads) => {}
                _ = work => {}
            }
            let mut state = archiving.state.lock();
            state.errors.retain(|work, _| *work == role::ANNOUNCE);
            state.report.status.snapshot_bytes = None;
            state.has_unencrypted = false;
        }
    };
    tokio::join!(
        record::keep(archiver, archiving, &archive),
        role::announce(archiver, archiving, &archive),
        role::decide(archiver, archiving, &archive, decided),
        upload_in_turn
    );
}

/// Computes lag and backlog, and releases changed rows. It never waits for the store.
async fn measure(archiver: &Archiver, archiving: &Archiving) {
    // When this node was first seen to have applied the entries before an index.
    let mut samples = VecDeque::<(u64, Instant)>::new();
    let changes = &archiving.changes;
    // The uploaded bytes, and when they last grew or did not have to.
    let mut advanced = (0, Instant::now());
    loop {
        sleep(POLL).await;
        let applied = *archiver.state.progress().applied_next.borrow();
        if samples.back().is_none_or(|(end, _)| *end < applied) {
            samples.push_back((applied, Instant::now()));
        }
        let archived = archiving.state.lock().report.archived.clone();
        samples.retain(|(end, _)| *end > archived.restorable_end);
        if samples.len() > SAMPLES_MAX {
            let pairs = samples.make_contiguous().chunks(2);
            samples = pairs
                .map(|pair| (pair[pair.len() - 1].0, pair[0].1))
                .collect();
        }
        changes.release_before(archived.rows_end);
        let log_start = archived
            .log
            .end
            .max(archiver.log.reader().first().unwrap_or(0));
        let backlog = changes.bytes() + archiver.log.bytes_of(log_start.min(applied)..applied);
        // They go before the log does: a snapshot replaces them, and no moment is lost.
        let fits = || {
            purge::budget(&archiver.state, &archiving.disk_space)
                .allows_backlog(backlog, archiving.settings.backlog_bytes)
        };
        if changes.first().is_some() && !fits() {
            changes.release_before(u64::MAX);
        }
        let state = &mut *archiving.state.lock();
        let status = &mut state.report.status;
        status.backlog_bytes = backlog;
        status.lag_ms = samples
            .front()
            .map_or(0, |(_, at)| at.elapsed().as_millis() as u64);
        if samples.is_empty()
            || status.uploader != Some(archiver.cluster.id())
            || status.uploaded_bytes != advanced.0
        {
            advanced = (status.uploaded_bytes, Instant::now());
        }
        state.stalled = Some(advanced.1.elapsed()).filter(|time| *time >= STALL);
    }
}
