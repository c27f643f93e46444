//! `cargo xtask demo`: the shortest way to see what hostd does.

mod compile;
mod connection;
mod costs;
mod load;
mod narrate;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use cluster_tests::{
    Artifacts, Cluster, WAIT_TIMEOUT, free_address, is_free, wait_for, workspace_root,
};
use connection::Connection;
use hostd_client::Activated;
use hostd_protocol::Verified;
use load::{Load, Taken};
use narrate::Narrator;

use crate::build::{self, Build};
use crate::plugins;

/// `cargo xtask demo`
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Leave the cluster running, with its data in ./demo-data
    #[arg(long)]
    keep: bool,
    /// A test leaves the usual ports alone, because a user may start a node there while it runs.
    #[arg(skip)]
    is_test: bool,
}

/// Nodes of the cluster.
const NODES: usize = 3;
/// Tickets taken before the leader is killed or the plugin is upgraded, and again after that.
const TICKETS_PER_HALF: usize = 500;

const KEPT_DATA: &str = "demo-data";

/// The plugin to which `ticket` is upgraded.
const UPGRADE: &str = "ticket-next";

impl Options {
    /// The plugins with which the nodes start. Only a user calls kv, which takes long to compile.
    fn plugins(&self) -> &'static [&'static str] {
        if self.keep {
            &["ticket", "kv"]
        } else {
            &["ticket"]
        }
    }
}

/// Builds what the demo shows, and shows it.
pub(crate) fn run(options: &Options) -> Result<()> {
    if options.keep && Path::new(KEPT_DATA).exists() {
        bail!("./{KEPT_DATA} is there already: stop its nodes, then `rm -r {KEPT_DATA}`");
    }
    let narrator = Narrator::new(7);
    narrator.step("Building hostd and the plugins");
    // First, so that a missing target does not show only after minutes.
    hostd_plugin_build::ensure_target(workspace_root())?;
    let names = [options.plugins(), &[UPGRADE]].concat();
    // One core is idle while the other compiles the largest crates.
    let plugins = std::thread::spawn(move || plugins::build_quietly(&names));
    // Only a user calls hostctl, as the README does next.
    if let Some(cargo) = Build::Unoptimised.only_programs() {
        compile::run(cargo)?;
    }
    let plugins = plugins.join();
    plugins
        .map_err(|_| anyhow!("building the plugins failed; `cargo xtask plugins` says why"))??;
    show(&narrator, options)
}

/// Shows what the tests have built.
pub(crate) fn run_built() -> Result<()> {
    let (keep, is_test) = (false, true);
    show(&Narrator::new(6), &Options { keep, is_test })
}

/// Runs the demo. At its end no process is left, also after an error, unless `--keep` is given.
fn show(narrator: &Narrator, options: &Options) -> Result<()> {
    let binaries = &build::quick_directory();
    let start = Instant::now();
    let artifacts = Artifacts::of_hostd_in(binaries)?;
    let (directory, _temporary) = directory(options)?;
    let mut cluster = Cluster::in_directory(&directory, artifacts, options.plugins())?;
    if let Err(error) = tell(narrator, &mut cluster, options) {
        eprintln!("\n{}", cluster.tails(20));
        return Err(error.context("the demo failed; the nodes' last log lines are above"));
    }
    narrator.say(&format!(
        "All of it took {:.1} s.",
        start.elapsed().as_secs_f64()
    ));
    if options.keep {
        leave_running(&mut cluster, binaries);
    } else {
        say_what_is_next();
    }
    Ok(())
}

/// Where the nodes live, and what removes it.
fn directory(options: &Options) -> Result<(PathBuf, Option<tempfile::TempDir>)> {
    if !options.keep {
        let temporary = tempfile::Builder::new().prefix("hostd-demo-").tempdir()?;
        return Ok((temporary.path().to_owned(), Some(temporary)));
    }
    let directory = std::env::current_dir()?.join(KEPT_DATA);
    std::fs::create_dir(&directory)?;
    Ok((directory, None))
}

fn tell(narrator: &Narrator, cluster: &mut Cluster, options: &Options) -> Result<()> {
    narrator.step("Starting three nodes");
    start(narrator, cluster, options)?;

    let client = Connection::to(cluster)?;
    let leader = client.wait_leader(NODES)?;
    narrator.say(&format!("All three vote, node {leader} leads."));

    narrator.step("Killing the leader in the middle of a load");
    let taken = load_with_a_kill(narrator, cluster, leader)?;
    let leader_now = client.wait_leader(NODES - 1)?;
    narrator.say(&format!("Node {leader_now} leads now."));

    narrator.step("Counting the tickets");
    let last = count(narrator, &taken, 0)?;

    narrator.step(&format!("Starting node {leader} again"));
    bring_back(narrator, cluster, &client, leader)?;

    narrator.step("Upgrading the plugin in the middle of a load");
    upgrade(narrator, cluster, &client, last)?;

    if options.keep {
        narrator.step("Leaving the cluster running, as asked with --keep");
        return Ok(());
    }
    narrator.step("Stopping everything with SIGTERM");
    let begin = Instant::now();
    cluster.stop()?;
    let took = seconds(begin.elapsed());
    narrator.say(&format!("All three ended with exit code 0, after {took}."));
    Ok(())
}

fn start(narrator: &Narrator, cluster: &mut Cluster, options: &Options) -> Result<()> {
    let plugins = options.plugins().join(" --plugin ");
    for id in 1..=NODES as u64 {
        let mut launch = cluster.launch_joining(id)?;
        let usual = format!("127.0.0.1:{}", 11_000 + id).parse()?;
        launch.listen = if !options.is_test && is_free(usual) {
            usual
        } else {
            free_address()?
        };
        // Through one member is enough: that is what a newcomer would type.
        launch.join.truncate(1);
        let join = launch
            .join
            .first()
            .map_or(String::new(), |member| format!(" -j {member}"));
        let words = format!("hostd -n {id} -a {}{join}", launch.listen);
        let begin = Instant::now();
        let ready = cluster.start(launch)?;
        narrator.say(&format!("{words} --plugin {plugins}"));
        narrator.say(&format!(
            "    {ready}   (after {})",
            seconds(begin.elapsed())
        ));
    }
    Ok(())
}

/// Returns all tickets.
fn load_with_a_kill(narrator: &Narrator, cluster: &mut Cluster, leader: u64) -> Result<Taken> {
    let load = Load::start(cluster)?;
    narrator.say(&format!(
        "{} clients take tickets one after another.",
        load::CLIENTS
    ));
    let bar = narrator.bar("tickets", 2 * TICKETS_PER_HALF);
    wait_for("the first half of the tickets", WAIT_TIMEOUT, || {
        bar.set_position(load.taken_count() as u64);
        load.taken_count() >= TICKETS_PER_HALF || load.has_failed()
    })?;
    let process = cluster
        .node(leader)?
        .process_id()
        .context("the leader does not run")?;
    cluster.node(leader)?.kill()?;
    let kill = Instant::now();
    let what = format!("kill -9 {process}     that was node {leader}, the leader");
    bar.suspend(|| narrator.say(&what));
    wait_for("the second half of the tickets", WAIT_TIMEOUT * 2, || {
        bar.set_position(load.taken_count() as u64);
        load.begun_and_taken_since(kill) >= TICKETS_PER_HALF || load.has_failed()
    })?;
    bar.finish_and_clear();
    let taken = load.stop();
    let first = taken
        .tickets
        .0
        .iter()
        .filter(|ticket| ticket.began > kill)
        .min_by_key(|ticket| ticket.ended);
    if let Some(first) = first {
        narrator.say(&format!(
            "{} after the kill a client had the next ticket, {}.",
            seconds(first.ended - kill),
            first.number
        ));
    }
    Ok(taken)
}

/// Checks the tickets of a load that began after the ticket `before`. Returns the last one.
fn count(narrator: &Narrator, taken: &Taken, before: i64) -> Result<i64> {
    if !taken.failures.is_empty() {
        bail!(
            "calls failed, which clients should not see:\n{}",
            taken.failures.join("\n")
        );
    }
    let tickets = &taken.tickets;
    tickets.check()?;
    let last = tickets
        .0
        .iter()
        .map(|ticket| ticket.number)
        .max()
        .context("there are no tickets")?;
    let missing: Vec<i64> = tickets
        .missing()
        .into_iter()
        .filter(|&number| number > before)
        .collect();
    if !missing.is_empty() {
        bail!("tickets that were given out and that no client got: {missing:?}");
    }
    narrator.say(&format!(
        "clients got {} tickets, {} to {last}, and no call failed",
        tickets.len(),
        before + 1
    ));
    narrator.say("none lost:           every number in between went to a client");
    narrator.say("none repeated:       no number went to two clients");
    narrator.say("none out of order:   a ticket asked for after another had arrived is larger");
    Ok(last)
}

fn bring_back(
    narrator: &Narrator,
    cluster: &mut Cluster,
    client: &Connection,
    killed: u64,
) -> Result<()> {
    let begin = Instant::now();
    cluster.restart(killed)?;
    narrator.say(&format!(
        "node {killed} is ready after {}",
        seconds(begin.elapsed())
    ));
    client.wait_leader(NODES)?;
    let Verified {
        checkpoint, nodes, ..
    } = client.verify()?;
    narrator.say(&format!(
        "The digest of the whole state at log index {checkpoint}:"
    ));
    for node in &nodes {
        narrator.say(&format!("    node {}   {}", node.id, node.digest));
    }
    let equal = nodes
        .iter()
        .filter(|node| !node.digest.is_empty() && node.digest == nodes[0].digest);
    ensure!(equal.count() == NODES, "the states differ: {nodes:?}");
    narrator.say("The three are equal, byte for byte.");
    Ok(())
}

/// `before` is the last ticket so far.
fn upgrade(narrator: &Narrator, cluster: &Cluster, client: &Connection, before: i64) -> Result<()> {
    let refusal = client
        .call("issued")
        .err()
        .context("the old version answers `issued`")?;
    narrator.say(&format!(
        "Only the new version has the command `issued`: {refusal}"
    ));
    let load = Load::start(cluster)?;
    let wait_for_tickets = || {
        let since = Instant::now();
        wait_for("tickets", WAIT_TIMEOUT, || {
            load.begun_and_taken_since(since) >= TICKETS_PER_HALF || load.has_failed()
        })
    };
    wait_for_tickets()?;
    let Activated {
        result,
        plugin,
        version,
        ..
    } = client.upgrade(&cluster.artifacts.plugin(UPGRADE)?)?;
    narrator.say(&format!(
        "{plugin} is {result} to {version}, after {} tickets of this load.",
        load.taken_count()
    ));
    narrator.say("The upgrade is a log entry, so all nodes switch between the same two calls.");
    wait_for_tickets()?;
    let last = count(narrator, &load.stop(), before)?;
    let issued = client.call("issued")?;
    ensure!(issued == last, "`issued` returns {issued}, not {last}");
    narrator.say(&format!("`issued` now returns {issued}."));
    Ok(())
}

fn leave_running(cluster: &mut Cluster, binaries: &Path) {
    let addresses = cluster.addresses();
    let ids = cluster.ids();
    let processes = ids.iter().filter_map(|&id| cluster.node(id).ok()?.detach());
    let processes: Vec<String> = processes.map(|process| process.to_string()).collect();
    println!(
        "\nRunning on {}, data and logs in ./{KEPT_DATA}. Try:",
        addresses.join(", ")
    );
    println!(
        "  export HOSTCTL_PKI={KEPT_DATA}/data/pki HOSTCTL_SERVER={}",
        addresses[0]
    );
    for words in [
        "status",
        "call ticket",
        "call set greeting hello",
        "commands",
    ] {
        println!("  {}/hostctl {words}", binaries.display());
    }
    println!("Stop it with:");
    println!("  kill {} && rm -r {KEPT_DATA}", processes.join(" "));
}

fn say_what_is_next() {
    println!("\nNext:");
    println!(
        "  cargo xtask demo --keep      the same, and the cluster stays for you to try with hostctl"
    );
    println!("  cargo xtask test             the tests that need only Rust");
    println!(
        "  less README.md               start a node, call it, write a command and upgrade it, with this build"
    );
}

fn seconds(duration: Duration) -> String {
    format!("{:.2} s", duration.as_secs_f64())
}
