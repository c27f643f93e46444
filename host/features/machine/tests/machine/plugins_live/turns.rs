//! Background work leaves clients their turn, and steps that keep failing are delayed.

use hostd_protocol::{Command, Limits, Reply, TimerAction, TimerChange};

use super::cluster::{Cluster, tally, tally_keys};
use crate::common::{Log, Rig, call, hostile, hostile_named, integer};

const MILLISECOND_NS: u64 = 1_000_000;

/// A cluster in which so many timers of `hostile` are due that loop, and a second plugin `healthy`.
fn with_loops(count: usize) -> Cluster {
    let mut cluster = Cluster::new(vec![hostile(), hostile_named("healthy")]);
    let timers = (0..count).map(|id| call(&format!("hostile.timer forever-{id} 0")));
    cluster.batch(timers.collect());
    cluster
}

/// The same after the three failures with which the backoff begins.
fn backing_off(count: usize) -> Cluster {
    let mut cluster = with_loops(count);
    assert_eq!([(); 4].map(|()| wake(&mut cluster)), [1, 1, 1, 0]);
    cluster
}

fn wake(cluster: &mut Cluster) -> i64 {
    integer(&cluster.one(Command::Wake))
}

fn backoffs(cluster: &Cluster) -> Vec<String> {
    let all = cluster
        .rig
        .machine
        .views()
        .latest()
        .timers()
        .backoffs(cluster.time);
    let shown = all
        .iter()
        .map(|it| format!("{} {} {}", it.plugin, it.steps, it.failures));
    shown.collect()
}

/// Lets the time pass until a timer can fire, and returns it in milliseconds.
fn wait(cluster: &mut Cluster) -> u64 {
    let next = cluster.rig.machine.views().latest().next_timer().unwrap();
    (next - std::mem::replace(&mut cluster.time, next)) / MILLISECOND_NS
}

#[test]
fn an_entry_runs_one_endless_loop_with_all_of_its_fuel() {
    let mut cluster = with_loops(3);
    cluster
        .log
        .batch(9_000_000, vec![Command::Wake, Command::Wake]);
    let (outcomes, fuel) = cluster.rig.follow(&cluster.log).remove(0);
    assert_eq!(outcomes.iter().map(integer).collect::<Vec<_>>(), [1, 0]);
    assert_eq!(fuel, [Limits::default().fuel_per_command, 0]);
}

#[test]
fn an_older_cluster_version_runs_all_loops_at_once() {
    let mut rig = Rig::new();
    let mut log = Log::bootstrapped(vec![hostile()]).with_cluster_version(13);
    for id in 0..4 {
        log.calls(2_000_000, &[&format!("timer forever-{id} 0")]);
    }
    rig.follow(&log);
    assert_eq!(integer(&rig.command(3_000_000, Command::Wake)), 4);
    assert_eq!(
        rig.machine.views().latest().timers().backoffs(3_000_000),
        []
    );
}

#[test]
fn delays_grow_and_other_plugins_keep_their_throughput() {
    let mut cluster = backing_off(6);
    assert_eq!(backoffs(&cluster), ["hostile timer:* 3"]);
    cluster.call("healthy.storm 300").unwrap();
    assert_eq!([(); 3].map(|()| wake(&mut cluster)), [256, 44, 0]);
    let pending = cluster
        .rig
        .machine
        .views()
        .latest()
        .timers()
        .pending_timers(None, &[], 10);
    assert_eq!(pending.unwrap().unwrap().timers.len(), 3);
    wait(&mut cluster);
    for delay_ms in [300, 500] {
        assert_eq!(wake(&mut cluster), 1);
        assert_eq!(wait(&mut cluster), delay_ms);
    }
}

#[test]
fn a_backoff_does_not_hold_up_a_transaction_with_watched_keys() {
    let mut cluster = backing_off(5);
    cluster
        .upgrade(&crate::common::component("plugins/kv"))
        .unwrap();
    let seen = cluster.rig.machine.views().latest().see(0, b"k").unwrap();
    let transaction = Command::Transaction {
        principal: "test".into(),
        calls: 1,
        seen: vec![seen.unwrap()],
    };
    let outcomes = cluster.batch(vec![transaction, call("kv.incr k")]);
    assert_eq!(outcomes, [Ok(Reply::Ok), Ok(Reply::Integer(1))]);
    assert_eq!(backoffs(&cluster), ["hostile timer:* 3"]);
}

#[test]
fn a_node_that_starts_during_a_backoff_fires_the_same_timers() {
    let mut cluster = backing_off(5);
    cluster.call("healthy.timer early 0").unwrap();
    assert_eq!(wake(&mut cluster), 1);
    cluster.checkpoint();
    let mut other = cluster.rig.clone_by_snapshot();
    cluster.call("healthy.timer late 0").unwrap();
    assert_eq!(wake(&mut cluster), 1);
    wait(&mut cluster);
    assert_eq!([(); 2].map(|()| wake(&mut cluster)), [1, 0]);
    cluster.checkpoint();
    other.follow(&cluster.log);
    assert_eq!(other.digest(), cluster.rig.digest());
}

#[test]
fn a_retry_or_an_upgrade_ends_a_backoff() {
    let retry = |cluster: &mut Cluster| {
        let change = TimerChange {
            action: TimerAction::Retry,
            plugin: "hostile".into(),
            ids: None,
        };
        let principal = "admin".into();
        cluster.one(Command::Timers { principal, change })
    };
    let upgrade =
        |cluster: &mut Cluster| cluster.upgrade(&[&hostile()[..], &[0, 2, 1, b'x']].concat());
    for fix in [retry, upgrade] {
        let mut cluster = backing_off(4);
        fix(&mut cluster).unwrap();
        assert!(backoffs(&cluster).is_empty());
        assert_eq!(wake(&mut cluster), 1);
    }
}

#[test]
fn after_a_success_timers_run_at_once_and_delays_begin_anew() {
    let mut cluster = backing_off(4);
    cluster.call("hostile.storm 10").unwrap();
    assert_eq!(wake(&mut cluster), 0);
    wait(&mut cluster);
    assert_eq!([(); 2].map(|()| wake(&mut cluster)), [1, 0]);
    wait(&mut cluster);
    assert_eq!(wake(&mut cluster), 10);
    assert_eq!(cluster.rig.query("hostile.woken"), Ok(Reply::Integer(10)));
    cluster.batch(vec![
        call("hostile.timer forever 0"),
        call("hostile.timer next 0"),
    ]);
    assert_eq!(wake(&mut cluster), 1);
    assert_eq!(wait(&mut cluster), 200);
}

#[test]
fn a_step_of_a_migration_ends_with_its_turn_whatever_the_limit_is() {
    let mut cluster = Cluster::with_limits(
        vec![tally()],
        Limits {
            fuel_per_command: 5_000_000_000,
            ..Limits::default()
        },
    );
    cluster.call("fill slow 0 12").unwrap();
    cluster.upgrade(&tally_keys()).unwrap();
    cluster.one(Command::Work).unwrap();
    let migration = cluster.info().migration.expect("it goes on");
    assert!((1..12).contains(&migration.keys), "{migration:?}");
    cluster.work();
    assert_eq!(cluster.version(), Ok(Reply::Text("2.0.0".into())));
    assert_eq!(integer(&cluster.total("slow11")), 1);
}
