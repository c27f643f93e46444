//! Three nodes with kv, the recipe webhook and two endpoints, and their loads. Every load checks its counts.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use hostd_client::Client;
use hostd_protocol::outbox::Endpoint;
use tokio::time::sleep;

use super::{Holding, Resident};
use crate::channel::Protocol;
use crate::cpu::{self, Meter, Used};
use crate::load::{self, Lane, Measured};
use crate::options::Timing;
use crate::system::Rows;
use crate::system::endpoint::Mock;
use crate::system::hostd::{Binaries, Hostd, NODES, Via};
use crate::system::resp::{self, Connection, RespReply};
use crate::turns::{Delay, Latencies};

/// The endpoints.
const QUICK: &str = "quick";
const DOWN: &str = "down";

/// Size of a request's body, and of a plain write's value.
const BODY_BYTES: usize = 100;

/// With its key, a row with such a value has the 270 bytes that a request counts towards its backlog.
const CONTROL_VALUE_BYTES: usize = 254;

/// Keys of the plain writes.
const KEYS: u64 = 10_000;

/// Requests that are not handled this long after the load count as lost.
const HANDLED_WITHIN: Duration = Duration::from_mins(1);

/// How clients connect, and how many there are.
type Clients = (Protocol, usize);

/// A running cluster with its endpoints.
pub(super) struct Cluster {
    hostd: Hostd,
    client: Client,
    quick: Mock,
    _down: Mock,
    /// The number of the next write.
    numbers: Arc<AtomicU64>,
    /// Requests for the quick endpoint so far.
    pub(super) delivered: u64,
    /// Attempts beyond the first of each.
    pub(super) repeated: u64,
}

impl Cluster {
    pub(super) async fn start(binaries: &Binaries, dir: &Path) -> Result<Self> {
        let hostd = Hostd::start(&binaries.with(&["kv", "webhook"])?, dir, NODES).await?;
        let client = hostd.client().await?;
        let quick = Mock::start("200 OK").await?;
        let down = Mock::start("503 Service Unavailable").await?;
        for (name, mock) in [(QUICK, &quick), (DOWN, &down)] {
            let mut endpoint = Endpoint::new(name, vec![mock.url.clone()]);
            endpoint.plugins.insert("webhook".to_owned());
            client.set_endpoint(endpoint).await?;
        }
        Ok(Self {
            hostd,
            client,
            quick,
            _down: down,
            numbers: Arc::default(),
            delivered: 0,
            repeated: 0,
        })
    }

    /// Adds so many requests or rows, and measures the memory before and after.
    pub(super) async fn fill(&self, holding: Holding, count: u64) -> Result<Resident> {
        let (leader, pids) = self.hostd.leader_first().await?;
        let empty_mib = self.resident_mib(&pids)?;
        match holding {
            Holding::Nothing => {}
            Holding::Backlog => {
                let add = |connection: &mut Connection, number| {
                    connection.add(&[b"notify", DOWN.as_bytes(), body(number).as_bytes()]);
                };
                resp::for_each(leader, count, 128, add, |it| accepted(&it).map(|()| 0)).await?;
            }
            Holding::Rows => {
                let value_bytes = CONTROL_VALUE_BYTES;
                resp::fill(leader, Rows { count, value_bytes }).await?;
            }
        }
        cpu::settle(&pids).await?;
        Ok(Resident {
            holding,
            empty_mib,
            filled_mib: self.resident_mib(&pids)?,
        })
    }

    fn resident_mib(&self, pids: &[u32]) -> Result<Vec<f64>> {
        let of = |pid: &u32| {
            let mut processes = self.hostd.processes();
            let process = processes.find(|it| it.pid() == *pid).context("no node")?;
            Ok(process.memory()?.resident_kib as f64 / 1024.0)
        };
        pids.iter().map(of).collect()
    }

    /// Measures SET.
    pub(super) async fn writes(
        &self,
        clients: Clients,
        timing: Timing,
    ) -> Result<(Measured, Used)> {
        let (leader, pids) = self.hostd.leader_first().await?;
        let warm = self.writers(leader, clients, None).await?;
        let writers = self.writers(leader, clients, None).await?;
        cpu::settle(&pids).await?;
        load::run(warm, timing.only_warmup()).await?;
        let meter = Meter::start(&pids)?;
        let measured = load::run(writers, timing.without_warmup()).await?;
        Ok((measured, meter.stop()?))
    }

    /// Measures requests for the quick endpoint, until the last one's handler has run.
    pub(super) async fn requests(
        &mut self,
        clients: Clients,
        timing: Timing,
        delay: &mut Delay<Latencies>,
    ) -> Result<(Measured, Used)> {
        let (leader, pids) = self.hostd.leader_first().await?;
        let (notes, noted) = mpsc::channel();
        let warm = self.writers(leader, clients, Some(&notes)).await?;
        let writers = self.writers(leader, clients, Some(&notes)).await?;
        cpu::settle(&pids).await?;
        self.deliver(warm, timing.only_warmup()).await?;
        self.match_arrivals(noted.try_iter(), &mut Delay::default())?;
        let meter = Meter::start(&pids)?;
        let measured = self.deliver(writers, timing.without_warmup()).await?;
        let used = meter.stop()?;
        self.match_arrivals(noted.try_iter(), delay)?;
        Ok((measured, used))
    }

    /// Runs a load, and waits until as many handlers have run as it has made requests.
    async fn deliver(&mut self, writers: Vec<Writer>, timing: Timing) -> Result<Measured> {
        let measured = load::run(writers, timing).await?;
        let error = &measured.first_error;
        ensure!(error.is_empty(), "notify failed: {error}");
        self.delivered += measured.total;
        let (made, deadline) = (self.delivered, Instant::now() + HANDLED_WITHIN);
        loop {
            let handled = match self.client.call("delivered", [""; 0]).await? {
                hostd_protocol::Reply::Integer(handled) => u64::try_from(handled)?,
                other => bail!("delivered answered {other:?}"),
            };
            if handled == made {
                return Ok(measured);
            }
            ensure!(
                handled < made && Instant::now() < deadline,
                "{handled} handlers ran for {made} requests"
            );
            sleep(Duration::from_millis(2)).await;
        }
    }

    /// Checks that the endpoint got the requests of these writes and no others, and notes when.
    fn match_arrivals(
        &mut self,
        writes: impl Iterator<Item = Written>,
        delay: &mut Delay<Latencies>,
    ) -> Result<()> {
        let arrivals = self.quick.take_arrivals();
        // In reverse, so that a request's first attempt stays.
        let mut first: HashMap<u64, Instant> = arrivals.iter().rev().copied().collect();
        self.repeated += (arrivals.len() - first.len()) as u64;
        for (number, write) in writes {
            let arrived = first.remove(&number);
            delay.add(&write, arrived.context("a request has not arrived")?);
        }
        ensure!(first.is_empty(), "a request arrived that no write has made");
        Ok(())
    }

    /// Checks that the endpoint that is down still has all its requests, and the quick one none.
    pub(super) async fn check_backlog(&self, backlog: u64) -> Result<()> {
        for status in self.client.endpoints().await? {
            let (name, pending, failed) = (status.endpoint.name, status.pending, status.failed);
            let expected = if name == DOWN { backlog } else { 0 };
            ensure!(
                (pending, failed) == (expected, 0),
                "the endpoint {name} has {pending} pending and {failed} failed requests, not {expected} and 0"
            );
        }
        Ok(())
    }

    /// The entries that are logged in this time while no client writes.
    pub(super) async fn idle_entries(&self, time: Duration) -> Result<u64> {
        let watch = async || {
            let before = self.last_log().await?;
            sleep(time).await;
            Ok(self.last_log().await? - before)
        };
        if watch().await? == 0 {
            return Ok(0);
        }
        // One checkpoint follows the last write, up to 30 s later.
        self.hostd.rest().await?;
        watch().await
    }

    async fn last_log(&self) -> Result<u64> {
        let status = self.client.status().await?;
        let last = status.iter().map(|row| row.last_log).max();
        last.context("the cluster has no node")
    }

    /// Clients with a connection each. With `notes` they make requests, otherwise plain writes.
    async fn writers(
        &self,
        leader: SocketAddr,
        (protocol, count): Clients,
        notes: Option<&mpsc::Sender<Written>>,
    ) -> Result<Vec<Writer>> {
        let mut links = Vec::new();
        match protocol {
            Protocol::Resp => {
                for _ in 0..count {
                    links.push(Link::Resp(Connection::open(leader).await?));
                }
            }
            Protocol::Quic => {
                let clients = self.hostd.clients(count, Via::Leader).await?;
                links.extend(clients.into_iter().map(Link::Quic));
            }
            other => bail!("the outbox has no load over {}", other.name()),
        }
        let writers = links.into_iter().map(|link| Writer {
            link,
            numbers: Arc::clone(&self.numbers),
            notes: notes.cloned(),
        });
        Ok(writers.collect())
    }
}

/// A write's number, and the time from its sending to its reply.
type Written = (u64, Range<Instant>);

enum Link {
    Resp(Connection),
    Quic(Client),
}

struct Writer {
    link: Link,
    numbers: Arc<AtomicU64>,
    notes: Option<mpsc::Sender<Written>>,
}

impl Lane for Writer {
    async fn once(&mut self) -> Result<()> {
        let number = self.numbers.fetch_add(1, Ordering::Relaxed);
        let (command, first) = match self.notes {
            Some(_) => ("notify", QUICK.to_owned()),
            None => ("set", format!("plain:{}", number % KEYS)),
        };
        let (body, sent) = (body(number), Instant::now());
        match &mut self.link {
            Link::Resp(connection) => {
                let words = [command, &first, &body].map(str::as_bytes);
                accepted(&connection.ask(&words).await?)?;
            }
            Link::Quic(client) => drop(client.call(command, [first, body]).await?),
        }
        if let Some(notes) = &self.notes {
            notes.send((number, sent..Instant::now()))?;
        }
        Ok(())
    }
}

fn body(number: u64) -> String {
    format!("{number:<BODY_BYTES$}")
}

fn accepted(answer: &RespReply) -> Result<()> {
    match answer {
        RespReply::Error(error) => bail!("{error}"),
        _ => Ok(()),
    }
}
