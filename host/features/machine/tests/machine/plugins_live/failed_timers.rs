//! Timers whose handlers fail are kept, listed, retried and dropped.

use hostd_protocol::{
    Command, FailedTimer, Limits, Outcome, PluginChange, PolicyChange, RejectionCode, Reply,
    TimerAction, TimerChange, show,
};

use super::cluster::{Cluster, activate, change, result};
use crate::common::{Log, Rig, code, component, hostile, integer};

/// More timers than one step retries.
const MANY: usize = 600;

/// A cluster in which the timers with these ids have failed.
fn with_failed(ids: &[impl AsRef<str>]) -> Cluster {
    let mut cluster = Cluster::new(vec![hostile()]);
    for id in ids {
        cluster.call(&format!("timer {} 0", id.as_ref())).unwrap();
    }
    assert_eq!(wake(&mut cluster), ids.len() as i64);
    cluster
}

fn with_many_failed() -> Cluster {
    let ids: Vec<_> = (0..MANY).map(|id| format!("gated-{id:03}")).collect();
    with_failed(&ids)
}

/// Fires all timers that are due, and returns their number.
pub(super) fn wake(cluster: &mut Cluster) -> i64 {
    let fired = std::iter::repeat_with(|| integer(&cluster.one(Command::Wake)));
    fired.take_while(|fired| *fired > 0).sum()
}

/// All failed timers, read in small pages. Checks that the count agrees.
fn failed(rig: &Rig) -> Vec<FailedTimer> {
    let view = rig.machine.views().latest();
    let (mut timers, mut next) = (Vec::new(), Some(Vec::new()));
    while let Some(from) = next {
        let page = view
            .timers()
            .failed_timers(None, &from, 2)
            .unwrap()
            .unwrap();
        assert!(page.timers.len() <= 2);
        timers.extend(page.timers);
        next = page.next.map(serde_bytes::ByteBuf::into_vec);
    }
    let count: u64 = view.timers().failed_timer_counts().values().sum();
    assert_eq!(count, timers.len() as u64);
    timers
}

fn command(principal: &str, action: TimerAction, ids: Option<&[&str]>) -> Command {
    let ids = ids.map(|ids| ids.iter().map(|id| id.as_bytes().to_vec().into()).collect());
    Command::Timers {
        principal: principal.into(),
        change: TimerChange {
            action,
            plugin: "hostile".into(),
            ids,
        },
    }
}

fn act(cluster: &mut Cluster, action: TimerAction, ids: Option<&[&str]>) -> Outcome {
    cluster.one(command("admin", action, ids))
}

/// The same code with another digest: it has an empty custom section at its end.
fn next_version() -> Vec<u8> {
    [&hostile()[..], &[0, 2, 1, b'x']].concat()
}

#[test]
fn a_timer_that_traps_is_rejected_or_has_no_fuel_is_kept_over_a_restart() {
    let mut cluster = with_failed(&["panic", "reject", "forever"]);
    cluster.checkpoint();
    let timers = failed(&cluster.rig);
    let shown: Vec<_> = timers
        .iter()
        .map(|timer| format!("{} {} {}", timer.name(), timer.code, timer.attempts))
        .collect();
    let expected = [
        "forever fuel_exhausted 1",
        "panic trapped 1",
        "reject NOPE 1",
    ];
    assert_eq!(shown, expected);
    assert!(timers.iter().all(|timer| timer.due <= timer.failed));
    assert_eq!(failed(&cluster.rig.clone_by_snapshot()), timers);
    let rig = cluster.rig.restart();
    assert_eq!(failed(&rig), timers);
    assert_eq!(rig.query("due panic"), Ok(Reply::Nil));
    assert_eq!(rig.machine.views().latest().next_timer(), None);
}

#[test]
fn older_cluster_versions_keep_no_failed_timer() {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![hostile()]).with_cluster_version(11));
    rig.call(2_000_000, "timer panic 0").unwrap();
    assert_eq!(integer(&rig.command(3_000_000, Command::Wake)), 1);
    assert_eq!(failed(&rig), []);
    assert_eq!(rig.machine.views().latest().plugins().list()[0].timers, 0);
    let refused = rig.command(4_000_000, command("admin", TimerAction::Retry, None));
    assert_eq!(*code(&refused), RejectionCode::InvalidArgument);
}

#[test]
fn a_retried_timer_counts_its_attempts_and_succeeds_once() {
    let mut cluster = with_failed(&["gated-a", "gated-b"]);
    let due = failed(&cluster.rig)[0].due;
    let twice = Some(&["gated-a", "gated-a"][..]);
    assert_eq!(integer(&act(&mut cluster, TimerAction::Retry, twice)), 1);
    assert_eq!(wake(&mut cluster), 1);
    let timers = failed(&cluster.rig);
    assert_eq!((timers[0].attempts, timers[1].attempts), (2, 1));
    assert_eq!(timers[0].due, due);

    cluster.call("put gated-a open").unwrap();
    act(&mut cluster, TimerAction::Retry, twice).unwrap();
    assert_eq!(wake(&mut cluster), 1);
    assert!(show(&cluster.rig.query("get gated-a")).contains("open!"));
    // One id that has not failed refuses the whole command.
    let refused = act(
        &mut cluster,
        TimerAction::Drop,
        Some(&["gated-b", "gated-a"]),
    );
    assert_eq!(*code(&refused), RejectionCode::NotFound);
    assert_eq!(integer(&act(&mut cluster, TimerAction::Drop, None)), 1);
    assert_eq!(wake(&mut cluster), 0);
    assert_eq!(
        cluster.rig.machine.views().latest().plugins().list()[0].timers,
        0
    );
}

#[test]
fn setting_or_cancelling_a_timer_ends_its_failure() {
    let mut cluster = with_failed(&["panic", "reject"]);
    cluster.call("cancel panic").unwrap();
    cluster.call("timer reject 0").unwrap();
    assert_eq!(failed(&cluster.rig), []);
    assert_eq!(wake(&mut cluster), 1);
    assert_eq!(failed(&cluster.rig)[0].attempts, 1);
}

#[test]
fn a_rollback_runs_the_timers_that_failed_after_the_upgrade() {
    let mut cluster = Cluster::new(vec![hostile()]);
    cluster.upgrade(&next_version()).unwrap();
    cluster.call("timer gated-seat 0").unwrap();
    assert_eq!(wake(&mut cluster), 1);
    cluster.call("put gated-seat open").unwrap();
    assert_eq!(wake(&mut cluster), 0);
    assert_eq!(result(&cluster.one(activate(&hostile()))), "upgraded");
    assert_eq!(wake(&mut cluster), 1);
    assert_eq!(cluster.rig.query("woken"), Ok(Reply::Integer(1)));
    assert_eq!(failed(&cluster.rig), []);
}

#[test]
fn many_timers_are_retried_in_steps_and_once_each() {
    let mut cluster = with_many_failed();
    let count = integer(&act(&mut cluster, TimerAction::Retry, None));
    assert_eq!(count, MANY as i64);
    let first = wake(&mut cluster);
    assert!(0 < first && first < count, "{first}");
    // The sweep is part of the state.
    cluster.checkpoint();
    cluster.rig = cluster.rig.restart();
    cluster.work();
    assert_eq!(wake(&mut cluster), count - first);
    assert!(failed(&cluster.rig).iter().all(|timer| timer.attempts == 2));
}

#[test]
fn neither_a_retry_nor_an_upgrade_runs_timers_that_are_being_dropped() {
    let mut cluster = with_many_failed();
    act(&mut cluster, TimerAction::Drop, None).unwrap();
    let last = format!("gated-{:03}", MANY - 1);
    act(&mut cluster, TimerAction::Retry, Some(&[&last])).unwrap_err();
    cluster.upgrade(&next_version()).unwrap();
    cluster.work();
    assert_eq!(wake(&mut cluster), 0);
    assert_eq!(failed(&cluster.rig), []);
}

fn at_version(component: Vec<u8>, version: u32) -> Cluster {
    let log = Log::bootstrapped(vec![component]).with_cluster_version(version);
    let (mut rig, time) = (Rig::new(), 2_000_000);
    rig.follow(&log);
    Cluster { rig, log, time }
}

#[test]
fn a_removed_plugin_keeps_its_due_and_failed_timers_unless_it_is_purged() {
    for (version, purge, kept) in [(13, false, MANY), (13, true, 0), (12, false, 0)] {
        let mut cluster = at_version(hostile(), version);
        for id in 0..MANY {
            if id == MANY / 2 {
                wake(&mut cluster);
            }
            cluster.call(&format!("timer gated-{id} 0")).unwrap();
        }
        for id in 0..MANY {
            cluster.call(&format!("put gated-{id} open")).unwrap();
        }
        let plugin = "hostile".into();
        let remove = change(PluginChange::Remove { plugin, purge });
        cluster.one(remove).unwrap();
        assert_eq!(wake(&mut cluster), MANY as i64 / 2);
        cluster.work();
        cluster.checkpoint();
        cluster.rig = cluster.rig.restart();
        cluster.upgrade(&hostile()).unwrap();
        cluster.work();
        assert_eq!(wake(&mut cluster), kept as i64);
        assert_eq!(cluster.rig.query("woken"), Ok(Reply::Integer(kept as i64)));
        assert_eq!(
            cluster.rig.machine.views().latest().plugins().list()[0].timers,
            0
        );
    }
}

#[test]
fn a_timer_without_a_handler_fails_and_runs_with_a_version_that_has_one() {
    for (version, codes) in [(13, &["no_handler"][..]), (12, &[])] {
        let poll = component("tests/fixtures/poll");
        let mut cluster = at_version(poll.clone(), version);
        cluster.call("remind tea").unwrap();
        let next = component("tests/fixtures/poll-typed");
        cluster
            .upgrade(hostd_plugin_build::steps::without(&next))
            .unwrap();
        assert_eq!(wake(&mut cluster), 1);
        let timers = failed(&cluster.rig).into_iter();
        assert_eq!(timers.map(|timer| timer.code).collect::<Vec<_>>(), codes);
        cluster.one(activate(&poll)).unwrap();
        assert_eq!(wake(&mut cluster), codes.len() as i64);
        assert_eq!(failed(&cluster.rig), []);
    }
}

#[test]
fn a_handler_over_the_quota_is_postponed_for_a_while() {
    let limits = Limits {
        keys_max: 1,
        ..Limits::default()
    };
    let mut cluster = Cluster::with_limits(vec![hostile()], limits);
    cluster.call("put only key").unwrap();
    cluster.call("timer count 0").unwrap();
    let mut attempts = 0;
    while let Some(due) = cluster.rig.machine.views().latest().next_timer() {
        assert_eq!(failed(&cluster.rig), []);
        cluster.time = due;
        assert_eq!(wake(&mut cluster), 1);
        attempts += 1;
        assert!(attempts <= 7);
    }
    assert!(cluster.time > 60_000_000_000);
    let timer = failed(&cluster.rig).remove(0);
    assert_eq!((timer.code.as_str(), timer.attempts), ("no_space", 7));
}

#[test]
fn only_an_administrator_changes_failed_timers() {
    let mut cluster = with_failed(&["panic"]);
    let first_rule = Command::Policy {
        principal: "admin".into(),
        change: PolicyChange::Allow(vec![hostd_protocol::Rule {
            identity: "ada".into(),
            grant: hostd_protocol::Grant::Observe,
        }]),
    };
    cluster.one(first_rule).unwrap();
    let refused = cluster.one(command("ada", TimerAction::Drop, None));
    assert_eq!(*code(&refused), RejectionCode::PermissionDenied);
    assert_eq!(integer(&act(&mut cluster, TimerAction::Drop, None)), 1);
}
