//! Adds and ends the requests of one endpoint.
//!
//! Nothing here searches from the start of a table, where the tombstones of ended requests lie. Adding a request takes
//! only look-ups of single rows, so its cost does not depend on the backlog.

use hostd_protocol::cause::RejectionCause;
use hostd_protocol::cluster_version::VERSION_FAIR_OUTBOX;
use hostd_protocol::outbox::{RequestId, shown};
use hostd_protocol::{Rejection, RejectionCode};
use hostd_store::{Key, Layers, Span, Table, Writes, decode_with};
use serde::de::DeserializeOwned;

use super::flows::{FlowPosition, Flows};
use super::rows::{self, Backlog, Failed, Lane, Request, Sender, damaged};
use super::source::Source;
use super::{AttemptTimes, OutboxVersion};
use crate::Fault;

/// The requests of one endpoint, as a command sees and changes them.
pub(crate) struct Queue<'a> {
    layers: &'a Layers,
    writes: &'a mut Writes,
    endpoint: &'a str,
    has_flows: bool,
}

impl<'a> Queue<'a> {
    pub(crate) fn new(layers: &'a Layers, writes: &'a mut Writes, endpoint: &'a str) -> Self {
        Self {
            layers,
            writes,
            endpoint,
            has_flows: false,
        }
    }

    /// A command that adds or ends requests must call this first.
    pub(crate) fn in_version(mut self, cluster_version: u32) -> Self {
        self.has_flows = cluster_version >= VERSION_FAIR_OUTBOX;
        self
    }

    /// Adds a plugin's request, if the endpoint takes it. Its idempotency key is made of its id.
    pub(crate) fn add(
        &mut self,
        mut request: Request,
        idempotency_key: impl FnOnce(RequestId) -> String,
    ) -> Result<Result<(), Rejection>, Fault> {
        if let Some(rejection) = self.refusal(&request)? {
            return Ok(Err(rejection));
        }
        let id = self.next_number()?;
        request.queued = id;
        request.http.idempotency_key = idempotency_key(id);
        self.enqueue(id, request).map(Ok)
    }

    fn refusal(&self, request: &Request) -> Result<Option<Rejection>, Fault> {
        let (endpoint, plugin) = (self.endpoint, &request.plugin);
        let refuse = |code, message| Ok(Some(Rejection::new(code, message)));
        let Some(backlog) = self.get::<Backlog>(&self.backlog_key())? else {
            let endpoint = &shown(endpoint);
            return Ok(Some(RejectionCause::NoEndpoint { endpoint, plugin }.into()));
        };
        let sender: Option<Sender> = self.get(&rows::sender_key(endpoint, plugin))?;
        if !sender.is_some_and(|sender| sender.is_permitted) {
            let message = format!(
                "the endpoint '{endpoint}' is not for the plugin '{plugin}'; to allow it, repeat its settings \
                 with: hostctl endpoint add {endpoint} URL --plugin {plugin} --replace"
            );
            return refuse(RejectionCode::PermissionDenied, message);
        }
        let (max, unit, flag) = if backlog.pending + backlog.failed >= backlog.requests_max {
            (backlog.requests_max, "requests", "--max-backlog")
        } else if backlog.bytes + request.bytes() > backlog.bytes_max {
            (backlog.bytes_max, "bytes", "--max-backlog-size")
        } else {
            return Ok(None);
        };
        let message = format!(
            "the backlog of the endpoint '{endpoint}' may have {max} {unit}, failed ones included; see why it is \
             full with `hostctl endpoint list {endpoint}`, or raise its {flag}"
        );
        refuse(RejectionCode::NoSpace, message)
    }

    /// A pending request.
    pub(crate) fn pending(&self, id: RequestId) -> Result<Option<Request>, Fault> {
        let row = rows::get_with(self.layers, self.writes, &self.key(Table::Request, id))?;
        Ok(row.map(|(request, source)| Request { source, ..request }))
    }

    /// Whether a request was pending before these writes. It does not read the request, which may be large.
    pub(crate) fn was_pending(&self, id: RequestId) -> Result<bool, Fault> {
        let revision = self.layers.revision(&self.key(Table::Request, id))?;
        Ok(revision.is_some())
    }

    /// Changes the times of a pending request, and does nothing for another.
    pub(crate) fn change_times(
        &mut self,
        id: RequestId,
        change: impl FnOnce(&mut AttemptTimes),
    ) -> Result<(), Fault> {
        if self.was_pending(id)? {
            let key = self.key(Table::AttemptTimes, id);
            let mut times = self.get(&key)?.unwrap_or_default();
            change(&mut times);
            rows::put(self.writes, key, &times);
        }
        Ok(())
    }

    /// A request that can be sent.
    pub(crate) fn ready(&self, id: RequestId) -> Result<Option<Request>, Fault> {
        match self.pending(id)? {
            Some(request) if self.is_ready(id, &request)? => Ok(Some(request)),
            _ => Ok(None),
        }
    }

    /// Whether a pending request waits for no other.
    pub(crate) fn is_ready(&self, id: RequestId, request: &Request) -> Result<bool, Fault> {
        Ok(!is_ordered(request) || self.lane(request)?.1.first == id)
    }

    /// A failed request.
    pub(crate) fn failed(&self, id: RequestId) -> Result<Option<Failed>, Fault> {
        self.get(&self.key(Table::FailedRequest, id))
    }

    /// Removes a pending request that [was released](Self::count_pending). The next with its ordering key becomes ready.
    pub(crate) fn dequeue(&mut self, id: RequestId, request: &Request) -> Result<(), Fault> {
        self.remove(self.key(Table::Request, id));
        let times_key = self.key(Table::AttemptTimes, id);
        if self.get::<AttemptTimes>(&times_key)?.is_some() {
            self.remove(times_key);
        }
        if let Some(source) = request.source {
            self.flows().leave_run(source)?;
        }
        if !is_ordered(request) {
            return self.take_ready(request.queued).map(drop);
        }
        let (lane_key, mut lane) = self.lane(request)?;
        if lane.first == id {
            let inherited = self.take_ready(lane.position)?;
            if lane.waiting == 0 {
                self.remove(lane_key);
                return Ok(());
            }
            let (next, own) = self.take_next(request)?;
            let flow = self.next_flow(own, inherited)?;
            lane.first = next;
            lane.position = self.next_number()?;
            self.make_ready(next, lane.position, flow)?;
        } else {
            self.remove(self.waiting_key(request, request.queued));
        }
        lane.waiting -= 1;
        rows::put(self.writes, lane_key, &lane);
        Ok(())
    }

    /// Keeps a request that is not pending as a failed one.
    pub(crate) fn keep_failed(&mut self, id: RequestId, failed: &Failed) -> Result<(), Fault> {
        rows::put(self.writes, self.key(Table::FailedRequest, id), failed);
        self.count_failed(failed, 1)
    }

    /// Removes a failed request that [was released](Self::count_failed).
    pub(crate) fn remove_failed(&mut self, id: RequestId) {
        self.remove(self.key(Table::FailedRequest, id));
    }

    /// Queues a request that was failed behind all others. It keeps its id and its idempotency key.
    pub(crate) fn requeue(&mut self, id: RequestId, mut request: Request) -> Result<(), Fault> {
        request.queued = self.next_number()?;
        self.enqueue(id, request)
    }

    /// Counts a pending request towards the backlog (1), or releases it (-1). That is apart from removing it, so that its
    /// handler finds room for the next request.
    pub(crate) fn count_pending(&mut self, request: &Request, change: i64) -> Result<(), Fault> {
        self.count(&request.plugin, change, 0, change * request.bytes() as i64)
    }

    /// The same for a failed request.
    pub(crate) fn count_failed(&mut self, failed: &Failed, change: i64) -> Result<(), Fault> {
        self.count(
            &failed.request.plugin,
            0,
            change,
            change * failed.bytes() as i64,
        )
    }

    fn count(&mut self, plugin: &str, pending: i64, failed: i64, bytes: i64) -> Result<(), Fault> {
        let add = |count: u64, change| count.checked_add_signed(change).ok_or_else(damaged);
        let key = self.backlog_key();
        let mut backlog: Backlog = self.get(&key)?.ok_or_else(damaged)?;
        backlog.pending = add(backlog.pending, pending)?;
        backlog.failed = add(backlog.failed, failed)?;
        backlog.bytes = add(backlog.bytes, bytes)?;
        rows::put(self.writes, key, &backlog);
        self.change_sender(plugin, |sender| {
            sender.pending = sender.pending.saturating_add_signed(pending);
            sender.failed = sender.failed.saturating_add_signed(failed);
        })
    }

    pub(super) fn change_sender(
        &mut self,
        plugin: &str,
        change: impl FnOnce(&mut Sender),
    ) -> Result<(), Fault> {
        let key = rows::sender_key(self.endpoint, plugin);
        let mut sender = self.get(&key)?.unwrap_or_default();
        change(&mut sender);
        if sender == Sender::default() {
            self.remove(key);
        } else {
            rows::put(self.writes, key, &sender);
        }
        Ok(())
    }

    fn enqueue(&mut self, id: RequestId, mut request: Request) -> Result<(), Fault> {
        request.source = self.has_flows.then_some(request.source.unwrap_or_default());
        let (request, source) = (&request, request.source);
        let key = self.key(Table::Request, id);
        rows::put_with(self.writes, key, request, source.as_ref());
        self.count_pending(request, 1)?;
        let flow = source.map(|it| self.flows().join_run(it)).transpose()?;
        if !is_ordered(request) {
            return self.make_ready(id, request.queued, flow);
        }
        let lane_key = request.lane_key(Table::Lane, self.endpoint, &[]);
        let lane = if let Some(lane) = self.get::<Lane>(&lane_key)? {
            let key = self.waiting_key(request, request.queued);
            rows::put_with(self.writes, key, &id, flow.as_ref());
            if let Some(flow) = flow {
                let number = request.queued;
                self.promote(lane.position, FlowPosition { flow, number })?;
            }
            let waiting = lane.waiting + 1;
            Lane { waiting, ..lane }
        } else {
            self.make_ready(id, request.queued, flow)?;
            Lane {
                first: id,
                position: request.queued,
                waiting: 0,
            }
        };
        rows::put(self.writes, lane_key, &lane);
        Ok(())
    }

    fn make_ready(&mut self, id: RequestId, position: u64, flow: Option<u64>) -> Result<(), Fault> {
        let number = position;
        self.put_ready(id, position, flow.map(|flow| FlowPosition { flow, number }))
    }

    fn put_ready(
        &mut self,
        id: RequestId,
        position: u64,
        place: Option<FlowPosition>,
    ) -> Result<(), Fault> {
        let key = self.key(Table::ReadyRequest, position);
        rows::put_with(self.writes, key, &id, place.as_ref());
        place.map_or(Ok(()), |place| self.flows().push(place, position, id))
    }

    fn ready_at(&self, position: u64) -> Result<(RequestId, Option<FlowPosition>), Fault> {
        let key = self.key(Table::ReadyRequest, position);
        rows::get_with(self.layers, self.writes, &key)?.ok_or_else(damaged)
    }

    /// Removes a request from the ready ones, and returns the flow that it was in.
    fn take_ready(&mut self, position: u64) -> Result<Option<u64>, Fault> {
        let (_, place) = self.ready_at(position)?;
        self.remove(self.key(Table::ReadyRequest, position));
        if let Some(place) = place {
            self.flows().remove(place)?;
        }
        Ok(place.map(|place| place.flow))
    }

    /// Priority inheritance: the first of a lane moves into the flow of a request that has to wait for it, if it is sent
    /// much sooner there. It keeps its position, by which the leader knows whether it is under way.
    fn promote(&mut self, position: u64, to: FlowPosition) -> Result<(), Fault> {
        let (id, from) = self.ready_at(position)?;
        if let Some(from) = from
            && !self.flows().is_much_shorter(to.flow, from.flow)?
        {
            return Ok(());
        }
        self.take_ready(position)?;
        self.put_ready(id, position, Some(to))
    }

    /// The flow for the next request of a lane: its own, or that of the request before it. The latter passes a promotion on.
    fn next_flow(
        &mut self,
        own: Option<u64>,
        inherited: Option<u64>,
    ) -> Result<Option<u64>, Fault> {
        Ok(match (own, inherited) {
            (Some(own), Some(other)) if self.flows().is_much_shorter(other, own)? => inherited,
            (None, None) => self.has_flows.then(|| Source::default().flow(0)),
            _ => own.or(inherited),
        })
    }

    fn flows(&mut self) -> Flows<'_> {
        Flows {
            layers: self.layers,
            writes: self.writes,
            endpoint: self.endpoint,
        }
    }

    /// Takes the request that waits behind the first of a lane, with its own flow.
    fn take_next(&mut self, first: &Request) -> Result<(RequestId, Option<u64>), Fault> {
        let [start, end] = [first.queued + 1, u64::MAX].map(|it| self.waiting_key(first, it));
        let next = self
            .layers
            .scan(self.writes, Span::new(&start, &end))?
            .next();
        let (key, row) = next.ok_or_else(damaged)??;
        self.remove(key);
        decode_with(&row.value)
    }

    fn next_number(&mut self) -> Result<u64, Fault> {
        let version = OutboxVersion::change(self.layers, self.writes, |it| it.ready += 1)?;
        Ok(version.ready)
    }

    fn lane(&self, request: &Request) -> Result<(Key, Lane), Fault> {
        let key = request.lane_key(Table::Lane, self.endpoint, &[]);
        let lane = self.get(&key)?.ok_or_else(damaged)?;
        Ok((key, lane))
    }

    fn waiting_key(&self, request: &Request, queued: u64) -> Key {
        request.lane_key(Table::WaitingRequest, self.endpoint, &queued.to_be_bytes())
    }

    fn backlog_key(&self) -> Key {
        rows::endpoint_key(Table::Backlog, self.endpoint)
    }

    fn key(&self, table: Table, number: u64) -> Key {
        rows::numbered_key(table, self.endpoint, number)
    }

    fn get<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, Fault> {
        rows::get(self.layers, self.writes, key)
    }

    fn remove(&mut self, key: Key) {
        self.writes.insert(key, None);
    }
}

#[hostd_planted::site("ignore-ordering-key")]
fn is_ordered(request: &Request) -> bool {
    !request.ordering_key.is_empty()
}
