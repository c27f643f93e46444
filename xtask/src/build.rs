//! The binaries and the plugins.

use std::{collections::BTreeSet, path::PathBuf, process::Command};

use anyhow::Result;
use cluster_tests::{target_directory, workspace_root};

use crate::{plugins, run};

/// The profile of xtask, the demo and all tests: it compiles in a fraction of the time that `release`
/// takes, which is for use and for measurements.
pub(crate) const QUICK: &str = "quick";

/// The variable that names a program through which cargo compiles the crates of the workspace.
pub(crate) const WRAPPER: &str = "RUSTC_WORKSPACE_WRAPPER";

/// The package that gives dependencies the same features in every build, and its switch. See `xtask/features`.
pub(crate) const FEATURES_PACKAGE: &str = "--package=workspace-features";
pub(crate) const FEATURES: &str = "--features=workspace-features/all";

/// What the tests of a cluster start.
pub(crate) const PROGRAMS: [&str; 2] = ["--bin=hostd", "--bin=hostctl"];

/// Where quick binaries are.
pub(crate) fn quick_directory() -> PathBuf {
    target_directory().join(QUICK)
}

/// How hostd's own crates are compiled for tests. Both ways share all other crates, and cargo keeps the results of both.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Build {
    /// For a few tests, which run in less time than optimising takes. After a change, only that is compiled.
    Unoptimised,
    /// For the long suite, the simulator, the nemesis and fuzzing.
    Optimised,
}

impl Build {
    /// A cargo command for targets of the whole workspace, or of the packages that `--package=` names among them.
    pub(crate) fn cargo(self, command: &str, targets: &[&str]) -> Command {
        let mut cargo = run::cargo(&[command, "--profile", QUICK, FEATURES]);
        if targets.iter().any(|flag| flag.starts_with("--package=")) {
            cargo.arg(FEATURES_PACKAGE);
        } else {
            cargo.arg("--workspace");
        }
        if self == Self::Optimised {
            // Cargo tells builds apart by this path, so it has the form that `.ci/run` gives it.
            let wrapper = workspace_root().join(".cargo/optimise");
            cargo.env(WRAPPER, wrapper.canonicalize().unwrap_or(wrapper));
            cargo.env("CARGO_INCREMENTAL", "0");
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

    /// Builds these targets, hostd and hostctl.
    pub(crate) fn with_programs(self, targets: &[&str]) -> Result<()> {
        let mut targets: BTreeSet<_> = targets.iter().copied().collect();
        // Beside `--tests`, cargo ignores the tests that are named.
        let has_all_tests = targets.remove("--tests");
        targets.extend(PROGRAMS);
        run::run(self.cargo("build", &[]).args(targets))?;
        // Last, because these are many and small. The programs end with one large crate, beside which plugins are built.
        if has_all_tests {
            run::run(&mut self.cargo("build", &["--tests"]))?;
        }
        Ok(())
    }
}

/// Builds hostd and hostctl for the demo, and nothing else. `None` if they were built elsewhere.
pub(crate) fn for_demo() -> Option<Command> {
    if let Some(directory) = std::env::var_os("HOSTD_TEST_BIN") {
        eprintln!("not building: HOSTD_TEST_BIN has {}", directory.display());
        return None;
    }
    Some(Build::Unoptimised.cargo("build", &PROGRAMS))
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
