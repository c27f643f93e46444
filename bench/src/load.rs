//! Generates load in this process: lanes that each send a request when the one before is answered, or pipelines.

use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::task::JoinSet;

use crate::options::Timing;
use crate::random::Random;

/// One request in flight at a time.
pub(crate) trait Lane: Send + 'static {
    /// Sends one request and waits for its answer.
    fn once(&mut self) -> impl Future<Output = Result<()>> + Send;
}

/// Several requests in flight on one connection, which are answered in their order.
pub(crate) trait Pipeline: Send + 'static {
    /// Sends this many requests.
    fn send(&mut self, requests: usize) -> impl Future<Output = Result<()>> + Send;
    /// Waits for the next answer. The inner error is a failed request, the outer one a broken connection.
    fn receive(&mut self) -> impl Future<Output = Result<Result<()>>> + Send;
}

/// The result of a load. All figures but `total` are those of the measured time only.
#[derive(Clone, Debug, Default)]
pub(crate) struct Measured {
    /// Answered requests.
    pub(crate) operations: u64,
    /// Requests that failed.
    pub(crate) errors: u64,
    /// The first failure's text.
    pub(crate) first_error: String,
    /// Length of the measured time.
    pub(crate) seconds: f64,
    /// Median latency.
    pub(crate) p50_us: f64,
    /// 99th percentile of the latency.
    pub(crate) p99_us: f64,
    /// Requests answered in the warm-up and the measured time, to divide the CPU time by.
    pub(crate) total: u64,
}

impl Measured {
    /// Answered requests per second.
    pub(crate) fn per_second(&self) -> f64 {
        self.operations as f64 / self.seconds
    }
}

/// Runs the lanes side by side for the warm-up and the measured time.
pub(crate) async fn run<L: Lane>(lanes: Vec<L>, timing: Timing) -> Result<Measured> {
    side_by_side(lanes, timing, repeat).await
}

/// Runs the clients side by side. Each sends so many requests, waits for all answers, and sends the next ones, as
/// redis-benchmark does.
pub(crate) async fn run_pipelines<P: Pipeline>(
    clients: Vec<P>,
    in_flight: usize,
    timing: Timing,
) -> Result<Measured> {
    let drive = |client, window| repeat_pipeline(client, in_flight, window);
    side_by_side(clients, timing, drive).await
}

/// Runs clients that together send `rate` requests a second, at random times. A latency counts from when its request was due, so a slow
/// answer does not hide those that wait behind it.
pub(crate) async fn run_at_rate<P: Pipeline>(
    clients: Vec<P>,
    rate: u32,
    timing: Timing,
) -> Result<Measured> {
    let mean = Duration::from_secs(clients.len() as u64) / rate;
    let drive = |mut client: P, window: Range<Instant>| async move {
        let (mut tally, mut random, mut due) = (Tally::default(), Random::fresh(), Instant::now());
        loop {
            due += mean.mul_f64(-(1.0 - random.fraction()).ln());
            if due.max(Instant::now()) >= window.end {
                return Ok(tally);
            }
            tokio::time::sleep_until(due.into()).await;
            client.send(1).await?;
            tally.record(client.receive().await?, due, &window);
        }
    };
    side_by_side(clients, timing, drive).await
}

async fn side_by_side<C, F>(
    clients: Vec<C>,
    timing: Timing,
    drive: impl Fn(C, Range<Instant>) -> F,
) -> Result<Measured>
where
    F: Future<Output = Result<Tally>> + Send + 'static,
{
    let from = Instant::now() + timing.warmup;
    let mut tasks = JoinSet::new();
    for client in clients {
        tasks.spawn(drive(client, from..from + timing.duration));
    }
    let mut sum = Tally::default();
    while let Some(tally) = tasks.join_next().await {
        sum.add(tally.context("a lane of the load panicked")??);
    }
    Ok(sum.finish(timing.duration))
}

/// Runs the lanes side by side until `count` requests were sent, and returns how many failed. `answered` counts the
/// answers meanwhile.
pub(crate) async fn run_count<L: Lane>(
    lanes: Vec<L>,
    count: u64,
    answered: Arc<AtomicU64>,
) -> Result<u64> {
    let sent = Arc::new(AtomicU64::new(0));
    let mut tasks = JoinSet::new();
    for mut lane in lanes {
        let (sent, answered) = (Arc::clone(&sent), Arc::clone(&answered));
        tasks.spawn(async move {
            let mut errors = 0;
            while sent.fetch_add(1, Ordering::Relaxed) < count {
                match lane.once().await {
                    Ok(()) => _ = answered.fetch_add(1, Ordering::Relaxed),
                    Err(_) => errors += 1,
                }
            }
            errors
        });
    }
    let mut errors = 0;
    while let Some(failed) = tasks.join_next().await {
        errors += failed.context("a lane of the load panicked")?;
    }
    Ok(errors)
}

/// The results of one lane.
#[derive(Default)]
struct Tally {
    latencies_us: Vec<u32>,
    errors: u64,
    first_error: String,
    total: u64,
}

/// Repeats requests until the end of the measured time, which is `window`.
async fn repeat<L: Lane>(mut lane: L, window: Range<Instant>) -> Result<Tally> {
    let mut tally = Tally::default();
    loop {
        let start = Instant::now();
        if start >= window.end {
            return Ok(tally);
        }
        tally.record(lane.once().await, start, &window);
    }
}

async fn repeat_pipeline<P: Pipeline>(
    mut client: P,
    in_flight: usize,
    window: Range<Instant>,
) -> Result<Tally> {
    let mut tally = Tally::default();
    loop {
        let start = Instant::now();
        if start >= window.end {
            return Ok(tally);
        }
        client.send(in_flight).await?;
        for _ in 0..in_flight {
            tally.record(client.receive().await?, start, &window);
        }
    }
}

/// A quantile of sorted latencies; 0 if there are none.
pub(crate) fn quantile(sorted_us: &[u32], q: f64) -> f64 {
    let index = (q * sorted_us.len() as f64) as usize;
    let found = sorted_us.get(index).or(sorted_us.last());
    found.copied().map_or(0.0, f64::from)
}

impl Tally {
    /// Counts a request that was sent at `start` and ends now.
    fn record(&mut self, result: Result<()>, start: Instant, window: &Range<Instant>) {
        let end = Instant::now();
        let measured = window.contains(&end);
        match result {
            Ok(()) => {
                self.total += 1;
                if measured {
                    let latency = end.duration_since(start).as_micros();
                    self.latencies_us
                        .push(u32::try_from(latency).unwrap_or(u32::MAX));
                }
            }
            Err(error) => {
                if self.first_error.is_empty() {
                    self.first_error = format!("{error:#}");
                }
                self.errors += u64::from(measured);
            }
        }
    }

    fn add(&mut self, other: Tally) {
        self.latencies_us.extend(other.latencies_us);
        self.errors += other.errors;
        self.total += other.total;
        if self.first_error.is_empty() {
            self.first_error = other.first_error;
        }
    }

    fn finish(mut self, duration: Duration) -> Measured {
        self.latencies_us.sort_unstable();
        Measured {
            operations: self.latencies_us.len() as u64,
            errors: self.errors,
            p50_us: quantile(&self.latencies_us, 0.5),
            p99_us: quantile(&self.latencies_us, 0.99),
            first_error: self.first_error,
            seconds: duration.as_secs_f64(),
            total: self.total,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::bail;

    /// Answers at once, and fails every tenth time.
    struct Counter(u64);

    impl Lane for Counter {
        async fn once(&mut self) -> Result<()> {
            tokio::task::yield_now().await;
            self.0 += 1;
            if self.0.is_multiple_of(10) {
                bail!("tenth");
            }
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_counted_load_sends_exactly_that_many() {
        let answered = Arc::new(AtomicU64::new(0));
        let lanes = (0..7).map(|_| Counter(0)).collect();
        let errors = run_count(lanes, 1_000, Arc::clone(&answered))
            .await
            .unwrap();
        assert!(errors > 0);
        assert_eq!(answered.load(Ordering::Relaxed) + errors, 1_000);
    }

    #[tokio::test]
    async fn failures_are_counted_apart_and_the_first_is_kept() {
        let timing = Timing {
            warmup: Duration::ZERO,
            duration: Duration::from_millis(50),
        };
        let measured = run(vec![Counter(0), Counter(5)], timing).await.unwrap();
        assert!(measured.operations > 0);
        assert!(measured.errors > 0);
        assert_eq!(measured.first_error, "tenth");
        assert!(measured.total >= measured.operations);
    }

    /// Takes 20 ms for each answer.
    struct Slow;

    impl Pipeline for Slow {
        async fn send(&mut self, _: usize) -> Result<()> {
            tokio::time::sleep(Duration::from_millis(20)).await;
            Ok(())
        }

        async fn receive(&mut self) -> Result<Result<()>> {
            tokio::task::yield_now().await;
            Ok(Ok(()))
        }
    }

    #[tokio::test]
    async fn at_a_rate_a_latency_includes_the_wait_behind_earlier_requests() {
        let timing = Timing {
            warmup: Duration::from_millis(200),
            duration: Duration::from_secs(1),
        };
        let measured = run_at_rate(vec![Slow], 100_000, timing).await.unwrap();
        assert!(measured.p50_us > 150_000.0, "{measured:?}");
    }

    #[test]
    fn quantiles_are_taken_from_the_sorted_latencies() {
        let mut tally = Tally::default();
        tally.add(Tally {
            latencies_us: (1..=100).rev().collect(),
            ..Tally::default()
        });
        let measured = tally.finish(Duration::from_secs(2));
        assert!((measured.p50_us - 51.0).abs() < 0.1);
        assert!((measured.p99_us - 100.0).abs() < 0.1);
        assert!((measured.per_second() - 50.0).abs() < 0.1);
    }
}
