//! pgbench as the load generator for transfers on PostgreSQL.

use std::collections::HashMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::accounts::{AMOUNT_MAX, Accounts, Distribution, ZIPF_EXPONENT};
use crate::load::{Measured, quantile};
use crate::options::Timing;
use crate::shape::Shape;
use crate::tool;

/// Runs `pgbench`, which knows its server, with its files below `dir`. It takes whole seconds, so the measured time can be
/// longer than `timing` says.
pub(super) async fn run(
    mut pgbench: Command,
    dir: &Path,
    accounts: Accounts,
    shape: Shape,
    timing: Timing,
) -> Result<Measured> {
    let files = tempfile::tempdir_in(dir)?;
    // pgbench may run as another user.
    fs::set_permissions(&files, Permissions::from_mode(0o777))?;
    let script_file = files.path().join("script");
    fs::write(&script_file, script(accounts, shape.in_flight))?;
    // The clients connect within this time too.
    let seconds = (timing.warmup + timing.duration).as_secs() + 1;
    pgbench
        .current_dir(&files)
        .args([
            "--no-vacuum",
            "--protocol=prepared",
            "--file=script",
            "--log",
        ])
        .arg(format!("--client={}", shape.clients))
        .arg(format!("--time={seconds}"));
    tool::run(&mut pgbench.into()).await?;
    fs::remove_file(script_file)?;
    // The name of the log contains pgbench's process id.
    let log = fs::read_dir(&files)?.next();
    let log = fs::read_to_string(log.context("pgbench wrote no log")??.path())?;
    measure(&log, shape.in_flight, timing.warmup).context("pgbench's log is not as expected")
}

/// What a client repeats: a pipeline of so many transfers.
fn script(accounts: Accounts, in_flight: usize) -> String {
    let (count, last) = (accounts.count, accounts.count - 1);
    let pick = match accounts.distribution {
        Distribution::Uniform => format!("random(0, {last})"),
        Distribution::Zipf => format!("random_zipfian(0, {last}, {ZIPF_EXPONENT})"),
    };
    let transfer = format!(
        "\\set payer {pick}\n\
         \\set payee {pick}\n\
         \\set payee CASE WHEN :payee = :payer THEN (:payee + 1) % {count} ELSE :payee END\n\
         \\set amount random(1, {AMOUNT_MAX})\n\
         SELECT transfer('account:' || :payer, 'account:' || :payee, :amount);\n"
    );
    if in_flight == 1 {
        return transfer;
    }
    // Without BEGIN and COMMIT the whole pipeline is one transaction, whose locks have no fixed order.
    let transactions = format!("BEGIN;\n{transfer}COMMIT;\n").repeat(in_flight);
    format!("\\startpipeline\n{transactions}\\endpipeline\n")
}

/// One run of the script, in microseconds since 1970.
struct Run {
    client: u64,
    start_us: u64,
    end_us: u64,
}

/// A line of the log: client, number, latency in µs, script, and the end in seconds and µs ("Per-Transaction Logging" in
/// pgbench's manual).
fn parse(line: &str) -> Option<Run> {
    let mut fields = line.split(' ').map(|field| field.parse::<u64>().ok());
    let (client, latency_us) = (fields.next()??, fields.nth(1)??);
    let end_us = fields.nth(1)?? * 1_000_000 + fields.next()??;
    Some(Run {
        client,
        start_us: end_us.checked_sub(latency_us)?,
        end_us,
    })
}

/// The figures from the warm-up's end until the first client stops. Latencies are those of whole pipelines.
fn measure(log: &str, in_flight: usize, warmup: Duration) -> Option<Measured> {
    let runs: Vec<Run> = log.lines().map(parse).collect::<Option<_>>()?;
    let last_ends: HashMap<u64, u64> = runs.iter().map(|run| (run.client, run.end_us)).collect();
    let start = runs.iter().map(|run| run.start_us).min()?;
    let until = last_ends.into_values().min()?;
    let from = start + (warmup.as_micros() as u64).min((until - start) / 2);
    let mut pipelines = 0.0;
    let mut latencies_us = Vec::new();
    for run in &runs {
        // Under contention a pipeline takes seconds, so it counts with the share of its time that was measured.
        let measured_us = run.end_us.min(until).saturating_sub(run.start_us.max(from));
        if measured_us > 0 {
            let latency_us = run.end_us - run.start_us;
            pipelines += measured_us as f64 / latency_us as f64;
            latencies_us.push(u32::try_from(latency_us).unwrap_or(u32::MAX));
        }
    }
    latencies_us.sort_unstable();
    Some(Measured {
        operations: (pipelines * in_flight as f64).round() as u64,
        seconds: (until - from) as f64 / 1e6,
        p50_us: quantile(&latencies_us, 0.5),
        p99_us: quantile(&latencies_us, 0.99),
        total: (runs.len() * in_flight) as u64,
        ..Measured::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pipeline_counts_with_its_share_of_the_measured_time() {
        // Client 0 needs a second for each pipeline, client 1 four for its only one.
        let log = "0 1 1000000 0 101 0\n0 2 1000000 0 102 0\n0 3 1000000 0 103 0\n\
                   1 1 4000000 0 104 0\n";
        let measured = measure(log, 40, Duration::from_secs(1)).unwrap();
        assert_eq!((measured.operations, measured.total), (100, 160));
        assert!((measured.per_second() - 50.0).abs() < 1e-9);
        assert!(measure("0 1 failed 0 101 0\n", 1, Duration::ZERO).is_none());
        assert!(measure("", 1, Duration::ZERO).is_none());
    }
}
