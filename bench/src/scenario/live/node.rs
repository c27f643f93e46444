//! One node with its keys and their subscribers, and writes at a fixed rate.
//!
//! Writes are numbered. Write `n` sets the key `n % keys` to `n`, so a reply tells which write has caused it.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use hostd_client::Client;
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until};

use super::subscribers::{Audience, Subscriber, key};
use super::{WRITES_PER_SECOND, Writes};
use crate::cpu::{self, Meter};
use crate::options::Timing;
use crate::system::hostd::{Binaries, Hostd};
use crate::system::resp;

/// A subscriber that lacks the true value this long after the last write never gets it.
const CURRENT_WITHIN: Duration = Duration::from_mins(1);

/// A running node.
pub(super) struct Node {
    hostd: Hostd,
    client: Client,
    address: SocketAddr,
    /// The number of the last write to each key.
    values: Vec<u64>,
    subscribers: Vec<Subscriber>,
}

/// The time from sending to reply, by the numbers of writes.
type Times = HashMap<u64, Range<Instant>>;

impl Node {
    /// Starts it in `dir`, and writes each key once.
    pub(super) async fn start(binaries: &Binaries, dir: &Path, keys: usize) -> Result<Self> {
        let mut hostd = Hostd::start(&binaries.with_only("kv")?, dir, 1).await?;
        // With its plugins from the code cache, it has no memory left from compiling, in which subscribers would hide.
        hostd.kill(1)?;
        hostd.restart(1).await?;
        let (address, _) = hostd.leader_first().await?;
        let client = hostd.client().await?;
        client.prepare().await?;
        let values: Vec<u64> = (0..keys as u64).collect();
        let set = |connection: &mut resp::Connection, number: u64| {
            let (key, value) = (key(number as usize), number.to_string());
            connection.add(&[b"set", key.as_bytes(), value.as_bytes()]);
        };
        resp::for_each(address, keys as u64, 64, set, |_| Ok(0)).await?;
        Ok(Self {
            hostd,
            client,
            address,
            values,
            subscribers: Vec::new(),
        })
    }

    /// Adds this many subscribers, each of one key. Returns the node's memory for each, in KiB.
    pub(super) async fn subscribe(&mut self, audience: &mut Audience, count: usize) -> Result<f64> {
        let before = self.resident_kib().await?;
        let keys = (self.subscribers.len()..)
            .take(count)
            .map(|number| number % self.values.len());
        let added = audience.subscribe(self.address, keys.collect()).await?;
        self.subscribers.extend(added);
        Ok((self.resident_kib().await? - before) / count as f64)
    }

    /// Resident memory, once the node is idle.
    async fn resident_kib(&self) -> Result<f64> {
        cpu::settle(&self.hostd.pids()).await?;
        let process = self.hostd.processes().next().context("no node")?;
        Ok(process.memory()?.resident_kib as f64)
    }

    /// Measures writes at the fixed rate, until all subscribers have the true values.
    pub(super) async fn measure(&mut self, timing: Timing, into: &mut Writes) -> Result<()> {
        let pids = self.hostd.pids();
        cpu::settle(&pids).await?;
        self.write(timing.warmup).await?;
        self.wait_until_current().await?;
        for subscriber in &self.subscribers {
            subscriber.received().updates.clear();
        }
        let meter = Meter::start(&pids)?;
        let writes = self.write(timing.duration).await?;
        let used = meter.stop()?;
        self.wait_until_current().await?;

        into.seconds += used.elapsed.as_secs_f64();
        into.node_cpu_seconds += used.servers;
        into.replies_us
            .extend(writes.values().map(|write| micros(write.end - write.start)));
        let keys = self.values.len() as u64;
        for subscriber in &self.subscribers {
            let mut before = None;
            for (newest, arrived) in std::mem::take(&mut subscriber.received().updates) {
                // A write whose state was skipped has reached the subscriber with the next reply.
                let earlier = std::iter::successors(Some(newest), |it| it.checked_sub(keys));
                let included = earlier.take_while(|number| Some(*number) > before);
                for write in included.map_while(|number| writes.get(&number)) {
                    into.deliveries_us.push(micros(arrived - write.start));
                }
                before = Some(newest);
            }
        }
        Ok(())
    }

    /// Writes the keys in turn. A write waits only for the one before it to the same key.
    async fn write(&mut self, duration: Duration) -> Result<Times> {
        let first = self.values.iter().max().context("no key")? + 1;
        let end = first + (duration.as_secs_f64() * f64::from(WRITES_PER_SECOND)) as u64;
        let (keys, start) = (self.values.len(), Instant::now());
        let mut lanes = JoinSet::new();
        for lane in (first..end).take(keys) {
            let (client, key) = (self.client.clone(), key(lane as usize % keys));
            lanes.spawn(async move {
                let mut writes = Vec::new();
                for number in (lane..end).step_by(keys) {
                    let due = start + Duration::from_secs(number - first) / WRITES_PER_SECOND;
                    sleep_until(due.into()).await;
                    let sent = Instant::now();
                    client.call("set", [&key, &number.to_string()]).await?;
                    writes.push((number, sent..Instant::now()));
                }
                anyhow::Ok(writes)
            });
        }
        let mut writes = Times::new();
        while let Some(lane) = lanes.join_next().await {
            for (number, write) in lane?? {
                self.values[number as usize % keys] = number;
                writes.insert(number, write);
            }
        }
        Ok(writes)
    }

    /// Waits until every subscriber has the last write of its key.
    async fn wait_until_current(&self) -> Result<()> {
        let deadline = Instant::now() + CURRENT_WITHIN;
        for subscriber in &self.subscribers {
            let truth = self.values[subscriber.key];
            loop {
                let (last, error) = {
                    let received = subscriber.received();
                    (received.last, received.error.clone())
                };
                match error {
                    Some(error) => bail!("a subscriber has stopped: {error}"),
                    None if last == truth => break,
                    None => ensure!(
                        Instant::now() < deadline,
                        "a subscriber ends at {last}, and the true value is {truth}"
                    ),
                }
                sleep(Duration::from_millis(5)).await;
            }
        }
        Ok(())
    }
}

fn micros(time: Duration) -> u32 {
    u32::try_from(time.as_micros()).unwrap_or(u32::MAX)
}
