//! Counts the instructions, allocations, wake-ups and system calls of one call in each stage of a node. Unlike times,
//! counts hardly depend on other load, and they need no hardware counters.

mod callgrind;
mod load;
mod stages;
mod strace;
mod wakeups;

use std::ops::AddAssign;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use super::tpcc::database::filled_hostd;
use super::tpcc::workload::{Scale, Terminal};
use super::transfer::languages;
use crate::accounts::{Accounts, Operation};
use crate::case::Cluster;
use crate::channel::Channel;
use crate::options::{Options, given_or};
use crate::progress::say;
use crate::shape::Shape;
use crate::system::bank;
use crate::system::hostd::{Binaries, Hostd};
use crate::usage;
use callgrind::Callgrind;
use load::{BankLoad, Load, Orders, PIPELINE};
use stages::Stage;
use strace::Strace;
use wakeups::Wakeups;

/// The defaults of `--protocol`, `--operation` and `--shape`.
const CHANNELS: [Channel; 3] = [Channel::RESP, Channel::HTTP, Channel::SOCKET];
const OPERATIONS: [Operation; 2] = [Operation::Transfer, Operation::Balance];
const SHAPES: [Shape; 2] = [Shape::new(1, PIPELINE), Shape::MANY];

/// What the calls of one load have cost together.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Budget {
    pub(crate) load: String,
    pub(crate) calls: usize,
    pub(crate) stages: Vec<(String, Counts)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Counts {
    /// Without those of the kernel.
    pub(crate) instructions: u64,
    /// Without those in a plugin's own memory.
    pub(crate) allocations: u64,
    pub(crate) wakeups: u64,
    pub(crate) system_calls: u64,
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.instructions += other.instructions;
        self.allocations += other.allocations;
        self.wakeups += other.wakeups;
        self.system_calls += other.system_calls;
    }
}

/// Provides some of the [`Counts`], usually by a program under which hostd runs.
trait Counter: Sized {
    const NAME: &str;
    /// Finds the program, or says what to install. Its files go into `dir`.
    fn new(dir: &Path) -> Result<Self>;
    /// The words before hostd's command line.
    fn command(&self) -> Vec<String>;
    /// Begins to count from zero.
    async fn start(&mut self, pid: u32) -> Result<()> {
        self.take(pid, |_, _, _| {}).await
    }
    /// Lets the node run faster until the next start.
    async fn pause(&mut self, _pid: u32) -> Result<()> {
        Ok(())
    }
    /// Passes the counts since the last call to `add`, each with the name of its thread and its stack. A stack has the
    /// innermost function first, and `'` between functions.
    async fn take(&mut self, pid: u32, add: impl FnMut(&str, &str, Counts)) -> Result<()>;
}

type Sums = [Counts; Stage::ALL.len()];

/// Measures the selected calls of `bank`, and a new-order.
pub(crate) async fn run(options: &Options, binaries: &Binaries, dir: &Path) -> Result<Vec<Budget>> {
    let tenths = if options.quick { 1 } else { 10 };
    let (accounts, mut all) = (Accounts::uniform(10_000 * tenths as u64), Vec::new());
    for &language in languages(options) {
        for end_users in [false, true] {
            let cluster = Cluster {
                language,
                end_users,
                ..Cluster::of(1)
            };
            let loads = bank_loads(options, cluster, accounts, 800 * tenths);
            let filled = async |dir: &Path| {
                bank::start(cluster, accounts.count, options, binaries, dir).await
            };
            if !loads.is_empty() {
                all.extend(budgets(dir, filled, &loads).await?);
            }
        }
    }
    if options.operations.is_empty() {
        let scale = Scale::new(1, tenths as u64);
        let warehouse = async |dir: &Path| filled_hostd(binaries, dir, 1, scale).await;
        let mut terminal = Terminal::new(scale, 0, 0);
        let orders = (0..3 * tenths * PIPELINE).map(|_| terminal.new_order());
        all.extend(budgets(dir, warehouse, &[Orders(orders.collect())]).await?);
    }
    ensure!(
        !all.is_empty(),
        "the options leave no load: HTTP/1.1 has one request in flight, and http-get only reads"
    );
    Ok(all)
}

/// The selected loads that this cluster serves, each with at least so many calls.
fn bank_loads(
    options: &Options,
    cluster: Cluster,
    accounts: Accounts,
    calls: usize,
) -> Vec<BankLoad> {
    let mut loads = Vec::new();
    for &operation in given_or(&options.operations, &OPERATIONS) {
        for &shape in given_or(&options.shapes, &SHAPES) {
            for &channel in given_or(&options.channels, &CHANNELS) {
                if channel.token == cluster.end_users && channel.protocol.carries(operation, shape)
                {
                    let steps = calls.div_ceil(shape.clients * shape.in_flight);
                    loads.push(BankLoad {
                        cluster,
                        channel,
                        operation,
                        accounts,
                        shape,
                        steps,
                    });
                }
            }
        }
    }
    loads
}

/// Runs the loads under each counter, on a node that `filled` starts.
async fn budgets(
    dir: &Path,
    filled: impl AsyncFn(&Path) -> Result<Hostd>,
    loads: &[impl Load],
) -> Result<Vec<Budget>> {
    let (profiled, traced) = tokio::try_join!(
        Box::pin(measure::<Callgrind>(dir, &filled, loads)),
        Box::pin(measure::<Strace>(dir, &filled, loads)),
    )?;
    // A thread that waits for a core finds more work when it runs, and sleeps less often. So this node runs by itself.
    let woken = Box::pin(measure::<Wakeups>(dir, &filled, loads)).await?;
    let mut budgets = Vec::new();
    for (index, load) in loads.iter().enumerate() {
        let mut sums = Sums::default();
        for counted in [&profiled, &traced, &woken] {
            for (sum, counts) in sums.iter_mut().zip(counted[index]) {
                *sum += counts;
            }
        }
        check(&sums, load.writes())?;
        let names = Stage::ALL.map(|stage| format!("{stage:?}").to_lowercase());
        let stages = names.into_iter().zip(sums);
        budgets.push(Budget {
            load: load.name(),
            calls: load.calls(),
            stages: stages.filter(|(_, it)| *it != Counts::default()).collect(),
        });
    }
    Ok(budgets)
}

/// Fails if a stage that every such call passes has no counts.
fn check(sums: &Sums, writes: bool) -> Result<()> {
    let is_counted = |stage| match stage {
        Stage::Query if writes => true,
        Stage::Log | Stage::Apply | Stage::Checkpoint if !writes => true,
        _ => sums[stage as usize].instructions > 0,
    };
    ensure!(
        Stage::ALL.into_iter().all(is_counted) && sums.iter().any(|it| it.allocations > 0),
        "hostd lacks symbols, or the names in bench/src/scenario/budget are outdated: {sums:?}"
    );
    ensure!(
        sums.iter().any(|it| it.system_calls > 0),
        "strace saw no system call"
    );
    Ok(())
}

/// Restarts a filled node under a counter, and counts each load.
async fn measure<C: Counter>(
    dir: &Path,
    filled: &impl AsyncFn(&Path) -> Result<Hostd>,
    loads: &[impl Load],
) -> Result<Vec<Sums>> {
    let dir = tempfile::tempdir_in(dir)?;
    let mut counter = C::new(dir.path())?;
    let mut hostd = filled(dir.path()).await?;
    checkpoint(&hostd).await?;
    hostd.restart_through(1, counter.command()).await?;
    let mut all = Vec::new();
    for load in loads {
        say(&format!("{}: counting {}", C::NAME, load.name()));
        let sums = count(&mut counter, &hostd, load).await;
        all.push(sums.with_context(|| hostd.logs())?);
        counter.pause(hostd.pids()[0]).await?;
    }
    Ok(all)
}

/// Counts the calls, and the checkpoint after writes.
async fn count(counter: &mut impl Counter, hostd: &Hostd, load: &impl Load) -> Result<Sums> {
    let (pids, mut sums) = (hostd.pids(), Sums::default());
    // The same calls run twice, so that their rows are cached.
    load.send(&mut load.connect(hostd).await?).await?;
    if load.writes() {
        checkpoint(hostd).await?;
    }
    let mut clients = load.connect(hostd).await?;
    counter.start(pids[0]).await?;
    load.send(&mut clients).await?;
    let add = |thread: &str, stack: &str, counts| sums[Stage::of(thread, stack) as usize] += counts;
    counter.take(pids[0], add).await?;
    if !load.writes() {
        return Ok(sums);
    }

    hostd.checkpoint().await?;
    usage::when_disk_is_idle(&pids).await?;
    // The other threads only tick and answer requests for the status meanwhile.
    let add = |thread: &str, _: &str, counts| {
        if matches!(Stage::of(thread, ""), Stage::Apply | Stage::Checkpoint) {
            sums[Stage::Checkpoint as usize] += counts;
        }
    };
    counter.take(pids[0], add).await?;
    Ok(sums)
}

/// Empty if the thread has ended.
fn thread_name(pid: u32, thread: u32) -> String {
    let name = std::fs::read_to_string(format!("/proc/{pid}/task/{thread}/comm"));
    name.unwrap_or_default().trim_end().to_owned()
}

/// A verification begins with a checkpoint, and unlike [`Hostd::checkpoint`] it keeps the plugin's instances. It reads all
/// rows too, so it cannot be used during a count.
async fn checkpoint(hostd: &Hostd) -> Result<()> {
    let client = hostd.client().await?;
    client.verify(Duration::from_mins(2)).await?;
    client.close().await;
    usage::when_disk_is_idle(&hostd.pids()).await
}
