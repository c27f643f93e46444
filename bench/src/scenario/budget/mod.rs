//! Counts the instructions, allocations and system calls of one call in each stage of a node. Unlike times,
//! counts hardly depend on other load, and they need no hardware counters.

mod callgrind;
mod stages;
mod strace;

use std::ops::AddAssign;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::Serialize;

use super::tpcc::database::filled_hostd;
use super::tpcc::workload::{Call, Scale, Terminal};
use crate::options::Options;
use crate::paths::sub;
use crate::progress::say;
use crate::random::Random;
use crate::system::bank::Bank;
use crate::system::hostd::{Binaries, Hostd};
use crate::system::resp::Connection;
use crate::{accounts, usage};
use callgrind::Callgrind;
use stages::Stage;
use strace::Strace;

/// Calls in a pipeline. A node logs so many as one entry however slow it is, so batching does not depend on timing.
const PIPELINE: u64 = 16;

/// What the calls of one command have cost together.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Budget {
    pub(crate) command: &'static str,
    pub(crate) calls: u64,
    pub(crate) stages: Vec<(String, Counts)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Counts {
    /// Without those of the kernel.
    pub(crate) instructions: u64,
    /// Without those in a plugin's own memory.
    pub(crate) allocations: u64,
    pub(crate) system_calls: u64,
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.instructions += other.instructions;
        self.allocations += other.allocations;
        self.system_calls += other.system_calls;
    }
}

/// A program under which hostd runs, and which provides some of the [`Counts`].
trait Counter: Sized {
    const NAME: &str;
    /// Finds the program, or says what to install. Its files go into `dir`.
    fn new(dir: &Path) -> Result<Self>;
    /// The words before hostd's command line.
    fn command(&self) -> Vec<String>;
    /// Begins to count.
    async fn start(&mut self, pid: u32) -> Result<()>;
    /// Passes the counts since the last call to `add`, each with the name of its thread and its stack. A stack has the
    /// innermost function first, and `'` between functions.
    async fn take(&mut self, pid: u32, add: impl FnMut(&str, &str, Counts)) -> Result<()>;
}

type Sums = [Counts; Stage::ALL.len()];

/// Measures a transfer and a new-order. All nodes run at the same time, because they mostly wait for their checkpoints.
pub(crate) async fn run(options: &Options, binaries: &Binaries, dir: &Path) -> Result<Vec<Budget>> {
    let tenths = if options.quick { 1 } else { 10 };
    let (count, mut random) = (10_000 * tenths, Random::new(0));
    let bank = async |dir: &Path| {
        let hostd = Hostd::start(&binaries.with_only("bank")?, dir, 1).await?;
        Bank::at(hostd.leader_first().await?.0).open(count).await?;
        anyhow::Ok(hostd)
    };
    let transfers = (0..50 * tenths * PIPELINE).map(|_| {
        let from = random.below(count);
        let to = (from + random.between(1, count - 1)) % count;
        let arguments = [accounts::name(from), accounts::name(to), "1".into()];
        arguments
            .into_iter()
            .fold(Call::new("transfer", &[]), Call::and)
    });
    let scale = Scale::new(1, tenths);
    let warehouse = async |dir: &Path| filled_hostd(binaries, dir, 1, scale).await;
    let mut terminal = Terminal::new(scale, 0, 0);
    let orders = (0..3 * tenths * PIPELINE).map(|_| terminal.new_order());
    let (transfer, new_order) = tokio::try_join!(
        budget(dir, bank, transfers.collect()),
        budget(dir, warehouse, orders.collect()),
    )?;
    Ok(vec![transfer, new_order])
}

/// Runs the calls under each counter, on a node that `filled` starts.
async fn budget(
    dir: &Path,
    filled: impl AsyncFn(&Path) -> Result<Hostd>,
    calls: Vec<Call>,
) -> Result<Budget> {
    let (profiled, traced) = tokio::try_join!(
        Box::pin(measure::<Callgrind>(dir, &filled, &calls)),
        Box::pin(measure::<Strace>(dir, &filled, &calls)),
    )?;
    ensure!(
        profiled.iter().all(|it| it.instructions > 0)
            && profiled.iter().any(|it| it.allocations > 0),
        "hostd lacks symbols, or the names in bench/src/scenario/budget are outdated: {profiled:?}"
    );
    ensure!(
        traced[Stage::Log as usize].system_calls > 0,
        "strace saw no system call of the log: {traced:?}"
    );
    let stages = Stage::ALL.map(|stage| {
        let mut counts = profiled[stage as usize];
        counts += traced[stage as usize];
        (format!("{stage:?}").to_lowercase(), counts)
    });
    Ok(Budget {
        command: calls[0].command,
        calls: calls.len() as u64,
        stages: stages.into(),
    })
}

/// Restarts a filled node under a counter, and counts the calls and the checkpoint after them.
async fn measure<C: Counter>(
    dir: &Path,
    filled: &impl AsyncFn(&Path) -> Result<Hostd>,
    calls: &[Call],
) -> Result<Sums> {
    let name = format!("{}-{}", calls[0].command, C::NAME);
    let dir = sub(dir, &name)?;
    let mut counter = C::new(&dir)?;
    let mut hostd = filled(&dir).await?;
    checkpoint(&hostd).await?;
    hostd.restart_through(1, counter.command()).await?;
    let (address, pids) = hostd.leader_first().await?;
    let mut connection = Connection::open(address).await?;
    // The same calls run twice, so that their rows are cached.
    send(&mut connection, calls).await?;
    checkpoint(&hostd).await?;

    say(&format!("{name}: counting {} calls", calls.len()));
    let mut sums = Sums::default();
    counter.start(pids[0]).await?;
    send(&mut connection, calls).await?;
    let add = |thread: &str, stack: &str, counts| sums[Stage::of(thread, stack) as usize] += counts;
    counter.take(pids[0], add).await?;

    say(&format!("{name}: waiting for the checkpoint"));
    let is_written = hostd.rest().await?;
    ensure!(is_written, "{name}: the checkpoint does not come");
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

/// A verification begins with a checkpoint. It reads all rows too, so it cannot be used during a count.
async fn checkpoint(hostd: &Hostd) -> Result<()> {
    let client = hostd.client().await?;
    client.verify(Duration::from_mins(2)).await?;
    client.close().await;
    usage::when_disk_is_idle(&hostd.pids()).await
}

async fn send(connection: &mut Connection, calls: &[Call]) -> Result<()> {
    for pipeline in calls.chunks(PIPELINE as usize) {
        for call in pipeline {
            connection.add(&call.words());
        }
        connection.flush().await?;
        for call in pipeline {
            let reply = connection.answer().await?;
            ensure!(
                reply.number().is_none() == call.rolls_back,
                "{} answered {reply:?}",
                call.command
            );
        }
    }
    Ok(())
}
