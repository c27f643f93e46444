//! A copy of the machine applies the same entries with the same results, records each call, and leaves the machine
//! and its disk unchanged.

use std::cell::Cell;

use crate::common::{Disk, Log, code, component, engine, hostile, integer};
use hostd_machine::{
    Budget, CallRecord, Called, Input, Machine, Position, Query, QueryTime, Replay, Subject,
    TurnEnds,
};
use hostd_protocol::migration::UpgradeOptions;
use hostd_protocol::{Command, Outcome, RejectionCode, Reply};
use tracing::{Event, Metadata, Subscriber, span};

fn tally() -> Vec<u8> {
    component("tests/fixtures/tally")
}

/// A machine that has applied a log, and the outcomes.
fn machine(disk: &Disk, log: &Log) -> (Machine, Vec<Outcome>) {
    let mut machine = Machine::open(engine(), disk.clone()).unwrap();
    let mut outcomes = Vec::new();
    for (index, entry) in log.0.iter().enumerate() {
        let applied = machine
            .apply(position(index), Input::Entry(entry.clone()))
            .unwrap();
        outcomes.extend(applied.outcomes);
        if let Some(job) = applied.flush {
            machine.flushed(job.run().unwrap());
        }
    }
    machine.publish();
    (machine, outcomes)
}

fn position(index: usize) -> Position {
    Position {
        term: 1,
        index: index as u64,
    }
}

/// Applies the entries that the replay does not have yet.
fn play(replay: &mut Replay, log: &Log, until: usize) -> (Vec<Outcome>, Vec<CallRecord>) {
    let start = replay
        .position()
        .map_or(0, |position| position.index as usize + 1);
    let (mut outcomes, mut calls) = (Vec::new(), Vec::new());
    for (index, entry) in log.0[..until].iter().enumerate().skip(start) {
        let input = Input::Entry(entry.clone());
        let (applied, records) = replay.apply(position(index), input).unwrap();
        outcomes.extend(applied.outcomes);
        calls.extend(records);
    }
    (outcomes, calls)
}

fn log() -> Log {
    let mut log = Log::bootstrapped(vec![tally()]);
    log.calls(2_000_000, &["count a 1", "count b 2"])
        .checkpoint(3_000_000)
        .calls(4_000_000, &["count a 10", "count nobody", "wake-at 1"])
        .checkpoint(5_000_000)
        .checkpoint(6_000_000)
        .calls(7_000_000, &["count a 100", "drop-name b", "calls"]);
    log.batch(9_000_000, vec![hostd_protocol::Command::Wake]);
    log
}

#[test]
fn ownership_checks_add_breaches_to_a_replay_and_change_nothing_else() {
    let vault = r#"{"id":1,"owner":"ada","label":"gold","count":3,"price":"1","ratio":0,"at":"2024-05-06T07:08:09Z","day":"2024-02-29",
        "token":"123e4567-e89b-42d3-a456-426614174000","blob":"","colour":"red","is_public":false,"is_locked":true,"pin":""}"#;
    let store = format!("store {}", vault.replace(char::is_whitespace, ""));
    let mut commands = [&store, "send 1 news", "destroy 1"].map(crate::common::call);
    for command in &mut commands[1..] {
        if let Command::Call { principal, .. } = command {
            *principal = "default".into();
        }
    }
    let mut log = Log::bootstrapped(vec![component("tests/fixtures/vaults")]);
    log.batch(2_000_000, commands.into());
    let (machine, _) = machine(&Disk::default(), &log);
    let [mut checked, plain] =
        [Some(hostd_machine::OwnershipChecks::default()), None].map(|checks| {
            let mut replay = machine.replay_source().begin(0).unwrap();
            replay.check_ownership(checks);
            play(&mut replay, &log, log.0.len())
        });
    let breaches = checked.1.iter_mut().flat_map(|it| it.breaches.drain(..));
    let names: Vec<_> = breaches.map(|it| it.name()).collect();
    assert_eq!(names, ["send shows vaults", "destroy deletes vaults"]);
    assert_eq!(checked, plain);
}

#[test]
fn a_replay_does_what_the_machine_did_and_changes_nothing() {
    let (disk, log) = (Disk::default(), log());
    // There are two older checkpoints than the one on disk, as can be in a copy of a node's files.
    let first = log.0.len() - 5;
    let durable = Log(log.0[..first].to_vec());
    let (stopped, _) = machine(&disk, &durable);
    drop(stopped);
    let fresh = Disk::default();
    let (_, expected) = machine(&fresh, &log);

    let opened = Machine::open(engine(), disk.clone()).unwrap();
    let before = opened.durable().clone();
    let mut replay = opened.replay_source().begin(u64::MAX).unwrap();
    let (outcomes, calls) = play(&mut replay, &log, log.0.len());
    assert_eq!(outcomes, expected[expected.len() - outcomes.len()..]);
    assert!(outcomes.len() == 7, "{outcomes:?}");

    // What each call did.
    let names: Vec<_> = calls.iter().map(|call| call.called.clone()).collect();
    assert!(
        names.contains(&Called::Timer(b"woken".to_vec())),
        "{names:?}"
    );
    let dropped = calls
        .iter()
        .find(|call| matches!(&call.called, Called::Command { name, .. } if name == "drop-name"))
        .unwrap();
    assert_eq!(dropped.plugin.as_deref(), Some("tally"));
    assert_eq!(dropped.version, "1.0.0");
    assert!(dropped.fuel > 0);
    let [change] = dropped.writes.as_slice() else {
        panic!("{:?}", dropped.writes);
    };
    assert_eq!(change.subject, Subject::Key);
    assert_eq!(change.value, None);
    let refused = calls.iter().find(|call| call.outcome.is_err()).unwrap();
    assert!(refused.writes.is_empty());

    // The state as it is now can be asked.
    let total = replay
        .view()
        .query(None, "total", &[b"a".to_vec().into()], Budget::Full)
        .unwrap();
    assert_eq!(total, Ok(Reply::Integer(111)));
    drop(replay);

    // The machine itself is unchanged.
    assert_eq!(opened.position().unwrap().index as usize, first - 1);
    drop(opened);
    let again = Machine::open(engine(), disk.clone()).unwrap();
    assert_eq!(again.position().unwrap().index as usize, first - 1);
    let total = again
        .views()
        .latest()
        .query(None, "total", &[b"a".to_vec().into()], Budget::Full)
        .unwrap();
    assert_eq!(total, Ok(Reply::Integer(1)));
    assert_eq!(again.durable(), &before);
}

#[test]
fn another_version_takes_over_only_in_the_replay() {
    let (disk, log) = (Disk::default(), log());
    let (opened, _) = machine(&disk, &log);
    for (fixture, version) in [("tally-keys", "2.0.0"), ("tally-steps", "3.0.0")] {
        let other = component(&format!("tests/fixtures/{fixture}"));
        let mut replay = opened.replay_source().begin(u64::MAX).unwrap();
        let told = replay
            .take_over(&other, UpgradeOptions::default())
            .unwrap()
            .unwrap();
        assert!(
            told.starts_with("takes over after a migration that cannot be undone"),
            "{told}"
        );
        let view = replay.view();
        assert_eq!(
            view.query(None, "version", &[], Budget::Full).unwrap(),
            Ok(Reply::Text(version.into()))
        );
        // The new version has its own state, made from the one at the checkpoint.
        assert_eq!(
            view.query(None, "total", &[b"a".to_vec().into()], Budget::Full)
                .unwrap(),
            Ok(Reply::Integer(11))
        );
        let running = opened
            .views()
            .latest()
            .catalogue()
            .version("tally")
            .unwrap();
        assert_eq!(running.0, "1.0.0");
    }
    let mut replay = opened.replay_source().begin(u64::MAX).unwrap();
    let refused = replay
        .take_over(b"nothing that runs", UpgradeOptions::default())
        .unwrap();
    assert!(refused.is_err());
}

#[test]
fn a_machine_that_records_calls_keeps_memory_as_a_node_does() {
    let mut log = log();
    log.calls(10_000_000, &["calls"]);
    let mut machine = Machine::open(engine(), Disk::default()).unwrap();
    let (sender, calls) = std::sync::mpsc::channel();
    machine.record(Box::new(move |call| drop(sender.send(call))));
    for (index, entry) in log.0.iter().enumerate() {
        let applied = machine
            .apply(position(index), Input::Entry(entry.clone()))
            .unwrap();
        if let Some(job) = applied.flush {
            machine.flushed(job.run().unwrap());
        }
    }
    let calls: Vec<CallRecord> = calls.try_iter().collect();
    let last = calls
        .iter()
        .rfind(|call| matches!(&call.called, Called::Command { name, .. } if name == "calls"))
        .unwrap();
    // The command counts in memory, and has run once since the last checkpoint.
    assert_eq!(last.outcome, Ok(Reply::Integer(2)));
}

#[test]
fn the_last_checkpoints_are_held_until_their_log_is_purged() {
    let (disk, log) = (Disk::default(), log());
    let (opened, _) = machine(&disk, &log);
    let total = |replay: &Replay| {
        let name = [b"a".to_vec().into()];
        replay.view().query(None, "total", &name, Budget::Full)
    };
    let replay_source = opened.replay_source();
    // Before the bootstrap, and at each of the three checkpoints.
    let begins = |from| {
        replay_source
            .begin(from)
            .unwrap()
            .position()
            .map(|at| at.index)
    };
    assert_eq!(begins(0), None);
    assert_eq!(
        [begins(3), begins(5), begins(99)],
        [Some(2), Some(4), Some(5)]
    );
    assert_eq!(begins(2), None);
    let early = replay_source.begin(3).unwrap();
    assert_eq!(total(&early).unwrap(), Ok(Reply::Integer(1)));
    // Every starting point leads to the same result.
    for from in [0, 3, 5, 6] {
        let mut replay = replay_source.begin(from).unwrap();
        play(&mut replay, &log, log.0.len());
        assert_eq!(total(&replay).unwrap(), Ok(Reply::Integer(111)));
    }
    replay_source.forget_before(4);
    assert_eq!(begins(0), Some(4));
    replay_source.forget_before(99);
    assert_eq!(begins(0), Some(5));
}

thread_local! {
    /// Messages of plugins that this thread has logged.
    static MESSAGES: Cell<usize> = const { Cell::new(0) };
}

/// Counts the messages of plugins. All tests of this program share it, so each looks at its own thread.
struct Messages;

impl Subscriber for Messages {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "plugin"
    }

    fn event(&self, _event: &Event<'_>) {
        MESSAGES.set(MESSAGES.get() + 1);
    }

    fn new_span(&self, _span: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _span: &span::Id, _values: &span::Record<'_>) {}

    fn record_follows_from(&self, _span: &span::Id, _follows: &span::Id) {}

    fn enter(&self, _span: &span::Id) {}

    fn exit(&self, _span: &span::Id) {}
}

#[test]
fn a_command_that_runs_again_logs_no_messages() {
    tracing::subscriber::set_global_default(Messages).unwrap();
    let mut log = Log::bootstrapped(vec![hostile(), component("tests/fixtures/scripted")]);
    log.calls(2_000_000, &["panic"]);
    let (opened, outcomes) = machine(&Disk::default(), &log);
    assert!(outcomes.last().unwrap().is_err());
    assert_eq!(MESSAGES.get(), 1);

    let mut replay = opened.replay_source().begin(0).unwrap();
    let (_, calls) = play(&mut replay, &log, log.0.len());
    assert_eq!(calls.len(), 1);
    assert_eq!(MESSAGES.get(), 1);

    // It logs a message and asks for the time. It has no answer before the time is logged.
    let steps = [[28, 0, 1, b'm', 19].to_vec().into()];
    let view = opened.views().latest();
    let ask = |time| {
        let query = Query {
            principal: "test",
            claims: None,
            plugin: Some("scripted"),
            command: "read",
            arguments: &steps,
        };
        let answer = view.query_at(time, query, Budget::Full);
        answer.unwrap()
    };
    assert_eq!(ask(QueryTime::UpTo(3_000_000)), None);
    assert_eq!(MESSAGES.get(), 1);
    assert!(ask(QueryTime::At(3_000_000)).unwrap().0.is_ok());
    assert_eq!(MESSAGES.get(), 2);
    // It logs a message and does not end. One more message names the line at which it is stopped.
    let steps = [[28, 0, 1, b'm', 228].to_vec().into()];
    for (budget, logged) in [(Budget::Short, 2), (Budget::Full, 4)] {
        let stopped = view.query(Some("scripted"), "read", &steps, budget);
        assert_eq!(code(&stopped.unwrap()), &RejectionCode::FuelExhausted);
        assert_eq!(MESSAGES.get(), logged);
    }
}

#[test]
fn a_replay_can_end_its_turns_where_one_with_other_costs_has() {
    let wake = |kind: &str, ends: Option<TurnEnds>| {
        let mut log = Log::bootstrapped(vec![hostile()]);
        for id in 0..2 {
            log.calls(2_000_000, &[&format!("timer {kind}-{id} 0")]);
        }
        let (machine, _) = machine(&Disk::default(), &log);
        log.batch(9_000_000, vec![Command::Wake]);
        let mut replay = machine.replay_source().begin(0).unwrap();
        if let Some(ends) = ends {
            replay.end_turns_at(ends);
        }
        let (outcomes, _) = play(&mut replay, &log, log.0.len());
        (integer(outcomes.last().unwrap()), replay.turn_ends())
    };
    let [cheap, costly] = ["early", "forever"].map(|kind| wake(kind, None));
    assert_eq!([cheap.0, costly.0], [2, 1]);
    assert_eq!(wake("early", Some(costly.1)).0, 1);
    assert_eq!(wake("forever", Some(cheap.1)).0, 2);
}
