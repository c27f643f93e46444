//! Sorts an endpoint's ready requests into *flows*. The leader takes from the flows in turn, so a long one delays no other.
//!
//! A request's [`Source`] decides its flow. All of this is fixed by the cluster version.

use hostd_protocol::outbox::RequestId;
use hostd_store::{Layers, Table, Writes};
use serde::{Deserialize, Serialize};

use super::rows::{self, damaged, flow_request_key, numbered_key};
use super::source::Source;
use crate::Fault;

/// Stands for the requests that became ready before cluster version 14, which are in no flow.
pub(crate) const UNSORTED: u64 = 0;

/// A flow that has requests.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Flow {
    length: u64,
    /// The highest [`FlowPosition::number`] that it has had.
    pub(crate) newest: u64,
}

/// Where a ready request is among the flows.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct FlowPosition {
    pub(super) flow: u64,
    /// It orders the flow. It is the request's position, unless the request has moved here from another flow.
    pub(crate) number: u64,
}

/// The flows of one endpoint, as a command sees and changes them.
pub(super) struct Flows<'a> {
    pub(super) layers: &'a Layers,
    pub(super) writes: &'a mut Writes,
    pub(super) endpoint: &'a str,
}

impl Flows<'_> {
    /// Counts a pending request towards its run, and returns its flow.
    #[hostd_planted::site("one-flow")]
    pub(super) fn join_run(&mut self, source: Source) -> Result<u64, Fault> {
        let key = numbered_key(Table::Run, self.endpoint, source.run);
        let pending: u64 = rows::get(self.layers, self.writes, &key)?.unwrap_or_default();
        rows::put(self.writes, key, &(pending + 1));
        Ok(source.flow(pending))
    }

    pub(super) fn leave_run(&mut self, source: Source) -> Result<(), Fault> {
        let key = numbered_key(Table::Run, self.endpoint, source.run);
        match rows::get::<u64>(self.layers, self.writes, &key)?.ok_or_else(damaged)? {
            ..=1 => drop(self.writes.insert(key, None)),
            pending => rows::put(self.writes, key, &(pending - 1)),
        }
        Ok(())
    }

    /// Puts a ready request at the end of a flow.
    pub(super) fn push(
        &mut self,
        place: FlowPosition,
        position: u64,
        id: RequestId,
    ) -> Result<(), Fault> {
        let flow = Flow {
            length: self.length(place.flow)? + 1,
            newest: place.number,
        };
        let key = numbered_key(Table::Flow, self.endpoint, place.flow);
        rows::put(self.writes, key, &flow);
        let key = flow_request_key(self.endpoint, place.flow, place.number);
        rows::put(self.writes, key, &(position, id));
        Ok(())
    }

    pub(super) fn remove(&mut self, place: FlowPosition) -> Result<(), Fault> {
        let key = numbered_key(Table::Flow, self.endpoint, place.flow);
        let mut flow: Flow = rows::get(self.layers, self.writes, &key)?.ok_or_else(damaged)?;
        flow.length -= 1;
        if flow.length == 0 {
            self.writes.insert(key, None);
        } else {
            rows::put(self.writes, key, &flow);
        }
        let key = flow_request_key(self.endpoint, place.flow, place.number);
        self.writes.insert(key, None);
        Ok(())
    }

    /// Whether a flow is less than half as long as another. With a smaller difference, a request could move back and forth.
    pub(super) fn is_much_shorter(&self, flow: u64, other: u64) -> Result<bool, Fault> {
        Ok(2 * self.length(flow)? + 1 < self.length(other)?)
    }

    fn length(&self, flow: u64) -> Result<u64, Fault> {
        let key = numbered_key(Table::Flow, self.endpoint, flow);
        let flow: Option<Flow> = rows::get(self.layers, self.writes, &key)?;
        Ok(flow.unwrap_or_default().length)
    }
}
