//! Measures the resident memory of nodes: with an empty state, and during many writes to few keys.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use serde::Serialize;
use tokio::time::sleep;

use crate::channel::Channel;
use crate::cpu;
use crate::load::{self, Lane};
use crate::options::Options;
use crate::progress::say;
use crate::random::Random;
use crate::shape::Shape;
use crate::system::hostd::{Binaries, Hostd, Via};
use crate::system::resp::{Connection, RespReply};
use crate::system::{Rows, Work, key};

/// Keys that are written again and again.
const KEYS: u64 = 1_000;

/// Parts of the load; memory is measured after each.
const PARTS: u64 = 10;

/// The results in MiB, of the node that uses most.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Memory {
    /// With an empty state, at rest.
    pub(crate) empty_mib: f64,
    /// Writes.
    pub(crate) commands: u64,
    /// Memory of the largest node after each tenth of the writes.
    pub(crate) series_mib: Vec<f64>,
    /// Some seconds after the last write.
    pub(crate) after_mib: f64,
    /// The peak.
    pub(crate) peak_mib: f64,
}

impl Memory {
    /// Growth from the second tenth of the writes to the last. By the second tenth, buffers and caches are full and the first
    /// checkpoints are done.
    pub(crate) fn growth_mib(&self) -> f64 {
        match self.series_mib[..] {
            [_, first, .., last] => last - first,
            _ => 0.0,
        }
    }
}

/// Starts a cluster in `dir` and writes.
pub(crate) async fn run(options: &Options, binaries: &Binaries, dir: &Path) -> Result<Memory> {
    let usual = if options.quick { 100_000 } else { 1_000_000 };
    let commands = options.memory_writes.unwrap_or(usual);
    let shape = options.shapes.first().copied().unwrap_or(Shape::PIPELINED);
    let channel = match options.channels[..] {
        [channel @ (Channel::RESP | Channel::QUIC)] => channel,
        [_, ..] if options.scenarios.len() == 1 => bail!("--protocol must be either quic or resp"),
        _ => Channel::QUIC,
    };
    say(&format!("memory over {commands} writes, {channel} {shape}"));
    let cluster = Hostd::start(binaries, dir, options.nodes[0]).await?;
    let pids = cluster.pids();
    cpu::settle(&pids).await?;
    let (empty_mib, _) = largest(&cluster)?;

    let series_mib = if channel == Channel::RESP {
        let (leader, _) = cluster.leader_first().await?;
        let mut lanes = Vec::new();
        for _ in 0..shape.clients {
            lanes.push(Writer {
                connection: Connection::open(leader).await?,
                in_flight: shape.in_flight,
                random: Random::fresh(),
            });
        }
        write(&cluster, lanes, commands.div_ceil(shape.in_flight as u64)).await?
    } else {
        let lanes = cluster.lanes(Work::Set, shape, 8, Via::Leader, KEYS);
        write(&cluster, lanes.await?, commands).await?
    };
    cpu::settle(&pids).await?;
    let (after_mib, peak_mib) = largest(&cluster)?;
    Ok(Memory {
        empty_mib,
        commands,
        series_mib,
        after_mib,
        peak_mib,
    })
}

/// A client of the Redis protocol, whose request is a whole pipeline.
struct Writer {
    connection: Connection,
    in_flight: usize,
    random: Random,
}

impl Lane for Writer {
    async fn once(&mut self) -> Result<()> {
        let value = [b'x'; Rows::USUAL.value_bytes];
        for _ in 0..self.in_flight {
            let key = key(self.random.below(KEYS));
            self.connection.add(&[b"SET", key.as_bytes(), &value]);
        }
        self.connection.flush().await?;
        for _ in 0..self.in_flight {
            match self.connection.answer().await? {
                RespReply::Status(status) if status == "OK" => {}
                other => bail!("SET answered {other:?}"),
            }
        }
        Ok(())
    }
}

/// Sends so many requests, and returns the memory after each tenth.
async fn write(cluster: &Hostd, lanes: Vec<impl Lane>, requests: u64) -> Result<Vec<f64>> {
    let answered = Arc::new(AtomicU64::new(0));
    let load = load::run_count(lanes, requests, Arc::clone(&answered));
    let (errors, series_mib) = tokio::join!(load, watch(cluster, &answered, requests));
    let errors = errors?;
    ensure!(errors == 0, "{errors} of {requests} requests failed");
    series_mib
}

/// Measures and prints the memory after each tenth of the writes.
async fn watch(cluster: &Hostd, answered: &AtomicU64, commands: u64) -> Result<Vec<f64>> {
    let (mut series, start) = (Vec::new(), Instant::now());
    let mut last = (0, Instant::now());
    while (series.len() as u64) < PARTS {
        let now = answered.load(Ordering::Relaxed);
        if now >= commands * (series.len() as u64 + 1) / PARTS {
            let (mib, peak) = largest(cluster)?;
            series.push(mib);
            let (part, time) = (series.len(), start.elapsed());
            say(&format!(
                "{part}/{PARTS} after {time:.1?}: {mib:.0} MiB, peak {peak:.0} MiB"
            ));
        }
        if now != last.0 {
            last = (now, Instant::now());
        }
        ensure!(
            last.1.elapsed() < Duration::from_secs(30),
            "no write was answered for 30 s, after {now}"
        );
        sleep(Duration::from_millis(10)).await;
    }
    Ok(series)
}

/// Memory now and its peak, of the node that has most.
fn largest(cluster: &Hostd) -> Result<(f64, f64)> {
    let mut most = (0.0, 0.0);
    for process in cluster.processes() {
        let memory = process.memory()?;
        let mib = |kib: u64| kib as f64 / 1024.0;
        most = (
            f64::max(most.0, mib(memory.resident_kib)),
            f64::max(most.1, mib(memory.peak_kib)),
        );
    }
    Ok(most)
}
