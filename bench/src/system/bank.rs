//! Clients of the commands `open`, `transfer` and `balance`, over each protocol. Every answer must be a balance.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail, ensure};
use hostd_client::Client;
use hostd_protocol::{CallError, Reply};
use hyper::Method;

use super::hostd::{Binaries, Hostd};
use super::http::{Http1, Http2};
use super::issuer::Issuer;
use super::resp::{self, Connection, RespReply};
use super::socket::Socket;
use super::wire::Server;
use crate::accounts::{self, BankCall, OPENING_BALANCE, Operation, Picker};
use crate::channel::{Channel, Protocol};
use crate::load::Pipeline;

/// Accounts that one connection opens or reads in one pipeline.
const AT_ONCE: u64 = 256;

/// Starts a cluster whose plugin is `plugins/recipes/bank` or a twin of it, and opens this many accounts.
pub(crate) async fn start(
    binaries: Binaries,
    dir: &Path,
    nodes: usize,
    end_users: bool,
    accounts: u64,
) -> Result<Hostd> {
    let issuer = end_users.then(Issuer::new).transpose()?;
    let hostd = Hostd::start_sharing(binaries, dir, nodes, issuer).await?;
    let bank = Bank::of(&hostd).await?;
    bank.open(accounts).await?;
    if end_users {
        let anonymous = Bank::at(bank.address).sum(1).await;
        ensure!(anonymous.is_err(), "a client without a token was served");
    }
    Ok(hostd)
}

/// A server that keeps accounts.
#[derive(Clone, Debug)]
pub(crate) struct Bank<'a> {
    address: SocketAddr,
    /// For Redis, the hash of the Lua script that transfers. Other servers have the three commands.
    script: Option<Vec<u8>>,
    /// The source of certificates and tokens.
    hostd: Option<&'a Hostd>,
}

impl<'a> Bank<'a> {
    /// A server with the three commands.
    pub(crate) fn at(address: SocketAddr) -> Self {
        Self {
            address,
            script: None,
            hostd: None,
        }
    }

    /// A server that gets the script. An account is a key there.
    pub(crate) async fn with_script(address: SocketAddr) -> Result<Self> {
        let load: [&[u8]; 3] = [b"SCRIPT", b"LOAD", include_bytes!("transfer.lua")];
        match Connection::open(address).await?.ask(&load).await? {
            RespReply::Value(script @ Some(_)) => Ok(Self {
                script,
                ..Self::at(address)
            }),
            other => bail!("SCRIPT LOAD answered {other:?}"),
        }
    }

    /// The leader of a cluster.
    pub(crate) async fn of(hostd: &'a Hostd) -> Result<Self> {
        let (leader, _) = hostd.leader_first().await?;
        Ok(Self {
            hostd: Some(hostd),
            ..Self::at(leader)
        })
    }

    /// Where access rules exist, only the admin's certificate reaches all commands.
    fn as_admin(&self) -> Result<Server> {
        match self.hostd.filter(|hostd| hostd.issuer.is_some()) {
            Some(hostd) => Server::with_tls(self.address, &hostd.pki(), Some("admin")),
            None => Ok(self.address.into()),
        }
    }

    /// Gives so many accounts their opening balance.
    pub(crate) async fn open(&self, count: u64) -> Result<()> {
        let command = self.script.as_ref().map_or("open", |_| "SET");
        let balance = OPENING_BALANCE.to_string();
        let add = move |connection: &mut Connection, number| {
            let name = accounts::name(number);
            connection.add(&[command, &name, &balance].map(str::as_bytes));
        };
        let check = move |reply| match reply {
            RespReply::Error(error) => bail!("{command} answered `{error}`"),
            _ => Ok(0),
        };
        resp::for_each(self.as_admin()?, count, AT_ONCE, add, check).await?;
        self.check_transfer().await
    }

    /// Checks on new accounts that a transfer moves its amount. The sum of all balances would also be right if it did nothing.
    async fn check_transfer(&self) -> Result<()> {
        let mut connection = Connection::open(self.as_admin()?).await?;
        let call = BankCall::Transfer([accounts::name(0), accounts::name(1), "1".to_owned()]);
        add(&mut connection, self.script.as_deref(), &call);
        connection.flush().await?;
        let reply = connection.answer().await?;
        let moved = i64::from(OPENING_BALANCE) - self.sum(1).await?;
        ensure!(
            moved == 1,
            "a transfer of 1 has moved {moved}, and answered {reply:?}"
        );
        Ok(())
    }

    /// The sum of the balances of so many accounts. No transfer may run meanwhile.
    pub(crate) async fn sum(&self, count: u64) -> Result<i64> {
        let command = self.script.as_ref().map_or("balance", |_| "GET");
        let add = move |connection: &mut Connection, number| {
            connection.add(&[command, &accounts::name(number)].map(str::as_bytes));
        };
        let balance = move |reply: RespReply| {
            let balance = reply.number().filter(|balance| *balance >= 0);
            balance.with_context(|| format!("{command} answered {reply:?}"))
        };
        resp::for_each(self.as_admin()?, count, AT_ONCE, add, balance).await
    }

    /// The clients of a load, each with a connection of its own. With tokens, each is another end user.
    pub(crate) async fn clients(
        &self,
        channel: Channel,
        operation: Operation,
        accounts: u64,
        count: usize,
    ) -> Result<Vec<Customer>> {
        let mut clients = Vec::new();
        for user in 0..count {
            let link = Box::pin(self.connect(channel, operation, user)).await?;
            clients.push(Customer {
                link,
                operation,
                picker: Picker::new(accounts),
            });
        }
        Ok(clients)
    }

    async fn connect(&self, channel: Channel, operation: Operation, user: usize) -> Result<Link> {
        let hostd = || self.hostd.with_context(|| format!("{channel} needs hostd"));
        let server = if channel.tls {
            Server::with_tls(self.address, &hostd()?.pki(), None)?
        } else {
            self.address.into()
        };
        let token = if channel.token {
            Some(hostd()?.issuer.as_ref().context("no issuer")?.token(user))
        } else {
            None
        };
        let (token, writes) = (token.as_deref(), operation == Operation::Transfer);
        let http = |method| Http1::open(&server, method, operation, token);
        Ok(match channel.protocol {
            Protocol::Resp => Link::Resp(Connection::open(server).await?, self.script.clone()),
            Protocol::Quic => {
                let client = hostd()?.client().await?;
                client.prepare().await?;
                Link::Quic(client, VecDeque::new())
            }
            Protocol::Http => Link::Http1(http(Method::POST).await?),
            Protocol::HttpGet => Link::Http1(http(Method::GET).await?),
            Protocol::Http2 => Link::Http2(Http2::open(&server, operation, token).await?),
            Protocol::Socket => Link::Socket(Socket::open(&server, writes, token).await?),
        })
    }
}

/// A client that repeats one operation on random accounts.
#[derive(Debug)]
pub(crate) struct Customer {
    link: Link,
    operation: Operation,
    picker: Picker,
}

#[derive(Debug)]
enum Link {
    /// With the hash of the script, if the server runs one.
    Resp(Connection, Option<Vec<u8>>),
    /// With the results of the last pipeline. They arrive together, so each call has the latency of all.
    Quic(Client, VecDeque<Result<Reply, CallError>>),
    Http1(Http1),
    Http2(Http2),
    Socket(Socket),
}

impl Pipeline for Customer {
    async fn send(&mut self, requests: usize) -> Result<()> {
        let command = self.operation.command();
        let calls = (0..requests).map(|_| self.picker.call(self.operation));
        match &mut self.link {
            Link::Resp(connection, script) => {
                for call in calls {
                    add(connection, script.as_deref(), &call);
                }
                connection.flush().await?;
            }
            Link::Quic(client, results) if requests == 1 => {
                let call = self.picker.call(self.operation);
                results.push_back(client.call(command, call.arguments()).await);
            }
            Link::Quic(client, results) => {
                let mut pipeline = client.pipeline();
                for call in calls {
                    pipeline.call(command, call.arguments());
                }
                *results = pipeline.send().await.into();
            }
            Link::Http1(http) => http.send(calls).await?,
            Link::Http2(http) => http.send(calls).await?,
            Link::Socket(socket) => socket.send(calls).await?,
        }
        Ok(())
    }

    async fn receive(&mut self) -> Result<Result<()>> {
        let command = self.operation.command();
        Ok(match &mut self.link {
            Link::Resp(connection, _) => {
                let reply = connection.answer().await?;
                let balance = reply.number().map(drop);
                balance.ok_or_else(|| anyhow!("{command} answered {reply:?}"))
            }
            Link::Quic(_, results) => match results.pop_front().context("no call is in flight")? {
                Ok(Reply::Integer(_)) => Ok(()),
                Ok(reply) => Err(anyhow!("{command} answered {reply:?}")),
                Err(error) => Err(error.into()),
            },
            Link::Http1(http) => http.receive().await?,
            Link::Http2(http) => http.receive().await?,
            Link::Socket(socket) => socket.receive().await?,
        })
    }
}

fn add(connection: &mut Connection, script: Option<&[u8]>, call: &BankCall) {
    match call {
        BankCall::Transfer(arguments) => {
            let [from, to, amount] = arguments.each_ref().map(String::as_bytes);
            match script {
                Some(script) => connection.add(&[b"EVALSHA", script, b"2", from, to, amount]),
                None => connection.add(&[b"transfer", from, to, amount]),
            }
        }
        BankCall::Balance([name]) => {
            connection.add(&[script.map_or("balance", |_| "GET"), name].map(str::as_bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::resp::tests::saying;
    use super::*;

    /// The check of a server with two accounts that gives these answers.
    async fn is_right(answers: &'static str) -> bool {
        let found = Bank::at(saying(answers).await).sum(2).await;
        found.and_then(|sum| accounts::check_sum(sum, 2)).is_ok()
    }

    #[tokio::test]
    async fn whole_transfers_keep_the_sum() {
        assert!(is_right(":999999993\r\n$10\r\n1000000007\r\n").await);
    }

    #[tokio::test]
    async fn half_a_transfer_a_lost_account_and_a_debt_fail_the_check() {
        for answers in [
            ":999999993\r\n:1000000000\r\n",
            ":1000000000\r\n:1000000007\r\n",
            ":2000000000\r\n-ERR not_found\r\n",
            ":2000000000\r\n$-1\r\n",
            ":2000000001\r\n:-1\r\n",
            ":2000000000\r\n",
        ] {
            assert!(!is_right(answers).await, "{answers:?}");
        }
    }
}
