//! The steps, and which of them run beside each other.

use std::{process::Command, time::Duration};

use anyhow::Result;
use cluster_tests::workspace_root;

use super::lanes::Lane;
use super::{Outcome, advisories, boundaries, imports, outside, quick};
use crate::{build, demo, package, plugins, run, sim};

/// No command of a step takes half as long, not even one that builds everything.
const HANGS_AFTER: Duration = Duration::from_mins(30);

/// One step.
pub(crate) struct Step {
    /// What to type to run it alone.
    pub(crate) name: &'static str,
    /// What it checks.
    pub(crate) what: &'static str,
    /// Runs it.
    pub(crate) run: fn() -> Result<Outcome>,
}

/// All of them: what fails fast comes first. Steps of the last stage need what the one before has built.
pub(crate) const STAGES: &[&[Lane]] = &[
    &[&[&FMT, &BOUNDARIES, &DENY, &ADVISORIES]],
    &[&[&BUILD], &[&PLUGINS]],
    &[
        // These wait for nodes most of the time.
        &[&CLUSTER, &CONFORMANCE, &PACKAGE, &NEMESIS, &OUTSIDE, &DEMO],
        // These compute. Cargo lets no other build begin during the last two.
        &[&UNIT, &SIM, &CLIPPY, &DOC],
    ],
];

/// What finds most mistakes, the most likely ones first.
pub(crate) const QUICK: &[&Step] = &[
    &FMT,
    &Step {
        name: "circles",
        what: "modules do not use each other in circles",
        run: || passed(imports::check()),
    },
    &Step {
        name: "libraries",
        what: "everything compiles, and the unit tests of all libraries pass",
        run: quick::libraries,
    },
    &Step {
        name: "story",
        what: "three nodes serve clients although their leader is killed",
        run: quick::story,
    },
    &Step {
        name: "seeds",
        what: "simulated clusters: a few seeds",
        run: quick::seeds,
    },
];

const FMT: Step = Step {
    name: "fmt",
    what: "the code is formatted",
    run: fmt,
};
const BOUNDARIES: Step = Step {
    name: "boundaries",
    what: "crates reach only what they may, and modules do not use each other in circles",
    run: check_boundaries,
};
const DENY: Step = Step {
    name: "deny",
    what: "licences and sources of dependencies",
    run: deny,
};
const ADVISORIES: Step = Step {
    name: "advisories",
    what: "known vulnerabilities of dependencies",
    run: check_advisories,
};
const PLUGINS: Step = Step {
    name: "plugins",
    what: "plugins and fixtures build",
    run: build_plugins,
};
const BUILD: Step = Step {
    name: "build",
    what: "hostd, hostctl and all tests build",
    run: build_binaries,
};
const UNIT: Step = Step {
    name: "unit",
    what: "unit, golden and documentation tests of every crate",
    run: unit,
};
const CLUSTER: Step = Step {
    name: "cluster",
    what: "stories with real processes",
    run: cluster,
};
const CONFORMANCE: Step = Step {
    name: "conformance",
    what: "other people's clients, Redis's own tests and golden exchanges against real nodes, and plugins in other languages",
    run: conformance,
};
const PACKAGE: Step = Step {
    name: "package",
    what: "archive and Debian package install, run as a service, and upgrade",
    run: package,
};
const NEMESIS: Step = Step {
    name: "nemesis",
    what: "real processes under injected faults, for a fixed time",
    run: nemesis,
};
const OUTSIDE: Step = Step {
    name: "outside",
    what: "a program and a plugin for the first version of hostd compile and run",
    run: check_outside,
};
const DEMO: Step = Step {
    name: "demo",
    what: "the demo runs through",
    run: run_demo,
};
const SIM: Step = Step {
    name: "sim",
    what: "simulated clusters: tests of the simulator, regression seeds, and 40 others",
    run: simulate,
};
const CLIPPY: Step = Step {
    name: "clippy",
    what: "no lints",
    run: clippy,
};
const DOC: Step = Step {
    name: "doc",
    what: "the documentation builds without warnings",
    run: doc,
};

fn passed(result: Result<()>) -> Result<Outcome> {
    result.map(|()| Outcome::Passed)
}

fn run(command: &mut Command) -> Result<()> {
    run::run_within(HANGS_AFTER, command)
}

fn cargo(arguments: &[&str]) -> Result<Outcome> {
    passed(run(&mut run::cargo(arguments)))
}

fn fmt() -> Result<Outcome> {
    cargo(&["fmt", "--all", "--check"])
}

fn check_boundaries() -> Result<Outcome> {
    passed(imports::check().and(boundaries::check()))
}

fn check_outside() -> Result<Outcome> {
    passed(outside::check())
}

fn deny() -> Result<Outcome> {
    with_cargo_deny(|| cargo(&["deny", "--offline", "check", "licenses", "bans", "sources"]))
}

fn check_advisories() -> Result<Outcome> {
    with_cargo_deny(advisories::check)
}

/// Only where cargo-deny is installed: building it takes minutes.
fn with_cargo_deny(check: impl FnOnce() -> Result<Outcome>) -> Result<Outcome> {
    let installed = run::cargo(&["deny", "--version"])
        .output()
        .is_ok_and(|output| output.status.success());
    if installed {
        return check();
    }
    let how = "cargo-deny is not installed; `cargo install --locked cargo-deny` brings it";
    Ok(Outcome::Skipped(how.into()))
}

fn build_plugins() -> Result<Outcome> {
    eprintln!("$ cargo xtask plugins --all");
    passed(plugins::build_all())
}

fn build_binaries() -> Result<Outcome> {
    passed(build::all_tested())
}

/// Tests that start processes or simulate clusters have steps of their own: their crates say `test = false`. Examples
/// are left out: clippy looks at them, and each would link all of hostd.
fn unit() -> Result<Outcome> {
    let units = ["--lib", "--bins", "--tests", "--no-fail-fast"];
    let units = run(&mut build::tested("test", &units));
    passed(units.and(run(&mut build::tested(
        "test",
        &["--doc", "--no-fail-fast"],
    ))))
}

/// Three at a time: each runs three nodes and a load, and waits for them most of the time.
fn cluster() -> Result<Outcome> {
    let mut command = build::tested("test", &["--test", "stories"]);
    passed(run(command.args(["--", "--test-threads=3"])))
}

/// One at a time: a client's three nodes and its own build are enough.
fn conformance() -> Result<Outcome> {
    let targets = [
        "--test",
        "clients",
        "--test",
        "exchanges",
        "--test",
        "languages",
        "--test",
        "libraries",
        "--test",
        "pages",
        "--test",
        "redis_suite",
    ];
    let mut command = build::tested("test", &targets);
    passed(run(command.args(["--", "--test-threads=1"])))
}

/// With the binaries that are built: tuned ones take an hour.
fn package() -> Result<Outcome> {
    let [archive, package] = package::pack_built(&build::quick_directory())?;
    // If the package cannot be installed here, the test writes the reason there.
    let skipped = tempfile::NamedTempFile::new()?;
    let mut test = Command::new(workspace_root().join("packaging/test"));
    run(test.args([archive, package]).arg(skipped.path()))?;
    match std::fs::read_to_string(skipped.path())?.trim() {
        "" => Ok(Outcome::Passed),
        why => Ok(Outcome::Skipped(why.to_owned())),
    }
}

/// With what it prints.
fn nemesis() -> Result<Outcome> {
    let mut command = build::tested("test", &["--test", "nemesis"]);
    passed(run(command.args(["--", "--nocapture"])))
}

/// Always the same seeds, so that a run shows whether the code has changed for the worse. The limit is for machines that are
/// far slower than CI's, or busy.
fn simulate() -> Result<Outcome> {
    run(&mut build::tested("test", &["--test", "runs"]))?;
    passed(run(&mut sim::simulator(&[
        "--iterations",
        "40",
        "--minutes",
        "20",
    ])))
}

/// With the binaries that are built: without the features of tests, wasmtime would be compiled again.
fn run_demo() -> Result<Outcome> {
    eprintln!("$ cargo xtask demo");
    passed(demo::run_built())
}

fn clippy() -> Result<Outcome> {
    let targets = ["--all-targets", "--", "-D", "warnings"];
    passed(run(&mut build::tested("clippy", &targets)))
}

/// With the features that clippy was given, so that no dependency is looked at again.
fn doc() -> Result<Outcome> {
    let mut command = build::tested("doc", &["--no-deps"]);
    passed(run(command.env("RUSTDOCFLAGS", "-D warnings")))
}
