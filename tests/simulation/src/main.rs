//! `hostd-sim` runs a whole cluster in one thread, with simulated time, network and disks. Everything follows from one
//! seed, so the same seed gives exactly the same run again.
//!
//! Nodes, plugins and the client library are the real code, with openraft, QUIC, TLS, redb and wasmtime.

#![deny(unsafe_code)]

mod backup;
mod bugs;
mod campaign;
mod chance;
mod checks;
mod clock;
mod disk;
#[cfg(test)]
mod effects;
mod entropy;
mod faults;
mod fixtures;
mod host;
mod issuer;
mod net;
mod node;
mod operations;
mod operator;
mod past;
mod pki;
mod plan;
mod process;
mod report;
mod run;
mod scene;
mod shrink;
mod situations;
mod store;
mod system_time;
mod trace;
mod workloads;
mod world;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use clap::{Args, Parser, Subcommand, ValueEnum};
use hostd_planted::Bug;
use mimalloc::MiMalloc;

use crate::campaign::Campaign;
use crate::fixtures::Fixtures;
use crate::run::{Options, Outcome};
use crate::scene::Script;
use crate::workloads::Chosen;

/// The same allocator as in hostd.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// The planted bugs of this build.
const BUGS: &[Bug] = hostd_planted::bugs!();

/// Simulates a whole cluster in one thread, on simulated time, network and disk
///
/// Examples:
///   hostd-sim run --iterations 300          seeds 1 to 300
///   hostd-sim run --seed 42                 one seed
///   hostd-sim run --minutes 120             as many seeds as possible in this time
///   hostd-sim one --seed 42 --loud          one seed, with everything that happens
///   hostd-sim run --seed 42 --shrink        the fewest events with which the same check fails
///   hostd-sim bugs                          test that each check finds its planted bug
///   hostd-sim bugs --part 1/8               the same for about an eighth of the bugs
#[derive(Parser)]
#[command(name = "hostd-sim", verbatim_doc_comment)]
struct Arguments {
    #[command(subcommand)]
    command: Mode,
}

#[derive(Subcommand)]
enum Mode {
    /// Runs seeds and reports failures
    Run(RunArguments),
    /// Runs one seed in this process and prints the result as JSON
    One(OneArguments),
    /// Plants each bug, and searches for a seed in which the expected check finds it
    Bugs(bugs::Arguments),
    /// Lists faults, operations, workloads and planted bugs
    List,
}

#[derive(Args)]
struct RunArguments {
    /// The first seed [default: 1; with --seed alone, only that one]
    #[arg(long)]
    seed: Option<u64>,
    /// The number of seeds
    #[arg(long)]
    iterations: Option<u64>,
    /// Begin new seeds for this long
    #[arg(long)]
    minutes: Option<u64>,
    /// The number of runs at the same time [default: the number of cores]
    #[arg(long)]
    jobs: Option<usize>,
    /// Find a shorter schedule for the first failure
    #[arg(long)]
    shrink: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
struct OneArguments {
    /// The seed
    #[arg(long)]
    seed: u64,
    /// Only these events of the seed's plan, by number, or `none`
    #[arg(long, value_parser = numbers)]
    events: Option<Numbers>,
    /// Print everything that happens
    #[arg(long)]
    loud: bool,
    #[command(flatten)]
    common: Common,
}

/// Numbers of events. This is a separate type, so that the parser accepts one value for all of them.
#[derive(Clone)]
struct Numbers(Vec<usize>);

fn numbers(text: &str) -> Result<Numbers, std::num::ParseIntError> {
    if text == "none" {
        return Ok(Numbers(Vec::new()));
    }
    let numbers: Result<_, _> = text.split(',').map(str::parse).collect();
    numbers.map(Numbers)
}

fn bug(name: &str) -> Result<&'static Bug> {
    let found = bugs()?.iter().find(|bug| bug.name == name);
    found.ok_or_else(|| anyhow!("no bug is named {name:?}; see: hostd-sim list"))
}

fn bugs() -> Result<&'static [Bug]> {
    ensure!(
        hostd_planted::IS_BUILT_IN,
        "built without the feature `planted`; use: cargo xtask sim"
    );
    Ok(BUGS)
}

#[derive(Args, Clone)]
struct Common {
    /// Only these faults and operations; see `hostd-sim list`
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// These workloads instead of the usual ones
    #[arg(long, value_delimiter = ',')]
    load: Vec<Chosen>,
    /// End the faults after so many simulated seconds at most
    #[arg(long)]
    seconds: Option<u32>,
    /// Run this script instead of the seed's faults and workloads
    #[arg(long, conflicts_with_all = ["only", "load", "seconds"])]
    script: Option<Script>,
    /// Switch a bug on
    #[arg(long, value_parser = bug)]
    plant: Option<&'static Bug>,
    /// The directory of the plugins
    #[arg(long, default_value = "target/plugins")]
    plugins: PathBuf,
}

impl Common {
    fn check(&self) -> Result<()> {
        for name in &self.only {
            if plan::named(name).is_none() {
                return Err(anyhow!(
                    "no fault or operation is named {name:?}; see: hostd-sim list"
                ));
            }
        }
        Ok(())
    }

    /// The flags with which a user can repeat the run.
    fn typed(&self) -> String {
        let flags = self.choices().into_iter();
        flags.fold(String::new(), |typed, flag| typed + " " + &flag)
    }

    /// The flags for another process.
    fn flags(&self) -> Vec<String> {
        let mut flags = vec!["--plugins".to_owned(), self.plugins.display().to_string()];
        flags.extend(self.choices());
        flags
    }

    /// The flags that decide what happens in a run.
    fn choices(&self) -> Vec<String> {
        let mut flags = Vec::new();
        if !self.load.is_empty() {
            let names: Vec<String> = self.load.iter().map(name_of).collect();
            flags.extend(["--load".to_owned(), names.join(",")]);
        }
        if !self.only.is_empty() {
            flags.extend(["--only".to_owned(), self.only.join(",")]);
        }
        if let Some(seconds) = self.seconds {
            flags.extend(["--seconds".to_owned(), seconds.to_string()]);
        }
        if let Some(script) = self.script {
            flags.extend(["--script".to_owned(), name_of(&script)]);
        }
        if let Some(bug) = self.plant {
            flags.extend(["--plant".to_owned(), bug.name.to_owned()]);
        }
        flags
    }
}

/// The name of a value on the command line.
fn name_of(value: &impl ValueEnum) -> String {
    let value = value.to_possible_value().expect("no variant is skipped");
    value.get_name().to_owned()
}

fn main() -> ExitCode {
    let done = match Arguments::parse().command {
        Mode::Run(arguments) => run_many(&arguments),
        Mode::One(arguments) => run_one(arguments),
        Mode::Bugs(arguments) => bugs::find_all(&arguments),
        Mode::List => {
            report::list();
            Ok(true)
        }
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn run_many(arguments: &RunArguments) -> Result<bool> {
    arguments.common.check()?;
    let alone = arguments.seed.is_some() && arguments.minutes.is_none();
    let count = arguments.iterations.or(match arguments.minutes {
        Some(_) => None,
        None if alone => Some(1),
        None => Some(100),
    });
    let campaign = Campaign {
        first: arguments.seed.unwrap_or(1),
        count,
        time: arguments.minutes.map(Duration::from_mins),
        jobs: arguments
            .jobs
            .unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from)),
        fail_fast: arguments.shrink,
        flags: arguments.common.flags(),
    };
    let summary = campaign.run()?;
    report::summary(&summary);
    for failure in &summary.failures {
        report::failure(failure, &arguments.common);
    }
    if arguments.shrink
        && let Some(failure) = summary.failures.first()
    {
        shrink::shrink(failure, &arguments.common)?;
    }
    Ok(summary.failures.is_empty())
}

fn run_one(arguments: OneArguments) -> Result<bool> {
    arguments.common.check()?;
    if let Some(bug) = arguments.common.plant {
        bug.plant();
    }
    let directory = tempfile::tempdir()?;
    let plugins = &arguments.common.plugins;
    let mut fixtures = Fixtures::prepare(plugins, &workloads::PLUGINS, directory.path())?;
    if let Some(script) = arguments.common.script {
        return print(&script.run(arguments.seed, arguments.loud, fixtures));
    }
    let mut chosen = arguments.common.load;
    if chosen.is_empty() {
        chosen = Chosen::of(arguments.seed).to_vec();
    }
    chosen.sort_unstable();
    chosen.dedup();
    let plan = plan::Plan::of(arguments.seed, &arguments.common.only);
    let load = Chosen::or_usual(&chosen, &plan);
    for workload in &load {
        let files = workload.plugins(plugins, directory.path())?;
        let plugins = hostd::load_plugins(&fixtures.engine, &files)?;
        fixtures.plugins.extend(plugins);
    }
    fixtures.compile_installed_later(&plan, &load)?;
    if load.contains(&Chosen::Shares) {
        fixtures.client_memory_bytes = workloads::shares::MEMORY_BYTES;
    }
    if load.contains(&Chosen::Triggers) {
        workloads::triggers::prepare(&mut fixtures, plugins)?;
    }
    if load.contains(&Chosen::Invariants) {
        workloads::invariants::prepare(&mut fixtures, plugins)?;
    }
    if load.contains(&Chosen::Steps) {
        workloads::steps::prepare(&mut fixtures)?;
    }
    if load.contains(&Chosen::Collections) {
        workloads::collections::prepare(&mut fixtures, plugins)?;
    }
    if load.contains(&Chosen::References) {
        workloads::references::prepare(&mut fixtures, plugins)?;
    }
    if load.contains(&Chosen::Indexes) || load.contains(&Chosen::Deploys) {
        workloads::indexes::prepare(&mut fixtures, plugins)?;
    }
    if load.contains(&Chosen::Resets) {
        fixtures.without_reuse = Some(fixtures.engine.with_new_instances().into());
    }
    if load.contains(&Chosen::EndUsers) {
        fixtures.jwt = Some(issuer::publish(directory.path())?);
    }
    let options = Options {
        seed: arguments.seed,
        only: arguments.common.only,
        load: chosen,
        seconds: arguments.common.seconds,
        events: arguments.events.map(|numbers| numbers.0),
        loud: arguments.loud,
    };
    print(&run::run(options, fixtures))
}

/// Prints the result of a run, and returns whether it has passed.
fn print(outcome: &Outcome) -> Result<bool> {
    println!("{}", serde_json::to_string(outcome)?);
    Ok(outcome.violation.is_none())
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    /// rustc turns both off if it is told to optimise, unless it also gets the flags for them.
    #[test]
    fn simulator_is_built_with_overflow_checks_and_debug_assertions() {
        assert!(std::panic::catch_unwind(|| black_box(0_u8) - 1).is_err());
        assert!(black_box(cfg!(debug_assertions)));
    }
}
