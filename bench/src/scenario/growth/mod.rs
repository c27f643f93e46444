//! Measures how the costs of one node change with the size of its state: orders with random keys and two indexes.

mod orders;
mod reads;

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use hostd_protocol::MemberChange;
use tokio::time::{Instant, sleep, timeout};

use crate::figures::{Figures, mib};
use crate::median::median;
use crate::options::{Options, Phase};
use crate::paths::sub;
use crate::progress::say;
use crate::report::Report;
use crate::report::format::count;
use crate::system::Rows;
use crate::system::hostd::{Binaries, Hostd};
use crate::usage::{self, Usage};
use orders::{Loaded, Orders};

/// An index or a snapshot that takes longer counts as stuck.
const WORK_WITHIN: Duration = Duration::from_hours(1);

/// After the deletion, the node has this long to reach this ratio of disk space to keys and values.
const SHRINK_WITHIN: Duration = Duration::from_mins(10);
const SHRINK_TO: f64 = 3.0;

/// Measures each size on a new node.
pub(crate) async fn run(
    options: &Options,
    binaries: &Binaries,
    dir: &Path,
    report: &mut Report,
) -> Result<()> {
    let mut columns = Vec::new();
    for rows in options.sizes() {
        let dir = sub(dir, "node")?;
        columns.push(Box::pin(grow(options, binaries, &dir, rows)).await?);
        std::fs::remove_dir_all(dir)?;
    }
    report.columns("Growth", &columns);
    Ok(())
}

/// Starts a node in `dir`, and runs the selected phases on this many orders.
async fn grow(options: &Options, binaries: &Binaries, dir: &Path, rows: Rows) -> Result<Figures> {
    let indexed = std::fs::read(binaries.plugin("sales-indexed")?)?;
    let hostd = Hostd::start(&binaries.with_only("sales-bench")?, dir, 1).await?;
    let (address, pids) = hostd.leader_first().await?;
    say(&format!(
        "hostd runs as {pids:?} on {address}, in {}",
        dir.display()
    ));
    let mut growth = Growth {
        options,
        hostd,
        orders: Orders {
            address,
            count: rows.count,
            value_bytes: rows.value_bytes,
        },
        label: String::new(),
        figures: Figures::new(format!(
            "{} orders of {} B",
            count(rows.count as f64),
            rows.value_bytes
        )),
    };
    for &phase in Phase::value_variants()
        .iter()
        .filter(|it| options.wants_phase(**it))
    {
        growth.label = format!("{phase:?}").to_lowercase();
        let ended = match phase {
            Phase::Insert => growth.insert().await,
            Phase::Update => growth.update().await,
            Phase::Read => growth.read().await,
            Phase::Index => growth.index(&indexed).await,
            Phase::Restart => growth.restart().await,
            Phase::Snapshot => growth.snapshot().await,
            Phase::Join => growth.join(binaries).await,
            Phase::Delete => growth.delete().await,
        };
        ended.with_context(|| format!("{}\nin the phase {phase:?}", growth.hostd.logs()))?;
        growth.add(
            "peak memory, MiB",
            mib(usage::take_peak_bytes(growth.hostd.pids()[0])),
        );
    }
    Ok(growth.figures)
}

struct Growth<'a> {
    options: &'a Options,
    hostd: Hostd,
    orders: Orders,
    /// What the names of the next figures begin with.
    label: String,
    figures: Figures,
}

impl Growth<'_> {
    async fn insert(&mut self) -> Result<()> {
        let (orders, before) = (self.orders, self.usage()?);
        let first = Orders {
            count: orders.count.min(100),
            ..orders
        };
        orders.place(0..first.count).await?;
        let rest = orders.place(first.count..orders.count);
        self.record(under_load(self.options, first, rest).await?);
        self.add_costs(before, orders.count).await?;
        let plugin = self.hostd.plugin().await?;
        ensure!(
            plugin.keys == 3 * orders.count,
            "the orders have {} keys",
            plugin.keys
        );
        self.add("keys and values, MiB", mib(plugin.data_bytes));
        Ok(())
    }

    /// The first pass begins without replaced rows, so only the second pays for all merges that drop them.
    async fn update(&mut self) -> Result<()> {
        self.update_once().await?;
        self.label.push_str(" again");
        self.update_once().await
    }

    async fn update_once(&mut self) -> Result<()> {
        let updates = self.options.updates.unwrap_or(self.orders.count);
        let (before, mut most) = (self.usage()?, 0);
        let loaded = tokio::select! {
            loaded = under_load(self.options, self.orders, self.orders.amend(updates)) => loaded?,
            never = watch_disk(&self.hostd, &mut most) => match never {},
        };
        let updates = updates + loaded.writes;
        self.record(loaded);
        self.add_costs(before, updates).await?;
        let most = most.max(self.hostd.state_bytes()) as f64;
        let data = self.hostd.plugin().await?.data_bytes as f64;
        self.add("most disk over keys and values", most / data);
        Ok(())
    }

    /// Each round begins with a restart, which empties the node's caches and not the kernel's.
    async fn read(&mut self) -> Result<()> {
        let mut rounds = Vec::new();
        for _ in 0..self.options.rounds() {
            self.hostd.kill(1)?;
            self.hostd.restart(1).await?;
            let pids = self.hostd.pids();
            // The reads end before the scrub begins.
            usage::when_idle(&pids).await?;
            rounds.push(reads::measure(self.orders, pids[0]).await?);
        }
        for (index, (name, _)) in rounds[0].iter().enumerate() {
            self.add(name, median(rounds.iter().map(|round| round[index].1)));
        }
        Ok(())
    }

    async fn index(&mut self, component: &[u8]) -> Result<()> {
        let client = self.hostd.client().await?;
        let digest = client.upload(component, |_| {}).await?;
        client.activate(digest, true, |_| {}).await?;
        // From here on, so that the compilation does not count.
        let before = self.usage()?;
        let filled = async {
            let begun = Instant::now();
            while client
                .plugins()
                .await?
                .0
                .iter()
                .any(|it| it.migration.is_some())
            {
                ensure!(
                    begun.elapsed() < WORK_WITHIN,
                    "the index is not complete within {WORK_WITHIN:?}"
                );
                sleep(Duration::from_millis(200)).await;
            }
            Ok(())
        };
        self.record(under_load(self.options, self.orders, filled).await?);
        client.close().await;
        let plugin = self.hostd.plugin().await?;
        ensure!(
            plugin.keys == 4 * self.orders.count,
            "the orders have {} keys: {:?}",
            plugin.keys,
            plugin.failed
        );
        self.add_costs(before, self.orders.count).await
    }

    /// Kills the node under full load, so that it has a log to replay.
    async fn restart(&mut self) -> Result<()> {
        let keys = self.hostd.plugin().await?.keys;
        let load = self.options.seconds.unwrap_or(Duration::from_secs(10));
        if let Ok(failed) = timeout(load, self.orders.amend(u64::MAX)).await {
            failed?;
        }
        // Updates leave the number of keys alone, so only new orders can show that the end of the log was lost.
        let last = self.orders.count..self.orders.count + 10;
        let placed = self.orders.place(last.clone()).await?;
        self.hostd.kill(1)?;
        let begun = Instant::now();
        self.hostd.restart(1).await?;
        self.orders.amend(1).await?;
        let used = self.usage()?;
        self.add("until the first write, s", begun.elapsed().as_secs_f64());
        self.add("CPU before serving, s", used.cpu_seconds);
        self.add("read before serving, MB", used.read_bytes as f64 / 1e6);
        let pause = async {
            sleep(load).await;
            Ok(())
        };
        let loaded = under_load(self.options, self.orders, pause).await?;
        self.add(
            "longest write afterwards, ms",
            1e3 * loaded.longest_write.as_secs_f64(),
        );
        let left = self.orders.cancel(last).await?;
        ensure!(
            left == placed,
            "{left} of the last {placed} orders are left"
        );
        let found = self.hostd.plugin().await?.keys;
        ensure!(found == keys, "{found} of {keys} keys are left");
        Ok(())
    }

    async fn snapshot(&mut self) -> Result<()> {
        let client = self.hostd.client().await?;
        let taken = async {
            anyhow::Ok(
                client
                    .snapshots()
                    .await?
                    .take_with_progress(WORK_WITHIN, drop)
                    .await?,
            )
        };
        let snapshot = self.record(under_load(self.options, self.orders, taken).await?);
        client.close().await;
        let data = self.hostd.plugin().await?.data_bytes as f64;
        self.add(
            "file over keys and values",
            snapshot.size_bytes as f64 / data,
        );
        Ok(())
    }

    /// A second node joins until it is a voter, and is removed again.
    async fn join(&mut self, binaries: &Binaries) -> Result<()> {
        let loaded = under_load(self.options, self.orders, self.hostd.join(binaries)).await?;
        let id = self.record(loaded);
        let (pid, data) = (self.hostd.pids()[1], self.hostd.plugin().await?.data_bytes);
        let written = Usage::of(&[pid])?.written_bytes as f64;
        self.add(
            "written by the new node over keys and values",
            written / data as f64,
        );
        self.add(
            "peak memory of the new node, MiB",
            mib(usage::take_peak_bytes(pid)),
        );
        let client = self.hostd.client().await?;
        client.change_member(MemberChange::Remove(id)).await?;
        client.close().await;
        self.hostd.kill(id)
    }

    /// Deletes 90 % of the orders, and leaves the node without writes.
    async fn delete(&mut self) -> Result<()> {
        let all = self.orders.count;
        let keys_per_order = self.hostd.plugin().await?.keys / all;
        self.orders.count = all.div_ceil(10);
        let deleted = self.orders.cancel(self.orders.count..all);
        self.record(under_load(self.options, self.orders, deleted).await?);
        let (begun, within) = (Instant::now(), SHRINK_WITHIN);
        let left = self.hostd.plugin().await?;
        ensure!(
            left.keys == keys_per_order * self.orders.count,
            "{} keys are left",
            left.keys
        );
        say("waiting for free space");
        let ratio = loop {
            let ratio = self.hostd.state_bytes() as f64 / left.data_bytes as f64;
            if ratio <= SHRINK_TO || begun.elapsed() >= within {
                break ratio;
            }
            sleep(Duration::from_secs(1)).await;
        };
        self.add("wait for free space, s", begun.elapsed().as_secs_f64());
        self.add("disk over keys and values", ratio);
        Ok(())
    }

    /// Adds the costs for each of `rows`, with those of the last checkpoint and of the merges after it.
    async fn add_costs(&mut self, before: Usage, rows: u64) -> Result<()> {
        let used = self.hostd.settled_usage().await?.since(before);
        self.add("CPU for a row, µs", 1e6 * used.cpu_seconds / rows as f64);
        self.add(
            "bytes written for a row",
            used.written_bytes as f64 / rows as f64,
        );
        self.add("bytes read for a row", used.read_bytes as f64 / rows as f64);
        let ratio = self.hostd.state_bytes() as f64 / self.hostd.plugin().await?.data_bytes as f64;
        self.add("disk over keys and values", ratio);
        Ok(())
    }

    fn record<T>(&mut self, loaded: Loaded<T>) -> T {
        self.add("time, s", loaded.elapsed.as_secs_f64());
        self.add(
            "longest write, ms",
            1e3 * loaded.longest_write.as_secs_f64(),
        );
        loaded.result
    }

    fn add(&mut self, name: &str, value: f64) {
        self.figures.add(format!("{}: {name}", self.label), value);
    }

    fn usage(&self) -> Result<Usage> {
        Usage::of(&self.hostd.pids())
    }
}

async fn under_load<T>(
    options: &Options,
    orders: Orders,
    work: impl Future<Output = Result<T>>,
) -> Result<Loaded<T>> {
    orders.amend_during(options.writes, Box::pin(work)).await
}

/// Keeps the largest size of the state on disk in `most_bytes`.
async fn watch_disk(hostd: &Hostd, most_bytes: &mut u64) -> Infallible {
    loop {
        *most_bytes = hostd.state_bytes().max(*most_bytes);
        sleep(Duration::from_millis(200)).await;
    }
}
