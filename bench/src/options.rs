//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::builder::{PossibleValuesParser, RangedU64ValueParser, TypedValueParser};
use clap::{Parser, ValueEnum};

use crate::accounts::Operation;
use crate::channel::Channel;
use crate::language::Language;
use crate::shape::Shape;
use crate::system::Rows;
use crate::system::peer::Peer;

const EXAMPLES: &str = "\
Examples:
  cargo xtask bench                            conduit and list
  cargo xtask bench list --clients 1,64,1000   the cost of a read under load
  cargo xtask bench overload --only hostd --load read --multiple 10 --proxy none
  cargo xtask bench conduit --only hostd --nodes 1 --node-flags=--perf-map

It builds and measures target/release. To measure the programs of the package,
which are optimised further:
  cargo xtask package
  cargo xtask bench --hostd target/package/hostd-*/bin/hostd";

/// Measures hostd on this machine, next to Node.js with PostgreSQL, PocketBase and Redis.
///
/// All servers and the clients share the cores, and every server syncs a write before it answers. The systems take turns in rounds, so
/// that other load on the machine disturbs them equally. The run fails if a request fails or a system does not start.
#[derive(Debug, Parser)]
#[command(name = "hostd-bench", version, max_term_width = 100, after_help = EXAMPLES)]
pub(crate) struct Options {
    /// What to measure
    #[arg(default_values = ["conduit", "list"])]
    pub(crate) scenarios: Vec<Scenario>,

    /// Little data and one short round, to check that a scenario works
    #[arg(long)]
    pub(crate) quick: bool,

    /// Leave out all systems but these and the peers; repeatable, or with commas
    #[arg(long, value_name = "SYSTEM", value_delimiter = ',')]
    only: Vec<System>,

    /// Rounds over all loads [default: 5]
    #[arg(long, value_name = "N", value_parser = count(1_000))]
    rounds: Option<usize>,

    /// Measured seconds of one load in one round [default: 5; growth: 10; the spike of overload: 4]
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub(crate) seconds: Option<Duration>,

    /// Seconds before each measurement [default: 1]
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    warmup: Option<Duration>,

    /// conduit, transfer, tpcc, resp: the sizes of the clusters. Beside three nodes, PostgreSQL has standbys. memory and overload take
    /// the first
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "3,1")]
    #[arg(value_parser = PossibleValuesParser::new(["1", "3"]).try_map(|it| it.parse::<usize>()))]
    pub(crate) nodes: Vec<usize>,

    /// conduit, list, shop: numbers of clients, which each wait for their answer [default: 64]. tpcc takes the first [default: ten for each
    /// warehouse]. So does overload, to find the capacity [default: six for each core]
    #[arg(long, value_name = "N", value_delimiter = ',', value_parser = count(10_000))]
    pub(crate) clients: Vec<usize>,

    /// conduit, list, shop: also measure latencies while N requests a second arrive at random times
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rate: Option<u32>,

    /// conduit: after the usual requests, also measure the list of all articles at this offset
    #[arg(long, value_name = "N")]
    pub(crate) offset: Option<u64>,

    /// conduit, list: the number of articles [default: 100000; list: 20000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(100..=10_000_000))]
    articles: Option<u64>,

    /// list, transfer: the languages of the plugin [default: all; transfer: rust]
    #[arg(long = "language", value_name = "NAME", value_delimiter = ',')]
    languages: Vec<Language>,

    /// list: how the plugin replies
    #[arg(
        long = "route",
        value_name = "NAME",
        value_delimiter = ',',
        default_value = "typed,json"
    )]
    pub(crate) routes: Vec<Route>,

    /// Connections from all processes of Node.js to PostgreSQL. Of several numbers, it gets the one that is fastest in trials.
    /// overload has no trials: unless you give a single number, it takes 10, and one process
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "4,8,16,32,64", value_parser = count(128))]
    pub(crate) pool: Vec<usize>,

    /// Processes of Node.js, chosen as the pool is [default: one, and one for each core]
    #[arg(long, value_name = "N", value_delimiter = ',', value_parser = count(128))]
    pub(crate) processes: Vec<usize>,

    /// transfer, resp: loads of this shape, such as 64x16; repeatable. memory takes the first
    #[arg(long = "shape", value_name = "CLIENTSxIN_FLIGHT")]
    pub(crate) shapes: Vec<Shape>,

    /// transfer: compare with a running server that speaks the Redis protocol, too; repeatable. ADDR is IP:PORT. For a cluster, name the
    /// leader first and then the others, with commas between them, so that their CPU time counts. It needs the commands
    /// `open NAME BALANCE`, `transfer FROM TO AMOUNT` and `balance NAME` of plugins/recipes/bank. The run overwrites accounts that begin
    /// with `account:`
    #[arg(long = "peer", value_name = "NAME=ADDR")]
    pub(crate) peers: Vec<Peer>,

    /// transfer: the number of accounts
    #[arg(long, value_name = "N", default_value = "100000", value_parser = clap::value_parser!(u64).range(2..=100_000_000))]
    pub(crate) accounts: u64,

    /// transfer: how clients reach hostd: resp, quic, http (HTTP/1.1 with named arguments), http-get (only reads), http2 or socket. Add
    /// +tls for TLS and +token for end users, as in socket+tls+token. HTTP/1.1 has one request in flight
    /// [default: resp,quic,http,socket]
    #[arg(long = "protocol", value_name = "NAME", value_delimiter = ',')]
    pub(crate) channels: Vec<Channel>,

    /// transfer: the commands to call
    #[arg(
        long = "operation",
        value_name = "NAME",
        value_delimiter = ',',
        default_value = "transfer"
    )]
    pub(crate) operations: Vec<Operation>,

    /// tpcc: the number of warehouses
    #[arg(long, value_name = "N", default_value = "4", value_parser = clap::value_parser!(u64).range(1..=1_000))]
    pub(crate) warehouses: u64,

    /// tpcc: clients of PostgreSQL, which can be faster with fewer. Of several, as in 4,8,16, it gets the number that is fastest
    /// in trials before the rounds [default: as --clients]
    #[arg(long, value_name = "N", value_delimiter = ',', value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub(crate) postgres_clients: Vec<u64>,

    /// tpcc: compare hostd without and with --backup-to a directory, and leave out PostgreSQL
    #[arg(long)]
    pub(crate) backup: bool,

    /// live: subscribers, ten for each query [default: 10000]
    #[arg(long, value_name = "N", value_parser = count(1_000_000))]
    subscribers: Option<usize>,

    /// overload: what the clients ask for [default: all]
    #[arg(long = "load", value_name = "NAME", value_delimiter = ',')]
    pub(crate) loads: Vec<Load>,

    /// overload: the rates of the spikes, as multiples of the capacity [default: 3,10; with --quick: 3]
    #[arg(long = "multiple", value_name = "N", value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..=100))]
    multiples: Vec<u32>,

    /// overload: what stands before the servers [default: none,nginx; with --quick: none]
    #[arg(long = "proxy", value_name = "NAME", value_delimiter = ',')]
    proxies: Vec<Proxy>,

    /// growth, steps: numbers of rows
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
    value_bytes: Vec<usize>,

    /// growth: only these phases, after insert [default: all]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    phases: Vec<Phase>,

    /// growth: updates in each of the two passes of the phase update [default: as many as orders]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) updates: Option<u64>,

    /// growth: updates a second beside each phase, of which the longest is reported
    #[arg(long, value_name = "N", default_value = "100", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) writes: u32,

    /// memory: writes to its 1 000 keys [default: 1000000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(10..=1_000_000_000_000))]
    pub(crate) memory_writes: Option<u64>,

    /// Where the servers keep their data while they run; must be on a real disk [default: target/bench]
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,

    /// The hostd binary, which is then not built. conduit and edit use the hostctl beside it [default: target/release/hostd]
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

    /// Directory of the plugins, which are then not built [default: target/plugins]
    #[arg(long, value_name = "DIR")]
    pub(crate) plugins: Option<PathBuf>,

    /// Print the names of the plugins that xtask must build for this run, and measure nothing
    #[arg(long, hide = true)]
    pub(crate) print_plugins: bool,

    /// What to print
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    pub(crate) output: Output,
}

/// What can be measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Scenario {
    /// examples/conduit over HTTP, with nine reads for each write; beside Node.js with PostgreSQL
    Conduit,
    /// A page of 20 articles with authors and counts, in each language; beside Node.js with PostgreSQL, and PocketBase
    List,
    /// A filtered catalogue, a sorted search, a grouped report and a page that computes, in TypeScript; beside Node.js with PostgreSQL
    Shop,
    /// Transfers between accounts: as a plugin, in Redis's Lua, in PL/pgSQL, behind Node.js and on every --peer
    Transfer,
    /// The five transactions of TPC-C, as a plugin and in PL/pgSQL
    Tpcc,
    /// SET and GET from redis-benchmark, on the plugin kv and on Redis
    Resp,
    /// Live queries on one node: 10 000 subscribers, while 1 000 writes a second affect their queries
    Live,
    /// Requests through the outbox, beside plain writes
    Outbox,
    /// Spikes of 3 and 10 times the capacity for 4 s, by clients that arrive at a fixed rate, give up after 2 s and try three times:
    /// answers in time, the time until all is normal, changes of the leader, the p99 of a cheap route, and memory. Beside Node.js with
    /// PostgreSQL, directly and behind nginx. Requests that fail in a spike do not fail the run
    Overload,
    /// SIGKILL of the leader until the next acknowledged write
    Failover,
    /// One node with more and more orders: CPU, written bytes, disk and memory, in the --phases
    Growth,
    /// Each kind of step of a migration on --rows rows: its time, and the longest wait of a write
    Steps,
    /// CPU and log of an idle cluster
    Idle,
    /// Memory when empty and over a million writes
    Memory,
    /// hostd dev with TypeScript and Go: from saving a file to the first reply of the new version
    Edit,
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

/// What the clients of the scenario `overload` ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Load {
    /// A read that computes for about 10 ms
    Read,
    /// A write that computes for about 10 ms
    Write,
    /// A login with the right password
    Login,
    /// The first result of that read as a live query; only on hostd
    Live,
}

/// What stands between the clients and the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Proxy {
    /// Clients connect to the servers
    None,
    /// A plain reverse proxy; left out if nginx is not installed
    Nginx,
}

/// A system under load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum System {
    /// hostd
    Hostd,
    /// Node.js in front of PostgreSQL
    Nodejs,
    /// PostgreSQL by itself
    Postgres,
    /// PocketBase, built with Go
    Pocketbase,
    /// One Redis server with appendfsync always
    Redis,
}

/// A route of the plugins of the scenario `list`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Route {
    /// A typed reply
    Typed,
    /// HttpResponse.json, only in TypeScript
    Json,
}

/// The format of standard output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// Tables for a terminal
    Text,
    /// Tables for bench/RESULTS.md
    Markdown,
}

impl Options {
    /// Refuses options without effect, and two systems with the same name.
    pub(crate) fn check(&self) -> Result<()> {
        ensure!(
            self.peers.is_empty() || self.scenarios.contains(&Scenario::Transfer),
            "--peer is for the scenario transfer: `cargo xtask bench transfer --peer …`"
        );
        ensure!(
            !self.backup || self.scenarios.contains(&Scenario::Tpcc),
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

    /// The plugins that the selected scenarios install.
    pub(crate) fn needed_plugins(&self) -> Vec<String> {
        let mut names = Vec::new();
        for &scenario in self
            .scenarios
            .iter()
            .filter(|_| self.includes(System::Hostd))
        {
            let stems: &[&str] = match scenario {
                Scenario::Conduit => &["conduit"],
                Scenario::List => &["list"],
                Scenario::Shop => &["shop"],
                Scenario::Transfer => &["bank"],
                Scenario::Tpcc => &["tpcc"],
                Scenario::Resp | Scenario::Live | Scenario::Idle | Scenario::Memory => &["kv"],
                Scenario::Outbox => &["kv", "webhook"],
                Scenario::Overload => &["overload"],
                Scenario::Failover => &["kv", "ticket"],
                Scenario::Growth => &["sales-bench", "sales-indexed"],
                Scenario::Steps | Scenario::Edit => &[],
            };
            for language in self.languages(scenario) {
                names.extend(stems.iter().map(|stem| language.plugin(stem)));
            }
        }
        names.sort();
        names.dedup();
        names
    }

    /// The languages in which a scenario runs its plugin. Rust stands for a plugin that exists only once.
    pub(crate) fn languages(&self, scenario: Scenario) -> &[Language] {
        match scenario {
            Scenario::List => given_or(&self.languages, Language::value_variants()),
            Scenario::Transfer => given_or(&self.languages, &[Language::Rust]),
            Scenario::Overload | Scenario::Shop => &[Language::TypeScript],
            _ => &[Language::Rust],
        }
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

    /// Whether this system is to be measured.
    pub(crate) fn includes(&self, system: System) -> bool {
        self.only.is_empty() || self.only.contains(&system)
    }

    /// Rounds over all loads.
    pub(crate) fn rounds(&self) -> usize {
        self.rounds.unwrap_or(if self.quick { 1 } else { 5 })
    }

    /// The articles of a scenario whose default is `usual`.
    pub(crate) fn articles(&self, usual: u64) -> u64 {
        self.articles
            .unwrap_or(if self.quick { 1_000 } else { usual })
    }

    /// Subscribers of the scenario `live`.
    pub(crate) fn subscribers(&self) -> usize {
        self.subscribers
            .unwrap_or(if self.quick { 1_000 } else { 10_000 })
    }

    /// The spikes of the scenario `overload`, as multiples of the capacity.
    pub(crate) fn multiples(&self) -> &[u32] {
        given_or(&self.multiples, if self.quick { &[3] } else { &[3, 10] })
    }

    /// The proxies of the scenario `overload`.
    pub(crate) fn proxies(&self) -> &[Proxy] {
        let all = Proxy::value_variants();
        given_or(&self.proxies, if self.quick { &[Proxy::None] } else { all })
    }

    /// Warm-up and measured time of one load in one round.
    pub(crate) fn timing(&self) -> Timing {
        let (warmup_ms, duration_ms) = if self.quick {
            (100, 500)
        } else {
            (1_000, 5_000)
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

fn count(most: u64) -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..=most)
}

fn seconds(text: &str) -> Result<Duration, String> {
    let value: f64 = text
        .parse()
        .map_err(|_| "expected a number, such as 2.5".to_owned())?;
    Duration::try_from_secs_f64(value).map_err(|error| error.to_string())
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
            check(&["transfer", "--peer", &peer("a"), "--peer", &peer("b")]),
            Ok(())
        );
        let twice = check(&["transfer", "--peer", &peer("a"), "--peer", &peer("a")]);
        assert!(twice.unwrap_err().contains("two peers are called a"));
        assert!(check(&["list", "--peer", &peer("a")]).is_err());
    }

    #[test]
    fn growth_looks_at_every_number_of_rows_of_every_size() {
        let options = parse(&["growth", "--rows", "1,2", "--value-bytes", "10,20"]);
        let sizes: Vec<_> = options.sizes().map(|s| (s.count, s.value_bytes)).collect();
        assert_eq!(sizes, [(1, 10), (2, 10), (1, 20), (2, 20)]);
    }

    #[test]
    fn only_the_plugins_of_the_run_are_built() {
        assert_eq!(
            parse(&[]).needed_plugins(),
            ["conduit", "list", "list-go", "list-typescript"]
        );
        assert_eq!(
            parse(&["transfer", "idle", "resp", "--language=go"]).needed_plugins(),
            ["bank-go", "kv"]
        );
        assert!(parse(&["--only=nodejs"]).needed_plugins().is_empty());
    }
}
