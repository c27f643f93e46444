//! The keys and values of the outbox's rows. All are part of the format of the state.
//!
//! | table | key, after the endpoint's name | value |
//! |---|---|---|
//! | `Endpoint` | | the settings and any options, which no request reads |
//! | `Backlog` | | [`Backlog`] |
//! | `Sender` | plugin | [`Sender`] |
//! | `Request` | id | a pending [`Request`], and its [`Source`] |
//! | `FailedRequest` | id | [`Failed`] |
//! | `ReadyRequest` | position | id, and its place among the flows |
//! | `Lane` | plugin, ordering key | [`Lane`] |
//! | `WaitingRequest` | plugin, ordering key, [`Request::queued`] | id, and its own flow |
//! | `Flow` | flow | its length, and its newest number |
//! | `FlowRequest` | flow, number | position and id of a ready request |
//! | `Run` | run | the number of its pending requests |
//! | `AttemptTimes` | id | [`AttemptTimes`](super::AttemptTimes) of a pending request |
//!
//! Flows, runs and the second parts of requests' values are written from cluster version 14 on, and `AttemptTimes` from 17 on.

use hostd_protocol::TimeNs;
use hostd_protocol::outbox::{HttpRequest, HttpResponse, RequestId};
use hostd_store::{
    Key, Layers, Row, Span, Table, Writes, decode, decode_with, encode, encode_with,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::source::Source;
use crate::Fault;

/// What a request takes beside its texts and bytes: its rows' keys and numbers, roughly.
const REQUEST_BYTES: usize = 128;

/// The requests of an endpoint, and their limits. It exists as long as the endpoint does.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Backlog {
    pub(crate) pending: u64,
    pub(crate) failed: u64,
    pub(crate) bytes: u64,
    pub(crate) requests_max: u64,
    pub(crate) bytes_max: u64,
}

/// A plugin that may use an endpoint, or still has requests there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sender {
    pub(crate) is_permitted: bool,
    pub(crate) pending: u64,
    pub(crate) failed: u64,
}

/// A request. Its row is not written again while it is pending, because its body may be large.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    /// When it was queued, as a number of the counter: its id, unless an operator has retried it. Without an ordering key,
    /// this is its position among the ready requests.
    pub(crate) queued: u64,
    pub(crate) created: TimeNs,
    pub(crate) plugin: String,
    /// The next number for a plugin at that time. One of the same name with this id or a higher one was installed
    /// after a purge, and knows nothing of the request.
    pub(crate) plugins_below: u32,
    pub(crate) database: u32,
    pub(crate) handler: String,
    pub(crate) context: ByteBuf,
    pub(crate) ordering_key: ByteBuf,
    pub(crate) http: HttpRequest,
    /// `None` if it was queued before cluster version 14, or has failed.
    #[serde(skip)]
    pub(crate) source: Option<Source>,
}

/// A request that waits for an operator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Failed {
    pub(crate) request: Request,
    pub(crate) attempts: u32,
    pub(crate) error: String,
    /// The response, if it is the handler that has failed with it.
    pub(crate) response: Option<HttpResponse>,
}

/// The pending requests of one plugin with one ordering key. The first is ready, and the others wait.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Lane {
    pub(super) first: RequestId,
    /// The position of the first among the ready requests.
    pub(super) position: u64,
    pub(super) waiting: u64,
}

impl Request {
    /// The size that it counts towards its backlog.
    pub(crate) fn bytes(&self) -> u64 {
        let http = &self.http;
        let own = self.handler.len() + self.context.len() + self.ordering_key.len();
        (REQUEST_BYTES + own + http.path.len() + header_bytes(&http.headers) + http.body.len())
            as u64
    }

    /// The key of its lane. The keys of those that wait there are the same, in another table and with a number.
    pub(super) fn lane_key(&self, table: Table, endpoint: &str, number: &[u8]) -> Key {
        let length = (self.ordering_key.len() as u32).to_be_bytes();
        let (endpoint, plugin) = (endpoint.as_bytes(), self.plugin.as_bytes());
        table.key(&[
            endpoint,
            &[0],
            plugin,
            &[0],
            &length,
            &self.ordering_key,
            number,
        ])
    }
}

impl Failed {
    /// The size that it counts towards its backlog.
    pub(crate) fn bytes(&self) -> u64 {
        let response = self.response.as_ref();
        let bytes = response.map_or(0, |one| header_bytes(&one.headers) + one.body.len());
        self.request.bytes() + bytes as u64
    }
}

fn header_bytes(headers: &[(String, String)]) -> usize {
    let sizes = headers.iter().map(|(name, value)| name.len() + value.len());
    sizes.sum()
}

pub(super) fn version_key() -> Key {
    Table::OutboxVersion.key(&[])
}

/// The key of an endpoint's row in a table that has one for each.
pub(crate) fn endpoint_key(table: Table, endpoint: &str) -> Key {
    table.key(&[endpoint.as_bytes()])
}

pub(crate) fn sender_key(endpoint: &str, plugin: &str) -> Key {
    Table::Sender.key(&[endpoint.as_bytes(), &[0], plugin.as_bytes()])
}

/// The key of a row by id or by position.
pub(crate) fn numbered_key(table: Table, endpoint: &str, number: u64) -> Key {
    table.key(&[endpoint.as_bytes(), &[0], &number.to_be_bytes()])
}

pub(crate) fn flow_request_key(endpoint: &str, flow: u64, number: u64) -> Key {
    let (flow, number) = (flow.to_be_bytes(), number.to_be_bytes());
    Table::FlowRequest.key(&[endpoint.as_bytes(), &[0], &flow, &number])
}

/// The parts of a [`numbered_key`].
pub(crate) fn endpoint_and_number(key: &[u8]) -> Result<(&str, u64), Fault> {
    let parts = key.split_last_chunk().and_then(|(start, number)| {
        let endpoint = str::from_utf8(start.get(1..)?.strip_suffix(&[0])?).ok()?;
        Some((endpoint, u64::from_be_bytes(*number)))
    });
    parts.ok_or_else(|| Fault::Corrupt("a key of the outbox".into()))
}

/// An endpoint's rows by id or by position, from a number on.
pub(crate) fn numbered<'a>(
    layers: &'a Layers,
    table: Table,
    endpoint: &str,
    from: u64,
) -> Result<impl Iterator<Item = Result<(u64, Row), Fault>> + use<'a>, Fault> {
    let [start, end] = [from, u64::MAX].map(|number| numbered_key(table, endpoint, number));
    let rows = layers.rows(Span::new(&start, &end))?;
    Ok(rows.map(|item| {
        let (key, row) = item?;
        Ok((endpoint_and_number(&key)?.1, row))
    }))
}

/// The value at a key, as the command that made `writes` sees it.
pub(super) fn get<T: DeserializeOwned>(
    layers: &Layers,
    writes: &Writes,
    key: &[u8],
) -> Result<Option<T>, Fault> {
    let row = layers.get_with(writes, key)?;
    row.map(|row| decode(&row)).transpose()
}

pub(super) fn put<T: Serialize>(writes: &mut Writes, key: Key, value: &T) {
    writes.insert(key, Some(encode(value).into()));
}

/// As [`get`], for a row that may have a second part.
pub(super) fn get_with<T: DeserializeOwned, U: DeserializeOwned>(
    layers: &Layers,
    writes: &Writes,
    key: &[u8],
) -> Result<Option<(T, Option<U>)>, Fault> {
    let row = layers.get_with(writes, key)?;
    row.map(|row| decode_with(&row)).transpose()
}

pub(super) fn put_with<T: Serialize, U: Serialize>(
    writes: &mut Writes,
    key: Key,
    value: &T,
    addition: Option<&U>,
) {
    writes.insert(key, Some(encode_with(value, addition).into()));
}

pub(super) fn damaged() -> Fault {
    Fault::Corrupt("the rows of the outbox contradict each other".into())
}
