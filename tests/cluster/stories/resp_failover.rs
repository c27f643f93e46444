//! Redis clients of a follower while the leader is lost.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use cluster_tests::{Cluster, Signal, WAIT_TIMEOUT, wait_for};

use crate::support::{Resp, story};

/// A node waits a little longer than this for a leader. If an election takes longer on a busy machine, an error is right.
const ELECTION_MAX: Duration = Duration::from_millis(2500);

/// Ways to add one to the counter `KEY`: the commands, and their answers if it then has the value `N`.
const WAYS: [(&str, &str); 5] = [
    ("INCR KEY", ":N"),
    ("INCRBY KEY 2, INCRBY KEY -1, GET KEY", ":N+1 :N \"N\""),
    ("INCR KEY, GET KEY, SET KEY:other 1", ":N \"N\" +OK"),
    (
        "MULTI, INCR KEY, GET KEY, EXEC",
        "+OK +QUEUED +QUEUED [:N \"N\"]",
    ),
    ("WATCH KEY, MULTI, INCR KEY, EXEC", "+OK +OK +QUEUED [:N]"),
];

/// Counts in one of the [`WAYS`] until it is told to stop. Each answer must have the next value.
fn count(mut client: Resp, way: usize, rounds: &AtomicU64, stop: &AtomicBool) -> Result<()> {
    let (commands, answers) = WAYS[way];
    let mut key = format!("count-{way}");
    let mut value = 0;
    while !stop.load(Ordering::Relaxed) {
        value += 1;
        let begun = Instant::now();
        client.send(commands.replace("KEY", &key).replace(", ", "\r\n") + "\r\n")?;
        let found = client.answers(commands.split(", ").count())?.join(" ");
        let expected = answers.replace("N+1", &(value + 1).to_string());
        let expected = expected.replace('N', &value.to_string());
        let errors = ["-CLUSTERDOWN", "-ERR timeout", "-BUSY"];
        let is_late =
            begun.elapsed() >= ELECTION_MAX && errors.iter().any(|error| found.contains(error));
        // Only the lost leader had the state that a read between two writes must see.
        let lacks_read = found.starts_with(&format!(":{value} -BUSY")) && found.ends_with(" +OK");
        ensure!(
            found == expected || is_late || lacks_read,
            "{commands}: {found} instead of {expected}"
        );
        if is_late {
            (key, value) = (key + "+", 0);
        }
        rounds.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

/// Runs `fault` while clients of the node `at` count in all ways. It gets a function that waits until each has gone on.
fn while_counting(
    cluster: &mut Cluster,
    at: u64,
    fault: impl FnOnce(&mut Cluster, &dyn Fn() -> Result<()>) -> Result<()>,
) -> Result<()> {
    let (rounds, stop) = (WAYS.map(|_| AtomicU64::new(0)), AtomicBool::new(false));
    let clients = WAYS.iter().map(|_| Resp::to(cluster, at));
    let clients: Vec<_> = clients.collect::<Result<_>>()?;
    thread::scope(|scope| {
        let (rounds, stop) = (&rounds, &stop);
        let start = |(way, client)| scope.spawn(move || count(client, way, &rounds[way], stop));
        let counters: Vec<_> = clients.into_iter().enumerate().map(start).collect();
        let go_on = || {
            for (rounds, counter) in rounds.iter().zip(&counters) {
                let enough = rounds.load(Ordering::Relaxed) + 10;
                wait_for("more rounds", WAIT_TIMEOUT, || {
                    rounds.load(Ordering::Relaxed) >= enough || counter.is_finished()
                })?;
            }
            Ok(())
        };
        let ended = go_on().and_then(|()| fault(cluster, &go_on));
        stop.store(true, Ordering::Relaxed);
        for counter in counters {
            counter.join().map_err(|_| anyhow!("a client panicked"))??;
        }
        ended
    })
}

/// A frozen leader still has writes when it continues, which have run at the next leader meanwhile.
#[test]
fn writes_through_a_follower_run_once_and_are_answered_although_the_leader_is_lost() {
    story(4, |cluster| {
        // Without a vote, the clients' node never becomes the leader.
        cluster.hostctl().ok(["member", "demote", "4"])?;
        cluster.wait_voters(3)?;
        while_counting(cluster, 4, |cluster, go_on| {
            for is_killed in [true, false] {
                let leader = cluster.wait_leader()?;
                if is_killed {
                    cluster.node(leader)?.kill()?;
                    go_on()?;
                    cluster.restart(leader)?;
                } else {
                    cluster.node(leader)?.signal(Signal::Stop)?;
                    go_on()?;
                    cluster.node(leader)?.signal(Signal::Continue)?;
                }
                cluster.wait_voters(3)?;
                go_on()?;
            }
            Ok(())
        })
    });
}
