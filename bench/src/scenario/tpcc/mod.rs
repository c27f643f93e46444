//! A workload after TPC-C, without keying and think times, on hostd and PostgreSQL in turns.

pub(super) mod database;
mod population;
pub(super) mod workload;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::time::timeout;

use crate::cpu::Meter;
use crate::figures::{Figures, mib};
use crate::load::{self, Lane};
use crate::notes::kept;
use crate::options::{Options, System, Timing};
use crate::paths::sub;
use crate::progress::say;
use crate::system::hostd::Binaries;
use crate::turns::Rounds;
use crate::usage::{self, Usage};
use database::{Database, Link};
use workload::{Call, DISTRICTS, Scale, Terminal};

/// Measures both systems with so many nodes each. PostgreSQL's figures come first.
pub(crate) async fn run(
    options: &Options,
    binaries: Option<&Binaries>,
    dir: &Path,
    nodes: usize,
    notes: &mut Vec<String>,
) -> Result<Vec<Figures>> {
    let (percent, compared, seconds) = if options.quick {
        (1, 500, 1)
    } else {
        (100, 2_000, 20)
    };
    let scale = Scale::new(options.warehouses, percent);
    let clients = options.clients.unwrap_or(DISTRICTS * scale.warehouses);
    let size = if nodes == 1 {
        "one node"
    } else {
        "three nodes"
    };
    let mut sides = Vec::new();
    if options.includes(System::Postgres)
        && (nodes == 1 || options.includes(System::PostgresStandby))
    {
        say(&format!("filling PostgreSQL, {size}"));
        let clients = options.postgres_clients.unwrap_or(clients);
        let filled = database::filled_postgres(&sub(dir, "postgres")?, nodes, scale, clients).await;
        if let Some(postgres) = kept(filled, "PostgreSQL", notes) {
            sides.push(Side::new(
                format!("PostgreSQL, {size}"),
                Database::Postgres(postgres),
                scale,
                clients,
            ));
        }
    }
    if let Some(binaries) = binaries {
        say(&format!("filling hostd, {size}"));
        let hostd = database::filled_hostd(binaries, &sub(dir, "hostd")?, nodes, scale).await?;
        say(&format!("hostd runs as {:?}", hostd.pids()));
        sides.push(Side::new(
            format!("hostd, {size}"),
            Database::Hostd(hostd),
            scale,
            clients,
        ));
    }
    compare_replies(&sides, scale, compared).await?;
    let mut before = Vec::new();
    for side in &sides {
        before.push(side.database.settled_usage().await?);
    }
    let (rounds, timing) = options.short_rounds(Timing {
        warmup: Duration::ZERO,
        duration: Duration::from_secs(seconds),
    });
    for round in 1..=rounds as u64 {
        for side in &mut sides {
            side.round(round, timing)
                .await
                .context(side.figures.title.clone())?;
        }
    }
    for (side, before) in sides.iter_mut().zip(before) {
        side.summarise(before).await?;
    }
    if let [postgres, hostd] = &mut sides[..] {
        let ratio = hostd.rounds.ratio(&postgres.rounds, |it| it.per_second);
        hostd
            .figures
            .add("over PostgreSQL, median of the rounds", ratio);
        notes.push(format!(
            "TPC-C, {size}: both systems gave the same replies to {compared} calls."
        ));
    }
    for side in &mut sides {
        side.restart().await?;
        let title = &side.figures.title;
        side.audit().await.context(title.clone())?;
        notes.push(format!("{title}: consistency conditions 1 to 4 hold, and it has as many orders as it acknowledged."));
    }
    Ok(sides.into_iter().map(|side| side.figures).collect())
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
    scale: Scale,
    clients: u64,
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
            scale,
            clients,
            counts: Arc::default(),
            rounds: Rounds::default(),
            figures: Figures::new(title),
        }
    }

    async fn round(&mut self, round: u64, timing: Timing) -> Result<()> {
        let mut clients = Vec::new();
        for number in 0..self.clients {
            clients.push(Client {
                link: self.database.connect().await?,
                terminal: Terminal::new(self.scale, number, round),
                counts: Arc::clone(&self.counts),
            });
        }
        let pids = self.database.pids();
        let meter = Meter::start(&pids)?;
        let measured = load::run(clients, timing).await?;
        self.rounds.add(&measured, &meter.stop()?)?;
        say(&format!(
            "{}, round {round}: {:.0} a second",
            self.figures.title,
            measured.per_second()
        ));
        // Background work must not fall into the other system's turn. Only a checkpoint that PostgreSQL spreads over
        // minutes is not waited for.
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

    /// Kills hostd's first node, and starts it again.
    async fn restart(&mut self) -> Result<()> {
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

impl Lane for Client {
    async fn once(&mut self) -> Result<()> {
        let (call, sent, counts) = (self.terminal.call(), Instant::now(), &self.counts);
        self.link.call(&call).await?;
        counts
            .longest_us
            .fetch_max(sent.elapsed().as_micros() as u64, Relaxed);
        counts.transactions.fetch_add(1, Relaxed);
        counts.orders.fetch_add(call.adds_order().into(), Relaxed);
        Ok(())
    }
}
