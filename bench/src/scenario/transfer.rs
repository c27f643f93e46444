//! A user's own logic: transfers between accounts, which each system runs as its own kind of code.
//!
//! A transfer reads two balances, checks the first, and writes both. Afterwards the balances must add up as before.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use serde::Serialize;
use tokio::time::sleep;

use crate::accounts::{Accounts, Operation, Sum};
use crate::case::{Case, Cluster, Contender, Language};
use crate::channel::{Channel, Protocol};
use crate::load::Pipeline;
use crate::notes::{self, kept};
use crate::options::{Group, Options, Timing, given_or};
use crate::paths::sub;
use crate::progress::say;
use crate::report::format::count;
use crate::sample::Series;
use crate::shape::Shape;
use crate::system::bank::{self, Bank, Customer};
use crate::system::etcd::{self, Etcd};
use crate::system::hostd::{Binaries, Hostd, NODES};
use crate::system::peer::Peer;
use crate::system::postgres::Postgres;
use crate::system::redis::Redis;
use crate::system::web::WebServer;
use crate::system::{Rows, Work};
use crate::systems::Systems;
use crate::{load, rounds};

/// One client alone, many that each wait, and many that pipeline.
pub(crate) const SHAPES: [Shape; 3] = [Shape::SINGLE, Shape::MANY, Shape::new(64, 40)];

/// The default of `--protocol`.
const CHANNELS: [Channel; 4] = [Channel::RESP, Channel::QUIC, Channel::HTTP, Channel::SOCKET];

/// Transfers of each client before the rounds, in which Node.js fills its pool and optimises its code.
const NODEJS_WARMUP: usize = 300;

/// The number of accounts for which the targets hold: the default of `--accounts`.
const TARGET_ACCOUNTS: u64 = 100_000;

/// The load before the leader is killed, and again after the election.
const AROUND_KILL: Duration = Duration::from_millis(500);

/// What hostd must reach on uniformly chosen accounts.
pub(crate) struct Target {
    /// The smallest group that has it.
    group: Group,
    pub(crate) what: &'static str,
    pub(crate) own: Case,
    pub(crate) other: Case,
    /// The least throughput of `own`, divided by that of `other`.
    pub(crate) ratio_min: f64,
}

/// The targets. Those beside uhaha need a peer whose name begins with that.
pub(crate) fn targets(peers: impl IntoIterator<Item = Peer>) -> Vec<Target> {
    use Group::{All, Http, Languages, Nodejs, Redis, Socket, Uhaha};
    let accounts = Accounts::uniform(TARGET_ACCOUNTS);
    let of = |work| {
        move |group, what, [own, other]: [Contender; 2], shape, ratio_min| Target {
            group,
            what,
            own: Case::new(work, shape, own),
            other: Case::new(work, shape, other),
            ratio_min,
        }
    };
    let (writes, reads) = (of(Work::Transfer(accounts)), of(Work::Balance(accounts)));
    let (one, three) = (Cluster::of(1), Cluster::of(NODES));
    let twin = |cluster, language, channel| {
        Cluster {
            language,
            ..cluster
        }
        .over(channel)
    };
    let (alone, resp) = (one.over(Channel::RESP), three.over(Channel::RESP));
    let http = [one.over(Channel::HTTP), alone];
    let get = [one.over(Channel::plain(Protocol::HttpGet)), alone];
    let end_user = Channel {
        token: true,
        ..Channel::SOCKET
    };
    let socket = [one.over(end_user), alone];
    let go = [twin(one, Language::Go, Channel::RESP), alone];
    let typescript = [twin(one, Language::TypeScript, Channel::RESP), alone];
    let web = [
        twin(three, Language::TypeScript, Channel::HTTP),
        Contender::Nodejs,
    ];
    let (redis, quic) = ([alone, Contender::Redis], [three.over(Channel::QUIC), resp]);
    let [single, many, deep] = SHAPES;
    let mut all = vec![
        writes(Http, "HTTP over RESP", http, many, 0.8),
        writes(Socket, "WebSocket+token over RESP", socket, many, 0.8),
        reads(Http, "HTTP over RESP", http, many, 0.7),
        reads(Http, "HTTP GET over RESP", get, many, 0.7),
        writes(Languages, "Go over Rust", go, deep, 0.7),
        writes(Languages, "TypeScript over Rust", typescript, deep, 0.5),
        writes(
            Nodejs,
            "TypeScript on three nodes over Node.js and PostgreSQL",
            web,
            many,
            3.0,
        ),
        writes(Redis, "one node over Redis", redis, single, 0.9),
        writes(All, "one node over Redis", redis, deep, 2.5),
        writes(All, "QUIC over RESP", quic, many, 0.8),
        writes(All, "QUIC over RESP", quic, deep, 0.9),
        Target {
            own: Case::new(Work::Transfer(Accounts::uniform(1_000_000)), deep, resp),
            ..writes(All, "a million accounts over 100 000", [resp; 2], deep, 0.8)
        },
    ];
    if let Some(uhaha) = peers.into_iter().find(|it| it.name.starts_with("uhaha")) {
        let pair = [resp, Contender::Peer(uhaha)];
        for (group, shape, ratio) in [(All, single, 1.4), (Uhaha, many, 1.2), (All, deep, 1.0)] {
            all.push(writes(group, "three nodes over uhaha", pair, shape, ratio));
        }
    }
    all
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
    pub(crate) fn find(&self, case: Case) -> Option<&Series> {
        crate::sample::find(&self.loads, case.work, case.shape, case.contender)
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
    ensure!(
        !cases.is_empty() || options.scenarios.is_empty(),
        "the options leave no load: HTTP/1.1 has one request in flight, http-get needs --operation balance, and uhaha a --peer"
    );
    let mut systems = Systems::new(Rows::USUAL).with_peers(&options.peers);
    if let Some(binaries) = binaries {
        start_hostd(&mut systems, &cases, options, binaries, dir).await?;
    }
    start_others(&mut systems, &cases, options, dir, notes).await?;
    notes.extend(notes::transfers());
    let (rounds, timing) = options.transfer_rounds();
    let loads = rounds::run(&systems, &cases, rounds, timing, dir).await?;

    say("adding up the balances");
    let mut sums = Vec::new();
    for (contender, accounts) in banks(loads.iter().map(|series| series.case)) {
        let rules = match contender {
            Contender::Hyper(_) => continue,
            Contender::Plugin(cluster, _) if cluster.end_users => " of end users",
            _ => "",
        };
        let name = contender.bank();
        let of = format!("{name}, {} accounts{rules}", count(accounts as f64));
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
    systems.banks.values_mut().try_for_each(Hostd::stop)?;
    Ok(Transfers {
        accounts,
        loads,
        sums,
    })
}

/// The loads in the order of a round. Systems that are compared run soon after each other.
fn cases(options: &Options) -> Vec<Case> {
    let selected = if options.targets.is_empty() {
        grid_cases(options)
    } else {
        target_cases(options)
    };
    let mut cases = Vec::new();
    for case in selected {
        let has_baseline = options.baseline.is_some()
            && matches!(case.work.bank(), Some((_, it)) if it.count == options.accounts[0])
            && !case.contender.runs_script();
        for case in [case]
            .into_iter()
            .chain(has_baseline.then(|| case.baseline()))
        {
            if case.is_wanted(options) && !cases.contains(&case) {
                cases.push(case);
            }
        }
    }
    cases
}

/// Each load on each system that can take it.
fn grid_cases(options: &Options) -> Vec<Case> {
    let mut cases = Vec::new();
    for &operation in given_or(&options.operations, &[Operation::Transfer]) {
        for &distribution in &options.distributions {
            for &shape in given_or(&options.shapes, &SHAPES) {
                for (contender, count) in contenders(options) {
                    let is_possible = match contender.channel() {
                        Some(channel) => channel.protocol.carries(operation, shape),
                        None => operation == Operation::Transfer,
                    };
                    let accounts = Accounts {
                        count,
                        distribution,
                    };
                    let work = Work::of_bank(operation, accounts);
                    cases.extend(is_possible.then_some(Case::new(work, shape, contender)));
                }
            }
        }
    }
    cases
}

/// The loads of `--targets`.
fn target_cases(options: &Options) -> Vec<Case> {
    let has = |group| options.targets.contains(&group);
    let mut cases = Vec::new();
    for Target {
        group, own, other, ..
    } in targets(options.peers.iter().copied())
    {
        if has(group) || has(Group::All) || (has(Group::Application) && group != Group::All) {
            if let (Work::Balance(_), Some(channel)) = (own.work, own.contender.channel()) {
                cases.push(Case::new(own.work, own.shape, Contender::Hyper(channel)));
            }
            cases.extend([own, other]);
        }
    }
    cases.sort_by_key(|case| (case.shape.clients, case.shape.in_flight));
    cases
}

/// The languages of the plugin that the options select.
pub(crate) fn languages(options: &Options) -> &'static [Language] {
    if options.languages {
        &[Language::Rust, Language::Go, Language::TypeScript]
    } else {
        &[Language::Rust]
    }
}

/// Each system with its number of accounts: first the replicated ones, then those of one node.
fn contenders(options: &Options) -> Vec<(Contender, u64)> {
    let accounts = options.accounts[0];
    let mut all = Vec::new();
    for &nodes in &options.nodes {
        for &channel in given_or(&options.channels, &CHANNELS) {
            for &language in languages(options) {
                let cluster = Cluster {
                    language,
                    ..Cluster::of(nodes)
                };
                let counts = match language {
                    Language::Rust => &options.accounts[..],
                    _ => &options.accounts[..1],
                };
                all.extend(counts.iter().map(|count| (cluster.over(channel), *count)));
            }
            if channel == Channel::HTTP {
                all.push((Contender::Nodejs, accounts));
            }
            let http = [Protocol::Http, Protocol::HttpGet, Protocol::Http2];
            if http.map(Channel::plain).contains(&channel) {
                all.push((Contender::Hyper(channel), accounts));
            }
        }
    }
    if options.script {
        all.push((Cluster::SCRIPT.over(Channel::RESP), accounts));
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

/// Each set of accounts that these loads use. All protocols of a hostd cluster use the same one.
fn banks(cases: impl Iterator<Item = Case>) -> Vec<(Contender, u64)> {
    let mut banks = Vec::new();
    for case in cases {
        let contender = match case.contender {
            Contender::Plugin(cluster, _) => Contender::Plugin(cluster, Channel::RESP),
            other => other,
        };
        if let Some((_, accounts)) = case.work.bank()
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
    for (number, (contender, accounts)) in banks(cases.iter().copied()).into_iter().enumerate() {
        let Contender::Plugin(cluster, _) = contender else {
            continue;
        };
        let name = contender.bank();
        say(&format!(
            "starting {name} with {} accounts",
            count(accounts as f64)
        ));
        let dir = sub(dir, &format!("hostd-{number}"))?;
        let hostd = bank::start(cluster, accounts, options, binaries, &dir).await;
        let hostd = hostd.context(name)?;
        say(&format!("it runs as {:?}", hostd.pids()));
        systems.banks.insert((cluster, accounts), hostd);
    }
    Ok(())
}

/// Starts the systems that hostd is compared with, and opens their accounts. One that does not start gets a note.
async fn start_others(
    systems: &mut Systems,
    cases: &[Case],
    options: &Options,
    dir: &Path,
    notes: &mut Vec<String>,
) -> Result<()> {
    for (number, (contender, accounts)) in banks(cases.iter().copied()).into_iter().enumerate() {
        if matches!(contender, Contender::Plugin(..)) {
            continue;
        }
        let name = contender.system();
        say(&format!("preparing {name}"));
        let dir = sub(dir, &format!("other-{number}"))?;
        let version = match contender {
            Contender::Peer(peer) => {
                Bank::at(peer.address).open(accounts).await.context(name)?;
                continue;
            }
            Contender::Redis => start_redis(systems, &dir, accounts).await,
            Contender::Etcd => start_etcd(systems, &dir, accounts).await,
            Contender::Hyper(_) => start_hyper(systems, contender, &dir).await,
            Contender::Nodejs => start_nodejs(systems, &dir, accounts, options.pool).await,
            _ => start_postgres(systems, contender, &dir, accounts).await,
        };
        if let Some(version) = kept(version, name, notes) {
            notes.push(format!("{name}: {version}."));
        }
    }
    // Bare hyper runs once for each kind of request.
    notes.dedup();
    Ok(())
}

/// Returns the version, as the functions below do.
async fn start_redis(systems: &mut Systems, dir: &Path, accounts: u64) -> Result<String> {
    let redis = Redis::start(dir).await?;
    let bank = Bank::with_script(redis.address).await?;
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

async fn start_hyper(systems: &mut Systems, contender: Contender, dir: &Path) -> Result<String> {
    let web = WebServer::hyper(dir).await?;
    let description = web.description.clone();
    systems.web.insert(contender, web);
    Ok(description)
}

async fn start_nodejs(systems: &mut Systems, dir: &Path, count: u64, pool: u64) -> Result<String> {
    let postgres = Postgres::start(dir, count, true).await?;
    let web = WebServer::nodejs(dir, &postgres, pool).await?;
    let clients = payers(&Bank::at(web.address), Channel::HTTP, count).await?;
    let warm_up = async |mut client: Customer| {
        for _ in 0..NODEJS_WARMUP {
            client.send(1).await?;
            client.receive().await??;
        }
        anyhow::Ok(())
    };
    try_join_all(clients.into_iter().map(warm_up)).await?;
    let description = web.description.clone();
    systems.postgres.insert(Contender::Nodejs, postgres);
    systems.web.insert(Contender::Nodejs, web);
    Ok(description)
}

/// The clients of a load outside the rounds, on so many accounts.
async fn payers(bank: &Bank<'_>, channel: Channel, count: u64) -> Result<Vec<Customer>> {
    let (accounts, clients) = (Accounts::uniform(count), Shape::MANY.clients);
    bank.clients(channel, Operation::Transfer, accounts, clients)
        .await
}

/// Kills the leader while transfers are in flight, transfers under the next one, and restarts the old one. Returns the sum
/// that each node has then.
async fn kill_leader(hostd: &mut Hostd, count: u64) -> Result<Vec<Sum>> {
    let connect = async |hostd: &Hostd| {
        let (bank, _) = Bank::of(hostd, Cluster::of(NODES)).await?;
        payers(&bank, Channel::QUIC, count).await
    };
    let lasting = |duration| Timing {
        warmup: Duration::ZERO,
        duration,
    };
    let leader = hostd.leader().await?;
    let in_flight = SHAPES[2].in_flight;
    let payers = connect(hostd).await?;
    let before = load::run_pipelines(payers, in_flight, lasting(2 * AROUND_KILL));
    // The load ends when the next leader has answered what is in flight.
    let (before, killed) = tokio::join!(before, async {
        sleep(AROUND_KILL).await;
        hostd.kill(leader)
    });
    killed?;
    let payers = connect(hostd).await?;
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
        assert_eq!(selected("").len(), (10 * 3 + 4 * 2) * 2);
        assert_eq!(selected("--peer a=127.0.0.1:1 --shape 8x4").len(), 11 * 2);
        assert_eq!(
            selected("--without hostd,postgres,nodejs,hyper --distribution zipf").len(),
            3 * 3
        );
    }

    #[test]
    fn targets_select_each_compared_load_once() {
        let all = selected("--targets --peer uhaha=127.0.0.1:1 --baseline old");
        let of_shape = |shape| all.iter().filter(|case| case.shape == shape).count();
        assert_eq!(SHAPES.map(of_shape), [6, 22, 13]);
        assert_eq!(selected("--targets=application").len(), 15);
        assert_eq!(selected("--targets=socket").len(), 2);
    }

    #[test]
    fn protocols_share_a_cluster_unless_they_have_tokens() {
        let cases =
            selected("--only hostd --nodes 1 --protocol resp,http+tls,http2+token,socket+token");
        assert_eq!(banks(cases.into_iter()).len(), 2);
    }

    #[test]
    fn a_baseline_and_more_accounts_have_clusters_of_their_own() {
        let cases = selected("--only hostd --nodes 3 --baseline old --accounts 10,100");
        let banks = banks(cases.into_iter());
        let banks: Vec<_> = banks
            .iter()
            .map(|(it, count)| (it.system(), *count))
            .collect();
        let expected = [
            ("hostd, three nodes", 10),
            ("baseline, three nodes", 10),
            ("hostd, three nodes", 100),
        ];
        assert_eq!(banks, expected);
    }
}
