//! Clients of the plugin `sales`.

use std::cell::Cell;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, bail};
use futures_util::future::try_join_all;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::progress::say;
use crate::random::Random;
use crate::system::resp::{Connection, RespReply};

/// Bytes of a stored order besides its note, without its key.
const FIELD_BYTES: usize = 105;

const CONNECTIONS: usize = 8;
/// Orders that one call places or cancels.
const BATCH: u64 = 100;
/// Calls for single orders that a connection has in flight.
const PIPELINE: u64 = 32;
/// Pipelines a second of the steady writer.
const TICKS: u32 = 20;

/// Errors after which a call is sent again, and for how long.
const TEMPORARY: [&str; 4] = ["BUSY", "CLUSTERDOWN", "ERR timeout", "ERR no_space"];
const RETRY_FOR: Duration = Duration::from_mins(10);

/// The orders of one node. They have the numbers below `count`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Orders {
    pub(super) address: SocketAddr,
    pub(super) count: u64,
    pub(super) value_bytes: usize,
}

/// Work that ran beside the steady writer.
pub(super) struct Loaded<T> {
    pub(super) result: T,
    pub(super) elapsed: Duration,
    pub(super) longest_write: Duration,
    /// Updates of the steady writer.
    pub(super) writes: u64,
}

impl Orders {
    /// Each has ten orders on average.
    pub(super) fn customers(self) -> u64 {
        self.count.div_ceil(10)
    }

    pub(super) async fn place(self, numbers: Range<u64>) -> Result<i64> {
        let (customers, bytes) = (self.customers(), self.note_bytes());
        let call = |part: Range<u64>| {
            vec![format!(
                "place {} {} {customers} {bytes}",
                part.start, part.end
            )]
        };
        self.in_parts(numbers, BATCH, call).await
    }

    pub(super) async fn cancel(self, numbers: Range<u64>) -> Result<i64> {
        let call = |part: Range<u64>| vec![format!("cancel {} {}", part.start, part.end)];
        self.in_parts(numbers, BATCH, call).await
    }

    /// Updates random orders as fast as the node can.
    pub(super) async fn amend(self, updates: u64) -> Result<i64> {
        let calls = |part: Range<u64>| part.map(|_| self.amendment()).collect();
        self.in_parts(0..updates, PIPELINE, calls).await
    }

    /// Calls a read once for each seed in each pass, with a random one of `numbers`.
    pub(super) async fn read(
        self,
        command: &str,
        seeds: Range<u64>,
        passes: u64,
        numbers: Range<u64>,
    ) -> Result<i64> {
        let calls = seeds.end - seeds.start;
        let call = |index: u64| {
            let seed = seeds.start + index % calls;
            let offset = Random::new(!seed).below(numbers.end - numbers.start);
            format!("{command} {}", numbers.start + offset)
        };
        self.in_parts(0..passes * calls, PIPELINE, |part| part.map(call).collect())
            .await
    }

    /// Updates random orders at a steady rate until `work` ends.
    pub(super) async fn amend_during<T>(
        self,
        per_second: u32,
        work: impl Future<Output = Result<T>>,
    ) -> Result<Loaded<T>> {
        let (begun, is_done) = (Instant::now(), Cell::new(false));
        let work = async { work.await.inspect(|_| is_done.set(true)) };
        let writer = async {
            let mut connection = Connection::open(self.address).await?;
            let mut ticks = interval(Duration::from_secs(1) / TICKS);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            let (mut longest, mut writes) = (Duration::ZERO, 0);
            while !is_done.get() {
                ticks.tick().await;
                let calls = (0..per_second.div_ceil(TICKS)).map(|_| self.amendment());
                let sent = Instant::now();
                writes += send(&mut connection, calls.collect()).await? as u64;
                longest = longest.max(sent.elapsed());
            }
            anyhow::Ok((longest, writes))
        };
        let (result, (longest_write, writes)) = tokio::try_join!(work, writer)?;
        Ok(Loaded {
            result,
            elapsed: begun.elapsed(),
            longest_write,
            writes,
        })
    }

    fn note_bytes(self) -> usize {
        self.value_bytes.saturating_sub(FIELD_BYTES)
    }

    /// The note comes from the client, so that the log has to store it too.
    fn amendment(self) -> String {
        let mut random = Random::fresh();
        let number = random.below(self.count);
        format!(
            "amend {number} {}",
            random.text(b'@'..=b'_', self.note_bytes())
        )
    }

    /// Sends the calls for each part of `all` as a pipeline, on several connections. Returns the sum of the replies.
    async fn in_parts(
        self,
        all: Range<u64>,
        size: u64,
        calls: impl Fn(Range<u64>) -> Vec<String>,
    ) -> Result<i64> {
        let (next, reported) = (Cell::new(all.start), Cell::new(Instant::now()));
        let client = |_| async {
            let (mut connection, mut sum) = (Connection::open(self.address).await?, 0);
            while next.get() < all.end {
                let part = next.get()..all.end.min(next.get() + size);
                next.set(part.end);
                if reported.get().elapsed() > Duration::from_secs(30) {
                    reported.set(Instant::now());
                    say(&format!("at {} of {}", part.start, all.end));
                }
                sum += send(&mut connection, calls(part)).await?;
            }
            anyhow::Ok(sum)
        };
        let sums = try_join_all((0..CONNECTIONS).map(client)).await?;
        Ok(sums.iter().sum())
    }
}

/// Sends a pipeline, and repeats the calls that the node cannot take now. Returns the sum of the replies.
async fn send(connection: &mut Connection, mut calls: Vec<String>) -> Result<i64> {
    let (begun, mut sum) = (Instant::now(), 0);
    loop {
        for call in &calls {
            connection.add(&call.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        }
        connection.flush().await?;
        for call in std::mem::take(&mut calls) {
            match connection.answer().await? {
                RespReply::Integer(number) => sum += number,
                RespReply::Error(error)
                    if begun.elapsed() < RETRY_FOR
                        && TEMPORARY.iter().any(|code| error.starts_with(code)) =>
                {
                    calls.push(call);
                }
                other => bail!("`{call:.40}` answered {other:?}"),
            }
        }
        if calls.is_empty() {
            return Ok(sum);
        }
        sleep(Duration::from_millis(100)).await;
    }
}
