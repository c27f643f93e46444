//! Nodes in one process, each with a directory of its own.
#![allow(dead_code, missing_docs, unreachable_pub)]

pub mod cluster;
pub mod memory;
pub mod quic;

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc, LazyLock, Mutex,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use hostd_machine::{Engine, Machine};
use hostd_protocol::{Command, Failure, NodeId, Reply};
use hostd_replica::{
    Bootstrap, CheckpointPolicy, Clock, LogDisk, OpenError, Pace, ProposeLimits, Replica,
    ReplicaConfig, ReplicaParts, Timing, Uptime, Work, WriterMode, network::Transport, once_free,
    open_database,
};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};
use tokio::{runtime::Handle, time::Instant};

/// One engine for all nodes of a test: making one takes a while.
pub fn engine() -> Arc<Engine> {
    static ENGINE: std::sync::OnceLock<Arc<Engine>> = std::sync::OnceLock::new();
    Arc::clone(ENGINE.get_or_init(|| Arc::new(Engine::new(hostd_machine::FEATURES).unwrap())))
}

pub fn log_to_stderr() {
    let _ = tracing_subscriber::fmt()
        .with_env_filter(
            tracing_subscriber::EnvFilter::try_from_default_env().unwrap_or_else(|_| "off".into()),
        )
        .with_writer(std::io::stderr)
        .try_init();
}

/// For a paused clock, which does not wait for threads. A write to the log takes time, so that calls can share one.
pub fn as_tasks() -> WriterMode {
    WriterMode::Task(Pace::new(|work| match work {
        Work::LogCommit => Duration::from_millis(1),
        Work::Apply | Work::Checkpoint => Duration::ZERO,
    }))
}

pub fn config(id: NodeId, address: &str, directory: &Path) -> ReplicaConfig {
    ReplicaConfig {
        id,
        address: address.to_owned(),
        is_advertised: false,
        mode: WriterMode::Thread,
        timing: Timing::default(),
        checkpoint: CheckpointPolicy {
            bytes: 16 << 20,
            interval: Duration::from_mins(10),
            ..CheckpointPolicy::default()
        },
        propose: ProposeLimits::default(),
        bootstrap: Bootstrap {
            cluster: format!("cluster-founded-by-{id}"),
            limits: hostd_protocol::Limits::default(),
        },
        spool: directory.to_owned(),
        snapshots: directory.join("snapshots"),
        state_file: directory.join("state.redb"),
        log_file: directory.join("log.redb"),
        replaces: false,
        watch_bytes: 1 << 20,
        unavailable_after: Duration::from_secs(10),
    }
}

pub async fn open<T: Transport>(
    config: ReplicaConfig,
    directory: &Path,
    transport: Arc<T>,
) -> Result<Replica, OpenError> {
    open_as(engine(), config, directory, transport).await
}

/// A machine's clocks, which a test sets. They follow the clock of the test's runtime, which may be paused.
#[derive(Clone)]
pub struct Clocks {
    /// By how many nanoseconds the wall clock is wrong.
    ahead: Arc<AtomicI64>,
    /// Simulated time that has passed, in addition to the time of the test. All machines of a test share it.
    passed: Arc<AtomicU64>,
    /// The same value when the machine started.
    passed_before: u64,
    runtime: Handle,
    /// The time of the test when the machine started.
    begun: u64,
    kept: Arc<Mutex<Option<i64>>>,
}

impl Clocks {
    /// The clocks of a machine that starts now, with a correct wall clock.
    pub fn new() -> Self {
        Self {
            ahead: Arc::default(),
            passed: Arc::default(),
            passed_before: 0,
            runtime: Handle::current(),
            begun: test_time(&Handle::current()),
            kept: Arc::default(),
        }
    }

    /// The clocks of another machine, with a correct wall clock.
    pub fn beside(&self) -> Self {
        Self {
            passed: Arc::clone(&self.passed),
            passed_before: self.passed.load(Ordering::Relaxed),
            ..Self::new()
        }
    }

    /// The same clocks after the machine has started again.
    pub fn rebooted(&self) -> Self {
        Self {
            ahead: Arc::clone(&self.ahead),
            ..self.beside()
        }
    }

    /// Sets the wall clock so many seconds ahead of the right time.
    pub fn set_ahead(&self, seconds: i64) {
        self.ahead.store(seconds * 1_000_000_000, Ordering::Relaxed);
    }

    /// Lets time pass at once, on all machines.
    pub fn pass(&self, time: Duration) {
        self.passed
            .fetch_add(time.as_nanos() as u64, Ordering::Relaxed);
    }

    /// The right time, in nanoseconds since the Unix epoch.
    pub fn now(&self) -> u64 {
        test_time(&self.runtime) + self.passed.load(Ordering::Relaxed)
    }

    /// Whether the node has saved the cluster's time for its next start.
    pub fn is_saved(&self) -> bool {
        self.kept.lock().unwrap().is_some()
    }

    fn wall(&self) -> Clock {
        let clocks = self.clone();
        Arc::new(move || {
            let ahead = clocks.ahead.load(Ordering::Relaxed);
            clocks.now().saturating_add_signed(ahead)
        })
    }

    fn uptime(&self) -> Uptime {
        let (clocks, kept) = (self.clone(), Arc::clone(&self.kept));
        Uptime {
            now: Arc::new(move || clocks.now() - clocks.begun - clocks.passed_before),
            kept: *self.kept.lock().unwrap(),
            keep: Arc::new(move |offset| *kept.lock().unwrap() = Some(offset)),
        }
    }
}

/// The clock of a runtime, in nanoseconds since the Unix epoch. Any thread may ask.
fn test_time(runtime: &Handle) -> u64 {
    static ORIGIN: LazyLock<(Instant, SystemTime)> =
        LazyLock::new(|| (std::time::Instant::now().into(), SystemTime::now()));
    let _entered = runtime.enter();
    let ((origin, date), now) = (*ORIGIN, Instant::now());
    // A paused clock may be before the origin. One of the two differences is zero.
    let date = date + now.duration_since(origin) - origin.duration_since(now);
    let since_epoch = date.duration_since(SystemTime::UNIX_EPOCH);
    since_epoch.unwrap().as_nanos() as u64
}

/// Opens a node, perhaps one that behaves like an older hostd.
pub async fn open_as<T: Transport>(
    engine: Arc<Engine>,
    config: ReplicaConfig,
    directory: &Path,
    transport: Arc<T>,
) -> Result<Replica, OpenError> {
    open_by(&Clocks::new(), engine, config, directory, transport).await
}

/// Opens a node with its own clocks.
pub async fn open_by<T: Transport>(
    clocks: &Clocks,
    engine: Arc<Engine>,
    config: ReplicaConfig,
    directory: &Path,
    transport: Arc<T>,
) -> Result<Replica, OpenError> {
    Replica::open_with(config, parts(clocks, engine, directory, transport).await?).await
}

/// What a node in this directory is made of.
pub async fn parts<T: Transport>(
    clocks: &Clocks,
    engine: Arc<Engine>,
    directory: &Path,
    transport: Arc<T>,
) -> std::io::Result<ReplicaParts<T>> {
    log_to_stderr();
    let state = once_free(|| open_database(&directory.join("state.redb"), true, 1 << 20)).await?;
    let machine = Machine::open(engine, state).expect("the state opens");
    Ok(ReplicaParts {
        backup: None,
        log: once_free(|| LogDisk::open(directory, true)).await?,
        machine,
        transport,
        clock: clocks.wall(),
        uptime: clocks.uptime(),
        entropy: Arc::new(random),
        disk_space: Arc::new(|| None),
    })
}

/// Fills a buffer with bytes that differ each time. That is enough for tests.
fn random(bytes: &mut [u8]) {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    let now = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap();
    let seed = u64::from(std::process::id()) ^ now.as_nanos() as u64 ^ (count << 48);
    SplitMix64::seed_from_u64(seed).fill_bytes(bytes);
}

/// A deadline that only keeps a failing test from hanging.
pub fn soon() -> Instant {
    Instant::now() + Duration::from_mins(2)
}

/// Runs a command whose outcome is a new number each time. Later numbers are larger.
pub async fn ticket(replica: &Replica) -> Result<i64, Failure> {
    ticket_by(replica, soon()).await
}

pub async fn ticket_by(replica: &Replica, deadline: Instant) -> Result<i64, Failure> {
    let command = Command::OpenSession {
        principal: "test".into(),
    };
    match replica.write(command, deadline).await? {
        Ok(Reply::Integer(number)) => Ok(number),
        other => panic!("an unexpected outcome: {other:?}"),
    }
}

/// Waits until a condition is true.
pub async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    let deadline = soon();
    while !condition().await {
        assert!(Instant::now() < deadline, "in vain: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Also waits for the end of the joint membership: until then, the loss of an old voter can stop the cluster.
pub async fn until_voters(replica: &Replica, count: usize) {
    until(&format!("{count} voters"), async || {
        let members = replica.members();
        let applied = replica.membership().borrow().clone();
        matches!(&applied.membership().get_joint_config()[..], [voters] if voters.len() == count)
            && members.len() == count
            && members.iter().all(|member| member.voter)
    })
    .await;
}

/// Makes a checkpoint and waits until it is durable everywhere, with equal digests.
pub async fn equal_states(replicas: &[&Replica]) {
    let before = replicas[0].applied_index();
    replicas[0].checkpoint(soon()).await.unwrap();
    until("equal digests at the same checkpoint", async || {
        let mut found = Vec::new();
        for replica in replicas {
            let status = replica.status(false).await.remove(0);
            found.push((status.checkpoint, status.digest));
        }
        found[0].0 > before && found.iter().all(|other| *other == found[0])
    })
    .await;
}

pub fn directory_of(root: &Path, id: NodeId) -> PathBuf {
    let directory = root.join(format!("node-{id}"));
    std::fs::create_dir_all(&directory).unwrap();
    directory
}
