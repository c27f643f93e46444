//! Tells Raft about durable checkpoints, and purges the log before them as far as no member or archive needs it.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use hostd_protocol::NodeId;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;

use crate::{
    archiving::Archiving,
    cluster::Cluster,
    config::MeasureDiskSpace,
    files::partial::Incoming,
    messages::{PeerRequest, PeerResponse},
    observe,
    pace::Periodic,
    raft::{
        Raft,
        log_store::LogStore,
        retention::{Budget, Decision, Reached, Retention},
    },
    state::State,
};

/// How long Raft may take to notice a checkpoint before it is notified again.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a purge waits for the members' answers. The journal fills meanwhile.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(250);
/// Pause between two decisions while a member is behind.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// So many archived entries stay, from which the next segment gets the hash of what it continues.
const ARCHIVED_KEPT: u64 = 4;

/// Decides how much of the log stays.
pub(crate) struct LogRetention {
    cluster: Arc<Cluster>,
    state: Arc<State>,
    log: LogStore,
    incoming: Arc<Incoming>,
    archiving: Option<Arc<Archiving>>,
    retention: Mutex<Retention>,
}

impl LogRetention {
    pub(crate) fn new(
        cluster: &Arc<Cluster>,
        log: LogStore,
        incoming: &Arc<Incoming>,
        archiving: Option<Arc<Archiving>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            state: Arc::clone(cluster.state()),
            log,
            incoming: Arc::clone(incoming),
            archiving,
            retention: Mutex::default(),
        })
    }

    /// Ends when Raft or the machine stops.
    #[hostd_planted::site("purge-too-far")]
    pub(crate) async fn follow(self: Arc<Self>, disk_space: MeasureDiskSpace) -> Option<()> {
        let raft = self.cluster.raft();
        let mut durable = self.state.progress().durable.clone();
        let mut news = Periodic::new();
        loop {
            let position = durable.borrow_and_update().position;
            let Some(position) = position else {
                durable.changed().await.ok()?;
                continue;
            };
            notify(raft, position.index).await?;
            self.incoming.discard_up_to(position.index);
            let (mut is_due, mut logged) = (true, Vec::new());
            loop {
                if is_due || self.retention.lock().has_laggard() {
                    let decision = self.purge(position.index, &disk_space).await?;
                    is_due = !decision.kept.is_empty() || decision.awaits_archive;
                    let sizes: Vec<u64> = decision.kept.iter().map(|hold| hold.bytes).collect();
                    if sizes != logged && self.cluster.is_leader() && news.is_due() {
                        logged = sizes;
                        log_holds(&decision);
                    }
                }
                if let Ok(changed) = tokio::time::timeout(CHECK_INTERVAL, durable.changed()).await {
                    changed.ok()?;
                    break;
                }
            }
        }
    }

    /// Purges what neither this node nor another member needs. Returns `None` when Raft has stopped.
    async fn purge(&self, checkpoint: u64, disk_space: &MeasureDiskSpace) -> Option<Decision> {
        let log = &self.log;
        let first = log.reader().first().unwrap_or(0);
        let cut = self.state.latest().erasure().rounds().cut_at(checkpoint);
        let erasable = cut.map_or(0, |cut| cut.entries.index + 1);
        let end = log.purgeable(checkpoint).map_or(first, |upto| upto + 1);
        let end = end.max(erasable);
        // Entries that stay only for another member must not pin old checkpoints too.
        self.state.replay_source().forget_before(end);
        let answers = self.ask_members().await;
        let budget = budget(&self.state, disk_space);
        let unarchived = self.keep_for_archive(first..end, budget);
        let bytes_of = |indexes| log.bytes_of(indexes);
        // An erasure waits for the archive, but for no absent member: that can get a snapshot.
        let archived = erasable.min(unarchived.saturating_sub(1));
        let (erased, absent) = self.retention.lock().erase_before(archived, &answers);
        for node in absent {
            observe::given_up(node, end);
            tracing::info!(node, "entries that an absent member lacks are erased");
        }

        let mut decision =
            self.retention
                .lock()
                .decide(first..end.min(unarchived), &answers, budget, bytes_of);
        decision.awaits_archive = unarchived < end || erased < erasable;
        for hold in &decision.given_up {
            observe::given_up(hold.member, end);
            tracing::info!(
                node = hold.member,
                bytes = hold.bytes,
                state_bytes = budget.state_bytes,
                free_bytes = budget.free_bytes,
                "the log is no longer kept for a member that is behind or does not answer"
            );
        }
        // A short log can stand for much work. Without entry 0, which only an empty node lacks, Raft sends that node a snapshot.
        // The only voter keeps it: nothing else could rebuild its state.
        let keep_from = match decision.first {
            0 if self.state.replay_source().has_long_history()
                && !self.cluster.others_voting().is_empty() =>
            {
                1
            }
            index => index,
        };
        let keep_from = keep_from.min(unarchived.saturating_sub(ARCHIVED_KEPT));
        let keep_from = keep_from.max(erased);
        if keep_from > first {
            self.cluster
                .raft()
                .trigger()
                .purge_log(keep_from - 1)
                .await
                .ok()?;
        }
        Some(decision)
    }

    /// Index of the first entry that stays for the archive. `spare` are those that this node itself does not need.
    #[hostd_planted::site("purge-ignores-archive")]
    fn keep_for_archive(&self, spare: Range<u64>, budget: Budget) -> u64 {
        let Some(archiving) = &self.archiving else {
            return u64::MAX;
        };
        let first = spare
            .start
            .max(archiving.state.lock().report.archived.log.end);
        if first >= spare.end {
            return first;
        }
        let bytes = self.log.bytes_of(first..spare.end);
        if budget.allows_backlog(bytes, archiving.settings.backlog_bytes) {
            return first;
        }
        observe::backlog_dropped(spare.end - 1, bytes);
        tracing::warn!(
            first,
            last = spare.end - 1,
            bytes,
            "the backup is too far behind, and these entries are no longer kept for it; see `hostctl backup status`"
        );
        u64::MAX
    }

    /// How far each other member is; `None` for those that do not answer.
    async fn ask_members(&self) -> BTreeMap<NodeId, Option<Reached>> {
        let (others, request) = (self.cluster.other_nodes(), PeerRequest::Status);
        let asked = self.cluster.ask_each(others, request, ANSWER_TIMEOUT);
        let reached = |(id, response)| match response {
            Some(PeerResponse::Status(status)) => {
                let (logged, applied) = (status.last_log, status.applied);
                (id, Some(Reached { logged, applied }))
            }
            _ => (id, None),
        };
        asked.await.into_iter().map(reached).collect()
    }

    /// Keeps the log after the snapshot at `index` for the member that gets it. Returns false if it is too late.
    pub(crate) fn keep_after(&self, member: NodeId, index: u64) -> bool {
        self.retention.lock().keep_after(member, index)
    }
}

/// The sizes that limit what this node keeps for others.
pub(crate) fn budget(state: &State, disk_space: &MeasureDiskSpace) -> Budget {
    let plugins = state.latest().plugins().list();
    Budget {
        state_bytes: plugins.iter().map(|plugin| plugin.data_bytes).sum(),
        free_bytes: disk_space().map(|space| space.free_bytes),
    }
}

fn log_holds(decision: &Decision) {
    for hold in &decision.kept {
        let what = if hold.catches_up {
            "catches up"
        } else {
            "does not answer"
        };
        tracing::info!(
            node = hold.member,
            bytes = hold.bytes,
            "keeping the log for a member that {what}"
        );
    }
}

/// Returns `None` when Raft has stopped.
async fn notify(raft: &Raft, index: u64) -> Option<()> {
    let mut metrics = raft.data_metrics();
    loop {
        // Raft ignores this request while it handles another one.
        raft.trigger().snapshot().await.ok()?;
        let noticed = async {
            while metrics
                .borrow_watched()
                .snapshot
                .as_ref()
                .is_none_or(|last| last.index() < index)
            {
                metrics.changed().await.ok()?;
            }
            Some(())
        };
        if let Ok(noticed) = tokio::time::timeout(NOTICE_TIMEOUT, noticed).await {
            return noticed;
        }
    }
}
