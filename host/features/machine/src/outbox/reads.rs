//! The outbox, for the leader that sends its requests and for operators.

use std::collections::BTreeMap;

use hostd_protocol::outbox::{
    EndpointOptions, EndpointStatus, HttpRequest, OutboxPage, OutboxQuery, REQUESTS_MAX, RequestId,
    RequestInfo, RequestState,
};
use hostd_protocol::text::shortened;
use hostd_protocol::{Rejection, TimeNs};
use hostd_store::{Layers, Span, Table, Writes, decode, decode_with};

use super::endpoints::{self, Pauses};
use super::flows::{Flow, FlowPosition, UNSORTED};
use super::rows::{self, Failed, Request, Sender};
use super::{AttemptTimes, OutboxVersion, Queue};
use crate::Fault;

/// Size of the rows after which a page ends.
const PAGE_BYTES: usize = 16 << 20;

/// Characters of a path that operators see.
const PATH_CHARS_MAX: usize = 200;

/// A request that can be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadyRequest {
    /// Its place in the endpoint's queue. A request that becomes ready gets a greater one than all before it, so a
    /// reader never has to go back.
    pub position: u64,
    /// The request.
    pub id: RequestId,
}

/// The requests that a plugin has at one endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginBacklog {
    /// The endpoint's name.
    pub endpoint: String,
    /// Requests that are still to be answered.
    pub pending: u64,
    /// Requests that wait for an operator.
    pub failed: u64,
}

/// Reads the endpoints and their requests.
pub struct OutboxReader<'a> {
    pub(crate) layers: &'a Layers,
    pub(crate) outbox: OutboxVersion,
    pub(crate) dates: hostd_schema::Dates,
}

impl OutboxReader<'_> {
    /// Reads no row.
    pub fn version(&self) -> OutboxVersion {
        self.outbox
    }

    /// Whether an entry after this index has begun or ended a pause.
    pub fn has_pause_change_after(&self, index: u64) -> Result<bool, Fault> {
        Pauses::are_newer_than(self.layers, index)
    }

    /// The endpoints, sorted by name, without what only the leader knows.
    pub fn endpoints(&self) -> Result<Vec<EndpointStatus>, Fault> {
        let pauses = Pauses::load(self.layers)?;
        let backlogs = endpoints::backlogs(self.layers)?.into_iter();
        let statuses = backlogs.map(|(name, backlog)| {
            let endpoint = endpoints::settings(self.layers, &name)?;
            let oldest = match backlog.pending {
                0 => None,
                _ => rows::numbered(self.layers, Table::Request, &name, 0)?.next(),
            };
            let oldest = oldest.map(|item| decode::<Request>(&item?.1.value));
            Ok(EndpointStatus {
                endpoint: endpoint
                    .ok_or_else(|| Fault::Corrupt("an endpoint has no settings".into()))?,
                paused: pauses.of(&name),
                pending: backlog.pending,
                failed: backlog.failed,
                bytes: backlog.bytes,
                oldest: oldest
                    .transpose()?
                    .map(|request| self.dates.date(request.created)),
                last_error: None,
            })
        });
        statuses.collect()
    }

    /// The options of the endpoints that have any, by name.
    pub fn endpoint_options(&self) -> Result<BTreeMap<String, EndpointOptions>, Fault> {
        let mut all = BTreeMap::new();
        for (name, _) in endpoints::backlogs(self.layers)? {
            let options = endpoints::options(self.layers, &name)?;
            all.extend(options.map(|options| (name, options)));
        }
        Ok(all)
    }

    /// The endpoints at which a plugin has requests, sorted by name. It reads no request.
    pub fn plugin_backlogs(&self, plugin: &str) -> Result<Vec<PluginBacklog>, Fault> {
        let mut backlogs = Vec::new();
        for (endpoint, _) in endpoints::backlogs(self.layers)? {
            let sender = self.layers.value(&rows::sender_key(&endpoint, plugin))?;
            let Sender {
                pending, failed, ..
            } = sender.unwrap_or_default();
            if pending + failed > 0 {
                backlogs.push(PluginBacklog {
                    endpoint,
                    pending,
                    failed,
                });
            }
        }
        Ok(backlogs)
    }

    /// Up to `count` ready requests of an endpoint, from the position `from` on.
    pub fn ready_requests(
        &self,
        endpoint: &str,
        from: u64,
        count: usize,
    ) -> Result<Vec<ReadyRequest>, Fault> {
        let rows = rows::numbered(self.layers, Table::ReadyRequest, endpoint, from)?;
        let ready = rows.take(count).map(|item| {
            let (position, row) = item?;
            let id = decode(&row.value)?;
            Ok(ReadyRequest { position, id })
        });
        ready.collect()
    }

    /// The flows of an endpoint that may have requests with a number above `known`. The numbers in all flows so far are at
    /// most [`OutboxVersion::ready`].
    pub fn grown_flows(&self, endpoint: &str, known: u64) -> Result<Vec<u64>, Fault> {
        let mut grown = vec![UNSORTED];
        for item in rows::numbered(self.layers, Table::Flow, endpoint, 0)? {
            let (flow, row) = item?;
            if decode::<Flow>(&row.value)?.newest > known {
                grown.push(flow);
            }
        }
        Ok(grown)
    }

    /// Up to `count` requests of a flow, each with its number there, from the number `from` on. Each ready request is in a
    /// flow. It can move to the end of another, so a reader can meet it twice, but never has to go back.
    pub fn flow_requests(
        &self,
        endpoint: &str,
        flow: u64,
        from: u64,
        count: usize,
    ) -> Result<Vec<(u64, ReadyRequest)>, Fault> {
        if flow == UNSORTED {
            return self.unsorted_requests(endpoint, from, count);
        }
        let [start, end] = [from, u64::MAX].map(|it| rows::flow_request_key(endpoint, flow, it));
        let rows = self.layers.rows(Span::new(&start, &end))?;
        let requests = rows.take(count).map(|item| {
            let (key, row) = item?;
            let number = key.last_chunk().expect("it is between two such keys");
            let (position, id) = decode(&row.value)?;
            Ok((u64::from_be_bytes(*number), ReadyRequest { position, id }))
        });
        requests.collect()
    }

    /// The requests that became ready before cluster version 14. They precede all that were put into a flow at once.
    fn unsorted_requests(
        &self,
        endpoint: &str,
        from: u64,
        count: usize,
    ) -> Result<Vec<(u64, ReadyRequest)>, Fault> {
        let mut requests = Vec::new();
        for item in rows::numbered(self.layers, Table::ReadyRequest, endpoint, from)?.take(count) {
            let (position, row) = item?;
            let (id, place) = decode_with::<RequestId, FlowPosition>(&row.value)?;
            if place.is_some_and(|place| place.number == position) {
                break;
            }
            requests.push((position, ReadyRequest { position, id }));
        }
        Ok(requests)
    }

    /// What to send; `None` unless the request is ready.
    pub fn request(&self, endpoint: &str, id: RequestId) -> Result<Option<HttpRequest>, Fault> {
        let request = Queue::new(self.layers, &mut Writes::new(), endpoint).ready(id)?;
        Ok(request.map(|request| request.http))
    }

    /// Since when a pending request may have been sent.
    pub fn attempt_times(&self, endpoint: &str, id: RequestId) -> Result<AttemptTimes, Fault> {
        let key = |table| rows::numbered_key(table, endpoint, id);
        let mut times: AttemptTimes = self
            .layers
            .value(&key(Table::AttemptTimes))?
            .unwrap_or_default();
        let logged_after: Option<RequestId> = self.layers.value(&endpoints::logged_after_key())?;
        // The first two fields of a `Request`, without its body.
        if let Some((queued, created)) = self.layers.value::<(u64, TimeNs)>(&key(Table::Request))?
            && (queued != id || logged_after.is_none_or(|last| id <= last))
        {
            times.unlogged_since.get_or_insert(created);
        }
        Ok(times)
    }

    /// Whether a pending request had failed, and an operator has queued it again.
    pub fn was_requeued(&self, endpoint: &str, id: RequestId) -> Result<bool, Fault> {
        let request = Queue::new(self.layers, &mut Writes::new(), endpoint).pending(id)?;
        Ok(request.is_some_and(|request| request.queued != id))
    }

    /// A page of requests, without what only the leader knows. Large requests make it shorter than asked for.
    pub fn page(&self, query: &OutboxQuery) -> Result<Result<OutboxPage, Rejection>, Fault> {
        let endpoint = &query.endpoint;
        if let Err(unknown) = endpoints::backlog(self.layers, endpoint)? {
            return Ok(Err(unknown));
        }
        let table = if query.failed {
            Table::FailedRequest
        } else {
            Table::Request
        };
        let count = (query.count as usize).clamp(1, REQUESTS_MAX);
        let (mut page, mut bytes) = (OutboxPage::default(), 0);
        for item in rows::numbered(self.layers, table, endpoint, query.from)? {
            let (id, row) = item?;
            if page.requests.len() == count || bytes >= PAGE_BYTES {
                page.next = Some(id);
                break;
            }
            bytes += row.value.len();
            page.requests.push(if query.failed {
                self.failed_info(id, decode(&row.value)?)
            } else {
                self.pending_info(endpoint, id, decode(&row.value)?)?
            });
        }
        Ok(Ok(page))
    }

    fn pending_info(
        &self,
        endpoint: &str,
        id: RequestId,
        request: Request,
    ) -> Result<RequestInfo, Fault> {
        let is_ready =
            Queue::new(self.layers, &mut Writes::new(), endpoint).is_ready(id, &request)?;
        let state = if is_ready {
            RequestState::Ready
        } else {
            RequestState::Waiting
        };
        Ok(self.request_info(id, request, state))
    }

    fn failed_info(&self, id: RequestId, failed: Failed) -> RequestInfo {
        let state = match failed.response {
            Some(_) => RequestState::HandlerFailed,
            None => RequestState::DeliveryFailed,
        };
        RequestInfo {
            attempts: failed.attempts,
            error: Some(failed.error),
            ..self.request_info(id, failed.request, state)
        }
    }

    fn request_info(&self, id: RequestId, request: Request, state: RequestState) -> RequestInfo {
        let path = request.http.path.split('?').next().unwrap_or_default();
        RequestInfo {
            id,
            plugin: request.plugin,
            handler: request.handler,
            method: request.http.method,
            path: shortened(path, PATH_CHARS_MAX).into_owned(),
            idempotency_key: request.http.idempotency_key,
            created: self.dates.date(request.created),
            state,
            attempts: 0,
            error: None,
        }
    }
}
