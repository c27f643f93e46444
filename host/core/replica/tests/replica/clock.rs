//! The cluster's clock, with machines whose wall clocks are wrong.

use std::{sync::Arc, time::Duration};

use hostd_protocol::{Command, MemberChange, NodeId};
use hostd_replica::{Formation, Replica};
use tokio::time::Instant;

use crate::support::{
    Clocks,
    cluster::{Cluster, address, join},
    directory_of, engine, open_by, soon, until, until_voters,
};

const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;

/// Accuracy of times here: entries and messages take time.
const EXACT: Duration = Duration::from_millis(100);

/// Several nodes, each on a machine with its own clocks.
struct Machines {
    cluster: Cluster,
    clocks: Vec<Clocks>,
}

impl Machines {
    fn new(count: usize) -> Self {
        let (cluster, first) = (Cluster::paused(), Clocks::new());
        Self {
            cluster,
            clocks: (0..count).map(|_| first.beside()).collect(),
        }
    }

    fn clocks(&self, id: NodeId) -> &Clocks {
        &self.clocks[id as usize - 1]
    }

    async fn start(&self, id: NodeId) -> Replica {
        let directory = directory_of(self.cluster.root.path(), id);
        let transport = Arc::new(self.cluster.hub.transport(id, &address(id)));
        let settings = self.cluster.config(id, &directory);
        open_by(self.clocks(id), engine(), settings, &directory, transport)
            .await
            .unwrap()
    }

    /// A cluster of all machines.
    async fn form(&self) -> Vec<Replica> {
        let mut replicas = vec![self.start(1).await];
        replicas[0].form(Formation::Alone).await.unwrap();
        for id in 2..=self.clocks.len() as NodeId {
            let replica = self.start(id).await;
            replica.form(join(&[1], false)).await.unwrap();
            replicas.push(replica);
        }
        for replica in &replicas {
            until_voters(replica, self.clocks.len()).await;
            until("it knows the time", async || {
                !replica.clocks().ahead_ns.is_empty()
            })
            .await;
        }
        replicas
    }

    /// Stops all nodes and switches their machines off for a while.
    async fn switch_off(&mut self, replicas: Vec<Replica>, off: Duration) {
        for replica in &replicas {
            replica.shutdown().await;
        }
        drop(replicas);
        self.pass(off);
        for clocks in &mut self.clocks {
            *clocks = clocks.rebooted();
        }
    }

    fn pass(&self, time: Duration) {
        self.clocks[0].pass(time);
    }
}

/// The cluster's time in an entry that is logged now.
async fn time(replica: &Replica) -> u64 {
    replica.write(Command::Wake, soon()).await.unwrap().unwrap();
    replica.read_barrier(soon()).await.unwrap();
    replica.views().latest().time()
}

#[track_caller]
fn assert_near(one: u64, other: u64) {
    let apart = Duration::from_nanos(one.abs_diff(other));
    assert!(apart < EXACT, "{apart:?} apart");
}

async fn transfer(replicas: &[Replica], to: NodeId) {
    let change = MemberChange::Transfer(Some(to));
    replicas[0].change_membership(change, soon()).await.unwrap();
    let next = &replicas[to as usize - 1];
    until("it leads", async || next.leadership().borrow().here).await;
}

#[tokio::test]
async fn time_continues_at_the_same_speed_under_every_leader() {
    let machines = Machines::new(3);
    let replicas = machines.form().await;
    machines.clocks(2).set_ahead(HOUR);
    machines.clocks(3).set_ahead(-20);
    for leader in [2, 3, 1, 2] {
        transfer(&replicas, leader).await;
        machines.pass(Duration::from_mins(10));
        assert_near(time(&replicas[0]).await, machines.clocks(1).now());
    }
}

#[tokio::test]
async fn a_leader_whose_clock_stands_still_asks_the_others_before_it_answers_a_read() {
    let machines = Machines::new(3);
    let replicas = machines.form().await;
    let (leader, hub) = (&replicas[0], &machines.cluster.hub);
    leader.read_barrier(soon()).await.unwrap();
    hub.isolate(leader.id());
    let read = leader.read_barrier(Instant::now() + Duration::from_millis(300));
    read.await.unwrap_err();
}

#[tokio::test]
async fn every_node_knows_which_clocks_are_wrong() {
    let machines = Machines::new(3);
    let replicas = machines.form().await;
    machines.clocks(3).set_ahead(HOUR);
    for replica in &replicas {
        until("it is known by how much", async || {
            let ahead = replica.clocks().ahead_ns;
            let near = |node: u64, seconds: i64| {
                let nanos = seconds * 1_000_000_000;
                let found = ahead.get(&node).copied().unwrap_or(i64::MAX);
                found.abs_diff(nanos) < EXACT.as_nanos() as u64
            };
            near(1, 0) && near(2, 0) && near(3, HOUR)
        })
        .await;
    }
}

#[tokio::test]
async fn after_a_restart_the_clock_continues_even_if_the_wall_clock_is_wrong() {
    let machines = Machines::new(1);
    let mut replicas = machines.form().await;
    time(&replicas[0]).await;
    until("the clock is saved", async || machines.clocks(1).is_saved()).await;
    replicas.remove(0).shutdown().await;
    machines.clocks(1).set_ahead(30 * DAY);
    machines.pass(Duration::from_hours(1));
    let replica = machines.start(1).await;
    replica.form(Formation::Alone).await.unwrap();
    assert_near(time(&replica).await, machines.clocks(1).now());
}

#[tokio::test]
async fn after_all_machines_were_off_a_majority_decides_for_how_long() {
    let mut machines = Machines::new(3);
    let replicas = machines.form().await;
    time(&replicas[0]).await;
    machines.switch_off(replicas, Duration::from_hours(5)).await;
    machines.clocks(1).set_ahead(30 * DAY);
    let mut replicas = Vec::new();
    for id in 1..=3 {
        replicas.push(machines.start(id).await);
    }
    for replica in &replicas {
        assert_near(time(replica).await, machines.clocks(2).now());
    }
}

#[tokio::test]
async fn dates_follow_the_majority_after_a_difference_of_a_minute() {
    let machines = Machines::new(1);
    let replicas = machines.form().await;
    let (replica, clocks) = (&replicas[0], machines.clocks(1));
    time(replica).await;
    // A clock that is wrong for some seconds changes nothing.
    clocks.set_ahead(365 * DAY);
    tokio::time::sleep(Duration::from_millis(2_500)).await;
    machines.pass(Duration::from_secs(50));
    clocks.set_ahead(0);
    tokio::time::sleep(Duration::from_millis(2_500)).await;
    assert_near(replica.date(), clocks.now());
    assert_eq!(replica.views().latest().dates().correction(), 0);

    clocks.set_ahead(-30 * DAY);
    tokio::time::sleep(Duration::from_millis(2_500)).await;
    assert_eq!(replica.views().latest().dates().correction(), 0);
    machines.pass(Duration::from_mins(1));
    until("dates are corrected", async || {
        replica.views().latest().dates().correction() != 0
    })
    .await;
    let behind = |days: i64| clocks.now() - (days * DAY) as u64 * 1_000_000_000;
    machines.pass(Duration::from_secs(30));
    let half = Duration::from_nanos(replica.date().abs_diff(behind(15)));
    assert!(half < Duration::from_hours(12), "{half:?}");
    machines.pass(Duration::from_secs(30));
    assert_near(replica.date(), behind(30));
    // Deadlines do not change.
    assert_near(time(replica).await, clocks.now());
    until("it is not off any more", async || {
        replica.clocks().dates_ahead_ns.unsigned_abs() < 1_000_000_000
    })
    .await;
}
