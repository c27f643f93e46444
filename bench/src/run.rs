//! Runs the selected scenarios and makes the report.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::case::{Case, Contender};
use crate::figures::Figures;
use crate::machine::{self, Machine, load_average};
use crate::notes::kept;
use crate::options::{Options, Scenario, System};
use crate::paths::sub;
use crate::progress::say;
use crate::report::Report;
use crate::sample::Series;
use crate::scenario::commands::{self, Rates};
use crate::scenario::transfer::{self, Transfers};
use crate::scenario::{
    self, budget, edit, failover, growth, idle, live, log, memory, mixed, outbox, tables, tpcc,
};
use crate::system::clients::Generator;
use crate::system::hostd::{Binaries, Hostd, NODES};
use crate::system::redis::Redis;
use crate::system::redis_benchmark::Benchmark;
use crate::system::{Rows, etcd, resp};
use crate::systems::Systems;
use crate::{fsync, notes, paths, rounds, targets};

/// Writes of a thorough measurement of the disk.
const FSYNC_WRITES: usize = 1_000;

/// Runs what the options ask for.
pub(crate) async fn run(options: &Options) -> Result<Report> {
    options.check()?;
    for peer in &options.peers {
        if options.wants(Scenario::Transfer) {
            peer.check_bank().await?;
        }
        if options.wants(Scenario::Resp) {
            peer.check().await?;
            resp::fill(peer.address, Rows::USUAL).await?;
        }
    }
    let binaries = if options.includes(System::Hostd) {
        Some(Binaries::find(options)?)
    } else {
        None
    };
    let binaries = binaries.as_ref();
    let base = options
        .dir
        .clone()
        .unwrap_or_else(|| paths::target().join("bench"));
    fs::create_dir_all(&base).with_context(|| format!("create {}", base.display()))?;
    let dir = tempfile::Builder::new()
        .prefix("run-")
        .tempdir_in(base.canonicalize()?)?;
    let machine = Machine::describe(dir.path());
    ensure!(
        !machine::is_memory(&machine.filesystem),
        "{} is in memory, where nothing reaches a disk; name a directory on a disk with --dir",
        base.display()
    );
    let fsync_before = fsync::measure(dir.path(), FSYNC_WRITES).await?;
    let mut notes = notes::method();
    let (idle, memory) = quiet(options, binaries, dir.path()).await?;
    let transfers = transfers(options, binaries, dir.path(), &mut notes).await?;
    let loads = loads(options, binaries, dir.path(), &mut notes).await?;
    let commands = commands(options, binaries, dir.path(), &mut notes).await?;
    let log = log(options, binaries, dir.path()).await?;
    let failover = failover(options, binaries, dir.path()).await?;
    let tpcc = tpcc(options, binaries, dir.path(), &mut notes).await?;
    let budget = budget(options, binaries, dir.path()).await?;
    notes.extend(budget.first().map(|_| notes::budget()));
    let growth = growth(options, binaries, dir.path()).await?;
    let tables = tables(options, binaries, dir.path()).await?;
    let edit = edit(options, binaries, dir.path()).await?;
    let mixed = mixed(options, binaries, dir.path()).await?;
    let (outbox, live) = applications(options, binaries, dir.path(), &mut notes).await?;
    let transfer_loads = transfers.as_ref().map_or(&[][..], |it| &it.loads);
    notes.extend(notes::disturbances(&[transfer_loads, &loads].concat()));

    let mut checks: Vec<_> = transfers.iter().flat_map(targets::of_transfers).collect();
    checks.extend(transfers.iter().filter_map(targets::of_script));
    checks.extend(targets::of_loads(&loads));
    checks.extend(outbox.iter().flat_map(targets::of_outbox));
    checks.extend(live.iter().flat_map(targets::of_live));
    checks.extend(failover.iter().flat_map(targets::of_failover));
    checks.extend(idle.iter().flat_map(targets::of_idle));
    checks.extend(memory.iter().flat_map(targets::of_memory));
    Ok(Report {
        command: command(),
        machine,
        load_after: load_average(),
        fsync_before,
        fsync_after: fsync::measure(dir.path(), FSYNC_WRITES).await?,
        checks,
        transfers,
        loads,
        commands,
        tpcc,
        budget,
        growth,
        tables,
        edit,
        mixed,
        outbox,
        live,
        log,
        failover,
        idle,
        memory,
        notes,
    })
}

/// The scenarios that must run alone.
async fn quiet(
    options: &Options,
    binaries: Option<&Binaries>,
    base: &Path,
) -> Result<(Option<idle::Idle>, Option<memory::Memory>)> {
    let mut results = (None, None);
    let Some(binaries) = binaries else {
        return Ok(results);
    };
    if options.wants(Scenario::Idle) {
        say("an idle cluster");
        let dir = own(base)?;
        let watch = Duration::from_secs(if options.quick { 5 } else { 30 });
        results.0 = Some(
            idle::run(binaries, dir.path(), watch)
                .await
                .context("idle")?,
        );
    }
    if options.wants(Scenario::Memory) {
        let dir = own(base)?;
        let memory = memory::run(options, binaries, dir.path()).await;
        results.1 = Some(memory.context("memory")?);
    }
    Ok(results)
}

async fn transfers(
    options: &Options,
    binaries: Option<&Binaries>,
    base: &Path,
    notes: &mut Vec<String>,
) -> Result<Option<Transfers>> {
    if !options.wants(Scenario::Transfer) {
        return Ok(None);
    }
    let dir = own(base)?;
    let transfers = transfer::run(options, binaries, dir.path(), notes).await;
    Ok(Some(transfers.context("transfer")?))
}

/// All other loads, on all systems.
async fn loads(
    options: &Options,
    binaries: Option<&Binaries>,
    base: &Path,
    notes: &mut Vec<String>,
) -> Result<Vec<Series>> {
    let cases = scenario::cases(options);
    let concerns = |of: &dyn Fn(Contender) -> bool| cases.iter().any(|case| of(case.contender));
    if !cases.is_empty() {
        notes.extend(notes::loads());
    }
    let mut systems = Systems::new(Rows::USUAL).with_peers(&options.peers);
    let dir = own(base)?;
    if concerns(&Contender::speaks_resp) {
        systems.benchmark = kept(Benchmark::find(), "redis-benchmark", notes);
    }
    build_clients(&mut systems, &cases, notes).await;
    if let Some(binaries) = binaries {
        if concerns(&Contender::is_hostd_cluster) {
            systems.hostd = Some(filled(binaries, &sub(&dir, "hostd")?, NODES).await?);
        }
        if concerns(&|contender| contender == Contender::HostdRespAlone) {
            systems.alone = Some(filled(binaries, &sub(&dir, "alone")?, 1).await?);
        }
    }
    if concerns(&|contender| matches!(contender, Contender::Etcd | Contender::EtcdApart)) {
        say("starting etcd");
        let started = async {
            let etcd = etcd::Etcd::start(&etcd::Tools::find()?, &sub(&dir, "etcd")?).await?;
            etcd.fill().await?;
            Ok(etcd)
        };
        systems.etcd = kept(started.await, "etcd", notes);
    }
    if concerns(&|contender| contender == Contender::Redis) {
        say("starting Redis");
        let started = Redis::start(&sub(&dir, "redis")?).await;
        systems.redis = kept(started, "Redis", notes);
    }
    if let Some(redis) = &systems.redis {
        resp::fill(redis.address, systems.rows).await?;
    }
    if let Some(etcd) = &systems.etcd {
        say(&format!("etcd runs as {:?}", etcd.pids()));
        notes.push(format!("etcd: {}, three nodes, no TLS.", etcd.version));
    }
    if let Some(redis) = &systems.redis {
        say(&format!("Redis runs as {:?}", redis.pids()));
        notes.push(format!("Redis: {}, one node.", redis.version));
    }
    rounds::run(
        &systems,
        &cases,
        options.rounds(),
        options.timing(),
        dir.path(),
    )
    .await
}

/// Builds the load generators of the scenario `clients`. One that cannot be built gets a note.
async fn build_clients(systems: &mut Systems, cases: &[Case], notes: &mut Vec<String>) {
    for case in cases {
        let Contender::Client(language) = case.contender else {
            continue;
        };
        let name = format!("the {language:?} client");
        say(&format!("building {name}"));
        if let Some((generator, version)) = kept(Generator::build(language).await, &name, notes) {
            notes.extend(version.map(|version| format!("{language:?} client: {version}.")));
            systems.clients.insert(language, generator);
        }
    }
    if !systems.clients.is_empty() {
        notes.push(notes::clients());
    }
}

/// redis-benchmark's default list, on servers of its own: its lists and sets would be in the way of other loads.
async fn commands(
    options: &Options,
    binaries: Option<&Binaries>,
    base: &Path,
    notes: &mut Vec<String>,
) -> Result<Vec<Rates>> {
    if !options.wants(Scenario::Commands) {
        return Ok(Vec::new());
    }
    let dir = own(base)?;
    let mut systems = Systems::new(Rows::USUAL);
    systems.benchmark = kept(Benchmark::find(), "redis-benchmark's default list", notes);
    if systems.benchmark.is_none() {
        return Ok(Vec::new());
    }
    if let Some(binaries) = binaries {
        systems.hostd = Some(filled(binaries, &sub(&dir, "hostd")?, NODES).await?);
        systems.alone = Some(filled(binaries, &sub(&dir, "alone")?, 1).await?);
    }
    if options.includes(System::Redis) {
        let started = Redis::start(&sub(&dir, "redis")?).await;
        systems.redis = kept(started, "Redis's commands", notes);
    }
    if let Some(redis) = &systems.redis {
        resp::fill(redis.address, systems.rows).await?;
    }
    Ok(commands::run(&systems, options, notes).await)
}

/// Starts a cluster of so many nodes and writes every row.
async fn filled(binaries: &Binaries, dir: &Path, nodes: usize) -> Result<Hostd> {
    say("starting hostd");
    let hostd = Hostd::start(binaries, dir, nodes).await?;
    hostd.fill(Rows::USUAL).await?;
    say(&format!("hostd runs as {:?}", hostd.pids()));
    Ok(hostd)
}

async fn log(
    options: &Options,
    binaries: Option<&Binaries>,
    base: &Path,
) -> Result<Option<log::Log>> {
    let Some(binaries) = binaries.filter(|_| options.wants(Scenario::Log)) else {
        return Ok(None);
    };
    let records = if options.quick { 100_000 } else { 1_000_000 };
    say(&format!("{records} records for the log"));
    let dir = own(base)?;
    let log = log::run(binaries, dir.path(), records).await;
    Ok(Some(log.context("log")?))
}

async fn failover(
    options: &Options,
    binaries: Option<&Binaries>,
    base: &Path,
) -> Result<Option<failover::Failover>> {
    let Some(binaries) = binaries.filter(|_| options.wants(Scenario::Failover)) else {
        return Ok(None);
    };
    say("killing leaders");
    let dir = own(base)?;
    let repetitions = if options.quick { 2 } else { 5 };
    let failover = failover::run(binaries, dir.path(), repetitions).await;
    Ok(Some(failover.context("failover")?))
}

async fn tpcc(
    options: &Options,
    binaries: Option<&Binaries>,
    base: &Path,
    notes: &mut Vec<String>,
) -> Result<Vec<Vec<Figures>>> {
    let mut all = Vec::new();
    if options.wants(Scenario::Tpcc) {
        for nodes in &options.nodes {
            let dir = own(base)?;
            let systems = Box::pin(tpcc::run(options, binaries, dir.path(), *nodes, notes)).await;
            all.push(systems.context("tpcc")?);
        }
    }
    Ok(all)
}

async fn budget(
    options: &Options,
    binaries: Option<&Binaries>,
    base: &Path,
) -> Result<Vec<budget::Budget>> {
    let Some(binaries) = binaries.filter(|_| options.wants(Scenario::Budget)) else {
        return Ok(Vec::new());
    };
    let dir = own(base)?;
    budget::run(options, binaries, dir.path())
        .await
        .context("budget")
}

async fn growth(
    options: &Options,
    binaries: Option<&Binaries>,
    base: &Path,
) -> Result<Vec<Figures>> {
    let mut all = Vec::new();
    if let Some(binaries) = binaries.filter(|_| options.wants(Scenario::Growth)) {
        for rows in options.sizes() {
            let dir = own(base)?;
            let grown = Box::pin(growth::run(options, binaries, dir.path(), rows)).await;
            all.push(grown.context("growth")?);
        }
    }
    Ok(all)
}

async fn tables(
    options: &Options,
    binaries: Option<&Binaries>,
    base: &Path,
) -> Result<Vec<Figures>> {
    let Some(binaries) = binaries.filter(|_| options.wants(Scenario::Tables)) else {
        return Ok(Vec::new());
    };
    let dir = own(base)?;
    let figures = Box::pin(tables::run(options, binaries, dir.path())).await;
    figures.context("tables")
}

async fn edit(options: &Options, binaries: Option<&Binaries>, base: &Path) -> Result<Vec<Figures>> {
    let Some(binaries) = binaries.filter(|_| options.wants(Scenario::Edit)) else {
        return Ok(Vec::new());
    };
    let dir = own(base)?;
    let figures = Box::pin(edit::run(options, binaries, dir.path())).await;
    figures.context("edit")
}

async fn mixed(
    options: &Options,
    binaries: Option<&Binaries>,
    base: &Path,
) -> Result<Option<mixed::Mixed>> {
    let Some(binaries) = binaries.filter(|_| options.wants(Scenario::Mixed)) else {
        return Ok(None);
    };
    say("writes, reads and watches together");
    let dir = own(base)?;
    let length = options.minutes.unwrap_or(Duration::from_mins(2));
    let mixed = mixed::run(binaries, dir.path(), length).await;
    Ok(Some(mixed.context("mixed")?))
}

/// The outbox and live queries.
async fn applications(
    options: &Options,
    binaries: Option<&Binaries>,
    base: &Path,
    notes: &mut Vec<String>,
) -> Result<(Option<outbox::Outbox>, Option<live::Live>)> {
    let mut results = (None, None);
    if let Some(binaries) = binaries.filter(|_| options.wants(Scenario::Outbox)) {
        let dir = own(base)?;
        let outbox = outbox::run(options, binaries, dir.path()).await;
        notes.extend(notes::outbox(results.0.insert(outbox.context("outbox")?)));
    }
    if let Some(binaries) = binaries.filter(|_| options.wants(Scenario::Live)) {
        let dir = own(base)?;
        let live = live::run(options, binaries, dir.path()).await;
        notes.extend(notes::live(results.1.insert(live.context("live")?)));
    }
    Ok(results)
}

/// A temporary directory for one scenario.
fn own(base: &Path) -> Result<TempDir> {
    Ok(tempfile::tempdir_in(base)?)
}

/// The command line as a user would type it.
fn command() -> String {
    let arguments: Vec<String> = std::env::args().skip(1).map(quoted).collect();
    ["cargo xtask bench".to_owned()]
        .into_iter()
        .chain(arguments)
        .collect::<Vec<_>>()
        .join(" ")
}

/// An argument for a shell. The name of a peer can have spaces.
fn quoted(argument: String) -> String {
    let is_plain = |it: char| it.is_alphanumeric() || "-_=,.:/+".contains(it);
    if argument.chars().all(is_plain) {
        return argument;
    }
    format!("'{}'", argument.replace('\'', r"'\''"))
}
