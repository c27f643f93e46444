//! redis-benchmark against any server that speaks the Redis protocol.

use std::cell::Cell;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, Result};
use tokio::process::Command;

use super::Rows;
use crate::load::Measured;
use crate::options::Timing;
use crate::shape::Shape;
use crate::tool;

/// One of redis-benchmark's tests, for one server with the usual rows.
#[derive(Debug)]
pub(crate) struct Benchmark {
    program: PathBuf,
    pub(crate) test: &'static str,
    pub(crate) shape: Shape,
    /// Requests per second of the last run: redis-benchmark is told a number, not a time.
    rate: Cell<Option<f64>>,
}

impl Benchmark {
    /// Finds it, or says what to install.
    pub(crate) fn find(test: &'static str, shape: Shape) -> Result<Self> {
        let program = tool::find("redis-benchmark", &["/usr/bin/redis-benchmark"]).context(
            "redis-benchmark is missing: `apt-get install --no-install-recommends redis-tools` \
             installs it",
        )?;
        Ok(Self {
            program,
            test,
            shape,
            rate: Cell::new(None),
        })
    }

    /// Puts a server under load for about as long as `timing` says. A short run before it serves as warm-up.
    pub(crate) async fn run(&self, address: SocketAddr, timing: Timing) -> Result<Measured> {
        let pilot = match self.rate.get() {
            Some(rate) => rate * timing.warmup.as_secs_f64(),
            // One client alone may need a millisecond for each.
            None => 500.0 * self.shape.clients.min(8) as f64,
        };
        let pilot = self.send(address, at_least_one(pilot)).await?;
        let rate = self.rate.get().unwrap_or_else(|| pilot.per_second());
        let mut measured = self
            .send(address, at_least_one(rate * timing.duration.as_secs_f64()))
            .await?;
        self.rate.set(Some(measured.per_second()));
        measured.total += pilot.total;
        Ok(measured)
    }

    /// Sends this many requests.
    async fn send(&self, address: SocketAddr, count: u64) -> Result<Measured> {
        let (test, shape, rows) = (self.test, self.shape, Rows::USUAL);
        let printed = tool::run(
            Command::new(&self.program)
                .args(["-h", &address.ip().to_string()])
                .args(["-p", &address.port().to_string()])
                .args(["-c", &shape.clients.to_string()])
                .args(["-P", &shape.in_flight.to_string()])
                .args(["-t", test])
                .args(["-d", &rows.value_bytes.to_string()])
                .args(["-r", &rows.count.to_string()])
                .args(["-n", &count.to_string(), "--csv"]),
        )
        .await?;
        parse(&printed, count).with_context(|| format!("redis-benchmark printed `{printed}`"))
    }
}

fn at_least_one(count: f64) -> u64 {
    (count as u64).max(1)
}

/// Reads the result of a run with `--csv`: a line of names, then a line of values, quoted.
fn parse(printed: &str, count: u64) -> Option<Measured> {
    let mut lines = printed.lines().map(|line| {
        line.split(',')
            .map(|field| field.trim_matches('"'))
            .collect::<Vec<_>>()
    });
    let names = lines.find(|fields| fields.first() == Some(&"test"))?;
    let values = lines.rfind(|fields| fields.len() == names.len())?;
    let value = |name: &str| {
        let column = names.iter().position(|column| *column == name)?;
        values.get(column)?.parse::<f64>().ok()
    };
    Some(Measured {
        operations: count,
        seconds: count as f64 / value("rps")?,
        p50_us: value("p50_latency_ms")? * 1e3,
        p99_us: value("p99_latency_ms")? * 1e3,
        total: count,
        ..Measured::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_csv_of_redis_benchmark_7_is_understood() {
        let printed = "\"test\",\"rps\",\"avg_latency_ms\",\"min_latency_ms\",\"p50_latency_ms\",\
            \"p95_latency_ms\",\"p99_latency_ms\",\"max_latency_ms\"\n\
            \"GET\",\"12500.00\",\"3.9\",\"0.1\",\"3.5\",\"5.0\",\"8.25\",\"9.9\"\n";
        let measured = parse(printed, 25_000).unwrap();
        assert!((measured.per_second() - 12_500.0).abs() < 0.1);
        assert!((measured.p50_us - 3_500.0).abs() < 0.1);
        assert!((measured.p99_us - 8_250.0).abs() < 0.1);
        assert!(parse("WARNING: no config\n", 1).is_none());
    }
}
