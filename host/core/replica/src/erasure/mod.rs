//! `--erase-after`: bounds how long deleted data stay in the files of the nodes and in the archive.
//!
//! The leader logs rounds, from which the machine makes cuts. Here each node erases its own files up to the newest cut.
//! `tasks::purge` and the archiver follow the same cuts. `report` computes from finished work how far all that has come.
//!
//! This module must not know what the data are, or how a file is erased.

mod files;
mod report;

use std::{
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use hostd_machine::{Cut, Held, PluginLogs, StoreErasure, View};
use hostd_protocol::{
    Command, TimeNs,
    erasure::{Erasure, Round},
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::{
    archiving::Archiving,
    cluster::Cluster,
    faults::Faults,
    files::partial::Incoming,
    proposer::Proposer,
    raft::log_store::{LogErasure, LogStore},
    tasks::checkpointer::Checkpoints,
    watch::Hub,
    writes::LowDisk,
};

/// Rounds in the time that the bound leaves beside `--backup-keep`. A deletion waits for two, and the rest is for the work.
const ROUNDS: u32 = 4;

/// The longest time between two rounds. On an idle cluster, a restart of the leader begins that wait anew.
const PERIOD_MAX: Duration = Duration::from_hours(24);

/// Limits of the pause between two looks for work.
const TICK_MIN: Duration = Duration::from_millis(100);
const TICK_MAX: Duration = Duration::from_secs(10);

/// This node's share of erasure.
pub(crate) struct Eraser {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) checkpoints: Arc<Checkpoints>,
    pub(crate) proposer: Proposer,
    pub(crate) log: LogStore,
    pub(crate) store: Arc<StoreErasure>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) plugin_logs: Arc<PluginLogs>,
    pub(crate) traces: crate::traces::OwnTraces,
    pub(crate) incoming: Arc<Incoming>,
    pub(crate) low_disk: Arc<LowDisk>,
    pub(crate) archiving: Option<Arc<Archiving>>,
    /// `--erase-after`, if this node has it.
    pub(crate) bound: OnceLock<Duration>,
    pub(crate) progress: Mutex<Progress>,
}

/// What this process knows to be erased.
#[derive(Default)]
pub(crate) struct Progress {
    /// This node's files are erased up to the cut whose states end at this log index.
    done: u64,
    /// Why they are not erased further, as words that follow "waits".
    waits: Option<&'static str>,
    /// The newest time up to which all members were clean. It stays true while one of them is away.
    clean: TimeNs,
    /// The result of the last survey.
    surveyed: Option<Erasure>,
}

impl Eraser {
    /// Switches erasure on, before the node serves. The result runs until the replica stops.
    pub(crate) fn start(
        self: &Arc<Self>,
        bound: Duration,
        faults: Arc<Faults>,
    ) -> impl Future<Output = ()> + use<> {
        self.bound.get_or_init(|| bound);
        files::remove_unfinished_snapshot(self.cluster.config());
        let this = Arc::clone(self);
        async move {
            let cluster = this.cluster.state().bootstrapped().await;
            this.progress.lock().done = files::read_done(this.cluster.config(), &cluster);
            let survey = async {
                loop {
                    this.survey().await;
                    sleep(this.tick().max(Duration::from_secs(1))).await;
                }
            };
            tokio::select! {
                biased;
                () = this.lead() => {}
                Err(error) = this.erase_files(&cluster) => faults.give_up(&error).await,
                () = survey => {}
            }
        }
    }

    fn keep(&self) -> Duration {
        let archiving = self.archiving.as_ref();
        archiving.map_or(Duration::ZERO, |it| it.settings.keep)
    }

    /// The time between two rounds.
    fn period(&self) -> Duration {
        let bound = self.bound.get().copied().unwrap_or(Duration::MAX);
        (bound.saturating_sub(self.keep()) / ROUNDS).min(PERIOD_MAX)
    }

    fn tick(&self) -> Duration {
        (self.period() / 8).clamp(TICK_MIN, TICK_MAX)
    }

    async fn beside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let done = self.cluster.config().mode.beside(work).await;
        done.unwrap_or_else(|| Err(io::Error::other("a step of erasure has not ended")))
    }

    async fn holds(&self, view: &Arc<View>) -> io::Result<Vec<Held>> {
        let view = Arc::clone(view);
        self.beside(move || view.erasure().holds().map_err(io::Error::other))
            .await
    }

    /// Logs the rounds that are due. The cluster's time can leap after all machines were off, so a round ages only by this
    /// process's timers, or by the steady clock. Every node counts, so that a failover loses no time.
    #[hostd_planted::site("erase-by-the-clock")]
    async fn lead(&self) {
        let state = self.cluster.state();
        let mut seen = (None, Instant::now());
        loop {
            sleep(self.tick()).await;
            let view = state.latest();
            let last = view.erasure().rounds().last();
            if last != seen.0 {
                seen = (last, Instant::now());
            }
            let waited =
                Duration::from_nanos(view.erasure().steady_since_round()).max(seen.1.elapsed());
            if (last.is_none() || waited >= self.period())
                && state.is_served()
                && self.cluster.is_leader()
                && state.clock().now().is_some()
                && !state.quarantined()
            {
                drop(view);
                // After a failure, the next look tries again.
                self.log_round(last.map_or(0, |it| it.index), waited).await;
            }
        }
    }

    /// Logs a round and a checkpoint, unless nothing would come of them.
    async fn log_round(&self, follows: u64, waited: Duration) -> Option<()> {
        let state = self.cluster.state();
        let now = state.now();
        while state.latest().erasure().has_expired_deliveries(now).ok()? {
            self.checkpoints.make_checkpoint().await.ok()?;
        }
        let view = state.latest();
        let holds = self.holds(&view).await.ok()?;
        let held_since = holds.iter().map(|it| it.0).min().unwrap_or(TimeNs::MAX);
        view.erasure().rounds().has_work(held_since).then_some(())?;
        drop(view);
        let command = Command::Erase(Round {
            follows,
            waited_ns: waited.as_nanos().try_into().ok()?,
            held_since,
        });
        let mut proposal = self.proposer.enqueue(&[&command], Vec::new(), None).ok()?;
        proposal.applied().await.ok()?;
        self.checkpoints.make_checkpoint().await.ok()
    }

    /// Follows the cuts that are on this node's disk. Ends only if the log's files fail.
    #[hostd_planted::site("keep-truncated-entry")]
    async fn erase_files(&self, cluster: &str) -> io::Result<()> {
        let (state, config) = (self.cluster.state(), self.cluster.config());
        let mut log_done = self.progress.lock().done;
        // The cut whose entries are being erased, and how far that is.
        let mut begun: Option<(Cut, LogErasure)> = None;
        // The term of the last applied entry when this process last erased truncated entries.
        let mut erased_term = None;
        loop {
            sleep(self.tick()).await;
            let durable = state.progress().durable.borrow().position;
            let durable = durable.map_or(0, |it| it.index);
            // The files of a quarantined node show what went wrong.
            let cut = state.latest().erasure().rounds().cut_at(durable);
            let Some(cut) = cut.filter(|_| !state.quarantined()) else {
                continue;
            };
            self.remove_archived_snapshots(cut).await;
            let done = self.progress.lock().done;
            if cut.states.index <= done {
                // A new leader can truncate entries that were never applied. On an idle cluster, no cut follows that covers them.
                let term = state.latest().position().map(|it| it.term);
                if cut.clean == TimeNs::MAX && term != erased_term {
                    let waits = self.erase_log(&mut LogErasure::Emptying).await?;
                    self.progress.lock().waits = waits;
                    erased_term = term.filter(|_| waits.is_none());
                }
                continue;
            }
            self.store.request(cut.states.index);
            self.incoming.discard_up_to(durable);
            if begun.is_none() && log_done < cut.states.index {
                begun = Some((cut, LogErasure::Purging(cut.entries.index)));
            }
            let mut waits = None;
            if let Some((cut, at)) = &mut begun {
                self.hub.erase_until(cut.entries.index);
                let date = state.latest().date(cut.entries.time);
                self.plugin_logs.erase_until(cut.entries.index, date);
                waits = self.erase_log(at).await?;
                if waits.is_none() && !self.traces.erase_until(date).await {
                    waits = Some("until it can write its directory");
                }
                if waits.is_none() {
                    log_done = cut.states.index;
                    begun = None;
                }
            }
            let store = self.store.progress();
            let finished = store.done.min(log_done);
            if finished > done {
                let (config, cluster) = (config.clone(), cluster.to_owned());
                let save = move || files::save_done(&config, &cluster, finished);
                match self.beside(save).await {
                    Ok(true) => self.progress.lock().done = finished,
                    Ok(false) => waits = Some("for a snapshot in transit"),
                    Err(_) => waits = Some("until it can write its directory"),
                }
            }
            self.progress.lock().waits = waits.or(store.waits);
        }
    }

    /// Takes steps until the log is erased, or returns what that waits for.
    async fn erase_log(&self, at: &mut LogErasure) -> io::Result<Option<&'static str>> {
        while *at != LogErasure::Done {
            if self.low_disk.is_on() {
                return Ok(Some("for free disk space"));
            }
            let (log, step, begun) = (self.log.clone(), *at, Instant::now());
            let Some(next) = self.beside(move || log.erase(step)).await? else {
                return Ok(Some(
                    "until the archive and the members have its old entries",
                ));
            };
            *at = next;
            // Commits get the files for at least half of the time.
            sleep(begun.elapsed().max(Duration::from_millis(1))).await;
        }
        Ok(None)
    }

    /// Deletes the snapshot files that are older than the cut, and than all that the archive can restore. Without an archive,
    /// one may be the only backup.
    async fn remove_archived_snapshots(&self, cut: Cut) {
        let oldest = self.archiving.as_ref().and_then(|it| {
            let state = it.state.lock();
            let coverage = state.report.status.coverage.as_ref()?;
            Some(coverage.restorable.first()?.first.index)
        });
        let Some(end) = oldest.map(|oldest| oldest.min(cut.states.index)) else {
            return;
        };
        let config = self.cluster.config().clone();
        let remove = move || {
            let mut old = files::snapshots(&config)?
                .into_iter()
                .filter(|it| it.0 < end);
            old.try_for_each(|(_, path)| std::fs::remove_file(path))
        };
        // The status names a file that stays.
        drop(self.beside(remove).await);
    }
}
