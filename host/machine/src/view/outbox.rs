//! The outbox, for the leader that sends its requests and for operators.

use hostd_protocol::Rejection;
use hostd_protocol::outbox::{EndpointStatus, HttpRequest, OutboxPage, OutboxQuery, RequestId};

use super::View;
use crate::Fault;

/// Tells cheaply whether the outbox needs another look.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutboxVersion {
    /// Changes with each command of an operator.
    pub settings: u64,
    /// Changes whenever a request becomes ready.
    pub ready: u64,
}

/// A request that can be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadyRequest {
    /// Its place in the endpoint's queue. A request that becomes ready gets a greater one than all before it, so a
    /// reader never has to go back.
    pub position: u64,
    /// The request.
    pub id: RequestId,
}

impl View {
    /// Reads no row.
    pub fn outbox_version(&self) -> OutboxVersion {
        OutboxVersion::default()
    }

    /// The endpoints, sorted by name, without what only the leader knows.
    pub fn endpoints(&self) -> Result<Vec<EndpointStatus>, Fault> {
        Ok(Vec::new())
    }

    /// Up to `count` ready requests of an endpoint, from the position `from` on.
    pub fn ready_requests(
        &self,
        _endpoint: &str,
        _from: u64,
        _count: usize,
    ) -> Result<Vec<ReadyRequest>, Fault> {
        todo!()
    }

    /// What to send; `None` unless the request is ready.
    pub fn request(&self, _endpoint: &str, _id: RequestId) -> Result<Option<HttpRequest>, Fault> {
        todo!()
    }

    /// A page of requests, without what only the leader knows.
    pub fn outbox(&self, _query: &OutboxQuery) -> Result<Result<OutboxPage, Rejection>, Fault> {
        todo!()
    }
}
