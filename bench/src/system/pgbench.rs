//! pgbench as the load generator for transfers on PostgreSQL.

use std::collections::HashMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::accounts::AMOUNT_MAX;
use crate::load::{Measured, quantile};
use crate::options::Timing;
use crate::tool;

/// Runs `pgbench`, which knows its server, with its files below `dir`. It takes whole seconds, so the measured time can be
/// longer than `timing` says.
pub(super) async fn run(
    mut pgbench: Command,
    dir: &Path,
    accounts: u64,
    clients: usize,
    timing: Timing,
) -> Result<Measured> {
    let files = tempfile::tempdir_in(dir)?;
    // pgbench may run as another user.
    fs::set_permissions(&files, Permissions::from_mode(0o777))?;
    let script_file = files.path().join("script");
    fs::write(&script_file, script(accounts))?;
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
        .arg(format!("--client={clients}"))
        .arg(format!("--time={seconds}"));
    tool::run(&mut pgbench.into()).await?;
    fs::remove_file(script_file)?;
    // The name of the log contains pgbench's process id.
    let log = fs::read_dir(&files)?.next();
    let log = fs::read_to_string(log.context("pgbench wrote no log")??.path())?;
    measure(&log, timing.warmup).context("pgbench's log is not as expected")
}

/// What a client repeats.
fn script(accounts: u64) -> String {
    let last = accounts - 1;
    format!(
        "\\set payer random(0, {last})\n\
         \\set payee (:payer + random(1, {last})) % {accounts}\n\
         \\set amount random(1, {AMOUNT_MAX})\n\
         SELECT transfer('account:' || :payer, 'account:' || :payee, :amount);\n"
    )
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

/// The figures from the warm-up's end until the first client stops.
fn measure(log: &str, warmup: Duration) -> Option<Measured> {
    let runs: Vec<Run> = log.lines().map(parse).collect::<Option<_>>()?;
    let last_ends: HashMap<u64, u64> = runs.iter().map(|run| (run.client, run.end_us)).collect();
    let start = runs.iter().map(|run| run.start_us).min()?;
    let until = last_ends.into_values().min()?;
    let from = start + (warmup.as_micros() as u64).min((until - start) / 2);
    let measured = runs
        .iter()
        .filter(|run| from < run.end_us && run.end_us <= until);
    let mut latencies_us: Vec<u32> = measured
        .map(|run| u32::try_from(run.end_us - run.start_us).unwrap_or(u32::MAX))
        .collect();
    latencies_us.sort_unstable();
    Some(Measured {
        operations: latencies_us.len() as u64,
        seconds: (until - from) as f64 / 1e6,
        p50_us: quantile(&latencies_us, 0.5),
        p99_us: quantile(&latencies_us, 0.99),
        total: runs.len() as u64,
        ..Measured::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfers_count_from_the_warmup_until_the_first_client_stops() {
        // Client 0 needs a second for each transfer, client 1 four for its only one.
        let log = "0 1 1000000 0 101 0\n0 2 1000000 0 102 0\n0 3 1000000 0 103 0\n\
                   1 1 4000000 0 104 0\n";
        let measured = measure(log, Duration::from_secs(1)).unwrap();
        assert_eq!((measured.operations, measured.total), (2, 4));
        assert!((measured.per_second() - 1.0).abs() < 1e-9);
        assert!(measure("0 1 failed 0 101 0\n", Duration::ZERO).is_none());
        assert!(measure("", Duration::ZERO).is_none());
    }
}
