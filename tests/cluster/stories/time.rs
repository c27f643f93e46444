//! Deadlines last as long as they were set to, even if clocks are wrong, and reads see time pass.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Clocks, Cluster, WAIT_TIMEOUT, wait_for};

use crate::support::{Resp, http, story};

const HOUR_MS: i64 = 3_600_000;

/// Runs a story with a cluster whose nodes each have their own wall clock.
fn story_with_clocks(tell: impl FnOnce(&mut Cluster, &Clocks) -> Result<()>) {
    let directory = tempfile::tempdir().expect("there is room");
    let Some(clocks) = Clocks::or_skip(directory.path()) else {
        return;
    };
    story(0, |cluster| {
        for id in 1..=3 {
            let mut launch = cluster.launch_joining(id)?;
            launch.through = clocks.through(id)?;
            cluster.start(launch)?;
        }
        cluster.wait_voters(3)?;
        tell(cluster, &clocks)
    });
}

fn lead(cluster: &Cluster, id: u64) -> Result<()> {
    let hostctl = cluster.hostctl();
    hostctl.ok(["member", "transfer", &id.to_string()])?;
    wait_for("it leads", WAIT_TIMEOUT, || {
        cluster.wait_leader().is_ok_and(|leader| leader == id)
    })?;
    Ok(())
}

/// Takes a lock for this long, waits until it is free, and returns how long that took.
fn held_for(client: &mut Resp, milliseconds: u64) -> Result<Duration> {
    let time = milliseconds.to_string();
    let taken = Instant::now();
    let answer = client.ask(&["SET", "lock", "one", "NX", "PX", &time])?;
    ensure!(answer == "+OK", "{answer}");
    while client.ask(&["SET", "lock", "other", "NX", "PX", "1"])? != "+OK" {
        ensure!(taken.elapsed() < WAIT_TIMEOUT, "it is never free");
        std::thread::sleep(Duration::from_millis(5));
    }
    std::thread::sleep(Duration::from_millis(5));
    Ok(taken.elapsed())
}

fn number(client: &mut Resp, command: &[&str]) -> Result<u64> {
    let answer = client.ask(command)?;
    answer.trim_start_matches(':').parse().context(answer)
}

#[test]
fn a_wrong_clock_changes_no_deadline_and_is_reported() {
    story_with_clocks(|cluster, clocks| {
        let mut client = Resp::to(cluster, 1)?;
        client.ask(&["SET", "session", "alive", "EX", "600"])?;
        clocks.set(3, HOUR_MS)?;
        for leader in [3, 1, 3] {
            lead(cluster, leader)?;
            let held = held_for(&mut client, 1_000)?;
            ensure!(held >= Duration::from_millis(990), "{held:?}");
            let session = client.ask(&["GET", "session"])?;
            ensure!(session == "\"alive\"", "{session}");
        }
        let named = "the clock of node 3 is 1.0 hours ahead";
        wait_for("status names it", WAIT_TIMEOUT, || {
            let told = cluster.hostctl().ok(["status"]);
            told.is_ok_and(|told| told.contains(named) && told.matches("the clock of").count() == 1)
        })?;
        let rows = cluster.hostctl().json(&["status"])?;
        let ahead = rows[2]["clock_ahead_ms"]
            .as_i64()
            .context("it is a number")?;
        ensure!(ahead.abs_diff(HOUR_MS) < 1_000, "{ahead}");
        let log = cluster.node(3)?.log_since_start();
        ensure!(log.contains(named), "its own log does not name it");
        clocks.set(3, 0)?;
        wait_for("it is right again", WAIT_TIMEOUT, || {
            let told = cluster.hostctl().ok(["status"]);
            told.is_ok_and(|told| !told.contains("the clock of"))
        })?;
        Ok(())
    });
}

#[test]
fn reads_see_time_pass_without_writes() {
    story(3, |cluster| {
        let mut clients = Vec::new();
        for id in cluster.ids() {
            clients.push(Resp::to(cluster, id)?);
        }
        clients[0].ask(&["SET", "session", "alive", "EX", "100"])?;
        std::thread::sleep(Duration::from_secs(3));
        for client in &mut clients {
            let left = number(client, &["TTL", "session"])?;
            ensure!((50..=97).contains(&left), "{left}");
            let left = number(client, &["PTTL", "session"])?;
            ensure!((50_000..=97_000).contains(&left), "{left}");
        }
        for round in 0..60 {
            let key = format!("short:{round}");
            clients[round % 3].ask(&["SET", &key, "v", "PX", "2"])?;
            std::thread::sleep(Duration::from_millis(3));
            for client in &mut clients {
                let there = client.ask(&["EXISTS", &key])?;
                ensure!(there == ":0", "{key} is there after its deadline");
            }
        }
        Ok(())
    });
}

#[test]
fn a_key_that_expired_before_watch_does_not_count_as_changed() {
    story(1, |cluster| {
        let mut client = Resp::to(cluster, 1)?;
        let mut other = Resp::to(cluster, 1)?;
        for round in 0..40 {
            client.ask(&["SET", "key", "v", "PX", "1"])?;
            std::thread::sleep(Duration::from_millis(2));
            client.ask(&["WATCH", "key"])?;
            // A write of another client is a change.
            let is_written = round % 4 == 0;
            if is_written {
                other.ask(&["SET", "key", "new"])?;
            }
            client.ask(&["MULTI"])?;
            client.ask(&["PING"])?;
            let ended = client.ask(&["EXEC"])?;
            let expected = if is_written { "nil" } else { "[+PONG]" };
            ensure!(ended == expected, "round {round}: {ended}");
        }
        Ok(())
    });
}

#[test]
fn dates_are_those_of_the_machine() {
    story(1, |cluster| {
        let mut client = Resp::to(cluster, 1)?;
        let now = || std::time::UNIX_EPOCH.elapsed().map(|now| now.as_secs());
        let later = (now()? + 100).to_string();
        client.ask(&["SET", "key", "v", "EXAT", &later])?;
        let left = number(&mut client, &["TTL", "key"])?;
        ensure!((50..=100).contains(&left), "{left}");
        ensure!(client.ask(&["EXPIRETIME", "key"])? == format!(":{later}"));
        let time = client.ask(&["TIME"])?;
        let seconds = time.trim_start_matches("[\"").split('"').next();
        let seconds: u64 = seconds.context("no time")?.parse()?;
        ensure!(seconds.abs_diff(now()?) <= 50, "{time}");
        let address = cluster.address(1)?;
        wait_for("metrics have the node's clock", WAIT_TIMEOUT, || {
            let page = http::ask(&address, "GET", "/metrics", &[], b"");
            let known = "hostd_clock_ahead_seconds{node=\"1\"}";
            page.is_ok_and(|page| page.text().contains(known))
        })?;
        Ok(())
    });
}
