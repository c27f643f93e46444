//! Transactions: either all calls of a group run, or none of them does.

use crate::common::{Log, Rig, call, call_once, code, component, hostile, integer, rig_with};
use hostd_protocol::{
    Batch, Command, Entry, Limits, Outcome, PluginChange, PolicyChange, RejectionCode, Reply,
    SeenKey,
};

fn rig() -> Rig {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![component("plugins/kv"), hostile()]));
    rig
}

fn see(rig: &Rig, key: &str) -> SeenKey {
    let view = rig.machine.views().latest();
    let seen = view.see(0, key.as_bytes()).expect("the state can be read");
    seen.expect("kv shows its keys")
}

/// The outcome of the transaction command, and those of its calls.
fn together(rig: &mut Rig, time: u64, seen: Vec<SeenKey>, lines: &[&str]) -> Vec<Outcome> {
    let mut commands = vec![Command::Transaction {
        principal: "test".into(),
        calls: lines.len() as u32,
        seen,
    }];
    commands.extend(lines.iter().map(|line| call(line)));
    // The command after a transaction runs in any case.
    commands.push(call("kv.incr behind"));
    let entry = Entry::Batch(Batch {
        time,
        seed: [9; 16],
        commands,
    });
    let mut outcomes = rig.apply(&entry).outcomes;
    assert!(matches!(outcomes.pop(), Some(Ok(Reply::Integer(_)))));
    outcomes
}

#[test]
fn a_rejected_call_does_not_undo_the_others() {
    let mut rig = rig();
    let lines = ["kv.set a 1", "kv.get a", "hostile.reject", "kv.incr a"];
    let outcomes = together(&mut rig, 2_000_000, vec![], &lines);
    assert_eq!(outcomes[0], Ok(Reply::Ok));
    assert_eq!(outcomes[2], Ok(Reply::Bytes(b"1".to_vec())));
    assert_eq!(code(&outcomes[3]), &RejectionCode::Rejected("NOPE".into()));
    assert_eq!(integer(&outcomes[4]), 2);
}

#[test]
fn nothing_runs_when_one_call_cannot() {
    let mut rig = rig();
    for (line, expected) in [
        ("kv.nothing", RejectionCode::UnknownCommand),
        ("kv.incr", RejectionCode::WrongArity),
    ] {
        let outcomes = together(&mut rig, 2_000_000, vec![], &["kv.set a 1", line]);
        assert_eq!(code(&outcomes[0]), &expected);
        assert!(outcomes[1].is_err() && outcomes[2].is_err());
    }
    let allow = |line: &str| Command::Policy {
        principal: "root".into(),
        change: PolicyChange::Allow(vec![line.parse().unwrap()]),
    };
    rig.command(3_000_000, allow("test write /a")).unwrap();
    let outcomes = together_as_is(&mut rig, &["kv.set /a 1", "kv.set /b 1"]);
    assert!(outcomes.iter().all(Result::is_err), "{outcomes:?}");
    assert_eq!(code(&outcomes[0]), &RejectionCode::PermissionDenied);
    let outcomes = together_as_is(&mut rig, &["kv.set /a 1", "kv.set /a/b 1"]);
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
}

fn together_as_is(rig: &mut Rig, lines: &[&str]) -> Vec<Outcome> {
    let mut commands = vec![Command::Transaction {
        principal: "test".into(),
        calls: lines.len() as u32,
        seen: vec![],
    }];
    commands.extend(lines.iter().map(|line| call(line)));
    let entry = Entry::Batch(Batch {
        time: 4_000_000,
        seed: [9; 16],
        commands,
    });
    rig.apply(&entry).outcomes
}

#[test]
fn nothing_runs_when_a_key_was_written_since_it_was_seen() {
    let mut rig = rig();
    rig.call(2_000_000, "kv.set a 1").unwrap();
    let (there, absent) = (see(&rig, "a"), see(&rig, "b"));
    assert_eq!((there.written.len(), absent.written.len()), (1, 0));
    let both = || vec![there.clone(), absent.clone()];
    let mut runs = |time, before: &str| {
        rig.call(time, before).unwrap();
        let outcomes = together(&mut rig, time + 10, both(), &["kv.get a"]);
        let begun = outcomes[0].clone().unwrap() == Reply::Ok;
        assert_eq!(outcomes[1].is_ok(), begun);
        begun
    };
    assert!(runs(3_000_000, "kv.set other 1"));
    assert!(!runs(4_000_000, "kv.set b 1"));
    // The key is absent again, but it was written since.
    assert!(!runs(5_000_000, "kv.del b"));
    // Writing the same value again counts as a change, as in Redis.
    assert!(!runs(6_000_000, "kv.set a 1"));
    assert!(!runs(7_000_000, "kv.del a"));
}

#[test]
fn a_key_past_its_deadline_has_changed() {
    let mut rig = rig();
    rig.call(2_000_000, "kv.set lease me PX 5").unwrap();
    let seen = see(&rig, "lease");
    let held = vec![seen.clone()];
    let outcomes = together(&mut rig, 6_000_000, held, &["kv.incr done"]);
    assert_eq!(outcomes[0], Ok(Reply::Ok));
    // No `Wake` entry was logged in between.
    let outcomes = together(&mut rig, 7_000_001, vec![seen], &["kv.incr done"]);
    assert_eq!(outcomes[0], Ok(Reply::Nil));
}

#[test]
fn a_key_that_was_created_and_removed_is_noticed_after_a_restart() {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![component("plugins/kv")]));
    let seen = see(&rig, "lock");
    rig.call(2_000_000, "kv.set lock b").unwrap();
    rig.call(3_000_000, "kv.del lock").unwrap();
    rig.checkpoint(4_000_000);
    let mut rig = rig.restart();
    let outcomes = together(&mut rig, 5_000_000, vec![seen], &["kv.incr a"]);
    assert_eq!(outcomes[0], Ok(Reply::Nil));
    let now = see(&rig, "lock");
    let outcomes = together(&mut rig, 6_000_000, vec![now], &["kv.incr a"]);
    assert_eq!(outcomes[0], Ok(Reply::Ok));
}

#[test]
fn a_checkpoint_does_not_change_a_watched_key() {
    let mut rig = rig();
    rig.call(2_000_000, "kv.set a 1").unwrap();
    let seen = see(&rig, "a");
    rig.checkpoint(3_000_000);
    assert_eq!(see(&rig, "a").written, seen.written);
    let outcomes = together(&mut rig, 4_000_000, vec![seen.clone()], &["kv.incr a"]);
    assert_eq!(integer(&outcomes[1]), 2);
    let outcomes = together(&mut rig, 5_000_000, vec![seen], &["kv.incr a"]);
    assert_eq!(outcomes[0], Ok(Reply::Nil));
}

#[test]
fn a_client_without_read_access_does_not_learn_whether_a_key_changed() {
    let mut rig = rig();
    let seen = see(&rig, "/b");
    let allow = Command::Policy {
        principal: "root".into(),
        change: PolicyChange::Allow(vec!["test write /a".parse().unwrap()]),
    };
    rig.command(3_000_000, allow).unwrap();
    let begun = rig.command(
        4_000_000,
        Command::Transaction {
            principal: "test".into(),
            calls: 0,
            seen: vec![seen],
        },
    );
    assert_eq!(code(&begun), &RejectionCode::PermissionDenied);
}

#[test]
fn a_key_that_no_plugin_shows_cannot_be_watched() {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![hostile()]));
    assert_eq!(rig.machine.views().latest().see(0, b"a").unwrap(), None);
}

#[test]
fn the_fuel_of_a_transaction_is_bounded() {
    let mut rig = rig_with(Limits {
        fuel_per_command: 1_000_000,
        ..Limits::default()
    });
    let outcomes = together_as_is(&mut rig, &["spin 40000"; 60]);
    assert!(outcomes[1].is_ok(), "{outcomes:?}");
    assert_eq!(code(&outcomes[60]), &RejectionCode::FuelExhausted);
    // A single call may use as much fuel as before.
    rig.call(5_000_000, "spin 40000").unwrap();
    let change = PluginChange::Limit {
        plugin: Some("hostile".into()),
        values: vec![("fuel_per_command".into(), Some(100_000_000))],
    };
    let principal = "test".into();
    rig.command(6_000_000, Command::Plugin { principal, change })
        .unwrap();
    let outcomes = together_as_is(&mut rig, &["spin 40000"; 60]);
    assert!(outcomes[60].is_ok(), "{outcomes:?}");
}

#[test]
fn a_deadline_counts_although_more_timers_are_due_than_fire_at_once() {
    let limits = Limits {
        timers_per_wake: 10,
        ..Limits::default()
    };
    let mut rig = Rig::new();
    rig.follow(&Log::with_limits(
        vec![component("plugins/kv"), hostile()],
        limits,
    ));
    rig.call(2_000_000, "hostile.storm 24").unwrap();
    rig.call(3_000_000, "kv.set lease me PX 1").unwrap();
    let seen = see(&rig, "lease");
    let mut begin =
        |time| together(&mut rig, time, vec![seen.clone()], &["kv.incr done"]).swap_remove(0);
    for time in [5_000_000, 6_000_000] {
        assert_eq!(code(&begin(time)), &RejectionCode::Busy);
    }
    assert_eq!(begin(7_000_000), Ok(Reply::Nil));
}

#[test]
fn removed_rows_that_no_plugin_shows_stop_no_transaction() {
    let mut rig = rig();
    let absent = see(&rig, "absent");
    // Each command removes the row with the earlier deadline, and keeps the key.
    for number in 0..3_000 {
        rig.call(2_000_000 + number, "kv.set lease me EX 60")
            .unwrap();
    }
    let outcomes = together(&mut rig, 3_000_000, vec![absent], &["kv.incr done"]);
    assert_eq!(outcomes[0], Ok(Reply::Ok));
}

#[test]
fn after_a_plugin_was_replaced_every_key_counts_as_changed() {
    let mut rig = rig();
    let absent = see(&rig, "absent");
    let remove = Command::Plugin {
        principal: "root".into(),
        change: PluginChange::Remove {
            plugin: "kv".into(),
            purge: true,
        },
    };
    rig.command(2_000_000, remove).unwrap();
    let install = Command::Install {
        principal: "root".into(),
        component: component("plugins/kv"),
    };
    rig.command(3_000_000, install).unwrap();
    let outcomes = together(&mut rig, 4_000_000, vec![absent], &["kv.incr done"]);
    assert_eq!(outcomes[0], Ok(Reply::Nil));
    let absent = see(&rig, "absent");
    let outcomes = together(&mut rig, 5_000_000, vec![absent], &["kv.incr done"]);
    assert_eq!(outcomes[0], Ok(Reply::Ok));
}

#[test]
fn a_transaction_begins_with_room_for_what_it_writes() {
    let limits = Limits {
        overlay_bytes_max: 1 << 20,
        ..Limits::default()
    };
    let mut rig = Rig::new();
    rig.follow(&Log::with_limits(vec![component("plugins/kv")], limits));
    // The plugin's component takes as much as there is room for.
    rig.checkpoint(1_000_000);
    let value = "x".repeat(1_000);
    let fill = |rig: &mut Rig, from: u64| {
        let mut written = from..from + 600;
        written.all(|number| {
            let line = format!("kv.set {number} {value}");
            rig.call(2_000_000 + number, &line).is_ok()
        })
    };
    assert!(fill(&mut rig, 0));
    let outcomes = together(&mut rig, 3_000_000, vec![], &["kv.incr a", "kv.incr b"]);
    assert!(outcomes.iter().all(Result::is_err), "{outcomes:?}");
    assert_eq!(code(&outcomes[0]), &RejectionCode::NoSpace);
    // A single call still has room.
    rig.call(4_000_000, "kv.incr a").unwrap();
    rig.checkpoint(5_000_000);
    let outcomes = together(&mut rig, 6_000_000, vec![], &["kv.incr a", "kv.incr b"]);
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
}

#[test]
fn a_session_lets_all_calls_of_a_transaction_run_or_none() {
    // The cluster version, the session's window, whether the first number is used up, and how many of the two calls run.
    for (cluster_version, session_window, is_used, expected) in [
        (12, 2, false, 2),
        (12, 1, false, 0),
        (12, 2, true, 0),
        (11, 1, false, 1),
    ] {
        let limits = Limits {
            session_window,
            ..Limits::default()
        };
        let mut rig = Rig::new();
        rig.follow(
            &Log::with_limits(vec![component("plugins/kv")], limits)
                .with_cluster_version(cluster_version),
        );
        let principal = "test".to_owned();
        let session = integer(&rig.command(2_000_000, Command::OpenSession { principal })) as u64;
        if is_used {
            rig.command(3_000_000, call_once("nothing", session, 1))
                .unwrap_err();
        }
        let begin = Command::Transaction {
            principal: "test".into(),
            calls: 2,
            seen: vec![],
        };
        let calls = [1, 2].map(|sequence| call_once("kv.incr a", session, sequence));
        let outcomes = rig
            .apply(&Entry::Batch(Batch {
                time: 4_000_000,
                seed: [9; 16],
                commands: [begin].into_iter().chain(calls).collect(),
            }))
            .outcomes;
        let ran = integer(&rig.call(5_000_000, "kv.incrby a 0"));
        assert_eq!(ran, expected, "{outcomes:?}");
        if expected == 0 {
            assert_eq!(code(&outcomes[0]), &RejectionCode::Busy);
        }
    }
}
