//! Kills the leader under load and measures how long no write is acknowledged.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use hostd_client::Client;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use crate::figures::Figures;
use crate::median::{median, range};
use crate::options::Options;
use crate::random::Random;
use crate::report::Report;
use crate::system::hostd::{Binaries, Hostd, NODES};
use crate::system::{Rows, key};

/// Clients that write all the time.
const CLIENTS: usize = 16;

/// A new write begins this often, whether or not the ones before have ended, so that the end of the outage is noticed at once.
const PROBE_EVERY: Duration = Duration::from_millis(5);

/// An outage that is longer is a failure.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);

/// Starts a cluster in `dir`, and kills its leader in each round.
pub(crate) async fn run(
    options: &Options,
    binaries: &Binaries,
    dir: &Path,
    report: &mut Report,
) -> Result<()> {
    let mut cluster = Hostd::start(&binaries.with(&["kv", "ticket"])?, dir, NODES).await?;
    cluster.fill(Rows::USUAL).await?;
    let (mut first_seconds, mut everybody_seconds) = (Vec::new(), Vec::new());
    for _ in 0..options.rounds() {
        let leader = cluster.leader().await?;
        let mut load = Load::start(&cluster).await?;
        sleep(Duration::from_secs(1)).await;
        let killed = Instant::now();
        cluster.kill(leader)?;
        let probed = tokio::spawn(probe(load.probe.clone()));
        let everybody = load.everybody(killed).await?;
        let probed = probed.await?.context("probe after the kill")?;
        drop(load);
        first_seconds.push(probed.duration_since(killed).as_secs_f64());
        everybody_seconds.push(everybody.as_secs_f64());
        cluster.restart(leader).await?;
    }
    let mut figures = Figures::new(Hostd::name(NODES));
    for (until, seconds) in [
        ("the next acknowledged write", first_seconds),
        ("a write of every client", everybody_seconds),
    ] {
        figures.add(format!("until {until}: median, s"), median(seconds.clone()));
        figures.add(format!("until {until}: longest, s"), range(seconds).1);
    }
    report.columns("SIGKILL of the leader", &[figures]);
    Ok(())
}

/// Clients that write all the time until dropped, and report when each write was acknowledged.
struct Load {
    tasks: JoinSet<()>,
    acknowledged: mpsc::UnboundedReceiver<(usize, Instant, Instant)>,
    probe: Client,
}

impl Load {
    async fn start(cluster: &Hostd) -> Result<Self> {
        let (sender, acknowledged) = mpsc::unbounded_channel();
        let mut tasks = JoinSet::new();
        for number in 0..CLIENTS {
            let client = cluster.client().await?;
            client.prepare().await?;
            tasks.spawn(write_on(number, client, sender.clone()));
        }
        let probe = cluster.client().await?;
        probe.prepare().await?;
        Ok(Self {
            tasks,
            acknowledged,
            probe,
        })
    }

    /// Time from `killed` until each client has had a write acknowledged that began later, or whose answer was still missing then.
    async fn everybody(&mut self, killed: Instant) -> Result<Duration> {
        let mut missing = [true; CLIENTS];
        while missing.contains(&true) {
            let next = timeout(GIVE_UP_AFTER, self.acknowledged.recv()).await;
            let Ok(Some((client, begun, ended))) = next else {
                let count = missing.iter().filter(|missing| **missing).count();
                bail!("{count} clients had no write acknowledged for {GIVE_UP_AFTER:?}");
            };
            // The dead leader's last answers may still arrive. So only writes count that began after the kill, or whose answer came
            // much later.
            let late = ended > killed + Duration::from_millis(100);
            if begun >= killed || late {
                missing[client] = false;
            }
        }
        Ok(killed.elapsed())
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.tasks.abort_all();
    }
}

async fn write_on(
    number: usize,
    client: Client,
    acknowledged: mpsc::UnboundedSender<(usize, Instant, Instant)>,
) {
    let (mut random, value) = (Random::fresh(), "x".repeat(Rows::USUAL.value_bytes));
    loop {
        let (key, begun) = (key(random.below(1_000)), Instant::now());
        if client.call("set", [&key, &value]).await.is_ok()
            && acknowledged.send((number, begun, Instant::now())).is_err()
        {
            return;
        }
    }
}

/// Begins writes until one of them is acknowledged, and returns when that was.
async fn probe(client: Client) -> Result<Instant> {
    let mut writes = JoinSet::new();
    let mut ticks = interval(PROBE_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let deadline = Instant::now() + GIVE_UP_AFTER;
    while Instant::now() < deadline {
        tokio::select! {
            _ = ticks.tick() => {
                let client = client.clone();
                writes.spawn(async move {
                    client.call("ticket", [""; 0]).await?;
                    anyhow::Ok(Instant::now())
                });
            }
            Some(written) = writes.join_next() => {
                // An error is part of the outage.
                if let Ok(Ok(when)) = written {
                    return Ok(when);
                }
            }
        }
    }
    bail!("no write was acknowledged within {GIVE_UP_AFTER:?}")
}
