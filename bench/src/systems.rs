//! The systems that run side by side, and how a load runs on one of them.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::accounts::{Accounts, Operation};
use crate::case::{Case, Cluster, Contender, Language};
use crate::cpu::{self, Meter};
use crate::fsync;
use crate::load::{self, Measured};
use crate::options::Timing;
use crate::sample::Sample;
use crate::shape::Shape;
use crate::system::bank::{Bank, Customer};
use crate::system::clients::{Generator, Plan};
use crate::system::etcd::Etcd;
use crate::system::hostd::{Caller, Hostd};
use crate::system::peer::Peer;
use crate::system::postgres::Postgres;
use crate::system::redis::Redis;
use crate::system::redis_benchmark::Benchmark;
use crate::system::web::WebServer;
use crate::system::{Rows, Work, pairs};

/// Writes of one short measurement of the disk.
const FSYNC_WRITES: usize = 200;

/// Numbers of shared connections that are tried. Each system gets its fastest one.
const CONNECTIONS_TRIED: [usize; 3] = [1, 8, 64];

const GONE: &str = "the system does not run";

/// What runs during the rounds. A system that is `None` is left out.
#[derive(Debug)]
pub(crate) struct Systems {
    pub(crate) hostd: Option<Hostd>,
    /// One node alone.
    pub(crate) alone: Option<Hostd>,
    pub(crate) etcd: Option<Etcd>,
    pub(crate) redis: Option<Redis>,
    /// hostd with the plugin of the transfers, by its number of accounts.
    pub(crate) banks: HashMap<(Cluster, u64), Hostd>,
    /// Bare hyper, and Node.js.
    pub(crate) web: HashMap<Contender, WebServer>,
    /// PostgreSQL: alone, with a standby, and behind Node.js.
    pub(crate) postgres: HashMap<Contender, Postgres>,
    /// The load generators for the clients of `hostd`.
    pub(crate) clients: HashMap<Language, Generator>,
    /// The processes of the peers.
    peers: Vec<u32>,
    /// For all systems that speak the Redis protocol.
    pub(crate) benchmark: Option<Benchmark>,
    /// The rows that redis-benchmark reads and writes.
    pub(crate) rows: Rows,
    /// The best number of connections found for each load.
    connections: Mutex<HashMap<Case, usize>>,
}

impl Systems {
    /// Nothing runs yet.
    pub(crate) fn new(rows: Rows) -> Self {
        Self {
            hostd: None,
            alone: None,
            etcd: None,
            redis: None,
            banks: HashMap::new(),
            web: HashMap::new(),
            postgres: HashMap::new(),
            clients: HashMap::new(),
            peers: Vec::new(),
            benchmark: None,
            rows,
            connections: Mutex::default(),
        }
    }

    /// Lets each load wait for these peers too, which may still be busy with an earlier one.
    pub(crate) fn with_peers(mut self, peers: &[Peer]) -> Self {
        self.peers = peers.iter().copied().flat_map(Peer::pids).collect();
        self
    }

    /// Whether the system of this load runs, and its load generator exists.
    pub(crate) fn can_run(&self, case: Case) -> bool {
        let needs_benchmark = case.contender.speaks_resp() && case.work.bank().is_none();
        self.has(case.contender) && (self.benchmark.is_some() || !needs_benchmark)
    }

    /// Whether this system runs.
    pub(crate) fn has(&self, contender: Contender) -> bool {
        match contender {
            Contender::Client(language) if !self.clients.contains_key(&language) => false,
            _ if contender.is_hostd_cluster() => self.hostd.is_some(),
            Contender::HostdRespAlone => self.alone.is_some(),
            Contender::Etcd | Contender::EtcdApart => self.etcd.is_some(),
            Contender::Redis => self.redis.is_some(),
            Contender::Postgres | Contender::PostgresStandby => {
                self.postgres.contains_key(&contender)
            }
            Contender::Nodejs | Contender::Hyper(_) => self.web.contains_key(&contender),
            _ => true,
        }
    }

    /// The processes of all systems. Each may still be busy with an earlier load.
    fn pids(&self) -> Vec<u32> {
        let hostd = [&self.hostd, &self.alone].into_iter().flatten();
        hostd
            .chain(self.banks.values())
            .flat_map(Hostd::pids)
            .chain(self.postgres.values().flat_map(Postgres::pids))
            .chain(self.web.values().map(|web| web.process.pid()))
            .chain(self.peers.iter().copied())
            .chain(self.etcd.iter().flat_map(Etcd::pids))
            .chain(self.redis.iter().flat_map(Redis::pids))
            .collect()
    }

    /// The number of connections for a load: the fastest one found, or one for each client.
    pub(crate) fn connections(&self, case: Case) -> usize {
        let found = self
            .connections
            .lock()
            .expect("nothing panics while it holds the lock");
        found.get(&case).copied().unwrap_or(case.shape.clients)
    }

    /// Finds the fastest number of connections for a load by short trials.
    pub(crate) async fn try_connections(&self, case: Case, timing: Timing) -> Result<()> {
        let trial = Timing {
            warmup: timing.warmup.min(Duration::from_millis(300)),
            duration: timing.duration.min(Duration::from_secs(1)),
        };
        let mut best = (0.0, case.shape.clients);
        // There are never more connections than clients.
        let possible = CONNECTIONS_TRIED
            .into_iter()
            .filter(|connections| *connections <= case.shape.clients);
        // A single client has no choice.
        for connections in possible.filter(|_| case.shape.clients > 1) {
            let ready = self.ready(case, connections).await?;
            let measured = ready.load.run(case, trial).await?;
            if measured.per_second() > best.0 {
                best = (measured.per_second(), connections);
            }
        }
        self.connections
            .lock()
            .expect("nothing panics while it holds the lock")
            .insert(case, best.1);
        Ok(())
    }

    /// Puts one system under one load.
    pub(crate) async fn sample(&self, case: Case, timing: Timing, dir: &Path) -> Result<Sample> {
        cpu::settle(&self.pids()).await?;
        let single = case.shape == Shape::SINGLE && case.work.bank().is_none();
        let Ready { load, servers } = self.ready(case, self.connections(case)).await?;
        let before = fsync_us(dir, single).await?;
        let written = load.written();
        let meter = Meter::start(&servers)?;
        let measured = load.run(case, timing).await?;
        let used = meter.stop()?;
        if let Some((plan, leader)) = written {
            plan.verify(leader, measured.total).await?;
        }
        let after = fsync_us(dir, single).await?;
        let per_request = |seconds: f64| seconds * 1e6 / measured.total.max(1) as f64;
        Ok(Sample {
            per_second: measured.per_second(),
            p50_us: measured.p50_us,
            p99_us: measured.p99_us,
            errors: measured.errors,
            servers_cpu_us: used.servers.iter().copied().map(per_request).collect(),
            apply_cpu_us: per_request(used.applying()),
            client_cpu_us: per_request(used.own),
            // If the peer's processes are unknown, their CPU time counts as that of other processes.
            foreign_share: if servers.is_empty() {
                0.0
            } else {
                used.foreign_share
            },
            fsync_us: before.zip(after).map(|(a, b)| f64::midpoint(a, b)),
            first_error: measured.first_error,
        })
    }

    /// Runs one of redis-benchmark's tests on Redis or hostd, and returns the requests a second.
    pub(crate) async fn rate(
        &self,
        contender: Contender,
        test: &str,
        shape: Shape,
        requests: u64,
    ) -> Result<f64> {
        cpu::settle(&self.pids()).await?;
        let ready = self.ready(Case::new(Work::Set, shape, contender), shape.clients);
        let Load::Benchmark(benchmark, address, rows) = ready.await?.load else {
            bail!("{} does not speak the Redis protocol", contender.name());
        };
        let measured = benchmark.run_many(test, shape, address, rows, requests);
        Ok(measured.await?.per_second())
    }

    /// The sum of all balances of a system with so many accounts.
    pub(crate) async fn sum(&self, contender: Contender, accounts: u64) -> Result<i64> {
        if let Some(postgres) = self.postgres.get(&contender) {
            return postgres.sum().await;
        }
        if contender == Contender::Etcd {
            return self.etcd.as_ref().context(GONE)?.sum().await;
        }
        let (bank, _) = self.bank(contender, accounts).await?;
        bank.sum(accounts).await
    }

    /// Where a system serves transfers, and its processes.
    async fn bank(&self, contender: Contender, accounts: u64) -> Result<(Bank<'_>, Vec<u32>)> {
        match contender {
            Contender::Plugin(cluster, _) => {
                let hostd = self.banks.get(&(cluster, accounts)).context(GONE)?;
                Bank::of(hostd, cluster).await
            }
            Contender::Redis => {
                let redis = self.redis.as_ref().context(GONE)?;
                Ok((Bank::with_script(redis.address).await?, redis.pids()))
            }
            Contender::Peer(peer) => Ok((Bank::at(peer.address), peer.pids())),
            _ => {
                let web = self.web.get(&contender).context(GONE)?;
                let mut servers = vec![web.process.pid()];
                if let Some(postgres) = self.postgres.get(&contender) {
                    servers.extend(postgres.pids());
                }
                Ok((Bank::at(web.address), servers))
            }
        }
    }

    /// Prepares transfers on any system but etcd, whose load generator runs all of its loads.
    async fn ready_transfers(
        &self,
        case: Case,
        operation: Operation,
        accounts: Accounts,
    ) -> Result<Ready<'_>> {
        let Some(channel) = case.contender.channel() else {
            let postgres = self.postgres.get(&case.contender).context(GONE)?;
            let (load, servers) = (Load::Postgres(postgres, accounts), postgres.pids());
            return Ok(Ready { load, servers });
        };
        let (bank, servers) = self.bank(case.contender, accounts.count).await?;
        let clients = bank.clients(channel, operation, accounts, case.shape.clients);
        let load = Load::Bank(clients.await?);
        Ok(Ready { load, servers })
    }

    /// Prepares a load without measuring: finds the leader, connects hostd's clients.
    async fn ready(&self, case: Case, connections: usize) -> Result<Ready<'_>> {
        let Case {
            work,
            shape,
            contender,
        } = case;
        if let Some((operation, accounts)) = work.bank()
            && contender != Contender::Etcd
        {
            return self.ready_transfers(case, operation, accounts).await;
        }
        let hostd = match contender {
            Contender::HostdRespAlone => self.alone.as_ref(),
            _ => self.hostd.as_ref(),
        };
        let (address, servers) = match contender {
            Contender::Etcd | Contender::EtcdApart => {
                let etcd = self.etcd.as_ref().context(GONE)?;
                let load = Load::Etcd(etcd, connections);
                let servers = etcd.pids();
                return Ok(Ready { load, servers });
            }
            Contender::Redis => {
                let redis = self.redis.as_ref().context(GONE)?;
                (redis.address, redis.pids())
            }
            Contender::Peer(peer) => (peer.address, peer.pids()),
            _ => hostd.context(GONE)?.leader_first().await?,
        };
        let load = if let Contender::Client(language) = contender {
            let generator = self.clients.get(&language).context(GONE)?;
            Load::Client(
                generator,
                hostd.context(GONE)?,
                address,
                Plan::new(shape.clients)?,
            )
        } else if !contender.speaks_resp() {
            let (via, keys) = (contender.via(), Rows::USUAL.count);
            let lanes = hostd
                .context(GONE)?
                .lanes(work, shape, connections, via, keys);
            Load::Hostd(lanes.await?)
        } else if work == Work::Pairs {
            Load::Pairs(address)
        } else {
            let benchmark = self
                .benchmark
                .as_ref()
                .context("there is no redis-benchmark")?;
            Load::Benchmark(benchmark, address, self.rows)
        };
        Ok(Ready { load, servers })
    }
}

/// A load that is about to start.
struct Ready<'a> {
    load: Load<'a>,
    /// Process ids of the servers, the leader's first.
    servers: Vec<u32>,
}

enum Load<'a> {
    Hostd(Vec<Caller>),
    /// With the leader's address.
    Client(&'a Generator, &'a Hostd, SocketAddr, Plan),
    /// With this many connections.
    Etcd(&'a Etcd, usize),
    Pairs(SocketAddr),
    Benchmark(&'a Benchmark, SocketAddr, Rows),
    Bank(Vec<Customer>),
    Postgres(&'a Postgres, Accounts),
}

impl Load<'_> {
    /// What the load writes and where, if that is to be read back.
    fn written(&self) -> Option<(Plan, SocketAddr)> {
        match self {
            Load::Client(_, _, leader, plan) => Some((*plan, *leader)),
            _ => None,
        }
    }

    async fn run(self, case: Case, timing: Timing) -> Result<Measured> {
        match self {
            Load::Hostd(lanes) => load::run(lanes, timing).await,
            Load::Client(generator, hostd, leader, plan) => {
                generator.run(hostd, leader, plan, timing).await
            }
            Load::Etcd(etcd, connections) => {
                etcd.run(case.work, case.shape, connections, timing).await
            }
            Load::Bank(clients) => load::run_pipelines(clients, case.shape.in_flight, timing).await,
            Load::Postgres(postgres, accounts) => postgres.run(accounts, case.shape, timing).await,
            Load::Pairs(address) => pairs::run(address, case.shape.in_flight, timing).await,
            Load::Benchmark(benchmark, address, rows) => {
                benchmark.run(case, address, rows, timing).await
            }
        }
    }
}

/// Measures the disk's own fsync, if `wanted`.
async fn fsync_us(dir: &Path, wanted: bool) -> Result<Option<f64>> {
    if !wanted {
        return Ok(None);
    }
    let fsync = fsync::measure(dir, FSYNC_WRITES).await?;
    Ok(Some(fsync.presized.p50_us))
}
