//! Opens a replica from its files: connects all parts, and starts the tasks.
//!
//! It knows all other modules, and they must not know it.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64},
    },
    time::Duration,
};

use futures_util::{FutureExt as _, future::BoxFuture};
use hostd_protocol::Revision;
use openraft::storage::RaftLogStorage;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;

use crate::{
    advice, archiver,
    clock::ClusterClock,
    config::{MeasureDiskSpace, ReplicaConfig, ReplicaParts},
    files::{partial::Incoming, spool},
    measure::Measures,
    membership,
    network::{Core, Factory, PeerService, Transport, quic::QuicTransport},
    proposer::{Proposer, Stamp},
    raft::{
        Raft,
        apply::{ApplyFault, ApplyHandle},
        apply_groups::ApplyGroups,
        backlog::Backlog,
        lease::Lease,
        log_store::{Fact, LogDatabase, LogStore, LogWriter, OpenLogError},
        pacing::Followers,
        promise::Promise,
        state_machine::StateMachine,
    },
    replica::{
        Archiving, Hooks, LeaderContact, Leadership, LowDisk, Outage, Prepared, Replica,
        ReplicaInner, Rounds, TakingSnapshot, Verification, watch_faults, watch_leadership,
        watchers,
    },
    tasks,
    types::{GROUP, LogId, Node, Standing, position_log_id},
    watch::Hub,
};

/// Rounds of the read index that may overlap. A read waits about a sixteenth of a round trip for its round to begin.
const READ_ROUNDS_MAX: u32 = 16;

/// Pause between two log lines about a slow start.
const NEWS_PERIOD: Duration = Duration::from_secs(3);

/// Why a replica could not be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    /// The log.
    #[error(transparent)]
    Log(#[from] OpenLogError),
    /// The files of log and state do not fit together.
    #[error("{0}")]
    Mismatch(String),
    /// The machine's thread, or a directory.
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// Raft cannot start from these files.
    #[error("{0}")]
    Raft(String),
}

impl Replica {
    /// As [`Replica::open_with`], with the transport that nodes have.
    ///
    /// The futures of a replica are boxed and not inlined. Otherwise all of Raft would be compiled again in every crate
    /// that uses it.
    #[inline(never)]
    pub fn open(
        config: ReplicaConfig,
        parts: ReplicaParts<QuicTransport>,
    ) -> BoxFuture<'static, Result<Self, OpenError>> {
        Box::pin(Self::open_with(config, parts))
    }

    /// Opens the log, applies the entries after the last checkpoint, and takes part in the cluster. A new node does
    /// nothing more until [`Replica::form`] is called.
    pub async fn open_with<T: Transport>(
        config: ReplicaConfig,
        parts: ReplicaParts<T>,
    ) -> Result<Self, OpenError> {
        let ReplicaParts {
            log: disk,
            mut machine,
            transport,
            clock,
            uptime,
            entropy,
            disk_space,
            backup,
        } = parts;
        let random = || {
            let mut bytes = [0; 8];
            entropy(&mut bytes);
            u64::from_le_bytes(bytes)
        };
        spool::clean(&config.spool)?;
        let measures = Arc::<Measures>::default();
        let database = Arc::new(LogDatabase::open(disk, config.id, random)?);
        let writer = Arc::new(LogWriter::start(
            Arc::clone(&database),
            &config.mode,
            Arc::clone(&measures),
        )?);
        let log = LogStore::open(&database, &writer, GROUP, config.checkpoint.tail_bytes)?;
        check_together(&config, &log, &machine)?;
        if let Some(applied) = machine.position() {
            log.know_committed(position_log_id(applied))?;
        }
        let promise = Promise::of_earlier_process(&log, config.id, config.timing.election_max)?;

        let unread = |fault| state_error(&config, &ApplyFault::from(fault));
        let past = machine.keep_past(config.watch_bytes).map_err(unread)?;
        let changed_keys = machine.keep_keys(config.watch_bytes / 4).map_err(unread)?;
        let next = machine.position().map_or(0, |position| position.index + 1);
        let hub = Hub::new(past, Revision::start_of(next), config.watch_bytes);
        let hub = Arc::new(hub);
        let archiving = backup.map(|settings| {
            Archiving::new(
                settings,
                machine.keep_changes(),
                Arc::clone(&disk_space),
                Arc::clone(&entropy),
            )
        });
        let clock = ClusterClock::new(clock, uptime.clone());
        let plugin_logs = Arc::new(hostd_machine::PluginLogs::new(config.id, {
            let clock = Arc::clone(&clock);
            move || clock.now().unwrap_or(0)
        }));
        machine.keep_logs(Arc::clone(&plugin_logs));
        let views = machine.views();
        let replay_source = machine.replay_source();
        let verification = Verification::new(machine.verifier());
        let (apply, progress) = ApplyHandle::start(
            machine,
            &config.mode,
            log.knows(Fact::Quarantined),
            &measures,
            Arc::clone(&hub),
        )?;
        let raft_config = config
            .timing
            .raft_config()
            .map_err(|error| OpenError::Raft(error.to_string()))?;
        let lease = Lease::new(config.id, config.timing.lease(), Arc::clone(&uptime.now));
        let lease = Arc::new(lease);
        let reader = log.reader();
        let followers = Arc::new(Followers::new(move || reader.committed_index()));
        // Applies all committed entries after the last checkpoint before it returns.
        let raft = Raft::build(
            config.id,
            Arc::new(raft_config),
            Factory {
                transport: Arc::clone(&transport),
                lease: Arc::clone(&lease),
                followers: Arc::clone(&followers),
            },
            log.clone(),
            StateMachine::new(Arc::clone(&apply), log.clone()),
        );
        let committed = log.clone().read_committed().await?;
        let raft = tokio::select! {
            biased;
            raft = raft => raft.map_err(|error| match &*progress.fault.borrow() {
                // With `--recover`, all rows were verified when the state was opened.
                Some(ApplyFault::Damaged(detail)) if config.replaces => {
                    OpenError::Raft(format!("{}: {detail}. {}", config.state_file.display(), advice::UNCONFIRMED))
                }
                Some(fault @ (ApplyFault::Damaged(_) | ApplyFault::Io(_))) => state_error(&config, fault),
                _ => OpenError::Raft(error.to_string()),
            })?,
            never = log_progress(&progress.applied_next, committed) => match never {},
        };
        database.finish_start();
        lease.follow(raft.metrics());

        let node = Node {
            address: config.address.clone(),
            incarnation: database.incarnation(),
            standing: Standing::Voter,
        };
        if !config.replaces {
            // The error may have been in the other nodes, and be corrected. If not, it will be noticed again.
            log.note(Fact::Contradicted, false).await?;
        }
        let boot = random();
        let joined = log.knows(Fact::Joined);
        let proposer = Proposer::new(
            raft.clone(),
            Stamp {
                clock: Arc::clone(&clock),
                applied: Arc::clone(&progress.time),
                entropy,
            },
            config.propose,
            Arc::clone(&measures),
            progress.mid_batch.clone(),
        );
        let inner = Arc::new(ReplicaInner {
            node: node.clone(),
            raft: raft.clone(),
            views,
            hub,
            changed_keys,
            plugin_logs,
            boot,
            restarted: joined.then(tokio::time::Instant::now),
            progress,
            proposer,
            clock,
            changing: tokio::sync::Mutex::new(()),
            checkpointing: tokio::sync::Mutex::default(),
            low_disk: LowDisk::default(),
            prepared: Prepared::default(),
            replay_source,
            verification,
            hooks: Hooks::default(),
            taking_snapshot: TakingSnapshot::default(),
            measures,
            replaying: tokio::sync::Mutex::default(),
            reads: Rounds::new(READ_ROUNDS_MAX),
            ticks: Rounds::new(1),
            log,
            archiving,
            backlog: Backlog::default(),
            apply_groups: ApplyGroups::default(),
            retention: Mutex::default(),
            incoming: Incoming::new(config.spool.clone()),
            writer,
            apply,
            peers: Arc::<T>::clone(&transport),
            leader_contact: LeaderContact::default(),
            outage: Outage::default(),
            lease: Arc::clone(&lease),
            followers,
            promise,
            stepped_down: AtomicU64::new(0),
            refused_boot: AtomicU64::new(boot),
            joined: AtomicBool::new(joined),
            fault: watch::Sender::new(None),
            leadership: watch::Sender::new(Leadership::default()),
            tasks: Mutex::default(),
            config,
        });
        Self::from_inner(Arc::clone(&inner)).start_tasks(disk_space);
        raft.run();
        // After this answer, Raft has published the members and the term that it knows.
        raft.is_initialized()
            .await
            .map_err(|error| OpenError::Raft(error.to_string()))?;
        // Only started now, because messages of other nodes are checked against the membership.
        transport.start(PeerService::new(Core {
            id: inner.config.id,
            node,
            boot,
            replaces: inner.config.replaces,
            raft: raft.clone(),
            replica: Arc::downgrade(&inner),
            lease,
            promise,
        }));
        Ok(Self::new(inner))
    }

    fn start_tasks(&self, disk_space: MeasureDiskSpace) {
        let inner = self.inner();
        let mut running = inner.tasks.lock();
        running.spawn(tasks::divergence::watch(self.clone()));
        running.spawn(tasks::purge::follow(self.clone(), Arc::clone(&disk_space)).map(drop));
        if inner.archiving.is_some() {
            running.spawn(archiver::run(self.clone()));
        }
        running.spawn(tasks::clock::keep(self.clone()));
        running.spawn(tasks::timekeeper::run(self.clone()));
        running.spawn(tasks::timekeeper::run_work(self.clone()));
        running.spawn(tasks::checkpointer::run(self.clone()));
        running.spawn(tasks::cluster_version::keep(self.clone()));
        running.spawn(membership::keep(self.clone()));
        running.spawn(membership::keep_elections(self.clone()));
        running.spawn(membership::keep_majority(self.clone()));
        running.spawn(membership::note_joined(self.clone()));
        running.spawn(membership::trace_votes(self.clone()));
        running.spawn(watch_leadership(self.clone()));
        running.spawn(watch_faults(self.clone()));
        running.spawn(tasks::round_trips::watch(self.clone()));
        running.spawn(tasks::apply_lag::watch(self.clone()));
        running.spawn(tasks::slow_disk::watch(self.clone()));
        running.spawn(tasks::disk_pressure::watch(self.clone(), disk_space));
        running.spawn(watchers::cut_watches(self.clone()));
    }
}

/// Logs the progress of a slow start.
async fn log_progress(applied_next: &watch::Receiver<u64>, committed: Option<LogId>) -> Infallible {
    loop {
        tokio::time::sleep(NEWS_PERIOD).await;
        tracing::info!(
            applied = applied_next.borrow().saturating_sub(1),
            committed = committed.as_ref().map_or(0, LogId::index),
            "still starting: applying the entries since the last checkpoint again"
        );
    }
}

/// The error for a state that cannot be read. Only damage calls for a recovery.
fn state_error(config: &ReplicaConfig, fault: &ApplyFault) -> OpenError {
    let file = config.state_file.display();
    match fault {
        ApplyFault::Damaged(detail) => OpenError::Mismatch(format!("{file}: {detail}")),
        _ => std::io::Error::other(format!("{file}: {fault}")).into(),
    }
}

/// Refuses a log and a state that do not have the same history.
fn check_together(
    config: &ReplicaConfig,
    log: &LogStore,
    machine: &hostd_machine::Machine,
) -> Result<(), OpenError> {
    let (state_file, log_file) = (config.state_file.display(), config.log_file.display());
    let (purged, empty) = log.beginning();
    let state = machine.position().map(|position| position.index);
    if let Some(purged) = purged.filter(|_| purged > state) {
        let state = state.map_or("is missing or empty".into(), |index| {
            format!("ends with entry {index}")
        });
        return Err(OpenError::Mismatch(format!(
            "{state_file} {state}, and {log_file} begins after entry {purged}: the entries between are lost"
        )));
    }
    // Applied entries were committed. The end of the log may be missing, but the log must not have other entries there.
    if let Some(applied) = machine.position().map(position_log_id)
        && let Some(logged) = log.up_to(applied.index())?
        && purged < Some(applied.index())
        && (logged > applied || logged.index() == applied.index() && logged != applied)
    {
        return Err(OpenError::Mismatch(format!(
            "{state_file} and {log_file} contradict each other at entry {}",
            logged.index()
        )));
    }
    if empty && let Some(index) = state {
        return Err(OpenError::Mismatch(format!(
            "{log_file} is missing or empty, but {state_file} reaches up to entry {index}: this node \
             has lost its log and with it the promises it made"
        )));
    }
    Ok(())
}
