//! The outbox: what plugins can ask for, how requests end, and what operators can change.

mod endpoints;
mod flows;
mod handlers;
mod queue;

use std::sync::Arc;

use hostd_machine::View;
use hostd_protocol::outbox::{
    Delivery, Endpoint, EndpointStatus, HttpResponse, OutboxChange, OutboxQuery, RequestId,
    RequestInfo, Selection, Undelivered, UndeliveredCode,
};
use hostd_protocol::{Command, Limits, Outcome, Reply};

use super::cluster::Cluster;
use crate::common::{Rig, component};

/// The plugin `mails`.
fn sender() -> Vec<u8> {
    component("tests/fixtures/sender")
}

fn endpoint(name: &str) -> Endpoint {
    Endpoint {
        plugins: ["mails".to_owned()].into(),
        ..Endpoint::new(name, vec!["https://example.com/v1".into()])
    }
}

/// A cluster with the plugin and the endpoint `api`.
fn cluster() -> Cluster {
    cluster_with(Limits::default())
}

fn cluster_with(limits: Limits) -> Cluster {
    let mut cluster = Cluster::with_limits(vec![sender()], limits);
    cluster.one(set(endpoint("api"))).unwrap();
    cluster
}

fn operator(change: OutboxChange) -> Command {
    Command::Outbox {
        principal: "admin".into(),
        change: Box::new(change),
    }
}

fn set(endpoint: Endpoint) -> Command {
    operator(OutboxChange::SetEndpoint(endpoint))
}

fn selected(ids: &[RequestId]) -> Selection {
    Selection {
        endpoint: "api".into(),
        ids: ids.to_vec(),
    }
}

fn retry(ids: &[RequestId]) -> Command {
    operator(OutboxChange::Retry(selected(ids)))
}

fn drop_requests(ids: &[RequestId]) -> Command {
    operator(OutboxChange::Drop(selected(ids)))
}

/// The end of a request of `api`. The status 0 stands for a timeout.
fn respond(id: RequestId, status: u16) -> Command {
    let outcome = match status {
        0 => Err(Undelivered {
            code: UndeliveredCode::Timeout,
            message: "too slow".into(),
        }),
        _ => Ok(HttpResponse {
            status,
            headers: Vec::new(),
            body: b"body".to_vec().into(),
            truncated: false,
        }),
    };
    Command::Respond(Box::new(Delivery {
        endpoint: "api".into(),
        id,
        attempts: 3,
        outcome,
    }))
}

fn view(rig: &Rig) -> Arc<View> {
    rig.machine.views().latest()
}

fn status(rig: &Rig) -> EndpointStatus {
    view(rig).outbox().endpoints().unwrap().remove(0)
}

/// The ready requests of `api`, by position.
fn ready(rig: &Rig) -> Vec<RequestId> {
    let ready = view(rig)
        .outbox()
        .ready_requests("api", 0, usize::MAX)
        .unwrap();
    ready.iter().map(|request| request.id).collect()
}

/// The failed or the pending requests of `api`, read in small pages.
fn listed(rig: &Rig, failed: bool) -> Vec<RequestInfo> {
    let (mut requests, mut next) = (Vec::new(), Some(0));
    while let Some(from) = next {
        let query = OutboxQuery {
            endpoint: "api".into(),
            failed,
            from,
            count: 3,
        };
        let page = view(rig).outbox().page(&query).unwrap().unwrap();
        assert!(page.requests.len() <= 3);
        requests.extend(page.requests);
        next = page.next;
    }
    requests
}

/// What the handlers have got.
fn answers(rig: &Rig, plugin: &str) -> String {
    match rig.query(&format!("{plugin}.answers")) {
        Ok(Reply::Text(text)) => text.trim_end().to_owned(),
        other => panic!("{other:?}"),
    }
}

/// The code and the message of a rejection.
fn refusal(outcome: Outcome) -> String {
    let rejection = outcome.expect_err("a rejection");
    format!("{}: {}", rejection.code.as_str(), rejection.message)
}

#[track_caller]
fn assert_refused(outcome: Outcome, code: &str, words: &str) {
    let refusal = refusal(outcome);
    assert!(
        refusal.starts_with(code) && refusal.contains(words),
        "{refusal}"
    );
}
