//! hostd and PostgreSQL behind the same calls.

use std::fmt::Write;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use super::population;
use super::workload::{Call, Scale};
use crate::system::hostd::{Binaries, Hostd};
use crate::system::postgres::Postgres;
use crate::system::resp::{Connection, RespReply};
use crate::system::sql::Session;
use crate::usage::{self, Usage};

/// Servers with the tables of TPC-C.
pub(super) enum Database {
    Hostd(Hostd),
    Postgres(Postgres),
}

/// Starts so many hostd nodes, and fills them.
pub(super) async fn filled_hostd(
    binaries: &Binaries,
    dir: &Path,
    nodes: usize,
    scale: Scale,
) -> Result<Hostd> {
    let hostd = Hostd::start(&binaries.with_only("tpcc")?, dir, nodes).await?;
    Link::to_leader(&hostd).await?.populate(scale).await?;
    Ok(hostd)
}

/// Starts a primary whose buffers hold all rows, fills it, and adds the other nodes as standbys.
pub(super) async fn filled_postgres(
    dir: &Path,
    nodes: usize,
    scale: Scale,
    clients: u64,
) -> Result<Postgres> {
    let settings = vec![
        format!("shared_buffers={}MB", 256 * scale.warehouses),
        format!("max_connections={}", 2 * clients + 10),
        // Otherwise each rollback writes to the server's log.
        "log_min_messages=fatal".into(),
    ];
    let mut postgres = Postgres::start_empty(dir, settings).await?;
    postgres.sql(include_str!("schema.sql")).await?;
    Link::Sql(postgres.session().await?).populate(scale).await?;
    postgres.sql("VACUUM ANALYZE").await?;
    postgres.add_standbys(nodes - 1).await?;
    Ok(postgres)
}

impl Database {
    pub(super) fn pids(&self) -> Vec<u32> {
        match self {
            Self::Hostd(hostd) => hostd.pids(),
            Self::Postgres(postgres) => postgres.pids(),
        }
    }

    pub(super) async fn connect(&self) -> Result<Link> {
        match self {
            Self::Hostd(hostd) => Link::to_leader(hostd).await,
            Self::Postgres(postgres) => Ok(Link::Sql(postgres.session().await?)),
        }
    }

    /// The counters after a checkpoint on each node, and after all background work.
    pub(super) async fn settled_usage(&self) -> Result<Usage> {
        match self {
            Self::Hostd(hostd) => hostd.settled_usage().await,
            Self::Postgres(postgres) => {
                postgres.checkpoint().await?;
                usage::when_idle(&postgres.pids()).await
            }
        }
    }

    /// Disk space of one node, without its log.
    pub(super) fn state_bytes(&self) -> u64 {
        match self {
            Self::Hostd(hostd) => hostd.state_bytes(),
            Self::Postgres(postgres) => postgres.state_bytes(),
        }
    }
}

/// A connection to either system.
pub(super) enum Link {
    Resp(Connection),
    Sql(Session),
}

impl Link {
    async fn to_leader(hostd: &Hostd) -> Result<Self> {
        let (leader, _) = hostd.leader_first().await?;
        Ok(Self::Resp(Connection::open(leader).await?))
    }

    /// The reply, or `None` for an order that was rolled back as intended.
    pub(super) async fn call(&mut self, call: &Call) -> Result<Option<i64>> {
        match self.send(call).await {
            Err(error) if call.rolls_back && error.to_string().contains("unused_item") => Ok(None),
            reply => {
                let reply = reply.context(call.command)?;
                ensure!(
                    !call.rolls_back,
                    "an order with an unused item was accepted"
                );
                Ok(Some(reply))
            }
        }
    }

    async fn send(&mut self, call: &Call) -> Result<i64> {
        match self {
            Self::Resp(connection) => match connection.ask(&call.words()).await? {
                RespReply::Integer(reply) => Ok(reply),
                other => bail!("hostd answered {other:?}"),
            },
            Self::Sql(session) => {
                let mut sql = format!("SELECT {}($1", call.command.replace('-', "_"));
                for number in 2..=call.arguments.len() {
                    write!(sql, ",${number}")?;
                }
                sql.push(')');
                Ok(session.query(&sql, &call.arguments).await?.parse()?)
            }
        }
    }

    async fn populate(mut self, scale: Scale) -> Result<()> {
        for call in population::calls(scale) {
            self.call(&call).await?;
        }
        Ok(())
    }
}
