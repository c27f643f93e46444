//! The command line.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Parser, ValueEnum};
use serde::Serialize;

use crate::accounts::{Distribution, Operation};
use crate::channel::Channel;
use crate::shape::Shape;
use crate::system::Rows;
use crate::system::peer::Peer;

/// Measures hostd on this machine, next to the disk's own fsync, etcd, Redis and PostgreSQL.
///
/// Three hostd nodes run on loopback with mutual TLS and fsync, and the client on the same cores. The systems take turns in
/// short rounds, so that other load on the machine disturbs them equally. Figures are medians of the rounds.
#[derive(Debug, Parser)]
#[command(name = "hostd-bench", version, max_term_width = 100)]
pub(crate) struct Options {
    /// What to measure [default: everything but tpcc, budget, growth, tables, mixed, outbox, live and edit]
    pub(crate) scenarios: Vec<Scenario>,

    /// One short round, fewer repetitions; its ratios are rough
    #[arg(long)]
    pub(crate) quick: bool,

    /// Only loads of this shape, such as 64x16; repeatable. transfer, budget and memory take any shape
    #[arg(long = "shape", value_name = "CLIENTSxIN_FLIGHT")]
    pub(crate) shapes: Vec<Shape>,

    /// Leave out a system; repeatable, or with commas
    #[arg(long, value_name = "SYSTEM", value_delimiter = ',')]
    pub(crate) without: Vec<System>,

    /// Leave out all systems but these and the peers; repeatable, or with commas
    #[arg(long, value_name = "SYSTEM", value_delimiter = ',')]
    only: Vec<System>,

    /// transfer, resp: compare with a running server that speaks the Redis protocol, too; repeatable. ADDR is IP:PORT. For a cluster, name
    /// the leader first and then the others, with commas between them, so that their CPU time counts. resp overwrites keys
    /// that begin with `key:` there. transfer needs the commands `open NAME BALANCE`, `transfer FROM TO AMOUNT` and
    /// `balance NAME` of plugins/recipes/bank, and overwrites accounts that begin with `account:`
    #[arg(long = "peer", value_name = "NAME=ADDR")]
    pub(crate) peers: Vec<Peer>,

    /// transfer: the number of accounts. With several, as in 100000,1000000, all systems get the first, and hostd gets each of
    /// the others too, in the same rounds
    #[arg(
        long,
        value_name = "N",
        value_delimiter = ',',
        default_value = "100000"
    )]
    #[arg(value_parser = clap::value_parser!(u64).range(2..=100_000_000))]
    pub(crate) accounts: Vec<u64>,

    /// transfer: how often each account is chosen
    #[arg(long = "distribution", value_name = "NAME", value_delimiter = ',')]
    #[arg(default_value = "uniform,zipf")]
    pub(crate) distributions: Vec<Distribution>,

    /// transfer, tpcc: the sizes of the clusters. memory takes the first
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "3,1")]
    #[arg(value_parser = PossibleValuesParser::new(["1", "3"]).try_map(|it| it.parse::<usize>()))]
    pub(crate) nodes: Vec<usize>,

    /// transfer, budget: how clients reach hostd: resp, quic, http (HTTP/1.1 with named arguments), http-get (only reads), http2
    /// or socket. Add +tls for TLS and +token for end users, as in socket+tls+token. HTTP/1.1 has one request in flight
    /// [default: resp,quic,http,socket; budget: without quic]. memory: quic or resp [default: quic]
    #[arg(long = "protocol", value_name = "NAME", value_delimiter = ',')]
    pub(crate) channels: Vec<Channel>,

    /// transfer, budget: the commands to call [default: transfer; budget: both, and TPC-C's new-order]
    #[arg(long = "operation", value_name = "NAME", value_delimiter = ',')]
    pub(crate) operations: Vec<Operation>,

    /// transfer: only the loads that its targets compare, or some targets, as in --targets=http,socket. A --peer counts as uhaha
    /// if its name begins with that
    #[arg(long, value_name = "GROUP", value_delimiter = ',', num_args = 0..=1)]
    #[arg(require_equals = true, default_missing_value = "all")]
    #[arg(conflicts_with_all = ["accounts", "distributions", "nodes", "channels", "operations", "languages", "script"])]
    pub(crate) targets: Vec<Group>,

    /// transfer, budget: run the Go and TypeScript twins of the plugin too, each on clusters of its own
    #[arg(long)]
    pub(crate) languages: bool,

    /// transfer: in each transfer, the twins also parse JSON, validate it with a usual library, and format a date
    #[arg(long, requires = "languages")]
    pub(crate) json: bool,

    /// transfer: run Redis's Lua script in the plugin kv too, on one node
    #[arg(long)]
    pub(crate) script: bool,

    /// transfer, tpcc, edit: a second hostd binary, which takes turns with the first. In tpcc it replaces PostgreSQL
    #[arg(long, value_name = "FILE", conflicts_with = "backup")]
    pub(crate) baseline: Option<PathBuf>,

    /// transfer, tpcc: directory of the plugins for --baseline [default: as --plugins]
    #[arg(long, value_name = "DIR", requires = "baseline")]
    pub(crate) baseline_plugins: Option<PathBuf>,

    /// transfer: draw the throughput as SVG into this file
    #[arg(long, value_name = "FILE")]
    pub(crate) chart: Option<PathBuf>,

    /// transfer: connections from Node.js to PostgreSQL
    #[arg(long, value_name = "N", default_value = "64", value_parser = clap::value_parser!(u64).range(1..=200))]
    pub(crate) pool: u64,

    /// memory: writes to its 1 000 keys [default: 1000000, quick: 100000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(10..=1_000_000_000_000))]
    pub(crate) memory_writes: Option<u64>,

    /// Be the bare hyper server of the scenario transfer
    #[arg(long, value_name = "ADDR", hide = true)]
    pub(crate) serve_hyper: Option<SocketAddr>,

    /// tpcc: the number of warehouses. With --quick, each has a hundredth of its rows
    #[arg(long, value_name = "N", default_value = "4", value_parser = clap::value_parser!(u64).range(1..=1_000))]
    pub(crate) warehouses: u64,

    /// tpcc: clients, each with one transaction in flight [default: ten for each warehouse]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub(crate) clients: Option<u64>,

    /// tpcc: clients of PostgreSQL, which can be faster with fewer. Of several, as in 4,8,16, it gets the number that is fastest
    /// in trials before the rounds [default: as --clients]
    #[arg(long, value_name = "N", value_delimiter = ',', value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub(crate) postgres_clients: Vec<u64>,

    /// tpcc: compare hostd without and with --backup-to a directory, and leave out PostgreSQL
    #[arg(long)]
    pub(crate) backup: bool,

    /// growth: numbers of orders
    #[arg(
        long,
        value_name = "N",
        value_delimiter = ',',
        default_value = "300000,3000000"
    )]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) rows: Vec<u64>,

    /// growth: sizes of an order, without its key and its index entries
    #[arg(
        long,
        value_name = "BYTES",
        value_delimiter = ',',
        default_value = "300"
    )]
    pub(crate) value_bytes: Vec<usize>,

    /// growth: only these phases, after insert [default: all]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    phases: Vec<Phase>,

    /// growth: updates in each of the two passes of the phase update [default: as many as orders]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) updates: Option<u64>,

    /// growth: updates a second beside each phase, of which the longest is reported
    #[arg(long, value_name = "N", default_value = "100", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) writes: u32,

    /// tables: number of rows
    #[arg(long, value_name = "N", default_value = "1000000", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) table_rows: u64,

    /// mixed: how long [default: 2]. growth: the longest wait for free space [default: 10]
    #[arg(long, value_name = "N", value_parser = minutes)]
    pub(crate) minutes: Option<Duration>,

    /// outbox: requests that wait for an endpoint that is down [default: 1000000, quick: 10000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    backlog: Option<u64>,

    /// live: subscribers, ten for each query [default: 10000, quick: 1000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    subscribers: Option<u32>,

    /// Rounds over all loads [default: 5; transfer, tpcc, growth's reads, tables, outbox, live: 3; quick: 1]
    #[arg(long, value_name = "N")]
    pub(crate) rounds: Option<usize>,

    /// Measured seconds of one load in one round [default: 3, transfer: 0.8, outbox: 1, tpcc: 20, growth: 10, quick: 1]
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub(crate) seconds: Option<Duration>,

    /// Seconds before each measurement [default: 1; transfer, outbox: 0.2; live: 0.3; quick: 0.4]
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub(crate) warmup: Option<Duration>,

    /// Where the servers keep their data while they run; must be on a real disk
    /// [default: target/bench]
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,

    /// The hostd binary [default: target/release/hostd]
    #[arg(long, value_name = "FILE")]
    pub(crate) hostd: Option<PathBuf>,

    /// Further flags for every hostd node, such as '--memory 1GiB'
    #[arg(
        long,
        value_name = "FLAGS",
        value_delimiter = ' ',
        allow_hyphen_values = true
    )]
    pub(crate) node_flags: Vec<String>,

    /// Directory of the built plugins [default: target/plugins]
    #[arg(long, value_name = "DIR")]
    pub(crate) plugins: Option<PathBuf>,

    /// What to print
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    pub(crate) output: Output,
}

/// What can be measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Scenario {
    /// A user's own logic: transfers between accounts, as a plugin, in Redis's Lua, in PL/pgSQL, by etcd's compare-and-swap,
    /// behind Node.js and on every --peer
    Transfer,
    /// The five transactions of TPC-C, as a plugin and in PL/pgSQL
    Tpcc,
    /// Instructions, allocations, wake-ups and system calls of a call in each stage; needs valgrind and strace
    Budget,
    /// TICKET: the smallest write
    Ticket,
    /// kv SET of 64 bytes over 10 000 keys; etcd PUT; Redis SET and INCR
    Set,
    /// Linearizable kv GET at the leader; etcd Range; Redis GET
    Get,
    /// kv SET and GET through a follower
    Follower,
    /// kv SET by 64 callers through the Rust, Go, Python and TypeScript clients; PUT through etcd's Go client
    Clients,
    /// SET and GET with redis-benchmark on one hostd node, on three, on Redis and on every --peer; a similar load on etcd.
    Resp,
    /// redis-benchmark's whole default list, from PING_INLINE to MSET, on Redis, on one hostd node and on three
    Commands,
    /// One node with more and more orders: CPU, written bytes, disk and memory, in the --phases
    Growth,
    /// hostctl's import, GROUP BY and export of a table with two indexes, beside PostgreSQL
    Tables,
    /// Writes, reads, watches and checkpoints together, interval by interval
    Mixed,
    /// The plugin log: a million records of 200 bytes are appended and read back
    Log,
    /// The outbox beside plain writes, its first attempts, a backlog of a million, and calls between plugins
    Outbox,
    /// Live queries on one node: 10 000 subscribers, while 1 000 writes a second touch their queries
    Live,
    /// hostd dev with TypeScript and Go: from saving a file to the first reply of the new version
    Edit,
    /// SIGKILL of the leader until the next acknowledged write
    Failover,
    /// CPU and log of an idle cluster
    Idle,
    /// Memory when empty and over a million commands
    Memory,
}

/// A part of the scenario `growth`. They run in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Phase {
    /// Insert the orders
    Insert,
    /// Update random orders
    Update,
    /// Reads and scans, with empty caches and with filled ones
    Read,
    /// Add a third index
    Index,
    /// SIGKILL under full load, and a start
    Restart,
    /// Take a snapshot
    Snapshot,
    /// A second node joins
    Join,
    /// Delete 90 % of the orders, and wait for the disk space
    Delete,
}

/// A system under load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum System {
    /// Three hostd nodes
    Hostd,
    /// Three etcd nodes
    Etcd,
    /// One Redis server with appendfsync always
    Redis,
    /// One PostgreSQL server
    Postgres,
    /// PostgreSQL with a synchronous standby
    PostgresStandby,
    /// Node.js in front of that, beside --protocol http
    Nodejs,
    /// A bare hyper server, beside --protocol http, http-get and http2
    Hyper,
}

/// Some targets of the scenario `transfer`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Group {
    /// Every target
    All,
    /// What an application sees: all of the following groups
    Application,
    /// Writes and reads over HTTP, beside RESP and bare hyper
    Http,
    /// End users on the WebSocket, beside RESP
    Socket,
    /// Plugins in Go and TypeScript, beside Rust
    Languages,
    /// TypeScript on three nodes, beside Node.js and PostgreSQL
    Nodejs,
    /// One client of one node, beside Redis
    Redis,
    /// 64 clients of three nodes, beside uhaha
    Uhaha,
}

/// The format of standard output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
pub(crate) enum Output {
    /// Tables for a terminal.
    Text,
    /// Tables for bench/RESULTS.md.
    Markdown,
    /// One JSON document.
    Json,
}

impl Options {
    /// Whether this scenario is selected.
    pub(crate) fn wants(&self, scenario: Scenario) -> bool {
        if self.scenarios.is_empty() {
            !matches!(
                scenario,
                Scenario::Tpcc
                    | Scenario::Budget
                    | Scenario::Growth
                    | Scenario::Tables
                    | Scenario::Mixed
                    | Scenario::Outbox
                    | Scenario::Live
                    | Scenario::Edit
            )
        } else {
            self.scenarios.contains(&scenario)
        }
    }

    /// Refuses options without effect, and two columns with the same name.
    pub(crate) fn check(&self) -> Result<()> {
        ensure!(
            self.peers.is_empty() || self.wants(Scenario::Resp) || self.wants(Scenario::Transfer),
            "--peer is for the scenarios transfer and resp: `cargo xtask bench resp --peer …`"
        );
        ensure!(
            self.wants(Scenario::Transfer)
                || ((self.baseline.is_none()
                    || self.wants(Scenario::Tpcc)
                    || self.wants(Scenario::Edit))
                    && self.chart.is_none()
                    && (!self.languages || self.wants(Scenario::Budget))
                    && !self.script
                    && self.targets.is_empty()),
            "--baseline, --chart, --languages, --script and --targets are for the scenario transfer: `cargo xtask bench transfer …`"
        );
        ensure!(
            !self.backup || self.wants(Scenario::Tpcc),
            "--backup is for the scenario tpcc: `cargo xtask bench tpcc --backup`"
        );
        for (index, peer) in self.peers.iter().enumerate() {
            let others = &self.peers[..index];
            ensure!(
                others.iter().all(|other| other.name != peer.name),
                "two peers are called {}; give each a name of its own",
                peer.name
            );
        }
        Ok(())
    }

    /// The sizes of the state for `growth`.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = Rows> {
        self.value_bytes.iter().flat_map(|value_bytes| {
            self.rows.iter().map(|count| Rows {
                count: *count,
                value_bytes: *value_bytes,
            })
        })
    }

    /// Whether this phase of `growth` runs.
    pub(crate) fn wants_phase(&self, phase: Phase) -> bool {
        phase == Phase::Insert || self.phases.is_empty() || self.phases.contains(&phase)
    }

    /// Whether loads of this shape are selected.
    pub(crate) fn wants_shape(&self, shape: Shape) -> bool {
        self.shapes.is_empty() || self.shapes.contains(&shape)
    }

    /// Whether this system is to be measured.
    pub(crate) fn includes(&self, system: System) -> bool {
        !self.without.contains(&system) && (self.only.is_empty() || self.only.contains(&system))
    }

    /// Rounds over all loads.
    pub(crate) fn rounds(&self) -> usize {
        self.rounds.unwrap_or(if self.quick { 1 } else { 5 }).max(1)
    }

    /// Rounds and timing of the scenario `transfer`. It has some fifty loads, so each gets less time.
    pub(crate) fn transfer_rounds(&self) -> (usize, Timing) {
        self.short_rounds(Timing {
            warmup: Duration::from_millis(200),
            duration: Duration::from_millis(800),
        })
    }

    /// Rounds and timing of a scenario that has a `usual` timing of its own.
    pub(crate) fn short_rounds(&self, usual: Timing) -> (usize, Timing) {
        let timing = Timing {
            warmup: self.warmup.unwrap_or(usual.warmup),
            duration: self.seconds.unwrap_or(usual.duration),
        };
        (self.few_rounds(), timing)
    }

    /// Rounds of a scenario in which each takes long.
    pub(crate) fn few_rounds(&self) -> usize {
        self.rounds.unwrap_or(if self.quick { 1 } else { 3 }).max(1)
    }

    /// Requests in the backlog of the scenario `outbox`.
    pub(crate) fn backlog(&self) -> u64 {
        (self.backlog).unwrap_or(if self.quick { 10_000 } else { 1_000_000 })
    }

    /// Subscribers of the scenario `live`.
    pub(crate) fn subscribers(&self) -> usize {
        (self.subscribers).unwrap_or(if self.quick { 1_000 } else { 10_000 }) as usize
    }

    /// Warm-up and measured time of one load in one round.
    pub(crate) fn timing(&self) -> Timing {
        let (warmup_ms, duration_ms) = if self.quick {
            (400, 1_000)
        } else {
            (1_000, 3_000)
        };
        Timing {
            warmup: self.warmup.unwrap_or(Duration::from_millis(warmup_ms)),
            duration: self.seconds.unwrap_or(Duration::from_millis(duration_ms)),
        }
    }
}

/// How long one load runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    /// Not measured.
    pub(crate) warmup: Duration,
    /// Measured.
    pub(crate) duration: Duration,
}

impl Timing {
    /// The warm-up as a load of its own.
    pub(crate) fn only_warmup(self) -> Self {
        Self {
            duration: Duration::ZERO,
            ..self
        }
    }

    /// The measured time as a load of its own.
    pub(crate) fn without_warmup(self) -> Self {
        Self {
            warmup: Duration::ZERO,
            ..self
        }
    }
}

/// The values of a repeatable flag whose default depends on the scenario.
pub(crate) fn given_or<'a, T>(given: &'a [T], default: &'a [T]) -> &'a [T] {
    if given.is_empty() { default } else { given }
}

fn seconds(text: &str) -> Result<Duration, String> {
    let value: f64 = text
        .parse()
        .map_err(|_| "expected a number, such as 2.5".to_owned())?;
    Duration::try_from_secs_f64(value).map_err(|error| error.to_string())
}

fn minutes(text: &str) -> Result<Duration, String> {
    seconds(text)?
        .checked_mul(60)
        .filter(|length| !length.is_zero())
        .ok_or_else(|| "expected a length of time".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(arguments: &[&str]) -> Options {
        Options::parse_from([&["hostd-bench"], arguments].concat())
    }

    #[test]
    fn peers_have_a_scenario_and_names_of_their_own() {
        let peer = |name: &str| format!("{name}=127.0.0.1:1");
        let check = |arguments: &[&str]| parse(arguments).check().map_err(|e| e.to_string());
        assert_eq!(
            check(&["resp", "--peer", &peer("a"), "--peer", &peer("b")]),
            Ok(())
        );
        let twice = check(&["resp", "--peer", &peer("a"), "--peer", &peer("a")]);
        assert!(twice.unwrap_err().contains("two peers are called a"));
        assert!(check(&["set", "--peer", &peer("a")]).is_err());
    }

    #[test]
    fn growth_looks_at_every_number_of_rows_of_every_size() {
        let options = parse(&["growth", "--rows", "1,2", "--value-bytes", "10,20"]);
        let sizes: Vec<_> = options.sizes().map(|s| (s.count, s.value_bytes)).collect();
        assert_eq!(sizes, [(1, 10), (2, 10), (1, 20), (2, 20)]);
    }

    #[test]
    fn no_scenario_means_all_that_take_no_longer_than_minutes() {
        assert!(parse(&[]).wants(Scenario::Idle));
        assert!(!parse(&[]).wants(Scenario::Growth));
        assert!(parse(&["growth"]).wants(Scenario::Growth));
        assert!(!parse(&["set", "get"]).wants(Scenario::Idle));
        assert!(parse(&["set", "get"]).wants(Scenario::Get));
        assert!(!parse(&["resp"]).wants(Scenario::Commands));
        assert!(!parse(&["commands"]).wants(Scenario::Resp));
    }
}
