//! Runs each workload of the simulator once under faults, and proves by counts that it has done its work.

mod support;

use std::collections::BTreeSet;

use support::{Count, at_least, reach, simulator};

/// Workloads that run together.
struct Run {
    /// The first seed to try.
    hint: u64,
    /// Each of these must happen.
    faults: &'static str,
    /// Each workload, with the counts that prove its work.
    load: &'static [(&'static str, &'static [Count<'static>])],
}

impl Run {
    fn check(&self) {
        let faults = self.faults;
        let (load, work): (Vec<_>, Vec<_>) = self.load.iter().copied().unzip();
        assert!(work.iter().all(|counts| !counts.is_empty()));
        let mut counts = work.concat();
        counts.extend(faults.split(',').map(|fault| at_least(1, fault)));
        let load = load.join(",");
        let flags = format!("--load {load} --only {faults}");
        reach(self.hint, &flags, &counts);
    }
}

const fn exactly(times: u64, what: &str) -> Count<'_> {
    (what, times..=times)
}

/// Makes a test of each run, and lists them all in `RUNS`.
macro_rules! runs {
    ($($test:ident: $run:expr;)*) => {
        const RUNS: &[Run] = &[$($run),*];
        $(
            #[test]
            fn $test() {
                const { $run }.check();
            }
        )*
    };
}

#[test]
fn each_workload_is_in_a_run() {
    let list = String::from_utf8(simulator("list").stdout).unwrap();
    let lines = list
        .lines()
        .skip_while(|line| *line != "workloads:")
        .skip(1);
    let all: BTreeSet<_> = lines.map_while(|line| line.strip_prefix("  ")).collect();
    let covered = RUNS.iter().flat_map(|run| run.load).map(|(name, _)| *name);
    assert_eq!(all, covered.collect());
}

runs! {
    workloads_of_every_usual_run_withstand_faults: Run {
        hint: 2,
        faults: "power-loss-of-leader,isolate,loss",
        load: &[
            ("tickets", &[at_least(20, "tickets checked")]),
            ("registers", &[at_least(50, "operations on registers checked")]),
            ("counters", &[at_least(20, "increments checked")]),
            ("tokens", &[at_least(20, "appends checked")]),
            ("expiry", &[at_least(2, "keys seen expired")]),
            ("hostile", &[at_least(5, "hostile commands rejected")]),
        ],
    };
    tallies_withstand_upgrades_and_migrations: Run {
        hint: 2,
        faults: "plugin-upgrade,plugin-migrate,kill",
        load: &[(
            "tallies",
            &[at_least(20, "tallies checked"), at_least(2, "plugin operations done")],
        )],
    };
    guest_follows_changing_access_rules: Run {
        hint: 2,
        faults: "policy,pause-leader",
        load: &[("access", &[at_least(5, "calls denied"), at_least(5, "calls answered")])],
    };
    clients_of_the_tcp_port_withstand_faults: Run {
        hint: 2,
        faults: "kill,isolate-leader",
        load: &[
            (
                "pipelines",
                &[at_least(20, "pipelined writes answered"), at_least(20, "pipelined reads answered")],
            ),
            ("transactions", &[at_least(20, "transactions answered")]),
            (
                "sockets",
                &[
                    at_least(20, "writes over WebSockets answered"),
                    at_least(1, "writes over WebSockets answered when repeated"),
                    at_least(20, "changes watched over WebSockets"),
                ],
            ),
        ],
    };
    hoarder_leaves_memory_for_its_neighbour: Run {
        hint: 2,
        faults: "transfer",
        load: &[(
            "shares",
            &[at_least(20, "commands begun and not finished"), at_least(20, "requests beside a hoarder")],
        )],
    };
    watches_databases_and_jobs_withstand_faults: Run {
        hint: 4,
        faults: "kill,isolate-long",
        load: &[
            ("watches", &[at_least(20, "changes told"), at_least(1, "nodes cut off with a watcher"), at_least(1, "nodes cut off from watched changes")]),
            ("databases", &[at_least(5, "databases changed")]),
            ("jobs", &[at_least(10, "jobs taken")]),
        ],
    };
    bundled_plugins_withstand_faults: Run {
        hint: 2,
        faults: "power-loss-of-leader,isolate",
        load: &[
            ("streams", &[at_least(10, "records in streams"), at_least(10, "records consumed")]),
            ("mirrors", &[at_least(1, "objects mirrored")]),
            ("sets", &[at_least(10, "writes to sets")]),
            ("locks", &[at_least(5, "locks taken")]),
        ],
    };
    nested_calls_and_the_outbox_withstand_faults: Run {
        hint: 2,
        faults: "power-loss-of-leader,isolate-leader,snapshot-restore",
        load: &[
            ("calls", &[at_least(1, "commands with nested calls")]),
            (
                "outbox",
                &[
                    at_least(1, "HTTP requests acknowledged"),
                    at_least(1, "HTTP attempts answered with 409"),
                    at_least(1, "outbox paused"),
                    at_least(1, "outbox paused in a new cluster"),
                ],
            ),
        ],
    };
    checkouts_pass_billing_runs_within_the_rate: Run {
        hint: 1,
        faults: "isolate-leader",
        load: &[("billing", &[at_least(4, "billing runs"), at_least(1, "checkouts")])],
    };
    no_card_is_charged_twice_by_a_service_that_forgets_keys: Run {
        hint: 1,
        faults: "power-loss-of-leader,isolate-leader",
        load: &[("charges", &[at_least(10, "charges"), at_least(1, "stored errors replayed")])],
    };
    live_queries_withstand_faults: Run {
        hint: 2,
        faults: "isolate,kill",
        load: &[("live", &[at_least(101, "live replies")])],
    };
    write_overtakes_a_flood: Run {
        hint: 1,
        faults: "transfer",
        load: &[("floods", &[at_least(49, "writes overtaken")])],
    };
    timers_are_on_time_during_slow_checkpoints: Run {
        hint: 2,
        faults: "slow-checkpoints",
        load: &[("timers", &[at_least(6, "timers on time")])],
    };
    calls_see_whole_changes_of_settings: Run {
        hint: 2,
        faults: "kill,transfer",
        load: &[(
            "settings",
            &[
                at_least(11, "settings changed"),
                at_least(11, "changes of settings refused"),
                at_least(11, "settings read"),
                exactly(1, "settings shown by a live query"),
            ],
        )],
    };
    deploys_neither_mix_nor_leave_anything: Run {
        hint: 2,
        faults: "kill,isolate-leader",
        load: &[(
            "deploys",
            &[
                at_least(5, "deploys done"),
                at_least(1, "deploys refused"),
                at_least(1, "deploys given up"),
                at_least(5, "deployed rules checked"),
                at_least(5, "deployed pages checked"),
                exactly(1, "last deploys checked"),
                at_least(2, "rollbacks checked"),
                at_least(1, "rollbacks that migrated"),
            ],
        )],
    };
    endless_timers_hold_up_nobody: Run {
        hint: 1,
        faults: "transfer",
        load: &[("runaways", &[exactly(7, "endless loops of timers")])],
    };
    steps_run_once_and_are_taken_back: Run {
        hint: 1,
        faults: "kill,transfer",
        load: &[(
            "steps",
            &[at_least(8, "steps run"), at_least(4, "steps taken back"), at_least(5, "writes beside steps")],
        )],
    };
    steps_convert_collections_beside_writes: Run {
        hint: 1,
        faults: "kill,transfer",
        load: &[("collections", &[at_least(4, "switches of collections"), at_least(2, "writes beside collections")])],
    };
    audits_and_verdicts_withstand_faults: Run {
        hint: 2,
        faults: "kill,transfer,store-outage",
        load: &[(
            "invariants",
            &[
                at_least(2, "audits"),
                at_least(2, "verdicts awaited after a write"),
                at_least(2, "migrations stopped by invariants"),
                at_least(2, "migrations with invariants that hold"),
                at_least(2, "calls blamed"),
                at_least(2, "calls replayed with a migration"),
            ],
        )],
    };
    references_and_sums_withstand_faults: Run {
        hint: 1,
        faults: "kill,transfer",
        load: &[(
            "references",
            &[exactly(1, "migrations with references"), at_least(11, "orphans prevented")],
        )],
    };
    declared_queries_withstand_faults: Run {
        hint: 1,
        faults: "kill,transfer",
        load: &[("queries", &[at_least(20, "pages of queries")])],
    };
    partial_indexes_and_those_that_ignore_case_withstand_faults: Run {
        hint: 1,
        faults: "kill,transfer",
        load: &[(
            "indexes",
            &[exactly(2, "indexes refined"), at_least(11, "duplicates prevented")],
        )],
    };
    handovers_and_declared_limits_withstand_faults: Run {
        hint: 2,
        faults: "kill,transfer",
        load: &[
            (
                "handovers",
                // These clients write so often that followers apply entries in groups.
                &[at_least(11, "elements handed over"), at_least(1, "commits deferred by followers")],
            ),
            ("declared-limits", &[at_least(11, "scripts beyond the default limits")]),
        ],
    };
    memory_is_reset_under_faults: Run {
        hint: 4,
        faults: "kill,transfer",
        load: &[("resets", &[at_least(51, "calls that left traces in memory")])],
    };
    end_users_withstand_faults: Run {
        hint: 3,
        faults: "kill,suspend,clock-forward",
        load: &[(
            "end-users",
            &[
                at_least(1, "writes of end users"),
                at_least(1, "own keys watched"),
                at_least(1, "foreign keys denied"),
                at_least(1, "tokens refused"),
                at_least(1, "tokens renewed"),
                at_least(1, "tokens expired"),
            ],
        )],
    };
    logins_withstand_faults: Run {
        hint: 1,
        faults: "power-loss-of-leader,isolate,loss",
        load: &[(
            "logins",
            &[
                at_least(10, "calls with a login"),
                at_least(3, "logouts"),
                at_least(3, "calls after a logout"),
                at_least(1, "right passwords"),
                at_least(1, "old passwords"),
                at_least(1, "wrong passwords"),
                at_least(1, "attempts overtaken by a change"),
                at_least(1, "passwords set after a failure"),
                at_least(1, "changes of passwords repeated"),
            ],
        )],
    };
    tables_withstand_faults: Run {
        hint: 1,
        faults: "power-loss-of-leader,isolate-leader",
        load: &[(
            "tables",
            &[
                at_least(1, "writes of operators refused"),
                at_least(1, "replacements taken back"),
                at_least(1, "imports taken back"),
                at_least(1, "pages of the feed"),
                at_least(1, "mirrors begun anew"),
            ],
        )],
    };
    webhooks_and_schedules_withstand_faults: Run {
        hint: 9,
        faults: "power-loss-of-leader,isolate-leader",
        load: &[(
            "triggers",
            &[
                at_least(1, "duplicate deliveries"),
                at_least(1, "recurring events"),
                at_least(1, "rejected deliveries"),
                at_least(1, "scheduled runs"),
                at_least(1, "updates of zones"),
                at_least(1, "failures in logs"),
            ],
        )],
    };
}
