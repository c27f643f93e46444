//! Measures the CPU time of three idle nodes, and whether their log grows.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;

use crate::cpu::Meter;
use crate::figures::Figures;
use crate::options::Options;
use crate::report::Report;
use crate::system::Rows;
use crate::system::hostd::{Binaries, Hostd, NODES};

/// Time to wait after the last checkpoint.
const QUIET: Duration = Duration::from_secs(3);

/// Starts a cluster in `dir`, waits until it is idle, and measures it.
pub(crate) async fn run(
    options: &Options,
    binaries: &Binaries,
    dir: &Path,
    report: &mut Report,
) -> Result<()> {
    let cluster = Hostd::start(&binaries.with_only("kv")?, dir, NODES).await?;
    cluster.fill(Rows::USUAL).await?;
    // If the cluster never becomes idle, the measurement shows that.
    cluster.rest().await?;
    sleep(QUIET).await;
    let before = last_logs(&cluster).await?;
    let meter = Meter::start(&cluster.pids())?;
    sleep(Duration::from_secs(if options.quick { 2 } else { 30 })).await;
    let (used, mut figures) = (meter.stop()?, Figures::new(Hostd::name(NODES)));
    figures.add(
        "CPU of all nodes, % of a core",
        100.0 * used.servers / used.elapsed.as_secs_f64(),
    );
    figures.add(
        "new log entries",
        last_logs(&cluster).await?.saturating_sub(before) as f64,
    );
    report.columns("An idle cluster", &[figures]);
    Ok(())
}

/// The last log indexes of all nodes together.
async fn last_logs(cluster: &Hostd) -> Result<u64> {
    let status = cluster.status().await?;
    Ok(status.iter().map(|row| row.last_log).sum())
}
