//! The systems under load, each with a file that starts, loads and stops it.

pub(crate) mod bank;
pub(crate) mod clients;
pub(crate) mod endpoint;
pub(crate) mod etcd;
pub(crate) mod hostd;
mod http;
mod issuer;
pub(crate) mod pairs;
pub(crate) mod peer;
mod pgbench;
pub(crate) mod postgres;
pub(crate) mod redis;
pub(crate) mod redis_benchmark;
pub(crate) mod resp;
mod socket;
pub(crate) mod sql;
pub(crate) mod web;
mod wire;

use serde::Serialize;

use crate::accounts::{Accounts, Operation};

/// The operation of a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Work {
    /// hostd's smallest write.
    Ticket,
    /// Write one of the [`Rows`].
    Set,
    /// Read one of them, with a linearizable read if the system has any.
    Get,
    /// SET and GET of the same key by turns in one pipeline; a request is such a pair.
    Pairs,
    /// Redis only: increment one of as many keys.
    Incr,
    /// Move an amount between two of these accounts.
    Transfer(Accounts),
    /// Read the balance of one of these accounts.
    Balance(Accounts),
}

/// Clients of redis-benchmark, which is its own default.
pub(crate) const REDIS_CLIENTS: usize = 50;

impl Work {
    pub(crate) fn of_bank(operation: Operation, accounts: Accounts) -> Self {
        match operation {
            Operation::Transfer => Work::Transfer(accounts),
            Operation::Balance => Work::Balance(accounts),
        }
    }

    /// `Some` for the loads of the scenario `transfer`.
    pub(crate) fn bank(self) -> Option<(Operation, Accounts)> {
        match self {
            Work::Transfer(accounts) => Some((Operation::Transfer, accounts)),
            Work::Balance(accounts) => Some((Operation::Balance, accounts)),
            _ => None,
        }
    }

    /// The name in the tables.
    pub(crate) fn name(self) -> String {
        let of = |it: Accounts| format!("{} accounts, {}", it.count, it.distribution.name());
        match self {
            Work::Ticket => "ticket".to_owned(),
            Work::Set => "set".to_owned(),
            Work::Get => "get".to_owned(),
            Work::Pairs => "set, get by turns".to_owned(),
            Work::Incr => "incr".to_owned(),
            Work::Transfer(accounts) => format!("transfer ({})", of(accounts)),
            Work::Balance(accounts) => format!("balance ({})", of(accounts)),
        }
    }
}

/// The rows that SET and GET choose from at random.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rows {
    /// How many.
    pub(crate) count: u64,
    /// Size of each value.
    pub(crate) value_bytes: usize,
}

impl Rows {
    /// The rows of all systems, unless a scenario has others.
    pub(crate) const USUAL: Rows = Rows {
        count: 100_000,
        value_bytes: 64,
    };
}

/// The key of a row, as redis-benchmark writes it.
pub(crate) fn key(number: u64) -> String {
    format!("key:{number:012}")
}
