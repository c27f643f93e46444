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
mod status;
mod uploader;

use std::{collections::VecDeque, io, time::Duration};

use futures_util::future::BoxFuture;
use hostd_archive::Archive;
use hostd_machine::VERSION_BACKUP;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

pub(crate) use self::record::Record;
use self::uploader::{POLL, Uploader};
use crate::{
    replica::{Archiving, Replica},
    tasks::purge,
};

/// The most samples from which the lag is computed. In a long outage they get coarser.
const SAMPLES_MAX: usize = 1024;

/// An uploader that is behind and stores nothing for so long counts as failing. A store that hangs reports no error.
const STALL: Duration = Duration::from_secs(10);

/// Runs until the replica stops.
pub(crate) async fn run(replica: Replica) {
    if let Some(archiving) = &replica.inner().archiving {
        tokio::join!(
            measure(&replica, archiving),
            retention::measure_uptime(&replica, archiving),
            Box::pin(take_part(&replica, archiving))
        );
    }
}

async fn take_part(replica: &Replica, archiving: &Archiving) {
    let archive = Archive {
        cluster: replica.bootstrapped().await.into(),
        store: archiving.settings.store.clone(),
    };
    while replica.views().latest().cluster_version() < VERSION_BACKUP {
        let reason = format!("it needs cluster version {VERSION_BACKUP}; upgrade all nodes");
        archiving.note::<()>("begin", Err(io::Error::other(reason)));
        sleep(Duration::from_secs(1)).await;
    }
    archiving.note("begin", Ok(()));
    let (decided, mut uploads) = watch::channel(false);
    let upload_in_turn = async {
        while uploads.wait_for(|uploads| *uploads).await.is_ok() {
            tracing::info!(to = %archive.store, "this node uploads the backup");
            let it = Uploader::new(replica, archiving, archive.clone());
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
        }
    };
    tokio::join!(
        record::keep(replica, archiving, &archive),
        role::announce(replica, archiving, &archive),
        role::decide(replica, archiving, &archive, decided),
        upload_in_turn
    );
}

/// Computes lag and backlog, and releases changed rows. It never waits for the store.
async fn measure(replica: &Replica, archiving: &Archiving) {
    // When this node was first seen to have applied the entries before an index.
    let mut samples = VecDeque::<(u64, Instant)>::new();
    let (inner, changes) = (replica.inner(), &archiving.changes);
    // The uploaded bytes, and when they last grew or did not have to.
    let mut advanced = (0, Instant::now());
    loop {
        sleep(POLL).await;
        let applied = *inner.progress.applied_next.borrow();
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
            .max(inner.log.reader().first().unwrap_or(0));
        let backlog = changes.bytes() + inner.log.bytes_of(log_start.min(applied)..applied);
        // They go before the log does: a snapshot replaces them, and no moment is lost.
        let fits = || {
            purge::budget(replica, &archiving.disk_space)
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
            || status.uploader != Some(replica.id())
            || status.uploaded_bytes != advanced.0
        {
            advanced = (status.uploaded_bytes, Instant::now());
        }
        state.stalled = Some(advanced.1.elapsed()).filter(|time| *time >= STALL);
    }
}

impl Replica {
    /// If this node uploads the backup, waits at most so long until it has uploaded what it has now. From here on it goes
    /// on uploading after a handover, since the next leader may stop too.
    #[inline(never)]
    pub fn archive_before_stop(&self, within: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(archiving) = &self.inner().archiving else {
                return;
            };
            archiving.state.lock().is_stopping = true;
            let applied = *self.inner().progress.applied_next.borrow();
            let durable = uploader::durable_end(self);
            let is_done = || {
                let has_changes = archiving
                    .changes
                    .first()
                    .is_some_and(|it| it.first < durable);
                let report = &archiving.state.lock().report;
                report.status.uploader != Some(self.id())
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
        })
    }
}
