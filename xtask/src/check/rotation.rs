//! The checks that the long suite runs when they are due: because their code has changed, or because it is their turn.
//!
//! The plan depends only on the commit. The record says what has changed and what each check costs, and the number of commits
//! says whose turn it is.

use std::fmt::{self, Write as _};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::workspace_root;

use super::record::Covered;
use super::report::minutes;
use super::steps::{self, Step, planted};
use super::stories;
use crate::run;

/// The processor time for the checks whose turn it is.
const TURN_BUDGET: Duration = Duration::from_mins(4);

/// The processor time for the other checks whose code has changed. More could end in CI's time limit.
const CHANGED_BUDGET: Duration = Duration::from_mins(15);

/// The assumed cost of a check that has never passed.
const COST_UNKNOWN: Duration = Duration::from_mins(3);

/// A step, and the code that it is about. Nearly all checks use the core too, which changes too often to be listed with each.
pub(super) struct Check {
    pub(super) step: &'static Step,
    /// Paths as git takes them, with spaces between them.
    paths: &'static str,
}

const fn check(step: &'static Step, paths: &'static str) -> Check {
    Check { step, paths }
}

const PLANTED: &str = "host/planted tests/simulation/src/checks";

/// In the order of their turns. Different kinds alternate, so that one run has steps for both lanes.
pub(super) const ROTATING: &[Check] = &[
    check(
        &stories::FAILURES,
        "client/src host/gateway/src/quic host/gateway/src/tcp host/quic host/replica/src host/store/src tests/cluster/src \
         tests/cluster/stories/support",
    ),
    check(&planted("planted-1"), PLANTED),
    check(
        &steps::SDKS,
        "guest-sdk/build/src/go guest-sdk/build/src/typescript guest-sdk/go guest-sdk/macros guest-sdk/src guest-sdk/typescript \
         tests/conformance/sweep tests/conformance/tests/sdks* wit",
    ),
    check(&steps::DOC, ".cargo/check-doc client/src guest-sdk/src"),
    check(&stories::NODE, "host/files host/hostd/src hostctl/src"),
    check(&planted("planted-2"), PLANTED),
    check(&steps::MANUAL, "docs tests/conformance/tests/pages*"),
    check(
        &steps::FUZZ,
        "host/protocol/src host/schema/src tests/fuzz tools/app/src tools/data/src/sql",
    ),
    check(
        &stories::ACCESS,
        "host/gateway/src/auth* host/gateway/src/login* host/jwt host/machine/src/access host/pki",
    ),
    check(&planted("planted-3"), PLANTED),
    check(
        &steps::README,
        ".cargo/config.toml Cargo.toml xtask/src/build.rs xtask/src/check/first_run.rs xtask/src/demo",
    ),
    check(&steps::COSTS, "plugins/kv"),
    check(
        &stories::BACKUP,
        "host/archive host/backup host/machine/src/erasure host/replica/src/archiver host/replica/src/erasure tools/past",
    ),
    check(&planted("planted-4"), PLANTED),
    check(
        &steps::CLIENTS,
        "client/go client/python client/typescript tests/conformance/tests/generated* tests/conformance/tests/sockets* \
         host/gateway/src/socket tests/conformance/tests/support* tools/codegen",
    ),
    check(&steps::SIM, "tests/simulation"),
    check(
        &stories::DATA,
        "host/machine/src/data hostctl/src/data tools/data",
    ),
    check(&planted("planted-5"), PLANTED),
    check(
        &steps::PACKAGE,
        "Cargo.lock host/install packaging xtask/src/package xtask/src/release",
    ),
    check(
        &steps::PLUGIN_CRATES,
        "guest-sdk/build guest-sdk/testing hostctl/src/plugin hostctl/templates hostctl/tests/plugin* tools/project",
    ),
    check(
        &stories::HTTP,
        "host/gateway/src/admission host/gateway/src/http host/gateway/src/live* host/gateway/src/proxies host/gateway/src/watch* \
         host/machine/src/outbox host/machine/src/watch host/outbox",
    ),
    check(&planted("planted-6"), PLANTED),
    check(
        &steps::OPENAPI,
        "host/gateway/src/http/app* host/gateway/src/http/calls.rs host/gateway/src/http/openapi* host/schema/src/encode.rs \
         host/schema/src/named.rs host/schema/src/reply.rs host/schema/src/route host/schema/src/scalar.rs \
         tests/conformance/openapi tests/conformance/tests/openapi.rs tests/fixtures/exact",
    ),
    check(
        &steps::EXAMPLES,
        "examples tests/conformance/tests/box_office*",
    ),
    check(
        &steps::SIM_SEEDS,
        "host/replica/src host/store/src tests/simulation/src",
    ),
    check(
        &stories::PLUGINS,
        "host/hostd/src/dev host/machine/src/plugins host/machine/src/sandbox host/machine/src/time plugins/log \
         plugins/orset plugins/recipes plugins/secrets plugins/ticket plugins/timeseries host/machine/src/deploy \
         host/hostd/src/service/deploy.rs hostctl/src/deploy",
    ),
    check(&planted("planted-7"), PLANTED),
    check(
        &steps::PACKS,
        "client/python client/typescript tests/conformance/packs xtask/src/release/clients.rs",
    ),
    check(
        &steps::NEMESIS,
        "host/replica/src tests/cluster/nemesis tests/history",
    ),
    check(
        &steps::INSTALL,
        "host/install xtask/src/check/first_run.rs xtask/src/install.rs",
    ),
    check(
        &stories::REDIS,
        "host/gateway/src/resp host/machine/src/data/keyspace plugins/kv/src",
    ),
    check(&planted("planted-8"), PLANTED),
    check(
        &steps::DIFFERENTIAL,
        "plugins/kv/src tests/conformance/differential tests/conformance/tests/differential*",
    ),
    check(
        &steps::COMMON_CRATES,
        "guest-sdk/Cargo.toml guest-sdk/build/src hostctl/tests/plugin*",
    ),
    check(&steps::GUIDE, "docs/guide guest-sdk hostctl/templates"),
    check(
        &steps::WITHOUT_SDK,
        "docs/reference/plugins/other-languages.md host/machine/src/access/imports.rs host/machine/src/data/keyspace/imports \
         host/machine/src/data/settings/imports.rs host/machine/src/data/tables/imports.rs host/machine/src/outbox/imports.rs \
         host/machine/src/plugins/logs/imports.rs host/machine/src/sandbox host/machine/src/time/imports.rs \
         host/machine/src/time/timers/imports.rs host/machine/src/watch/imports.rs plugins/other-languages \
         tests/conformance/tests/languages.rs wit",
    ),
    check(
        &steps::REDIS_LIBRARIES,
        "host/gateway/src/resp plugins/kv/lua/src plugins/kv/src tests/conformance/clients tests/conformance/redis-suite \
         tests/conformance/tests/clients.rs tests/conformance/tests/libraries* tests/conformance/tests/redis_suite*",
    ),
    check(
        &steps::WEB_TEMPLATE,
        "client/typescript/src hostctl/templates tests/conformance/tests/web_template.rs tests/conformance/web-template tools/project",
    ),
    check(
        &steps::CONTAINERS,
        ".dockerignore packaging/Containerfile* packaging/compose.yaml packaging/helm tests/containers",
    ),
    check(
        &steps::COMPILERS,
        "Cargo.lock host/machine/src/sandbox/engine.rs host/machine/src/sandbox/legacy.rs host/machine/src/sandbox/meter \
         host/machine/tests/machine/meter.rs host/machine/tests/machine/recorded tests/modules",
    ),
    check(
        &steps::BENCH,
        "bench/list bench/node-postgres bench/plugins bench/src examples/conduit/plugin/src xtask/src/bench.rs",
    ),
    check(
        &steps::MACOS,
        "host/files/src/system xtask/src/check/macos.rs",
    ),
];

impl Check {
    pub(super) fn covered(&self) -> Result<Covered<'static>> {
        let paths = self.paths.split(' ').map(str::to_owned);
        let paths: Vec<_> = paths.chain(stories::paths(self.step)).collect();
        Covered::read(workspace_root(), self.step.name, &paths)
    }
}

/// A check in a plan.
#[derive(Clone, Copy)]
struct Entry {
    step: &'static Step,
    has_changed: bool,
    cost: Duration,
    is_due: bool,
}

/// Which checks one run of the long suite includes.
pub(super) struct Plan(Vec<Entry>);

impl Plan {
    pub(super) fn of_checkout() -> Result<Self> {
        let git = |words: &[&str]| {
            run::output(
                Command::new("git")
                    .args(words)
                    .current_dir(workspace_root()),
            )
            .context("the long suite needs a clone that git has made")
        };
        let commits = git(&["rev-list", "--count", "HEAD"])?;
        if git(&["rev-parse", "--is-shallow-repository"])?.trim() == "true" {
            eprintln!(
                "warning: in a shallow clone it is always the same checks' turn; run `git fetch --unshallow`"
            );
        }
        let mut entries = Vec::new();
        for check in ROTATING {
            let covered = check.covered()?;
            entries.push(Entry {
                step: check.step,
                has_changed: !covered.has_passed()?,
                cost: covered.cost()?.unwrap_or(COST_UNKNOWN),
                is_due: false,
            });
        }
        Ok(Self::choose(entries, commits.trim().parse()?))
    }

    fn choose(mut entries: Vec<Entry>, commits: usize) -> Self {
        let turn = commits % entries.len();
        entries.rotate_left(turn);
        fill(TURN_BUDGET, entries.iter_mut());
        let changed = entries.iter_mut().filter(|it| it.has_changed && !it.is_due);
        fill(CHANGED_BUDGET, changed);
        Self(entries)
    }

    pub(super) fn due(&self) -> impl Iterator<Item = &'static Step> {
        self.0.iter().filter(|it| it.is_due).map(|it| it.step)
    }

    /// Lines that name the checks that are left out.
    pub(super) fn deferred(&self) -> String {
        let mut text = String::new();
        for (has_changed, title) in [
            (false, "deferred"),
            (true, "DEFERRED, although their code has changed"),
        ] {
            let names: Vec<_> = (self.0.iter())
                .filter(|it| !it.is_due && it.has_changed == has_changed)
                .map(|it| it.step.name)
                .collect();
            if !names.is_empty() {
                let _ = writeln!(text, "{title}: {}", names.join(", "));
            }
        }
        if !text.is_empty() {
            text.push_str("run some with `cargo xtask test NAME,NAME`, or all with `cargo xtask test --all`\n");
        }
        text
    }
}

/// Makes those entries due that fit into the budget. The first is due at any cost, so that no check is too large to run.
fn fill<'a>(budget: Duration, entries: impl Iterator<Item = &'a mut Entry>) {
    let mut spent = Duration::ZERO;
    for (position, entry) in entries.enumerate() {
        if position == 0 || spent + entry.cost <= budget {
            entry.is_due = true;
            spent += entry.cost;
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<20} {:>9}  why", "=== due", "CPU")?;
        for entry in self.0.iter().filter(|it| it.is_due) {
            let why = if entry.has_changed {
                "its code has changed"
            } else {
                "its turn"
            };
            writeln!(
                f,
                "{:<20} {:>9}  {why}",
                entry.step.name,
                minutes(entry.cost)
            )?;
        }
        f.write_str(&self.deferred())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A plan in which all checks have this cost, and those at these positions have changed.
    fn plan(commits: usize, cost: Duration, changed: &[usize]) -> Plan {
        let entries = ROTATING.iter().enumerate().map(|(position, check)| Entry {
            step: check.step,
            has_changed: changed.contains(&position),
            cost,
            is_due: false,
        });
        Plan::choose(entries.collect(), commits)
    }

    fn due(plan: &Plan) -> Vec<usize> {
        let position = |step: &Step| ROTATING.iter().position(|it| it.step.name == step.name);
        plan.due().filter_map(position).collect()
    }

    #[test]
    fn checks_fill_the_budget_from_the_turn_on() {
        let last = ROTATING.len() - 1;
        assert_eq!(due(&plan(5, TURN_BUDGET / 3, &[])), [5, 6, 7]);
        assert_eq!(due(&plan(last, TURN_BUDGET / 3, &[])), [last, 0, 1]);
    }

    #[test]
    fn changed_checks_have_a_budget_of_their_own() {
        let changed = [1, 2, 6, 20];
        assert_eq!(due(&plan(5, TURN_BUDGET / 2, &changed)), [5, 6, 20, 1, 2]);
        assert_eq!(due(&plan(5, CHANGED_BUDGET / 2, &changed)), [5, 6, 20]);
    }

    #[test]
    fn no_check_is_too_large_to_run() {
        for turn in 0..ROTATING.len() {
            let plan = plan(ROTATING.len() * 7 + turn, CHANGED_BUDGET * 2, &[3]);
            let expected = if turn == 3 { vec![3] } else { vec![turn, 3] };
            assert_eq!(due(&plan), expected);
        }
    }

    #[test]
    fn deferred_checks_are_named_and_changed_ones_stand_out() {
        let text = plan(0, CHANGED_BUDGET, &[1, 2]).deferred();
        let [unchanged, changed, _] = text.lines().collect::<Vec<_>>()[..] else {
            panic!("{text}");
        };
        assert_eq!(unchanged.split(", ").count(), ROTATING.len() - 3);
        let name = ROTATING[2].step.name;
        assert!(changed.ends_with(&format!("has changed: {name}")), "{text}");
    }

    #[test]
    fn all_paths_of_the_checks_have_files() {
        for check in ROTATING {
            check.covered().unwrap();
        }
    }
}
