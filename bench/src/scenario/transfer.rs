//! A user's own logic: transfers between accounts, which each system runs as its own kind of code.
//!
//! A transfer reads two balances, checks the first, and writes both. Afterwards the balances must add up as before.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::accounts::{self, OPENING_BALANCE, Operation};
use crate::channel::Channel;
use crate::comparison::{self, Case};
use crate::language::Language;
use crate::load;
use crate::options::{Options, Scenario, System, Timing, given_or};
use crate::paths::sub;
use crate::progress::say;
use crate::report::Report;
use crate::sample::Sample;
use crate::shape::Shape;
use crate::system::bank::{self, Bank};
use crate::system::hostd::{Binaries, Hostd};
use crate::system::nodejs::Nodejs;
use crate::system::peer::Peer;
use crate::system::postgres::Postgres;
use crate::system::redis::Redis;

/// One client alone, many that each wait, and many that pipeline.
const SHAPES: [Shape; 3] = [Shape::SINGLE, Shape::MANY, Shape::new(64, 40)];

/// The default of `--protocol`.
const CHANNELS: [Channel; 4] = [Channel::RESP, Channel::QUIC, Channel::HTTP, Channel::SOCKET];

/// Servers with accounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Contender {
    Hostd {
        nodes: usize,
        language: Language,
        /// Whether it has access rules and admits end users. Other clients get a cluster without rules: as visitors, they would all
        /// share one small window of writes.
        end_users: bool,
    },
    Nodejs {
        standby: bool,
    },
    Postgres {
        standby: bool,
    },
    Redis,
    Peer(Peer),
}

impl Contender {
    fn name(self) -> String {
        match self {
            Self::Hostd {
                nodes, language, ..
            } => format!("{}, {language:?}", Hostd::name(nodes)),
            Self::Nodejs { standby } => Nodejs::name(standby).to_owned(),
            Self::Postgres { standby: true } => "PostgreSQL with a standby".to_owned(),
            Self::Postgres { standby: false } => "PostgreSQL".to_owned(),
            Self::Redis => Redis::NAME.to_owned(),
            Self::Peer(peer) => peer.name.to_owned(),
        }
    }

    fn is_replicated(self) -> bool {
        match self {
            Self::Hostd { nodes, .. } => nodes > 1,
            Self::Nodejs { standby } | Self::Postgres { standby } => standby,
            Self::Redis => false,
            Self::Peer(peer) => !peer.followers.is_empty(),
        }
    }
}

/// One load on one contender.
#[derive(Clone, Copy, Debug)]
struct Plan {
    operation: Operation,
    shape: Shape,
    contender: Contender,
    /// `None` for PostgreSQL, which gets its load from pgbench.
    channel: Option<Channel>,
}

impl Plan {
    /// hostd is compared with the systems that are replicated as it is, over the protocol that is most like theirs. Its other languages
    /// are compared with Rust, and its other protocols with RESP.
    fn is_compared_with(self, other: Self) -> bool {
        let Contender::Hostd { language, .. } = self.contender else {
            return false;
        };
        let is_alike = match (other.contender, language) {
            (Contender::Nodejs { .. }, _) => self.channel == other.channel,
            (
                Contender::Hostd {
                    language: Language::Rust,
                    ..
                },
                Language::Rust,
            ) => other.channel == Some(Channel::RESP),
            (Contender::Hostd { language, .. }, _) => {
                language == Language::Rust && self.channel == other.channel
            }
            (_, language) => language == Language::Rust && self.channel == Some(Channel::RESP),
        };
        is_alike && self.contender.is_replicated() == other.contender.is_replicated()
    }
}

/// The loads in the order of a round. Systems that are compared run soon after each other.
fn plans(options: &Options) -> Vec<Plan> {
    let mut systems = Vec::new();
    let mut add = |system, contender, channel| {
        systems.extend(options.includes(system).then_some((contender, channel)));
    };
    let channels = given_or(&options.channels, &CHANNELS);
    for &nodes in &options.nodes {
        for &channel in channels {
            for &language in options.languages(Scenario::Transfer) {
                let end_users = channel.token;
                add(
                    System::Hostd,
                    Contender::Hostd {
                        nodes,
                        language,
                        end_users,
                    },
                    Some(channel),
                );
            }
        }
        let standby = nodes > 1;
        if channels.contains(&Channel::HTTP) {
            add(
                System::Nodejs,
                Contender::Nodejs { standby },
                Some(Channel::HTTP),
            );
        }
        add(System::Postgres, Contender::Postgres { standby }, None);
        if !standby {
            add(System::Redis, Contender::Redis, Some(Channel::RESP));
        }
    }
    systems.extend(
        options
            .peers
            .iter()
            .map(|peer| (Contender::Peer(*peer), Some(Channel::RESP))),
    );
    systems.sort_by_key(|(contender, _)| !contender.is_replicated());
    let mut plans = Vec::new();
    for &operation in &options.operations {
        for &shape in given_or(&options.shapes, &SHAPES) {
            let possible = systems.iter().filter(|(_, channel)| match channel {
                Some(channel) => channel.protocol.carries(operation, shape),
                None => operation == Operation::Transfer && shape.in_flight == 1,
            });
            plans.extend(possible.map(|&(contender, channel)| Plan {
                operation,
                shape,
                contender,
                channel,
            }));
        }
    }
    plans
}

/// Starts all systems in `dir`, lets them take turns, and checks their sums.
pub(crate) async fn run(
    options: &Options,
    binaries: Option<&Binaries>,
    dir: &Path,
    report: &mut Report,
) -> Result<()> {
    let (plans, accounts) = (plans(options), options.accounts);
    ensure!(
        !plans.is_empty(),
        "the options leave no load: HTTP/1.1 and PostgreSQL have one request in flight, and http-get needs --operation balance"
    );
    let mut running = Vec::new();
    for (index, Plan { contender, .. }) in plans.iter().enumerate() {
        if plans[..index].iter().all(|it| it.contender != *contender) {
            say(&format!("filling {}", contender.name()));
            let dir = sub(dir, &index.to_string())?;
            let started =
                Box::pin(Servers::start(*contender, options, binaries, &dir, report)).await;
            running.extend(
                report
                    .kept(started, &contender.name())
                    .map(|servers| (*contender, servers)),
            );
        }
    }
    let cases = plans.iter().filter_map(|&plan| {
        let (_, servers) = running
            .iter()
            .find(|(contender, _)| *contender == plan.contender)?;
        Some(Load {
            plan,
            servers,
            accounts,
        })
    });
    let pids: Vec<u32> = running
        .iter()
        .flat_map(|(_, servers)| servers.pids())
        .collect();
    let comparison = comparison::run(&cases.collect::<Vec<_>>(), &pids, options).await?;
    report.comparison("Transfers", &comparison);
    for (contender, servers) in &mut running {
        let sum = servers
            .sum(accounts)
            .await
            .and_then(|sum| accounts::check_sum(sum, accounts));
        sum.with_context(|| contender.name())?;
        if let Servers::Hostd(hostd) = servers {
            hostd.stop()?;
        }
    }
    report.note(format!(
        "Each system has {accounts} accounts, whose balances added up afterwards. Each client has a connection to the leader, sends a \
         pipeline, and waits for all answers. Over QUIC, each call has the latency of its whole pipeline. With a token, each client is \
         another end user. PostgreSQL alone gets its load from pgbench, which starts new backends in each round."
    ));
    Ok(())
}

/// A running [`Contender`].
enum Servers {
    Hostd(Hostd),
    Nodejs(Nodejs),
    Postgres(Postgres),
    Redis(Redis),
    Peer(Peer),
}

impl Servers {
    /// Starts the servers in `dir`, and opens their accounts.
    async fn start(
        contender: Contender,
        options: &Options,
        binaries: Option<&Binaries>,
        dir: &Path,
        report: &mut Report,
    ) -> Result<Self> {
        let accounts = options.accounts;
        let sql = format!(
            "{} INSERT INTO accounts SELECT 'account:' || number, {OPENING_BALANCE} FROM generate_series(0, {accounts} - 1) AS number",
            include_str!("../../node-postgres/bank.sql")
        );
        Ok(match contender {
            Contender::Hostd {
                nodes,
                language,
                end_users,
            } => {
                let binaries = binaries
                    .context("no hostd")?
                    .with_only(&language.plugin("bank"))?;
                Self::Hostd(bank::start(binaries, dir, nodes, end_users, accounts).await?)
            }
            Contender::Nodejs { standby } => {
                let mut nodejs = Nodejs::start("bank", &sql, standby, dir).await?;
                let bank = Bank::at(nodejs.address);
                let load = async |timing| {
                    let clients = bank.clients(
                        Channel::HTTP,
                        Operation::Transfer,
                        accounts,
                        Shape::MANY.clients,
                    );
                    load::run_pipelines(clients.await?, 1, timing).await
                };
                let sample = async |timing| comparison::measure(&[], load(timing)).await;
                report.note(format!(
                    "{}: {}",
                    contender.name(),
                    nodejs.tune(options, sample).await?
                ));
                Self::Nodejs(nodejs)
            }
            Contender::Postgres { standby } => {
                let postgres = Postgres::start(dir, &sql, standby).await?;
                report.note(format!("{}: {}.", contender.name(), postgres.version));
                Self::Postgres(postgres)
            }
            Contender::Redis => {
                let redis = Redis::start(dir).await?;
                Bank::with_script(redis.address)
                    .await?
                    .open(accounts)
                    .await?;
                report.note(redis.note());
                Self::Redis(redis)
            }
            Contender::Peer(peer) => {
                Bank::at(peer.address).open(accounts).await?;
                Self::Peer(peer)
            }
        })
    }

    fn pids(&self) -> Vec<u32> {
        match self {
            Self::Hostd(hostd) => hostd.pids(),
            Self::Nodejs(nodejs) => nodejs.pids(),
            Self::Postgres(postgres) => postgres.pids(),
            Self::Redis(redis) => redis.pids(),
            Self::Peer(peer) => peer.pids(),
        }
    }

    async fn bank(&self) -> Result<Bank<'_>> {
        match self {
            Self::Hostd(hostd) => Bank::of(hostd).await,
            Self::Nodejs(nodejs) => Ok(Bank::at(nodejs.address)),
            Self::Postgres(_) => anyhow::bail!("PostgreSQL gets its load from pgbench"),
            Self::Redis(redis) => Bank::with_script(redis.address).await,
            Self::Peer(peer) => Ok(Bank::at(peer.address)),
        }
    }

    /// The sum of the balances of this many accounts.
    async fn sum(&self, accounts: u64) -> Result<i64> {
        let postgres = match self {
            Self::Nodejs(nodejs) => nodejs.postgres(),
            Self::Postgres(postgres) => postgres,
            _ => return self.bank().await?.sum(accounts).await,
        };
        Ok(postgres
            .sql("SELECT sum(balance) FROM accounts")
            .await?
            .parse()?)
    }
}

struct Load<'a> {
    plan: Plan,
    servers: &'a Servers,
    accounts: u64,
}

impl Case for Load<'_> {
    fn load(&self) -> String {
        format!("{} {}", self.plan.operation.command(), self.plan.shape)
    }

    fn system(&self) -> String {
        match (self.plan.contender, self.plan.channel) {
            (hostd @ Contender::Hostd { .. }, Some(channel)) => {
                format!("{}, {channel}", hostd.name())
            }
            (other, _) => other.name(),
        }
    }

    fn is_compared_with(&self, other: &Self) -> bool {
        self.plan.is_compared_with(other.plan)
    }

    async fn sample(&self, timing: Timing) -> Result<Sample> {
        let (
            Plan {
                operation,
                shape,
                channel,
                ..
            },
            pids,
        ) = (self.plan, self.servers.pids());
        if let Servers::Postgres(postgres) = self.servers {
            return comparison::measure(
                &pids,
                postgres.pgbench(self.accounts, shape.clients, timing),
            )
            .await;
        }
        let (bank, channel) = (self.servers.bank().await?, channel.context("no protocol")?);
        let clients = bank
            .clients(channel, operation, self.accounts, shape.clients)
            .await?;
        comparison::measure(&pids, load::run_pipelines(clients, shape.in_flight, timing)).await
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn selected(arguments: &str) -> Vec<Plan> {
        let words = format!("hostd-bench transfer {arguments}");
        plans(&Options::parse_from(words.split_whitespace()))
    }

    #[test]
    fn only_systems_that_pipeline_get_pipelines() {
        assert_eq!(selected("--shape 64x1").len(), 2 * 6 + 1);
        assert_eq!(
            selected("--shape 64x40 --peer a=127.0.0.1:1").len(),
            2 * 3 + 2
        );
    }

    #[test]
    fn hostd_is_compared_with_its_like() {
        let plans = selected(
            "--shape 64x1 --protocol resp,http --language rust,go --peer a=127.0.0.1:1,127.0.0.1:2",
        );
        let name = |plan: &Plan| {
            format!(
                "{} {}",
                plan.contender.name(),
                plan.channel.map_or("SQL", |it| it.protocol.name())
            )
        };
        let others = |own: &str| {
            let own = plans.iter().find(|it| name(it) == own).unwrap();
            let others = plans
                .iter()
                .filter(|it| name(it) != name(own) && own.is_compared_with(**it));
            others.map(name).collect::<Vec<_>>()
        };
        assert_eq!(
            others("hostd, three nodes, Rust RESP"),
            ["PostgreSQL with a standby SQL", "a RESP"]
        );
        assert_eq!(
            others("hostd, one node, Rust RESP"),
            ["PostgreSQL SQL", "Redis RESP"]
        );
        let nodejs = "Node.js, PostgreSQL HTTP/1.1";
        assert_eq!(
            others("hostd, one node, Rust HTTP/1.1"),
            ["hostd, one node, Rust RESP", nodejs]
        );
        assert_eq!(
            others("hostd, one node, Go HTTP/1.1"),
            ["hostd, one node, Rust HTTP/1.1", nodejs]
        );
    }
}
