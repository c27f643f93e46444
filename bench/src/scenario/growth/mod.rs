//! Measures how the costs of one node change with the size of its state: orders with random keys and two indexes.

mod orders;

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use hostd_protocol::MemberChange;
use tokio::time::{Instant, sleep, timeout};

use crate::cpu::Threads;
use crate::figures::{Figures, mib};
use crate::options::{Options, Phase};
use crate::progress::say;
use crate::report::format::count;
use crate::system::Rows;
use crate::system::hostd::{Binaries, Hostd};
use crate::usage::{self, Usage};
use orders::Orders;

/// An index or a snapshot that takes longer counts as stuck.
const WORK_WITHIN: Duration = Duration::from_hours(1);

/// After the deletion, the node has this long to reach this ratio of disk space to keys and values.
const SHRINK_WITHIN: Duration = Duration::from_mins(10);
const SHRINK_TO: f64 = 3.0;

/// Starts a node in `dir`, and runs the selected phases on so many orders.
pub(crate) async fn run(
    options: &Options,
    binaries: &Binaries,
    dir: &Path,
    rows: Rows,
) -> Result<Figures> {
    let indexed = std::fs::read(binaries.plugin("sales-indexed")?)?;
    let hostd = Hostd::start(&binaries.with_only("sales")?, dir, 1).await?;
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
        phase: Phase::Insert,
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
        growth.phase = phase;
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
    phase: Phase,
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

    async fn update(&mut self) -> Result<()> {
        let updates = self.options.updates.unwrap_or(self.orders.count);
        let (before, mut most) = (self.usage()?, 0);
        let loaded = tokio::select! {
            loaded = under_load(self.options, self.orders, self.orders.amend(updates)) => loaded?,
            never = watch_disk(&self.hostd, &mut most) => match never {},
        };
        self.record(loaded);
        self.add_costs(before, updates).await?;
        let most = most.max(self.hostd.state_bytes()) as f64;
        let data = self.hostd.plugin().await?.data_bytes as f64;
        self.add("most disk over keys and values", most / data);
        Ok(())
    }

    /// A restart empties the node's caches, and not the kernel's. Each kind of read gets a twentieth of the rows at most.
    async fn read(&mut self) -> Result<()> {
        self.hostd.kill(1)?;
        self.hostd.restart(1).await?;
        usage::when_idle(&self.hostd.pids()).await?;
        let (all, customers) = (self.orders.count, self.orders.customers());
        let rows = all.div_ceil(20).min(200_000);
        for (name, command, first_seed, calls, numbers, found) in [
            ("a cold row", "find", 0, rows, 0..all, Some(rows)),
            ("the same row again", "find", 0, rows, 0..all, Some(rows)),
            ("an absent row", "find", 0, rows, all..2 * all, Some(0)),
            (
                "a scan of 20 rows",
                "browse",
                rows,
                rows.div_ceil(20),
                0..all,
                None,
            ),
            (
                "10 rows by an index",
                "spent",
                0,
                rows.div_ceil(10),
                0..customers,
                None,
            ),
        ] {
            let (before, seeds) = (self.usage()?, first_seed..first_seed + calls);
            let pid = self.hostd.pids()[0];
            let threads = Threads::of(pid)?;
            let sum = self.orders.read(command, seeds, numbers).await? as u64;
            let cpu_seconds = Threads::of(pid)?.seconds_since(&threads);
            let used = self.usage()?.since(before);
            ensure!(
                found.is_none_or(|it| it == sum),
                "{calls} reads of {name} found {sum}"
            );
            self.add(
                &format!("CPU for {name}, µs"),
                1e6 * cpu_seconds / calls as f64,
            );
            self.add(
                &format!("bytes read for {name}"),
                used.read_bytes as f64 / calls as f64,
            );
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
        self.orders.count = all.div_ceil(10);
        let deleted = self.orders.cancel(self.orders.count..all);
        self.record(under_load(self.options, self.orders, deleted).await?);
        let (begun, within) = (
            Instant::now(),
            self.options.minutes.unwrap_or(SHRINK_WITHIN),
        );
        let mut ratio = self.disk_ratio().await?;
        while ratio > SHRINK_TO && begun.elapsed() < within {
            say(&format!(
                "the state takes {ratio:.2} times its keys and values"
            ));
            sleep(
                within
                    .saturating_sub(begun.elapsed())
                    .min(Duration::from_secs(15)),
            )
            .await;
            ratio = self.disk_ratio().await?;
        }
        self.add("wait for free space, s", begun.elapsed().as_secs_f64());
        self.add("disk over keys and values", ratio);
        Ok(())
    }

    /// Adds the costs for each of `rows`, with those of the last checkpoint and of the merges after it.
    async fn add_costs(&mut self, before: Usage, rows: u64) -> Result<()> {
        // The wait for the checkpoint is as long for few rows as for many, and would make few look expensive.
        let (pids, mut idling) = (self.hostd.pids(), 0.0);
        tokio::select! {
            rested = self.hostd.rest() => rested?,
            failed = usage::count_idling(&pids, &mut idling) => match failed? {},
        }
        let used = usage::when_idle(&pids).await?.since(before);
        self.add(
            "CPU for a row, µs",
            1e6 * (used.cpu_seconds - idling) / rows as f64,
        );
        self.add(
            "bytes written for a row",
            used.written_bytes as f64 / rows as f64,
        );
        self.add("bytes read for a row", used.read_bytes as f64 / rows as f64);
        let ratio = self.disk_ratio().await?;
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
        let phase = format!("{:?}", self.phase).to_lowercase();
        self.figures.add(format!("{phase}: {name}"), value);
    }

    fn usage(&self) -> Result<Usage> {
        Usage::of(&self.hostd.pids())
    }

    async fn disk_ratio(&self) -> Result<f64> {
        Ok(self.hostd.state_bytes() as f64 / self.hostd.plugin().await?.data_bytes as f64)
    }
}

/// Work that ran beside the steady writer.
struct Loaded<T> {
    result: T,
    elapsed: Duration,
    longest_write: Duration,
}

async fn under_load<T>(
    options: &Options,
    orders: Orders,
    work: impl Future<Output = Result<T>>,
) -> Result<Loaded<T>> {
    let begun = Instant::now();
    let (result, longest_write) = orders.amend_during(options.writes, Box::pin(work)).await?;
    Ok(Loaded {
        result,
        elapsed: begun.elapsed(),
        longest_write,
    })
}

/// Keeps the largest size of the state on disk in `most_bytes`.
async fn watch_disk(hostd: &Hostd, most_bytes: &mut u64) -> Infallible {
    loop {
        *most_bytes = hostd.state_bytes().max(*most_bytes);
        sleep(Duration::from_millis(200)).await;
    }
}
