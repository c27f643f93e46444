//! A migration waits for the verdict of the new version's invariants.

use std::sync::Arc;

use hostd_machine::{Scratch, View};
use hostd_protocol::migration::{MigrationChange, UpgradeOptions};
use hostd_protocol::{Command, PluginInfo, Reply, codec};

use super::accounting::{cancel, migration};
use super::cluster::{Cluster, digest, result, upload};
use crate::common::{component, integer};

const FAILURE: &str = "in the migrated data, invariant solvent is broken for accounts/2: the balance is -1. \
                       Correct that, or upgrade with --skip-invariants";

/// Its migration takes 1 from each balance.
fn next() -> Vec<u8> {
    component("tests/fixtures/audited-next")
}

fn bank(second_balance: i64) -> Cluster {
    let mut cluster = Cluster::new(vec![component("tests/fixtures/audited")]);
    cluster.call("open 1 10").unwrap();
    cluster.call(&format!("open 2 {second_balance}")).unwrap();
    cluster
}

fn view(cluster: &Cluster) -> Arc<View> {
    cluster.rig.machine.views().latest()
}

fn info(cluster: &Cluster) -> PluginInfo {
    view(cluster).plugins().list().remove(0)
}

fn balance(cluster: &Cluster, id: u64) -> i64 {
    integer(&cluster.rig.query(&format!("balance {id}")))
}

/// Migrates until no work is left, and returns the verdict.
fn migrate(cluster: &mut Cluster) -> Command {
    assert_eq!(result(&cluster.upgrade(&next())), "migrating");
    cluster.work();
    view(cluster).audits().next_work().unwrap().unwrap()
}

#[test]
fn a_migration_converts_writes_while_it_waits_also_after_a_restart() {
    let mut cluster = bank(1);
    let verdict = migrate(&mut cluster);
    cluster.checkpoint();
    cluster.rig = cluster.rig.restart();
    assert!(!view(&cluster).has_work());
    cluster.one(Command::Work).unwrap();
    cluster.call("transfer 1 2 3").unwrap();
    cluster.call("open 3 30").unwrap();
    assert_eq!([1, 2, 3].map(|id| balance(&cluster, id)), [7, 4, 30]);
    assert_eq!(cluster.one(verdict.clone()), Ok(Reply::Ok));
    assert_eq!(cluster.one(verdict), Ok(Reply::Nil));
    assert_eq!([1, 2, 3].map(|id| balance(&cluster, id)), [6, 3, 29]);
    let report = view(&cluster)
        .plugins()
        .migration_report("audited")
        .unwrap()
        .unwrap();
    assert_eq!(report.tables["accounts"].rows.after, 3);
    cluster.others_agree_after("open 4 1");
}

#[test]
fn a_broken_invariant_keeps_the_old_version() {
    let mut cluster = bank(0);
    let verdict = migrate(&mut cluster);
    cluster.one(verdict).unwrap();
    assert_eq!(info(&cluster).failed.unwrap().reason, FAILURE);
    assert_eq!((info(&cluster).state_version, balance(&cluster, 2)), (1, 0));
}

#[test]
fn the_verdict_on_a_cancelled_migration_does_not_count_for_the_next() {
    let mut cluster = bank(1);
    let stale = migrate(&mut cluster);
    let check = view(&cluster).audits().check_migration().unwrap();
    assert!(check.is_awaited(&view(&cluster)));
    cluster.one(cancel("audited")).unwrap();
    assert_eq!(cluster.one(stale.clone()), Ok(Reply::Nil));
    cluster.call("transfer 2 1 1").unwrap();
    let verdict = migrate(&mut cluster);
    assert!(!check.is_awaited(&view(&cluster)));
    assert_eq!(cluster.one(stale), Ok(Reply::Nil));
    cluster.one(verdict).unwrap();
    assert_eq!(info(&cluster).failed.unwrap().reason, FAILURE);
}

#[test]
fn invariants_can_be_skipped_before_and_during_a_migration_and_while_it_waits() {
    let options = UpgradeOptions::default().skipping_invariants(true);
    let skip = migration(MigrationChange::activate(digest(&next()), true, options));
    let skip: Command = codec::decode(&codec::encode(&skip)).unwrap();
    let moments: [fn(&mut Cluster); 3] = [
        |cluster| drop(cluster.batch(upload(&next()))),
        |cluster| drop(cluster.upgrade(&next())),
        |cluster| drop(migrate(cluster)),
    ];
    for reach in moments {
        let mut cluster = bank(0);
        reach(&mut cluster);
        cluster.one(skip.clone()).unwrap();
        cluster.checkpoint();
        cluster.rig = cluster.rig.restart();
        cluster.work();
        assert_eq!(balance(&cluster, 2), -1);
    }
}

#[test]
fn a_dry_run_has_the_verdict_of_the_upgrade() {
    for (balance, skips, failure) in [(1, false, None), (0, false, Some(FAILURE)), (0, true, None)]
    {
        let mut cluster = bank(balance);
        cluster.checkpoint();
        let mut replay = cluster.rig.machine.replay_source().begin(u64::MAX).unwrap();
        let options = UpgradeOptions::default().skipping_invariants(skips);
        let taken = replay.take_over(&next(), options).unwrap();
        assert_eq!(taken.err().map(|it| it.message).as_deref(), failure);
    }
}

#[test]
fn a_dry_run_migrates_more_rows_than_one_turn_allows_and_keeps_them_when_it_spills() {
    let mut cluster = bank(1);
    for first in (3..12_000).step_by(3_000) {
        cluster.call(&format!("open-many {first} 3000")).unwrap();
    }
    cluster.checkpoint();
    let replay = cluster.rig.machine.replay_source().begin(u64::MAX).unwrap();
    let mut replay = replay.with_scratch(Scratch::in_memory());
    let taken = replay.take_over(&next(), UpgradeOptions::default());
    assert!(taken.unwrap().unwrap().ends_with("in 13 steps"));
    replay.spill().unwrap();
    assert_eq!(replay.view().overlay_bytes(), 0);
    let checked = replay
        .view()
        .audits()
        .audit("audited")
        .unwrap()
        .finish()
        .unwrap();
    assert_eq!((checked[0].runs, checked[0].broken), (12_002, 0));
    cluster.rig = cluster.rig.restart();
    assert_eq!(balance(&cluster, 12_002), 100);
}
