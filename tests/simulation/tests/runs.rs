//! Tests the simulator itself: a seed always gives the same run, and seeds that once found a fault now succeed.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

fn plugins() -> PathBuf {
    Path::new(env!("CARGO_BIN_EXE_hostd-sim"))
        .ancestors()
        .nth(2)
        .unwrap()
        .join("plugins")
}

/// Runs one seed.
fn one(flags: &[&str]) -> Value {
    let output = Command::new(env!("CARGO_BIN_EXE_hostd-sim"))
        .arg("one")
        .args(flags)
        .arg("--plugins")
        .arg(plugins())
        .output()
        .unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| {
        panic!("{error}: {}", String::from_utf8_lossy(&output.stderr));
    })
}

/// Runs one seed with a planted bug. Many checks judge only at the end, although the bug has shown in the first seconds.
/// So the run is cut after these, and the whole run follows only if they show nothing.
fn planted(flags: &[&str], bug: &str, seconds: u32) -> Value {
    let flags = [flags, &["--plant", bug]].concat();
    let seconds = seconds.to_string();
    let short = one(&[&flags[..], &["--seconds", seconds.as_str()]].concat());
    if short["violation"].is_null() {
        one(&flags)
    } else {
        short
    }
}

#[test]
fn a_seed_always_gives_the_same_run() {
    let [third, eleventh] = ["3", "11"].map(|seed| {
        let (first, second) = (one(&["--seed", seed]), one(&["--seed", seed]));
        assert_eq!(first, second, "seed {seed}");
        first
    });
    assert_ne!(third["trace"], eleventh["trace"]);
}

#[test]
fn leaving_out_events_does_not_change_the_others() {
    // The plan does not depend on the workloads, and this one is light.
    let some = one(&["--seed", "11", "--load", "live", "--events", "0,2"]);
    assert_eq!(some["events"], serde_json::json!([0, 2]));
    let none = one(&["--seed", "11", "--load", "live", "--events", "none"]);
    assert_eq!(none["events"], serde_json::json!([]));
}

/// Seeds that once failed, with the reason. Some of them showed an error in hostd, others a wrong check in the
/// simulator. Seeds up to 16 are not in this list, because `cargo xtask test sim` runs all of them.
#[test]
fn seeds_that_once_failed_now_succeed() {
    for (seed, what) in [
        (
            "72",
            "a wrong read while a file is opened may lead to a repair that loses a commit",
        ),
        (
            "11349",
            "a leader that had lost its leadership told a node that it had joined",
        ),
        (
            "195",
            "a member that was being replaced did not know the newer rules",
        ),
    ] {
        let outcome = one(&["--seed", seed]);
        assert_eq!(outcome["violation"], Value::Null, "seed {seed}: {what}");
    }
}

/// A leader had got a write, but its answer was lost. The client then reported that the write had certainly failed,
/// because it could not reach the next node.
#[test]
fn an_unreachable_node_does_not_make_an_unknown_outcome_certain() {
    let kinds = "plugin-upgrade,plugin-migrate,plugin-rollback,plugin-limits,power-loss,transfer,\
                 snapshot,restart,join";
    let outcome = one(&["--seed", "367", "--only", kinds]);
    assert_eq!(outcome["violation"], Value::Null);
}

/// In run 104, a node joined while another change of the membership waited for its majority, and was refused
/// permanently. In run 73, an operator got no answer whether a node was removed, and did not try again.
#[test]
fn changes_of_the_membership_are_repeated_until_they_succeed() {
    let kinds = "hostd-upgrade,reseed,power-loss,isolate,join,remove,demote-and-promote,snapshot,\
                 flip-value,transfer";
    for seed in ["73", "104"] {
        let outcome = one(&["--seed", seed, "--only", kinds]);
        assert_eq!(outcome["violation"], Value::Null, "seed {seed}");
    }
}

#[test]
fn a_healthy_cluster_keeps_its_leader_on_slow_and_long_links() {
    let flags = [
        "--seed",
        "1",
        "--only",
        "slow-links,far-regions,large-write",
    ];
    assert_eq!(one(&flags)["violation"], Value::Null);
}

#[test]
fn a_planted_bug_is_found_and_reduced_to_the_necessary_events() {
    let output = Command::new(env!("CARGO_BIN_EXE_hostd-sim"))
        .args(["run", "--seed", "1", "--only", "far-regions"])
        .args(["--load", "calls", "--seconds", "14"])
        .args(["--plant", "one-heartbeat", "--shrink", "--plugins"])
        .arg(plugins())
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    let said = String::from_utf8(output.stdout).unwrap();
    let after = |start: &str| {
        let mut lines = said.lines().rev();
        let line = lines.find_map(|line| line.strip_prefix(start));
        line.unwrap_or_else(|| panic!("no {start:?} in {said}"))
    };
    let replay = after("replay: cargo xtask sim one ");
    let flags: Vec<&str> = replay.split(' ').filter(|flag| *flag != "--loud").collect();
    let again = one(&flags);
    assert_eq!(again["check"], "stable leader", "{replay}");
    // One long time of long round trips is enough.
    let all = after("shrinking seed ").split(' ').nth(1).unwrap();
    let needed = again["events"].as_array().unwrap().len();
    assert!(needed < all.parse().unwrap(), "{needed} of {all} events");
    for event in again["events"].as_array().unwrap() {
        let listed = format!("  event {event}: ");
        assert!(said.contains(&listed), "{listed:?} is not in {said}");
    }
}

/// Seed 12 has clients of the WebSocket. They leave their connections by themselves, so they need no fault for retries.
#[test]
fn planted_bugs_of_the_websocket_are_found() {
    for bug in ["socket-drops-session", "socket-resumes-early"] {
        let outcome = planted(&["--seed", "12", "--events", "none"], bug, 1);
        assert_eq!(outcome["check"], "WebSockets", "{bug}");
    }
}

#[test]
fn a_broken_copy_resumes_and_its_planted_bugs_are_found() {
    let flags = ["--seed", "2", "--load", "calls", "--only", "broken-copy"];
    let outcome = one(&flags);
    assert_eq!(outcome["violation"], Value::Null);
    assert!(outcome["counts"]["snapshots resumed"].as_u64() > Some(0));
    for bug in [
        "purge-during-copy",
        "copy-starts-again",
        "late-majority-ends-copy",
    ] {
        let outcome = one(&[&flags[..], &["--plant", bug]].concat());
        assert_eq!(outcome["check"], "one copy", "{bug}");
    }
}

/// Whether a run shows them depends on when it merges, so this tries a few seeds, from those in `bugs.txt` on.
#[test]
fn planted_bugs_of_the_store_are_found() {
    let output = Command::new(env!("CARGO_BIN_EXE_hostd-sim"))
        .args(["bugs", "merge-drops-tombstones", "delete-named-pages"])
        .args(["--seeds", "8", "--plugins"])
        .arg(plugins())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Clients that call between plugins and use the outbox, while leaders change and snapshots are restored.
const CALLS_AND_OUTBOX: [&str; 6] = [
    "--seed",
    "2",
    "--load",
    "calls,outbox",
    "--only",
    "power-loss-of-leader,isolate-leader,snapshot-restore",
];

#[test]
fn nested_calls_and_the_outbox_withstand_faults() {
    let outcome = one(&CALLS_AND_OUTBOX);
    assert_eq!(outcome["violation"], Value::Null);
    for what in [
        "commands with nested calls",
        "HTTP requests acknowledged",
        "HTTP attempts answered with 409",
        "outbox paused",
        "outbox paused in a new cluster",
    ] {
        assert!(outcome["counts"][what].as_u64() > Some(0), "no {what}");
    }
}

#[test]
fn planted_bugs_of_nested_calls_and_the_outbox_are_found() {
    for (bug, finding) in [
        (
            "keep-rejected-call",
            "whether caller and callee have the key",
        ),
        ("respond-twice", "the handler of the request"),
        ("key-of-the-term", "has two keys"),
        ("ignore-ordering-key", "has overtaken"),
        ("old-client-drops-options", "without the endpoint's options"),
        ("forget-open-attempts", "ended with 409"),
        ("forget-earlier-leaders", "ended with 409"),
    ] {
        let outcome = planted(&CALLS_AND_OUTBOX, bug, 5);
        let violation = outcome["violation"].as_str().unwrap_or_default();
        assert!(violation.contains(finding), "{bug}: {violation:?}");
    }
}

#[test]
fn checkouts_pass_billing_runs_within_the_rate_and_the_planted_bugs_are_found() {
    let run = [
        "--seed",
        "1",
        "--load",
        "billing",
        "--only",
        "isolate-leader",
        "--events",
        "1,2,3,4",
    ];
    let outcome = one(&run);
    assert_eq!(outcome["violation"], Value::Null);
    assert!(outcome["counts"]["billing runs"].as_u64() >= Some(4));
    for (bug, finding) in [
        ("one-flow", "has waited behind"),
        ("retries-are-free", "the rate limit"),
    ] {
        let outcome = planted(&run, bug, 5);
        let violation = outcome["violation"].as_str().unwrap_or_default();
        assert!(violation.contains(finding), "{bug}: {violation:?}");
    }
}

#[test]
fn planted_bugs_of_restored_clusters_are_found() {
    let flags = [
        "--seed",
        "2",
        "--load",
        "calls",
        "--only",
        "snapshot-restore",
    ];
    for (bug, finding) in [
        ("restores-begin-alike", "accepts session 1000"),
        ("restore-keeps-sessions", "accepts session"),
        ("watch-awaits-foreign-revision", "a watch begins"),
    ] {
        let outcome = one(&[&flags[..], &["--plant", bug]].concat());
        let violation = outcome["violation"].as_str().unwrap_or_default();
        assert!(violation.contains(finding), "{bug}: {violation:?}");
    }
}

/// Subscribers of live queries, while nodes are cut off and killed.
const LIVE: [&str; 6] = ["--seed", "2", "--load", "live", "--only", "isolate,kill"];

#[test]
fn live_queries_withstand_faults() {
    let outcome = one(&LIVE);
    assert_eq!(outcome["violation"], Value::Null);
    assert!(outcome["counts"]["live replies"].as_u64() > Some(100));
}

#[test]
fn planted_bugs_of_live_queries_are_found() {
    for (bug, finding) in [
        ("live-misses-removals", "kv.mget"),
        ("live-misses-swaps", "live-swapped"),
        ("live-without-barrier", "before it subscribed"),
    ] {
        let outcome = one(&[&LIVE[..], &["--plant", bug]].concat());
        let violation = outcome["violation"].as_str().unwrap_or_default();
        assert!(violation.contains(finding), "{bug}: {violation:?}");
    }
}

#[test]
fn a_write_overtakes_a_flood_and_the_planted_bugs_are_found() {
    let run = ["--seed", "1", "--load", "floods", "--only", "transfer"];
    let outcome = one(&run);
    assert_eq!(outcome["violation"], Value::Null);
    assert!(outcome["counts"]["writes overtaken"].as_u64() > Some(48));
    for bug in ["admit-flood", "swap-batch-answers"] {
        let outcome = planted(&run, bug, 5);
        assert_eq!(outcome["check"], "floods", "{bug}");
    }
}

#[test]
fn timers_are_on_time_during_slow_checkpoints_and_the_planted_bugs_are_found() {
    let run = [
        "--seed",
        "2",
        "--load",
        "timers",
        "--only",
        "slow-checkpoints",
    ];
    let outcome = one(&run);
    assert_eq!(outcome["violation"], Value::Null);
    assert!(outcome["counts"]["timers on time"].as_u64() > Some(5));
    for bug in ["timers-await-checkpoint", "throttle-timers"] {
        let outcome = planted(&run, bug, 15);
        assert_eq!(outcome["check"], "timers", "{bug}");
    }
}

#[test]
fn calls_see_whole_changes_of_settings_and_the_planted_bug_is_found() {
    let run = [
        "--seed",
        "2",
        "--load",
        "settings",
        "--only",
        "kill,transfer",
    ];
    let outcome = one(&run);
    assert_eq!(outcome["violation"], Value::Null);
    for what in [
        "settings changed",
        "changes of settings refused",
        "settings read",
    ] {
        assert!(outcome["counts"][what].as_u64() > Some(10), "few {what}");
    }
    assert_eq!(outcome["counts"]["settings shown by a live query"], 1);
    let outcome = planted(&run, "half-settings", 5);
    assert_eq!(outcome["check"], "settings");
}

#[test]
fn endless_timers_hold_up_nobody_and_the_planted_bugs_are_found() {
    let run = ["--seed", "1", "--load", "runaways", "--only", "transfer"];
    let outcome = one(&run);
    assert_eq!(outcome["violation"], Value::Null);
    assert_eq!(outcome["counts"]["endless loops of timers"], 7);
    for (bug, finding) in [
        ("endless-turn", "several endless loops"),
        ("never-back-off", "were not delayed"),
        ("backoff-delays-all", "waits behind"),
    ] {
        let outcome = planted(&run, bug, 5);
        let violation = outcome["violation"].as_str().unwrap_or_default();
        assert!(violation.contains(finding), "{bug}: {violation:?}");
    }
}

#[test]
fn audits_and_verdicts_withstand_faults_and_the_planted_bugs_are_found() {
    let run = ["--seed", "2", "--load", "invariants"];
    let run = [&run[..], &["--only", "kill,transfer,store-outage"]].concat();
    let outcome = one(&run);
    assert_eq!(outcome["violation"], Value::Null);
    for what in [
        "audits",
        "verdicts awaited after a write",
        "migrations stopped by invariants",
        "migrations with invariants that hold",
        "calls blamed",
        "calls replayed with a migration",
    ] {
        assert!(outcome["counts"][what].as_u64() > Some(1), "few {what}");
    }
    for (bug, check) in [
        ("ignore-verdict", "invariants"),
        ("audit-skips-row", "invariants"),
        ("blame-misses-rows", "replays"),
        ("shadow-keeps-writes", "replays"),
    ] {
        let outcome = planted(&run, bug, 5);
        assert_eq!(outcome["check"], check, "{bug}");
    }
}

#[test]
fn references_and_sums_withstand_faults_and_the_planted_bugs_are_found() {
    let run = [
        "--seed",
        "1",
        "--load",
        "references",
        "--only",
        "kill,transfer",
    ];
    let outcome = one(&run);
    assert_eq!(outcome["violation"], Value::Null);
    assert_eq!(outcome["counts"]["migrations with references"], 1);
    assert!(outcome["counts"]["orphans prevented"].as_u64() > Some(10));
    for (bug, finding) in [
        ("overlook-orphans", "in spite of orphans"),
        ("delete-referenced-row", "verify: sales: the reference"),
        ("cascade-moved-row", "Renumber"),
        ("keep-old-sum", "verify: sales: the totals"),
    ] {
        let outcome = planted(&run, bug, 5);
        let violation = outcome["violation"].as_str().unwrap_or_default();
        assert!(violation.contains(finding), "{bug}: {violation:?}");
    }
}

/// Blocked clients and large scripts of kv, while nodes are killed and leaders change.
const KV: [&str; 6] = [
    "--seed",
    "2",
    "--load",
    "handovers,declared-limits",
    "--only",
    "kill,transfer",
];

#[test]
fn handovers_and_declared_limits_withstand_faults() {
    let outcome = one(&KV);
    assert_eq!(outcome["violation"], Value::Null);
    for what in ["elements handed over", "scripts beyond the default limits"] {
        assert!(outcome["counts"][what].as_u64() > Some(10), "few {what}");
    }
    // These clients write so often that followers apply entries in groups.
    assert!(outcome["counts"]["commits deferred by followers"].as_u64() > Some(0));
}

#[test]
fn planted_bugs_of_handovers_and_declared_limits_are_found() {
    let outcome = planted(&KV, "answer-before-serving", 5);
    assert_eq!(outcome["check"], "handovers");
    let outcome = one(&[&KV[..], &["--plant", "forget-declared-limits"]].concat());
    assert_eq!(outcome["check"], "equal digests");
}

#[test]
fn memory_is_reset_under_faults_and_its_planted_bugs_are_found() {
    let flags = ["--seed", "4", "--load", "resets", "--only", "kill,transfer"];
    let outcome = one(&flags);
    assert_eq!(outcome["violation"], Value::Null);
    assert!(outcome["counts"]["calls that left traces in memory"].as_u64() > Some(50));
    for bug in ["keep-memory", "keep-grown-memory"] {
        let outcome = one(&[&flags[..], &["--plant", bug]].concat());
        assert_eq!(outcome["check"], "equal digests", "{bug}");
    }
}

/// End users, while nodes are killed and suspended, and their clocks are set.
const END_USERS: [&str; 6] = [
    "--seed",
    "3",
    "--load",
    "end-users",
    "--only",
    "kill,suspend,clock-forward",
];

#[test]
fn end_users_withstand_faults() {
    let outcome = one(&END_USERS);
    assert_eq!(outcome["violation"], Value::Null);
    for what in [
        "writes of end users",
        "own keys watched",
        "foreign keys denied",
        "tokens refused",
        "tokens renewed",
        "tokens expired",
    ] {
        assert!(outcome["counts"][what].as_u64() > Some(0), "no {what}");
    }
}

#[test]
fn planted_bugs_of_end_users_are_found() {
    for (bug, finding) in [
        ("exact-rules-cover-paths", "has reached a foreign key"),
        ("watch-shows-neighbours", "has watched a foreign key"),
        ("renewal-keeps-timer", "before its token had expired"),
        ("expiry-only-by-timer", "after its token had expired"),
    ] {
        let outcome = planted(&END_USERS, bug, 5);
        let violation = outcome["violation"].as_str().unwrap_or_default();
        assert!(violation.contains(finding), "{bug}: {violation:?}");
    }
}

#[test]
fn migrations_lose_nothing_and_their_planted_bugs_are_found() {
    let run = [
        "--seed",
        "1",
        "--load",
        "calls",
        "--only",
        "lossy-migration,kill",
    ];
    assert!(one(&run)["violation"].is_null());
    for (bug, finding) in [
        ("accept-loss", "without the address"),
        ("ignore-cancel", "after it was cancelled"),
    ] {
        let outcome = one(&[&run[..], &["--plant", bug]].concat());
        let violation = outcome["violation"].as_str().unwrap_or_default();
        assert!(violation.contains(finding), "{bug}: {violation:?}");
    }
}

#[test]
fn tables_withstand_faults_and_their_planted_bugs_are_found() {
    let faults = "power-loss-of-leader,isolate-leader";
    let run = ["--load", "tables", "--only", faults, "--seed"];
    let outcome = one(&[&run[..], &["1"]].concat());
    assert_eq!(outcome["violation"], Value::Null);
    for what in [
        "writes of operators refused",
        "replacements taken back",
        "imports taken back",
        "pages of the feed",
        "mirrors begun anew",
    ] {
        assert!(outcome["counts"][what].as_u64() > Some(0), "no {what}");
    }
    for (bug, finding) in [
        ("keep-old-entries", "the index has"),
        ("ignore-row-revision", "lost or doubled a coin"),
        ("write-rows-twice", "against the answer"),
        ("forget-mirror", "against the answer"),
        ("revert-loses-writes", "lost a later write"),
        ("swap-keeps-rows", "outlasted the swap"),
        ("journal-misses-batch", "against the answer"),
        ("scan-latest-view", "has a later row"),
        ("feed-misses-migration", "the mirror has"),
    ] {
        // Not every run loses an answer, or has a write between the steps of its migration.
        let is_found = ["1", "2", "3", "4", "5", "6"].into_iter().any(|seed| {
            let outcome = planted(&[&run[..], &[seed]].concat(), bug, 5);
            outcome["violation"].to_string().contains(finding)
        });
        assert!(is_found, "{bug}");
    }
}

#[test]
fn webhooks_and_schedules_withstand_faults_and_their_planted_bugs_are_found() {
    let faults = "power-loss-of-leader,isolate-leader";
    let run = ["--load", "triggers", "--only", faults, "--seed", "9"];
    let outcome = one(&run);
    assert_eq!(outcome["violation"], Value::Null);
    for what in [
        "duplicate deliveries",
        "recurring events",
        "rejected deliveries",
        "scheduled runs",
        "updates of zones",
        "failures in logs",
    ] {
        assert!(outcome["counts"][what].as_u64() > Some(0), "no {what}");
    }
    // `hostd-sim bugs` finds the others.
    for (bug, finding) in [
        ("upgrade-forgets-deliveries", "effect twice"),
        ("recurring-event-is-duplicate", "but the row None"),
        ("zones-skip-run", "has no run"),
    ] {
        let violation = planted(&run, bug, 5)["violation"].to_string();
        assert!(violation.contains(finding), "{bug}: {violation}");
    }
}

/// Short runs with a backup. The seeds have a short retention period, a small backlog, and a leader with a wrong row.
const PRUNED: [&str; 2] = [
    "10",
    "restore-moment,store-cut,store-unreliable,power-loss-of-leader,isolate-leader",
];
const GAP: [&str; 2] = [
    "123",
    "restore-moment,store-outage,store-full,large-write,transfer",
];
const WRONG_ROW: [&str; 2] = ["208", "restore-moment,flip-value"];

fn with_backup([seed, kinds]: [&str; 2], more: &[&str]) -> Value {
    one(&[
        &["--seed", seed, "--only", kinds, "--load", "transactions"],
        more,
    ]
    .concat())
}

#[test]
fn moments_are_restored_after_failovers_cuts_and_failed_uploads() {
    let [pruned, gap, wrong_row] = [PRUNED, GAP, WRONG_ROW].map(|run| with_backup(run, &[]));
    for (outcome, what) in [
        (&pruned, "segments pruned"),
        (&pruned, "store errors before the effect"),
        (&pruned, "timelines begun"),
        (&gap, "gaps in archives"),
        (&gap, "restores to a date"),
        (&wrong_row, "wrong rows"),
        (&wrong_row, "entries archived in time"),
    ] {
        assert_eq!(
            outcome["violation"],
            Value::Null,
            "seed {}",
            outcome["seed"]
        );
        assert!(outcome["counts"][what].as_u64() > Some(0), "no {what}");
    }
    assert_eq!(pruned, with_backup(PRUNED, &[]));

    // Where a restore ends depends on the order of all tasks, which any change of hostd can shift. So no one seed must have both.
    let mut unseen = vec![
        "restores to a call of a transaction",
        "restores to a part of an entry",
    ];
    let further = (1..=16).map(|seed| with_backup([&seed.to_string(), "restore-moment"], &[]));
    let mut outcomes = [pruned, gap, wrong_row].into_iter().chain(further);
    while !unseen.is_empty() {
        let outcome = outcomes.next().unwrap_or_else(|| panic!("no {unseen:?}"));
        assert_eq!(outcome["violation"], Value::Null, "{outcome}");
        unseen.retain(|what| outcome["counts"][what].as_u64().unwrap_or(0) == 0);
    }
}

#[test]
fn an_archive_survives_a_wrong_clock_lost_objects_and_a_clone() {
    let outcome = with_backup(
        [
            "11",
            "wrong-clock-at-start,slow-verify,lost-objects,cloned-node",
        ],
        &[],
    );
    assert_eq!(outcome["violation"], Value::Null);
    for what in [
        "starts with a wrong clock",
        "verifications overtaken",
        "lost moments reported",
        "branches verified",
        "spliced archives refused",
    ] {
        assert!(outcome["counts"][what].as_u64() > Some(0), "no {what}");
    }
}

#[test]
fn planted_bugs_of_the_backup_are_found() {
    let quiet = ["--seed", "103", "--only", "restore-moment"];
    let quiet = [&quiet[..], &["--load", "transactions"]].concat();
    for (bug, finding) in [
        ("archive-drops-tombstones", "digest of checkpoint"),
        ("restore-half-transaction", "ends before revision"),
    ] {
        let violation = planted(&quiet, bug, 5)["violation"].to_string();
        assert!(violation.contains(finding), "{bug}: {violation}");
    }
    for (bug, run, finding) in [
        (
            "archive-uncommitted",
            ["103", "restore-moment,far-regions"],
            "not known to be committed",
        ),
        ("purge-ignores-archive", GAP, "which is not archived"),
        (
            "prune-needed-segment",
            ["10", "restore-moment"],
            "is deleted",
        ),
        (
            "archive-ignores-forks",
            ["10", "cloned-node"],
            "between two histories",
        ),
        (
            "restore-joins-any-objects",
            ["10", "cloned-node"],
            "are joined",
        ),
        (
            "prune-by-the-clock",
            ["10", "wrong-clock-at-start"],
            "is pruned after",
        ),
        (
            "archive-forgets-its-start",
            ["10", "lost-objects"],
            "nothing says so",
        ),
        (
            "archive-unconfirmed-rows",
            WRONG_ROW,
            "differs from the cluster's",
        ),
    ] {
        let outcome = with_backup(run, &["--plant", bug]);
        let violation = outcome["violation"].as_str().unwrap_or_default();
        assert!(violation.contains(finding), "{bug}: {violation:?}");
    }
}

#[test]
fn an_unknown_fault_is_named_in_the_error() {
    let output = Command::new(env!("CARGO_BIN_EXE_hostd-sim"))
        .args(["run", "--only", "earthquake"])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(2));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("hostd-sim list"), "{said}");
}
