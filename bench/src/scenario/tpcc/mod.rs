//! A workload after TPC-C, without keying and think times, on hostd and PostgreSQL in turns.

mod backup;
mod database;
mod population;
mod workload;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::comparison;
use crate::figures::{Figures, mib};
use crate::load::{self, Lane, Measured};
use crate::median::{median, range};
use crate::options::{Options, System, Timing};
use crate::paths::sub;
use crate::progress::say;
use crate::report::Report;
use crate::sample::Rounds;
use crate::system::hostd::Binaries;
use crate::usage::{self, Usage};
use backup::Backup;
use database::{Database, Link};
use workload::{Call, DISTRICTS, Scale, Terminal};

/// How often each number of clients is tried, for a quarter of a round's time.
const TRIALS: usize = 3;

/// Measures each size of the clusters on new servers.
pub(crate) async fn run(
    options: &Options,
    binaries: Option<&Binaries>,
    dir: &Path,
    report: &mut Report,
) -> Result<()> {
    for &nodes in &options.nodes {
        let dir = sub(dir, "servers")?;
        let columns = Box::pin(compare(options, binaries, &dir, nodes, report)).await?;
        report.columns("TPC-C", &columns);
        std::fs::remove_dir_all(dir)?;
    }
    Ok(())
}

/// Measures both systems with this many nodes each. PostgreSQL's figures come first, or with `--backup` those without one.
async fn compare(
    options: &Options,
    binaries: Option<&Binaries>,
    dir: &Path,
    nodes: usize,
    report: &mut Report,
) -> Result<Vec<Figures>> {
    let (percent, compared) = if options.quick {
        (1, 500)
    } else {
        (100, 2_000)
    };
    let scale = Scale::new(options.warehouses, percent);
    let mut sides = Box::pin(fill(options, binaries, dir, nodes, scale, report)).await?;
    compare_replies(&sides, scale, compared).await?;
    let (rounds, timing) = (options.rounds(), options.timing());
    let mut before = Vec::new();
    // hostd comes to rest first, so that it does not disturb PostgreSQL's trials.
    for side in sides.iter_mut().rev() {
        if matches!(side.database, Database::Postgres(_)) && options.postgres_clients.len() > 1 {
            side.choose_clients(&options.postgres_clients, timing)
                .await?;
        }
        before.insert(0, side.database.settled_usage().await?);
        if let Some(backup) = &mut side.backup {
            backup.take_uploaded_bytes().await?;
        }
    }
    for round in 1..=rounds {
        for (side, before) in sides.iter_mut().zip(&before) {
            let ended = side.round(round, timing).await;
            ended.with_context(|| side.describe())?;
            if round < rounds {
                side.rest().await?;
            } else {
                side.summarise(*before).await?;
            }
        }
    }
    if let [other, hostd] = &mut sides[..] {
        let ratios = hostd.rounds.ratios(&other.rounds, |it| it.per_second);
        let (least, most) = range(ratios.clone());
        for (name, ratio) in [
            ("median", median(ratios)),
            ("least", least),
            ("greatest", most),
        ] {
            hostd
                .figures
                .add(format!("{name} of the rounds' ratios of throughput"), ratio);
        }
        report.note(format!(
            "TPC-C, {}: both systems gave the same replies to {compared} calls.",
            size(nodes)
        ));
    }
    for side in &mut sides {
        side.restart(timing).await?;
        let title = &side.figures.title;
        side.audit().await.with_context(|| side.describe())?;
        report.note(format!("{title}: consistency conditions 1 to 4 hold, and it has as many orders as it acknowledged."));
    }
    Ok(sides.into_iter().map(|side| side.figures).collect())
}

fn size(nodes: usize) -> &'static str {
    if nodes == 1 {
        "one node"
    } else {
        "three nodes"
    }
}

/// Starts and fills the selected systems, both at the same time.
async fn fill(
    options: &Options,
    binaries: Option<&Binaries>,
    dir: &Path,
    nodes: usize,
    scale: Scale,
    report: &mut Report,
) -> Result<Vec<Side>> {
    let clients = options
        .clients
        .first()
        .map_or(DISTRICTS * scale.warehouses, |clients| *clients as u64);
    let side = |name: &str, database: Database, clients: u64| {
        let title = format!("{name}, {}", size(nodes));
        say(&format!("{title}: filled, runs as {:?}", database.pids()));
        Side::new(title, database, scale, clients)
    };
    let postgres = async {
        if options.backup || !options.includes(System::Postgres) {
            return anyhow::Ok(None);
        }
        let most = options.postgres_clients.iter().copied().max();
        let clients = most.unwrap_or(clients);
        let filled = database::filled_postgres(&sub(dir, "postgres")?, nodes, scale, clients).await;
        let filled = report.kept(filled, "PostgreSQL");
        Ok(filled.map(|it| side("PostgreSQL", Database::Postgres(it), clients)))
    };
    let hostd = async {
        let Some(binaries) = binaries else {
            return anyhow::Ok(None);
        };
        let filled = database::filled_hostd(binaries, &sub(dir, "hostd")?, nodes, scale).await?;
        Ok(Some(side("hostd", Database::Hostd(filled), clients)))
    };
    let with_backup = async {
        let Some(binaries) = binaries.filter(|_| options.backup) else {
            return anyhow::Ok(None);
        };
        let binaries = binaries
            .clone()
            .with_flag(format!("--backup-to={}", sub(dir, "archive")?.display()));
        let filled = database::filled_hostd(&binaries, &sub(dir, "backup")?, nodes, scale).await?;
        Ok(Some(Side {
            backup: Some(Backup::new(filled.client().await?)),
            ..side("hostd with backup", Database::Hostd(filled), clients)
        }))
    };
    say(&format!("filling {} warehouses", scale.warehouses));
    let sides = tokio::try_join!(postgres, hostd, with_backup)?;
    Ok(<[_; 3]>::from(sides).into_iter().flatten().collect())
}

/// Sends the same calls to all systems, one at a time.
async fn compare_replies(sides: &[Side], scale: Scale, calls: u64) -> Result<()> {
    let mut links = Vec::new();
    for side in sides {
        links.push(side.database.connect().await?);
    }
    for number in 0..calls {
        let (call, mut replies) = (Terminal::new(scale, number, 0).call(), Vec::new());
        for (side, link) in sides.iter().zip(&mut links) {
            replies.push(link.call(&call).await.context(side.figures.title.clone())?);
            side.counts
                .orders
                .fetch_add(call.adds_order().into(), Relaxed);
        }
        ensure!(
            replies.first() == replies.last(),
            "the replies to {call:?} differ: {replies:?}"
        );
    }
    Ok(())
}

/// One of the compared systems.
struct Side {
    database: Database,
    backup: Option<Backup>,
    scale: Scale,
    clients: u64,
    /// They last for all rounds: a new backend of PostgreSQL has to plan its statements and to map the buffers.
    connected: Vec<Arc<Mutex<Client>>>,
    counts: Arc<Counts>,
    rounds: Rounds,
    figures: Figures,
}

/// What the clients of a system have seen.
#[derive(Default)]
struct Counts {
    transactions: AtomicU64,
    orders: AtomicU64,
    longest_us: AtomicU64,
}

impl Side {
    fn new(title: String, database: Database, scale: Scale, clients: u64) -> Self {
        Self {
            database,
            backup: None,
            scale,
            clients,
            connected: Vec::new(),
            counts: Arc::default(),
            rounds: Rounds::default(),
            figures: Figures::new(title),
        }
    }

    /// The context of an error.
    fn describe(&self) -> String {
        match &self.database {
            Database::Hostd(hostd) => format!("{}\n{}", hostd.logs(), self.figures.title),
            Database::Postgres(_) => self.figures.title.clone(),
        }
    }

    /// Runs the clients, which connect the first time.
    async fn load(&mut self, timing: Timing) -> Result<Measured> {
        for number in self.connected.len() as u64..self.clients {
            let client = Client {
                link: self.database.connect().await?,
                terminal: Terminal::new(self.scale, number, 1),
                counts: Arc::clone(&self.counts),
            };
            self.connected.push(Arc::new(Mutex::new(client)));
        }
        let load = load::run(self.connected[..self.clients as usize].to_vec(), timing);
        let measured = match &mut self.backup {
            Some(backup) => tokio::select! {
                measured = load => measured?,
                Err(error) = backup.watch_lag() => return Err(error),
            },
            None => load.await?,
        };
        let error = &measured.first_error;
        ensure!(error.is_empty(), "a call failed: {error}");
        Ok(measured)
    }

    /// Tries these numbers of clients in turns, and keeps the one with the highest median.
    async fn choose_clients(&mut self, numbers: &[u64], timing: Timing) -> Result<()> {
        let trial = Timing {
            warmup: Duration::ZERO,
            duration: timing.duration / 4,
        };
        // Warms up all connections: there are as many as the largest number.
        self.load(trial).await?;
        let mut rates = vec![Vec::new(); numbers.len()];
        for _ in 0..TRIALS {
            for (clients, rates) in numbers.iter().zip(&mut rates) {
                self.clients = *clients;
                rates.push(self.load(trial).await?.per_second());
            }
        }
        let mut best = 0.0;
        for (clients, rates) in numbers.iter().zip(rates) {
            let rate = median(rates);
            self.figures
                .add(format!("trial of {clients} clients, a second"), rate);
            if rate > best {
                (best, self.clients) = (rate, *clients);
            }
        }
        self.connected.truncate(self.clients as usize);
        self.counts.transactions.store(0, Relaxed);
        self.counts.longest_us.store(0, Relaxed);
        Ok(())
    }

    async fn round(&mut self, round: usize, timing: Timing) -> Result<()> {
        self.load(timing.only_warmup()).await?;
        let sample =
            comparison::measure(&self.database.pids(), self.load(timing.without_warmup())).await?;
        say(&format!(
            "{}, round {round}: {:.0} a second",
            self.figures.title, sample.per_second
        ));
        self.rounds.0.push(sample);
        Ok(())
    }

    /// Keeps background work out of the other system's turn, except for a checkpoint that PostgreSQL spreads over minutes.
    async fn rest(&self) -> Result<()> {
        let pids = self.database.pids();
        if let Database::Hostd(_) = self.database {
            self.database.settled_usage().await?;
        } else if let Ok(idle) = timeout(Duration::from_secs(20), usage::when_idle(&pids)).await {
            idle?;
        }
        Ok(())
    }

    async fn summarise(&mut self, before: Usage) -> Result<()> {
        let used = self.database.settled_usage().await?.since(before);
        let (rounds, nodes) = (&self.rounds, self.database.pids().len() as f64);
        let count = self.counts.transactions.load(Relaxed) as f64;
        for (name, value) in [
            ("clients", self.clients as f64),
            ("transactions", count),
            ("transactions a second", rounds.median(|it| it.per_second)),
            ("median latency, ms", rounds.median(|it| it.p50_us) / 1e3),
            ("p99, ms", rounds.median(|it| it.p99_us) / 1e3),
            (
                "longest, ms",
                self.counts.longest_us.load(Relaxed) as f64 / 1e3,
            ),
            (
                "CPU of all nodes for a transaction, µs",
                1e6 * used.cpu_seconds / count,
            ),
            (
                "CPU of the client, µs",
                rounds.median(|it| it.client_cpu_us),
            ),
            (
                "CPU of other processes, % of the machine",
                100.0 * rounds.median(|it| it.foreign_share),
            ),
            (
                "bytes that a node writes for a transaction",
                used.written_bytes as f64 / nodes / count,
            ),
            (
                "disk of a node without its log, MiB",
                mib(self.database.state_bytes()),
            ),
        ] {
            self.figures.add(name, value);
        }
        if let Some(backup) = &mut self.backup {
            let bytes = backup.take_uploaded_bytes().await? as f64;
            self.figures
                .add("archive bytes for a transaction", bytes / count);
            self.figures
                .add("largest lag of the backup, ms", backup.lag_ms_max as f64);
        }
        if let Database::Hostd(hostd) = &self.database {
            self.figures.add(
                "keys and values, MiB",
                mib(hostd.plugin().await?.data_bytes),
            );
            self.figures.add(
                "peak memory of a node, MiB",
                mib(usage::take_peak_bytes(hostd.pids()[0])),
            );
        }
        Ok(())
    }

    /// Kills hostd's first node, and starts it again. More load comes first, so that it has a log to replay.
    async fn restart(&mut self, timing: Timing) -> Result<()> {
        if let Database::Hostd(_) = self.database {
            let duration = timing.duration / 4;
            self.load(Timing { duration, ..timing }).await?;
        }
        if let Database::Hostd(hostd) = &mut self.database {
            hostd.kill(1)?;
            let begun = Instant::now();
            hostd.restart(1).await?;
            let read = Usage::of(&hostd.pids()[..1])?.read_bytes;
            self.figures
                .add("start after SIGKILL, s", begun.elapsed().as_secs_f64());
            self.figures
                .add("read before serving, MB", read as f64 / 1e6);
        }
        Ok(())
    }

    async fn audit(&self) -> Result<()> {
        let (mut link, mut added) = (self.database.connect().await?, 0);
        for (w, d) in self.scale.districts() {
            let orders = link.call(&Call::new("audit", &[w, d])).await?;
            added += orders.unwrap_or_default() - self.scale.customers as i64;
        }
        let acknowledged = self.counts.orders.load(Relaxed) as i64;
        ensure!(
            added == acknowledged,
            "it has {added} new orders, and acknowledged {acknowledged}"
        );
        Ok(())
    }
}

struct Client {
    link: Link,
    terminal: Terminal,
    counts: Arc<Counts>,
}

impl Lane for Arc<Mutex<Client>> {
    async fn once(&mut self) -> Result<()> {
        let mut client = self.lock().await;
        let (call, sent) = (client.terminal.call(), Instant::now());
        client.link.call(&call).await?;
        let counts = &client.counts;
        counts
            .longest_us
            .fetch_max(sent.elapsed().as_micros() as u64, Relaxed);
        counts.transactions.fetch_add(1, Relaxed);
        counts.orders.fetch_add(call.adds_order().into(), Relaxed);
        Ok(())
    }
}
