//! The suites and their steps. `rotation` lists the steps that run when they are due.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::{Tool, has, skip, target_directory, workspace_root};

use super::rotation::ROTATING;
use super::{
    Outcome, advisories, boundaries, features, first_run, imports, lint, macos, named, outside,
    programs, stories,
};
use crate::build::{self, Build};
use crate::package::{self, Compression};
use crate::{bench, demo, docs, release, run, sim};

/// `cargo xtask test`. It needs only Rust, and builds only what it runs. It has no linter, because those change with each Rust.
pub(super) const SHORT: &[&Step] = &[
    &BOUNDARIES,
    &SANDBOX,
    &CONSENSUS,
    &STORAGE,
    &CLIENT,
    &stories::SHORT,
    &DEMO,
];

/// What `cargo xtask test --long` always runs. The checks that are due follow.
///
/// Steps of one lane begin in this order. Clippy keeps cargo's lock, so it runs while the unit tests and the stories need none.
pub(super) const LONG: &[&Step] = &[
    &FMT,
    &DENY,
    &ADVISORIES,
    &stories::OLD_DATA,
    &stories::RESTARTS,
    &EXCHANGES,
    &SDK_UNIT,
    &LINT,
    &UNIT,
    &WORKLOADS,
    &TOOLS,
    &CLIPPY,
    &DOCTESTS,
    &OUTSIDE,
];

/// The checks that compile everything anew. Only `cargo xtask test --all` runs them, as CI does each night.
pub(super) const NIGHTLY: &[&Step] = &[&README, &CARGO_TEST, &INSTALL, &MACOS];

/// The steps of all suites.
pub(super) fn all() -> impl Iterator<Item = &'static Step> {
    let rotating = ROTATING.iter().map(|check| check.step);
    let always = SHORT.iter().chain(LONG).copied();
    always.chain(rotating).chain(NIGHTLY.iter().copied())
}

/// The packages whose tests are in the short suite, except for the slow ones.
const SHORT_PACKAGES: [&str; 3] = ["client", "host/core/replica", "host/core/store"];

/// The modules of the machine's integration tests that are in the short suite.
const SHORT_MACHINE_TESTS: [&str; 4] = [
    "determinism::",
    "limits::",
    "plugins_live::migrations::",
    "plugins_live::versions::",
];

/// Parts of the names of tests that the short suite leaves to the step `unit`. Unoptimised, each takes as long as dozens of others:
/// it tries each of many crashes or bytes, or compiles large or many plugins.
const SLOW: &[&str] = &[
    "a_checkpoint_during_a_migration",
    "a_crash_at_any_write",
    "a_database_takes_the_space",
    "a_flipped_bit_anywhere",
    "a_migration_that_fails_leaves_everything",
    "a_repeated_argument_is_optional_only_once",
    "declared_limits_hold_from_version_12_on",
    "dry_run::",
    "kept_versions_are_limited",
    "no_flipped_byte_of_the_database",
    "past::",
    "random_histories",
];

/// The variable with the first seed of the simulator, the nemesis and the comparison with Redis. Without it the seeds are always
/// the same, so that a run shows whether the code has changed for the worse.
const SEED: &str = "HOSTD_TEST_SEED";

/// No command of a step takes half as long.
const HANGS_AFTER: Duration = Duration::from_hours(1);

/// When a step runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    /// Before anything is built.
    Sources,
    /// It waits for nodes most of the time. It has priority, so that they are not late.
    Nodes,
    /// It uses all the processor time that is left.
    Computing,
}

/// One step.
pub(super) struct Step {
    /// What to type to run it alone.
    pub(super) name: &'static str,
    /// What it checks.
    pub(super) what: &'static str,
    pub(super) lane: Lane,
    /// What it costs on two Xeon cores of 2 GHz: its processor time, or its elapsed time if it mostly waits. A run's summary has both.
    pub(super) seconds: u64,
    /// What cargo must build for it. If there is anything, hostd and hostctl are built too, and all plugins unless it is short.
    pub(super) targets: &'static [&'static str],
    pub(super) run: fn(&Step, Build) -> Result<Outcome>,
}

impl Step {
    pub(super) fn cost(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    pub(super) fn is_short(&self) -> bool {
        SHORT.iter().any(|step| step.name == self.name)
    }
}

const FMT: Step = Step {
    name: "fmt",
    what: "the code is formatted",
    lane: Lane::Sources,
    seconds: 15,
    targets: &[],
    run: |_, _| {
        with(Tool::RUSTFMT, || {
            passes(&mut run::cargo(&["fmt", "--all", "--check"]))
        })
    },
};

const BOUNDARIES: Step = Step {
    name: "boundaries",
    what: "crates reach only what they may, and modules do not use each other in circles",
    lane: Lane::Sources,
    seconds: 15,
    targets: &[],
    run: |_, _| {
        passed(
            imports::check()
                .and(boundaries::check())
                .and(features::check())
                .and(macos::check_names()),
        )
    },
};

const DENY: Step = Step {
    name: "deny",
    what: "licences, bans and sources of dependencies",
    lane: Lane::Sources,
    seconds: 10,
    targets: &[],
    run: |_, _| {
        let words = ["deny", "--locked", "check", "licenses", "bans", "sources"];
        with(Tool::CARGO_DENY, || passes(&mut run::cargo(&words)))
    },
};

const ADVISORIES: Step = Step {
    name: "advisories",
    what: "known vulnerabilities of dependencies",
    lane: Lane::Sources,
    seconds: 10,
    targets: &[],
    run: |_, _| with(Tool::CARGO_DENY, advisories::check),
};

const CONSENSUS: Step = Step {
    name: "consensus",
    what: "Raft, the log, leases and membership",
    lane: Lane::Computing,
    seconds: 100,
    targets: &[],
    run: |_, build| fast_tests(build, "--package=hostd-replica"),
};

const STORAGE: Step = Step {
    name: "storage",
    what: "checkpoints, compaction, and recovery from crashes and damage",
    lane: Lane::Computing,
    seconds: 80,
    targets: &[],
    run: |_, build| fast_tests(build, "--package=hostd-store"),
};

const CLIENT: Step = Step {
    name: "client",
    what: "the client library: retries, pipelines and watches",
    lane: Lane::Computing,
    seconds: 30,
    targets: &[],
    run: |_, build| fast_tests(build, "--package=hostd-client"),
};

const SANDBOX: Step = Step {
    name: "sandbox",
    what: "plugins are deterministic, keep their limits, and are upgraded and migrated",
    lane: Lane::Computing,
    seconds: 210,
    targets: &[],
    run: |_, build| {
        let targets = ["--package=hostd-machine", "--test=machine"];
        let threads = std::thread::available_parallelism()?.get();
        passed(programs::run_chosen(
            build,
            &targets,
            threads,
            is_short_machine_test,
        ))
    },
};

fn fast_tests(build: Build, package: &str) -> Result<Outcome> {
    let skipped: Vec<_> = SLOW.iter().flat_map(|part| ["--skip", part]).collect();
    tests(build, &[package, "--tests"], &skipped)
}

fn is_short_machine_test(name: &str) -> bool {
    (SHORT_MACHINE_TESTS.iter()).any(|module| name.starts_with(module))
        && !SLOW.iter().any(|part| name.contains(part))
}

/// `--tests` leaves out the targets with `test = false` in their manifest. Other steps run those.
const UNIT: Step = Step {
    name: "unit",
    what: "unit, integration and golden tests beyond the short suite",
    lane: Lane::Computing,
    seconds: 690,
    targets: &["--tests"],
    run: |step, build| {
        passed(programs::run(build, step.targets, |package| {
            if SHORT_PACKAGES.map(Path::new).contains(&package) {
                SLOW
            } else {
                &[]
            }
        }))
    },
};

const EXCHANGES: Step = Step {
    name: "exchanges",
    what: "every byte of the Redis protocol, against a real node",
    lane: Lane::Nodes,
    seconds: 10,
    targets: &["--test=exchanges"],
    run: |step, build| tests(build, step.targets, &[]),
};

const DEMO: Step = Step {
    name: "demo",
    what: "the demo runs through",
    lane: Lane::Nodes,
    seconds: 20,
    targets: &["--bin=hostd"],
    run: |_, _| passed(demo::run_built()),
};

/// Each workload runs once.
const WORKLOADS: Step = Step {
    name: "sim-workloads",
    what: "simulated clusters keep the guarantee of each workload under faults",
    lane: Lane::Computing,
    seconds: 170,
    targets: &["--test=workloads"],
    run: |step, build| tests(build, step.targets, &[]),
};

pub(super) const DIFFERENTIAL: Step = Step {
    name: "differential",
    what: "kv answers random commands as Redis does",
    lane: Lane::Nodes,
    seconds: 20,
    targets: &["--test=differential"],
    run: |step, build| {
        let mut cargo = build.cargo("test", step.targets);
        if let Some(first) = first_seed()? {
            cargo.env(
                "HOSTD_DIFFERENTIAL_SEEDS",
                format!("{first}-{}", first + 39),
            );
        }
        passes(cargo.args(["--", "--test-threads=1"]))
    },
};

pub(super) const MANUAL: Step = Step {
    name: "manual",
    what: "the commands of the manual, with the guide in TypeScript",
    lane: Lane::Nodes,
    seconds: 90,
    targets: &["--test=pages"],
    run: |step, build| {
        let mut arguments = vec!["--test-threads=1"];
        arguments.extend(OTHER_GUIDES.iter().flat_map(|name| ["--skip", name]));
        tests(build, step.targets, &arguments)
    },
};

/// These depend on the SDKs and the templates more than on the manual. The guide in TypeScript has the commands of the first two.
const OTHER_GUIDES: &[&str] = &["guide_in_go", "guide_in_rust", "guide_on_the_web"];

pub(super) const GUIDE: Step = Step {
    name: "guide",
    what: "the guide's code in Go and Rust, and its web application",
    lane: Lane::Nodes,
    seconds: 200,
    targets: &["--test=pages"],
    run: |step, build| tests(build, step.targets, OTHER_GUIDES),
};

/// One at a time: a client's three nodes and its own build are enough.
pub(super) const REDIS_LIBRARIES: Step = Step {
    name: "redis-libraries",
    what: "Redis's clients, the libraries on them, and Redis's own tests",
    lane: Lane::Nodes,
    seconds: 240,
    targets: &["--test=clients", "--test=libraries", "--test=redis_suite"],
    run: |step, build| tests(build, step.targets, &["--test-threads=1"]),
};

const SDK_UNIT: Step = Step {
    name: "sdk-unit",
    what: "unit tests of the SDKs for Go and TypeScript",
    lane: Lane::Nodes,
    seconds: 50,
    targets: &["--test=sdks"],
    run: |step, build| {
        passed(programs::run_chosen(build, step.targets, 2, |name| {
            name.ends_with("unit_tests_pass")
        }))
    },
};

pub(super) const SDKS: Step = Step {
    name: "sdks",
    what: "the SDKs for Go and TypeScript",
    lane: Lane::Nodes,
    seconds: 630,
    targets: &["--test=sdks"],
    run: |step, build| tests(build, step.targets, &["--test-threads=2"]),
};

pub(super) const CLIENTS: Step = Step {
    name: "client-libraries",
    what: "the clients for Go, Python and TypeScript, and the generated ones",
    lane: Lane::Nodes,
    seconds: 180,
    targets: &["--test=generated", "--test=sockets"],
    run: |step, build| tests(build, step.targets, &["--test-threads=2"]),
};

pub(super) const EXAMPLES: Step = Step {
    name: "examples",
    what: "the example applications, also behind proxies",
    lane: Lane::Nodes,
    seconds: 120,
    targets: &["--test=box_office"],
    run: |step, build| tests(build, step.targets, &["--test-threads=2"]),
};

/// The scenarios that take only seconds when they are small. PocketBase would have to be built, so only the linter checks it.
const QUICK_BENCH: &str = "conduit list shop transfer resp live outbox failover memory --quick --only=hostd,nodejs,postgres,redis \
                           --nodes=1 --shape=8x1 --accounts=1000 --memory-writes=1000 --processes=1 --pool=4";

pub(super) const BENCH: Step = Step {
    name: "bench",
    what: "the benchmark's scenarios run, and Node.js gives the same answers as hostd",
    lane: Lane::Nodes,
    seconds: 130,
    targets: &["--bin=hostd-bench"],
    run: |_, _| {
        if !has(&[
            Tool::GO,
            Tool::NODE,
            Tool::POSTGRESQL,
            Tool::REDIS_CLI,
            Tool::REDIS_SERVER,
        ]) {
            return Ok(Outcome::Skipped);
        }
        // Under root, PostgreSQL runs as another user, who may not reach the target directory.
        let data = tempfile::Builder::new().prefix("hostd-bench-").tempdir()?;
        let mut bench = bench::quick(QUICK_BENCH, &build::quick_directory())?;
        passes(bench.arg("--dir").arg(data.path()))
    },
};

pub(super) const WEB_TEMPLATE: Step = Step {
    name: "web-template",
    what: "the template web, on three nodes and in Chromium, and its recipes",
    lane: Lane::Nodes,
    seconds: 80,
    targets: &["--test=web_template"],
    run: |step, build| tests(build, step.targets, &[]),
};

const README: Step = Step {
    name: "readme",
    what: "the README's commands and the three templates in a fresh copy, without git and root",
    lane: Lane::Computing,
    seconds: 2400,
    targets: &[],
    run: |_, _| {
        with(Tool::GO, || {
            with(Tool::NODE, || passed(first_run::readme()))
        })
    },
};

const CARGO_TEST: Step = Step {
    name: "cargo-test",
    what: "a plain `cargo test` in a fresh copy",
    lane: Lane::Computing,
    seconds: 2400,
    targets: &[],
    run: |_, _| passed(first_run::cargo_test()),
};

const INSTALL: Step = Step {
    name: "install",
    what: "programs from `cargo install --git` and from `cargo xtask install` run the standard plugins",
    lane: Lane::Computing,
    seconds: 960,
    targets: &["--bin=hostd"],
    run: |_, _| passed(first_run::install()),
};

pub(super) const PACKAGE: Step = Step {
    name: "package",
    what: "archive and Debian package install, run as a service, upgrade, and run with the oldest promised glibc",
    lane: Lane::Nodes,
    seconds: 80,
    targets: &["--test=pages"],
    run: |_, build| with(Tool::DPKG, || package(build)),
};

pub(super) const PACKS: Step = Step {
    name: "packs",
    what: "the clients for TypeScript and Python are packed, and work when they are installed from these files",
    lane: Lane::Nodes,
    seconds: 50,
    targets: &["--bin=hostd"],
    run: |_, _| {
        let check = || passed(release::clients(&build::quick_directory()));
        with(Tool::NODE, || with(Tool::PYTHON, check))
    },
};

pub(super) const CONTAINERS: Step = Step {
    name: "containers",
    what: "the Helm chart and the Compose file keep every write through rollouts, lost volumes and scaling",
    lane: Lane::Nodes,
    seconds: 400,
    targets: &["--bin=hostd"],
    run: |_, _| with(Tool::KUBERNETES, containers),
};

pub(super) const NEMESIS: Step = Step {
    name: "nemesis",
    what: "real processes under injected faults, for a fixed time",
    lane: Lane::Nodes,
    seconds: 60,
    targets: &["--test=nemesis"],
    run: |step, build| tests(build, step.targets, &["--nocapture"]),
};

const OUTSIDE: Step = Step {
    name: "outside",
    what: "a program and a plugin in a workspace of their own compile and run",
    lane: Lane::Computing,
    seconds: 50,
    targets: &["--bin=hostd"],
    run: |_, build| passed(outside::check(build)),
};

pub(super) const COSTS: Step = Step {
    name: "fuel-costs",
    what: "the fuel of kv's commands grows no faster than Redis documents",
    lane: Lane::Computing,
    seconds: 40,
    targets: &["--test=costs"],
    run: |step, build| tests(build, step.targets, &[]),
};

pub(super) const FUZZ: Step = Step {
    name: "fuzz",
    what: "every fuzz target with its corpus, and with the inputs that once failed",
    lane: Lane::Computing,
    seconds: 30,
    targets: &["--test=bounded"],
    run: |step, build| tests(build, step.targets, &[]),
};

/// Pulley is a feature of wasmtime that no other build needs, so wasmtime and the machine are compiled once more. Optimising the
/// machine would take longer than these tests run.
pub(super) const COMPILERS: Step = Step {
    name: "compilers",
    what: "recorded logs and generated modules end alike with each setting of Cranelift, and on Pulley",
    lane: Lane::Computing,
    seconds: 340,
    targets: &[],
    run: |_, _| {
        let targets = [
            "--package=hostd-kernel",
            "--package=hostd-machine",
            "--features=wasmtime/pulley",
            "--lib",
            "--test=machine",
        ];
        tests(Build::Incremental, &targets, &["--ignored"])
    },
};

const CLIPPY: Step = Step {
    name: "clippy",
    what: "no lints in Rust",
    lane: Lane::Computing,
    seconds: 790,
    targets: &[],
    run: |_, _| {
        // `--all-targets` and `--tests` leave out the files of tests that have `test = false`, and then ignore `--test`.
        let clippy = |targets| {
            let mut cargo = Build::Unoptimised.cargo("clippy", &[targets, "--keep-going"]);
            passes(cargo.args(["--", "-Dwarnings"]))
        };
        with(Tool::CLIPPY, || {
            clippy("--all-targets").and(clippy("--test=*"))
        })
    },
};

pub(super) const DOC: Step = Step {
    name: "doc",
    what: "the documentation builds without warnings",
    lane: Lane::Computing,
    seconds: 110,
    targets: &[],
    run: |_, _| {
        let mut command = Build::Unoptimised.cargo("doc", &["--no-deps", "--lib", "--examples"]);
        // With the variables that `cargo clippy` sets, cargo does not check hostd's crates a second time.
        let clippy = Path::new(command.get_program()).with_file_name("clippy-driver");
        if clippy.is_file() {
            command.env(build::WRAPPER, clippy);
            command.env("CLIPPY_ARGS", "-Dwarnings__CLIPPY_HACKERY__");
        }
        command.args(
            ["xtask", "hostd-sim", "nemesis", "hostd-bench"].map(|name| format!("--bin={name}")),
        );
        command.env("RUSTDOC", workspace_root().join(".cargo/check-doc"));
        passes(command.env("RUSTDOCFLAGS", "-D warnings"))
    },
};

pub(super) const SITE: Step = Step {
    name: "site",
    what: "the manual builds as a site, without dead links",
    lane: Lane::Computing,
    seconds: 180,
    targets: &[],
    run: |_, _| {
        if !has(&docs::TOOLS) {
            return Ok(Outcome::Skipped);
        }
        passed(docs::build())
    },
};

const MACOS: Step = Step {
    name: "macos",
    what: "hostd and hostctl pass the type check for macOS",
    lane: Lane::Computing,
    seconds: 690,
    targets: &[],
    run: |_, _| macos::check(),
};

const DOCTESTS: Step = Step {
    name: "doctests",
    what: "the examples in the documentation of crates",
    lane: Lane::Computing,
    seconds: 20,
    targets: &["--bin=hostd"],
    run: |_, build| {
        // Rustdoc needs a second to find that a crate has none.
        let mut flags = vec!["--doc".to_owned()];
        for target in named::targets()? {
            if target.flag == "--lib" && (target.may_have("```") || target.may_have("[doc = ")) {
                flags.push(format!("--package={}", target.id));
            }
        }
        let flags: Vec<_> = flags.iter().map(String::as_str).collect();
        tests(build, &flags, &[])
    },
};

const TOOLS: Step = Step {
    name: "tools",
    what: "unit tests of the simulator, the nemesis, the fuzzer and the benchmark",
    lane: Lane::Computing,
    seconds: 310,
    targets: &["--bin=hostd"],
    run: |_, build| {
        // A seed gives the same run only if no other simulation runs in its process.
        let simulator = programs::run_isolated(build, &["--bin=hostd-sim"]);
        let fuzzer = tests(build, &["--package=hostd-fuzz", "--lib"], &[]);
        let others = tests(build, &["--bin=nemesis", "--bin=hostd-bench"], &[]);
        simulator.and(others).and(fuzzer)
    },
};

pub(super) const PLUGIN_CRATES: Step = Step {
    name: "plugin-crates",
    what: "hostctl makes, builds, tests and checks a plugin outside of this checkout",
    lane: Lane::Computing,
    seconds: 150,
    targets: &["--test=plugin"],
    run: |step, build| tests(build, step.targets, &["--skip", "common_crates"]),
};

pub(super) const CLIENT_ALONE: Step = Step {
    name: "client-alone",
    what: "the Rust client compiles without the features that the rest of the workspace turns on",
    lane: Lane::Computing,
    seconds: 100,
    targets: &[],
    run: |_, _| {
        passes(&mut run::cargo(&[
            "check",
            "--profile=quick",
            "--package=hostd-client",
        ]))
    },
};

pub(super) const COMMON_CRATES: Step = Step {
    name: "common-crates",
    what: "popular crates work in a plugin",
    lane: Lane::Computing,
    seconds: 90,
    targets: &["--test=plugin"],
    run: |step, build| tests(build, step.targets, &["common_crates"]),
};

pub(super) const WITHOUT_SDK: Step = Step {
    name: "without-sdk",
    what: "plugins in C, JavaScript, Python and plain Rust are built as the manual says, and pass their scripts",
    lane: Lane::Computing,
    seconds: 210,
    targets: &["--test=languages"],
    run: |step, build| tests(build, step.targets, &[]),
};

pub(super) const OPENAPI: Step = Step {
    name: "openapi",
    what: "Schemathesis finds no contradiction between a plugin's routes and their description",
    lane: Lane::Nodes,
    seconds: 40,
    targets: &["--test=openapi"],
    run: |step, build| tests(build, step.targets, &[]),
};

pub(super) const SIM: Step = Step {
    name: "sim",
    what: "tests of the simulator, and regressions that it has found",
    lane: Lane::Computing,
    seconds: 130,
    targets: &["--test=runs"],
    run: |step, build| tests(build, step.targets, &[]),
};

pub(super) const SIM_SEEDS: Step = Step {
    name: "sim-seeds",
    what: "simulated clusters of 17 seeds",
    lane: Lane::Computing,
    seconds: 150,
    targets: &["--bin=hostd-sim"],
    run: |_, _| {
        let first = first_seed()?.unwrap_or(1).to_string();
        passes(&mut sim::simulator(&[
            "--seed",
            &first,
            "--iterations",
            "17",
        ]))
    },
};

/// The number of steps that share the planted bugs.
const PLANTED_PARTS: u8 = 8;

/// The step for the part of the planted bugs whose number ends its name.
pub(super) const fn planted(name: &'static str) -> Step {
    Step {
        name,
        what: "the simulator finds a part of the planted bugs",
        lane: Lane::Computing,
        seconds: 50,
        targets: &["--bin=hostd-sim"],
        run: |step, _| {
            let part = format!(
                "{}/{PLANTED_PARTS}",
                step.name.trim_start_matches("planted-")
            );
            passes(&mut sim::simulator(&["bugs", "--part", &part]))
        },
    }
}

/// It reads the directories in which `sdks` and `client-libraries` install and build, so it has the same lane.
const LINT: Step = Step {
    name: "lint",
    what: "no lints in Python, JavaScript, TypeScript, Go, Ruby, shell scripts and workflows",
    lane: Lane::Nodes,
    seconds: 410,
    targets: &[],
    run: |_, _| lint::check(),
};

fn first_seed() -> Result<Option<u64>> {
    let seed = std::env::var(SEED).ok().map(|seed| seed.parse());
    seed.transpose()
        .with_context(|| format!("{SEED} must be a number"))
}

pub(super) fn passed(result: Result<()>) -> Result<Outcome> {
    result.map(|()| Outcome::Passed)
}

pub(super) fn passes(command: &mut Command) -> Result<Outcome> {
    passed(run::run_within(HANGS_AFTER, command))
}

/// Runs a check if its tool is there.
pub(super) fn with(tool: Tool, check: impl FnOnce() -> Result<Outcome>) -> Result<Outcome> {
    if has(&[tool]) {
        check()
    } else {
        Ok(Outcome::Skipped)
    }
}

fn tests(build: Build, targets: &[&str], arguments: &[&str]) -> Result<Outcome> {
    let mut cargo = build.cargo("test", targets);
    passes(cargo.args(["--no-fail-fast", "--"]).args(arguments))
}

/// With the binaries that are built: tuned ones take an hour.
fn package(build: Build) -> Result<Outcome> {
    // The benchmark's check runs the rest of the load that tunes them.
    package::ask_for_reports(&build::quick_directory(), 1)?;
    let files = package::pack_built(&build::quick_directory(), Compression::None)?;
    // If the package cannot be installed here, the test writes the reason there.
    let skipped = tempfile::NamedTempFile::new()?;
    let mut test = Command::new(workspace_root().join("packaging/test"));
    passes(test.args(&files).arg(skipped.path()))?;
    if has(&[Tool::CURL, Tool::MICROMAMBA, Tool::OLD_GLIBC]) {
        release::try_packed(&files, build)?;
    }
    match std::fs::read_to_string(skipped.path())?.trim() {
        "" => Ok(Outcome::Passed),
        why => {
            skip(why);
            Ok(Outcome::Skipped)
        }
    }
}

fn containers() -> Result<Outcome> {
    let mut namespaces = Command::new("unshare");
    namespaces.args(["--net", "--mount", "--pid", "--fork", "true"]);
    if run::output(&mut namespaces).is_err() {
        skip("containers need root and namespaces");
        return Ok(Outcome::Skipped);
    }
    let mut test = Command::new("python3");
    test.arg(workspace_root().join("tests/containers/main.py"));
    passes(test.args([build::quick_directory(), target_directory().join("plugins")]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A target with `test = false` runs only if a step names it.
    #[test]
    fn every_file_of_tests_is_in_a_suite() {
        let run: Vec<_> = all().flat_map(|step| step.targets).copied().collect();
        for target in named::targets().unwrap() {
            if target.flag.starts_with("--test=") && !target.is_tested {
                assert!(run.contains(&&*target.flag), "no step has {}", target.flag);
            }
            // The step `tools` runs those of the fuzzer.
            if target.flag == "--lib" && !target.is_tested && target.package != "hostd-fuzz" {
                let package = &target.package;
                assert!(
                    !target.may_have("#[test]"),
                    "remove `test = false` from {package}"
                );
            }
        }
    }

    #[test]
    fn every_part_of_the_planted_bugs_has_one_step() {
        let parts = all().filter_map(|step| step.name.strip_prefix("planted-")?.parse().ok());
        let mut parts: Vec<u8> = parts.collect();
        parts.sort_unstable();
        assert!(parts.into_iter().eq(1..=PLANTED_PARTS));
    }

    #[test]
    fn the_machine_has_the_tests_that_the_short_suite_names() {
        let targets = named::targets().unwrap();
        let machine = targets.iter().find(|it| it.flag == "--test=machine");
        for name in SHORT_MACHINE_TESTS {
            assert!(machine.unwrap().may_have(name), "{name}");
        }
    }
}
