//! A user's own logic: transfers between accounts, which each system runs as its own kind of code.
//!
//! A transfer reads two balances, checks the first, and writes both. Afterwards the balances must add up as before.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Serialize;
use tokio::time::sleep;

use crate::accounts::{Accounts, Distribution, Sum};
use crate::case::{Case, Cluster, Contender, Language, Protocol};
use crate::notes::{self, kept};
use crate::options::{Options, Timing};
use crate::paths::sub;
use crate::progress::say;
use crate::report::format::count;
use crate::sample::Series;
use crate::shape::Shape;
use crate::system::bank::{Bank, QuicPayer};
use crate::system::etcd::{self, Etcd};
use crate::system::hostd::{Binaries, Hostd, NODES};
use crate::system::peer::Peer;
use crate::system::postgres::Postgres;
use crate::system::redis::Redis;
use crate::system::{Rows, Work};
use crate::systems::Systems;
use crate::{load, rounds};

/// One client alone, many that each wait, and many that pipeline.
pub(crate) const SHAPES: [Shape; 3] = [Shape::SINGLE, Shape::MANY, Shape::new(64, 40)];

/// The plugin: `plugins/recipes/bank`.
const PLUGIN: &str = "bank";

/// The languages of its twins, each with the share of its transfers at 64×40 that the twin must reach.
pub(crate) const TWINS: [(Language, f64); 2] = [(Language::Go, 0.6), (Language::TypeScript, 0.2)];

/// The number of accounts for which the targets hold: the default of `--accounts`.
const TARGET_ACCOUNTS: u64 = 100_000;

/// The load before the leader is killed, and again after the election.
const AROUND_KILL: Duration = Duration::from_millis(500);

/// What hostd must reach in uniform transfers.
pub(crate) struct Target {
    pub(crate) what: &'static str,
    pub(crate) own: Case,
    pub(crate) other: Case,
    /// The least throughput of `own`, divided by that of `other`.
    pub(crate) ratio_min: f64,
}

/// The targets. Those beside uhaha need a peer whose name begins with that.
pub(crate) fn targets(peers: impl IntoIterator<Item = Peer>) -> Vec<Target> {
    let uhaha = peers.into_iter().find(|it| it.name.starts_with("uhaha"));
    let hostd = |nodes, protocol| Contender::Plugin(Cluster::of(nodes), protocol);
    let (resp, quic) = (hostd(NODES, Protocol::Resp), hostd(NODES, Protocol::Quic));
    let target = |what, own, other, shape, ratio_min| Target {
        what,
        own: uniform(own, TARGET_ACCOUNTS, shape),
        other: uniform(other, TARGET_ACCOUNTS, shape),
        ratio_min,
    };
    let [single, many, pipelined] = SHAPES;
    let mut all = vec![
        target("QUIC over RESP", quic, resp, many, 0.8),
        target("QUIC over RESP", quic, resp, pipelined, 0.9),
    ];
    if let Some(uhaha) = uhaha.map(Contender::Peer) {
        for (shape, ratio) in [(single, 1.4), (many, 1.1), (pipelined, 1.0)] {
            all.push(target("three nodes over uhaha", resp, uhaha, shape, ratio));
        }
    }
    all.push(Target {
        own: uniform(resp, 1_000_000, pipelined),
        ..target(
            "a million accounts over 100 000",
            resp,
            resp,
            pipelined,
            0.8,
        )
    });
    let (alone, redis) = (hostd(1, Protocol::Resp), Contender::Redis);
    all.push(target("one node over Redis", alone, redis, pipelined, 2.5));
    all
}

fn uniform(contender: Contender, count: u64, shape: Shape) -> Case {
    let accounts = Accounts {
        count,
        distribution: Distribution::Uniform,
    };
    Case::new(Work::Transfer(accounts), shape, contender)
}

/// The results.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Transfers {
    /// The number of accounts with which all systems run. Only hostd runs with others.
    pub(crate) accounts: u64,
    /// The loads.
    pub(crate) loads: Vec<Series>,
    /// The sums of all balances.
    pub(crate) sums: Vec<Sum>,
}

impl Transfers {
    /// A load that ran.
    pub(crate) fn find(
        &self,
        contender: Contender,
        accounts: Accounts,
        shape: Shape,
    ) -> Option<&Series> {
        crate::sample::find(&self.loads, Work::Transfer(accounts), shape, contender)
    }
}

/// Starts all systems in `dir`, lets them take turns, and checks their sums.
pub(crate) async fn run(
    options: &Options,
    binaries: Option<&Binaries>,
    dir: &Path,
    notes: &mut Vec<String>,
) -> Result<Transfers> {
    let accounts = options.accounts[0];
    let cases = cases(options);
    let mut systems = Systems::new(Rows::USUAL).with_peers(&options.peers);
    if let Some(binaries) = binaries {
        start_hostd(&mut systems, &cases, options, binaries, dir).await?;
    }
    start_others(&mut systems, &cases, accounts, dir, notes).await?;
    notes.extend(notes::transfers());
    let (rounds, timing) = options.transfer_rounds();
    let loads = rounds::run(&systems, &cases, rounds, timing, dir).await?;

    say("adding up the balances");
    let mut sums = Vec::new();
    for (contender, accounts) in banks(loads.iter().map(|series| series.case)) {
        let of = format!("{}, {} accounts", contender.bank(), count(accounts as f64));
        sums.push(Sum::new(
            of,
            accounts,
            systems.sum(contender, accounts).await,
        ));
    }
    if let Some(hostd) = systems.banks.get_mut(&(Cluster::of(NODES), accounts)) {
        say("killing the leader under load");
        let after_kill = kill_leader(hostd, accounts).await;
        sums.extend(after_kill.unwrap_or_else(|error| {
            let of = "hostd, after its leader was killed".to_owned();
            vec![Sum::new(of, accounts, Err(error))]
        }));
    }
    Ok(Transfers {
        accounts,
        loads,
        sums,
    })
}

/// The loads in the order of a round. Systems that are compared run soon after each other.
fn cases(options: &Options) -> Vec<Case> {
    if options.targets {
        return target_cases(options);
    }
    let mut shapes = options.shapes.clone();
    if shapes.is_empty() {
        shapes.extend(SHAPES);
    }
    let contenders = contenders(options);
    let mut cases = Vec::new();
    for &distribution in &options.distributions {
        for &shape in &shapes {
            for &(contender, count) in &contenders {
                let accounts = Accounts {
                    count,
                    distribution,
                };
                let case = Case::new(Work::Transfer(accounts), shape, contender);
                if case.is_wanted(options) && !cases.contains(&case) {
                    cases.push(case);
                }
            }
        }
    }
    cases
}

/// The loads of `--targets`.
fn target_cases(options: &Options) -> Vec<Case> {
    let baseline = options.baseline.iter().map(|_| {
        let cluster = Cluster {
            baseline: true,
            ..Cluster::of(NODES)
        };
        let contender = Contender::Plugin(cluster, Protocol::Resp);
        uniform(contender, TARGET_ACCOUNTS, SHAPES[2])
    });
    let targets = targets(options.peers.iter().copied());
    let mut cases = Vec::new();
    for case in baseline.chain(targets.iter().flat_map(|it| [it.own, it.other])) {
        if case.is_wanted(options) && !cases.contains(&case) {
            cases.push(case);
        }
    }
    cases.sort_by_key(|case| (case.shape.clients, case.shape.in_flight));
    cases
}

/// Each system with its number of accounts: first the replicated ones, then those of one node.
fn contenders(options: &Options) -> Vec<(Contender, u64)> {
    let accounts = options.accounts[0];
    let mut all = Vec::new();
    for &nodes in &options.nodes {
        for &protocol in &options.protocols {
            let hostd = |baseline, language| {
                Contender::Plugin(
                    Cluster {
                        nodes,
                        baseline,
                        language,
                    },
                    protocol,
                )
            };
            let [own, baseline] = [false, true].map(|baseline| hostd(baseline, Language::Rust));
            all.extend(options.accounts.iter().map(|count| (own, *count)));
            all.extend(options.baseline.iter().map(|_| (baseline, accounts)));
            if options.languages {
                for (language, _) in TWINS {
                    all.push((hostd(false, language), accounts));
                    let baseline = options.baseline.iter();
                    all.extend(baseline.map(|_| (hostd(true, language), accounts)));
                }
            }
        }
    }
    if options.script {
        all.push((Contender::Plugin(Cluster::SCRIPT, Protocol::Resp), accounts));
    }
    let peers = options.peers.iter().copied().map(Contender::Peer);
    let others = [
        Contender::PostgresStandby,
        Contender::Etcd,
        Contender::Redis,
        Contender::Postgres,
    ];
    all.extend(peers.chain(others).map(|other| (other, accounts)));
    all.sort_by_key(|(contender, _)| !contender.is_replicated());
    all
}

/// Each set of accounts that these loads use. Both protocols of a hostd cluster use the same one.
fn banks(cases: impl Iterator<Item = Case>) -> Vec<(Contender, u64)> {
    let mut banks = Vec::new();
    for case in cases {
        let contender = match case.contender {
            Contender::Plugin(cluster, _) => Contender::Plugin(cluster, Protocol::Resp),
            other => other,
        };
        if let Work::Transfer(accounts) = case.work
            && !banks.contains(&(contender, accounts.count))
        {
            banks.push((contender, accounts.count));
        }
    }
    banks
}

/// Starts a cluster for each build, language, number of nodes and number of accounts.
async fn start_hostd(
    systems: &mut Systems,
    cases: &[Case],
    options: &Options,
    binaries: &Binaries,
    dir: &Path,
) -> Result<()> {
    let own = binaries.with_only(PLUGIN)?;
    let json = if options.json { "json-" } else { "" };
    for (number, (contender, accounts)) in banks(cases.iter().copied()).into_iter().enumerate() {
        let Contender::Plugin(cluster, _) = contender else {
            continue;
        };
        let name = contender.bank();
        say(&format!(
            "starting {name} with {} accounts",
            count(accounts as f64)
        ));
        let mut binaries = match cluster.language {
            Language::Rust => own.clone(),
            Language::Lua => own.with_only("kv")?,
            twin => own.with_only(&format!("{PLUGIN}-{json}{}", twin.id()))?,
        };
        if cluster.baseline {
            binaries = binaries.baseline(options)?.unwrap_or(binaries);
        }
        let dir = sub(dir, &format!("hostd-{number}"))?;
        let hostd = Hostd::start(&binaries, &dir, cluster.nodes).await?;
        let (leader, _) = hostd.leader_first().await?;
        let bank = Bank::of(contender, leader).await?;
        bank.open(accounts).await.context(name)?;
        say(&format!("it runs as {:?}", hostd.pids()));
        systems.banks.insert((cluster, accounts), hostd);
    }
    Ok(())
}

/// Starts the systems that hostd is compared with, and opens their accounts. One that does not start gets a note.
async fn start_others(
    systems: &mut Systems,
    cases: &[Case],
    accounts: u64,
    dir: &Path,
    notes: &mut Vec<String>,
) -> Result<()> {
    for (number, (contender, _)) in banks(cases.iter().copied()).into_iter().enumerate() {
        if matches!(contender, Contender::Plugin(..)) {
            continue;
        }
        let name = contender.system();
        say(&format!("opening the accounts of {name}"));
        let dir = sub(dir, &format!("other-{number}"))?;
        let version = match contender {
            Contender::Peer(peer) => {
                Bank::at(peer.address).open(accounts).await.context(name)?;
                continue;
            }
            Contender::Redis => start_redis(systems, &dir, accounts).await,
            Contender::Etcd => start_etcd(systems, &dir, accounts).await,
            _ => start_postgres(systems, contender, &dir, accounts).await,
        };
        if let Some(version) = kept(version, name, notes) {
            notes.push(format!("{name}: {version}."));
        }
    }
    Ok(())
}

/// Returns the version, as the two functions below do.
async fn start_redis(systems: &mut Systems, dir: &Path, accounts: u64) -> Result<String> {
    let redis = Redis::start(dir).await?;
    let bank = Bank::of(Contender::Redis, redis.address).await?;
    bank.open(accounts).await?;
    Ok(systems.redis.insert(redis).version.clone())
}

async fn start_etcd(systems: &mut Systems, dir: &Path, accounts: u64) -> Result<String> {
    let etcd = Etcd::start(&etcd::Tools::find()?, dir).await?;
    etcd.open(accounts).await?;
    Ok(systems.etcd.insert(etcd).version.clone())
}

async fn start_postgres(
    systems: &mut Systems,
    contender: Contender,
    dir: &Path,
    accounts: u64,
) -> Result<String> {
    let postgres = Postgres::start(dir, accounts, contender.is_replicated()).await?;
    let version = postgres.version.clone();
    systems.postgres.insert(contender, postgres);
    Ok(version)
}

/// Kills the leader while transfers are in flight, transfers under the next one, and restarts the old one. Returns the sum
/// that each node has then.
async fn kill_leader(hostd: &mut Hostd, count: u64) -> Result<Vec<Sum>> {
    let accounts = Accounts {
        count,
        distribution: Distribution::Uniform,
    };
    let lasting = |duration| Timing {
        warmup: Duration::ZERO,
        duration,
    };
    let leader = hostd.leader().await?;
    let Shape { clients, in_flight } = SHAPES[2];
    let payers = QuicPayer::clients(hostd, accounts, clients).await?;
    let before = load::run_pipelines(payers, in_flight, lasting(2 * AROUND_KILL));
    // The load ends when the next leader has answered what is in flight.
    let (before, killed) = tokio::join!(before, async {
        sleep(AROUND_KILL).await;
        hostd.kill(leader)
    });
    killed?;
    let payers = QuicPayer::clients(hostd, accounts, clients).await?;
    let after = load::run_pipelines(payers, 1, lasting(AROUND_KILL)).await?;
    for (when, load) in [("before", before?), ("after", after)] {
        ensure!(
            load.total > 0,
            "no transfer succeeded {when} the kill: {}",
            load.first_error
        );
    }
    hostd.restart(leader).await?;
    let mut sums = Vec::new();
    for (id, address) in hostd.addresses() {
        let role = if id == leader {
            "restarted"
        } else {
            "survivor"
        };
        let of = format!("hostd after SIGKILL of the leader under load, node {id} ({role})");
        sums.push(Sum::new(of, count, Bank::at(address).sum(count).await));
    }
    Ok(sums)
}

#[cfg(test)]
pub(crate) mod tests {
    use clap::Parser;

    use super::*;
    use crate::sample::tests::series;

    fn selected(arguments: &str) -> Vec<Case> {
        let words = format!("hostd-bench transfer {arguments}");
        cases(&Options::parse_from(words.split_whitespace()))
    }

    /// The results of a run with these arguments, in which each load has one round.
    pub(crate) fn results(arguments: &str, rate: impl Fn(Case) -> f64) -> Transfers {
        let cases = selected(arguments).into_iter();
        Transfers {
            accounts: 100_000,
            loads: cases.map(|case| series(case, &[rate(case)])).collect(),
            sums: Vec::new(),
        }
    }

    #[test]
    fn every_system_gets_every_shape_and_distribution() {
        assert_eq!(selected("").len(), 8 * 3 * 2);
        assert_eq!(selected("--peer a=127.0.0.1:1 --shape 8x4").len(), 9 * 2);
        assert_eq!(
            selected("--without hostd,postgres --distribution zipf").len(),
            3 * 3
        );
    }

    #[test]
    fn targets_select_each_compared_load_once() {
        let all = selected("--targets --peer uhaha=127.0.0.1:1 --baseline old");
        let of_shape = |shape| all.iter().filter(|case| case.shape == shape).count();
        assert_eq!(SHAPES.map(of_shape), [2, 3, 7]);
        assert_eq!(selected("--targets --shape 64x1").len(), 2);
    }

    #[test]
    fn a_baseline_and_more_accounts_have_clusters_of_their_own() {
        let cases = selected(
            "--without etcd,redis,postgres,postgres-standby --nodes 3 --baseline old --accounts 10,100",
        );
        let banks = banks(cases.into_iter());
        let banks: Vec<_> = banks
            .iter()
            .map(|(it, count)| (it.system(), *count))
            .collect();
        let expected = [
            ("hostd, three nodes", 10),
            ("hostd, three nodes", 100),
            ("baseline, three nodes", 10),
        ];
        assert_eq!(banks, expected);
    }
}
