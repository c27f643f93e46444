//! Tests the simulator itself, and the situations in which it once found an error.
//!
//! `host/support/planted/bugs.txt` says how each planted bug is found, and `hostd-sim bugs` tests that. Situations that
//! random faults hardly ever reach are built by hand in `src/effects`.

mod support;

use support::{Count, Outcome, at_least, one, passing, reach, search, simulator};

/// Searches for a run in which each of these happens.
fn reach_all(hint: u64, flags: &str, situations: &[&str]) -> Outcome {
    let counts: Vec<Count> = situations.iter().map(|what| at_least(1, what)).collect();
    reach(hint, flags, &counts)
}

/// The flags of a run that fails with this planted bug, without the bug.
fn run_that_finds(bug: &str) -> String {
    let output = simulator(&format!("bugs {bug}"));
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{said}");
    let (_, replay) = said.split_once("cargo xtask sim one ").unwrap();
    replay.split_once(" --plant ").unwrap().0.to_owned()
}

#[test]
fn a_seed_always_gives_the_same_run() {
    let [third, eleventh] = ["--seed 3", "--seed 11"].map(|flags| {
        let first = passing(flags);
        assert_eq!(first, passing(flags), "{flags}");
        first
    });
    assert_ne!(third.trace, eleventh.trace);
}

#[test]
fn leaving_out_events_does_not_change_the_others() {
    // The plan does not depend on the workloads, and this one is light.
    let some = one("--seed 11 --load tickets --events 0,2");
    assert_eq!(some.events, [0, 2]);
    let none = one("--seed 11 --load tickets --events none");
    assert!(none.events.is_empty());
}

#[test]
fn a_planted_bug_is_found_and_reduced_to_the_necessary_events() {
    let flags = "--only far-regions --load tickets --seconds 14 --plant one-heartbeat";
    let (seed, all) = search(1, |seed| {
        let outcome = one(&format!("--seed {seed} {flags}"));
        match (outcome.check.as_deref(), outcome.events.len()) {
            (Some("stable leader"), all @ 2..) => Ok((seed, all)),
            (check, all) => Err(format!("{all} events, and the failed check is {check:?}")),
        }
    });
    let output = simulator(&format!("run --seed {seed} {flags} --shrink"));
    assert_eq!(output.status.code(), Some(1));
    let said = String::from_utf8(output.stdout).unwrap();
    let (_, replay) = said.rsplit_once("replay: cargo xtask sim one ").unwrap();
    let again = one(&replay.replace("--loud", ""));
    assert_eq!(again.check.as_deref(), Some("stable leader"), "{replay}");
    // One long time of long round trips is enough.
    assert!(again.events.len() < all, "{:?} of {all}", again.events);
    for event in again.events {
        let listed = format!("  event {event}: ");
        assert!(said.contains(&listed), "{listed:?} is not in {said}");
    }
}

#[test]
fn a_planted_bug_counts_as_found_only_by_its_own_check() {
    // The first workload does not see this bug, and the second has another check than the expected one.
    for (load, line) in [("tickets", "NOT FOUND"), ("transactions", "does not count")] {
        let output = simulator(&format!("bugs shuffle-run --load {load} --seeds 2"));
        let said = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(1), "{said}");
        assert!(said.contains(line), "{said}");
    }
}

#[test]
fn an_unknown_fault_is_named_in_the_error() {
    let output = simulator("run --only earthquake");
    assert_eq!(output.status.code(), Some(2));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("hostd-sim list"), "{said}");
}

/// A wrong read while redb opens a file may lead to a repair that loses a commit. The node must then refuse the file.
#[test]
fn a_node_that_refuses_its_files_after_wrong_reads_is_replaced() {
    let flags = "--only flipped-reads,kill --load tokens --seconds 10";
    reach_all(
        2,
        flags,
        &["starts refused after wrong reads", "nodes replaced"],
    );
}

/// While the last member with the old hostd was being replaced, the others raised the cluster version without it.
#[test]
fn the_cluster_version_waits_for_a_member_that_is_being_replaced() {
    let flags = "--only hostd-upgrade,reseed --load tokens --seconds 20";
    reach_all(2, flags, &["last old members replaced"]);
}

/// A leader had got a write, but its answer was lost. The client then reported that the write had certainly failed,
/// because it could not reach the next node.
#[test]
fn an_unreachable_node_does_not_make_an_unknown_outcome_certain() {
    passing(&run_that_finds("forget-open"));
}

#[test]
fn a_healthy_cluster_keeps_its_leader_on_slow_and_long_links() {
    let flags = "--only slow-links,far-regions,large-write";
    let situations = [
        "slow-links",
        "far-regions",
        "large-write",
        "datagrams queued",
        "runs that kept their leader",
    ];
    reach_all(1, flags, &situations);
    passing(&run_that_finds("one-heartbeat"));
}

#[test]
fn a_broken_copy_resumes() {
    reach_all(2, "--load calls --only broken-copy", &["snapshots resumed"]);
}

#[test]
fn migrations_lose_nothing() {
    let flags = "--load calls --only lossy-migration,kill";
    reach_all(
        1,
        flags,
        &[
            "lossy migrations cancelled",
            "lossy migrations refused",
            "kill",
        ],
    );
}

/// The flags of a short run with a backup. The seed decides the retention period and the limit of the backlog.
fn with_backup(faults: &str) -> String {
    format!("--load transactions --only {faults}")
}

#[test]
fn moments_are_restored_after_failovers_and_failed_uploads() {
    let flags = with_backup(
        "restore-moment,store-cut,store-unreliable,power-loss-of-leader,isolate-leader",
    );
    let situations = [
        "segments pruned",
        "store errors before the effect",
        "timelines begun",
    ];
    let outcome = reach_all(10, &flags, &situations);
    assert_eq!(outcome, one(&format!("--seed {} {flags}", outcome.seed)));
}

#[test]
fn moments_are_restored_around_a_gap() {
    let flags = with_backup("restore-moment,store-outage,store-full,large-write,transfer");
    reach_all(123, &flags, &["gaps in archives", "restores to a date"]);
}

#[test]
fn a_wrong_node_stops_serving_at_the_first_checkpoint() {
    let flags = "--only flip-value --load tickets --seconds 10";
    reach_all(1, flags, &["nodes outvoted"]);
}

#[test]
fn a_wrong_row_does_not_reach_the_archive() {
    let flags = with_backup("restore-moment,flip-value");
    reach_all(208, &flags, &["wrong rows", "entries archived in time"]);
}

#[test]
fn moments_within_entries_and_transactions_are_restored() {
    let flags = with_backup("restore-moment");
    reach_all(1, &flags, &["restores to a call of a transaction"]);
    reach_all(1, &flags, &["restores to a part of an entry"]);
}

#[test]
fn an_archive_survives_a_wrong_clock_lost_objects_and_a_clone() {
    let flags = with_backup("wrong-clock-at-start,slow-verify,lost-objects,cloned-node");
    let situations = [
        "starts with a wrong clock",
        "verifications overtaken",
        "lost moments reported",
        "reverted disks refused",
        "branches verified",
        "spliced archives refused",
    ];
    reach_all(11, &flags, &situations);
}
