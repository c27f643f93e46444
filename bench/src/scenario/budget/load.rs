//! The calls that are counted. A load sends the same calls each time, and fails at the first wrong answer.

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;

use crate::accounts::{Accounts, Operation};
use crate::case::Cluster;
use crate::channel::Channel;
use crate::load::Pipeline;
use crate::scenario::tpcc::workload::Call;
use crate::shape::Shape;
use crate::system::bank::{Bank, Customer};
use crate::system::hostd::Hostd;
use crate::system::resp::Connection;

/// Calls in a pipeline. Over RESP, a node logs so many as one entry however slow it is, so batching does not depend on timing.
pub(super) const PIPELINE: usize = 16;

pub(super) trait Load {
    type Clients;
    fn name(&self) -> String;
    fn calls(&self) -> usize;
    fn writes(&self) -> bool;
    /// The work of this is not counted.
    async fn connect(&self, hostd: &Hostd) -> Result<Self::Clients>;
    async fn send(&self, clients: &mut Self::Clients) -> Result<()>;
}

pub(super) struct BankLoad {
    pub(super) cluster: Cluster,
    pub(super) channel: Channel,
    pub(super) operation: Operation,
    pub(super) accounts: Accounts,
    pub(super) shape: Shape,
    pub(super) steps: usize,
}

impl BankLoad {
    /// All clients send their requests, and wait for the answers.
    async fn step(&self, clients: &mut [Customer]) -> Result<()> {
        let requests = self.shape.in_flight;
        try_join_all(clients.iter_mut().map(|client| client.send(requests))).await?;
        for client in clients {
            for _ in 0..requests {
                client.receive().await??;
            }
        }
        Ok(())
    }
}

impl Load for BankLoad {
    type Clients = Vec<Customer>;

    fn name(&self) -> String {
        let (command, language) = (self.operation.command(), self.cluster.language);
        format!("{command} {}, {language:?}, {}", self.shape, self.channel)
    }

    fn calls(&self) -> usize {
        self.steps * self.shape.clients * self.shape.in_flight
    }

    fn writes(&self) -> bool {
        self.operation == Operation::Transfer
    }

    async fn connect(&self, hostd: &Hostd) -> Result<Vec<Customer>> {
        let (bank, _) = Bank::of(hostd, self.cluster).await?;
        let count = self.shape.clients;
        let clients = bank.clients(self.channel, self.operation, self.accounts, count);
        let mut clients = clients.await?;
        for (seed, client) in (0..).zip(&mut clients) {
            client.picker.seed(seed);
        }
        // A node sets a connection up at its first request.
        self.step(&mut clients).await?;
        Ok(clients)
    }

    async fn send(&self, clients: &mut Vec<Customer>) -> Result<()> {
        for _ in 0..self.steps {
            self.step(clients).await?;
        }
        Ok(())
    }
}

/// New orders of TPC-C.
pub(super) struct Orders(pub(super) Vec<Call>);

impl Load for Orders {
    type Clients = Connection;

    fn name(&self) -> String {
        format!("new-order 1×{PIPELINE}, Rust, RESP")
    }

    fn calls(&self) -> usize {
        self.0.len()
    }

    fn writes(&self) -> bool {
        true
    }

    async fn connect(&self, hostd: &Hostd) -> Result<Connection> {
        Connection::open(hostd.leader_first().await?.0).await
    }

    async fn send(&self, connection: &mut Connection) -> Result<()> {
        for pipeline in self.0.chunks(PIPELINE) {
            for call in pipeline {
                connection.add(&call.words());
            }
            connection.flush().await?;
            for call in pipeline {
                let reply = connection.answer().await?;
                ensure!(
                    reply.number().is_none() == call.rolls_back,
                    "{} answered {reply:?}",
                    call.command
                );
            }
        }
        Ok(())
    }
}
