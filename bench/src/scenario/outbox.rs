//! Requests through the outbox beside plain writes, on three nodes with kv and the recipe webhook.

use std::cell::Cell;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use hostd_protocol::outbox::Endpoint;
use tokio::time::sleep;

use crate::comparison::{self, Case};
use crate::load::{self, Lane, Measured};
use crate::options::{Options, Timing};
use crate::report::Report;
use crate::sample::Sample;
use crate::shape::Shape;
use crate::system::endpoint::Mock;
use crate::system::hostd::{Binaries, Hostd, NODES};
use crate::system::resp::{Connection, RespReply};

const ENDPOINT: &str = "mock";

/// Size of a request's body, and of a plain write's value.
const BODY_BYTES: usize = 100;

/// Keys of the plain writes.
const KEYS: u64 = 10_000;

/// Requests that are not handled this long after the load count as lost.
const HANDLED_WITHIN: Duration = Duration::from_mins(1);

/// Starts a cluster in `dir`, and lets the two loads take turns.
pub(crate) async fn run(
    options: &Options,
    binaries: &Binaries,
    dir: &Path,
    report: &mut Report,
) -> Result<()> {
    let hostd = Hostd::start(&binaries.with(&["kv", "webhook"])?, dir, NODES).await?;
    let (client, mock) = (hostd.client().await?, Mock::start().await?);
    let mut endpoint = Endpoint::new(ENDPOINT, vec![mock.url.clone()]);
    endpoint.plugins.insert("webhook".to_owned());
    client.set_endpoint(endpoint).await?;
    let cases = [Some(&mock), None].map(|mock| Writes {
        hostd: &hostd,
        mock,
        made: Cell::new(0),
    });
    report.comparison(
        "Outbox",
        &comparison::run(&cases, &hostd.pids(), options).await?,
    );
    report.note(format!(
        "The recipe webhook posts {BODY_BYTES} bytes to a mock without TLS, and SET writes as many. The rate of requests counts the time \
         until the last handler has run. All requests arrived, and each was handled once."
    ));
    Ok(())
}

struct Writes<'a> {
    hostd: &'a Hostd,
    /// `Some` if the writes make requests.
    mock: Option<&'a Mock>,
    /// Requests of all rounds so far.
    made: Cell<u64>,
}

impl Case for Writes<'_> {
    fn load(&self) -> String {
        Shape::MANY.to_string()
    }

    fn system(&self) -> String {
        self.mock.map_or("plain writes", |_| "requests").to_owned()
    }

    fn is_compared_with(&self, _: &Self) -> bool {
        self.mock.is_some()
    }

    async fn sample(&self, timing: Timing) -> Result<Sample> {
        let (leader, pids) = self.hostd.leader_first().await?;
        self.write(leader, timing.only_warmup()).await?;
        comparison::measure(&pids, self.write(leader, timing.without_warmup())).await
    }
}

impl Writes<'_> {
    /// Runs the load, and waits until as many handlers have run as it has made requests.
    async fn write(&self, leader: SocketAddr, timing: Timing) -> Result<Measured> {
        let mut writers = Vec::new();
        for _ in 0..Shape::MANY.clients {
            let connection = Connection::open(leader).await?;
            writers.push(Writer {
                connection,
                notifies: self.mock.is_some(),
            });
        }
        let (mut connection, begun) = (Connection::open(leader).await?, Instant::now());
        let measured = load::run(writers, timing).await?;
        let Some(mock) = self.mock else {
            return Ok(measured);
        };
        ensure!(
            measured.first_error.is_empty(),
            "notify failed: {}",
            measured.first_error
        );
        self.made.set(self.made.get() + measured.total);
        let (made, deadline) = (
            Some(self.made.get() as i64),
            Instant::now() + HANDLED_WITHIN,
        );
        loop {
            let handled = connection.ask(&[b"delivered"]).await?.number();
            if handled == made {
                break;
            }
            ensure!(
                handled < made && Instant::now() < deadline,
                "{handled:?} handlers ran for {made:?} requests"
            );
            sleep(Duration::from_millis(2)).await;
        }
        let (seconds, operations, arrived) = (
            begun.elapsed().as_secs_f64(),
            measured.total,
            mock.take_arrivals(),
        );
        ensure!(
            arrived as u64 == operations,
            "{arrived} of {operations} requests have arrived"
        );
        Ok(Measured {
            operations,
            seconds,
            ..measured
        })
    }
}

struct Writer {
    connection: Connection,
    notifies: bool,
}

impl Lane for Writer {
    async fn once(&mut self) -> Result<()> {
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let (key, body) = (
            format!("plain:{}", number % KEYS),
            format!("{number:<BODY_BYTES$}"),
        );
        let words = if self.notifies {
            ["notify", ENDPOINT, &body]
        } else {
            ["set", &key, &body]
        };
        match self.connection.ask(&words.map(str::as_bytes)).await? {
            RespReply::Error(error) => bail!("{error}"),
            _ => Ok(()),
        }
    }
}
