//! Clients of the commands `open`, `transfer` and `balance`: over the Redis protocol, and with hostd's client library.

use std::collections::VecDeque;
use std::net::SocketAddr;

use anyhow::{Context, Result, anyhow, bail};
use hostd_client::Client;
use hostd_protocol::{CallError, Reply};

use super::hostd::{Hostd, Via};
use super::resp::{self, Connection, RespReply};
use crate::accounts::{self, Accounts, OPENING_BALANCE, Picker};
use crate::case::Contender;
use crate::load::Pipeline;

/// Accounts that one connection opens or reads in one pipeline.
const AT_ONCE: u64 = 256;

/// A server that keeps accounts and speaks the Redis protocol.
#[derive(Clone, Debug)]
pub(crate) struct Bank {
    address: SocketAddr,
    /// For Redis and kv, the hash of the Lua script that transfers. Other servers have the three commands.
    script: Option<Vec<u8>>,
}

impl Bank {
    /// A server with the three commands.
    pub(crate) fn at(address: SocketAddr) -> Self {
        Self {
            address,
            script: None,
        }
    }

    /// The server of a contender. One that runs the script gets it, and an account is a key there.
    pub(crate) async fn of(contender: Contender, address: SocketAddr) -> Result<Self> {
        if !contender.runs_script() {
            return Ok(Self::at(address));
        }
        let load: [&[u8]; 3] = [b"SCRIPT", b"LOAD", include_bytes!("transfer.lua")];
        match Connection::open(address).await?.ask(&load).await? {
            RespReply::Value(script @ Some(_)) => Ok(Self { address, script }),
            other => bail!("SCRIPT LOAD answered {other:?}"),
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
        resp::for_each(self.address, count, AT_ONCE, add, check)
            .await
            .map(drop)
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
        resp::for_each(self.address, count, AT_ONCE, add, balance).await
    }

    /// The clients of a load, each with a connection of its own.
    pub(crate) async fn clients(&self, accounts: Accounts, count: usize) -> Result<Vec<RespPayer>> {
        let mut clients = Vec::new();
        for picker in Picker::many(accounts).take(count) {
            clients.push(RespPayer {
                connection: Connection::open(self.address).await?,
                script: self.script.clone(),
                picker,
            });
        }
        Ok(clients)
    }
}

/// A connection that sends transfers in pipelines.
#[derive(Debug)]
pub(crate) struct RespPayer {
    connection: Connection,
    script: Option<Vec<u8>>,
    picker: Picker,
}

impl Pipeline for RespPayer {
    async fn send(&mut self, requests: usize) -> Result<()> {
        for _ in 0..requests {
            let arguments = self.picker.transfer();
            let [from, to, amount] = arguments.each_ref().map(String::as_bytes);
            let connection = &mut self.connection;
            match &self.script {
                Some(script) => connection.add(&[b"EVALSHA", script, b"2", from, to, amount]),
                None => connection.add(&[b"transfer", from, to, amount]),
            }
        }
        self.connection.flush().await
    }

    async fn receive(&mut self) -> Result<Result<()>> {
        let reply = self.connection.answer().await?;
        let remaining = reply.number().map(drop);
        Ok(remaining.ok_or_else(|| anyhow!("transfer answered {reply:?}")))
    }
}

/// The client library with its pipelines, or with ordinary calls if only one is in flight.
#[derive(Debug)]
pub(crate) struct QuicPayer {
    client: Client,
    picker: Picker,
    results: VecDeque<Result<Reply, CallError>>,
}

impl QuicPayer {
    /// The clients of a load, each with a connection of its own.
    pub(crate) async fn clients(
        hostd: &Hostd,
        accounts: Accounts,
        count: usize,
    ) -> Result<Vec<Self>> {
        let clients = hostd.clients(count, Via::Leader).await?.into_iter();
        let payer = |(client, picker)| Self {
            client,
            picker,
            results: VecDeque::new(),
        };
        Ok(clients.zip(Picker::many(accounts)).map(payer).collect())
    }
}

impl Pipeline for QuicPayer {
    /// It also waits for all answers, so each call has the latency of its whole pipeline.
    async fn send(&mut self, requests: usize) -> Result<()> {
        if requests == 1 {
            let result = self.client.call("transfer", self.picker.transfer()).await;
            self.results.push_back(result);
            return Ok(());
        }
        let mut pipeline = self.client.pipeline();
        for _ in 0..requests {
            pipeline.call("transfer", self.picker.transfer());
        }
        self.results = pipeline.send().await.into();
        Ok(())
    }

    async fn receive(&mut self) -> Result<Result<()>> {
        let result = self.results.pop_front().context("no call is in flight")?;
        Ok(match result {
            Ok(Reply::Integer(_)) => Ok(()),
            Ok(reply) => Err(anyhow!("transfer answered {reply:?}")),
            Err(error) => Err(error.into()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::resp::tests::saying;
    use super::*;
    use crate::accounts::Sum;

    /// The check of a server with two accounts that gives these answers.
    async fn is_right(answers: &'static str) -> bool {
        let found = Bank::at(saying(answers).await).sum(2).await;
        Sum::new(String::new(), 2, found).is_right()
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
