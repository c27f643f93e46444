//! The checks that the long suite runs when they are due: because their code has changed, or because it is their turn.
//!
//! `passes` knows what has passed with today's files, git's history what has changed last, and the number of commits whose turn
//! it is.

use std::cmp::Reverse;
use std::fmt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::workspace_root;

use super::passes::{self, Pass};
use super::report::{listed, minutes};
use super::steps::{self, Step, planted};
use super::stories;
use crate::run;

/// The cost of the checks that have not passed with today's files.
const CHANGED_BUDGET: Duration = Duration::from_mins(15);

/// The cost of the other checks, whose turn it is.
const TURN_BUDGET: Duration = Duration::from_mins(4);

/// A step, and the code that it is about. Nearly all checks use the core too, which changes too often to be listed with each.
pub(super) struct Check {
    pub(super) step: &'static Step,
    /// Paths as git takes them, with spaces between them.
    paths: &'static str,
}

const fn check(step: &'static Step, paths: &'static str) -> Check {
    Check { step, paths }
}

const PLANTED: &str = "host/support/planted tests/simulation/src/checks";

/// In the order of their turns. Different kinds alternate, so that one run has steps for both lanes.
pub(super) const ROTATING: &[Check] = &[
    check(
        &stories::FAILURES,
        "client/src host/features/gateway/src/quic host/features/gateway/src/tcp \
         host/core/kernel/src/sessions host/core/kernel/src/state host/core/quic \
         host/core/replica/src host/core/store/src tests/cluster/src \
         tests/cluster/stories/support",
    ),
    check(&planted("planted-1"), PLANTED),
    check(
        &steps::SDKS,
        "guest-sdk/build/src/go guest-sdk/build/src/typescript guest-sdk/go guest-sdk/macros \
         guest-sdk/src guest-sdk/typescript host/core/schema/vectors.json \
         tests/conformance/migration tests/conformance/mistakes tests/conformance/model \
         tests/conformance/probes tests/conformance/sweep tests/conformance/steps \
         tests/conformance/tests/sdks* tests/conformance/web.script tests/fixtures wit",
    ),
    check(
        &steps::DOC,
        ".cargo/check-doc client/examples client/src guest-sdk/src host/hostd/examples",
    ),
    check(
        &stories::NODE,
        "host/support/files host/support/subprocess host/features/gateway/src/boxed.rs \
         host/features/gateway/src/gateway.rs host/features/gateway/src/lib.rs \
         host/features/gateway/src/limits.rs host/features/gateway/src/seldom.rs \
         host/features/gateway/src/service.rs host/hostd/src host/support/version hostctl/src \
         tests/cluster/stories/replies",
    ),
    check(&planted("planted-2"), PLANTED),
    check(
        &steps::MANUAL,
        "README.md docs hostctl/src plugins/*README.md tests/conformance/tests/pages*",
    ),
    check(
        &steps::FUZZ,
        "host/core/protocol/src host/core/query/src host/core/schema/src tests/fuzz \
         host/features/app/src tools/data/src/sql xtask/src/fuzz.rs",
    ),
    check(
        &stories::ACCESS,
        "host/features/gateway/src/auth* host/features/gateway/src/context.rs \
         host/features/gateway/src/device.rs host/features/gateway/src/expiry.rs \
         host/features/gateway/src/login* host/features/gateway/src/origin.rs \
         host/features/gateway/src/refused.rs host/features/jwt host/features/machine/src/access \
         host/features/machine/src/logins host/features/machine/src/passwords host/support/pki",
    ),
    check(&planted("planted-3"), PLANTED),
    check(&steps::COSTS, "plugins/kv"),
    check(
        &stories::BACKUP,
        "host/features/archive host/features/backup host/features/machine/src/erasure \
         host/features/machine/src/replay host/features/machine/src/verification \
         host/features/replay host/core/replica/src/archiver host/core/replica/src/erasure \
         host/features/verify tools/past",
    ),
    check(&planted("planted-4"), PLANTED),
    check(
        &steps::CLIENTS,
        "client/go client/python client/typescript host/features/gateway/src/socket \
         tests/conformance/generated tests/conformance/python-environment \
         tests/conformance/tests/generated* tests/conformance/tests/sockets* \
         tests/conformance/tests/support* tools/codegen",
    ),
    check(&steps::SIM, "tests/books tests/simulation xtask/src/sim.rs"),
    check(
        &stories::DATA,
        "host/core/kernel/src/data host/features/machine/src/bulk \
         host/features/machine/src/settings host/features/machine/src/tables hostctl/src/data \
         tests/cluster/stories/moving_in* tools/data",
    ),
    check(&planted("planted-5"), PLANTED),
    check(
        &steps::PACKAGE,
        "Cargo.lock LICENSE-* bench/plugins/loans host/support/install packaging \
         xtask/src/install.rs xtask/src/package xtask/src/release",
    ),
    check(
        &steps::CLIENT_ALONE,
        "Cargo.lock client/Cargo.toml client/src host/support/pki host/core/quic",
    ),
    check(
        &steps::PLUGIN_CRATES,
        "guest-sdk/build guest-sdk/testing hostctl/src/plugin hostctl/templates hostctl/tests/plugin* tools/project",
    ),
    check(
        &stories::HTTP,
        "host/features/gateway/src/admission host/features/gateway/src/answer.rs \
         host/features/gateway/src/call host/features/gateway/src/http \
         host/features/gateway/src/live* host/features/gateway/src/audience.rs \
         host/features/gateway/src/output.rs host/features/gateway/src/parse.rs \
         host/features/gateway/src/proxies host/features/gateway/src/shown.rs \
         host/features/gateway/src/similar.rs host/features/gateway/src/tcp_client.rs \
         host/features/gateway/src/trace.rs host/features/gateway/src/watch* \
         host/features/machine/src/outbox host/features/machine/src/watch \
         host/features/machine/src/webhooks host/features/machine/src/routes.rs \
         host/features/outbox",
    ),
    check(&planted("planted-6"), PLANTED),
    check(
        &steps::OPENAPI,
        "host/features/gateway/src/http/app* host/features/gateway/src/http/calls.rs \
         host/features/gateway/src/http/openapi* host/core/schema/src/encode.rs \
         host/core/schema/src/named.rs host/core/schema/src/reply.rs host/core/schema/src/route \
         host/core/schema/src/scalar.rs tests/conformance/openapi \
         tests/conformance/tests/openapi.rs tests/fixtures/exact",
    ),
    check(
        &steps::EXAMPLES,
        "examples tests/conformance/tests/box_office* xtask/src/example.rs",
    ),
    check(
        &steps::SIM_SEEDS,
        "host/core/kernel/src/apply host/core/kernel/src/lib.rs host/core/kernel/src/observer.rs \
         host/features/machine/src/features.rs host/features/machine/src/lib.rs \
         host/features/machine/src/machine host/core/kernel/src/sessions \
         host/core/kernel/src/state host/features/machine/src/view host/core/replica/src \
         host/core/store/src tests/simulation/src",
    ),
    check(
        &stories::PLUGINS,
        "host/features/gateway/src/call host/features/gateway/src/sites.rs host/hostd/src/dev \
         host/hostd/src/service/deploy.rs host/features/machine/src/deploy \
         host/core/kernel/src/plugins host/core/kernel/src/sandbox \
         host/features/machine/src/sites host/core/kernel/src/time \
         host/features/machine/src/extensions.rs host/features/machine/src/inspect.rs \
         host/features/machine/src/invariants host/features/machine/src/ownership \
         host/features/machine/src/timers host/features/machine/src/deferred.rs hostctl/src/deploy \
         plugins/log plugins/orset plugins/recipes plugins/secrets plugins/ticket \
         plugins/timeseries tests/converting tests/fixtures",
    ),
    check(&planted("planted-7"), PLANTED),
    check(
        &steps::PACKS,
        "client/python client/typescript tests/conformance/packs xtask/src/release/clients.rs",
    ),
    check(
        &steps::NEMESIS,
        "host/core/replica/src tests/cluster/nemesis tests/history xtask/src/nemesis.rs",
    ),
    check(
        &stories::REDIS,
        "host/features/gateway/src/burst.rs host/features/gateway/src/call \
         host/features/gateway/src/resp host/features/gateway/src/tcp_client.rs \
         host/features/gateway/src/wait_queues* host/support/glob \
         host/core/kernel/src/data/keyspace plugins/kv/src",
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
        "docs/reference/plugins/other-languages.md docs/reference/plugins/wasip2.md \
         host/core/kernel/src/data/keyspace/imports host/core/kernel/src/data/settings/imports.rs \
         host/core/kernel/src/data/tables/imports.rs host/features/machine/src/outbox/imports.rs \
         host/core/kernel/src/plugins/logs/imports.rs host/core/kernel/src/sandbox \
         host/core/kernel/src/time/imports.rs host/core/kernel/src/time/timers/imports.rs \
         plugins/other-languages tests/conformance/tests/languages.rs wit",
    ),
    check(
        &steps::REDIS_LIBRARIES,
        "host/features/gateway/src/resp plugins/kv/lua/src plugins/kv/src \
         tests/conformance/clients tests/conformance/redis-suite \
         tests/conformance/tests/clients.rs tests/conformance/tests/libraries* \
         tests/conformance/tests/redis_suite*",
    ),
    check(
        &steps::WEB_TEMPLATE,
        "client/typescript/src host/features/gateway/src/sites.rs \
         host/features/machine/src/logins host/features/machine/src/passwords \
         host/features/machine/src/sites hostctl/templates \
         tests/conformance/tests/web_template.rs tests/conformance/web-template tools/project \
         examples/web-recipes",
    ),
    check(
        &steps::CONTAINERS,
        ".dockerignore packaging/Containerfile* packaging/compose.yaml packaging/helm tests/containers",
    ),
    check(
        &steps::COMPILERS,
        "Cargo.lock host/core/kernel/build.rs host/core/kernel/src/sandbox/engine.rs \
         host/core/kernel/src/sandbox/config.rs host/core/kernel/src/sandbox/meter \
         host/features/machine/tests/machine/meter.rs \
         host/features/machine/tests/machine/recorded tests/modules",
    ),
    check(&steps::SITE, "docs xtask/site xtask/src/docs.rs"),
    check(
        &steps::BENCH,
        "bench/list bench/node-postgres bench/overload bench/plugins bench/shop bench/src \
         examples/conduit/plugin/src xtask/src/bench.rs",
    ),
];

/// Whether a step is a rotating check.
pub(super) fn has(step: &Step) -> bool {
    ROTATING.iter().any(|check| check.step.name == step.name)
}

impl Check {
    fn paths(&self) -> Vec<String> {
        let paths = self.paths.split(' ').map(str::to_owned);
        paths.chain(stories::paths(self.step)).collect()
    }

    pub(super) fn pass(&self) -> Result<Pass> {
        let (name, root) = (self.step.name, workspace_root());
        Pass::of(&passes::directory()?, name, root, &self.paths())
    }

    /// The Unix time of the last commit that has changed its code. A change that is not committed is later than all.
    fn changed_at(&self) -> Result<u64> {
        let paths = self.paths();
        if !git(&["status", "--porcelain", "--"], &paths)?.is_empty() {
            return Ok(u64::MAX);
        }
        Ok(git(&["log", "-1", "--format=%ct", "--"], &paths)?.parse()?)
    }
}

fn git(words: &[&str], paths: &[String]) -> Result<String> {
    let mut git = Command::new("git");
    let printed = run::output(git.args(words).args(paths).current_dir(workspace_root()));
    let printed = printed.context("the long suite needs a clone that git has made")?;
    Ok(printed.trim().to_owned())
}

/// A check in a plan.
#[derive(Clone, Copy)]
struct Entry {
    step: &'static Step,
    cost: Duration,
    /// When its code has changed. `None` if it has passed since.
    changed_at: Option<u64>,
}

/// Which checks one run of the long suite includes.
pub(super) struct Plan {
    /// The most recent change comes first.
    changed: Vec<Entry>,
    in_turn: Vec<Entry>,
    deferred: Vec<Entry>,
}

impl Plan {
    pub(super) fn of_checkout() -> Result<Self> {
        let commits = git(&["rev-list", "--count", "HEAD"], &[])?;
        if git(&["rev-parse", "--is-shallow-repository"], &[])? == "true" {
            eprintln!(
                "warning: in a shallow clone it is always the same checks' turn; run `git fetch --unshallow`"
            );
        }
        let mut entries = Vec::new();
        for check in ROTATING {
            let has_passed = check.pass()?.is_recorded();
            entries.push(Entry {
                step: check.step,
                cost: check.step.cost(),
                changed_at: (!has_passed).then(|| check.changed_at()).transpose()?,
            });
        }
        Ok(Self::choose(entries, commits.parse()?))
    }

    fn choose(mut entries: Vec<Entry>, commits: usize) -> Self {
        let turn = commits % entries.len();
        entries.rotate_left(turn);
        let mut changed = entries.clone();
        changed.retain(|entry| entry.changed_at.is_some());
        // The sort is stable, so the turn decides between the checks that one commit has changed.
        changed.sort_by_key(|entry| Reverse(entry.changed_at));
        take(CHANGED_BUDGET, &mut changed);
        remove(&mut entries, &changed);
        let mut in_turn = entries.clone();
        take(TURN_BUDGET, &mut in_turn);
        remove(&mut entries, &in_turn);
        Self {
            changed,
            in_turn,
            deferred: entries,
        }
    }

    pub(super) fn due(&self) -> impl Iterator<Item = &'static Step> {
        self.changed.iter().chain(&self.in_turn).map(|it| it.step)
    }

    /// Lines that name the checks that are left out.
    pub(super) fn deferred(&self) -> String {
        let deferred = |has_passed| {
            let entries = self.deferred.iter();
            let entries = entries.filter(move |it| it.changed_at.is_none() == has_passed);
            entries.map(|it| it.step)
        };
        [
            listed("only in --all", steps::NIGHTLY.iter().copied()),
            listed("deferred, passed with this code", deferred(true)),
            listed("DEFERRED, no pass with this code is known", deferred(false)),
            "run some with `cargo xtask test NAME,NAME`, or all with `cargo xtask test --all`\n"
                .into(),
        ]
        .concat()
    }
}

/// Keeps the entries that fit into the budget. The first stays at any cost, so that no check is too large to run.
fn take(budget: Duration, entries: &mut Vec<Entry>) {
    let mut spent = Duration::ZERO;
    entries.retain(|entry| {
        let fits = spent.is_zero() || spent + entry.cost <= budget;
        if fits {
            spent += entry.cost;
        }
        fits
    });
}

fn remove(entries: &mut Vec<Entry>, taken: &[Entry]) {
    entries.retain(|entry| taken.iter().all(|it| it.step.name != entry.step.name));
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<20} {:>9}  why", "=== due", "cost")?;
        for (entries, why) in [
            (&self.changed, "its code has changed"),
            (&self.in_turn, "its turn"),
        ] {
            for Entry { step, cost, .. } in entries {
                writeln!(f, "{:<20} {:>9}  {why}", step.name, minutes(*cost))?;
            }
        }
        f.write_str(&self.deferred())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// What needs no rotating check: the tests and the tools of every run, the manifests that every run builds with, and texts.
    const IN_EVERY_RUN: &str = "*.md *Cargo.toml *clippy.toml .cargo .ci .git* client/tests deny.toml host/*/tests/* \
        hostctl/tests/cmd* hostctl/tests/hostctl.rs hostctl/tests/support hostctl/tests/terminal.rs tests/cluster/stories/data \
        tests/cluster/stories/main.rs tests/conformance/scripts tests/conformance/src tests/conformance/tests/exchanges.rs \
        tests/lint tests/outside tests/support xtask/features xtask/src/build.rs xtask/src/check xtask/src/compat xtask/src/demo \
        xtask/src/main.rs xtask/src/plugins.rs xtask/src/run.rs";

    /// Measurements that are made by hand. Every run compiles or lints them.
    const BY_HAND: &str = "bench/bugs bench/login-flood.py bench/pocketbase host/features/machine/examples host/core/replica/examples";

    /// A plan in which all checks have this cost. Those at these positions have changed at these times, and all others have passed.
    fn plan(commits: usize, cost: Duration, changed: &[(usize, u64)]) -> Plan {
        let entries = ROTATING.iter().enumerate().map(|(position, check)| Entry {
            step: check.step,
            cost,
            changed_at: changed.iter().find(|it| it.0 == position).map(|it| it.1),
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
    fn changed_checks_come_first_and_have_a_budget_of_their_own() {
        let changed = [(1, 10), (2, 30), (6, 10), (20, 10)];
        assert_eq!(
            due(&plan(5, TURN_BUDGET / 2, &changed)),
            [2, 6, 20, 1, 5, 7]
        );
        assert_eq!(due(&plan(5, CHANGED_BUDGET / 2, &changed)), [2, 6, 5]);
    }

    #[test]
    fn without_a_cache_the_latest_changes_come_first_and_each_check_gets_its_turn() {
        let all: Vec<_> = (0..ROTATING.len()).zip(0..).collect();
        let last = ROTATING.len() - 1;
        for turn in 0..last - 1 {
            let plan = plan(turn, CHANGED_BUDGET / 2, &all);
            assert_eq!(due(&plan), [last, last - 1, turn]);
        }
    }

    #[test]
    fn no_check_is_too_large_to_run() {
        for turn in 0..ROTATING.len() {
            let plan = plan(ROTATING.len() * 7 + turn, CHANGED_BUDGET * 2, &[(3, 0)]);
            assert_eq!(due(&plan), [3, if turn == 3 { 4 } else { turn }]);
        }
    }

    #[test]
    fn deferred_checks_are_named_and_changed_ones_stand_out() {
        let text = plan(0, CHANGED_BUDGET, &[(1, 0), (2, 0)]).deferred();
        let [nightly, passed, changed, _] = text.lines().collect::<Vec<_>>()[..] else {
            panic!("{text}");
        };
        assert!(nightly.contains("readme"), "{text}");
        let (_, passed) = passed.split_once(':').unwrap();
        assert_eq!(passed.split(", ").count(), ROTATING.len() - 3);
        let name = ROTATING[2].step.name;
        assert!(changed.ends_with(&format!("known: {name}")), "{text}");
    }

    #[test]
    fn every_file_belongs_to_a_check_and_every_path_has_files() {
        let files = |path: &str| passes::files(workspace_root(), path).unwrap();
        let rotating = ROTATING.iter().flat_map(Check::paths);
        let stories = steps::all().flat_map(stories::paths);
        let others = [IN_EVERY_RUN, BY_HAND].map(|paths| paths.split(' '));
        let others = others.into_iter().flatten().map(str::to_owned);
        let mut left: BTreeSet<_> = files(".").into_iter().collect();
        for path in rotating.chain(stories).chain(others) {
            let covered = files(&path);
            assert!(!covered.is_empty(), "{path} has no files");
            for file in covered {
                left.remove(&file);
            }
        }
        assert!(left.is_empty(), "add to a check in `ROTATING`: {left:#?}");
    }
}
