//! Opens a replica from its files: connects all parts, and starts the tasks.
//!
//! It knows all other modules, and they must not know it.

use std::{
    convert::Infallible,
    path::Path,
    sync::{Arc, OnceLock, atomic::AtomicU64},
    time::Duration,
};

use futures_util::{FutureExt as _, future::BoxFuture};
use hostd_machine::{ChangedKeys, Machine, PluginLogs, StoreErasure, Verifier};
use hostd_protocol::Revision;
use openraft::storage::RaftLogStorage;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;

use crate::{
    advice,
    archiver::{self, Archiver},
    archiving::Archiving,
    clock::ClusterClock,
    cluster::Cluster,
    config::{Entropy, MeasureDiskSpace, ReplicaConfig, ReplicaParts, Uptime},
    directory,
    erasure::Eraser,
    faults::Faults,
    files::{partial::Incoming, spool},
    hold::Hold,
    measure::Measures,
    membership::{self, Handover, MemberChanges},
    network::{Core, Factory, PeerService, Transport, quic::QuicTransport, read_heartbeats},
    outbox::{OutboxLink, pause_after_move},
    pace::WriterMode,
    peers::Peers,
    plugin_logs::PluginOutput,
    prepare::Compiler,
    proposer::{Proposer, Stamp},
    raft::{
        Raft,
        apply::{
            ApplyFault, ApplyHandle,
            attempts::{ATTEMPT_FILE, Attempts, describe},
        },
        lease::Lease,
        log_store::{Fact, LogDatabase, LogStore, LogWriter, OpenLogError},
        pacing::Followers,
        promise::Promise,
        read_index::SendHeartbeat,
        state_machine::StateMachine,
    },
    reads::ReadPath,
    replica::{Replica, ReplicaInner},
    state::State,
    status::Status,
    surveys::Surveys,
    tasks::{
        self, checkpointer::Checkpoints, cluster_version::Upgrader, purge::LogRetention,
        timekeeper::Timekeeper,
    },
    types::{GROUP, LogId, position_log_id},
    verification::StoredRows,
    watch::Hub,
    watchers::Watches,
    writes::WritePath,
};

/// Pause between two log lines about a slow start.
const NEWS_PERIOD: Duration = Duration::from_secs(3);

/// Time for a warning to reach the log, before the node repeats what may abort the process.
const WARNING_PAUSE: Duration = Duration::from_millis(200);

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
        let database = Arc::new(LogDatabase::open(disk, config.id, random)?);
        let log = Log::open(&config, &database, &machine)?;
        let promise =
            Promise::of_earlier_process(&log.store, config.id, config.timing.election_max)?;
        let clock = ClusterClock::new(clock, uptime.clone());
        let archiving = backup.map(|it| {
            Arc::new(Archiving::new(
                it,
                machine.keep_changes(),
                Arc::clone(&disk_space),
                Arc::clone(&entropy),
            ))
        });
        let applying = Box::pin(Applying::start(&config, &log, machine, clock, archiving)).await?;
        let consensus =
            Consensus::start(&config, &log.store, &applying, &transport, &uptime).await?;
        database.finish_start();
        consensus.lease.follow(consensus.raft.metrics());

        let own = config.state_file.parent().unwrap_or(Path::new(""));
        let hold = Hold::open(own, database.incarnation())?;
        if !config.replaces && log.store.knows(Fact::Incomplete) {
            // The error may have been in the other nodes, and be corrected. If not, it will be noticed again.
            log.store.forget_contradiction().await?;
        }
        let (boot, raft, has_backup) = (
            random(),
            consensus.raft.clone(),
            applying.archiving.is_some(),
        );
        let peers = Arc::<T>::clone(&transport);
        let (inner, proposer) = connect(
            config,
            (boot, hold),
            (log, applying, consensus),
            peers,
            entropy,
        );
        start_tasks(&inner, proposer, promise, disk_space, has_backup);
        raft.run();
        // After this answer, Raft has published the members and the term that it knows.
        raft.is_initialized()
            .await
            .map_err(|error| OpenError::Raft(error.to_string()))?;
        inner
            .cluster
            .hold()
            .set(directory::doubt(&inner.cluster, &inner.log, has_backup));
        // Only started now, because messages of other nodes are checked against the membership.
        transport.start(PeerService::new(Core {
            id: inner.cluster.id(),
            boot,
            raft: raft.clone(),
            replica: Arc::downgrade(&inner),
            lease: Arc::clone(&inner.lease),
            promise,
        }));
        // It dials the members, which needs the transport.
        let removal = membership::watch_removal(Arc::clone(&inner.cluster));
        inner.tasks.lock().spawn(removal);
        Ok(Self::new(inner))
    }
}

/// The open log.
struct Log {
    store: LogStore,
    writer: Arc<LogWriter>,
    measures: Arc<Measures>,
}

impl Log {
    fn open(
        config: &ReplicaConfig,
        database: &Arc<LogDatabase>,
        machine: &Machine,
    ) -> Result<Self, OpenError> {
        let measures = Arc::<Measures>::default();
        let writer = Arc::new(LogWriter::start(
            Arc::clone(database),
            &config.mode,
            Arc::clone(&measures),
        )?);
        let store = LogStore::open(database, &writer, GROUP, config.checkpoint.tail_bytes)?;
        check_together(config, &store, machine)?;
        if let Some(applied) = machine.position() {
            store.know_committed(position_log_id(applied))?;
        }
        Ok(Self {
            store,
            writer,
            measures,
        })
    }
}

/// The machine on its own thread, and what other parts read of it.
struct Applying {
    apply: Arc<ApplyHandle>,
    state: Arc<State>,
    clock: Arc<ClusterClock>,
    hub: Arc<Hub>,
    changed_keys: Arc<ChangedKeys>,
    plugin_logs: Arc<PluginLogs>,
    verifier: Verifier,
    store_erasure: Arc<StoreErasure>,
    archiving: Option<Arc<Archiving>>,
}

impl Applying {
    async fn start(
        config: &ReplicaConfig,
        Log {
            store: log,
            measures,
            ..
        }: &Log,
        mut machine: Machine,
        clock: Arc<ClusterClock>,
        archiving: Option<Arc<Archiving>>,
    ) -> Result<Self, OpenError> {
        let unread = |fault| state_error(config, &ApplyFault::from(fault));
        let past = machine.keep_past(config.watch_bytes).map_err(unread)?;
        let changed_keys = machine.keep_keys(config.watch_bytes / 4).map_err(unread)?;
        let next = machine.position().map_or(0, |position| position.index + 1);
        let hub = Hub::new(past, Revision::start_of(next), config.watch_bytes);
        let hub = Arc::new(hub);
        let plugin_logs = Arc::new(PluginLogs::new(config.id, {
            let clock = Arc::clone(&clock);
            move || clock.now().unwrap_or(0)
        }));
        machine.keep_logs(Arc::clone(&plugin_logs));
        let (views, replay_source) = (machine.views(), machine.replay_source());
        let (verifier, store_erasure) = (machine.verifier(), machine.store_erasure());
        let attempts = Attempts::open(&config.state_file.with_file_name(ATTEMPT_FILE));
        if let Some(warning) = unreported_attempt(config, &attempts, log, &machine) {
            tracing::error!("{warning}");
            tokio::time::sleep(WARNING_PAUSE).await;
        }
        let (apply, progress) = ApplyHandle::start(
            machine,
            &config.mode,
            log.knows(Fact::Quarantined),
            measures,
            Arc::clone(&hub),
            attempts,
            log.reader().last_index(),
        )?;
        let state = State::new(views, progress, &apply, &clock, replay_source);
        Ok(Self {
            apply,
            state,
            clock,
            hub,
            changed_keys,
            plugin_logs,
            verifier,
            store_erasure,
            archiving,
        })
    }
}

/// Raft, before it runs.
struct Consensus {
    raft: Raft,
    lease: Arc<Lease>,
    followers: Arc<Followers>,
    heartbeats: SendHeartbeat,
}

impl Consensus {
    async fn start<T: Transport>(
        config: &ReplicaConfig,
        log: &LogStore,
        Applying { apply, state, .. }: &Applying,
        transport: &Arc<T>,
        uptime: &Uptime,
    ) -> Result<Self, OpenError> {
        let progress = state.progress();
        let raft_config = config
            .timing
            .raft_config()
            .map_err(|error| OpenError::Raft(error.to_string()))?;
        let lease = Lease::new(config.id, &config.timing, Arc::clone(&uptime.now));
        let lease = Arc::new(lease);
        let reader = log.reader();
        let followers = Arc::new(Followers::new(move || reader.committed_index()));
        // Applies all committed entries after the last checkpoint before it returns.
        let raft = Raft::build(
            config.id,
            Arc::new(raft_config),
            |terms| Factory {
                transport: Arc::clone(transport),
                lease: Arc::clone(&lease),
                followers: Arc::clone(&followers),
                terms,
            },
            log.clone(),
            StateMachine::new(Arc::clone(apply), log.clone()),
        );
        let committed = log.clone().read_committed().await?;
        let raft = tokio::select! {
            biased;
            raft = raft => raft.map_err(|error| match &*progress.fault.borrow() {
                // With `--recover`, all rows were verified when the state was opened.
                Some(ApplyFault::Damaged(detail)) if config.replaces => {
                    OpenError::Raft(format!("{}: {detail}. {}", config.state_file.display(), advice::UNCONFIRMED))
                }
                Some(fault @ (ApplyFault::Damaged(_) | ApplyFault::Io(_))) => state_error(config, fault),
                Some(fault @ ApplyFault::Command { .. }) => OpenError::Raft(fault.explain(config)),
                _ => OpenError::Raft(error.to_string()),
            })?,
            never = log_progress(&progress.applied_next, committed) => match never {},
        };
        Ok(Self {
            raft,
            lease,
            followers,
            heartbeats: read_heartbeats(Arc::clone(transport), config.unavailable_after),
        })
    }
}

/// Makes each part of the replica from those that it uses.
fn connect(
    config: ReplicaConfig,
    (boot, hold): (u64, Hold),
    (log, applying, consensus): (Log, Applying, Consensus),
    peers: Arc<dyn Peers>,
    entropy: Entropy,
) -> (Arc<ReplicaInner>, Proposer) {
    let Log {
        store: log,
        writer,
        measures,
    } = log;
    let Applying {
        state,
        clock,
        hub,
        changed_keys,
        plugin_logs,
        verifier,
        store_erasure,
        archiving,
        ..
    } = applying;
    let Consensus {
        raft,
        lease,
        followers,
        heartbeats,
    } = consensus;
    let progress = state.progress();
    let joined = log.knows(Fact::Joined);
    let proposer = Proposer::new(
        raft.clone(),
        Stamp {
            clock,
            applied: Arc::clone(&progress.time),
            entropy,
        },
        config.propose,
        Arc::clone(&measures),
        progress.mid_batch.clone(),
    );
    let (low_disk, apply_groups) = (Arc::default(), Arc::default());
    let incoming = Arc::new(Incoming::new(config.spool.clone()));
    let restarted = joined.then(tokio::time::Instant::now);
    let cluster = Cluster::new(config, (boot, hold), raft, peers, &state, joined);
    tasks::saved_terms::load(&cluster, &log);
    let writes = WritePath::new(&cluster, proposer.clone(), &low_disk, &apply_groups);
    let reads = ReadPath::new(&cluster, &writes, &lease, heartbeats, &apply_groups);
    let status = Status::new(&cluster, &low_disk, &measures);
    let checkpoints = Checkpoints::new(&cluster, &reads, &low_disk, proposer.clone(), log.clone());
    let outbox = OutboxLink::new(&cluster);
    let handover = Handover::new(&cluster, &outbox);
    let inner = Arc::new(ReplicaInner {
        faults: Faults::new(&cluster),
        watches: Watches::new(&cluster, &hub, &changed_keys),
        retention: LogRetention::new(&cluster, log.clone(), &incoming, archiving.clone()),
        timekeeper: Timekeeper::new(&cluster, &reads, &status, proposer.clone()),
        changes: MemberChanges::new(&cluster, &handover),
        compiler: Compiler::new(&cluster, &writes),
        surveys: Surveys::new(&cluster, boot),
        output: PluginOutput::new(&cluster, &plugin_logs, boot, restarted),
        archiver: Archiver::new(
            &cluster,
            &reads,
            &checkpoints,
            log.clone(),
            archiving.clone(),
        ),
        eraser: Arc::new(Eraser {
            cluster: Arc::clone(&cluster),
            checkpoints: Arc::clone(&checkpoints),
            proposer: proposer.clone(),
            log: log.clone(),
            store: store_erasure,
            hub,
            plugin_logs,
            traces: crate::traces::OwnTraces::default(),
            incoming: Arc::clone(&incoming),
            low_disk: Arc::clone(&low_disk),
            archiving,
            bound: OnceLock::new(),
            progress: Mutex::default(),
        }),
        rows: StoredRows::new(&cluster, verifier),
        state,
        cluster,
        writes,
        reads,
        status,
        checkpoints,
        handover,
        outbox,
        low_disk,
        measures,
        log,
        writer,
        lease,
        followers,
        apply_groups,
        incoming,
        enroller: OnceLock::new(),
        refused_boot: AtomicU64::new(boot),
        tasks: Mutex::default(),
    });
    (inner, proposer)
}

/// Starts each task with the parts that it uses. A simulation's course depends on their order.
fn start_tasks(
    parts: &ReplicaInner,
    proposer: Proposer,
    promise: Promise,
    disk_space: MeasureDiskSpace,
    has_backup: bool,
) {
    let cluster = || Arc::clone(&parts.cluster);
    let status = || Arc::clone(&parts.status);
    let handover = || Arc::clone(&parts.handover);
    let faults = || Arc::clone(&parts.faults);
    let lease = || Arc::clone(&parts.lease);
    let writer = || Arc::clone(&parts.writer);
    let measures = || Arc::clone(&parts.measures);
    let upgrader = Upgrader {
        cluster: cluster(),
        status: status(),
        changes: Arc::clone(&parts.changes),
        checkpoints: Arc::clone(&parts.checkpoints),
        proposer: proposer.clone(),
    };
    let mut running = parts.tasks.lock();
    running.spawn(tasks::divergence::watch(
        cluster(),
        handover(),
        parts.log.clone(),
    ));
    running.spawn(
        Arc::clone(&parts.retention)
            .follow(Arc::clone(&disk_space))
            .map(drop),
    );
    if has_backup {
        running.spawn(archiver::run(Arc::clone(&parts.archiver), faults()));
    }
    running.spawn(tasks::pacing::keep(cluster(), proposer.clone()));
    running.spawn(tasks::clock::keep(cluster(), proposer));
    running.spawn(Arc::clone(&parts.timekeeper).run_timers());
    running.spawn(Arc::clone(&parts.timekeeper).run_work());
    running.spawn(Arc::clone(&parts.checkpoints).run());
    running.spawn(upgrader.keep_raising());
    running.spawn(membership::keep(cluster(), Arc::clone(&parts.changes)));
    running.spawn(membership::keep_elections(cluster(), promise));
    running.spawn(membership::keep_majority(cluster(), lease()));
    running.spawn(membership::note_joined(cluster(), parts.log.clone()));
    running.spawn(membership::trace_votes(cluster()));
    running.spawn(cluster().watch_leadership(measures()));
    running.spawn(faults().watch_faults(writer(), lease()));
    running.spawn(tasks::round_trips::watch(cluster(), measures()));
    running.spawn(tasks::apply_lag::watch(cluster(), status(), handover()));
    running.spawn(tasks::slow_disk::watch(cluster(), handover(), writer()));
    let low_disk = Arc::clone(&parts.low_disk);
    running.spawn(tasks::disk_pressure::watch(
        cluster(),
        status(),
        handover(),
        low_disk,
        disk_space,
    ));
    running.spawn(Arc::clone(&parts.watches).cut_watches());
    running.spawn(tasks::divergence::compare_each(cluster()));
    // In a simulation, a command takes no time.
    if matches!(parts.cluster.config().mode, WriterMode::Thread) {
        running.spawn(tasks::slow_commands::watch(cluster(), measures()));
    }
    running.spawn(tasks::acknowledged::watch(cluster(), writer()));
    running.spawn(tasks::saved_terms::keep(cluster(), parts.log.clone()));
    let (_, is_empty) = parts.log.beginning();
    running.spawn(membership::stop_if_duplicate(cluster(), faults(), is_empty));
    running.spawn(pause_after_move(cluster(), Arc::clone(&parts.writes)));
}

/// What to tell the operator, if the previous process has ended in a command without a word.
fn unreported_attempt(
    config: &ReplicaConfig,
    attempts: &Attempts,
    log: &LogStore,
    machine: &Machine,
) -> Option<String> {
    let place = attempts.earlier.filter(|it| !it.is_reported)?.place;
    let index = place.revision.index;
    let entry = log.reader().read(index..index + 1, 1).ok()?.pop()?;
    let advice = advice::bad_entry(&advice::recover_entry(&config.state_file, config.id));
    Some(format!(
        "the last start of this node ended while it applied {}. It tries again now. The following holds only if it ends \
         again. {}",
        describe(&entry, place, machine),
        advice
            .replace("\n\n  ", " `")
            .replace("\n\n", "`. ")
            .replace('\n', " ")
    ))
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
    machine: &Machine,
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
