//! The binaries and the plugins.

use std::{collections::BTreeSet, path::PathBuf, process::Command};

use anyhow::Result;
use cluster_tests::target_directory;

use crate::{plugins, run};

/// The profile of everything that is tested: it compiles in a fraction of the time that `release`
/// takes, which is for use and for measurements.
pub(crate) const QUICK: &str = "quick";

/// The profile that compiles in the shortest time.
const DEMO: &str = "demo";

/// Bugs that can be switched on, for the simulator.
const PLANTED: &str = "hostd-simulation/planted";

/// Where quick binaries are.
pub(crate) fn quick_directory() -> PathBuf {
    target_directory().join(QUICK)
}

/// Settings that undo the optimisation of hostd's own crates in that profile.
pub(crate) const UNOPTIMISED: &str = ".cargo/unoptimised.toml";

/// What most tests start, and the smallest test: see [`Build::cargo`].
pub(crate) const PROGRAMS: [&str; 3] = ["--bin=hostd", "--bin=hostctl", "--test=exchanges"];

/// How hostd's own crates are compiled for tests. Both ways share all other crates, and cargo keeps the results of both.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Build {
    /// For a few tests, which run in less time than optimising takes. After a change, only that is compiled.
    Unoptimised,
    /// For the long suite, the simulator, the nemesis and fuzzing.
    Optimised,
}

impl Build {
    /// A cargo command for what is tested.
    ///
    /// Cargo compiles a dependency once for every set of features that the chosen packages ask for, and wasmtime takes
    /// minutes. So everything that is tested is chosen from the whole workspace, with the same features. Dependencies of
    /// tests count only if a test is built: `targets` must contain one.
    pub(crate) fn cargo(self, command: &str, targets: &[&str]) -> Command {
        let mut cargo = run::cargo(&[command, "--profile", QUICK, "--workspace"]);
        cargo.args(["--features", PLANTED]);
        if self == Self::Unoptimised {
            cargo.args(["--config", UNOPTIMISED]);
        }
        cargo.args(targets);
        cargo
    }

    /// Builds these targets, hostd, hostctl and all plugins.
    pub(crate) fn all(self, targets: &[&str]) -> Result<()> {
        // One core is idle while the other compiles the largest crates.
        let plugins = std::thread::spawn(plugins::build_all);
        let built = self.with_programs(targets);
        let plugins = plugins.join();
        built.and(plugins.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    }

    fn with_programs(self, targets: &[&str]) -> Result<()> {
        let mut targets: BTreeSet<_> = targets.iter().copied().collect();
        // Beside `--tests`, cargo ignores the tests that are named.
        if targets.remove("--tests") {
            run::run(&mut self.cargo("build", &["--tests"]))?;
        }
        targets.extend(PROGRAMS);
        run::run(self.cargo("build", &[]).args(targets))
    }
}

/// Where the demo's binaries are.
pub(crate) fn demo_directory() -> PathBuf {
    target_directory().join(DEMO)
}

/// Builds hostd and hostctl for the demo, and nothing else. `None` if they were built elsewhere.
pub(crate) fn for_demo() -> Option<Command> {
    if is_built_elsewhere() {
        return None;
    }
    let mut cargo = run::cargo(&["build", "--profile", DEMO]);
    cargo.args(["-p", "hostd", "-p", "hostctl", "--bins"]);
    cargo.arg("--no-default-features");
    Some(cargo)
}

fn is_built_elsewhere() -> bool {
    let directory = std::env::var_os("HOSTD_TEST_BIN");
    if let Some(directory) = &directory {
        eprintln!("not building: HOSTD_TEST_BIN has {}", directory.display());
    }
    directory.is_some()
}

/// The binaries for use and for measurements, and the plugins.
pub(crate) fn release() -> Result<()> {
    let choice = [
        "-p",
        "hostd",
        "-p",
        "hostctl",
        "-p",
        "hostd-bench",
        "--bins",
    ];
    run::run(run::cargo(&["build", "--release"]).args(choice))?;
    plugins::build_all()
}
