//! Measures the resident memory of nodes: with an empty state, and during many writes to few keys.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use tokio::time::sleep;

use crate::cpu;
use crate::figures::Figures;
use crate::load::{self, Lane};
use crate::options::Options;
use crate::progress::say;
use crate::random::Random;
use crate::report::Report;
use crate::shape::Shape;
use crate::system::hostd::{Binaries, Hostd};
use crate::system::resp::{Connection, RespReply};
use crate::system::{Rows, key};

/// Keys that are written again and again.
const KEYS: u64 = 1_000;

/// Parts of the load; memory is measured after each.
const PARTS: u64 = 10;

/// Starts a cluster in `dir` and writes.
pub(crate) async fn run(
    options: &Options,
    binaries: &Binaries,
    dir: &Path,
    report: &mut Report,
) -> Result<()> {
    let usual = if options.quick { 100_000 } else { 1_000_000 };
    let commands = options.memory_writes.unwrap_or(usual);
    let shape = options.shapes.first().copied().unwrap_or(Shape::PIPELINED);
    let cluster = Hostd::start(&binaries.with_only("kv")?, dir, options.nodes[0]).await?;
    let pids = cluster.pids();
    cpu::settle(&pids).await?;
    let mut figures = Figures::new(format!("{commands} writes, {shape}"));
    figures.add("empty, MiB", largest(&cluster)?.0);

    let ((leader, _), mut lanes) = (cluster.leader_first().await?, Vec::new());
    for _ in 0..shape.clients {
        lanes.push(Writer {
            connection: Connection::open(leader).await?,
            in_flight: shape.in_flight,
            random: Random::fresh(),
        });
    }
    let series_mib = write(&cluster, lanes, commands.div_ceil(shape.in_flight as u64)).await?;
    for (part, mib) in (1..).zip(series_mib) {
        figures.add(format!("after {part}/{PARTS} of the writes, MiB"), mib);
    }
    cpu::settle(&pids).await?;
    let (after_mib, peak_mib) = largest(&cluster)?;
    figures.add("at rest after them, MiB", after_mib);
    figures.add("peak, MiB", peak_mib);
    report.columns("Memory of the largest node", &[figures]);
    Ok(())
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
