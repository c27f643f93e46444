//! The outbox: endpoints, and the HTTP requests that plugins have made of them. All of it is rows, so a rejected command
//! makes no request, and a backlog takes no memory.
//!
//! | file | what it has |
//! |---|---|
//! | `rows` | keys and values |
//! | `queue` | adds and ends requests, and keeps those with one ordering key in order |
//! | `source`, `flows` | sort the ready requests by what has made them, so that the leader can be fair |
//! | `endpoints` | settings and pauses |
//! | `imports` | how a plugin makes a request |
//! | `pending` | what its invariants see of them |
//! | `commands`, `reads` | responses and operators' changes; what the leader and operators read |
//!
//! Except for `commands`, `reads` and `imports`, it must not know: how a request is sent, what a handler does, and who may change what.

pub(crate) mod commands;
pub(crate) mod endpoints;
pub(crate) mod flows;
pub(crate) mod imports;
pub(crate) mod pending;
mod queue;
pub(crate) mod reads;
pub(crate) mod rows;
mod source;

use hostd_protocol::TimeNs;
use hostd_protocol::outbox::{Header, RequestId};
use hostd_store::{Layers, Table, Writes, decode};

pub(crate) use queue::Queue;
pub(crate) use source::Source;

use crate::Fault;
use rows::Request;

/// Tells cheaply whether the outbox needs another look.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct OutboxVersion {
    /// Changes with each command of an operator. 0 if the cluster has had none.
    pub settings: u64,
    /// Changes whenever a request becomes ready. It is the last number that was given to a request or a position.
    pub ready: u64,
}

impl OutboxVersion {
    pub(crate) fn load(layers: &Layers) -> Result<Self, Fault> {
        Ok(layers.value(&rows::version_key())?.unwrap_or_default())
    }

    /// Follows a command's writes.
    pub(crate) fn note(&mut self, writes: &Writes) -> Result<(), Fault> {
        let table = Table::OutboxVersion as u8;
        // Nearly all commands end here with their last key.
        let mut last = writes.iter().rev().take_while(|(key, _)| key[0] >= table);
        if let Some((_, Some(row))) = last.find(|(key, _)| key[0] == table) {
            *self = decode(row)?;
        }
        Ok(())
    }

    /// Changes the row, and returns it.
    fn change(
        layers: &Layers,
        writes: &mut Writes,
        change: impl FnOnce(&mut Self),
    ) -> Result<Self, Fault> {
        let key = rows::version_key();
        let mut version = rows::get(layers, writes, &key)?.unwrap_or_default();
        change(&mut version);
        rows::put(writes, key, &version);
        Ok(version)
    }

    /// Counts a command of an operator.
    pub(crate) fn count_change(layers: &Layers, writes: &mut Writes) -> Result<(), Fault> {
        Self::change(layers, writes, |version| version.settings += 1).map(drop)
    }
}

/// Since when a pending request may have been sent, on the cluster's clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct AttemptTimes {
    /// When a leader has logged its first attempt. No leader sends it before.
    pub first: Option<TimeNs>,
    /// From when on it may have had other attempts: before it failed, in the cluster that this one was restored from, or
    /// before cluster version 17. It is the request's creation, or `TimeNs::MAX` if an operator has allowed duplicates since.
    pub unlogged_since: Option<TimeNs>,
}

/// A request that a command has made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestRecord {
    /// Its number.
    pub id: RequestId,
    /// The endpoint's name.
    pub endpoint: String,
    /// The plugin that made it: the command's own, or a callee.
    pub plugin: String,
    /// Its handler; empty if it has none.
    pub handler: String,
    /// What the handler gets.
    pub context: Vec<u8>,
    /// Empty if it has none.
    pub ordering_key: Vec<u8>,
    /// Its method.
    pub method: String,
    /// Its path, with the query.
    pub path: String,
    /// The plugin's headers.
    pub headers: Vec<Header>,
    /// Its body.
    pub body: Vec<u8>,
}

/// The requests among a command's writes, in the order in which it made them.
pub(crate) fn requests_in(writes: &Writes) -> Vec<RequestRecord> {
    let (start, end) = Table::Request.bounds();
    let requests = writes.range(start..end).filter_map(|(key, write)| {
        let (endpoint, id) = rows::endpoint_and_number(key).ok()?;
        let request: Request = decode(write.as_ref()?).ok()?;
        Some(RequestRecord {
            id,
            endpoint: endpoint.to_owned(),
            plugin: request.plugin,
            handler: request.handler,
            context: request.context.into_vec(),
            ordering_key: request.ordering_key.into_vec(),
            method: request.http.method,
            path: request.http.path,
            headers: request.http.headers,
            body: request.http.body.into_vec(),
        })
    });
    let mut requests: Vec<_> = requests.collect();
    requests.sort_unstable_by_key(|request| request.id);
    requests
}
