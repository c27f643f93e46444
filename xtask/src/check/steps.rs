//! The suites and their steps. To move a step to another suite, move its name.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use cluster_tests::{Tool, has, skip, workspace_root};

use super::lanes::Lane;
use super::{
    Outcome, advisories, boundaries, features, imports, lint, macos, named, outside, programs,
};
use crate::build::{self, Build};
use crate::package::{self, Compression};
use crate::{compat, demo, run, sim};

/// `cargo xtask test`. It needs only Rust. Most of its time goes into the build.
pub(super) const SHORT: &[&Step] = &[&FMT, &BOUNDARIES, &UNIT, &STORIES, &EXCHANGES, &DEMO, &SEED];

/// `cargo xtask test --long`. The aim for both suites together is 45 minutes on two cores.
///
/// Steps of one lane begin in this order. Clippy and rustdoc keep cargo's lock, so they run while the stories and the
/// simulator need none: as early as possible, but after a short step in which those two get their turn. Short steps are
/// last, so that no core is idle for long at the end.
pub(super) const LONG: &[&Step] = &[
    &DENY,
    &ADVISORIES,
    &MORE_STORIES,
    &CONFORMANCE,
    &NEMESIS,
    &LANGUAGES,
    &LINT,
    &SIM,
    &DOCTESTS,
    &CLIPPY,
    &DOC,
    &TOOLS,
    &PLUGIN_CRATES,
    &API,
    &FUZZ,
    &COSTS,
    &OUTSIDE,
];

/// `cargo xtask test --release-checks`: steps that spend their time in other people's programs. Each has the paths of
/// the code that it checks, as git takes them. The long suite includes a step whose code has changed since it passed.
pub(super) const RELEASE_CHECKS: &[(&Step, &[&str])] = &[
    (
        &REDIS_LIBRARIES,
        &[
            "host/gateway/src/resp",
            "plugins/kv/lua/src",
            "plugins/kv/src",
            "tests/conformance/clients",
            "tests/conformance/redis-suite",
            "tests/conformance/tests/clients.rs",
            "tests/conformance/tests/libraries*",
            "tests/conformance/tests/redis_suite*",
        ],
    ),
    (
        &COMMON_CRATES,
        &[
            "guest-sdk/Cargo.toml",
            "guest-sdk/build/src",
            "hostctl/tests/plugin*",
        ],
    ),
    (&GUIDE, &["docs/guide", "guest-sdk", "hostctl/templates"]),
    (
        &PACKAGE,
        &[
            "Cargo.lock",
            "host/install",
            "packaging",
            "xtask/src/package",
        ],
    ),
    (
        &WITHOUT_SDK,
        &[
            "docs/reference/plugins/other-languages.md",
            "host/machine/src/access/imports.rs",
            "host/machine/src/data/keyspace/imports",
            "host/machine/src/data/settings/imports.rs",
            "host/machine/src/data/tables/imports.rs",
            "host/machine/src/outbox/imports.rs",
            "host/machine/src/plugins/logs/imports.rs",
            "host/machine/src/sandbox",
            "host/machine/src/time/imports.rs",
            "host/machine/src/time/timers/imports.rs",
            "host/machine/src/watch/imports.rs",
            "plugins/other-languages",
            "tests/conformance/tests/languages.rs",
            "wit",
        ],
    ),
    (
        &MACOS,
        &["host/files/src/system", "xtask/src/check/macos.rs"],
    ),
];

/// The steps of all suites.
pub(super) fn all() -> impl Iterator<Item = &'static Step> {
    let release_checks = RELEASE_CHECKS.iter().map(|(step, _)| step);
    SHORT.iter().chain(LONG).chain(release_checks).copied()
}

/// Parts of the names of the stories in the short suite. They need no tools. All other stories are in the long suite.
const SHORT_STORIES: &[&str] = &[
    "formation::",
    "http::exchanges::",
    "links::",
    "partitions::a_leader_cut_off_by_proxies",
    "resp_commands::pipelining_read_your_writes",
    "resp_commands::writes_work_through_each_node",
    "restarts::",
    "retries::",
];

/// No command of a step takes half as long.
const HANGS_AFTER: Duration = Duration::from_mins(40);

/// One step.
pub(super) struct Step {
    /// What to type to run it alone.
    pub(super) name: &'static str,
    /// What it checks.
    pub(super) what: &'static str,
    pub(super) lane: Lane,
    /// What cargo must build for it. If there is anything, hostd, hostctl and all plugins are built too.
    pub(super) targets: &'static [&'static str],
    pub(super) run: fn(Build) -> Result<Outcome>,
}

const FMT: Step = Step {
    name: "fmt",
    what: "the code is formatted",
    lane: Lane::Sources,
    targets: &[],
    run: |_| {
        with(Tool::RUSTFMT, || {
            passes(&mut run::cargo(&["fmt", "--all", "--check"]))
        })
    },
};

const BOUNDARIES: Step = Step {
    name: "boundaries",
    what: "crates reach only what they may, and modules do not use each other in circles",
    lane: Lane::Sources,
    targets: &[],
    run: |_| {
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
    targets: &[],
    run: |_| {
        let words = ["deny", "--locked", "check", "licenses", "bans", "sources"];
        with(Tool::CARGO_DENY, || passes(&mut run::cargo(&words)))
    },
};

const ADVISORIES: Step = Step {
    name: "advisories",
    what: "known vulnerabilities of dependencies",
    lane: Lane::Sources,
    targets: &[],
    run: |_| with(Tool::CARGO_DENY, advisories::check),
};

/// `--tests` leaves out the targets with `test = false` in their manifest. Other steps run those.
const UNIT: Step = Step {
    name: "unit",
    what: "unit, integration and golden tests of every crate",
    lane: Lane::Computing,
    targets: &["--tests"],
    run: |build| passed(programs::run(build, UNIT.targets)),
};

/// Three at a time: each runs three nodes and a load, and waits for them most of the time.
const STORIES: Step = Step {
    name: "stories",
    what: "clusters of real processes form, serve clients, and survive failures",
    lane: Lane::Nodes,
    targets: &["--test=stories"],
    run: |build| {
        let arguments = [&["--test-threads=3"], SHORT_STORIES].concat();
        tests(build, STORIES.targets, &arguments)
    },
};

const MORE_STORIES: Step = Step {
    name: "more-stories",
    what: "all other stories with real processes",
    lane: Lane::Nodes,
    targets: STORIES.targets,
    run: |build| {
        let mut arguments = vec!["--test-threads=3"];
        arguments.extend(SHORT_STORIES.iter().flat_map(|name| ["--skip", name]));
        tests(build, STORIES.targets, &arguments)
    },
};

const EXCHANGES: Step = Step {
    name: "exchanges",
    what: "every byte of the Redis protocol, against a real node",
    lane: Lane::Nodes,
    targets: &["--test=exchanges"],
    run: |build| tests(build, EXCHANGES.targets, &[]),
};

const DEMO: Step = Step {
    name: "demo",
    what: "the demo runs through",
    lane: Lane::Nodes,
    targets: &["--bin=hostd"],
    run: |_| passed(demo::run_built()),
};

const SEED: Step = Step {
    name: "sim-seed",
    what: "one simulated cluster keeps its guarantees under faults",
    lane: Lane::Nodes,
    targets: &["--bin=hostd-sim"],
    run: |_| passes(&mut sim::simulator(&["--seed", "17"])),
};

const CONFORMANCE: Step = Step {
    name: "conformance",
    what: "kv against Redis, and the commands of the manual",
    lane: Lane::Nodes,
    targets: &["--test=differential", "--test=pages"],
    run: |build| {
        let mut arguments = vec!["--test-threads=1"];
        arguments.extend(OTHER_GUIDES.iter().flat_map(|name| ["--skip", name]));
        tests(build, CONFORMANCE.targets, &arguments)
    },
};

/// The guide in TypeScript has the same commands, and is in every long suite.
const OTHER_GUIDES: &[&str] = &["guide_in_go", "guide_in_rust"];

const GUIDE: Step = Step {
    name: "guide",
    what: "the guide's code in Go and Rust",
    lane: Lane::Nodes,
    targets: &["--test=pages"],
    run: |build| tests(build, GUIDE.targets, OTHER_GUIDES),
};

/// One at a time: a client's three nodes and its own build are enough.
const REDIS_LIBRARIES: Step = Step {
    name: "redis-libraries",
    what: "Redis's clients, the libraries on them, and Redis's own tests",
    lane: Lane::Nodes,
    targets: &["--test=clients", "--test=libraries", "--test=redis_suite"],
    run: |build| tests(build, REDIS_LIBRARIES.targets, &["--test-threads=1"]),
};

const LANGUAGES: Step = Step {
    name: "other-languages",
    what: "the SDKs and clients for Go, Python and TypeScript, and the examples",
    lane: Lane::Nodes,
    targets: &[
        "--test=box_office",
        "--test=generated",
        "--test=sdks",
        "--test=sockets",
    ],
    run: |build| tests(build, LANGUAGES.targets, &["--test-threads=2"]),
};

const PACKAGE: Step = Step {
    name: "package",
    what: "archive and Debian package install, run as a service, and upgrade",
    lane: Lane::Nodes,
    targets: &["--bin=hostd"],
    run: |_| with(Tool::DPKG, package),
};

const NEMESIS: Step = Step {
    name: "nemesis",
    what: "real processes under injected faults, for a fixed time",
    lane: Lane::Nodes,
    targets: &["--test=nemesis"],
    run: |build| tests(build, NEMESIS.targets, &["--nocapture"]),
};

const OUTSIDE: Step = Step {
    name: "outside",
    what: "a program and a plugin for the first version of hostd compile and run",
    lane: Lane::Computing,
    targets: &["--bin=hostd"],
    run: |build| passed(outside::check(build)),
};

const API: Step = Step {
    name: "api",
    what: "the public Rust API has everything that the newest release had",
    lane: Lane::Computing,
    targets: &["--bin=hostd"],
    run: |build| passed(compat::check_api(build)),
};

const COSTS: Step = Step {
    name: "fuel-costs",
    what: "the fuel of kv's commands grows no faster than Redis documents",
    lane: Lane::Computing,
    targets: &["--test=costs"],
    run: |build| tests(build, COSTS.targets, &[]),
};

const FUZZ: Step = Step {
    name: "fuzz",
    what: "every fuzz target with its corpus, and with the inputs that once failed",
    lane: Lane::Computing,
    targets: &["--test=bounded"],
    run: |build| tests(build, FUZZ.targets, &[]),
};

const CLIPPY: Step = Step {
    name: "clippy",
    what: "no lints in Rust",
    lane: Lane::Computing,
    targets: &[],
    run: |_| {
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

const DOC: Step = Step {
    name: "doc",
    what: "the documentation builds without warnings",
    lane: Lane::Computing,
    targets: &[],
    run: |_| {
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

const MACOS: Step = Step {
    name: "macos",
    what: "hostd and hostctl pass the type check for macOS",
    lane: Lane::Computing,
    targets: &[],
    run: |_| macos::check(),
};

const DOCTESTS: Step = Step {
    name: "doctests",
    what: "the examples in the documentation of crates",
    lane: Lane::Computing,
    targets: &["--bin=hostd"],
    run: |build| {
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
    targets: &["--bin=hostd"],
    run: |build| {
        // A seed gives the same run only if no other simulation runs in its process.
        let simulator = programs::run_isolated(build, &["--bin=hostd-sim"]);
        let fuzzer = tests(build, &["--package=hostd-fuzz", "--lib"], &[]);
        let others = tests(build, &["--bin=nemesis", "--bin=hostd-bench"], &[]);
        simulator.and(others).and(fuzzer)
    },
};

const PLUGIN_CRATES: Step = Step {
    name: "plugin-crates",
    what: "hostctl makes, builds, tests and checks a plugin outside of this checkout",
    lane: Lane::Computing,
    targets: &["--test=plugin"],
    run: |build| tests(build, PLUGIN_CRATES.targets, &["--skip", "common_crates"]),
};

const COMMON_CRATES: Step = Step {
    name: "common-crates",
    what: "popular crates work in a plugin",
    lane: Lane::Computing,
    targets: PLUGIN_CRATES.targets,
    run: |build| tests(build, PLUGIN_CRATES.targets, &["common_crates"]),
};

const WITHOUT_SDK: Step = Step {
    name: "without-sdk",
    what: "plugins in C, JavaScript and Python are built as the manual says, and pass their scripts",
    lane: Lane::Computing,
    targets: &["--test=languages"],
    run: |build| tests(build, WITHOUT_SDK.targets, &[]),
};

/// Always the same seeds, so that a run shows whether the code has changed for the worse.
const SIM: Step = Step {
    name: "sim",
    what: "simulated clusters: tests of the simulator, regression seeds, and 16 others",
    lane: Lane::Computing,
    targets: &["--test=runs"],
    run: |build| {
        tests(build, SIM.targets, &[])?;
        passes(&mut sim::simulator(&["--iterations", "16"]))
    },
};

/// It reads the directories in which `other-languages` installs and builds, so it has the same lane.
const LINT: Step = Step {
    name: "lint",
    what: "no lints in Python, JavaScript, TypeScript, Go, Ruby and shell scripts",
    lane: Lane::Nodes,
    targets: &[],
    run: |_| lint::check(),
};

fn passed(result: Result<()>) -> Result<Outcome> {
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
fn package() -> Result<Outcome> {
    let [archive, package] = package::pack_built(&build::quick_directory(), Compression::None)?;
    // If the package cannot be installed here, the test writes the reason there.
    let skipped = tempfile::NamedTempFile::new()?;
    let mut test = Command::new(workspace_root().join("packaging/test"));
    passes(test.args([archive, package]).arg(skipped.path()))?;
    match std::fs::read_to_string(skipped.path())?.trim() {
        "" => Ok(Outcome::Passed),
        why => {
            skip(why);
            Ok(Outcome::Skipped)
        }
    }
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
    fn the_stories_of_the_short_suite_exist() {
        let targets = named::targets().unwrap();
        let stories = targets.iter().find(|it| it.flag == STORIES.targets[0]);
        for name in SHORT_STORIES {
            assert!(stories.unwrap().may_have(name), "{name}");
        }
    }
}
